//! The one rule by which failures are grouped, in a hunt and in the index of stored runs.
//!
//! A failure begins a group if any of its incidents has a specific fingerprint that no group has.
//! Otherwise it joins the group that has the fingerprint of its most severe incident.
//!
//! Where that fingerprint is not specific, the faults must stand in for it. The first failure of a
//! group is shrunk. A later one belongs to that group if the first had its worst anomaly too, both
//! fail the same conformance cases, and it had the sorts of faults that the shrunk plan needs.
//!
//! A hunt that is divided among shards or pods has so many runs that one bug shows each of its
//! anomalies as the worst. There, groups that have an anomaly in common, and the same cause or
//! none, are *variants* of one finding. Each is still stored and listed, so none hides a worse bug.

use std::collections::{BTreeMap, BTreeSet};

use checker_report::digest::Digest;
use checker_report::glossary;
use checker_verdict::{Conclusion, Fingerprint};
use harness_run::results::stored::Run;
use nemesis_core::FaultKind;

use crate::investigation::ShrinkFile;
use crate::is_failure;

/// The incidents of one run that have one fingerprint, and are not accepted.
#[derive(Clone, Debug)]
pub struct Bug {
    pub fingerprint: Fingerprint,
    /// All their anomalies.
    pub anomalies: BTreeSet<String>,
}

impl Bug {
    /// The most severe first. A run of an older release has none.
    fn all_of(run: &Digest) -> Vec<Self> {
        let mut bugs: Vec<Self> = Vec::new();
        for incident in &run.incidents {
            let anomalies = BTreeSet::from_iter(incident.anomalies().map(str::to_owned));
            let is_known =
                incident.accepted.is_some() || anomalies.iter().all(|one| run.known.contains(one));
            let Some(fingerprint) = incident.fingerprint.clone().filter(|_| !is_known) else {
                continue;
            };
            let mut earlier = bugs.iter_mut();
            match earlier.find(|bug| bug.fingerprint.is_same_as(&fingerprint)) {
                Some(bug) => {
                    bug.anomalies.extend(anomalies);
                    let conditions = &mut bug.fingerprint.conditions;
                    conditions.retain(|name| fingerprint.conditions.contains(name));
                }
                None => bugs.push(Self {
                    fingerprint,
                    anomalies,
                }),
            }
        }
        bugs
    }
}

/// What a failure shows of its cause.
#[derive(Clone, Debug)]
pub struct Symptoms {
    pub verdict: Conclusion,
    /// The most severe first. There is at least one.
    anomalies: Vec<String>,
    /// The one of those for which the failure is reported.
    worst: String,
    /// The one for which it is reported comes first.
    pub bugs: Vec<Bug>,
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
            worst: anomalies[0].clone(),
            anomalies,
            bugs: Bug::all_of(run),
            tickets: run.tickets.clone(),
            resembles: run.resembles.clone(),
            cases: run.failed_cases.clone(),
            fault_kinds: Vec::from_iter(BTreeSet::from_iter(kinds)),
        })
    }

    pub fn anomalies(&self) -> &[String] {
        &self.anomalies
    }

    /// The most severe anomaly, unless that is no news and another is.
    pub fn worst(&self) -> &str {
        &self.worst
    }

    /// The fingerprint for which it is reported, if that is specific.
    pub fn identity(&self) -> Option<&Fingerprint> {
        let first = self.bugs.first().map(|bug| &bug.fingerprint);
        first.filter(|fingerprint| fingerprint.is_specific())
    }

    fn has(&self, fingerprint: &Fingerprint) -> bool {
        let mut bugs = self.bugs.iter();
        bugs.any(|bug| bug.fingerprint.is_same_as(fingerprint))
    }

    /// The position of its first bug with a specific fingerprint that no earlier failure has.
    fn first_news(&self, earlier: &[&Self]) -> Option<usize> {
        self.bugs.iter().position(|Bug { fingerprint, .. }| {
            fingerprint.is_specific() && !earlier.iter().any(|first| first.has(fingerprint))
        })
    }

    /// Makes it a report of what is new in it, if its most severe incident is not.
    pub(crate) fn led_by_its_news(mut self, earlier: &[&Self]) -> Self {
        let is_known = |identity| earlier.iter().any(|first| first.has(identity));
        let news = self.first_news(earlier);
        if let Some(position) = news.filter(|_| self.identity().is_some_and(is_known)) {
            self.bugs[..=position].rotate_right(1);
            let anomaly = &self.bugs[0].fingerprint.anomaly;
            if self.anomalies.contains(anomaly) {
                self.worst.clone_from(anomaly);
            }
        }
        self
    }

    /// The position of its group, among groups with their first failure and the faults that need.
    pub(crate) fn group_among(&self, groups: &[(&Self, &[FaultKind])]) -> Option<usize> {
        let firsts = Vec::from_iter(groups.iter().map(|(first, _)| *first));
        let mut groups = groups.iter();
        match self.first_news(&firsts) {
            Some(_) => None,
            None => groups.position(|(first, needed)| first.cover(needed, self)),
        }
    }

    /// Whether a later failure belongs to the group that began with these symptoms, and whose
    /// shrunk plan needs faults of the kinds in `needed`.
    fn cover(&self, needed: &[FaultKind], later: &Self) -> bool {
        if let Some(identity) = later.identity() {
            return self.has(identity) && self.cases == later.cases && !self.would_hide(later);
        }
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

    /// Nobody reads the later runs of a known bug, so they must have nothing unexplained.
    fn would_hide(&self, later: &Self) -> bool {
        let is_told = |anomaly: &String| {
            let tells =
                |bug: &Bug| bug.fingerprint.is_specific() && bug.anomalies.contains(anomaly);
            self.anomalies.contains(anomaly) || later.bugs.iter().any(tells)
        };
        let is_explained = !later.resembles.is_empty() && later.anomalies.iter().all(is_told);
        !self.resembles.is_empty() && !is_explained
    }

    /// Whether a later failure belongs to the group of this one, whatever shrinking will show.
    pub(crate) fn stand_for(&self, later: &Self) -> bool {
        self.verdict == later.verdict
            && self.worst() == later.worst()
            && later.group_among(&[(self, &self.fault_kinds)]).is_some()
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
    let cause = |symptoms: &Symptoms| {
        let identity = symptoms.identity()?;
        Some((identity.rule.clone(), identity.exception.clone()))
    };
    is_explained
        && cause(first) == cause(second)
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
        let earlier = groups.iter().map(|group| (&group.first, group.needed()));
        let known = symptoms.group_among(&Vec::from_iter(earlier));
        group_by_position.insert(position, known.unwrap_or(groups.len()));
        if known.is_none() {
            let shrunk = runs[position]
                .folder
                .as_deref()
                .and_then(|run| ShrinkFile::read(run).ok()?);
            let firsts = Vec::from_iter(groups.iter().map(|group| &group.first));
            let first = symptoms.clone().led_by_its_news(&firsts);
            groups.push(StoredGroup {
                first,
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

    fn needed(&self) -> &[FaultKind] {
        self.shrunk.as_ref().map_or(&[], |shrunk| &shrunk.needs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn symptoms(anomalies: &[&str], fault_kinds: &[FaultKind]) -> Symptoms {
        Symptoms {
            verdict: Conclusion::Invalid,
            anomalies: anomalies.iter().map(|name| (*name).to_owned()).collect(),
            worst: anomalies[0].to_owned(),
            bugs: Vec::new(),
            tickets: BTreeSet::new(),
            resembles: BTreeSet::new(),
            cases: Vec::new(),
            fault_kinds: fault_kinds.to_vec(),
        }
    }

    /// Each bug is an anomaly and the rule that names its cause.
    fn with_bugs(bugs: &[(&str, &str)], fault_kinds: &[FaultKind]) -> Symptoms {
        let bug = |&(anomaly, rule): &(&str, &str)| {
            let mut fingerprint = Fingerprint::default();
            fingerprint.anomaly = anomaly.to_owned();
            fingerprint.rule = rule.to_owned();
            fingerprint.names_cause = true;
            Bug {
                fingerprint,
                anomalies: [anomaly.to_owned()].into(),
            }
        };
        let anomalies = Vec::from_iter(bugs.iter().map(|(anomaly, _)| *anomaly));
        Symptoms {
            bugs: bugs.iter().map(bug).collect(),
            ..symptoms(&anomalies, fault_kinds)
        }
    }

    #[test]
    fn a_fingerprint_decides_the_group_whatever_the_faults_were() {
        use FaultKind::{DropResponse, Kill};
        let first = with_bugs(&[("vanished", "late-marker")], &[Kill]);
        let groups = [(&first, &[Kill][..])];
        let same = with_bugs(&[("vanished", "late-marker")], &[DropResponse]);
        assert_eq!(same.group_among(&groups), Some(0));
        let other = with_bugs(&[("vanished", "dirty-read")], &[Kill]);
        assert_eq!(other.group_among(&groups), None);
    }

    #[test]
    fn each_incident_of_a_run_can_be_news() {
        let (loss, skip) = (
            ("vanished", "late-marker"),
            ("poll-skip", "abort-listed-twice"),
        );
        let (of_loss, of_skip) = (with_bugs(&[loss], &[]), with_bugs(&[skip], &[]));
        let both = with_bugs(&[loss, skip], &[]);
        assert_eq!(
            both.group_among(&[(&of_skip, &[]), (&of_loss, &[])]),
            Some(1)
        );
        assert_eq!(both.group_among(&[(&of_loss, &[])]), None);
        assert_eq!(both.led_by_its_news(&[&of_loss]).worst(), "poll-skip");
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
