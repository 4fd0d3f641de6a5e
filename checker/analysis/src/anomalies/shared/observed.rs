//! Shared code for the anomalies that are each based on one observation by the test bed
//! ([`checker_history::observation`]).

use checker_history::observation::{ADDED_AND_REMOVED, Observation, RECOVERED, SEQUENCE_REFUSED};
use checker_history::{History, KeyId, Outcome};
use serde_json::Value as Json;

use crate::findings::{Details, Finding, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, require, text};

/// Reports one finding for each observation whose kind is the anomaly's name.
pub fn report(history: &History, kind: Kind, findings: &mut Findings) {
    for observation in history.observed(kind.name()) {
        findings.add_whole(kind, 1, || finding(history, &observation));
    }
}

/// Converts an observation to a finding.
pub fn finding(history: &History, observation: &Observation) -> Finding {
    let mut details = Details::new(history)
        .op(Some(observation.id))
        .message(observation.message().to_owned());
    for field in [
        "broker",
        "assertion",
        "partition",
        "retry",
        "producer",
        "sequence",
        "replicas",
        "isr",
        ADDED_AND_REMOVED,
    ] {
        if let Some(value) = observation.value.get(field) {
            details = details.observed(field, value);
        }
    }
    // The `key` of a failed recovery only names one of the partitions that it may concern.
    if observation.kind == SEQUENCE_REFUSED
        && let Some(key) = observation.value.get("key")
    {
        details = details.observed("key", key);
    }
    details.finish()
}

/// The observation that a finding names.
pub fn named<'h>(raw: &Lookup<'h>, finding: &Listed) -> Result<Observation<'h>, &'static str> {
    let op = raw.op(finding, "op").ok_or("it names an operation")?;
    let mut all = raw.history.observations();
    let found = all.find(|one| one.op.index == op.index);
    found.ok_or("the operation is an observation")
}

/// Confirms that the finding matches the observation.
pub fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let observed = named(raw, finding)?.message();
    require(observed == text(finding, "message"), "that was observed")
}

/// Returns the observation's message as a sentence.
pub fn describe(witness: &Json) -> String {
    let message = witness.get("message").and_then(Json::as_str);
    format!("{}.", message.unwrap_or("?").trim_end_matches('.'))
}

/// The waits for recovery that timed out.
pub fn failed_recoveries(history: &History) -> impl Iterator<Item = Observation<'_>> {
    let all = history.observed(RECOVERED);
    all.filter(|one| one.op.outcome == Outcome::Fail)
}

/// The partitions that the cluster reported as unknown throughout a failed recovery.
pub fn unknown_partitions(history: &History, recovery: &Observation) -> Vec<KeyId> {
    let keys = history.keys();
    let names = recovery.value["unknown-partitions"].as_array();
    let names = names.into_iter().flatten().filter_map(Json::as_str);
    names.filter_map(|name| keys.find(name)).collect()
}
