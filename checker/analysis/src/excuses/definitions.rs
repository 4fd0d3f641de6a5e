//! Every excuse, with its rule in Kafka. `docs/excuses.md` is generated from this list.

mod errors;
mod expiry;
mod groups;
mod leaders;
mod producers;
mod removal;
mod replication;
mod transactions;

use checker_history::fatal_errors::Cause;

/// The definition of an excuse.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Definition {
    /// The name in `verdict.json`.
    pub name: &'static str,
    /// What it excuses harms users, and is counted as `excused`. The rest is ordinary behaviour.
    pub is_harmful: bool,
    /// What it excuses, as a sentence.
    pub what: &'static str,
    /// The brokers, partitions and span of time that its reason must concern.
    pub only_if: &'static str,
    /// The events that rule it out although its conditions hold, and when its reason is used up.
    pub refuted_if: &'static str,
    /// The rule of Kafka.
    pub source: &'static str,
    /// The reason as a clause.
    pub because: &'static str,
    /// A clause for each event of a reason, in which `{}` stands for the event.
    pub(super) events: &'static [&'static str],
    /// A history in `checker/tests/` that it excuses, without the extension.
    pub inside: &'static str,
    /// A similar history that it does not excuse.
    pub outside: &'static str,
}

macro_rules! excuses {
    ($($variant:ident = $definition:expr;)* [$($cause:ident),*]) => {
        /// A rule of Kafka that allows what would otherwise be an anomaly.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Excuse {
            $(#[doc = "See its [definition](Excuse::definition)."] $variant,)*
            /// The cause of a fatal error.
            Error(Cause),
        }

        impl Excuse {
            /// Every excuse.
            pub const ALL: &[Excuse] =
                &[$(Excuse::$variant,)* $(Excuse::Error(Cause::$cause),)*];

            /// Its definition.
            pub fn definition(self) -> &'static Definition {
                match self {
                    $(Excuse::$variant => &$definition,)*
                    Excuse::Error(cause) => errors::of(cause),
                }
            }
        }
    };
}

excuses! {
    RetentionByAge = removal::RETENTION_BY_AGE;
    RetentionByClock = removal::RETENTION_BY_CLOCK;
    RetentionBySize = removal::RETENTION_BY_SIZE;
    Request = removal::REQUEST;
    Compaction = removal::COMPACTION;
    TombstoneExpiry = removal::TOMBSTONE_EXPIRY;
    Rebalance = groups::REBALANCE;
    LateOffsetCommit = groups::LATE_OFFSET_COMMIT;
    DeposedLeader = leaders::DEPOSED_LEADER;
    MetadataReplay = leaders::METADATA_REPLAY;
    StableLogStart = removal::STABLE_LOG_START;
    Fencing = transactions::FENCING;
    TimeoutByClock = transactions::TIMEOUT_BY_CLOCK;
    Unreplicated = replication::UNREPLICATED;
    Unsynced = replication::UNSYNCED;
    MoveOfOnlyReplica = replication::MOVE_OF_ONLY_REPLICA;
    NoAcknowledgement = replication::NO_ACKNOWLEDGEMENT;
    OnlyCopy = replication::ONLY_COPY;
    UncleanElection = replication::UNCLEAN_ELECTION;
    LateAbort = transactions::LATE_ABORT;
    LateCommit = transactions::LATE_COMMIT;
    ReadUncommitted = transactions::READ_UNCOMMITTED;
    NotIdempotent = producers::NOT_IDEMPOTENT;
    EpochBump = producers::EPOCH_BUMP;
    ForgottenProducer = producers::FORGOTTEN_PRODUCER;
    LogStartInCrash = removal::LOG_START_IN_CRASH;
    LogStartOfNewLeader = removal::LOG_START_OF_NEW_LEADER;
    OffsetExpiry = expiry::OFFSET;
    TransactionalIdExpiry = expiry::TRANSACTIONAL_ID;
    ProducerExpiry = expiry::PRODUCER;
    [
        Injection, Fencing, LateEndTxn, UnopenedTransaction, OwnAbort, LaterEpoch,
        RivalInstance, DelayedRequest, Failover, BrokenDisk, WrongClock, TimestampLimit,
        RemovedRecords, ExpiredProducer, CompactedTopic, ChangedTopic, NoEarlierSuccess,
        NewerRequest
    ]
}
