//! What every kind of client is given to send, and what it returns from a poll.

use std::borrow::Cow;

use harness_base::history::Polled;
use harness_base::payload::{self, Identity};
use harness_base::record::{Format, Record};
use rdkafka::types::RDKafkaErrorCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::Responders;
use super::native::Message;
use super::outcome::{CLIENT_CRASHED, code_name, code_text};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outgoing {
    pub partition: i32,
    /// Unique in its partition.
    pub value: i64,
    /// Size of its payload.
    pub bytes: usize,
}

impl Outgoing {
    pub(crate) fn identity(&self, run: u64) -> Identity {
        Identity {
            run,
            partition: self.partition,
            value: self.value,
        }
    }
}

/// Partitions that one rebalance assigned or revoked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignmentChange {
    /// True if assigned, false if revoked.
    pub assigned: bool,
    pub partitions: Vec<i32>,
}

/// An error that a poll returned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadProblem {
    /// The partition, if the error concerns one.
    pub partition: Option<i32>,
    /// librdkafka's or Kafka's name of the error.
    pub code: Cow<'static, str>,
    pub message: String,
    /// Whether this consumer cannot continue in that partition.
    pub ends: bool,
}

impl ReadProblem {
    pub(super) fn of(partition: Option<i32>, code: RDKafkaErrorCode) -> Self {
        Self {
            partition,
            code: code_name(code).into(),
            message: code_text(code),
            ends: ends_reading(code),
        }
    }

    /// Whether the client was killed, which says nothing about the broker.
    pub(crate) fn is_crash(&self) -> bool {
        self.code == CLIENT_CRASHED
    }

    /// As the history's `error` field.
    pub fn to_json(&self) -> Json {
        json!({"code": self.code, "message": self.message, "partition": self.partition})
    }
}

/// What a poll returned.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Received {
    /// Records in the order in which they were delivered.
    pub records: Vec<Polled>,
    /// Partitions whose end was reached, with the offset of the end.
    pub ends: Vec<(i32, i64)>,
    pub problems: Vec<ReadProblem>,
    /// Payload bytes.
    pub bytes: u64,
    /// The brokers that returned the records.
    #[serde(default)]
    pub served_by: Responders,
    /// The consumer has passed offsets without fetching them, since its previous poll.
    #[serde(default)]
    pub has_reset: bool,
}

impl Received {
    /// Adds a record, decoding its payload for `run`.
    pub(super) fn take(&mut self, message: Message<'_>, expected: (u64, &Format)) {
        let position = (message.partition(), message.offset());
        self.add(&message.record(), position, expected);
        self.served_by.note(message.partition(), message.broker());
    }

    /// The same for a record of any library.
    pub(super) fn add(
        &mut self,
        record: &Record<&[u8]>,
        (partition, offset): (i32, i64),
        (run, format): (u64, &Format),
    ) {
        let payload = format.payload_of(record).unwrap_or_default();
        self.bytes += payload.len() as u64;
        let value = format.identify(record, run, partition);
        let is_foreign = value.is_err() && !payload::is_of_run(payload, run);
        let explained = |why| match is_foreign {
            true => format!("{why}, without this run's identity"),
            false => why,
        };
        self.records.push(Polled {
            partition,
            offset,
            value: value.map_err(explained),
            is_foreign,
        });
    }

    /// The error to record in the history: the fatal one, else the first.
    pub fn problem(&self) -> Option<&ReadProblem> {
        let ending = self.problems.iter().find(|problem| problem.ends);
        ending.or(self.problems.first())
    }

    /// The empty, final result of a client that was killed.
    pub fn crashed(why: &str) -> Self {
        let problem = ReadProblem {
            partition: None,
            code: CLIENT_CRASHED.into(),
            message: why.to_owned(),
            ends: true,
        };
        Self {
            problems: vec![problem],
            ..Self::default()
        }
    }
}

/// Whether librdkafka stops fetching after this error.
fn ends_reading(code: RDKafkaErrorCode) -> bool {
    matches!(
        code,
        RDKafkaErrorCode::AutoOffsetReset
            | RDKafkaErrorCode::LogTruncation
            | RDKafkaErrorCode::OffsetOutOfRange
            | RDKafkaErrorCode::UnknownPartition
            | RDKafkaErrorCode::UnknownTopic
            | RDKafkaErrorCode::UnknownTopicOrPartition
            | RDKafkaErrorCode::Fatal
    )
}
