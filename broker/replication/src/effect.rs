//! What a replica asks of whoever runs it.

use broker_base::types::{LeaderEpoch, Offset};

use crate::isr::Proposal;

/// What the core wants done.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Effect {
    /// The high watermark moved (a follower's also downwards).
    HighWatermark(Offset),
    /// Ask the controller; its outcome comes back through [`ReplicaCore::alter_reply`].
    Propose(Proposal),
    /// A leadership ended here: everybody who waits for it fails with NOT_LEADER_OR_FOLLOWER.
    LeadershipEnded(LeaderEpoch),
    /// Another epoch began: leader or follower.
    EpochBegan(LeaderEpoch),
    /// Cut the log before anything else is done (only with the seeded bugs truncate-to-hw and
    /// hw-from-metadata).
    Truncate(Offset),
}
