//! The witnesses of a verdict: how many there are, which operations they point at, and when.

use checker_verdict::Verdict;
use serde_json::Value as Json;

pub use checker_analysis::anomalies::sentence;
pub use checker_analysis::wording::{cells, points_at};

/// Witnesses shown per type.
pub const SHOWN: usize = 32;

/// An occurrence of an anomaly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sighting {
    /// The time, in ns.
    pub time: i64,
    /// The anomaly type.
    pub anomaly: String,
}

/// The maximum number of witnesses per type marked on the time axis.
const SIGHTED: usize = 20_000;

/// The witnesses of one type: a list, or one object (`unseen`).
pub fn list(details: &Json) -> Vec<&Json> {
    match details {
        Json::Array(all) => all.iter().collect(),
        Json::Null => Vec::new(),
        one => vec![one],
    }
}

/// How many of a type are forbidden. `details` are those that the verdict lists.
pub fn total(verdict: &Verdict, name: &str, details: &Json) -> u64 {
    verdict.forbidden_total(name).max(listed(details))
}

/// How many of a type are allowed.
pub fn allowed_total(verdict: &Verdict, name: &str, details: &Json) -> u64 {
    verdict.allowed_total(name).max(listed(details))
}

/// The verdicts of the first release have no totals.
fn listed(details: &Json) -> u64 {
    match details.get("unseen").and_then(Json::as_object) {
        Some(counts) => counts.values().filter_map(Json::as_u64).sum(),
        None => list(details).len() as u64,
    }
}

/// Every operation that a displayed witness or story refers to.
pub fn operations(verdict: &Verdict) -> Vec<i64> {
    let found = verdict.anomalies.iter().chain(&verdict.allowed);
    let mut all: Vec<i64> = found
        .flat_map(|(_, details)| list(details).into_iter().take(SIGHTED))
        .flat_map(points_at)
        .collect();
    let evidence = verdict.stories.iter().flat_map(|story| &story.evidence);
    all.extend(evidence.filter_map(|evidence| evidence.op));
    all.sort_unstable();
    all.dedup();
    all
}

/// The operations that witnesses of forbidden anomalies name, sorted.
pub(super) fn violating(verdict: &Verdict) -> Vec<i64> {
    let found = verdict.anomalies.values();
    let witnesses = found.flat_map(|details| list(details).into_iter().take(SIGHTED));
    let mut all: Vec<i64> = witnesses.flat_map(points_at).collect();
    all.sort_unstable();
    all.dedup();
    all
}

/// The times of the forbidden anomalies.
pub fn sightings(verdict: &Verdict, time: impl Fn(i64) -> Option<i64>) -> Vec<Sighting> {
    let mut sightings = Vec::new();
    for (name, details) in &verdict.anomalies {
        for witness in list(details).into_iter().take(SIGHTED) {
            let own = witness.get("time").and_then(Json::as_i64);
            let operation = || points_at(witness).into_iter().find_map(&time);
            if let Some(time) = own.filter(|time| *time >= 0).or_else(operation) {
                sightings.push(Sighting {
                    time,
                    anomaly: name.clone(),
                });
            }
        }
    }
    sightings
}
