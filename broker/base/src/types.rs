//! Newtypes for Kafka's offsets, epochs and ids, so that they cannot be mixed up.
//!
//! Each is a plain integer on the wire; `get()` returns that integer.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! newtype {
    ($(#[$doc:meta])* $name:ident($int:ty)) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash,
        )]
        #[derive(Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $int);

        impl $name {
            /// The underlying integer.
            pub const fn get(self) -> $int {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

newtype! {
    /// A broker's id, unique in the cluster and stable across restarts.
    BrokerId(i32)
}
newtype! {
    /// Position of a record in one partition's log, counted in records from 0.
    Offset(i64)
}
newtype! {
    /// A partition's leader epoch (KIP-101); incremented by every election.
    LeaderEpoch(i32)
}
newtype! {
    /// The version of a partition's leader and ISR (KIP-497). `AlterPartition` does a
    /// compare-and-swap on it.
    PartitionEpoch(i32)
}
newtype! {
    /// Identifies one incarnation of a broker; assigned at registration (KIP-380, KIP-903).
    BrokerEpoch(i64)
}
newtype! {
    /// The id of an idempotent or transactional producer (KIP-98).
    ProducerId(i64)
}
newtype! {
    /// Fences older incarnations of one producer id (KIP-98).
    ProducerEpoch(i16)
}
newtype! {
    /// Orders the transactions of one producer id. Kafka has no such number: it lets a partition
    /// tell a late marker or a late verification from that of the current transaction, even if both
    /// have the same producer epoch.
    TransactionNumber(i64)
}
newtype! {
    /// Position in a broker's write-ahead log, in bytes since the log's beginning.
    Lsn(u64)
}

impl Offset {
    /// The first offset of every log.
    pub const ZERO: Offset = Offset(0);

    /// Returns this offset plus `records`.
    pub const fn plus(self, records: i64) -> Offset {
        Offset(self.0 + records)
    }
}

/// The identity under which a producer writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerIdAndEpoch {
    /// The producer id.
    pub id: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
}

impl ProducerIdAndEpoch {
    /// Creates an identity from its two integers on the wire.
    pub const fn new(id: i64, epoch: i16) -> Self {
        Self {
            id: ProducerId(id),
            epoch: ProducerEpoch(epoch),
        }
    }
}

/// A topic id (KIP-516). Unlike a name, it is not reused after deletion.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct TopicId(pub uuid::Uuid);

impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// One partition of one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicPartition {
    /// The topic's id.
    pub topic: TopicId,
    /// The partition index, from 0.
    pub partition: i32,
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A producer's `acks` setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Acks {
    /// No response is sent.
    Zero,
    /// The record is in the leader's log (durable there in fsync mode).
    One,
    /// The record is below the high watermark with at least `min.insync.replicas` in sync.
    All,
}

/// The point at which a replica counts a write as held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// After fdatasync: acknowledged data survives power loss of every replica at once.
    #[default]
    Fsync,
    /// After write: Kafka's default, durable by replication only.
    Replicated,
}

/// The end offset of a leader epoch in a log, as in OffsetForLeaderEpoch (KIP-101, KIP-320).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct EpochEnd {
    /// The largest epoch in the log that is at most the requested one, or the requested one if
    /// there is none.
    pub epoch: LeaderEpoch,
    /// The start offset of the next higher epoch, or the log end offset.
    pub end: Offset,
}

/// A topic's retention settings. In the last two, -1 means unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// `segment.bytes`.
    pub segment_bytes: i64,
    /// `segment.ms`.
    pub segment_ms: i64,
    /// `retention.bytes`.
    pub retention_bytes: i64,
    /// `retention.ms`.
    pub retention_ms: i64,
}

impl Retention {
    /// Whether anything is ever deleted.
    pub const fn deletes(&self) -> bool {
        self.retention_bytes >= 0 || self.retention_ms >= 0
    }
}

/// A compacted topic's settings. The default is Kafka's.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Compaction {
    /// `min.cleanable.dirty.ratio`, from 0 to 1.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`.
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`; `i64::MAX` means no limit.
    pub max_lag_ms: i64,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
}

impl Default for Compaction {
    fn default() -> Self {
        Self {
            min_cleanable_dirty_ratio: 0.5,
            min_lag_ms: 0,
            max_lag_ms: i64::MAX,
            delete_retention_ms: 24 * 3_600_000,
        }
    }
}

/// An advertised host and port.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Endpoint {
    /// Host name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

/// The listener that received a request. Each serves its own set of APIs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ListenerKind {
    /// Kafka clients.
    Client,
    /// Other brokers: followers, transaction coordinators, and leaders that verify a transaction.
    Replication,
}

impl ListenerKind {
    /// The name used in logs and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            ListenerKind::Client => "client",
            ListenerKind::Replication => "replication",
        }
    }
}
