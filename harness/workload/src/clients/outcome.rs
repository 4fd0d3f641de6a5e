//! The delivery outcomes of a batch's messages, and the resulting outcome of the operation.
//!
//! Clients retry, so a definite last error can follow an indeterminate attempt. A message is
//! definitely not persisted only if no attempt can have stored it ([`super::proof`]). Anything else
//! short of an acknowledgement is indeterminate, which is `info`, never `fail`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::CStr;

use rdkafka::bindings::{rd_kafka_err2name, rd_kafka_err2str};
use rdkafka::types::{RDKafkaErrorCode, RDKafkaRespErr};
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::Responders;
use harness_base::history::Kind;

/// The error code of an operation whose client was killed.
pub(crate) const CLIENT_CRASHED: &str = "_CLIENT_CRASHED";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryOutcome {
    /// Acknowledged, at this offset if the broker gave one.
    Acknowledged(Option<i64>),
    NotPersisted(RDKafkaErrorCode),
    /// Indeterminate: it may have been persisted, or may still be.
    Unknown(RDKafkaErrorCode),
}

/// The errors of a batch, counted by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErrorSummary {
    counts: BTreeMap<Cow<'static, str>, (u64, String)>,
}

impl ErrorSummary {
    /// Counts one more message that failed with `code`.
    pub fn add(&mut self, code: RDKafkaErrorCode) {
        let entry = self
            .counts
            .entry(code_name(code).into())
            .or_insert_with(|| (0, code_text(code)));
        entry.0 += 1;
    }

    /// The same for an error of any library.
    pub(super) fn add_named(&mut self, code: &str, message: &str) {
        let entry = self.counts.entry(code.to_owned().into());
        entry.or_insert_with(|| (0, message.to_owned())).0 += 1;
    }

    /// Counts messages that were in flight when their client was killed.
    pub(crate) fn add_crash(&mut self, messages: usize) {
        let why = "the client's process was killed".to_owned();
        let entry = self.counts.entry(CLIENT_CRASHED.into()).or_insert((0, why));
        entry.0 += messages as u64;
    }

    /// The history's `error` field: the most frequent error, and the number of messages per error.
    pub fn to_json(&self) -> Option<Json> {
        let (code, (_, message)) = self.counts.iter().max_by_key(|(_, (n, _))| *n)?;
        let counts: BTreeMap<&str, u64> = self
            .counts
            .iter()
            .map(|(code, (n, _))| (&**code, *n))
            .collect();
        Some(json!({"code": code, "message": message, "messages": counts}))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchOutcome {
    /// `ok`, `fail` or `info`.
    pub kind: Kind,
    /// The outcome of each message, in the order in which they were sent.
    pub fates: Vec<DeliveryOutcome>,
    /// When each message's acknowledgement arrived, in the same order; empty if not measured.
    pub heard: Vec<Option<Instant>>,
    /// The errors of the messages that were not acknowledged.
    pub errors: ErrorSummary,
    /// The producer bumped its epoch, so retried messages may be duplicated.
    pub epoch_bumped: bool,
    /// The brokers that acknowledged its messages.
    pub acknowledged_by: Responders,
    /// The partitions for which a request may have been repeated, if the client can tell.
    pub retried: Option<BTreeSet<i32>>,
}

/// The outcome of an operation: `ok` only if every message was acknowledged, `fail` only if every
/// message definitely was not persisted, else `info`.
pub fn conclude(outcomes: Vec<DeliveryOutcome>) -> BatchOutcome {
    let mut errors = ErrorSummary::default();
    let (mut acknowledged, mut refused) = (0, 0);
    for delivery in &outcomes {
        match delivery {
            DeliveryOutcome::Acknowledged(_) => acknowledged += 1,
            DeliveryOutcome::NotPersisted(code) => {
                refused += 1;
                errors.add(*code);
            }
            DeliveryOutcome::Unknown(code) => errors.add(*code),
        }
    }
    let kind = if acknowledged == outcomes.len() {
        Kind::Ok
    } else if refused == outcomes.len() {
        Kind::Fail
    } else {
        Kind::Info
    };
    BatchOutcome {
        kind,
        fates: outcomes,
        heard: Vec::new(),
        errors,
        epoch_bumped: false,
        acknowledged_by: Responders::default(),
        retried: None,
    }
}

/// The name of an error: Kafka's for a broker's error, librdkafka's (with a leading underscore) for
/// a local one.
pub fn code_name(code: RDKafkaErrorCode) -> &'static str {
    // SAFETY: the function returns a pointer to a static string for every code.
    let name = unsafe { CStr::from_ptr(rd_kafka_err2name(native(code))) };
    match name.to_str().unwrap_or("_UNKNOWN") {
        // librdkafka still uses Kafka's former name.
        "NOT_LEADER_FOR_PARTITION" => "NOT_LEADER_OR_FOLLOWER",
        other => other,
    }
}

pub fn code_text(code: RDKafkaErrorCode) -> String {
    // SAFETY: as above.
    let text = unsafe { CStr::from_ptr(rd_kafka_err2str(native(code))) };
    text.to_string_lossy().into_owned()
}

/// Converts librdkafka's numeric error code.
pub fn code_of(number: i32) -> RDKafkaErrorCode {
    let native = RDKafkaRespErr::try_from(number);
    native.map_or(RDKafkaErrorCode::Unknown, RDKafkaErrorCode::from)
}

fn native(code: RDKafkaErrorCode) -> RDKafkaRespErr {
    RDKafkaRespErr::try_from(code as i32).unwrap_or(RDKafkaRespErr::RD_KAFKA_RESP_ERR__FAIL)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACKNOWLEDGED: DeliveryOutcome = DeliveryOutcome::Acknowledged(Some(4));
    const REFUSED: DeliveryOutcome =
        DeliveryOutcome::NotPersisted(RDKafkaErrorCode::MessageTimedOut);
    const UNKNOWN: DeliveryOutcome = DeliveryOutcome::Unknown(RDKafkaErrorCode::MessageTimedOut);

    #[test]
    fn only_certainty_makes_ok_or_fail() {
        let kind = |outcomes: &[DeliveryOutcome]| conclude(outcomes.to_vec()).kind;
        assert_eq!(kind(&[ACKNOWLEDGED, ACKNOWLEDGED]), Kind::Ok);
        assert_eq!(kind(&[DeliveryOutcome::Acknowledged(None)]), Kind::Ok);
        assert_eq!(kind(&[REFUSED, REFUSED]), Kind::Fail);
        assert_eq!(kind(&[REFUSED, UNKNOWN]), Kind::Info);
        assert_eq!(kind(&[UNKNOWN]), Kind::Info);
        assert_eq!(kind(&[ACKNOWLEDGED, UNKNOWN]), Kind::Info);
        assert_eq!(kind(&[ACKNOWLEDGED, REFUSED]), Kind::Info);
    }

    #[test]
    fn errors_have_the_names_of_the_protocol() {
        assert_eq!(
            code_name(RDKafkaErrorCode::NotLeaderForPartition),
            "NOT_LEADER_OR_FOLLOWER"
        );
        assert_eq!(
            code_name(RDKafkaErrorCode::MessageTimedOut),
            "_MSG_TIMED_OUT"
        );
        assert_eq!(
            code_name(RDKafkaErrorCode::NotEnoughReplicasAfterAppend),
            "NOT_ENOUGH_REPLICAS_AFTER_APPEND"
        );
    }

    #[test]
    fn the_summary_names_the_most_frequent_error() {
        let outcome = conclude(vec![
            REFUSED,
            UNKNOWN,
            DeliveryOutcome::Unknown(RDKafkaErrorCode::NotLeaderForPartition),
            ACKNOWLEDGED,
        ]);
        let error = outcome.errors.to_json().expect("there were errors");
        assert_eq!(error["code"], "_MSG_TIMED_OUT");
        assert_eq!(error["messages"]["_MSG_TIMED_OUT"], 2);
        assert_eq!(error["messages"]["NOT_LEADER_OR_FOLLOWER"], 1);
        assert_eq!(conclude(vec![ACKNOWLEDGED]).errors.to_json(), None);
    }
}
