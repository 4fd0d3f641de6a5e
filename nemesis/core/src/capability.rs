//! What a fault kind needs of a cluster.
//!
//! A kind lists its capabilities, and a cluster says why it lacks one. Neither names the other, so
//! a new kind is offered wherever its needs are met.

use crate::node::ProcessCommand;

/// Something that a cluster, or the run on it, may offer to faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Capability {
    /// These commands can be applied to a broker's process.
    Commands(&'static [ProcessCommand]),
    /// Each node has an agent.
    Agent,
    /// Links can be cut in both directions, by agents or by a [`Firewall`](crate::Firewall).
    Cuts,
    /// The links of a node, to other nodes or to the clients, can fail.
    Links,
    /// There are at least two brokers.
    TwoBrokers,
    /// The port of replication is known.
    ReplicationPort,
    /// Replication and the controller can be cut off separately.
    SeparatePorts,
    /// A node can tell the clients from other nodes by their addresses.
    ClientAddresses,
    /// The data directories are on fault-injecting disks.
    FaultyDisks,
    /// A data directory can be replaced by an empty one.
    ReplaceableDisks,
    /// Each partition has more than one replica.
    Replicas,
    /// A broker syncs a write before it acknowledges it.
    SyncedWrites,
    /// Requests pass through the Kafka proxy.
    KafkaProxy,
    /// The workload's clients can be killed and frozen one by one.
    ClientProcesses,
    /// Each workload client has a distinct id.
    ClientIds,
    /// The run has an application of the user's.
    Application,
    /// A broker's wall clock can be set.
    Clocks,
    /// There is a supporting service, whose HTTP requests can pass through a proxy.
    HttpProxy,
    /// The run may reassign the partitions of its topic.
    Reassignments,
    /// There is a second release that a broker can be restarted with.
    SecondRelease,
    /// There are commands that add and decommission a broker.
    MembershipCommands,
    /// The disks can make a thread wait at a chosen point.
    DiskPoints,
    /// Requests between brokers can be held.
    Holds,
    /// The brokers are pods, whose controller can be asked to replace them.
    Rollouts,
}
