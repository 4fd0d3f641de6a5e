//! Stands in for an external cluster of which only the bootstrap addresses are known, so the
//! nemesis can fault only clients.

use std::net::Ipv4Addr;
use std::time::Duration;

use async_trait::async_trait;
use nemesis::agent::{AgentCommand, AgentReply};
use nemesis::{Cluster, ClusterError, Listener, NodeId, NodeState, Ports};

/// A cluster without any node.
pub struct NoCluster;

fn no_such_node<T>(node: NodeId) -> Result<T, ClusterError> {
    Err(ClusterError::NoSuchNode(node))
}

#[async_trait]
impl Cluster for NoCluster {
    fn nodes(&self) -> Vec<NodeId> {
        Vec::new()
    }

    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError> {
        no_such_node(node)
    }

    fn ports(&self) -> Ports {
        Ports::REFERENCE
    }

    fn question(&self) -> (Listener, String) {
        (Listener::Client, String::new())
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        Vec::new()
    }

    async fn agent(&self, node: NodeId, _: &AgentCommand) -> Result<AgentReply, ClusterError> {
        no_such_node(node)
    }

    async fn reach(
        &self,
        node: NodeId,
        _: Listener,
        _: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        no_such_node(node)
    }

    async fn kill(&self, node: NodeId) -> Result<(), ClusterError> {
        no_such_node(node)
    }

    async fn stop(&self, node: NodeId, _: Duration) -> Result<(), ClusterError> {
        no_such_node(node)
    }

    async fn start(&self, node: NodeId) -> Result<(), ClusterError> {
        no_such_node(node)
    }

    async fn pause(&self, node: NodeId) -> Result<(), ClusterError> {
        no_such_node(node)
    }

    async fn resume(&self, node: NodeId) -> Result<(), ClusterError> {
        no_such_node(node)
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        no_such_node(node)
    }
}
