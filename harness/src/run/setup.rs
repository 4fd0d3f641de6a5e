//! The setup of a run: everything that could make it find what another run cannot.

use std::path::{Path, PathBuf};

use nemesis::Schedule;
use serde_json::{Value as Json, json};

use crate::args::{RunArgs, schedule_spec};
use harness_cluster::artifacts::Executable;
use harness_results::stored::DRAWN;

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
