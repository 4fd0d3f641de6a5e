//! The section on reproducing the run: settings, versions, and the schedule as executed.

use crate::data::faults::ns;
use checker_analysis::timeline::Fault;
use std::collections::BTreeSet;

use checker_base::text::{in_words, moment, visible};
use serde_json::Value as Json;

use crate::data::faults::DRAWN;
use crate::facts::Facts;

/// One fault of the schedule, as executed.
pub struct ScheduleRow {
    /// `#3 partition`
    pub label: String,
    /// The targets.
    pub targets: String,
    /// The times at which it was requested, effective, healed and verified.
    pub steps: [String; 4],
    /// What went wrong.
    pub trouble: String,
}

/// The section.
pub struct Reproduce {
    /// Settings and versions: dotted name and value.
    pub settings: Vec<(String, String)>,
    /// How many settings are not listed.
    pub cut: usize,
    /// The schedule as executed.
    pub schedule: Vec<ScheduleRow>,
    /// The text of `schedule.json`, unless it is long.
    pub raw: String,
    /// Files of the folder.
    pub files: &'static [(&'static str, &'static str)],
}

const SETTINGS: usize = 150;
/// The largest schedule included in the page, in bytes.
const RAW: usize = 64 * 1024;

const FILES: [(&str, &str); 9] = [
    ("history.jsonl", "every operation, in order"),
    ("verdict.json", "the verdict and all findings"),
    (
        "schedule.json",
        "faults as generated from the seed and as executed",
    ),
    ("run.json", "settings, versions, environment, timings"),
    ("brokers/*.log", "each broker's log"),
    ("metrics.jsonl", "samples of the brokers' metrics"),
    (
        "junit.xml, summary.md",
        "the verdict for build servers and pull requests",
    ),
    ("digest.json", "the summary that `harness index` reads"),
    ("*.png", "the charts of this page"),
];

/// Builds the section.
pub fn reproduce(facts: &Facts<'_>) -> Reproduce {
    let mut settings = Vec::new();
    let config = Json::Object(facts.history.config.clone());
    flatten("config", &config, &mut settings);
    if let Some(run) = &facts.folder.run {
        flatten("", run, &mut settings);
    }
    // `run.json` repeats the history's `config`.
    let mut seen = BTreeSet::new();
    settings.retain(|row| seen.insert(row.clone()));
    let cut = settings.len().saturating_sub(SETTINGS);
    settings.truncate(SETTINGS);
    let schedule = facts.folder.schedule.as_ref();
    let raw = schedule.map_or_else(String::new, |schedule| {
        serde_json::to_string_pretty(schedule).unwrap_or_default()
    });
    Reproduce {
        settings,
        cut,
        schedule: facts
            .faults
            .iter()
            .take(DRAWN)
            .filter(|fault| fault.has_acted())
            .map(row)
            .collect(),
        raw: match raw.len() {
            0..=RAW => visible(&raw),
            _ => String::new(),
        },
        files: &FILES,
    }
}

fn row(fault: &Fault) -> ScheduleRow {
    let steps = [fault.asked, fault.effective, fault.healed, fault.verified];
    ScheduleRow {
        label: fault.label(),
        targets: super::tables::targets(fault),
        steps: steps.map(|time| ns(time).map_or_else(|| "—".to_owned(), moment)),
        trouble: fault.trouble().unwrap_or_default(),
    }
}

/// Flattens nested objects into dotted names. Lists stay on one line.
fn flatten(prefix: &str, json: &Json, into: &mut Vec<(String, String)>) {
    let Json::Object(fields) = json else {
        let text = in_words(json);
        let cut: String = text.chars().take(400).collect();
        let value = if cut.len() < text.len() {
            format!("{cut}…")
        } else {
            cut
        };
        into.push((prefix.to_owned(), value));
        return;
    };
    for (name, value) in fields {
        let name = match prefix {
            "" => name.clone(),
            prefix => format!("{prefix}.{name}"),
        };
        if into.len() < 10 * SETTINGS {
            flatten(&name, value, into);
        }
    }
}
