//! The finding of a stored run, and whether another run has shown it again.

use std::path::Path;

use anyhow::Context as _;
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
pub(super) enum Recurrence {
    /// The run was neither valid nor a failure.
    Inconclusive,
    Clean,
    OtherFailure,
    /// It has the finding's anomaly, but no incident with its fingerprint.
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
    /// `fingerprints` are those of a run's incidents that are not accepted, the reported one first.
    pub(crate) fn reported(anomaly: &str, fingerprints: &[Fingerprint]) -> Self {
        let mut all = fingerprints.iter();
        let of_anomaly = all.find(|fingerprint| fingerprint.anomaly == anomaly);
        Self {
            anomaly: anomaly.to_owned(),
            fingerprint: of_anomaly.or(fingerprints.first()).cloned(),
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
        let incidents = verdict.incidents.iter();
        let with_anomaly = incidents.filter(|incident| incident.has(anomaly));
        let fingerprints = with_anomaly.filter_map(|incident| incident.fingerprint.clone());
        Self::reported(anomaly, &Vec::from_iter(fingerprints))
    }

    /// Any occurrence of an anomaly.
    pub(super) fn of_anomaly(anomaly: &str) -> Self {
        Self {
            anomaly: anomaly.to_owned(),
            fingerprint: None,
        }
    }

    /// The incident of a verdict that is this finding.
    pub(super) fn incident_in<'a>(&self, verdict: &'a Verdict) -> Option<&'a Incident> {
        let is_same = |incident: &&Incident| match &self.fingerprint {
            Some(stored) => incident
                .fingerprint
                .iter()
                .any(|new| new.is_same_as(stored)),
            None => incident.has(&self.anomaly),
        };
        verdict.incidents.iter().find(is_same)
    }

    /// Decides whether a run has shown the same finding.
    pub(super) fn recurrence_in(&self, verdict: &Verdict) -> Recurrence {
        if verdict.verdict == Conclusion::Valid {
            return Recurrence::Clean;
        }
        if !is_failure(verdict.verdict) {
            return Recurrence::Inconclusive;
        }
        let has_anomaly = verdict.anomalies.contains_key(&self.anomaly);
        let is_same = match self.fingerprint {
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
