//! An external cluster without a driver. The nemesis can fault its clients and, if they go through
//! the Kafka proxy, their requests.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use harness_kafka::kafka::Brokers;
use harness_kafka::wire::Addresses;
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::wire::{WireCommand, WireStatus};
use nemesis_core::{Cluster, ClusterError, Listener, NodeId, NodeState, Ports};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::refused;

/// The brokers may be far away, so a connect gets at least this long.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// By default it has no proxy, and so no node that a fault could act on.
#[derive(Default)]
pub struct Driverless {
    proxied: Option<Proxied>,
}

struct Proxied {
    brokers: Arc<Brokers>,
    proxies: Arc<Addresses>,
}

impl Driverless {
    /// A cluster whose clients go through the Kafka proxy.
    pub fn proxied(brokers: Arc<Brokers>, proxies: Arc<Addresses>) -> Self {
        let proxied = Some(Proxied { brokers, proxies });
        Self { proxied }
    }

    fn proxied_for(&self, node: NodeId) -> Result<&Proxied, ClusterError> {
        self.proxied.as_ref().ok_or(ClusterError::NoSuchNode(node))
    }
}

fn needs_driver<T>(what: &str, node: NodeId) -> Result<T, ClusterError> {
    Err(refused(what, node, "it needs --driver or --compose"))
}

#[async_trait]
impl Cluster for Driverless {
    fn nodes(&self) -> Vec<NodeId> {
        let ids = self.proxied.iter().flat_map(|it| it.brokers.ids());
        ids.filter_map(|id| id.try_into().ok().map(NodeId))
            .collect()
    }

    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError> {
        needs_driver("finding the address", node)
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
        needs_driver("running the agent", node)
    }

    async fn reach(
        &self,
        node: NodeId,
        _: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        let is_node = |(id, _): &(i32, &str)| u32::try_from(*id) == Ok(node.0);
        let found = self.proxied_for(node)?.brokers.addresses().find(is_node);
        let (_, address) = found.ok_or(ClusterError::NoSuchNode(node))?;
        let began = Instant::now();
        let limit = limit.max(CONNECT_TIMEOUT);
        let connected = timeout(limit, TcpStream::connect(address)).await;
        Ok(matches!(connected, Ok(Ok(_))).then(|| began.elapsed()))
    }

    async fn wire(
        &self,
        node: NodeId,
        order: &WireCommand,
    ) -> Result<Vec<WireStatus>, ClusterError> {
        self.proxied_for(node)?.proxies.obey(node, order).await
    }

    async fn kill(&self, node: NodeId) -> Result<(), ClusterError> {
        needs_driver("`kill`", node)
    }

    async fn stop(&self, node: NodeId, _: Duration) -> Result<(), ClusterError> {
        needs_driver("`stop`", node)
    }

    async fn start(&self, node: NodeId) -> Result<(), ClusterError> {
        needs_driver("`start`", node)
    }

    async fn pause(&self, node: NodeId) -> Result<(), ClusterError> {
        needs_driver("`pause`", node)
    }

    async fn resume(&self, node: NodeId) -> Result<(), ClusterError> {
        needs_driver("`resume`", node)
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        needs_driver("reading the process state", node)
    }
}
