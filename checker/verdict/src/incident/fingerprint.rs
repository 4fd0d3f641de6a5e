//! The observed facts that tell a failure from others, and the one relation between two failures.

mod exception;

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::Incident;
use super::cause::{self, Diagnosis, NO_RULE};
use super::groups::Member;
pub use exception::{Exception, ExceptionReader};

/// An incident's anomaly and its *evidence*: broken invariants, a wrong error and an exception.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct Fingerprint {
    /// The type of the incident's leading finding.
    pub anomaly: String,
    /// The names of the [invariants](super::Rule::is_invariant) that were broken.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub invariants: BTreeSet<String>,
    /// The API that returned the error, if the history tells.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api: Option<String>,
    /// Kafka's name of the error, if the finding is a wrong error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// What a broker has logged about it. A check sees no log, and so leaves this empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exception: Option<Exception>,
    /// The name of the rule behind the likely cause, or `no-rule`. This field and the next two
    /// are a caption, and no part of the identity.
    pub rule: String,
    /// Whether that rule names one cause, and not several candidates.
    pub names_cause: bool,
    /// The names of the conditions that the rule needed.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub conditions: BTreeSet<String>,
}

impl Fingerprint {
    pub(super) fn of(lead: &Member, diagnosis: &Diagnosis) -> Self {
        let error = lead.finding.error.as_deref();
        let error = error.filter(|_| lead.is_wrong_error());
        // That rule says who is to blame, but fits every bug of the library with that anomaly.
        let is_of_library = diagnosis.rule == Some(cause::CLIENT_LIBRARY);
        let owned = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
        Self {
            anomaly: lead.kind.name().to_owned(),
            invariants: owned(&diagnosis.invariants),
            api: error.and(lead.failed_api()).map(str::to_owned),
            error: error.map(str::to_owned),
            exception: None,
            rule: diagnosis.rule.unwrap_or(NO_RULE).to_owned(),
            names_cause: !diagnosis.likely.is_empty() && !is_of_library,
            conditions: owned(&diagnosis.conditions),
        }
    }

    /// That of a failure of which only the anomaly is known.
    pub fn of_anomaly(anomaly: &str) -> Self {
        Self {
            anomaly: anomaly.to_owned(),
            ..Self::default()
        }
    }

    /// Its anomaly and its evidence alone.
    pub fn without_caption(&self) -> Self {
        Self {
            rule: String::new(),
            names_cause: false,
            conditions: BTreeSet::new(),
            ..self.clone()
        }
    }

    /// Whether it has evidence, which tells its bug from others with the same anomaly.
    pub fn is_specific(&self) -> bool {
        !self.invariants.is_empty()
            || self.api.is_some()
            || self.error.is_some()
            || self.exception.is_some()
    }

    /// Whether an incident is this failure again: it has each sort of evidence that this has,
    /// whatever its symptom is. Without any evidence, it has this anomaly.
    ///
    /// Grouping, shrinking, replays and accepted findings all ask this.
    pub fn recurs_in(&self, incident: &Incident) -> bool {
        if !self.is_specific() {
            return incident.has(&self.anomaly);
        }
        let Some(other) = &incident.fingerprint else {
            return false;
        };
        let has_exception = |own: &Exception| other.exception.iter().any(|its| own.covers(its));
        (self.invariants.is_empty() || !self.invariants.is_disjoint(&other.invariants))
            && (self.api.is_none() || self.api == other.api)
            && (self.error.is_none() || self.error == other.error)
            && self.exception.iter().all(has_exception)
    }

    /// Its text, with a warning if it is not specific.
    pub fn with_caveat(&self) -> String {
        match self.is_specific() {
            true => self.to_string(),
            false => format!("{self} (the evidence does not tell this bug from others)"),
        }
    }
}

/// The anomaly and the evidence, such as `fatal-error/EndTxn:UNKNOWN_SERVER_ERROR`.
impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.anomaly)?;
        for invariant in &self.invariants {
            write!(f, "/{invariant}")?;
        }
        match (&self.api, &self.error) {
            (Some(api), Some(error)) => write!(f, "/{api}:{error}")?,
            (None, Some(error)) => write!(f, "/{error}")?,
            (_, None) => {}
        }
        match &self.exception {
            Some(exception) => write!(f, "/{exception}"),
            None => Ok(()),
        }
    }
}
