//! The finding of a stored run, and whether another run has shown it again.

use std::path::Path;

use anyhow::Context as _;
use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_report::glossary;
use checker_report::stored::{self, StoredError};
use checker_verdict::{Conclusion, Fingerprint, Incident, Verdict};
use harness_base::folder::Folder;
use serde::{Deserialize, Serialize};

use crate::is_failure;

/// Names the finding for which a hunt has stored a run. A more severe one may be a known bug.
const FINDING_FILE: &str = "finding.json";

/// What a replay or a smaller plan has to show.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Finding {
    pub anomaly: String,
    /// Runs of older releases have none.
    pub fingerprint: Option<Fingerprint>,
}

/// What a run says about a finding. A later variant is closer to the finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Recurrence {
    /// The run was neither valid nor a failure.
    Inconclusive,
    Clean,
    OtherFailure,
    /// It has the finding's anomaly, but no incident with its evidence.
    SameAnomaly,
    SameFinding,
}

/// The anomalies for which a verdict blames the cluster, the most severe first.
pub(super) fn anomalies(verdict: &Verdict) -> Vec<String> {
    if !is_failure(verdict.verdict) {
        return Vec::new();
    }
    let mut names = Vec::from_iter(verdict.anomalies.keys().cloned());
    names.sort_by_key(|name| glossary::severity(name));
    names
}

pub(super) fn first_incident(verdict: &Verdict) -> Option<&Fingerprint> {
    verdict.incidents.first()?.fingerprint.as_ref()
}

impl Finding {
    pub(crate) fn new(anomaly: &str, incident: &Incident) -> Self {
        Self {
            anomaly: anomaly.to_owned(),
            fingerprint: incident.fingerprint.clone(),
        }
    }

    pub(crate) fn store(&self, run: &Folder) -> anyhow::Result<()> {
        let written = run.write_json(FINDING_FILE, self);
        written.with_context(|| format!("{} cannot be written", run.shown(FINDING_FILE)))
    }

    /// `None` unless a hunt has stored the run.
    pub(super) fn read(run: &Path) -> Result<Option<Self>, StoredError> {
        stored::json(&run.join(FINDING_FILE))
    }

    /// The first incident that this anomaly leads, or else the first that has it as an effect.
    pub(super) fn of(verdict: &Verdict, anomaly: &str) -> Self {
        let incidents = verdict.incidents.iter().filter(|one| one.has(anomaly));
        let incident = incidents.min_by_key(|one| one.anomalies().next() != Some(anomaly));
        incident.map_or(Self::of_anomaly(anomaly), |one| Self::new(anomaly, one))
    }

    /// Any occurrence of an anomaly.
    pub(super) fn of_anomaly(anomaly: &str) -> Self {
        Self {
            anomaly: anomaly.to_owned(),
            fingerprint: None,
        }
    }

    /// The incident of a verdict that is this finding.
    pub(crate) fn incident_in<'a>(&self, verdict: &'a Verdict) -> Option<&'a Incident> {
        let recurs = |incident: &&Incident| match self.evidence() {
            Some(evidence) => evidence.recurs_in(incident),
            None => self.anomalies().any(|anomaly| incident.has(anomaly)),
        };
        verdict.incidents.iter().find(recurs)
    }

    /// Its anomaly. One loss can fit several definitions, and chance decides which of them show
    /// again, so a loss also has that of its fingerprint.
    pub(crate) fn anomalies(&self) -> impl Iterator<Item = &str> {
        let is_loss = |name: &&str| Kind::named(name).is_some_and(|kind| kind.is(Tag::Loss));
        let own = self.anomaly.as_str();
        let leading = self.fingerprint.as_ref().map(|own| own.anomaly.as_str());
        std::iter::once(own).chain(leading.filter(|leading| is_loss(leading) && is_loss(&own)))
    }

    /// Its fingerprint, if that says more than its anomaly.
    pub(crate) fn evidence(&self) -> Option<&Fingerprint> {
        self.fingerprint.as_ref().filter(|own| own.is_specific())
    }

    /// Decides whether a run has shown the same finding.
    pub(crate) fn recurrence_in(&self, verdict: &Verdict) -> Recurrence {
        if verdict.verdict == Conclusion::Valid {
            return Recurrence::Clean;
        }
        if !is_failure(verdict.verdict) {
            return Recurrence::Inconclusive;
        }
        let has_anomaly = self
            .anomalies()
            .any(|name| verdict.anomalies.contains_key(name));
        let is_same = match self.evidence() {
            Some(_) => self.incident_in(verdict).is_some(),
            None => has_anomaly,
        };
        if is_same {
            Recurrence::SameFinding
        } else if has_anomaly {
            Recurrence::SameAnomaly
        } else {
            Recurrence::OtherFailure
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_shows_again_by_the_definition_that_led_its_incident() {
        let recurrence = |anomaly: &str, leading: &str| {
            let mut verdict = Verdict::default();
            verdict.verdict = Conclusion::Invalid;
            verdict.anomalies.insert(leading.to_owned(), 1.into());
            let finding = Finding {
                anomaly: anomaly.to_owned(),
                fingerprint: Some(Fingerprint::of_anomaly(leading)),
            };
            finding.recurrence_in(&verdict)
        };
        assert_eq!(
            recurrence("lost-write", "vanished"),
            Recurrence::SameFinding
        );
        assert_eq!(
            recurrence("lost-write", "stale-watermark"),
            Recurrence::OtherFailure
        );
    }
}
