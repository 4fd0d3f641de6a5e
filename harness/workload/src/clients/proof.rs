//! Which errors prove that nothing happened: one table, for librdkafka's clients and for ours.
//!
//! What certainly did not happen is recorded as `fail`, and a broker that shows it all the same is
//! accused. So a code is here only if a broker says it before it acts, or librdkafka says it of
//! what never left; every other code, unknown ones included, leaves the outcome open (`info`).
//!
//! A code speaks for the try that it ended, and for no earlier one: whoever tries again has to
//! remember what the tries before left open.

use rdkafka::types::RDKafkaErrorCode as Code;

/// What a client asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asked {
    /// That messages are stored (Produce).
    Message,
    /// That a group's offsets are committed (OffsetCommit).
    Commit,
    /// That a transaction is committed (EndTxn).
    Transaction,
}

/// Told of a batch before any of it is appended. Not here, though librdkafka says "not persisted":
///
/// * NOT_LEADER_OR_FOLLOWER, which a leader that steps down also says of what its followers keep
///   (KAFKA-13574); KAFKA_STORAGE_ERROR, of a log that fails after the append; and
///   UNKNOWN_SERVER_ERROR, whenever something went wrong;
/// * `_DESTROY_BROKER`: the broker had the batch, and metadata has ceased to name that broker;
/// * `_UNDERFLOW`: there was an answer, and it cannot be read.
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
    // Of what waits in the client. Of what had left before, librdkafka keeps the message status.
    Code::MessageTimedOut,
    Code::PurgeQueue,
    Code::UnknownPartition,
    // Of a request that waits for its connection; its messages wait on.
    Code::TimedOutQueue,
    Code::Retry,
];

/// Told by a coordinator that compares member and generation before it writes. Where the write
/// itself fails it says NOT_COORDINATOR or COORDINATOR_NOT_AVAILABLE.
const COMMIT: &[Code] = &[
    Code::IllegalGeneration,
    Code::UnknownMemberId,
    Code::RebalanceInProgress,
    // There was nothing to ask for.
    Code::NoOffset,
];

/// EndTxn is sent again after a lost answer, and only the last error is told: no answer to it
/// proves anything.
const TRANSACTION: &[Code] = &[
    // A message of it had failed, so nobody was asked to commit.
    Code::Inconsistent,
];

impl Asked {
    /// The codes that prove that it did not happen.
    #[must_use]
    pub const fn refusals(self) -> &'static [Code] {
        match self {
            Self::Message => MESSAGE,
            Self::Commit => COMMIT,
            Self::Transaction => TRANSACTION,
        }
    }

    /// Whether a try that ended with this code certainly did nothing.
    #[must_use]
    pub fn is_refused_by(self, code: Code) -> bool {
        self.refusals().contains(&code)
    }
}
