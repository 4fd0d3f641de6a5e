//! What the replays of a stored run say about its finding.

use std::collections::{BTreeMap, BTreeSet};

use checker_base::text::plural;
use checker_verdict::{Conclusion, Criterion, Verdict};
use harness_run::results::confidence::bound;
use serde_json::{Value as Json, json};

use super::finding::{Finding, Recurrence, anomalies};
use crate::statistics::Rate;

/// A run shows nothing if less than this share of the messages outside faults was acknowledged.
const LEAST_AVAILABILITY: f64 = 0.5;

/// The results of the replays so far.
#[derive(Clone, Debug)]
pub struct Reproduction {
    pub(super) finding: Finding,
    /// How often the same plan showed the finding when it was shrunk.
    earlier_rate: Option<Rate>,
    runs: BTreeMap<Recurrence, u64>,
    /// Those with which the finding's anomaly has shown instead.
    other_fingerprints: BTreeSet<String>,
    /// The most severe anomaly of each run that failed without the finding's.
    other_anomalies: BTreeSet<String>,
}

impl Reproduction {
    pub(super) fn new(finding: Finding, earlier_rate: Option<Rate>) -> Self {
        Self {
            finding,
            earlier_rate,
            runs: BTreeMap::new(),
            other_fingerprints: BTreeSet::new(),
            other_anomalies: BTreeSet::new(),
        }
    }

    /// Whether the plan's failure rate has been measured.
    pub fn has_earlier_rate(&self) -> bool {
        self.earlier_rate.is_some()
    }

    /// Takes in the verdict of one replay.
    pub fn count(&mut self, verdict: &Verdict) {
        let recurrence = match self.has_earlier_rate() && lacks_only_availability(verdict) {
            true => Recurrence::Clean,
            false => self.finding.recurrence_in(verdict),
        };
        *self.runs.entry(recurrence).or_default() += 1;
        if recurrence == Recurrence::SameAnomaly {
            let other = Finding::of(verdict, &self.finding.anomaly).fingerprint;
            self.other_fingerprints
                .extend(other.map(|fingerprint| fingerprint.to_string()));
        } else if recurrence == Recurrence::OtherFailure {
            self.other_anomalies
                .extend(anomalies(verdict).into_iter().next());
        }
    }

    fn runs_with(&self, recurrence: Recurrence) -> u64 {
        self.runs.get(&recurrence).copied().unwrap_or(0)
    }

    pub(super) fn all_runs(&self) -> u64 {
        self.runs.values().sum()
    }

    fn has_shown_again(&self) -> bool {
        self.runs_with(Recurrence::SameFinding) > 0
    }

    fn rate(&self) -> Rate {
        Rate::new(self.runs_with(Recurrence::SameFinding), self.all_runs())
    }

    /// The runs that speak against the finding. Only clean ones do, and none does if the anomaly
    /// has shown: another fingerprint may be the same bug with other evidence.
    fn clean_runs(&self) -> Option<u64> {
        let has_anomaly = self.has_shown_again() || self.runs_with(Recurrence::SameAnomaly) > 0;
        Some(self.runs_with(Recurrence::Clean)).filter(|&runs| runs > 0 && !has_anomaly)
    }

    /// Whether so many clean runs are too unlikely at the earlier rate; `None` without one.
    fn is_rarer_than_before(&self) -> Option<bool> {
        let needed = self.earlier_rate?.clean_runs_to_reject();
        Some(self.clean_runs()? >= needed)
    }

    pub fn to_json(&self) -> Json {
        json!({
            "finding": self.finding,
            "is-specific": self.finding.evidence().is_some(),
            "showed-again": self.has_shown_again(),
            "runs": self.runs,
            "rate": self.rate(),
            "earlier-rate": self.earlier_rate,
            "other-fingerprints": self.other_fingerprints,
            "other-anomalies": self.other_anomalies,
            "probability-below": self.clean_runs().map(|runs| bound::upper(0, runs)),
            "confidence": bound::CONFIDENCE,
            "rarer-than-before": self.is_rarer_than_before(),
        })
    }

    pub fn lines(&self) -> Vec<String> {
        let mut details = vec![self.identity()];
        details.extend(self.other_results());
        details.extend(self.proof());
        let mut lines = vec![self.headline()];
        lines.extend(details.iter().map(|detail| format!("  {detail}")));
        lines
    }

    fn headline(&self) -> String {
        let result = match (self.has_shown_again(), self.all_runs()) {
            (true, 1) => "showed again".to_owned(),
            (true, _) => format!("showed again, in {} runs", self.rate()),
            (false, 1) => "did not show again".to_owned(),
            (false, runs) => format!("did not show again in {runs} runs"),
        };
        format!("The stored finding ({}) {result}.", self.finding.anomaly)
    }

    fn identity(&self) -> String {
        match &self.finding.fingerprint {
            Some(fingerprint) => format!("Its fingerprint: {}", fingerprint.with_caveat()),
            None => "It has no fingerprint, so only the anomaly was compared.".to_owned(),
        }
    }

    fn other_results(&self) -> Vec<String> {
        let listed = |names: &BTreeSet<String>| Vec::from_iter(names.iter().cloned()).join("; ");
        let fingerprints = listed(&self.other_fingerprints);
        let anomalies = listed(&self.other_anomalies);
        let results = [
            (
                Recurrence::SameAnomaly,
                format!("had the same anomaly with another fingerprint: {fingerprints}"),
            ),
            (
                Recurrence::OtherFailure,
                format!("failed in another way, which may hide the finding: {anomalies}"),
            ),
            (
                Recurrence::Inconclusive,
                "proved nothing, being vacuous, unknown or a failure of the test bed.".to_owned(),
            ),
        ];
        let mut sentences = Vec::new();
        for (recurrence, result) in results {
            let runs = self.runs_with(recurrence);
            if runs > 0 {
                sentences.push(format!("{} {result}", plural(runs, "run", "runs")));
            }
        }
        sentences
    }

    /// What the clean runs prove.
    fn proof(&self) -> Vec<String> {
        let Some(clean) = self.clean_runs() else {
            return Vec::new();
        };
        let runs = plural(clean, "clean run", "clean runs");
        let bound = bound::sentence("a replay", 0, clean);
        let mut sentences = vec![format!("After {runs}, and {bound}.")];
        let Some(earlier) = self.earlier_rate else {
            sentences.push(
                "How often this schedule failed before is not known, so that proves no fix. \
                 `shrink` measures it, on the build that has the bug, and writes a test."
                    .to_owned(),
            );
            return sentences;
        };
        let conclusion = match self.is_rarer_than_before() {
            Some(true) => "It is now significantly rarer, or gone.".to_owned(),
            _ => format!(
                "It takes {} clean runs to show that it is now rarer; --for allows more.",
                earlier.clean_runs_to_reject()
            ),
        };
        sentences.push(format!("Before, it showed in {earlier} runs. {conclusion}"));
        sentences
    }
}

/// A shrunk run is hardly more than its faults, and a fix may rightly refuse the writes that meet
/// them. Its schedule is known to provoke the bug, so it is enough that the faults took effect.
pub(crate) fn lacks_only_availability(verdict: &Verdict) -> bool {
    let has_unmet = verdict.criteria.iter().any(|criterion| !criterion.met);
    let is_otherwise_valid = verdict.doubt.is_none() && verdict.anomalies.is_empty();
    verdict.verdict == Conclusion::Vacuous
        && is_otherwise_valid
        && has_unmet
        && verdict.criteria.iter().all(is_enough)
}

/// Whether a run has exercised enough to have shown a failure.
pub(crate) fn is_enough(criterion: &Criterion) -> bool {
    match criterion.name.as_str() {
        "acks-in-faults" => true,
        "available-outside-faults" => criterion.achieved >= LEAST_AVAILABILITY,
        _ => criterion.met,
    }
}

#[cfg(test)]
#[path = "reproduction_test.rs"]
mod tests;
