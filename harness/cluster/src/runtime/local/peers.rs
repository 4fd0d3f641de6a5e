//! Request faults between plain processes: a Kafka proxy between a link and its broker.

use std::collections::btree_map::{BTreeMap, Entry};
use std::net::SocketAddr;
use std::sync::Mutex;

use harness_kafka::wire::peers::{PeerProxy, check_protocol};
use nemesis_core::NodeId;
use nemesis_core::agent::RuleStatus;
use nemesis_core::agent::fetches::FollowerFetches;
use nemesis_core::agent::intercept::Intercept;

use crate::runtime::lock;

/// The proxies by node and port. Each starts with its first fault.
#[derive(Default)]
pub struct PeerProxies(Mutex<BTreeMap<(NodeId, u16), PeerProxy>>);

impl PeerProxies {
    /// Activates a fault for the listener whose real address is `behind`.
    pub async fn begin(
        &self,
        node: NodeId,
        behind: SocketAddr,
        command: &Intercept,
    ) -> Result<(), String> {
        check_protocol(behind).await?;
        match lock(&self.0).entry((node, behind.port())) {
            Entry::Occupied(entry) => entry.get().begin(command),
            Entry::Vacant(entry) => {
                let proxy = PeerProxy::open(behind).map_err(|error| error.to_string())?;
                entry.insert(proxy).begin(command)
            }
        }
    }

    /// Ends one fault of a node, or all.
    pub fn end(&self, node: NodeId, tag: Option<&str>) {
        let proxies = lock(&self.0);
        let own = proxies.range((node, 0)..=(node, u16::MAX));
        own.for_each(|(_, proxy)| proxy.end(tag));
    }

    pub fn counters(&self, node: NodeId) -> Vec<RuleStatus> {
        let proxies = lock(&self.0);
        let own = proxies.range((node, 0)..=(node, u16::MAX));
        own.flat_map(|(_, proxy)| proxy.counters()).collect()
    }

    pub fn fetches(&self, node: NodeId, topics: &[String]) -> Vec<FollowerFetches> {
        let proxies = lock(&self.0);
        let own = proxies.range((node, 0)..=(node, u16::MAX));
        own.flat_map(|(_, proxy)| proxy.fetches(topics)).collect()
    }

    /// The address at which other brokers now reach a listener.
    pub fn route(&self, node: NodeId, behind: SocketAddr) -> SocketAddr {
        let proxies = lock(&self.0);
        let proxy = proxies.get(&(node, behind.port()));
        let active = proxy.filter(|proxy| !proxy.counters().is_empty());
        active.map_or(behind, PeerProxy::address)
    }
}
