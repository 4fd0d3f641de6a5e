//! The effects that a replica core returns to its shell.

use broker_base::types::{LeaderEpoch, Offset};

use crate::replication::isr::Proposal;

/// An action for the shell to perform.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Effect {
    /// The high watermark changed. On a follower it may decrease.
    HighWatermark(Offset),
    /// Send AlterPartition to the controller, and pass the outcome to [`ReplicaCore::alter_reply`].
    Propose(Proposal),
    /// This replica's leadership ended: fail all waiting requests with NOT_LEADER_OR_FOLLOWER.
    LeadershipEnded(LeaderEpoch),
    /// A new leader epoch began, in either role.
    EpochBegan(LeaderEpoch),
    /// Truncate the log before anything else (only with the seeded bugs truncate-to-hw and
    /// hw-from-metadata).
    Truncate(Offset),
}
