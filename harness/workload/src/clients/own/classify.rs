//! What an error in an answer to Produce means for what to do next.
//!
//! The table is librdkafka's (`rd_kafka_handle_Produce_error`); a test asks both clients the same
//! questions. What the error proves is in [`crate::clients::proof`].

use rdkafka::types::{RDKafkaErrorCode as Code, RDKafkaRespErr};

use crate::clients::Asked;

/// What to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// It is in the log: the offset is not known.
    Stored,
    /// Ask who leads, and send it again.
    Retry,
    /// Give it up.
    GiveUp,
}

/// A verdict on one try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meaning {
    /// What to do next.
    pub next: Next,
    /// Whether this try may have stored the message.
    pub possibly_stored: bool,
}

/// The meaning of a Kafka error code (not 0) in an answer to Produce.
#[must_use]
pub fn produce_error(code: Code) -> Meaning {
    let next = match code {
        // The broker remembers having stored it before.
        Code::DuplicateSequenceNumber => Next::Stored,
        Code::NotLeaderForPartition
        | Code::KafkaStorageError
        | Code::LeaderNotAvailable
        | Code::UnknownTopicOrPartition
        | Code::ReplicaNotAvailable
        | Code::BrokerNotAvailable
        | Code::InvalidMessage
        | Code::NotEnoughReplicas
        | Code::CoordinatorLoadInProgress
        | Code::CoordinatorNotAvailable
        | Code::NotCoordinator
        | Code::RequestTimedOut
        | Code::NotEnoughReplicasAfterAppend => Next::Retry,
        _ => Next::GiveUp,
    };
    Meaning {
        next,
        possibly_stored: !Asked::Message.is_refused_by(code),
    }
}

/// No answer came: the connection broke or was silent.
pub const NO_ANSWER: Meaning = Meaning {
    next: Next::Retry,
    possibly_stored: true,
};

/// librdkafka's name for a code of the protocol. Its own codes are negative, and no broker's.
#[must_use]
pub fn code_of(code: i16) -> Code {
    let known = RDKafkaRespErr::try_from(i32::from(code)).map(Code::from);
    known.ok().filter(|_| code >= 0).unwrap_or(Code::Unknown)
}
