//! The protocol between the harness and a client subprocess: one line of JSON for each command, and
//! one for its response.

use std::time::Duration;

use rdkafka::types::RDKafkaErrorCode;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::clients::outcome::code_of;
use crate::clients::{
    AssignmentChange, BatchOutcome, ClientSettings, DeliveryOutcome, ErrorSummary, NotCommitted,
    Outgoing, Received, conclude,
};
use harness_base::history::Kind;

/// A command to the subprocess. The first one creates its client.
#[derive(Debug, Serialize, Deserialize)]
pub enum Command {
    /// Create a producer, which is transactional if it has an id.
    Produce {
        settings: ClientSettings,
        id: Option<String>,
    },
    /// Create a consumer of these partitions, starting at these offsets.
    Read {
        settings: ClientSettings,
        topic: String,
        run: u64,
        from: Vec<(i32, i64)>,
    },
    /// Create a member of a group.
    Join {
        settings: ClientSettings,
        group: String,
        topic: String,
        run: u64,
    },
    /// As [`crate::clients::BatchProducer::begin`].
    Begin,
    /// As [`crate::clients::BatchProducer::send_batch`].
    Send {
        topic: String,
        run: u64,
        batch: Vec<Outgoing>,
    },
    /// Like `Send`, and aborts the transaction without waiting for the messages.
    SendAndAbort {
        topic: String,
        run: u64,
        batch: Vec<Outgoing>,
        after: Duration,
    },
    /// Report the producer id and epoch.
    Identity,
    /// Report the APIs of unanswered requests.
    Unanswered { is_discarded: bool },
    /// As [`crate::clients::BatchProducer::commit`].
    Commit,
    /// As [`crate::clients::BatchProducer::abort`].
    Abort,
    /// As [`crate::clients::LogReader::poll`].
    Poll { within: Duration },
    /// As [`crate::clients::GroupReader::commit`].
    CommitOffsets { next: Vec<(i32, i64)> },
}

impl Command {
    /// Whether this is an operation of the client, as opposed to setup.
    pub fn is_operation(&self) -> bool {
        use Command::{Commit, CommitOffsets, Poll, Send};
        matches!(
            self,
            Send { .. } | Commit | Poll { .. } | CommitOffsets { .. }
        )
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Response {
    Done,
    /// It failed, for this reason.
    Refused(String),
    /// The outcome of each message, and whether the producer bumped its epoch.
    Sent(Vec<EncodedOutcome>, bool),
    /// The outcome of each message, and the error of the abort, if any.
    Aborted(Vec<EncodedOutcome>, Option<String>),
    Identity(Option<(i64, i16)>),
    Unanswered(Vec<String>),
    /// The outcome of a transaction, whether the producer is still usable, and any error.
    Committed(Kind, bool, Option<String>),
    /// The result of a poll, and the partitions assigned or revoked.
    Received(Received, Vec<AssignmentChange>),
    /// The error of an offset commit, if any.
    Offsets(Option<NotCommitted>),
}

impl Response {
    pub fn is_success(&self) -> bool {
        match self {
            Self::Done | Self::Refused(_) | Self::Aborted(..) => false,
            Self::Identity(_) | Self::Unanswered(_) => false,
            Self::Sent(encoded, _) => encoded
                .iter()
                .all(|one| matches!(one, EncodedOutcome::Acknowledged(..))),
            Self::Committed(kind, ..) => *kind == Kind::Ok,
            Self::Received(received, _) => received.problems.is_empty(),
            Self::Offsets(error) => error.is_none(),
        }
    }
}

/// A [`DeliveryOutcome`] in serializable form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EncodedOutcome {
    /// The offset, if the broker returned one, and the acknowledgement's age in microseconds.
    Acknowledged(Option<i64>, u64),
    /// With librdkafka's error code.
    NotPersisted(i32),
    /// Likewise.
    Unknown(i32),
}

pub fn encode(outcome: &BatchOutcome) -> Vec<EncodedOutcome> {
    let now = Instant::now();
    let ago = |at: usize| {
        let acked_at = outcome.heard.get(at).copied().flatten();
        let ago = acked_at.map_or(Duration::ZERO, |at| now.saturating_duration_since(at));
        u64::try_from(ago.as_micros()).unwrap_or(u64::MAX)
    };
    let outcomes = outcome.fates.iter().enumerate();
    let each = outcomes.map(|(at, delivery)| match *delivery {
        DeliveryOutcome::Acknowledged(offset) => EncodedOutcome::Acknowledged(offset, ago(at)),
        DeliveryOutcome::NotPersisted(code) => EncodedOutcome::NotPersisted(code as i32),
        DeliveryOutcome::Unknown(code) => EncodedOutcome::Unknown(code as i32),
    });
    each.collect()
}

/// Inverts [`encode`]. Time in the pipe makes an acknowledgement appear later, never earlier.
pub fn decode(encoded: &[EncodedOutcome], epoch_bumped: bool) -> BatchOutcome {
    let now = Instant::now();
    let at = |encoded: &EncodedOutcome| match encoded {
        EncodedOutcome::Acknowledged(_, ago) => now.checked_sub(Duration::from_micros(*ago)),
        _ => None,
    };
    let delivery = |encoded: &EncodedOutcome| match *encoded {
        EncodedOutcome::Acknowledged(offset, _) => DeliveryOutcome::Acknowledged(offset),
        EncodedOutcome::NotPersisted(number) => DeliveryOutcome::NotPersisted(code_of(number)),
        EncodedOutcome::Unknown(number) => DeliveryOutcome::Unknown(code_of(number)),
    };
    BatchOutcome {
        heard: encoded.iter().map(at).collect(),
        epoch_bumped,
        ..conclude(encoded.iter().map(delivery).collect())
    }
}

/// The outcome of a batch whose client was killed: every message is indeterminate.
pub fn killed(batch: &[Outgoing]) -> BatchOutcome {
    let mut errors = ErrorSummary::default();
    errors.add_crash(batch.len());
    BatchOutcome {
        kind: Kind::Info,
        fates: vec![DeliveryOutcome::Unknown(RDKafkaErrorCode::BrokerDestroy); batch.len()],
        heard: Vec::new(),
        errors,
        epoch_bumped: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_outcome_survives_a_round_trip() {
        let outcomes = vec![
            DeliveryOutcome::Acknowledged(Some(7)),
            DeliveryOutcome::Acknowledged(None),
            DeliveryOutcome::NotPersisted(RDKafkaErrorCode::MessageTimedOut),
            DeliveryOutcome::Unknown(RDKafkaErrorCode::NotLeaderForPartition),
        ];
        let now = Instant::now();
        let outcome = BatchOutcome {
            heard: vec![
                now.checked_sub(Duration::from_secs(1)),
                Some(now),
                None,
                None,
            ],
            ..conclude(outcomes)
        };
        let line =
            serde_json::to_string(&Response::Sent(encode(&outcome), true)).expect("plain data");
        let Ok(Response::Sent(encoded, bumped)) = serde_json::from_str(&line) else {
            panic!("{line}");
        };
        let again = decode(&encoded, bumped);
        assert!(again.epoch_bumped);
        assert_eq!(again.fates, outcome.fates);
        assert_eq!((again.kind, &again.errors), (Kind::Info, &outcome.errors));
        let ago = again.heard[0].expect("acknowledged").elapsed();
        assert!(ago >= Duration::from_millis(999), "{ago:?}");
        assert_eq!(again.heard[2], None);
    }

    #[test]
    fn the_batch_of_a_killed_client_is_indeterminate() {
        let message = Outgoing {
            partition: 0,
            value: 1,
            bytes: 100,
        };
        let outcome = killed(&[message; 3]);
        assert_eq!((outcome.kind, outcome.fates.len()), (Kind::Info, 3));
        let error = outcome.errors.to_json().expect("an error");
        assert_eq!(error["code"], "_CLIENT_CRASHED");
    }
}
