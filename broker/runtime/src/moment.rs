//! The fault injection points: places where the timing of a crash or partition matters.

use broker_base::types::{BrokerId, LeaderEpoch, TopicPartition};

/// A fault injection point in one broker's code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// Metadata log entries are in memory, but not on disk.
    MetaAppended,
    /// The entries are on disk, but not yet acknowledged.
    MetaSynced,
    /// A majority has the entries, but they are not applied here.
    MetaCommitted,
    /// The entries are applied and published here, but the proposer has no response yet.
    MetaApplied,
    /// This broker becomes the leader of a partition.
    LeaderBegan {
        /// The partition.
        partition: TopicPartition,
        /// The new leader epoch.
        epoch: LeaderEpoch,
    },
    /// A leader is about to propose an ISR expansion.
    ExpandProposed {
        /// The partition.
        partition: TopicPartition,
        /// The follower being added.
        joiner: BrokerId,
    },
}

impl Moment {
    /// The name of this step of a metadata commit; `None` for other points.
    pub fn of_commit(self) -> Option<&'static str> {
        match self {
            Self::MetaAppended => Some("meta-appended"),
            Self::MetaSynced => Some("meta-synced"),
            Self::MetaCommitted => Some("meta-committed"),
            Self::MetaApplied => Some("meta-applied"),
            Self::LeaderBegan { .. } | Self::ExpandProposed { .. } => None,
        }
    }
}
