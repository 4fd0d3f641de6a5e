//! One finding of a hunt, as `--json` has it among the `groups`.

use std::path::PathBuf;
use std::time::Duration;

use checker_base::text::capitalised;
use checker_report::digest::Digest;
use checker_verdict::{Conclusion, Fingerprint, Incident};
use harness_base::folder::Folder;
use harness_options::flags;
use nemesis_core::FaultKind;
use serde::Serialize;

use crate::groups::{Joinable, Seen, Symptoms};
use crate::investigation::ShrinkFile;
use crate::ledger::narrow_points;
use crate::{Ran, Trial};

/// Failures that probably have one cause. The fields describe the first of them.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Group {
    /// The one for which it is reported, and then the most severe.
    pub anomalies: Vec<String>,
    /// Those of its incidents that are not accepted. It is reported for the first.
    pub fingerprints: Vec<Fingerprint>,
    /// The conformance cases that fail.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cases: Vec<String>,
    pub verdict: Conclusion,
    pub sentence: String,
    /// The known bug whose evidence it has, if any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resembles: Vec<String>,
    /// The number of all its failures.
    pub runs: u64,
    pub seed: u64,
    /// When it was found, in seconds since the hunt began.
    pub found_after_seconds: f64,
    /// `None` if the run could not be stored.
    pub folder: Option<PathBuf>,
    /// The folder as the user would type it.
    #[serde(skip)]
    pub shown_folder: String,
    pub report: String,
    pub replay: String,
    pub shrunk: Option<ShrinkFile>,
    /// The fault kinds that the shrunk plan is known to need.
    #[serde(rename = "faults")]
    pub needed_kinds: Vec<FaultKind>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub variants: Vec<Variant>,
    #[serde(skip)]
    pub symptoms: Symptoms,
    #[serde(skip)]
    seen: Seen,
    #[serde(skip)]
    unshrunk_trial: Option<Trial>,
}

/// A further stored failure of a finding, which has shown something that no earlier one had.
#[derive(Serialize)]
pub struct Variant {
    /// The most severe first.
    pub anomalies: Vec<String>,
    pub sentence: String,
    /// Its failures until it was found to belong to the finding.
    pub runs: u64,
    pub folder: PathBuf,
    pub replay: String,
    #[serde(skip)]
    pub symptoms: Symptoms,
}

/// The verdict's own headline may be about an anomaly that is accepted or explained.
fn headline_about(run: &Digest, anomaly: &str) -> String {
    let is_about_it = |incident: &&Incident| incident.accepted.is_none() && incident.has(anomaly);
    match run.incidents.iter().find(is_about_it) {
        Some(incident) => format!("{}: {}", capitalised(run.verdict.word()), incident.headline),
        None => run.sentence.clone(),
    }
}

impl Group {
    /// That of one failure.
    pub(super) fn new(
        run: &Digest,
        symptoms: Symptoms,
        folder: Option<&Folder>,
        found_after: Duration,
    ) -> Self {
        let shown = |file| folder.map(|folder| folder.shown(file)).unwrap_or_default();
        let mut anomalies = symptoms.anomalies.clone();
        anomalies.sort_by_key(|anomaly| anomaly != symptoms.worst());
        Self {
            anomalies,
            fingerprints: symptoms.fingerprints(),
            cases: symptoms.cases.clone(),
            verdict: symptoms.verdict,
            sentence: headline_about(run, symptoms.worst()),
            resembles: Vec::from_iter(symptoms.lead().known_bug.clone()),
            runs: 1,
            seed: run.seed.unwrap_or_default(),
            found_after_seconds: found_after.as_secs_f64(),
            folder: folder.map(|folder| folder.path().to_owned()),
            shown_folder: shown("").trim_end_matches('/').to_owned(),
            report: shown("report.html"),
            replay: run.command.clone(),
            shrunk: None,
            needed_kinds: Vec::new(),
            variants: Vec::new(),
            seen: Seen::of(&symptoms),
            symptoms,
            unshrunk_trial: None,
        }
    }

    pub(super) fn keep_trial(&mut self, ran: &Ran) {
        // A conformance run has no faults to remove.
        if !ran.trial.plan.settings.is_given(&flags::CONFORM) {
            let trial = self.unshrunk_trial.insert(ran.trial.clone());
            let executed = ran.outcome.summary.executed.as_deref();
            narrow_points(&mut trial.plan, executed.unwrap_or_default());
        }
    }

    pub fn worst_anomaly(&self) -> &str {
        self.symptoms.worst()
    }

    /// The last part of `folder`.
    pub fn name_of_folder(&self) -> Option<&str> {
        self.folder.as_ref()?.file_name()?.to_str()
    }

    pub(super) fn awaits_shrinking(&self) -> bool {
        self.unshrunk_trial.is_some()
    }

    pub(super) fn take_unshrunk_trial(&mut self) -> Option<Trial> {
        self.unshrunk_trial.take()
    }

    /// Takes in the result of shrinking. `headline` is that of the smallest run.
    pub(super) fn adopt(&mut self, file: ShrinkFile, headline: Option<String>) {
        if let Some(headline) = headline {
            self.sentence = headline;
        }
        self.needed_kinds.clone_from(&file.needs);
        self.shrunk = Some(file);
    }
}

impl Joinable for Group {
    fn seen(&self) -> &Seen {
        &self.seen
    }

    fn absorb(&mut self, later: Self) {
        self.runs += later.runs;
        self.verdict = self.verdict.min(later.verdict);
        self.seen.extend(later.seen);
        self.variants.extend(later.folder.map(|folder| Variant {
            anomalies: later.anomalies,
            sentence: later.sentence,
            runs: later.runs,
            folder,
            replay: later.replay,
            symptoms: later.symptoms,
        }));
        self.variants.extend(later.variants);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_is_told_by_its_new_anomaly_and_not_by_an_accepted_one() {
        let incident_of = |anomaly: &str| {
            let mut incident = Incident::default();
            incident.findings = vec![format!("{anomaly}/1")];
            incident.headline = format!("the story of {anomaly}");
            incident
        };
        let run = Digest {
            incidents: vec![incident_of("vanished"), incident_of("unseen")],
            ..Digest::default()
        };
        assert!(headline_about(&run, "unseen").ends_with("the story of unseen"));
    }
}
