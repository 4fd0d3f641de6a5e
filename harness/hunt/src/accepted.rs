//! `--accepted`: the findings that a user knows, and that no longer fail a hunt.
//!
//! Each incident is judged by itself. An anomaly is accepted if all its incidents are, perhaps by
//! different entries.

mod file;
#[cfg(test)]
mod kafka_test;
mod matching;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use checker_verdict::{Fingerprint, Incident, Verdict};
use harness_base::flag::Settings;
use harness_base::source;
use harness_run::AcceptedCases;
use harness_run::results::stored::Suspicion;
use toml::Spanned;

use crate::Ran;
use file::Entry;

const NONCONFORMANCE: &str = "nonconformance";

/// What the entries accept of one run.
#[derive(Default)]
pub(crate) struct Acceptance {
    /// The anomalies whose incidents are all accepted.
    pub anomalies: Vec<String>,
    /// The other anomalies, without those that were set aside.
    pub unexplained: Vec<String>,
    /// For each of the verdict's incidents, its reason if it is accepted.
    pub of_incidents: Vec<Option<String>>,
    /// The reasons of the accepted anomalies and incidents.
    pub reasons: BTreeSet<String>,
}

#[derive(Default)]
pub struct Accepted {
    entries: Vec<Entry>,
    /// What is allowed in the file, but probably not meant. Each names its line.
    pub warnings: Vec<String>,
}

/// The entries whose faults, settings and log lines a run had, each with those lines.
struct Applicable<'a>(Vec<(&'a Entry, Vec<String>)>);

impl<'a> Applicable<'a> {
    /// Without an incident, the reason for an anomaly whatever its incidents are.
    fn reason(&self, anomaly: &str, incident: Option<&Incident>) -> Option<&'a str> {
        let accepts = |(entry, logged_lines): &&(&Entry, Vec<String>)| {
            let is_for_cases = anomaly == NONCONFORMANCE && !entry.cases.is_empty();
            let describes = match incident {
                Some(incident) => entry.describes(incident, logged_lines),
                None => !entry.is_about_incidents(),
            };
            entry.has(anomaly) && !is_for_cases && describes
        };
        let (entry, _) = self.0.iter().find(accepts)?;
        Some(entry.reason.get_ref())
    }

    fn reasons_of_anomaly(&self, anomaly: &str, verdict: &Verdict) -> Option<Vec<&'a str>> {
        let incidents = verdict.incidents.iter().filter(|one| one.has(anomaly));
        let reasons = incidents.map(|incident| self.reason(anomaly, Some(incident)));
        let reasons: Option<Vec<&str>> = reasons.collect();
        // A verdict with the most incidents may have further ones, which could differ.
        let lists_all = verdict.incidents.len() < Incident::MAX;
        let of_incidents = reasons.filter(|reasons| lists_all && !reasons.is_empty());
        of_incidents.or_else(|| Some(vec![self.reason(anomaly, None)?]))
    }

    /// That of its leading anomaly, if none of its anomalies is left over.
    fn reason_of_incident(&self, incident: &Incident, aside: &[String]) -> Option<&'a str> {
        let is_open = |anomaly: &&str| !aside.iter().any(|name| name == anomaly);
        let anomalies = incident.anomalies().filter(is_open);
        let reasons = anomalies.map(|anomaly| self.reason(anomaly, Some(incident)));
        reasons.collect::<Option<Vec<_>>>()?.first().copied()
    }
}

impl Accepted {
    /// Reads the file. An error names its line.
    pub fn read(path: &Path) -> Result<Self, String> {
        let name = &path.display().to_string();
        let text = &source::read(path).map_err(|why| format!("{name} cannot be read: {why}"))?;
        Self::parse(name, text)
    }

    /// Like [`Accepted::read`], for the text of a file with this name.
    pub fn parse(name: &str, text: &str) -> Result<Self, String> {
        let (entries, warnings) = file::parse(name, text)?;
        Ok(Self { entries, warnings })
    }

    /// Judges a run under the hunt's flags. The anomalies in `aside` need no entry.
    pub(crate) fn judge(&self, ran: &Ran, given: &Settings, aside: &[String]) -> Acceptance {
        let verdict = &ran.outcome.verdict;
        let open = Vec::from_iter(verdict.anomalies.keys().filter(|one| !aside.contains(one)));
        let entries = self.entries.iter();
        let entries = entries.filter(|entry| open.iter().any(|anomaly| entry.has(anomaly)));
        let with_lines = |entry| Some((entry, Entry::logged_lines_if_it_holds(entry, ran, given)?));
        let applicable = Applicable(entries.filter_map(with_lines).collect());

        let mut acceptance = Acceptance::default();
        for anomaly in open {
            match applicable.reasons_of_anomaly(anomaly, verdict) {
                Some(reasons) => {
                    acceptance.anomalies.push(anomaly.clone());
                    let reasons = reasons.into_iter().map(str::to_owned);
                    acceptance.reasons.extend(reasons);
                }
                None => acceptance.unexplained.push(anomaly.clone()),
            }
        }
        for incident in &verdict.incidents {
            let reason = applicable.reason_of_incident(incident, aside);
            let reason = reason.map(str::to_owned);
            acceptance.reasons.extend(reason.clone());
            acceptance.of_incidents.push(reason);
        }
        acceptance
    }

    /// For each reason, the anomalies for which alone its entry does not accept an incident of a
    /// run. Only an entry whose rule names one cause says enough about the incident for that.
    pub(crate) fn lacking_anomalies(
        &self,
        ran: &Ran,
        given: &Settings,
        explained: &[String],
    ) -> BTreeMap<String, BTreeSet<String>> {
        let incidents = ran.outcome.verdict.incidents.iter();
        let open = incidents.filter(|incident| incident.accepted.is_none());
        let specific = open.filter(|incident| {
            let fingerprint = incident.fingerprint.as_ref();
            fingerprint.is_some_and(Fingerprint::is_specific)
        });
        let mut by_reason: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for incident in specific {
            let describes = |entry: &&Entry| {
                let lines = entry.logged_lines_if_it_holds(ran, given);
                lines.is_some_and(|lines| entry.describes(incident, &lines))
            };
            let mut with_rule = self.entries.iter().filter(|entry| entry.rule.is_some());
            if let Some(entry) = with_rule.find(describes) {
                let anomalies = incident.anomalies().map(str::to_owned);
                let lacking = anomalies.filter(|one| !entry.has(one) && !explained.contains(one));
                let reason = entry.reason.get_ref().clone();
                by_reason.entry(reason).or_default().extend(lacking);
            }
        }
        by_reason.retain(|_, anomalies| !anomalies.is_empty());
        by_reason
    }

    /// The reason why a suspicion is accepted in this run under the hunt's flags, if it is.
    pub(crate) fn reason_of_suspicion(
        &self,
        suspicion: &Suspicion,
        ran: &Ran,
        given: &Settings,
    ) -> Option<&str> {
        let holds = |entry: &&Entry| {
            entry.describes_suspicion(suspicion)
                && entry.logged_lines_if_it_holds(ran, given).is_some()
        };
        let entry = self.entries.iter().find(holds)?;
        Some(entry.reason.get_ref())
    }

    /// The entries that accept conformance cases.
    pub fn cases(&self) -> Vec<AcceptedCases> {
        let of_entry = |entry: &Entry| {
            let mut cases = AcceptedCases::default();
            cases.patterns = entry.cases.iter().map(|it| it.get_ref().clone()).collect();
            if cases.patterns.is_empty()
                && entry.has(NONCONFORMANCE)
                && entry.faults.is_empty()
                && entry.settings.is_empty()
                && entry.log.is_none()
                && entry.facts_of_incident().next().is_none()
                && entry.exception.is_none()
            {
                cases.patterns.push("all".to_owned());
            }
            (cases.signature, cases.reason) = (
                entry
                    .signature
                    .clone()
                    .map(Spanned::into_inner)
                    .unwrap_or_default(),
                entry.reason.get_ref().clone(),
            );
            cases
        };
        self.entries.iter().map(of_entry).collect()
    }

    pub fn reasons(&self) -> impl Iterator<Item = &str> {
        self.entries
            .iter()
            .map(|entry| entry.reason.get_ref().as_str())
    }
}
