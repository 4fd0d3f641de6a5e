//! Metrics of a broker's metadata quorum member.

use broker_base::types::BrokerId;

/// A snapshot of the metadata actor's status, republished on every change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetaMetrics {
    /// Raft's current term.
    pub term: u64,
    /// The Raft leader as far as this broker knows.
    pub leader: Option<BrokerId>,
    /// Whether this broker is the active controller.
    pub is_controller: bool,
    /// Last index in the local Raft log.
    pub last_log_index: u64,
    /// Last index applied locally.
    pub applied_index: u64,
    /// Last index covered by the newest snapshot.
    pub snapshot_index: u64,
    /// Elections that this broker started.
    pub elections_started: u64,
}
