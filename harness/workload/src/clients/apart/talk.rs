//! The protocol between the harness and a client subprocess: one line of JSON for each command, and
//! one for its response.

use std::time::Duration;

use rdkafka::types::RDKafkaErrorCode;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::clients::outcome::code_of;
use crate::clients::{
    BatchOutcome, ClientSettings, ErrorSummary, Fate, Moved, NotCommitted, Outgoing, Received,
    conclude,
};
use harness_base::history::Kind;

/// A command to the subprocess. The first one creates its client.
#[derive(Debug, Serialize, Deserialize)]
pub enum Order {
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
    /// As [`crate::clients::BatchProducer::commit`].
    Commit,
    /// As [`crate::clients::BatchProducer::abort`].
    Abort,
    /// As [`crate::clients::LogReader::poll`].
    Poll { within: Duration },
    /// As [`crate::clients::GroupReader::commit`].
    CommitOffsets { next: Vec<(i32, i64)> },
}

impl Order {
    /// Whether this is an operation of the client, as opposed to setup.
    pub fn is_work(&self) -> bool {
        use Order::{Commit, CommitOffsets, Poll, Send};
        matches!(
            self,
            Send { .. } | Commit | Poll { .. } | CommitOffsets { .. }
        )
    }
}

/// The result of a command.
#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    /// It succeeded.
    Done,
    /// It failed, for this reason.
    Refused(String),
    /// The outcome of each message, and whether the producer bumped its epoch.
    Sent(Vec<Told>, bool),
    /// The outcome of a transaction, whether the producer is still usable, and any error.
    Committed(Kind, bool, Option<String>),
    /// The result of a poll, and the partitions assigned or revoked.
    Received(Received, Vec<Moved>),
    /// The error of an offset commit, if any.
    Offsets(Option<NotCommitted>),
}

impl Answer {
    /// Whether an operation succeeded.
    pub fn is_good(&self) -> bool {
        match self {
            Self::Done | Self::Refused(_) => false,
            Self::Sent(told, _) => told.iter().all(|one| matches!(one, Told::Acknowledged(..))),
            Self::Committed(kind, ..) => *kind == Kind::Ok,
            Self::Received(received, _) => received.problems.is_empty(),
            Self::Offsets(error) => error.is_none(),
        }
    }
}

/// A [`DeliveryOutcome`] in serializable form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Told {
    /// The offset, if the broker returned one, and the acknowledgement's age in microseconds.
    Acknowledged(Option<i64>, u64),
    /// With librdkafka's error code.
    NotPersisted(i32),
    /// Likewise.
    Unknown(i32),
}

/// Encodes the outcomes of a batch.
pub fn encode(outcome: &BatchOutcome) -> Vec<Told> {
    let now = Instant::now();
    let ago = |at: usize| {
        let heard = outcome.heard.get(at).copied().flatten();
        let ago = heard.map_or(Duration::ZERO, |at| now.saturating_duration_since(at));
        u64::try_from(ago.as_micros()).unwrap_or(u64::MAX)
    };
    let fates = outcome.fates.iter().enumerate();
    let each = fates.map(|(at, fate)| match *fate {
        Fate::Acknowledged(offset) => Told::Acknowledged(offset, ago(at)),
        Fate::NotPersisted(code) => Told::NotPersisted(code as i32),
        Fate::Unknown(code) => Told::Unknown(code as i32),
    });
    each.collect()
}

/// Inverts [`encode`]. Time in the pipe makes an acknowledgement appear later, never earlier.
pub fn decode(told: &[Told], epoch_bumped: bool) -> BatchOutcome {
    let now = Instant::now();
    let at = |told: &Told| match told {
        Told::Acknowledged(_, ago) => now.checked_sub(Duration::from_micros(*ago)),
        _ => None,
    };
    let fate = |told: &Told| match *told {
        Told::Acknowledged(offset, _) => Fate::Acknowledged(offset),
        Told::NotPersisted(number) => Fate::NotPersisted(code_of(number)),
        Told::Unknown(number) => Fate::Unknown(code_of(number)),
    };
    BatchOutcome {
        heard: told.iter().map(at).collect(),
        epoch_bumped,
        ..conclude(told.iter().map(fate).collect())
    }
}

/// The outcome of a batch whose client was killed: every message is indeterminate.
pub fn cut_off(batch: &[Outgoing]) -> BatchOutcome {
    let mut errors = ErrorSummary::default();
    errors.add_crash(batch.len());
    BatchOutcome {
        kind: Kind::Info,
        fates: vec![Fate::Unknown(RDKafkaErrorCode::BrokerDestroy); batch.len()],
        heard: Vec::new(),
        errors,
        epoch_bumped: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fate_of_each_message_survives_the_line() {
        let fates = vec![
            Fate::Acknowledged(Some(7)),
            Fate::Acknowledged(None),
            Fate::NotPersisted(RDKafkaErrorCode::MessageTimedOut),
            Fate::Unknown(RDKafkaErrorCode::NotLeaderForPartition),
        ];
        let now = Instant::now();
        let outcome = BatchOutcome {
            heard: vec![
                now.checked_sub(Duration::from_secs(1)),
                Some(now),
                None,
                None,
            ],
            ..conclude(fates)
        };
        let line =
            serde_json::to_string(&Answer::Sent(encode(&outcome), true)).expect("plain data");
        let Ok(Answer::Sent(told, bumped)) = serde_json::from_str(&line) else {
            panic!("{line}");
        };
        let again = decode(&told, bumped);
        assert!(again.epoch_bumped);
        assert_eq!(again.fates, outcome.fates);
        assert_eq!((again.kind, &again.errors), (Kind::Info, &outcome.errors));
        let ago = again.heard[0].expect("acknowledged").elapsed();
        assert!(ago >= Duration::from_millis(999), "{ago:?}");
        assert_eq!(again.heard[2], None);
    }

    #[test]
    fn whose_client_was_killed_nobody_knows_what_left() {
        let message = Outgoing {
            partition: 0,
            value: 1,
            bytes: 100,
        };
        let outcome = cut_off(&[message; 3]);
        assert_eq!((outcome.kind, outcome.fates.len()), (Kind::Info, 3));
        let error = outcome.errors.to_json().expect("an error");
        assert_eq!(error["code"], "_CLIENT_CRASHED");
    }
}
