//! Groups the failures of a hunt, so that each defect is stored and shrunk about once.

use std::collections::BTreeSet;
use std::path::PathBuf;

use checker_report::glossary;
use checker_verdict::Conclusion;
use checker_verdict::Verdict;
use harness_search::Plan;
use nemesis_core::FaultKind;
use serde::Serialize;

use super::files::ShrinkFile;

/// The anomalies for which a verdict blames the broker, the most severe first.
pub fn anomalies(verdict: &Verdict) -> Vec<String> {
    let blames = matches!(verdict.verdict, Conclusion::Invalid | Conclusion::Stalled);
    let mut names = Vec::from_iter(verdict.anomalies.keys().filter(|_| blames).cloned());
    names.sort_by_key(|name| glossary::severity(name));
    names
}

/// Failures that probably have one cause.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Group {
    /// The anomalies of its first failure, the most severe first.
    pub anomalies: Vec<String>,
    /// The conformance cases that fail.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cases: Vec<String>,
    pub verdict: Conclusion,
    pub sentence: String,
    pub runs: u64,
    pub seed: u64,
    /// When it was found, in seconds since the hunt began.
    pub found_after_seconds: f64,
    pub folder: PathBuf,
    pub report: String,
    pub replay: String,
    pub shrunk: Option<ShrinkFile>,
    /// The fault kinds of the shrunk plan.
    pub faults: Vec<FaultKind>,
    /// Those of the plan that found it.
    #[serde(skip)]
    pub drawn: Vec<FaultKind>,
}

impl Group {
    /// The fewest fault kinds that are known to describe it, and that its first failure had.
    pub fn known_kinds(&self) -> &[FaultKind] {
        let needs_none = self.shrunk.iter().any(|it| it.faults.is_empty());
        let were_drawn = self.faults.iter().all(|kind| self.drawn.contains(kind));
        match were_drawn && (needs_none || !self.faults.is_empty()) {
            true => &self.faults,
            false => &self.drawn,
        }
    }

    /// Whether a failure belongs to it: it shows nothing worse, and has the sorts of faults that
    /// the shrunk plan needs.
    pub fn covers(&self, anomalies: &[String], plan: &Plan) -> bool {
        let sorts = |kinds: &[FaultKind]| BTreeSet::from_iter(kinds.iter().flat_map(sorts));
        self.cases.is_empty()
            && anomalies
                .first()
                .is_some_and(|it| self.anomalies.contains(it))
            && sorts(&self.faults).is_subset(&sorts(&plan.kinds()))
    }
}

/// Faults of one sort can stand in for each other.
fn sorts(kind: &FaultKind) -> &'static [&'static str] {
    match kind {
        _ if kind.is_power_loss() => &["outage", "disk"],
        _ if kind.is_of_disks() => &["disk"],
        _ if kind.is_of_the_wire() => &["request"],
        _ if kind.is_of_clients() => &["client"],
        // Nearly any of the others can cause an election or make a follower lag.
        _ => &["outage"],
    }
}
