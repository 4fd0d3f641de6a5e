//! What containers, processes and the drivers of external clusters do differently.
//! Each `NodeId` here is one of the cluster's.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use nemesis_core::agent::counters::ProcessCounters;
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::{
    ClockReading, ClusterChange, ClusterError, DiskOrder, Firewall, Listener, NodeId, NodeState,
    Skew,
};

use super::plan::Node;
use super::{RuntimeError, RuntimeKind, refused};
use crate::target_file::Task;

const NO_CLOCKS: &str = "only containers have clocks of their own";

/// [`Host::signal`] returns when it has had its effect.
#[derive(Clone, Copy)]
pub enum NodeSignal {
    Kill,
    /// SIGTERM, and SIGKILL after this time.
    Terminate(Duration),
    Pause,
    Resume,
}

/// What is about to happen to a node's disk.
#[derive(Clone, Copy)]
pub enum DiskFault {
    Order(DiskOrder),
    FailureAtPoint,
}

/// Starts, signals and enters the nodes of a [`HostedCluster`](super::hosted::HostedCluster).
/// It also provides their releases, clocks and data, and removes them.
#[async_trait]
pub trait Host: Send + Sync {
    const KIND: RuntimeKind;

    /// A node with its present addresses, where a restart may change them.
    fn locate(&self, node: &Node) -> Node {
        *node
    }

    /// Starts a stopped node on its data, and watches for its exit.
    async fn start_process(&self, node: NodeId) -> Result<(), ClusterError>;

    async fn signal(&self, node: NodeId, signal: NodeSignal) -> Result<(), ClusterError>;

    async fn process_state(&self, node: NodeId) -> Result<NodeState, ClusterError>;

    /// Whether a start would be the second one.
    async fn has_process(&self, node: NodeId) -> Result<bool, ClusterError> {
        Ok(!matches!(
            self.process_state(node).await?,
            NodeState::Stopped { .. }
        ))
    }

    /// See [`nemesis_core::Cluster::agent`].
    async fn run_agent(
        &self,
        node: NodeId,
        command: &AgentCommand,
    ) -> Result<AgentReply, ClusterError>;

    /// Runs a command of the target file in a node's network, with its files and environment.
    /// Returns its exit code, which is 0 if there is no such command, or `None` after `limit`.
    async fn run_task(
        &self,
        _node: NodeId,
        _task: Task,
        _limit: Duration,
    ) -> Result<Option<i64>, ClusterError> {
        Ok(Some(0))
    }

    /// See [`nemesis_core::Cluster::reach`].
    async fn connect(
        &self,
        node: &Node,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError>;

    /// Makes a stopped node's next start follow its current description.
    async fn recreate(&self, _node: NodeId) -> Result<(), ClusterError> {
        Ok(())
    }

    /// See [`nemesis_core::Cluster::change`].
    async fn apply_change(&self, change: ClusterChange) -> Result<(), ClusterError>;

    /// See [`nemesis_core::Cluster::until_outage_ends`].
    async fn outage_end(&self, _node: NodeId) {
        std::future::pending().await
    }

    /// Lets a platform that restarts nodes by itself prepare for a fault of a node's disk.
    async fn expect(&self, _node: NodeId, _fault: DiskFault) {}

    /// See [`nemesis_core::Cluster::firewall`].
    fn own_firewall(&self) -> Option<&dyn Firewall> {
        None
    }

    /// Describes each agent that is dead or frozen.
    async fn failed_agents(&self) -> Vec<String>;

    async fn counters(
        &self,
        node: NodeId,
        port: u16,
    ) -> Result<Option<ProcessCounters>, ClusterError>;

    /// See [`nemesis_core::Cluster::running_release`].
    async fn release(&self, node: NodeId) -> Result<Option<String>, ClusterError>;

    /// See [`nemesis_core::Cluster::set_clock`].
    async fn skew_clock(&self, node: NodeId, _skew: Skew) -> Result<(), ClusterError> {
        Err(refused("a clock fault", node, NO_CLOCKS))
    }

    /// See [`nemesis_core::Cluster::read_clock`].
    async fn query_clock(&self, node: NodeId) -> Result<ClockReading, ClusterError> {
        Err(refused("a clock fault", node, NO_CLOCKS))
    }

    /// As the brokers see them.
    fn addresses_of_clients(&self) -> Vec<Ipv4Addr>;

    /// Empties the data of a stopped node, and returns its size.
    async fn replace_data(&self, node: NodeId) -> Result<u64, ClusterError>;

    /// See [`super::Runtime::copy_data`].
    async fn copy_out(&self, node: NodeId, to: &Path) -> Result<(), ClusterError>;

    /// See [`super::Runtime::save_data`].
    async fn save_out(&self, _node: NodeId, _to: &Path) -> std::io::Result<()> {
        Ok(())
    }

    /// A node's data, if that is readable here, but on another mount than the run's folder.
    async fn volume_here(&self, _node: NodeId) -> Option<PathBuf> {
        None
    }

    /// See [`super::Runtime::detach`].
    async fn prepare_to_keep(&self) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// See [`super::Runtime::keep`].
    fn mark_as_kept(&self) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Ends all nodes, and removes their network.
    async fn remove_nodes(&self) -> Result<(), RuntimeError>;
}
