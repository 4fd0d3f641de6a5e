//! The one rule by which failures become findings: in a hunt, among pods and in the index.
//!
//! A failure is told by its first incident that is not accepted. Two failures belong to one finding
//! if [one recurs in the other](Fingerprint::recurs_in), and either both have evidence or neither
//! has. A failure can link two findings, so the result does not depend on the order.
//!
//! Without evidence, two bugs with an anomaly in common can become one finding. So the first run
//! with each further anomaly or fingerprint is stored and listed, as a *variant*.

use std::collections::BTreeSet;

use checker_report::digest::Digest;
use checker_verdict::{Conclusion, Fingerprint, Incident};
use harness_run::results::stored::Run;

use crate::{is_failure, name_of_bug};

/// What a failure shows of its cause.
#[derive(Clone, Debug)]
pub struct Symptoms {
    pub verdict: Conclusion,
    /// The most severe first. There is at least one.
    pub anomalies: Vec<String>,
    /// Those that are not accepted, without their stories. There is at least one, and each has a
    /// fingerprint.
    pub incidents: Vec<Incident>,
    /// The conformance cases that fail.
    pub cases: Vec<String>,
}

impl Symptoms {
    /// Returns `None` unless the run blames the cluster for an anomaly that was not known before.
    pub fn of(run: &Digest) -> Option<Self> {
        Self::with_incidents(run, &run.incidents)
    }

    /// A run keeps its finding when it is told by its shrunk run.
    pub(crate) fn of_stored(run: &Run) -> Option<Self> {
        let incidents = run.own_incidents.as_ref().unwrap_or(&run.digest.incidents);
        Self::with_incidents(&run.digest, incidents)
    }

    fn with_incidents(run: &Digest, incidents: &[Incident]) -> Option<Self> {
        let names = run.findings.iter().map(|finding| &finding.name);
        let anomalies = Vec::from_iter(names.filter(|name| !run.known.contains(name)).cloned());
        if !is_failure(run.verdict) || anomalies.is_empty() {
            return None;
        }
        let is_open = |incident: &&Incident| {
            incident.accepted.is_none() && anomalies.iter().any(|name| incident.has(name))
        };
        let mut incidents = Vec::from_iter(incidents.iter().filter(is_open).map(identity_of));
        if incidents.is_empty() {
            let mut whole_run = Incident::default();
            whole_run.findings.clone_from(&anomalies);
            incidents.push(identity_of(&whole_run));
        }
        Some(Self {
            verdict: run.verdict,
            anomalies,
            incidents,
            cases: run.failed_cases.clone(),
        })
    }

    /// The incident for which it is reported.
    pub fn lead(&self) -> &Incident {
        &self.incidents[0]
    }

    /// The most severe anomaly of that incident.
    pub fn worst(&self) -> &str {
        let of_lead = self.anomalies.iter().find(|name| self.lead().has(name));
        of_lead.unwrap_or(&self.anomalies[0])
    }

    /// That of the leading incident comes first.
    pub fn fingerprints(&self) -> Vec<Fingerprint> {
        let mut texts = BTreeSet::new();
        let all = self
            .incidents
            .iter()
            .filter_map(|one| one.fingerprint.clone());
        all.filter(|one| texts.insert(one.to_string())).collect()
    }

    /// All that makes a run worth storing the first time.
    fn aspects(&self) -> BTreeSet<String> {
        let fingerprints = self.incidents.iter().flat_map(|one| &one.fingerprint);
        let texts = fingerprints.map(Fingerprint::to_string);
        texts.chain(self.anomalies.iter().cloned()).collect()
    }
}

/// What is needed to group an incident. The runs of older releases have no fingerprints.
fn identity_of(incident: &Incident) -> Incident {
    let of_anomaly = || incident.anomalies().next().map(Fingerprint::of_anomaly);
    let mut identity = Incident::default();
    identity.findings = incident.anomalies().map(str::to_owned).collect();
    identity.fingerprint = incident.fingerprint.clone().or_else(of_anomaly);
    identity.known_bug.clone_from(&incident.known_bug);
    identity
}

fn has_evidence(incident: &Incident) -> bool {
    incident.known_bug.is_some() || incident.fingerprint.iter().any(Fingerprint::is_specific)
}

fn are_one_finding(one: &Incident, other: &Incident) -> bool {
    let known_bugs = [one, other].map(|incident| incident.known_bug.as_deref().map(name_of_bug));
    if known_bugs != [None, None] {
        return known_bugs[0] == known_bugs[1];
    }
    let recurs = |earlier: &Incident, later: &Incident| {
        let mut fingerprint = earlier.fingerprint.iter();
        fingerprint.any(|fingerprint| fingerprint.recurs_in(later))
    };
    has_evidence(one) == has_evidence(other) && (recurs(one, other) || recurs(other, one))
}

/// What the failures of one finding have shown.
pub(crate) struct Seen {
    /// Their leading incidents, without repetitions.
    leads: Vec<Incident>,
    cases: Vec<String>,
    aspects: BTreeSet<String>,
}

impl Seen {
    pub fn of(symptoms: &Symptoms) -> Self {
        Self {
            leads: vec![symptoms.lead().clone()],
            cases: symptoms.cases.clone(),
            aspects: symptoms.aspects(),
        }
    }

    fn has(&self, incident: &Incident) -> bool {
        self.leads.iter().any(|own| are_one_finding(own, incident))
    }

    fn is_linked_to(&self, other: &Self) -> bool {
        self.cases == other.cases && other.leads.iter().any(|lead| self.has(lead))
    }

    pub fn extend(&mut self, mut later: Self) {
        later.leads.retain(|lead| !self.leads.contains(lead));
        self.leads.extend(later.leads);
        self.aspects.extend(later.aspects);
    }
}

/// One or more failures that belong to one finding.
pub(crate) trait Joinable {
    fn seen(&self) -> &Seen;

    fn absorb(&mut self, later: Self);
}

/// Whether a failure begins a finding, or is a variant of one.
pub(crate) fn is_news(findings: &[impl Joinable], failure: &Symptoms) -> bool {
    let new = Seen::of(failure);
    let earlier = || findings.iter().map(Joinable::seen);
    let was_seen = |aspect| earlier().any(|seen| seen.aspects.contains(aspect));
    !earlier().any(|seen| seen.is_linked_to(&new)) || !new.aspects.iter().all(was_seen)
}

/// Adds a failure, and returns the position of its finding.
pub(crate) fn join<F: Joinable>(findings: &mut Vec<F>, failure: F) -> usize {
    let is_linked = |finding: &F| finding.seen().is_linked_to(failure.seen());
    let Some(first) = findings.iter().position(is_linked) else {
        findings.push(failure);
        return findings.len() - 1;
    };
    let others = Vec::from_iter(findings.extract_if(first + 1.., |other| is_linked(other)));
    for later in others.into_iter().chain([failure]) {
        findings[first].absorb(later);
    }
    first
}

/// Puts an incident with new evidence first, unless the first incident is new itself.
pub(crate) fn lead_with_news(findings: &[impl Joinable], incidents: &mut [Incident]) {
    let is_new = |(position, incident): (usize, &Incident)| {
        (position == 0 || has_evidence(incident))
            && incident.accepted.is_none()
            && !findings.iter().any(|finding| finding.seen().has(incident))
    };
    if let Some(position) = incidents.iter().enumerate().position(is_new) {
        incidents[..=position].rotate_right(1);
    }
}

/// The stored failures of one finding.
pub struct StoredGroup<'a> {
    pub first: Symptoms,
    seen: Seen,
    /// By their positions among the given runs.
    runs: Vec<(usize, &'a Run)>,
}

impl<'a> StoredGroup<'a> {
    /// In the order in which they were given.
    pub fn runs(&self) -> Vec<&'a Run> {
        let mut runs = self.runs.clone();
        runs.sort_by_key(|(position, _)| *position);
        runs.into_iter().map(|(_, run)| run).collect()
    }
}

impl Joinable for StoredGroup<'_> {
    fn seen(&self) -> &Seen {
        &self.seen
    }

    fn absorb(&mut self, later: Self) {
        self.first.verdict = self.first.verdict.min(later.first.verdict);
        self.seen.extend(later.seen);
        self.runs.extend(later.runs);
    }
}

/// Groups the failures among stored runs as their hunt did.
pub fn of_stored<'a>(runs: &[&'a Run]) -> Vec<StoredGroup<'a>> {
    let mut runs = Vec::from_iter(runs.iter().copied().enumerate());
    // A finding is told by its first failure that has a folder.
    runs.sort_by_key(|(_, run)| (run.folder.is_none(), &run.digest.started, run.digest.seed));
    let mut groups = Vec::new();
    for (position, run) in runs {
        if let Some(first) = Symptoms::of_stored(run) {
            let (seen, runs) = (Seen::of(&first), vec![(position, run)]);
            join(&mut groups, StoredGroup { first, seen, runs });
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    fn incident(anomalies: &[&str], mut fingerprint: Json) -> Incident {
        fingerprint["anomaly"] = json!(anomalies[0]);
        let incident = json!({"findings": anomalies, "fingerprint": fingerprint});
        serde_json::from_value(incident).unwrap()
    }

    fn plain(anomalies: &[&str]) -> Incident {
        incident(anomalies, json!({}))
    }

    fn breaking(anomaly: &str, invariant: &str) -> Incident {
        incident(&[anomaly], json!({"invariants": [invariant]}))
    }

    fn failure(incident: &Incident) -> StoredGroup<'static> {
        let first = Symptoms {
            verdict: Conclusion::Invalid,
            anomalies: incident.findings.clone(),
            incidents: vec![incident.clone()],
            cases: Vec::new(),
        };
        let (seen, runs) = (Seen::of(&first), Vec::new());
        StoredGroup { first, seen, runs }
    }

    fn findings(incidents: &[Incident]) -> Vec<StoredGroup<'static>> {
        let mut findings = Vec::new();
        for incident in incidents {
            join(&mut findings, failure(incident));
        }
        findings
    }

    #[test]
    fn evidence_decides_the_finding_whatever_the_symptom_is() {
        let first = breaking("vanished", "late-marker");
        for (later, count) in [
            (breaking("G1a", "late-marker"), 1),
            (breaking("vanished", "completed-without-marker"), 2),
            (plain(&["vanished"]), 2),
        ] {
            assert_eq!(findings(&[first.clone(), later]).len(), count);
        }
    }

    #[test]
    fn a_failure_links_two_findings_in_any_order() {
        let mut all = [
            plain(&["G1a"]),
            plain(&["read-past-lso"]),
            plain(&["G1a", "read-past-lso", "poll-skip"]),
            plain(&["lost-write", "poll-skip"]),
        ];
        for _ in 0..all.len() {
            all.rotate_left(1);
            assert_eq!(findings(&all).len(), 2);
        }
    }

    #[test]
    fn another_likely_cause_is_no_news() {
        let captioned = |rule: &str| incident(&["vanished"], json!({"rule": rule}));
        let (first, other) = (captioned("dirty-read"), captioned("hole-in-log"));
        let earlier = findings(std::slice::from_ref(&first));
        assert!(!is_news(&earlier, &failure(&other).first));
        assert_eq!(findings(&[first, other]).len(), 1);
    }

    #[test]
    fn a_known_bug_takes_in_its_own_failures_and_no_others() {
        let of_bug = |anomaly: &str, bug: Option<&str>| {
            let mut incident = plain(&[anomaly]);
            incident.known_bug = bug.map(str::to_owned);
            incident
        };
        let first = of_bug("G1a", Some("skipped-marker: in a commit"));
        for (later, count) in [
            (of_bug("unseen", Some("skipped-marker: in an abort")), 1),
            (of_bug("G1a", Some("late-marker: it is late")), 2),
            (of_bug("G1a", None), 2),
        ] {
            assert_eq!(findings(&[first.clone(), later]).len(), count);
        }
    }

    #[test]
    fn new_evidence_leads_a_run_whose_worst_incident_is_no_news() {
        let (loss, skip) = (
            plain(&["vanished"]),
            breaking("poll-skip", "abort-listed-twice"),
        );
        let mut both = [loss.clone(), skip.clone()];
        lead_with_news(&findings(&[]), &mut both);
        assert_eq!(both[0], loss);
        lead_with_news(&findings(&[loss]), &mut both);
        assert_eq!(both[0], skip);
    }
}
