//! Points of the code between which a crash, or a cut link, makes a difference.

use broker_base::types::{BrokerId, LeaderEpoch, TopicPartition};

/// Something that happens at one point of the code of one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// Entries of the metadata log are in memory, and nothing of them is on disk.
    MetaAppended,
    /// They are on disk, and nobody was told.
    MetaSynced,
    /// A majority has them, and they are not applied here.
    MetaCommitted,
    /// They are applied and published here, and their proposer was not told.
    MetaApplied,
    /// This broker begins to lead a partition.
    LeaderBegan {
        /// Which.
        partition: TopicPartition,
        /// In which epoch.
        epoch: LeaderEpoch,
    },
    /// A leader is about to propose an ISR with one more member.
    ExpandProposed {
        /// Of which partition.
        partition: TopicPartition,
        /// Who joins.
        joiner: BrokerId,
    },
}

impl Moment {
    /// Between which steps of a commit of the metadata it lies, by name; `None` elsewhere.
    #[must_use]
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
