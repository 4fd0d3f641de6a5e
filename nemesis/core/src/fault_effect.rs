//! What a fault does to the system under test. Each step of a fault records it in the history, so
//! that a checker need not know the kinds of faults.

use serde::{Deserialize, Serialize};

/// One thing that a fault does to its targets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum FaultEffect {
    /// It hits the workload's clients.
    Clients,
    /// It hits the user's application.
    Application,
    /// A wall clock is wrong.
    Clock,
    /// Replicas move between brokers.
    Move,
    /// Leaderships are handed on, one after another.
    Election,
    /// Links between nodes are cut.
    Partition,
    /// Links between nodes are cut in one direction, or on one port.
    PartialPartition,
    /// Packets are delayed or lost, or connections break.
    Network,
    /// Single requests or responses are delayed, lost, repeated or falsified.
    Requests,
    /// A process is frozen.
    Pause,
    /// A process, or its disk, is slow.
    Slowness,
    /// A process is asked to shut down, and is started again.
    Shutdown,
    /// A process is killed, and is started again.
    Kill,
    /// A machine loses power, and with it the writes that were not synced.
    PowerLoss,
    /// A disk fails all operations of some kind. The process may exit, and lose unsynced writes.
    DiskFailure,
    /// Data that was synced is destroyed.
    Damage,
}
