//! The errors that prove that a request had no effect: one table, for librdkafka's clients and
//! ours.
//!
//! A definite failure is recorded as `fail`, and a broker that exposes its effect anyway is at
//! fault. So a code is listed only if brokers return it before they act, or librdkafka reports it
//! for messages that were never sent. Every other code, including unknown ones, is indeterminate
//! (`info`).
//!
//! A code describes only its own attempt: a client that retries has to remember whether earlier
//! attempts were indeterminate.

use rdkafka::types::RDKafkaErrorCode as Code;

/// The kind of write that a client requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteKind {
    /// Produce.
    Message,
    /// OffsetCommit.
    Commit,
    /// EndTxn, to commit.
    Transaction,
}

/// Returned before any of the batch is appended. Excluded, though librdkafka says "not persisted":
///
/// * NOT_LEADER_OR_FOLLOWER, which a resigning leader also returns for records that its followers
///   keep (KAFKA-13574); KAFKA_STORAGE_ERROR, from a log that fails after the append; and
///   UNKNOWN_SERVER_ERROR, for any failure;
/// * `_DESTROY_BROKER`: the broker had the batch, and then disappeared from metadata;
/// * `_UNDERFLOW`: the response cannot be parsed.
const MESSAGE: &[Code] = &[
    Code::InvalidMessage,
    Code::UnknownTopicOrPartition,
    Code::MessageSizeTooLarge,
    Code::InvalidTopic,
    Code::MessageBatchTooLarge,
    Code::NotEnoughReplicas,
    Code::InvalidRequiredAcks,
    Code::TopicAuthorizationFailed,
    Code::ClusterAuthorizationFailed,
    Code::InvalidTimestamp,
    Code::UnsupportedVersion,
    Code::UnsupportedForMessageFormat,
    Code::PolicyViolation,
    Code::InvalidProducerEpoch,
    Code::TransactionalIdAuthorizationFailed,
    Code::UnsupportedCompressionType,
    Code::InvalidRecord,
    // For messages queued in the client. librdkafka keeps the status of those sent earlier.
    Code::MessageTimedOut,
    Code::PurgeQueue,
    Code::UnknownPartition,
    // For a request queued on its connection; its messages stay queued.
    Code::TimedOutQueue,
    Code::Retry,
];

/// Returned by a coordinator that validates member and generation before it writes. If the write
/// itself fails, it returns NOT_COORDINATOR or COORDINATOR_NOT_AVAILABLE.
const COMMIT: &[Code] = &[
    Code::IllegalGeneration,
    Code::UnknownMemberId,
    Code::RebalanceInProgress,
    Code::FencedInstanceId,
    Code::FencedMemberEpoch,
    Code::StaleMemberEpoch,
    // There was nothing to commit.
    Code::NoOffset,
];

/// EndTxn is retried after a lost response, and only the last error is reported, so no response to
/// it proves anything.
const TRANSACTION: &[Code] = &[
    // One of its messages had failed, so no commit was requested.
    Code::Inconsistent,
];

impl WriteKind {
    /// The codes that prove that the write had no effect.
    pub const fn refusals(self) -> &'static [Code] {
        match self {
            Self::Message => MESSAGE,
            Self::Commit => COMMIT,
            Self::Transaction => TRANSACTION,
        }
    }

    /// Whether an attempt that ended with this code definitely had no effect.
    pub fn is_refused_by(self, code: Code) -> bool {
        self.refusals().contains(&code)
    }
}
