//! What the harness and a client in a process of its own say to each other: one line of JSON for an
//! order, one for its answer.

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

/// What a client is to do. The first order makes it one.
#[derive(Debug, Serialize, Deserialize)]
pub enum Order {
    /// Be a producer; with an id, one of transactions.
    Produce {
        settings: ClientSettings,
        id: Option<String>,
    },
    /// Be a reader of these partitions, from these offsets on.
    Read {
        settings: ClientSettings,
        topic: String,
        run: u64,
        from: Vec<(i32, i64)>,
    },
    /// Be a member of a group.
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
    /// Whether it is an operation of the client, and not a preparation for one.
    pub fn is_work(&self) -> bool {
        use Order::{Commit, CommitOffsets, Poll, Send};
        matches!(
            self,
            Send { .. } | Commit | Poll { .. } | CommitOffsets { .. }
        )
    }
}

/// What came of an order.
#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    /// It is done.
    Done,
    /// It is not; why.
    Refused(String),
    /// The fate of each message, and whether its producer went on under a new epoch.
    Sent(Vec<Told>, bool),
    /// What a transaction came to, whether its producer can go on, and why, if it did not go well.
    Committed(Kind, bool, Option<String>),
    /// What a poll returned, and which partitions came or went.
    Received(Received, Vec<Moved>),
    /// Offsets are committed, or why not.
    Offsets(Option<NotCommitted>),
}

impl Answer {
    /// Whether an operation went well.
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

/// The fate of one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Told {
    /// Its offset, if the broker gave one, and how many microseconds before this was said.
    Acknowledged(Option<i64>, u64),
    /// librdkafka's number of the error.
    NotPersisted(i32),
    /// The same.
    Unknown(i32),
}

/// What is told of a batch.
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

/// The batch again. What was under way to us makes an acknowledgement later, never earlier.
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

/// A batch whose client was killed: what of it left, nobody knows.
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
