//! The vocabulary for an anomaly's guarantee: when the anomaly is allowed, why, and the source. A
//! rule changes only with its source.

use crate::excuses::Excuse;

/// When a type is allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allowed {
    Never,
    Always,
    /// Consumers used subscribe.
    Subscribed,
    /// Write dependencies were inferred from offsets (`--ww-deps`).
    WriteDependencies,
    /// The cycle includes a write dependency (`--ww-deps`), or consumers used read_uncommitted.
    NotIsolated,
    /// Polls were not required to be snapshots (`--strict-reads`).
    UnlessStrictReads,
    /// The history shows a reason for one of these excuses.
    For {
        excuses: &'static [Excuse],
        says: &'static str,
    },
}

impl Allowed {
    pub const REBALANCED: Self = Self::For {
        excuses: &[Excuse::Rebalance],
        says: "allowed where a rebalance may explain it",
    };
    pub const RETRIED: Self = Self::For {
        excuses: &[
            Excuse::NotIdempotent,
            Excuse::EpochBump,
            Excuse::ForgottenProducer,
            Excuse::ProducerExpiry,
        ],
        says: "allowed without idempotence, where a retry may explain it",
    };
    pub const READ_UNCOMMITTED: Self = Self::For {
        excuses: &[Excuse::ReadUncommitted],
        says: "allowed under read_uncommitted",
    };
    pub const UNREPLICATED: Self = Self::For {
        excuses: &[
            Excuse::Unreplicated,
            Excuse::Unsynced,
            Excuse::MoveOfOnlyReplica,
            Excuse::UncleanElection,
        ],
        says: "allowed if the leader changed before it was committed or polled",
    };
    pub const ONLY_COPY: Self = Self::For {
        excuses: &[Excuse::OnlyCopy, Excuse::UncleanElection],
        says: "allowed only if a crash may have lost the copy",
    };
    pub const UNREAD: Self = Self::For {
        excuses: &[Excuse::NoAcknowledgement],
        says: "allowed if no consumer polled it",
    };
    pub const BEFORE_KIP_890: Self = Self::For {
        excuses: &[Excuse::LateAbort, Excuse::LateCommit],
        says: "forbidden, but permitted by the protocol before KIP-890",
    };
    pub const CRASHED_OR_REPLACED: Self = Self::For {
        excuses: &[Excuse::LogStartInCrash, Excuse::LogStartOfNewLeader],
        says: "allowed after a crash, or on another leader",
    };

    pub(crate) fn names(self, excuse: Excuse) -> bool {
        matches!(self, Self::For { excuses, .. } if excuses.contains(&excuse))
    }

    /// The description that `checker profiles` prints.
    pub fn says(self) -> &'static str {
        match self {
            Allowed::Never => "forbidden",
            Allowed::Always => "allowed",
            Allowed::Subscribed => "allowed under subscribe",
            Allowed::WriteDependencies => "allowed with --ww-deps",
            Allowed::NotIsolated => {
                "allowed with a write-write dependency, or under read_uncommitted"
            }
            Allowed::UnlessStrictReads => "allowed without --strict-reads",
            Allowed::For { says, .. } => says,
        }
    }
}

/// The profiles, which [`crate::profile::PROFILES`] describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProfileId {
    Safe,
    Acks1,
    AtMostOnce,
    OneCopy,
    Txn,
    Jepsen,
}

/// A profile's rule for an anomaly.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rule {
    pub allowed: Allowed,
    /// The guarantee, or the reason why there is none.
    pub why: &'static str,
    pub source: &'static str,
}

pub(crate) const fn rule(allowed: Allowed, why: &'static str, source: &'static str) -> Rule {
    Rule {
        allowed,
        why,
        source,
    }
}

impl Rule {
    /// Makes the rule an exception for one profile.
    pub const fn under(self, profile: ProfileId) -> (ProfileId, Rule) {
        (profile, self)
    }
}

/// A guarantee that users rely on, in report order. Several anomalies violate each one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Guarantee {
    /// Acknowledged messages are kept and can be read.
    Durability,
    /// One offset, one message.
    UniqueOffsets,
    /// All replicas hold the same log.
    Replication,
    /// Reads and writes keep their order.
    Order,
    /// Nothing is read that was not written.
    Integrity,
    /// High watermarks and leaders are reported correctly.
    Watermarks,
    /// Transactions and groups.
    TransactionsAndGroups,
    /// The cluster recovers after faults.
    Recovery,
}

/// Sources that several rules cite.
pub(crate) mod source {
    pub const ACKS: &str = "Kafka documentation, producer config `acks`";
    pub const IN_FLIGHT: &str =
        "Kafka documentation, producer config `max.in.flight.requests.per.connection`";
    pub const IDEMPOTENCE: &str = "Kafka documentation, producer config `enable.idempotence`";
    pub const DESIGN: &str = "Kafka documentation, design 4.7 (replication)";
    pub const COMMITTED: &str = "Kafka documentation, design 4.7 (a message is committed, and \
                                 visible to consumers, when the whole ISR has it), and producer \
                                 config `acks`";
    pub const DELETION: &str = "Kafka documentation, topic configs `cleanup.policy` and \
                                `retention.ms`; KIP-107 (DeleteRecords)";
    pub const COMPACTION: &str = "Kafka documentation, design 4.8 (log compaction)";
    pub const APPLICATION: &str = "the application's own promise, in the run's settings";
    pub const CLIENT_LIBRARY: &str = "what applications expect of a client library";
    pub const KIP_98: &str = "KIP-98 (idempotent and transactional producers)";
    pub const KIP_101: &str = "KIP-101 (truncation by leader epoch instead of high watermark)";
    pub const KIP_320: &str = "KIP-320 (fencing by leader epoch)";
    pub const KIP_207: &str = "KIP-207 (offsets of a new leader)";
    pub const OWNERS: &str =
        "Kafka documentation, design 4.5 (one consumer per partition in a group); KIP-848";
    pub const KIP_447: &str = "KIP-447 (offsets of consumer groups in transactions)";
    pub const KIP_890: &str = "KAFKA-17754, closed by KIP-890 (an epoch for each transaction)";
    pub const GROUPS: &str = "Kafka documentation, design 4.5 (consumer position)";
    pub const KIP_966: &str = "KIP-966 (eligible leader replicas: the last replica standing)";
    pub const JEPSEN_KAFKA: &str = "jepsen.tests.kafka, allowed-error-types";
    pub const REDPANDA: &str = "Jepsen report on Redpanda 21.10.1";
    pub const G1C: &str = "Adya 1999, G1c; Jepsen report on Redpanda 21.10.1";
}
