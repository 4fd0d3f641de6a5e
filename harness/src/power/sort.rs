//! Which runs are of one sort: those that differ in their seed alone. Everything else that could
//! make one run find what another cannot is compared: settings, the runtime, the builds of the
//! harness and of the broker, and, where the faults were not drawn from the seed, the faults.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use nemesis::Schedule;
use serde_json::{Value as Json, json};

use crate::args::{RunArgs, schedule_spec};
use crate::artifacts::Executable;
use crate::stored::DRAWN;

/// The sort of a run, for `run.json`; `config` is what its history begins with.
#[must_use]
pub fn sort(args: &RunArgs, config: &Json, broker: Option<&Path>) -> Json {
    let seed = config["seed"].as_u64().unwrap_or_default();
    let drawn = Schedule::generate(seed, &schedule_spec(args)).map(|schedule| schedule.faults);
    let written = args.faults.as_ref();
    // A replay of what the seed would have given is no other sort.
    let written = written.filter(|faults| drawn.as_ref().ok() != Some(faults));
    let faults = written.map(|faults| checksum(&serde_json::to_vec(faults).unwrap_or_default()));
    let harness = std::env::current_exe().ok();
    json!({
        "settings": settings(args, config),
        "faults": faults,
        "builds": {
            "harness": harness.as_deref().and_then(build),
            "broker": broker.and_then(build),
        },
    })
}

/// Everything about a run but its seed, its faults and its builds.
pub(crate) fn settings(args: &RunArgs, config: &Json) -> Json {
    // No `..`: a new flag does not compile until it is sorted into one of these groups.
    let RunArgs {
        overlap,
        cut_clients,
        target,
        delivery_timeout,
        fail_fast,
        repeat,
        bootstrap,
        driver,
        compose,
        clients,
        // In `config`, as they are in force.
        nemesis: _,
        workload: _,
        runtime: _,
        messages: _,
        batch: _,
        partitions: _,
        time: _,
        rate: _,
        acks: _,
        size: _,
        producers: _,
        trickles: _,
        consumers: _,
        transactions: _,
        sub_via: _,
        members: _,
        change_topics: _,
        slow_consumers: _,
        hot: _,
        brokers: _,
        replication_factor: _,
        min_insync_replicas: _,
        topic_config: _,
        durability: _,
        no_idempotence: _,
        seeded_bug: _,
        odd: _,
        recovery_limit: _,
        sim: _,
        // Compared as faults and as builds.
        schedule: _,
        faults: _,
        broker_binary: _,
        groupless: _,
        driven,
        // Without influence on what a run finds.
        seed: _,
        seeds: _,
        keep_going: _,
        dry_run: _,
        tui: _,
        json: _,
        out: _,
        keep: _,
        ci: _,
        given: _,
    } = args;
    let mut settings = config.as_object().cloned().unwrap_or_default();
    settings.retain(|name, _| !DRAWN.contains(&name.as_str()));
    let content = |path: &PathBuf| std::fs::read(path).ok().map(|bytes| checksum(&bytes));
    let further = [
        ("overlap", json!(overlap)),
        ("cut-clients", json!(cut_clients)),
        ("image", json!(target.image)),
        (
            "delivery-timeout-seconds",
            json!(delivery_timeout.as_secs_f64()),
        ),
        ("fail-fast", json!(fail_fast)),
        ("repeat", json!(repeat)),
        ("bootstrap", json!(bootstrap)),
        (
            "driver",
            json!(driver.as_ref().or(compose.as_ref()).and_then(content)),
        ),
        ("driver-faults", json!(driven)),
        ("client-settings", json!(clients.access.tuning)),
        (
            "client-security",
            json!(clients.access.connector.as_ref().map(ToString::to_string)),
        ),
    ];
    settings.extend(further.map(|(name, value)| (name.to_owned(), value)));
    Json::Object(settings)
}

fn checksum(bytes: &[u8]) -> String {
    format!("{:08x}", crc32c::crc32c(bytes))
}

/// Tells one build of a program from another: a checksum of the file, and its length.
fn build(program: &Path) -> Option<String> {
    let bytes = Executable::open(program).ok()?.mapped().ok()?;
    Some(format!("{:08x}-{}", crc32c::crc32c(&bytes), bytes.len()))
}

/// The same without the builds, to compare across them.
#[must_use]
pub fn across_builds(sort: &Json) -> Json {
    let mut sort = sort.clone();
    if let Some(fields) = sort.as_object_mut() {
        fields.remove("builds");
    }
    sort
}

/// The names of several sorts; two that would be called alike are told apart by what differs.
#[must_use]
pub fn names(sorts: &[&Json]) -> Vec<String> {
    let names: Vec<String> = sorts.iter().map(|sort| name(sort)).collect();
    let named = names.iter().zip(sorts).map(|(name, sort)| {
        let alike = names.iter().zip(sorts).filter(|(other, _)| *other == name);
        let alike: Vec<&Json> = alike.map(|(_, sort)| *sort).collect();
        let mut words = vec![name.clone()];
        for part in ["settings", "builds"] {
            let fields = |sort: &Json| sort[part].as_object().cloned().unwrap_or_default();
            let all: BTreeSet<String> = alike
                .iter()
                .flat_map(|sort| fields(sort).into_iter().map(|(field, _)| field))
                .collect();
            let differ = |field: &&String| {
                let value = &sort[part][field.as_str()];
                alike
                    .iter()
                    .any(|sort| sort[part][field.as_str()] != *value)
            };
            words.extend(all.iter().filter(differ).map(|field| {
                let what = if part == "builds" { "build of " } else { "" };
                match &sort[part][field.as_str()] {
                    Json::String(value) => format!("{what}{field} {value}"),
                    value => format!("{what}{field} {value}"),
                }
            }));
        }
        words.join(", ")
    });
    named.collect()
}

/// A sort in a few words: its nemesis, runtime, and what is not as it is by default.
fn name(sort: &Json) -> String {
    let settings = &sort["settings"];
    let text = |name: &str| match &settings[name] {
        Json::String(text) => text.clone(),
        other => other.to_string(),
    };
    let mut words = vec![
        format!("nemesis {}", text("nemesis")),
        text("runtime"),
        format!("target {}", text("target")),
        format!("acks {}", text("acks")),
        format!("{} messages", text("messages")),
        format!("{} s", text("time-seconds")),
    ];
    if settings["overlap"] == true {
        words.push("overlapping".to_owned());
    }
    if let Some(bug) = settings["seeded-bug"].as_str() {
        words.push(format!("seeded bug {bug}"));
    }
    if sort["faults"].is_string() {
        words.push(format!("schedule {}", text_of(&sort["faults"])));
    }
    words.join(", ")
}

fn text_of(json: &Json) -> &str {
    json.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorts_that_would_be_called_alike_are_told_apart() {
        let sort = |nemesis: &str, min_isr: u32, harness: &str| {
            json!({
                "settings": {"nemesis": nemesis, "acks": "all", "min.insync.replicas": min_isr},
                "builds": {"harness": harness},
            })
        };
        let sorts = [
            sort("kill", 1, "a"),
            sort("kill", 2, "a"),
            sort("pause", 2, "b"),
        ];
        let names = names(&sorts.iter().collect::<Vec<_>>());
        assert!(names[0].ends_with(", min.insync.replicas 1"), "{names:?}");
        assert!(names[1].ends_with(", min.insync.replicas 2"), "{names:?}");
        assert!(!names[2].contains("min.insync") && !names[2].contains("build"));
        let sorts = [sort("kill", 1, "a"), sort("kill", 1, "b")];
        let names = super::names(&sorts.iter().collect::<Vec<_>>());
        assert!(names[1].ends_with(", build of harness b"), "{names:?}");
    }
}
