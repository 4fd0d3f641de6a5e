//! The verdict: the findings of a check, their conclusion, and its wording.
//!
//! [`Verdict`] is the only result type: the command line prints it, `verdict.json` stores it, and
//! the report is rendered from it. See "The verdict" in `docs/history-format.md` for its JSON.

mod application;
mod asked;
mod blame;
mod check;
mod check_file;
mod client_library;
mod compaction;
mod conclude;
mod conformance;
mod error_codes;
mod excused_errors;
mod exercise;
mod expired_limits;
mod fault_window;
pub mod hints;
mod in_parts;
mod incident;
pub mod lists;
mod messages;
mod missing_results;
pub mod online;
mod phrase;
mod reasons;
mod sentence;
pub mod settings;
pub mod story;
mod testbed;
mod topic_changes;
mod transactions;
mod unfinished;
mod vacuity;

use std::collections::{BTreeMap, BTreeSet};

use checker_analysis::Kind;
use checker_base::text::capitalised;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

pub use blame::Blame;
pub use check::check;
pub use check_file::{bound, check_path, check_reader};
pub use checker_analysis::excuses::Description as Reason;
pub use checker_base::Conclusion;
pub use conclude::{NOTE_KINDS, NoteKind, needs_whole_run};
pub use excused_errors::ExcusedErrors;
pub use expired_limits::ExpiredLimit;
pub use fault_window::FaultWindow;
pub use incident::{Exception, ExceptionReader, Fingerprint, Incident, Place, Replica, Rule, Step};
pub use messages::{Explained, Messages, Missing};
pub use transactions::Transactions;

/// Totals of events, operations and messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Counts {
    /// Events: the lines of the history.
    pub ops: u64,
    /// Client operations that completed `ok`.
    pub ok: u64,
    /// Operations that certainly did not happen.
    pub fail: u64,
    /// Operations that may have happened.
    pub info: u64,
    /// Messages acknowledged.
    pub acknowledged: u64,
    /// Distinct messages that ok polls returned.
    pub polled: u64,
    /// Acknowledged messages that were deleted before any consumer read them.
    #[serde(default)]
    pub deleted: u64,
    /// Messages, acknowledged or read, whose loss is proven.
    #[serde(default)]
    pub lost: u64,
    /// Messages whose outcome the producer never learned.
    #[serde(default)]
    pub indeterminate: u64,
    /// Full reads of all keys after the faults.
    #[serde(default)]
    pub passes: u64,
    /// Observed leader epoch increases, over all keys, before the final restart of all brokers.
    #[serde(default)]
    pub leader_changes: u64,
    /// How the transactions ended, if there were any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transactions: Option<Transactions>,
}

/// A requirement that a run must meet for its verdict to prove anything.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Criterion {
    /// Short name: `leader-changes`, `acks-in-faults`, `available-outside-faults`, ...
    pub name: String,
    /// The measured value.
    pub achieved: f64,
    /// The required value.
    pub required: f64,
    /// Whether the requirement is met.
    pub met: bool,
    /// A human-readable description.
    pub says: String,
}

impl Criterion {
    /// Requires that a count reaches a minimum.
    fn at_least(name: &str, achieved: u64, required: u64, says: String) -> Self {
        Self {
            name: name.to_owned(),
            achieved: achieved as f64,
            required: required as f64,
            met: achieved >= required,
            says,
        }
    }

    /// Requires something that did not happen.
    fn unmet(name: &str, says: String) -> Self {
        Self::at_least(name, 0, 1, says)
    }
}

/// One piece of evidence in a message's story.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Evidence {
    /// The time in ns, or -1 if unknown.
    pub time: i64,
    /// `index` of the operation, where there is one.
    pub op: Option<i64>,
    /// The source: `process 3`, `broker 2`, `nemesis`. [`Evidence::who`] is the form for readers.
    pub actor: String,
    /// `sent`, `acknowledged`, `watermark`, `fetch`, `drain`, `audit`, `fault`, `end-offset`.
    pub kind: String,
    /// `Some(true)` proves that the message was present, `Some(false)` that it was absent.
    pub present: Option<bool>,
    /// A human-readable description.
    pub says: String,
}

/// Where a missing message is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Whereabouts {
    /// Its offset is at or above every sampled end offset.
    NotYetVisible,
    /// Some broker holds it, but did not serve it to the consumer.
    ServedElsewhere,
    /// Every replica was read, and none has it.
    OnNoReplica,
    /// Another record is at its offset.
    Replaced,
    /// The history does not show where it is.
    #[default]
    Unknown,
}

impl Whereabouts {
    /// The place in a few words.
    pub fn says(self) -> &'static str {
        match self {
            Whereabouts::NotYetVisible => "not yet visible",
            Whereabouts::ServedElsewhere => "on a broker, but not served to the consumer",
            Whereabouts::OnNoReplica => "on no replica",
            Whereabouts::Replaced => "replaced by another message",
            Whereabouts::Unknown => "location unknown",
        }
    }
}

/// The timeline of one missing or otherwise anomalous message.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Story {
    /// The anomaly type that it belongs to.
    pub anomaly: String,
    /// Its key.
    pub key: String,
    /// Its value.
    pub value: Json,
    /// Its offset, where it is known.
    pub offset: Option<i64>,
    /// Where it is.
    pub whereabouts: Whereabouts,
    /// A one-sentence summary.
    pub sentence: String,
    /// The faults in whose windows it was sent or acknowledged.
    pub faults: Vec<String>,
    /// The evidence, in chronological order.
    pub evidence: Vec<Evidence>,
    /// Why it may be missing, or what the history lacks to tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
}

/// The worst staleness that a consumer saw (a lower bound).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Lag {
    /// The key; `None` if there was no poll.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Process that polled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub process: Option<Json>,
    /// When, in ns.
    pub time: i64,
    /// How stale, in ns.
    pub lag: i64,
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Verdict {
    /// Version of this shape: 1.
    pub schema: u32,
    /// The overall result.
    pub verdict: Conclusion,
    /// The verdict in one sentence, without jargon.
    #[serde(default)]
    pub sentence: String,
    /// The time limits that made the run `stalled`, as far as its history shows them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expired_limits: Vec<ExpiredLimit>,
    /// The findings of an invalid or stalled run as stories, the most severe first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incidents: Vec<Incident>,
    /// Forbidden by the profile: details by type. Lists of objects; `unseen` is one object.
    pub anomalies: Map<String, Json>,
    /// Found, but allowed under the profile.
    pub allowed: Map<String, Json>,
    /// How many of the allowed findings harm users, by type: losses, duplicates and the like that
    /// the settings or a flaw of the protocol excuse.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub excused: BTreeMap<String, u64>,
    /// How many of each type were found; the lists above may be cut at `limit`.
    #[serde(default)]
    pub totals: BTreeMap<String, u64>,
    /// For the types that are both in `anomalies` and in `allowed`: how many are allowed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub allowed_totals: BTreeMap<String, u64>,
    /// Totals of events, operations and messages.
    pub counts: Counts,
    /// What became of every acknowledged message; `None` for lists, excerpts and older verdicts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages: Option<Messages>,
    /// The acknowledged messages that were not read back, in groups, the worst fate first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<Missing>,
    /// Everything that a check saw and that has a reason, or could not be judged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub explained: Vec<Explained>,
    /// Every fatal error that has a reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excused_errors: Vec<ExcusedErrors>,
    /// The worst staleness, where there was any poll.
    pub worst_realtime_lag: Option<Lag>,
    /// The first few distinct errors of indeterminate data operations.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub info_txn_causes: Vec<Json>,
    /// How many clients of the library under test ended with a fatal error, by its code.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub library_fatal_errors: BTreeMap<String, u64>,
    /// The profile's name.
    #[serde(default)]
    pub profile: String,
    /// The other options of `checker check`, unless they were the default ones. A report applies
    /// them when it checks the history again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub options: Option<checker_base::Options>,
    /// For each type in `anomalies`, the clause of the profile that it violates.
    #[serde(default)]
    pub clauses: BTreeMap<String, String>,
    /// The types in `allowed` that only the flaw of transactions before KIP-890 allows.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub permitted_by_protocol: BTreeSet<String>,
    /// What the run had to exercise, and whether it did.
    #[serde(default)]
    pub criteria: Vec<Criterion>,
    /// Why a `vacuous` run would have been `unknown`, and not `valid`, had it met its criteria.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubt: Option<String>,
    /// The faults.
    #[serde(default)]
    pub faults: Vec<FaultWindow>,
    /// The timeline of each missing message (at most a few hundred; `totals` counts all).
    #[serde(default)]
    pub stories: Vec<Story>,
    /// list-append: the weakest consistency models that cannot hold.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not: Vec<String>,
    /// list-append: all stronger ones, which therefore cannot hold either.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also_not: Vec<String>,
    /// list-append: the strongest of the tested consistency models that no finding contradicts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub standing: Vec<String>,
    /// The checks that could not have failed on this history, each with the reason: types of
    /// anomaly, and `replication` where each partition has one replica.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub not_checked: BTreeMap<String, String>,
    /// The results of `harness conform`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cases: Vec<checker_history::conformance::CaseResult>,
    /// Remarks that do not affect the verdict: a truncated history, unknown operations, bounds.
    #[serde(default)]
    pub notes: Vec<String>,
}

impl Verdict {
    /// Whether the history shows an anomaly of this type that the profile forbids.
    pub fn has(&self, kind: Kind) -> bool {
        self.anomalies.contains_key(kind.name())
    }

    /// How many findings of this type the profile forbids.
    pub fn forbidden_total(&self, name: &str) -> u64 {
        let all = self
            .totals
            .get(name)
            .filter(|_| self.anomalies.contains_key(name));
        let allowed = self.allowed_totals.get(name).unwrap_or(&0);
        all.map_or(0, |all| all.saturating_sub(*allowed))
    }

    /// How many findings of this type the profile allows.
    pub fn allowed_total(&self, name: &str) -> u64 {
        self.totals
            .get(name)
            .map_or(0, |all| all - self.forbidden_total(name))
    }

    /// The verdict and its first incident in at most 20 words; without one, [`Verdict::sentence`].
    pub fn headline(&self) -> String {
        match self.incidents.first() {
            Some(first) => format!("{}: {}", capitalised(self.verdict.word()), first.headline),
            None => self.sentence.clone(),
        }
    }

    /// [`Verdict::sentence`] as it follows the incidents: `In all: 3 messages were lost.`
    pub fn in_all(&self) -> String {
        let counts = self.sentence.split_once(": ");
        format!(
            "In all: {}",
            counts.map_or(self.sentence.as_str(), |(_, it)| it)
        )
    }

    /// [`Verdict::not_checked`] with one line for each reason: `G1c, torn-transaction: there were
    /// no transactions`.
    pub fn not_checked_lines(&self) -> Vec<String> {
        let mut by_reason: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (name, reason) in &self.not_checked {
            by_reason.entry(reason).or_default().push(name);
        }
        let lines = by_reason.into_iter();
        lines
            .map(|(reason, names)| format!("{}: {reason}", names.join(", ")))
            .collect()
    }
}

#[cfg(test)]
mod tests;
