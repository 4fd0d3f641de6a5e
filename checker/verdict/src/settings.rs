//! The run's settings that a verdict depends on (its `config` event, docs/history-format.md),
//! and notes on invalid ones. If those were ignored, a typo would select the wrong profile.

use checker_analysis::profile::Profile;
use checker_base::suggest::distance;
use checker_history::application::{DESTINATIONS, GUARANTEE, IN_ORDER, INPUT_TOPIC};
use checker_history::declarations::{LEADERLESS, SEARCH_TOLERANCE, VISIBILITY_DELAY};
use checker_history::limits::LIMITS;
use checker_history::note::ASKED;
use checker_history::{History, LATE_INVOCATIONS};
use serde_json::Value as Json;

/// A setting that the checker reads.
#[derive(Clone, Copy)]
pub struct Setting {
    /// Its name.
    pub name: &'static str,
    /// A description of its valid values.
    pub says: &'static str,
    understood: fn(&History, &Json) -> bool,
}

const fn setting(
    name: &'static str,
    says: &'static str,
    understood: fn(&History, &Json) -> bool,
) -> Setting {
    Setting {
        name,
        says,
        understood,
    }
}

/// Every setting.
pub static SETTINGS: &[Setting] = &[
    setting("acks", "0, 1 or \"all\"", |run, _| run.acks().is_some()),
    setting("idempotence", "true or false", |_, it| it.is_boolean()),
    setting(
        "isolation",
        "\"read_committed\" or \"read_uncommitted\"",
        |_, it| {
            let level = it.as_str().unwrap_or_default().replace('-', "_");
            ["read_committed", "read_uncommitted"].contains(&&*level)
        },
    ),
    setting("min-isr", "a number", |run, _| run.min_isr().is_some()),
    setting("replication-factor", "a number", |_, it| it.is_u64()),
    setting("sub-via", "\"assign\" or \"subscribe\"", |_, it| {
        ["assign", "subscribe"]
            .iter()
            .any(|via| it.to_string().contains(via))
    }),
    setting("members", "a number", |_, it| it.is_u64()),
    setting("auto-commit", "true or false", |_, it| it.is_boolean()),
    setting("transaction-version", "0, 1 or 2", |_, it| {
        it.as_u64().is_some_and(|version| version <= 2)
    }),
    setting("recovery-limit-seconds", "a number", |_, it| it.is_number()),
    setting("passes", "a number", |_, it| it.is_u64()),
    setting("faults", "a number", |_, it| it.is_u64()),
    setting("nemesis", "a text such as \"kill,partition\"", |_, it| {
        it.is_string()
    }),
    setting("topic-config", "an object", |_, it| it.is_object()),
    setting("broker-config", "an object", |_, it| it.is_object()),
    setting("declared-broker-config", "an object", |_, it| {
        it.is_object()
    }),
    setting("excerpt", "an anomaly type", |_, it| it.is_string()),
    setting(
        GUARANTEE,
        "\"at-least-once\" or \"exactly-once\"",
        |run, _| run.guarantee().is_some(),
    ),
    setting(IN_ORDER, "true or false", |_, it| it.is_boolean()),
    setting(INPUT_TOPIC, "the name of a topic", |_, it| it.is_string()),
    setting(LATE_INVOCATIONS, "true or false", |_, it| it.is_boolean()),
    setting("transaction-timeout-ms", "a number", |_, it| it.is_u64()),
    setting("profile", "the name of a profile", |_, it| {
        it.as_str().is_some_and(|name| Profile::named(name).is_ok())
    }),
    setting("final-phase", "the name of a phase", |_, it| it.is_string()),
    setting(LEADERLESS, "true or false", |_, value| value.is_boolean()),
    setting(VISIBILITY_DELAY, "a number", |_, value| value.is_number()),
    setting(SEARCH_TOLERANCE, "a number", |_, value| value.is_number()),
    setting(DESTINATIONS, "a list of outputs", |run, _| {
        run.declared_destinations().is_some()
    }),
    setting(LIMITS, "an object", |_, value| value.is_object()),
    setting(
        ASKED,
        "an object with the lists `faults` and `flags`",
        |run, _| run.asked().is_some(),
    ),
];

/// Notes on settings that were ignored because of an invalid value.
pub(super) fn invalid(history: &History) -> Vec<String> {
    let note = |setting: &Setting| {
        let Setting { name, says, .. } = setting;
        let value = history.config.get(*name).filter(|value| !value.is_null())?;
        let is_understood = (setting.understood)(history, value);
        (!is_understood)
            .then(|| format!("The run's setting `{name}` was ignored: {value} is not {says}."))
    };
    SETTINGS.iter().filter_map(note).collect()
}

/// Notes on unknown settings whose names resemble a known one.
pub(super) fn misspelled(history: &History) -> Vec<String> {
    let known = || SETTINGS.iter().map(|setting| setting.name);
    let given = history.config.iter().filter(|(_, value)| !value.is_null());
    let unknown = given
        .map(|(name, _)| name)
        .filter(|name| known().all(|known| known != *name));
    let note = |name: &String| {
        let meant = known().find(|known| is_typo_of(name, known))?;
        Some(format!(
            "The run's setting `{name}` was ignored: did you mean `{meant}`?"
        ))
    };
    unknown.filter_map(note).collect()
}

/// Whether an unknown name is a typo of the setting, or Kafka's name for it.
fn is_typo_of(given: &str, setting: &str) -> bool {
    let given = given.to_lowercase().replace(['.', '_'], "-");
    let slips = if setting.len() > 8 { 2 } else { 1 };
    let kafkas = given == "min-insync-replicas" && setting == "min-isr";
    kafkas || given.contains(setting) || distance(&given, setting) <= slips
}

#[cfg(test)]
mod tests {
    use super::*;
    use checker_history::script::script;

    fn notes(config: &str) -> Vec<String> {
        let event = format!(r#"{{"process":"sampler","type":"ok","f":"config","value":{config}}}"#);
        let history = script(&event);
        [invalid(&history), misspelled(&history)].concat()
    }

    #[test]
    fn invalid_and_misspelled_settings_are_reported() {
        let found = notes(r#"{"acks":"quorum","idempotence":"no","isolaton":"read_committed"}"#);
        let all = found.join("\n");
        assert!(
            all.contains(r#"`acks` was ignored: "quorum" is not 0, 1 or "all""#),
            "{all}"
        );
        assert!(all.contains("`idempotence` was ignored"), "{all}");
        assert!(all.contains("did you mean `isolation`?"), "{all}");
        assert_eq!(found.len(), 3);
        assert!(notes(r#"{"declared-broker-config":{"a":"b"}}"#).is_empty());
        for name in [
            "idempotent",
            "enable.idempotence",
            "Acks",
            "isolation-level",
        ] {
            assert_eq!(notes(&format!(r#"{{"{name}":true}}"#)).len(), 1, "{name}");
        }
    }

    #[test]
    fn valid_and_unrelated_settings_are_not_reported() {
        let config = r#"{"acks":-1,"idempotence":true,"isolation":"read-committed","min-isr":"2",
            "sub-via":["subscribe"],"auto-commit":null,"seed":7,"hot":0.5,"brokers":3,"simulation":"","size":[1,2],"batch":5,
            "rate":1,"workload":"batch","transactions":false,"partitions":6,"messages":9}"#;
        assert!(notes(&config.replace('\n', " ")).is_empty());
    }

    #[test]
    fn the_page_about_histories_names_them_all() {
        let page = include_str!("../../../docs/history-format.md");
        for setting in SETTINGS.iter() {
            let row = format!("| `{}` |", setting.name);
            assert!(page.contains(&row), "{}", setting.name);
        }
    }
}
