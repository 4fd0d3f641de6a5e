//! The Kafka proxies between the clients and a cluster.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use harness_kafka::wire::{Addresses, KafkaProxies};
use nemesis_core::{ClusterError, NodeId, WireCommand, WireStatus};

use super::layout::Layout;
use super::plan::Node;
use super::{RuntimeError, refused};

pub enum ClientProxies {
    /// Each broker advertises its proxy. A run that needs no proxy has none.
    Advertised(KafkaProxies),
    /// Brokers advertise their own addresses, which the proxies replace in responses.
    Rewriting {
        addresses: Arc<Addresses>,
        bootstrap: String,
    },
    /// Like `Rewriting`, for an external cluster. Any proxies are opened once it responds.
    External {
        addresses: OnceLock<Arc<Addresses>>,
        /// The brokers themselves, by the names that they advertise.
        bootstrap: String,
    },
}

impl Default for ClientProxies {
    fn default() -> Self {
        Self::Advertised(KafkaProxies::of(None))
    }
}

impl ClientProxies {
    /// Opens the proxies that the run needs. An advertised one becomes its node's client address.
    pub async fn open(layout: &Layout, nodes: &mut [Node]) -> Result<Self, RuntimeError> {
        let (spec, what) = (&layout.spec, "opening a Kafka proxy for clients");
        if !spec.wire {
            return Ok(Self::default());
        }
        // Oddities need brokers that advertise the proxy, and so do published ports.
        let can_rewrite = spec.odd.is_none() && nodes.iter().all(|it| it.client.ip() == it.ip);
        let prefers_rewriting = can_rewrite && layout.may_use_advertised_address();
        if !layout.advertises_own_address() && !prefers_rewriting {
            let mut proxies = KafkaProxies::of(spec.odd.clone()).secured(spec.connector.clone());
            for node in nodes.iter_mut().filter(|node| layout.is_broker(node.id)) {
                let opened = proxies.open(node.id, node.client);
                node.client = opened.map_err(RuntimeError::at(what))?;
            }
            return Ok(Self::Advertised(proxies));
        }
        if spec.odd.is_some() {
            let why = "--odd needs brokers that advertise `{{ advertised }}`, and that have \
                       separate client and replication ports";
            return Err(RuntimeError::failed(what, why));
        }
        let own = Self::default().bootstrap(layout, nodes);
        let by_address = nodes
            .iter()
            .map(|it| (it.client.to_string(), it.id.0.cast_signed()));
        let addresses = Addresses::of_nodes(spec.connector.clone(), by_address.collect());
        let bootstrap = addresses.begin(&own).await;
        Ok(Self::Rewriting {
            bootstrap: bootstrap.map_err(RuntimeError::at(what))?,
            addresses,
        })
    }

    /// The clients' `bootstrap.servers`.
    pub fn bootstrap(&self, layout: &Layout, nodes: &[Node]) -> String {
        if let Self::Rewriting { bootstrap, .. } | Self::External { bootstrap, .. } = self {
            return bootstrap.clone();
        }
        let mut addresses = layout.proxies_in_front(nodes);
        if addresses.is_empty() {
            let brokers = nodes.iter().filter(|it| layout.brokers().contains(&it.id));
            addresses.extend(brokers.map(|it| it.client));
        }
        Vec::from_iter(addresses.iter().map(SocketAddr::to_string)).join(",")
    }

    /// A node's client listener, without a proxy.
    pub fn bypass(&self, node: &Node) -> SocketAddr {
        match self {
            Self::Advertised(proxies) => proxies.behind(node.id).unwrap_or(node.client),
            Self::Rewriting { .. } | Self::External { .. } => node.client,
        }
    }

    /// See [`nemesis_core::Cluster::wire`].
    pub async fn obey(
        &self,
        node: NodeId,
        command: &WireCommand,
    ) -> Result<Vec<WireStatus>, ClusterError> {
        match self {
            Self::Advertised(proxies) => proxies.obey(node, command),
            Self::Rewriting { addresses, .. } => addresses.obey(node, command).await,
            Self::External { addresses, .. } => match addresses.get() {
                Some(addresses) => addresses.obey(node, command).await,
                None => Err(refused("a request fault", node, "its clients use no proxy")),
            },
        }
    }
}
