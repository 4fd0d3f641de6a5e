//! The interface that a runtime implements for the nemesis: control of broker processes, an agent
//! in each node's network namespace, and probes from the clients' side.
//!
//! A runtime executes commands and reports measurements. The executor decides whether a fault took
//! effect.

use std::fmt::Display;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::BoxFuture;

use crate::admin::ClusterChange;
use crate::agent::counters::ProcessCounters;
use crate::agent::disk::objects::HttpPoints;
pub use crate::agent::disk::{DiskOrder, DiskReport};
use crate::agent::disk::{DiskUsage, PointReport, PointRequest, UsageRequest};
use crate::agent::fetches::{Fetches, FollowerFetches};
use crate::agent::{AgentCommand, AgentReply};
use crate::clock::{ClockReading, Skew};
use crate::node::{Listener, NodeId, Ports};
pub use crate::node::{NodeState, ProcessCommand};
use crate::service::Service;
use crate::time_limits::TimeLimits;
use crate::wire::{WireCommand, WireStatus};

/// A failed operation of a runtime.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// The container engine or the kernel returned an error.
    #[error("{what} on {node:#} failed: {why}")]
    Refused {
        /// The operation.
        what: String,
        /// The node.
        node: NodeId,
        /// The error message.
        why: String,
    },
    /// The operation timed out.
    #[error("{what} on {node:#} did not finish within {} s", limit.as_secs())]
    TimedOut {
        /// The operation.
        what: String,
        /// The node.
        node: NodeId,
        /// The timeout.
        limit: Duration,
    },
    /// No such node in this cluster.
    #[error("there is no {0:#} in this cluster")]
    NoSuchNode(NodeId),
}

impl ClusterError {
    /// A [`ClusterError::Refused`].
    pub fn refused(what: impl Into<String>, node: NodeId, why: impl Display) -> Self {
        let (what, why) = (what.into(), why.to_string());
        Self::Refused { what, node, why }
    }
}

/// Cuts links in an external cluster, which has its own rules or policies instead of agents.
#[async_trait]
pub trait Firewall: Send + Sync {
    /// Blocks traffic from `node` to `peers` on new and established connections, except to the
    /// spared listeners.
    async fn cut(
        &self,
        node: NodeId,
        peers: &[NodeId],
        spares: &[Listener],
    ) -> Result<(), ClusterError>;

    /// Removes a node's cut, if it has one.
    async fn heal(&self, node: NodeId) -> Result<(), ClusterError>;

    /// Whether the machine of `to` responds when `from` connects to its replication listener.
    async fn reaches(&self, from: NodeId, to: NodeId) -> Result<bool, ClusterError>;
}

/// A runtime, as the nemesis uses it. Every method is idempotent: killing a dead broker and
/// resuming a running one both succeed.
#[async_trait]
pub trait Cluster: Send + Sync {
    /// All nodes, in order.
    fn nodes(&self) -> Vec<NodeId>;

    /// The instances of supporting services, in order.
    fn services(&self) -> Vec<Service> {
        Vec::new()
    }

    /// Returns the address at which other nodes reach this one.
    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError>;

    /// The ports of the listeners on each node.
    fn ports(&self) -> Ports;

    /// Returns the address of a node's listener. The port is the same on every node, unless all
    /// nodes share an IP address.
    fn endpoint(&self, node: NodeId, listener: Listener) -> Result<SocketAddrV4, ClusterError> {
        let ip = self.address(node)?;
        Ok(SocketAddrV4::new(ip, self.ports().of(listener)))
    }

    /// The time allowed for a healthy broker to respond after its start, and for any other fault to
    /// wear off.
    fn healing_limit(&self) -> Duration {
        Duration::from_secs(15)
    }

    /// The limits that give a slow cluster more time than the nemesis would by itself.
    fn time_limits(&self) -> TimeLimits {
        TimeLimits::default()
    }

    /// How much longer than usual a command for a process or an agent may take, because it has to
    /// wait for a scheduler such as that of Kubernetes.
    fn scheduling_time(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns when a node that was killed, stopped or paused cannot be kept so any longer, as when
    /// Kubernetes has restarted it. Its fault then ends early.
    async fn until_outage_ends(&self, node: NodeId) {
        let _ = node;
        std::future::pending().await
    }

    /// How many brokers may be standbys, which run but do not listen for clients.
    fn standbys(&self) -> usize {
        0
    }

    /// Whether the brokers must survive a full disk. A broker that exits instead, as Apache Kafka
    /// does, is restarted when there is space again.
    fn outlives_full_disk(&self) -> bool {
        true
    }

    /// Whether the runtime notices every exit of a broker by itself, so that starting one that is
    /// down hides nothing.
    fn watches_exits(&self) -> bool {
        false
    }

    /// Whether a broker that was found down has exited by design, and is being started again.
    async fn is_being_restarted(&self, node: NodeId) -> bool {
        let _ = node;
        false
    }

    /// Returns a health check request (`GET /healthz`) and the listener to send it to. It
    /// distinguishes a running broker from a paused one, whose kernel still accepts connections.
    fn question(&self) -> (Listener, String);

    /// Returns the source addresses of client connections, as a node sees them.
    fn client_addresses(&self) -> Vec<Ipv4Addr>;

    /// Returns the firewall that cuts links, if no agent does.
    fn firewall(&self) -> Option<&dyn Firewall> {
        None
    }

    /// Runs one command of the agent inside a node's network namespace. A runtime that has
    /// the agent's program passes it [`AgentCommand::arguments`].
    async fn agent(&self, node: NodeId, command: &AgentCommand)
    -> Result<AgentReply, ClusterError>;

    /// Connects from the clients' side without sending anything. Returns the time to connect, or
    /// `None` if there was no connection within `limit`.
    async fn reach(
        &self,
        node: NodeId,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError>;

    /// Sends SIGKILL to the broker and waits until the process is gone. Its address, data and
    /// network namespace, including the rules, are kept.
    async fn kill(&self, node: NodeId) -> Result<(), ClusterError>;

    /// Sends SIGTERM to the broker and waits up to `grace` for it to exit, then kills it.
    async fn stop(&self, node: NodeId, grace: Duration) -> Result<(), ClusterError>;

    /// Starts the broker on its existing data. Returns when the process exists.
    async fn start(&self, node: NodeId) -> Result<(), ClusterError>;

    /// Freezes the broker's process.
    async fn pause(&self, node: NodeId) -> Result<(), ClusterError>;

    /// Unfreezes the broker's process.
    async fn resume(&self, node: NodeId) -> Result<(), ClusterError>;

    /// Sends a command to a node's fault-injecting disk.
    async fn disk(&self, node: NodeId, command: DiskOrder) -> Result<(), ClusterError> {
        let why = "this cluster does not support disk faults";
        Err(ClusterError::refused(format!("{command:?}"), node, why))
    }

    /// Gives a stopped broker an empty data directory, and returns the bytes that the old one held.
    async fn replace_disk(&self, node: NodeId) -> Result<u64, ClusterError> {
        let why = "the harness does not own this cluster's data";
        Err(ClusterError::refused("replacing the disk", node, why))
    }

    /// Returns the counters of a node's disk, or `None` if it keeps none.
    async fn disk_report(&self, node: NodeId) -> Result<Option<DiskReport>, ClusterError> {
        let _ = node;
        Ok(None)
    }

    /// Asks a node's fault-injecting disk how it was used. Returns `None` if it cannot tell.
    async fn disk_usage(
        &self,
        node: NodeId,
        request: UsageRequest,
    ) -> Result<Option<DiskUsage>, ClusterError> {
        let _ = (node, request);
        Ok(None)
    }

    /// Sends a request about its points to a node's fault-injecting disk.
    async fn disk_points(
        &self,
        node: NodeId,
        request: &PointRequest,
    ) -> Result<PointReport, ClusterError> {
        let _ = request;
        let what = "watching the points of the disk";
        let why = "this cluster's disks do not show them";
        Err(ClusterError::refused(what, node, why))
    }

    /// Sends a request about the points of a node's HTTP requests to the proxies of the services.
    /// They see only the connections that a fault has diverted to them.
    async fn http_points(
        &self,
        node: NodeId,
        request: &PointRequest,
    ) -> Result<PointReport, ClusterError> {
        let points = HttpPoints::new(self.address(node)?, request.clone());
        let points = AgentCommand::HttpPoints(points);
        let mut sum = PointReport::default();
        for service in self.services() {
            if !service.is_drawn || service.port.is_none() {
                continue;
            }
            let reply = self.agent(service.node, &points).await?;
            let what = "watching the points of HTTP requests";
            let refused = |why| ClusterError::refused(what, service.node, why);
            sum.add(reply.report().map_err(refused)?);
        }
        Ok(sum)
    }

    /// Returns the followers' fetches that the proxy of a node has seen. It sees only the
    /// connections that a fault has diverted to it.
    async fn fetches(
        &self,
        node: NodeId,
        request: &Fetches,
    ) -> Result<Vec<FollowerFetches>, ClusterError> {
        let request = AgentCommand::Fetches(request.clone());
        let reply = self.agent(node, &request).await?;
        Ok(reply.report().unwrap_or_default())
    }

    /// Sends a command to the Kafka proxy in front of a node, and returns its active faults.
    async fn wire(
        &self,
        node: NodeId,
        command: &WireCommand,
    ) -> Result<Vec<WireStatus>, ClusterError> {
        let _ = command;
        let why = "its clients use no proxy";
        Err(ClusterError::refused("a request fault", node, why))
    }

    /// Skews the wall clock of a node's broker, also across restarts. [`Skew::NONE`] resets it.
    async fn set_clock(&self, node: NodeId, skew: Skew) -> Result<(), ClusterError> {
        let _ = skew;
        let why = "the clocks of this cluster cannot be changed";
        Err(ClusterError::refused("setting the clock", node, why))
    }

    /// Reads the wall clock of a node's broker.
    async fn read_clock(&self, node: NodeId) -> Result<ClockReading, ClusterError> {
        let why = "the clocks of this cluster cannot be read";
        Err(ClusterError::refused("reading the clock", node, why))
    }

    /// Makes a change with the operator's commands. It has its own timeout.
    async fn change(&self, change: ClusterChange) -> Result<(), ClusterError> {
        Err(ClusterError::Refused {
            what: format!("`{}`", change.name()),
            node: self.nodes().first().copied().unwrap_or(NodeId(0)),
            why: "this cluster has no command for it".to_owned(),
        })
    }

    /// Reads the kernel's counters of the broker or the service that listens on a port of a node. A
    /// runtime that has no way to do so returns `None`, and only the agent's own measurements then
    /// show a pressure.
    async fn process_counters(
        &self,
        node: NodeId,
        port: u16,
    ) -> Result<Option<ProcessCounters>, ClusterError> {
        let _ = (node, port);
        Ok(None)
    }

    /// Returns a text that tells the release of a running broker from every other, or `None` if
    /// the runtime has no way to find out. It may hold secrets, so it is only compared.
    async fn running_release(&self, node: NodeId) -> Result<Option<String>, ClusterError> {
        let _ = node;
        Ok(None)
    }

    /// Returns a future that completes when the broker's metadata next changes, or the broker ends.
    /// Only a simulation can see that. Chains poll a broker that has no such future.
    fn next_metadata_change(&self, node: NodeId) -> Option<BoxFuture<'static, ()>> {
        let _ = node;
        None
    }

    /// Measures the state of the broker's process.
    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError>;
}
