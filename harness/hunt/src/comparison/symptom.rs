//! One way in which a run fails. Each is compared by itself, so that none hides another.

use std::fmt;

use checker_analysis::Kind;
use checker_base::text::capitalised;
use checker_verdict::{Fingerprint, Verdict};
use serde::{Deserialize, Serialize};

use crate::investigation::{Finding, Recurrence};
use crate::is_failure;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Symptom {
    /// The leading anomaly of an incident, with its evidence.
    Incident(Fingerprint),
    /// Any other anomaly. The checker may have joined a new bug's to the incident of an old one.
    Effect(String),
    /// A conformance case.
    Case(String),
}

impl Symptom {
    /// Those of a verdict, the most severe incident first.
    pub fn all_of(verdict: &Verdict) -> Vec<Self> {
        let mut all = Vec::new();
        if !is_failure(verdict.verdict) {
            return all;
        }
        let failed = verdict.cases.iter().filter(|case| case.is_failure());
        all.extend(failed.map(|case| Self::Case(case.name.clone())));
        let fingerprints = verdict.incidents.iter().flat_map(|one| &one.fingerprint);
        let incidents = fingerprints.map(|own| Self::Incident(own.without_caption()));
        let effects = verdict.anomalies.keys().cloned().map(Self::Effect);
        for symptom in incidents.chain(effects) {
            let is_listed = all.iter().any(|one| one.to_string() == symptom.to_string());
            if !is_listed && symptom.anomaly() != Kind::Nonconformance.name() {
                all.push(symptom);
            }
        }
        all
    }

    pub fn anomaly(&self) -> &str {
        match self {
            Self::Incident(fingerprint) => &fingerprint.anomaly,
            Self::Effect(anomaly) => anomaly,
            Self::Case(_) => Kind::Nonconformance.name(),
        }
    }

    pub fn finding(&self) -> Finding {
        let fingerprint = match self {
            Self::Incident(fingerprint) => fingerprint.clone(),
            Self::Effect(_) | Self::Case(_) => Fingerprint::of_anomaly(self.anomaly()),
        };
        Finding {
            anomaly: self.anomaly().to_owned(),
            fingerprint: Some(fingerprint),
        }
    }

    /// What it means in a run that has it.
    pub fn sentence_in(&self, verdict: &Verdict) -> String {
        let sentence = match self {
            Self::Case(name) => {
                let case = verdict.cases.iter().find(|case| case.name == *name);
                case.map(|case| {
                    format!("The conformance case {name} fails: {}.", case.explanation())
                })
            }
            _ => self
                .finding()
                .incident_in(verdict)
                .map(|one| capitalised(&one.headline)),
        };
        sentence.unwrap_or_else(|| verdict.sentence.clone())
    }

    /// Whether a run has it only in incidents that the user has accepted.
    pub fn is_accepted_in(&self, verdict: &Verdict) -> bool {
        let Self::Incident(fingerprint) = self else {
            return false;
        };
        let mut its = (verdict.incidents.iter()).filter(|one| fingerprint.recurs_in(one));
        its.all(|incident| incident.accepted.is_some())
    }

    pub fn shows_in(&self, verdict: &Verdict) -> bool {
        match self {
            Self::Case(name) => {
                let mut cases = verdict.cases.iter();
                cases.any(|case| case.name == *name && case.is_failure())
            }
            _ => self.finding().recurrence_in(verdict) == Recurrence::SameFinding,
        }
    }
}

impl fmt::Display for Symptom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Incident(fingerprint) => fingerprint.fmt(f),
            Self::Effect(name) | Self::Case(name) => name.fmt(f),
        }
    }
}
