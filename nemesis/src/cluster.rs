//! What the nemesis needs of a runtime: nodes that can be killed, frozen and started, an agent
//! inside each node's network namespace, and a client's view from outside.
//!
//! A runtime does as told and reports what it measured; deciding whether a fault took effect is
//! the executor's.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use async_trait::async_trait;

pub use crate::agent::disk::{DiskOrder, DiskReport};
use crate::agent::{AgentCommand, AgentReply};
use crate::clock::{ClockReading, Skew};
pub use crate::node::NodeState;
use crate::node::{Listener, NodeId, Ports};
use crate::wire::{WireOrder, WireStatus};

/// A command that controls a broker's process, as defined in the driver of an external cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessCommand {
    /// Starts the broker in the background, on its existing data.
    Start,
    /// Shuts it down gracefully.
    Stop,
    /// Kills it immediately.
    Kill,
    /// Freezes it.
    Pause,
    /// Unfreezes it.
    Resume,
}

impl ProcessCommand {
    /// Returns the key in a driver file.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Stop => "stop",
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Resume => "resume",
        }
    }
}

/// What a runtime could not do.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// The engine or the kernel refused.
    #[error("{what} on {node} failed: {why}")]
    Refused {
        /// What was tried.
        what: String,
        /// On which node.
        node: NodeId,
        /// The answer.
        why: String,
    },
    /// It did not answer in time.
    #[error("{what} on {node} did not end within {} s", limit.as_secs())]
    TimedOut {
        /// What was tried.
        what: String,
        /// On which node.
        node: NodeId,
        /// How long was waited.
        limit: Duration,
    },
    /// No such node in this cluster.
    #[error("there is no node {0} in this cluster")]
    NoSuchNode(NodeId),
}

/// Cuts links of a cluster that has no agent on its nodes: somebody else's rules or policies.
#[async_trait]
pub trait Firewall: Send + Sync {
    /// Nothing of `node` gets to `peers` any more, over new connections or established ones, but to
    /// the listeners that are spared.
    async fn cut(
        &self,
        node: NodeId,
        peers: &[NodeId],
        spares: &[Listener],
    ) -> Result<(), ClusterError>;

    /// Takes back the cut of a node, if it has one.
    async fn heal(&self, node: NodeId) -> Result<(), ClusterError>;

    /// Whether the machine of `to` answers a connection from `from` to its replication listener.
    async fn reaches(&self, from: NodeId, to: NodeId) -> Result<bool, ClusterError>;
}

/// A runtime, seen from the nemesis. Every method can be called again without harm: killing what
/// is dead and resuming what runs succeed.
#[async_trait]
pub trait Cluster: Send + Sync {
    /// All nodes, in order.
    fn nodes(&self) -> Vec<NodeId>;

    /// Where the other nodes reach this one.
    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError>;

    /// The ports of the listeners on each node.
    fn ports(&self) -> Ports;

    /// Where one listener of a node is reached: the same port on every node, unless all nodes share
    /// an address.
    fn endpoint(&self, node: NodeId, listener: Listener) -> Result<SocketAddrV4, ClusterError> {
        let ip = self.address(node)?;
        Ok(SocketAddrV4::new(ip, self.ports().of(listener)))
    }

    /// How long a broker that is well may take from its start to its first answer, and any other
    /// fault to be felt no more.
    fn healing_limit(&self) -> Duration {
        Duration::from_secs(15)
    }

    /// Whether its brokers have to live through a full disk. One that ends itself instead, as
    /// Apache Kafka does, is started again when there is room.
    fn outlives_full_disk(&self) -> bool {
        true
    }

    /// Something that a live broker answers, and on which listener (`GET /healthz`). Tells a
    /// process that runs from one whose kernel accepts on its behalf.
    fn question(&self) -> (Listener, String);

    /// The addresses from which clients outside appear to a node.
    fn client_addresses(&self) -> Vec<Ipv4Addr>;

    /// Who cuts links, where no agent does.
    fn firewall(&self) -> Option<&dyn Firewall> {
        None
    }

    /// Runs one command of the agent inside a node's network namespace.
    async fn agent(&self, node: NodeId, command: &AgentCommand)
    -> Result<AgentReply, ClusterError>;

    /// Connects from where the clients are, without sending anything: how long the connection
    /// took, or `None` if there was none within `limit`.
    async fn reach(
        &self,
        node: NodeId,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError>;

    /// SIGKILL to the broker. Returns when the process is gone. Its address, its network
    /// namespace with the rules in it, and its data stay.
    async fn kill(&self, node: NodeId) -> Result<(), ClusterError>;

    /// SIGTERM to the broker, and waits until it ended, up to `grace`; then as [`Cluster::kill`].
    async fn stop(&self, node: NodeId, grace: Duration) -> Result<(), ClusterError>;

    /// Starts the broker on the data that it had. Returns when the process exists.
    async fn start(&self, node: NodeId) -> Result<(), ClusterError>;

    /// Freezes the broker's process.
    async fn pause(&self, node: NodeId) -> Result<(), ClusterError>;

    /// Lets it go on.
    async fn resume(&self, node: NodeId) -> Result<(), ClusterError>;

    /// Does something to a node's disk, where it is one that obeys.
    async fn disk(&self, node: NodeId, order: DiskOrder) -> Result<(), ClusterError> {
        Err(ClusterError::Refused {
            what: format!("{order:?}"),
            node,
            why: "the disks of this cluster do not obey".to_owned(),
        })
    }

    /// What a node's disk has seen; `None` where disks tell nothing.
    async fn disk_report(&self, node: NodeId) -> Result<Option<DiskReport>, ClusterError> {
        let _ = node;
        Ok(None)
    }

    /// Does something to the requests and answers between the clients and a node, and reports what
    /// is done. Only where something stands between them that understands them.
    async fn wire(&self, node: NodeId, order: &WireOrder) -> Result<Vec<WireStatus>, ClusterError> {
        let _ = order;
        Err(ClusterError::Refused {
            what: "a fault of the wire".to_owned(),
            node,
            why: "nothing stands between it and its clients".to_owned(),
        })
    }

    /// Makes the time of day of a node's process wrong from now on, or right ([`Skew::NONE`]), also
    /// for the next one that is started there.
    async fn set_clock(&self, node: NodeId, skew: Skew) -> Result<(), ClusterError> {
        let _ = skew;
        Err(ClusterError::Refused {
            what: "setting the clock".to_owned(),
            node,
            why: "the clocks of this cluster cannot be changed".to_owned(),
        })
    }

    /// Asks a node's process for the time of day.
    async fn read_clock(&self, node: NodeId) -> Result<ClockReading, ClusterError> {
        Err(ClusterError::Refused {
            what: "reading the clock".to_owned(),
            node,
            why: "nobody here can ask it for the time".to_owned(),
        })
    }

    /// Measures the state of the broker's process.
    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError>;
}
