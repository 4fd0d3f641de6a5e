//! Rewrites broker addresses in the responses of an external cluster, or clients would bypass the
//! proxy. Each broker that a response names gets a proxy, whose address replaces the broker's.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use crate::security::Connector;
use async_trait::async_trait;
use bytes::Bytes;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsResponse, BrokerId, DescribeClusterResponse, FetchResponse,
    FindCoordinatorResponse, MetadataResponse, ProduceResponse,
};
use kafka_protocol::protocol::{Message, StrBytes, VersionRange};
use nemesis_core::wire::{WireCommand, WireStatus};
use nemesis_core::{ClusterError, NodeId};
use tokio::sync::Mutex;

use super::frame::RequestHead;
use super::proxy::{KafkaProxy, ProxyContext};
use super::pump::AddressRewriter;
use super::shapes::{Shaped, decode, decode_response, encode};

/// APIs whose responses name brokers, with the versions that can be decoded. Other versions are not
/// advertised to clients, so that no broker address slips through.
const NAMING: [(ApiKey, VersionRange); 5] = [
    (ApiKey::Produce, ProduceResponse::VERSIONS),
    (ApiKey::Fetch, FetchResponse::VERSIONS),
    (ApiKey::Metadata, MetadataResponse::VERSIONS),
    (ApiKey::FindCoordinator, FindCoordinatorResponse::VERSIONS),
    (ApiKey::DescribeCluster, DescribeClusterResponse::VERSIONS),
];
/// The APIs of share groups, whose responses name brokers and cannot be decoded.
const UNOFFERED: [i16; 2] = [78, 79];
/// More than any real cluster has: such broker ids are bogus.
const PROXIES_MAX: usize = 1_000;

/// A broker's id, host and port in a response.
type Named<'a> = (BrokerId, &'a mut StrBytes, &'a mut i32);

/// The proxies of an external cluster, by broker id.
pub struct Addresses {
    proxies: Mutex<BTreeMap<i32, KafkaProxy>>,
    me: Weak<Addresses>,
    /// The proxies of the bootstrap addresses.
    first: Mutex<Vec<KafkaProxy>>,
    connector: Option<Arc<Connector>>,
    /// By address, the nodes whose brokers may have other ids.
    nodes: BTreeMap<String, i32>,
    gateway: Option<Arc<dyn Gateway>>,
}

/// A host through which clients on another network reach the proxies, at the same ports.
pub trait Gateway: Send + Sync {
    fn host(&self) -> &str;

    /// Makes the port of a proxy reachable. It may be so already.
    fn forward(&self, port: u16);
}

impl KafkaProxy {
    /// Opens a loopback proxy for a broker's listener. `addresses` rewrites the broker addresses in
    /// responses.
    pub fn open(behind: (String, u16), addresses: Weak<Addresses>) -> std::io::Result<Self> {
        let all = addresses.upgrade();
        let context = ProxyContext {
            is_unlogged: all.as_ref().is_some_and(|all| all.gateway.is_some()),
            connector: all.and_then(|all| all.connector.clone()),
            addresses: Some(addresses),
            ..ProxyContext::default()
        };
        Self::with(behind, context)
    }
}

#[async_trait]
impl AddressRewriter for Addresses {
    async fn rename(&self, head: RequestHead, response: Bytes) -> Bytes {
        self.ours(head, response).await
    }
}

impl Addresses {
    pub fn new() -> Arc<Self> {
        Self::secured(None)
    }

    /// For brokers that require TLS or SASL, which the proxies handle for the clients.
    pub fn secured(connector: Option<Arc<Connector>>) -> Arc<Self> {
        Self::of_nodes(connector, BTreeMap::new())
    }

    /// The same for brokers that are known by their addresses.
    pub fn of_nodes(connector: Option<Arc<Connector>>, nodes: BTreeMap<String, i32>) -> Arc<Self> {
        Self::of(connector, nodes, None)
    }

    /// For clients behind a gateway. These proxies stand in front of those that inject faults and
    /// log requests, and do neither.
    pub fn through(gateway: Arc<dyn Gateway>) -> Arc<Self> {
        Self::of(None, BTreeMap::new(), Some(gateway))
    }

    fn of(
        connector: Option<Arc<Connector>>,
        nodes: BTreeMap<String, i32>,
        gateway: Option<Arc<dyn Gateway>>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|me| Self {
            nodes,
            gateway,
            connector,
            proxies: Mutex::default(),
            me: me.clone(),
            first: Mutex::default(),
        })
    }

    /// Opens a proxy for each address in `bootstrap.servers`, and returns theirs in the same form.
    pub async fn begin(&self, bootstrap: &str) -> std::io::Result<String> {
        let mut ours = Vec::new();
        for address in bootstrap
            .split(',')
            .map(str::trim)
            .filter(|it| !it.is_empty())
        {
            let behind = address.rsplit_once(':').and_then(|(host, port)| {
                let host = host.trim_start_matches('[').trim_end_matches(']');
                Some((host.to_owned(), port.parse().ok()?))
            });
            let wrong = || std::io::Error::other(format!("`{address}` is not HOST:PORT"));
            let (host, port): (String, u16) = behind.ok_or_else(wrong)?;
            // A known node's faults must reach its bootstrap connections too.
            if let Some(&id) = self.nodes.get(address)
                && let Some(proxy) = self.proxy_of(id, &host, port.into()).await
            {
                ours.push(self.advertised(proxy));
                continue;
            }
            let proxy = KafkaProxy::open((host, port), self.me.clone())?;
            ours.push(self.advertised(proxy.address));
            self.first.lock().await.push(proxy);
        }
        Ok(ours.join(","))
    }

    /// See [`nemesis_core::Cluster::wire`]; node ids are broker ids. Fails until the bootstrap
    /// addresses or a response have named that broker.
    pub async fn obey(
        &self,
        node: NodeId,
        order: &WireCommand,
    ) -> Result<Vec<WireStatus>, ClusterError> {
        let proxies = self.proxies.lock().await;
        let id = i32::try_from(node.0).unwrap_or(-1);
        let proxy = proxies.get(&id).ok_or(ClusterError::NoSuchNode(node))?;
        Ok(proxy.wire.obey(order))
    }

    fn advertised(&self, proxy: SocketAddr) -> String {
        format!("{}:{}", self.advertised_host(proxy), proxy.port())
    }

    /// The host at which clients reach a proxy from now on.
    fn advertised_host(&self, proxy: SocketAddr) -> String {
        let Some(gateway) = &self.gateway else {
            return proxy.ip().to_string();
        };
        gateway.forward(proxy.port());
        gateway.host().to_owned()
    }

    /// The address of that broker's proxy, which is opened on first use.
    async fn proxy_of(&self, id: i32, host: &str, port: i32) -> Option<SocketAddr> {
        let behind = (host.to_owned(), u16::try_from(port).ok()?);
        let id = self
            .nodes
            .get(&format!("{host}:{port}"))
            .copied()
            .unwrap_or(id);
        let mut proxies = self.proxies.lock().await;
        if let Some(proxy) = proxies.get(&id) {
            proxy.moves_to(behind);
            return Some(proxy.address);
        }
        if proxies.len() >= PROXIES_MAX {
            return None;
        }
        let proxy = KafkaProxy::open(behind, self.me.clone()).ok()?;
        let address = proxy.address;
        proxies.insert(id, proxy);
        Some(address)
    }

    /// Replaces broker addresses in a response with those of their proxies.
    pub async fn ours(&self, head: RequestHead, response: Bytes) -> Bytes {
        let changed = match head.api() {
            Some(ApiKey::ApiVersions) => offered(head, &response),
            Some(ApiKey::Metadata) => self.renamed::<MetadataResponse>(head, &response).await,
            Some(ApiKey::DescribeCluster) => {
                self.renamed::<DescribeClusterResponse>(head, &response)
                    .await
            }
            Some(ApiKey::FindCoordinator) => {
                self.renamed::<FindCoordinatorResponse>(head, &response)
                    .await
            }
            Some(ApiKey::Produce) => self.renamed::<ProduceResponse>(head, &response).await,
            Some(ApiKey::Fetch) => self.renamed::<FetchResponse>(head, &response).await,
            _ => None,
        };
        changed.unwrap_or(response)
    }

    /// `None` if the response names no broker, or cannot be decoded.
    async fn renamed<M: HasBrokers>(&self, head: RequestHead, response: &Bytes) -> Option<Bytes> {
        let (header, mut message) = decode_response::<M>(head, response)?;
        let mut some = false;
        for (id, host, port) in message.named() {
            // An absent broker has no address.
            if host.is_empty() || id.0 < 0 {
                continue;
            }
            let proxy = self.proxy_of(id.0, host, *port).await?;
            *host = StrBytes::from_string(self.advertised_host(proxy));
            *port = proxy.port().into();
            some = true;
        }
        some.then(|| encode(head.version, header, &message))?
    }
}

trait HasBrokers: Shaped {
    fn named(&mut self) -> Vec<Named<'_>>;
}

/// Implements [`HasBrokers`] for a response with one list of brokers.
macro_rules! lists_brokers {
    ($response:ty, $list:ident, $id:ident) => {
        impl HasBrokers for $response {
            fn named(&mut self) -> Vec<Named<'_>> {
                let all = self.$list.iter_mut();
                all.map(|b| (b.$id, &mut b.host, &mut b.port)).collect()
            }
        }
    };
}
lists_brokers!(MetadataResponse, brokers, node_id);
lists_brokers!(DescribeClusterResponse, brokers, broker_id);
lists_brokers!(ProduceResponse, node_endpoints, node_id);
lists_brokers!(FetchResponse, node_endpoints, node_id);

impl HasBrokers for FindCoordinatorResponse {
    fn named(&mut self) -> Vec<Named<'_>> {
        let several = self.coordinators.iter_mut();
        let mut all: Vec<Named<'_>> = several
            .map(|c| (c.node_id, &mut c.host, &mut c.port))
            .collect();
        // Up to version 3 there is a single coordinator.
        all.push((self.node_id, &mut self.host, &mut self.port));
        all
    }
}

/// Caps the advertised versions of APIs whose responses name brokers at those that can be decoded.
fn offered(head: RequestHead, response: &Bytes) -> Option<Bytes> {
    let at = head.response_body_at(response)?;
    let body = response.slice(at..);
    // A broker responds to an unknown version with version 0.
    let info: Option<ApiVersionsResponse> = decode(head.version, &body);
    let (version, mut message) = match info {
        Some(message) => (head.version, message),
        None => (0, decode(0, &body)?),
    };
    message
        .api_keys
        .retain(|api| !UNOFFERED.contains(&api.api_key));
    for (key, known) in NAMING {
        let apis = message.api_keys.iter_mut();
        for api in apis.filter(|api| api.api_key == key as i16) {
            api.max_version = api.max_version.min(known.max);
        }
    }
    encode(version, &response[..at], &message)
}

#[cfg(test)]
#[path = "address_test.rs"]
mod tests;
