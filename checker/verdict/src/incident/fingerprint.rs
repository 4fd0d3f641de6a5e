//! The identity of the bug behind an incident. It is made of typed facts, so it stays the same
//! for other seeds, other plans and other wordings.

mod exception;

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::cause::{self, Diagnosis};
use super::groups::Member;
pub use exception::{Exception, ExceptionReader};

/// Incidents with equal fingerprints probably have one cause, if the fingerprints
/// [are specific](Fingerprint::is_specific).
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct Fingerprint {
    /// The type of the incident's leading finding.
    pub anomaly: String,
    /// The name of the [`Rule`] that applied, or [`Fingerprint::NO_RULE`].
    pub rule: String,
    /// Whether that rule names one cause, and not several candidates.
    pub names_cause: bool,
    /// The names of the conditions that the rule needed.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub conditions: BTreeSet<String>,
    /// The API that returned the error, if the history tells.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api: Option<String>,
    /// Kafka's name of the error, if the finding is a wrong error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// What a broker has logged about it. A check sees no log, and so leaves this empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exception: Option<Exception>,
}

/// A rule that leads from conditions in a history to a likely cause.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rule {
    /// It stays the same in later releases. Rules that describe one mechanism share it.
    pub name: &'static str,
    /// The names of its conditions.
    pub conditions: Vec<&'static str>,
}

impl Rule {
    /// The rules of this release.
    pub fn all() -> Vec<Self> {
        let without_conditions = |name| Self {
            name,
            conditions: Vec::new(),
        };
        let special = [Fingerprint::NO_RULE, cause::CLIENT_LIBRARY].map(without_conditions);
        let named = cause::names().map(|(name, conditions)| Self { name, conditions });
        named.chain(special).collect()
    }
}

impl Fingerprint {
    /// The `rule` of an incident to which none applied.
    pub const NO_RULE: &'static str = "no-rule";

    pub(super) fn of(lead: &Member, diagnosis: &Diagnosis) -> Self {
        let error = lead
            .finding
            .error
            .as_deref()
            .filter(|_| lead.is_wrong_error());
        // That rule says who is to blame, but fits every bug of the library with that anomaly.
        let is_of_library = diagnosis.rule == Some(cause::CLIENT_LIBRARY);
        let conditions = diagnosis.conditions.iter();
        Self {
            anomaly: lead.kind.name().to_owned(),
            rule: diagnosis.rule.unwrap_or(Self::NO_RULE).to_owned(),
            names_cause: !diagnosis.likely.is_empty() && !is_of_library,
            conditions: conditions.map(|&name| name.to_owned()).collect(),
            api: error.and(lead.failed_api()).map(str::to_owned),
            error: error.map(str::to_owned),
            exception: None,
        }
    }

    /// Whether the evidence tells its bug from others with the same anomaly.
    pub fn is_specific(&self) -> bool {
        self.names_cause || self.exception.is_some()
    }

    /// Whether both are the identity of one bug, as their texts are.
    pub fn is_same_as(&self, other: &Self) -> bool {
        self.to_string() == other.to_string()
    }

    /// Its text, with a warning if it is not specific.
    pub fn with_caveat(&self) -> String {
        match self.is_specific() {
            true => self.to_string(),
            false => format!("{self} (the evidence does not tell this bug from others)"),
        }
    }
}

/// Such as `fatal-error/no-rule/EndTxn:UNKNOWN_SERVER_ERROR`. It leaves out the conditions, which
/// follow from the rule.
impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.anomaly, self.rule)?;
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
