//! Names and compares setups. Runs share a setup if they differ only in their seed. Everything else
//! that affects what a run can find must match: settings, runtime, the builds of harness and
//! broker, and the faults unless they were drawn from the seed.

use std::collections::BTreeSet;

use serde_json::Value as Json;

pub(crate) fn across_builds(sort: &Json) -> Json {
    let mut sort = sort.clone();
    if let Some(fields) = sort.as_object_mut() {
        fields.remove("builds");
    }
    sort
}

/// Names several setups. Those with equal names are distinguished by the fields that differ.
pub fn names(setups: &[&Json]) -> Vec<String> {
    let names: Vec<String> = setups.iter().map(|sort| name(sort)).collect();
    let named = names.iter().zip(setups).map(|(name, sort)| {
        let alike = names.iter().zip(setups).filter(|(other, _)| *other == name);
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

/// A short name for a setup: its nemesis, runtime, main settings and non-default options.
fn name(sort: &Json) -> String {
    let settings = &sort["settings"];
    if let Some(command) = settings["hunt"].as_str() {
        return command.to_owned();
    }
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
    if let Some(schedule) = sort["faults"].as_str() {
        words.push(format!("schedule {schedule}"));
    }
    words.join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn sorts_that_would_be_called_alike_are_told_apart() {
        let sort = |nemesis: &str, min_isr: u32, harness: &str| {
            json!({
                "settings": {"nemesis": nemesis, "acks": "all", "min.insync.replicas": min_isr},
                "builds": {"harness": harness},
            })
        };
        let setups = [
            sort("kill", 1, "a"),
            sort("kill", 2, "a"),
            sort("pause", 2, "b"),
        ];
        let names = names(&setups.iter().collect::<Vec<_>>());
        assert!(names[0].ends_with(", min.insync.replicas 1"), "{names:?}");
        assert!(names[1].ends_with(", min.insync.replicas 2"), "{names:?}");
        assert!(!names[2].contains("min.insync") && !names[2].contains("build"));
        let setups = [sort("kill", 1, "a"), sort("kill", 1, "b")];
        let names = super::names(&setups.iter().collect::<Vec<_>>());
        assert!(names[1].ends_with(", build of harness b"), "{names:?}");
    }
}
