//! The one rule by which failures are grouped, in a hunt and in the index of stored runs.
//!
//! The first failure of a group is shrunk. A later one belongs to that group if the first had its
//! worst anomaly too, both name the same published bugs and fail the same conformance cases, and it
//! had the sorts of faults that the shrunk plan needs.
//!
//! A hunt that is divided among shards or pods has so many runs that one bug shows each of its
//! anomalies as the worst. There, groups that have an anomaly in common are *variants* of one
//! finding. Each is still stored and listed, so none hides a worse bug.

use std::collections::{BTreeMap, BTreeSet};

use checker_report::digest::Digest;
use checker_report::glossary;
use checker_verdict::Conclusion;
use harness_results::stored::Run;
use nemesis_core::FaultKind;

use crate::investigation::ShrinkFile;
use crate::is_failure;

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

    /// Whether a later failure belongs to the group of this one, whatever shrinking will show.
    pub(crate) fn stand_for(&self, later: &Self) -> bool {
        self.verdict == later.verdict
            && self.worst() == later.worst()
            && self.cover(&self.fault_kinds, later)
    }
}

/// A group of a divided hunt.
pub(crate) trait Joinable {
    fn first(&self) -> &Symptoms;

    /// The anomalies of all its failures.
    fn all_anomalies(&self) -> &BTreeSet<String>;

    fn is_shrunk(&self) -> bool;
}

fn are_variants(one: &impl Joinable, other: &impl Joinable) -> bool {
    let (first, second) = (one.first(), other.first());
    // A known bug must not take in an anomaly that it does not explain.
    let is_explained = first.resembles.is_empty() || one.all_anomalies() == other.all_anomalies();
    is_explained
        && first.resembles == second.resembles
        && first.tickets == second.tickets
        && first.cases == second.cases
        && !one.all_anomalies().is_disjoint(other.all_anomalies())
}

/// The groups of each finding, which do not depend on their order. A shrunk one comes first, and
/// then the most severe.
pub(crate) fn join_variants<G: Joinable>(mut groups: Vec<G>) -> Vec<Vec<G>> {
    let mut findings = Vec::new();
    while !groups.is_empty() {
        let mut finding = vec![groups.remove(0)];
        let mut compared = 0;
        while let Some(member) = finding.get(compared) {
            let more = Vec::from_iter(groups.extract_if(.., |other| are_variants(member, other)));
            finding.extend(more);
            compared += 1;
        }
        finding.sort_by_key(|group| {
            (
                !group.is_shrunk(),
                glossary::severity(group.first().worst()),
            )
        });
        findings.push(finding);
    }
    findings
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
    shrunk: Option<ShrinkFile>,
    /// The anomalies of those of its runs that are of a divided hunt.
    joining_anomalies: BTreeSet<String>,
    /// In the order in which they were given, for one variant after another.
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
                first: symptoms.clone(),
                shrunk,
                joining_anomalies: BTreeSet::new(),
                runs: Vec::new(),
            });
        }
        if runs[position].sort.is_divided() {
            let group = &mut groups[group_by_position[&position]];
            group.joining_anomalies.extend(symptoms.anomalies);
        }
    }

    for (position, group) in group_by_position {
        groups[group].runs.push(runs[position]);
    }
    let findings = join_variants(groups).into_iter();
    let joined = findings.filter_map(|variants| variants.into_iter().reduce(StoredGroup::joined));
    joined.collect()
}

impl Joinable for StoredGroup<'_> {
    fn first(&self) -> &Symptoms {
        &self.first
    }

    fn all_anomalies(&self) -> &BTreeSet<String> {
        &self.joining_anomalies
    }

    fn is_shrunk(&self) -> bool {
        self.shrunk.is_some()
    }
}

impl StoredGroup<'_> {
    fn joined(mut self, variant: Self) -> Self {
        self.first.verdict = self.first.verdict.min(variant.first.verdict);
        self.runs.extend(variant.runs);
        self
    }

    fn covers(&self, later: &Symptoms) -> bool {
        let needed = self.shrunk.as_ref().map(|shrunk| &shrunk.needs[..]);
        self.first.cover(needed.unwrap_or_default(), later)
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
