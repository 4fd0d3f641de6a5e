//! The results of `harness conform`, one observation for each case.

use std::cmp::Reverse;
use std::collections::BTreeMap;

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

/// What a failure costs a client, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Harm {
    /// A consumer misses records, or gets wrong ones.
    WrongRecords,
    /// A request succeeds with a wrong result, or succeeds although it must not.
    WrongResult,
    /// A request gets an error, a malformed response or none.
    FailedRequest,
    /// It shows in a version that Apache Kafka 4.0 has removed (KIP-896).
    ObsoleteVersion,
}

impl Harm {
    /// How a heading names it.
    pub fn title(self) -> &'static str {
        match self {
            Self::WrongRecords => "lost or wrong records",
            Self::WrongResult => "a wrong result",
            Self::FailedRequest => "a failed request",
            Self::ObsoleteVersion => "an obsolete version",
        }
    }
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
    /// What its failure costs a client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub harm: Option<Harm>,
    /// Its failure without the particulars. Failures with the same symptom are listed together.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub symptom: String,
    /// The requests and the check from which a script is made; see `docs/history-format.md`.
    #[serde(skip_serializing_if = "Json::is_null")]
    pub reproduction: Json,
    /// Why a failure has no `reproduction`. Its `exchanges` are then all that it has made.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub why_no_script: String,
    /// How it ended in the run of `--baseline`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Status>,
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
    /// The address of the broker.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub broker: String,
    /// When the request was sent and its response came, in ms from the case's first request.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ms: Vec<u64>,
}

impl CaseResult {
    /// Whether it makes the run invalid.
    pub fn is_failure(&self) -> bool {
        (self.status == Status::Fails || self.is_worse()) && self.accepted.is_none()
    }

    /// Whether it ended worse than in the baseline. Being skipped is no worse than being
    /// unsupported.
    pub fn is_worse(&self) -> bool {
        let rank = |status| match status {
            Status::Fails => 0,
            Status::Skipped | Status::Unsupported => 1,
            Status::Differs => 2,
            Status::Passes => 3,
        };
        self.baseline
            .is_some_and(|baseline| rank(self.status) < rank(baseline))
    }

    /// The part of its name before the first slash, such as `fetch`.
    pub fn area(&self) -> &str {
        self.name.split('/').next().unwrap_or_default()
    }

    /// The API and the version of the request that `message` is about.
    pub fn last_request(&self) -> Option<(&str, i16)> {
        let (api, version) = self.exchanges.last()?.api.rsplit_once(" v")?;
        Some((api, version.parse().ok()?))
    }

    /// Its name without the version.
    pub fn case(&self) -> &str {
        self.name
            .rsplit_once('/')
            .filter(|_| self.version.is_some())
            .map_or(&self.name, |it| it.0)
    }

    /// Its message, and what Kafka returns instead.
    pub fn explanation(&self) -> String {
        match self.expected.as_str() {
            "" => self.message.clone(),
            expected => format!("{}; Kafka returns {expected}", self.message),
        }
    }
}

/// The cases by their symptoms: the most harmful first, and then those of the most cases. Without
/// a symptom, only the versions of one case are listed together.
pub fn by_symptom<'a>(cases: impl IntoIterator<Item = &'a CaseResult>) -> Vec<Vec<&'a CaseResult>> {
    let key = |case: &'a CaseResult| match case.symptom.as_str() {
        "" => (case.status, case.harm, case.case()),
        symptom => (case.status, case.harm, symptom),
    };
    let mut positions = BTreeMap::new();
    let mut groups: Vec<Vec<&CaseResult>> = Vec::new();
    for case in cases {
        let position = *positions.entry(key(case)).or_insert(groups.len());
        if position == groups.len() {
            groups.push(Vec::new());
        }
        groups[position].push(case);
    }
    groups.sort_by_cached_key(|group| {
        let distinct_cases = group.chunk_by(|a, b| a.case() == b.case()).count();
        (group[0].status, group[0].harm, Reverse(distinct_cases))
    });
    groups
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
