//! The results of `harness conform`, one observation for each case.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::History;
use crate::observation::Observation;

/// The kind of such an observation.
pub const CASE: &str = "conformance-case";
/// The setting of a history that has cases instead of a workload. It holds their selection.
pub const SETTING: &str = "conform";

/// The phase in which they run.
pub const PHASE: &str = "conformance";

/// How a case ended, the worst first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Status {
    /// A client would get lost, wrong or stuck data.
    Fails,
    /// The broker behaves unlike Apache Kafka, but harmlessly.
    Differs,
    /// It depends on something that failed, or on a right that the user lacks.
    #[default]
    Skipped,
    /// The broker does not advertise what it needs, or refuses it cleanly.
    Unsupported,
    /// The broker behaves like Apache Kafka.
    Passes,
}

impl Status {
    /// All, in the order in which they are counted.
    pub const ALL: &[Self] = &[
        Self::Passes,
        Self::Fails,
        Self::Differs,
        Self::Unsupported,
        Self::Skipped,
    ];

    /// Its name in a history.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Fails => "fails",
            Self::Differs => "differs",
            Self::Skipped => "skipped",
            Self::Unsupported => "unsupported",
            Self::Passes => "passes",
        }
    }
}

/// A way to fail that calls for more than a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Defect {
    /// A response cannot be decoded.
    MalformedResponse,
    /// ListOffsets succeeds, but the latest offset is not the end of the log.
    WrongLatestOffset,
}

/// The result of one case.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct CaseResult {
    /// Such as `fetch/inside-a-batch`, or with a version `fetch/returns-records/v12`.
    pub name: String,
    /// What a broker must do, in one sentence.
    pub about: String,
    /// Where Kafka says so.
    pub source: String,
    /// How it ended.
    pub status: Status,
    /// The API whose versions the case goes through, if it does.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub api: String,
    /// The version of that API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i16>,
    /// Why it did not pass.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// What kind of failure `message` describes, if it is a known one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub defect: Option<Defect>,
    /// What Apache Kafka returns instead.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub expected: String,
    /// The last requests and responses. The very last is the one that `message` is about.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub exchanges: Vec<Exchange>,
    /// The user's reason for accepting the failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accepted: Option<String>,
}

/// A request and its response, with long fields abridged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Exchange {
    /// With its version: `Fetch v12`.
    pub api: String,
    /// The fields that the request set.
    pub request: Json,
    /// Its fields; its bytes in hexadecimal if it is malformed; null if there was none.
    pub response: Json,
}

impl CaseResult {
    /// Whether it makes the run invalid.
    #[must_use]
    pub fn is_failure(&self) -> bool {
        self.status == Status::Fails && self.accepted.is_none()
    }

    /// Its name without the version.
    #[must_use]
    pub fn case(&self) -> &str {
        self.name
            .rsplit_once('/')
            .filter(|_| self.version.is_some())
            .map_or(&self.name, |it| it.0)
    }

    /// Its message, and what Kafka returns instead.
    #[must_use]
    pub fn explanation(&self) -> String {
        match self.expected.as_str() {
            "" => self.message.clone(),
            expected => format!("{}; Kafka returns {expected}", self.message),
        }
    }
}

impl History {
    /// The conformance cases, each with its observation.
    pub fn cases(&self) -> impl Iterator<Item = (Observation<'_>, CaseResult)> {
        self.observed(CASE).map(|it| {
            let unreadable = |error| CaseResult {
                message: format!("its result cannot be read: {error}"),
                ..CaseResult::default()
            };
            (
                it,
                CaseResult::deserialize(it.value).unwrap_or_else(unreadable),
            )
        })
    }
}
