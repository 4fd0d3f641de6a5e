//! Classifies the errors in Produce responses by what the producer does next.
//!
//! The table is librdkafka's (`rd_kafka_handle_Produce_error`), and a test compares both clients.
//! What an error proves is in [`crate::clients::proof`].

use rdkafka::types::{RDKafkaErrorCode as Code, RDKafkaRespErr};

use crate::clients::WriteKind;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// The batch is in the log, at an unknown offset.
    Stored,
    /// Refresh metadata, and retry.
    Retry,
    /// Fail the batch.
    GiveUp,
}

/// The classification of one attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meaning {
    pub next: Next,
    /// Whether this attempt may have stored the message.
    pub possibly_stored: bool,
}

/// Classifies a nonzero error code in a Produce response.
pub fn produce_error(code: Code) -> Meaning {
    let next = match code {
        // The broker has stored this batch before.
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
        possibly_stored: !WriteKind::Message.is_refused_by(code),
    }
}

/// There was no response: the connection broke or timed out.
pub(crate) const NO_RESPONSE: Meaning = Meaning {
    next: Next::Retry,
    possibly_stored: true,
};

/// Converts a protocol error code to librdkafka's. Negative codes are librdkafka's local errors.
pub fn code_of(code: i16) -> Code {
    let metadata = RDKafkaRespErr::try_from(i32::from(code)).map(Code::from);
    metadata.ok().filter(|_| code >= 0).unwrap_or(Code::Unknown)
}
