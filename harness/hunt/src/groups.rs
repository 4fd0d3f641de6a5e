//! The one rule by which failures are grouped, in a hunt and in the index of stored runs.
//!
//! The first failure of a group is shrunk. A later one belongs to that group if the first had its
//! worst anomaly too, both name the same published bugs and fail the same conformance cases, and it
//! had the sorts of faults that the shrunk plan needs.

use std::collections::{BTreeMap, BTreeSet};

use checker_report::digest::Digest;
use checker_verdict::Conclusion;
use harness_results::stored::Run;
use nemesis_core::FaultKind;

use crate::investigation::ShrinkFile;

/// What a failure shows of its cause.
#[derive(Clone, Debug)]
pub struct Symptoms {
    pub verdict: Conclusion,
    /// The most severe first. There is at least one.
    anomalies: Vec<String>,
    /// The published bugs that its incidents name.
    tickets: BTreeSet<String>,
    /// The known bugs whose signatures it matches.
    pub resembles: BTreeSet<String>,
    /// The conformance cases that fail.
    pub cases: Vec<String>,
    pub fault_kinds: Vec<FaultKind>,
}

impl Symptoms {
    /// Returns `None` unless the run blames the cluster for an anomaly that was not known before.
    #[must_use]
    pub fn of(run: &Digest) -> Option<Self> {
        let names = run.findings.iter().map(|finding| &finding.name);
        let anomalies = Vec::from_iter(names.filter(|name| !run.known.contains(name)).cloned());
        if !is_failure(run.verdict) || anomalies.is_empty() {
            return None;
        }
        // A history may name faults that the harness does not have.
        let kinds = run.fault_kinds.iter().filter_map(|name| name.parse().ok());
        Some(Self {
            verdict: run.verdict,
            anomalies,
            tickets: run.tickets.clone(),
            resembles: run.resembles.clone(),
            cases: run.failed_cases.clone(),
            fault_kinds: Vec::from_iter(BTreeSet::from_iter(kinds)),
        })
    }

    #[must_use]
    pub fn anomalies(&self) -> &[String] {
        &self.anomalies
    }

    /// The most severe anomaly.
    #[must_use]
    pub fn worst(&self) -> &str {
        &self.anomalies[0]
    }

    /// Whether a later failure belongs to the group that began with these symptoms, and whose
    /// shrunk plan needs faults of the kinds in `needed`.
    #[must_use]
    pub fn cover(&self, needed: &[FaultKind], later: &Self) -> bool {
        let first_had_its_worst = self.anomalies.iter().any(|name| name == later.worst());
        // A published bug must not hide another bug with the same anomaly.
        let names_same_bugs = self.tickets == later.tickets && self.resembles == later.resembles;
        // Nobody reads the later runs of a known bug, so they must have no further anomaly.
        let had_all = (later.anomalies.iter()).all(|name| self.anomalies.contains(name));
        if !self.resembles.is_empty() && !had_all {
            return false;
        }
        let fails_same_cases = self.cases == later.cases;
        let had_needed_faults = sorts_of(needed).is_subset(&sorts_of(&later.fault_kinds));
        first_had_its_worst && names_same_bugs && fails_same_cases && had_needed_faults
    }
}

/// Whether a verdict blames the cluster or the application.
pub(crate) fn is_failure(verdict: Conclusion) -> bool {
    matches!(verdict, Conclusion::Invalid | Conclusion::Stalled)
}

/// Faults of one sort can stand in for each other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sort {
    Outage,
    Disk,
    Request,
    Client,
}

fn sorts_of(kinds: &[FaultKind]) -> BTreeSet<Sort> {
    let of_kind = |kind: &FaultKind| -> &[Sort] {
        if *kind == FaultKind::KillAtPoint {
            &[Sort::Outage]
        } else if kind.is_power_loss() {
            &[Sort::Outage, Sort::Disk]
        } else if kind.is_of_disks() {
            &[Sort::Disk]
        } else if kind.is_of_the_wire() || kind.is_hold() {
            &[Sort::Request]
        } else if kind.is_of_clients() {
            &[Sort::Client]
        } else {
            // Nearly any of the others can cause an election or make a follower lag.
            &[Sort::Outage]
        }
    };
    kinds.iter().flat_map(of_kind).copied().collect()
}

/// Stored failures that probably have one cause.
pub struct StoredGroup<'a> {
    pub first: Symptoms,
    needed: Vec<FaultKind>,
    /// In the order in which they were given.
    pub runs: Vec<&'a Run>,
}

/// Groups the failures among stored runs as a hunt would have, had it met them one after another.
#[must_use]
pub fn of_stored<'a>(runs: &[&'a Run]) -> Vec<StoredGroup<'a>> {
    let mut failures = Vec::new();
    for (position, run) in runs.iter().enumerate() {
        if let Some(symptoms) = Symptoms::of(&run.digest) {
            failures.push((position, symptoms));
        }
    }
    // A hunt keeps a folder only for the first failure of each group.
    failures.sort_by_key(|&(position, _)| {
        let run = runs[position];
        (run.folder.is_none(), &run.digest.started, run.digest.seed)
    });

    let mut groups: Vec<StoredGroup> = Vec::new();
    let mut group_by_position = BTreeMap::new();
    for (position, symptoms) in failures {
        let known = groups.iter().position(|group| group.covers(&symptoms));
        group_by_position.insert(position, known.unwrap_or(groups.len()));
        if known.is_none() {
            let shrunk = runs[position].folder.as_deref().and_then(ShrinkFile::read);
            groups.push(StoredGroup {
                first: symptoms,
                needed: shrunk.map(|shrunk| shrunk.needs).unwrap_or_default(),
                runs: Vec::new(),
            });
        }
    }

    for (position, group) in group_by_position {
        groups[group].runs.push(runs[position]);
    }
    groups
}

impl StoredGroup<'_> {
    fn covers(&self, later: &Symptoms) -> bool {
        self.first.cover(&self.needed, later)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn symptoms(anomalies: &[&str], fault_kinds: &[FaultKind]) -> Symptoms {
        Symptoms {
            verdict: Conclusion::Invalid,
            anomalies: anomalies.iter().map(|name| (*name).to_owned()).collect(),
            tickets: BTreeSet::new(),
            resembles: BTreeSet::new(),
            cases: Vec::new(),
            fault_kinds: fault_kinds.to_vec(),
        }
    }

    #[test]
    fn a_published_bug_does_not_hide_another_with_its_anomaly() {
        let published = |ticket: &str| Symptoms {
            tickets: [ticket.to_owned()].into(),
            ..symptoms(&["vanished"], &[])
        };
        let first = published("KAFKA-15591");
        assert!(first.cover(&[], &published("KAFKA-15591")));
        assert!(!first.cover(&[], &published("KAFKA-17754")));
        assert!(!first.cover(&[], &symptoms(&["vanished"], &[])));
    }

    #[test]
    fn a_known_bug_does_not_hide_a_less_severe_anomaly() {
        let known = |anomalies| Symptoms {
            resembles: ["a known bug".to_owned()].into(),
            ..symptoms(anomalies, &[])
        };
        let first = known(&["vanished"]);
        assert!(first.cover(&[], &known(&["vanished"])));
        assert!(!first.cover(&[], &known(&["vanished", "duplicate"])));
    }

    #[test]
    fn a_later_failure_needs_the_same_sort_of_fault_and_a_known_worst_anomaly() {
        use FaultKind::{DropResponse, Kill, Pause};
        let first = symptoms(&["vanished", "duplicate"], &[Kill, DropResponse]);
        assert!(first.cover(&[Kill], &symptoms(&["duplicate"], &[Pause])));
        assert!(!first.cover(&[Kill], &symptoms(&["duplicate"], &[DropResponse])));
        assert!(!first.cover(&[Kill], &symptoms(&["lost-write", "vanished"], &[Kill])));
    }
}
