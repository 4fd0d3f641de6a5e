//! Rewrites broker addresses in the responses of an external cluster, or clients would bypass the
//! proxy. Each broker that a response names gets a proxy, whose address replaces the broker's.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use bytes::Bytes;
use harness_security::Connector;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsResponse, BrokerId, DescribeClusterResponse, FetchResponse,
    FindCoordinatorResponse, MetadataResponse, ProduceResponse,
};
use kafka_protocol::protocol::{Message, StrBytes, VersionRange};
use nemesis::wire::{WireOrder, WireStatus};
use nemesis::{ClusterError, NodeId};
use tokio::sync::Mutex;

use super::frame::Head;
use super::front::{Between, Front};
use super::odd::Odd;
use super::pump::Renaming;
use super::shapes::{Shaped, decode, encode};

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
const FRONTS_MAX: usize = 1_000;

/// A broker's id, host and port in a response.
type Named<'a> = (BrokerId, &'a mut StrBytes, &'a mut i32);

/// The proxies of an external cluster, by broker id.
pub struct Addresses {
    fronts: Mutex<BTreeMap<i32, Front>>,
    me: Weak<Addresses>,
    /// The proxies of the bootstrap addresses.
    first: Mutex<Vec<Front>>,
    connector: Option<Arc<Connector>>,
}

impl Front {
    /// Opens a loopback proxy for a broker's listener. `addresses` rewrites the broker addresses in
    /// responses, and `odd` applies oddities to them.
    pub fn open(
        behind: (String, u16),
        addresses: Weak<Addresses>,
        odd: Option<Arc<Odd>>,
    ) -> std::io::Result<Self> {
        let between = Between {
            wire: Arc::default(),
            connector: addresses.upgrade().and_then(|all| all.connector.clone()),
            addresses: Some(addresses),
            odd,
            gross: None,
        };
        Self::with(behind, between)
    }
}

#[async_trait]
impl Renaming for Addresses {
    async fn rename(&self, head: Head, answer: Bytes) -> Bytes {
        self.ours(head, answer).await
    }
}

impl Addresses {
    pub fn new() -> Arc<Self> {
        Self::secured(None)
    }

    /// For brokers that require TLS or SASL, which the proxies handle for the clients.
    pub fn secured(connector: Option<Arc<Connector>>) -> Arc<Self> {
        Arc::new_cyclic(|me| Self {
            connector,
            fronts: Mutex::default(),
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
            let wrong = || std::io::Error::other(format!("`{address}` is no HOST:PORT"));
            let front = Front::open(behind.ok_or_else(wrong)?, self.me.clone(), None)?;
            ours.push(front.address.to_string());
            self.first.lock().await.push(front);
        }
        Ok(ours.join(","))
    }

    /// See [`nemesis::Cluster::wire`]; node ids are broker ids. Fails until a response has named
    /// that broker.
    pub async fn obey(
        &self,
        node: NodeId,
        order: &WireOrder,
    ) -> Result<Vec<WireStatus>, ClusterError> {
        let fronts = self.fronts.lock().await;
        let id = i32::try_from(node.0).unwrap_or(-1);
        let front = fronts.get(&id).ok_or(ClusterError::NoSuchNode(node))?;
        Ok(front.wire.obey(order))
    }

    /// The address of that broker's proxy, which is opened on first use.
    async fn front_of(&self, id: i32, host: &str, port: i32) -> Option<SocketAddr> {
        let behind = (host.to_owned(), u16::try_from(port).ok()?);
        let mut fronts = self.fronts.lock().await;
        if let Some(front) = fronts.get(&id) {
            front.moves_to(behind);
            return Some(front.address);
        }
        if fronts.len() >= FRONTS_MAX {
            return None;
        }
        let front = Front::open(behind, self.me.clone(), None).ok()?;
        let address = front.address;
        fronts.insert(id, front);
        Some(address)
    }

    /// Replaces broker addresses in a response with those of their proxies.
    pub async fn ours(&self, head: Head, answer: Bytes) -> Bytes {
        let changed = match head.api() {
            Some(ApiKey::ApiVersions) => offered(head, &answer),
            Some(ApiKey::Metadata) => self.renamed::<MetadataResponse>(head, &answer).await,
            Some(ApiKey::DescribeCluster) => {
                self.renamed::<DescribeClusterResponse>(head, &answer).await
            }
            Some(ApiKey::FindCoordinator) => {
                self.renamed::<FindCoordinatorResponse>(head, &answer).await
            }
            Some(ApiKey::Produce) => self.renamed::<ProduceResponse>(head, &answer).await,
            Some(ApiKey::Fetch) => self.renamed::<FetchResponse>(head, &answer).await,
            _ => None,
        };
        changed.unwrap_or(answer)
    }

    /// `None` if the response names no broker, or cannot be decoded.
    async fn renamed<M: Naming>(&self, head: Head, answer: &Bytes) -> Option<Bytes> {
        let at = head.answer_head().filter(|at| *at <= answer.len())?;
        let mut message: M = decode(head.version, &answer.slice(at..))?;
        let mut some = false;
        for (id, host, port) in message.named() {
            // An absent broker has no address.
            if host.is_empty() || id.0 < 0 {
                continue;
            }
            let front = self.front_of(id.0, host, *port).await?;
            *host = StrBytes::from_string(front.ip().to_string());
            *port = front.port().into();
            some = true;
        }
        some.then(|| encode(head.version, &answer[..at], &message))?
    }
}

/// A response that contains broker addresses.
trait Naming: Shaped {
    fn named(&mut self) -> Vec<Named<'_>>;
}

impl Naming for MetadataResponse {
    fn named(&mut self) -> Vec<Named<'_>> {
        let brokers = self.brokers.iter_mut();
        brokers
            .map(|b| (b.node_id, &mut b.host, &mut b.port))
            .collect()
    }
}

impl Naming for DescribeClusterResponse {
    fn named(&mut self) -> Vec<Named<'_>> {
        let brokers = self.brokers.iter_mut();
        brokers
            .map(|b| (b.broker_id, &mut b.host, &mut b.port))
            .collect()
    }
}

impl Naming for FindCoordinatorResponse {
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

impl Naming for ProduceResponse {
    fn named(&mut self) -> Vec<Named<'_>> {
        let nodes = self.node_endpoints.iter_mut();
        nodes
            .map(|n| (n.node_id, &mut n.host, &mut n.port))
            .collect()
    }
}

impl Naming for FetchResponse {
    fn named(&mut self) -> Vec<Named<'_>> {
        let nodes = self.node_endpoints.iter_mut();
        nodes
            .map(|n| (n.node_id, &mut n.host, &mut n.port))
            .collect()
    }
}

/// Caps the advertised versions of APIs whose responses name brokers at those that can be decoded.
fn offered(head: Head, answer: &Bytes) -> Option<Bytes> {
    let at = head.answer_head().filter(|at| *at <= answer.len())?;
    let body = answer.slice(at..);
    // A broker responds to an unknown version with version 0.
    let asked: Option<ApiVersionsResponse> = decode(head.version, &body);
    let (version, mut message) = match asked {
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
    encode(version, &answer[..at], &message)
}

#[cfg(test)]
#[path = "address_test.rs"]
mod tests;
