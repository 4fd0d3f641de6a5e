//! Error codes that would end a client, at a broker and a time for which nothing justifies them.

use harness_base::rng::Rng;
use serde_json::{Value as Json, json};

use super::{Planted, pick, position_below};
use crate::draft::Draft;
use crate::history::History;
use crate::runs::Run;
use crate::truth::Time;

const SECOND: Time = 1_000_000_000;

/// Each is an API and a code that reaches an application.
const FOREIGN: &[(&str, &str)] = &[
    ("Produce", "INVALID_REQUEST"),
    ("Produce", "NETWORK_EXCEPTION"),
    ("Produce", "FENCED_LEADER_EPOCH"),
    ("Fetch", "NOT_ENOUGH_REPLICAS"),
    ("ListOffsets", "NOT_CONTROLLER"),
    ("SyncGroup", "COORDINATOR_LOAD_IN_PROGRESS"),
    ("OffsetCommit", "KAFKA_STORAGE_ERROR"),
    ("EndTxn", "UNKNOWN_TOPIC_OR_PARTITION"),
];

/// Those that Kafka sends when the disk of that broker fails.
const OF_DISKS: &[(&str, &str)] = &[
    ("Produce", "UNKNOWN_SERVER_ERROR"),
    ("Fetch", "UNKNOWN_SERVER_ERROR"),
    ("Fetch", "CORRUPT_MESSAGE"),
    ("OffsetCommit", "UNKNOWN_SERVER_ERROR"),
    ("EndTxn", "UNKNOWN_SERVER_ERROR"),
];

pub fn send_foreign_code<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    send(run, rng, FOREIGN, |_| false)
}

pub fn send_code_without_cause<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    send(run, rng, OF_DISKS, |step| {
        let mut effects = step["effects"].as_array().into_iter().flatten();
        effects.any(|effect| effect == "disk-failure" || effect == "damage")
    })
}

fn send<'r>(
    run: &'r Run,
    rng: &mut Rng,
    codes: &[(&str, &str)],
    is_cause: fn(&Json) -> bool,
) -> Option<Planted<'r>> {
    let history = &run.history;
    let &(api, code) = pick(rng, codes)?;
    let line = position_below(rng, history.events.len());
    let broker = pick(rng, &history.samples)?.broker;
    let justifies = |step: &Json| is_cause(step) || step["injected-code"]["name"] == code;
    if recent_faults(history, line, broker).any(justifies) {
        return None;
    }
    let mut draft = Draft::of(history);
    let value = json!({"kind": "error-response", "api": api, "code": code, "broker": broker});
    draft.observe_after(line, &value);
    let what = format!("broker {broker} returns {code} for {api} after event {line}");
    Some(Planted::new(draft, what))
}

/// The first steps of the faults that may have hit a broker, and from which it need not have
/// recovered by that line.
fn recent_faults(history: &History, line: usize, broker: i64) -> impl Iterator<Item = &Json> {
    let events = &history.events;
    let limit = events[0]["value"]["limits"]["recovery"]
        .as_f64()
        .unwrap_or(0.0);
    let since = events[line]["time"].as_i64().unwrap_or(0) - limit as Time * SECOND;
    let is_recent = move |first: &&Json| {
        let mut steps = events.iter().filter(|event| event["process"] == "nemesis");
        let last = steps.rfind(|event| event["value"]["id"] == first["id"]);
        last.is_some_and(|last| last["time"].as_i64() >= Some(since))
    };
    let hits = move |step: &&Json| {
        let targets = step["targets"].as_array().filter(|all| !all.is_empty());
        targets.is_none_or(|all| all.contains(&json!(broker)))
    };
    let steps = events[..=line]
        .iter()
        .filter(|event| event["process"] == "nemesis");
    let asked = steps
        .map(|event| &event["value"])
        .filter(|step| step["step"] == "asked");
    asked.filter(hits).filter(is_recent)
}
