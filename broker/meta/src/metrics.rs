//! What an operator sees of a broker's part of the quorum.

use std::time::Duration;

use broker_base::types::BrokerId;

/// What the metadata actor tells of itself; a new value with every change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetaMetrics {
    /// Raft's current term.
    pub term: u64,
    /// The Raft leader as far as this broker knows.
    pub leader: Option<BrokerId>,
    /// Whether this broker is the active controller.
    pub is_controller: bool,
    /// Last index in the Raft log here.
    pub last_log_index: u64,
    /// Last index applied here.
    pub applied_index: u64,
    /// Last index that the newest snapshot holds.
    pub snapshot_index: u64,
    /// Elections that this broker stood for.
    pub elections_started: u64,
    /// Time since a majority last answered this broker as leader.
    pub since_quorum: Option<Duration>,
}
