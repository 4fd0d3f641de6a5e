//! The proxy's listeners, to which clients connect instead of to the brokers.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use crate::security::Connector;
use broker_rules::controller::image::Endpoint;
use broker_runtime::net::{TcpListener, TcpStream};
use broker_runtime::sim::net::SimListener;
use broker_runtime::sim::process::{machine, on_machine};
use broker_runtime::sim::world;
use harness_base::threads::lock;
use nemesis_core::wire::{WireCommand, WireStatus};
use nemesis_core::{ClusterError, NodeId};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use super::frame::Frames;
use super::holds::Route;
use super::odd::Odd;
use super::pump::{AddressRewriter, Pump, reset};
use super::tap::Tap;
use super::upstream::Upstream;
use super::{Rewriter, Wire, owner};

/// Backoff after a failed accept (usually for lack of file descriptors).
const PAUSE: Duration = Duration::from_millis(100);

/// The proxy for one broker. Dropping it closes the listener and all its connections.
pub struct KafkaProxy {
    /// The address that clients connect to.
    pub address: SocketAddr,
    /// The faults applied to its traffic.
    pub wire: Arc<Wire>,
    behind: Arc<Mutex<(String, u16)>>,
    serving: AbortHandle,
}

impl KafkaProxy {
    /// Opens a loopback proxy for a broker's listener.
    pub(super) fn with(behind: (String, u16), context: ProxyContext) -> io::Result<Self> {
        if context.connector.is_some() {
            owner::check_supported()?;
        }
        let listener = listen()?;
        let address = listener.local_addr()?;
        let wire = context.wire.clone();
        let behind = Arc::new(Mutex::new(behind));
        let current = behind.clone();
        let destination = move |_: &TcpStream| {
            let (host, port) = lock(&current).clone();
            Some(Endpoint { host, port })
        };
        let serving = tokio::spawn(serve(listener, address, destination, context));
        Ok(Self {
            address,
            wire,
            behind,
            serving: serving.abort_handle(),
        })
    }

    /// Opens a proxy that gives the broker a gross defect. The broker has to advertise the proxy.
    pub fn failing(behind: SocketAddr, rewriter: impl Rewriter + 'static) -> io::Result<Self> {
        let context = ProxyContext {
            rewriter: Some(Arc::new(rewriter)),
            ..ProxyContext::default()
        };
        Self::with((behind.ip().to_string(), behind.port()), context)
    }

    /// Changes the broker's address, for new connections.
    pub(crate) fn moves_to(&self, behind: (String, u16)) {
        *lock(&self.behind) = behind;
    }
}

impl Drop for KafkaProxy {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// Binds a loopback port, or a port on the simulated clients' host.
pub(super) fn listen() -> io::Result<TcpListener> {
    if let Some(world) = world::current() {
        return SimListener::bind(&world, 0).map(TcpListener::Simulated);
    }
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    listener.set_nonblocking(true)?;
    tokio::net::TcpListener::from_std(listener).map(TcpListener::Kernel)
}

/// What all connections of one proxy share.
#[derive(Clone, Default)]
pub(super) struct ProxyContext {
    pub wire: Arc<Wire>,
    pub addresses: Option<Weak<dyn AddressRewriter>>,
    pub odd: Option<Arc<Odd>>,
    pub rewriter: Option<Arc<dyn Rewriter>>,
    pub connector: Option<Arc<Connector>>,
    /// Its requests do not go into the run's log of requests.
    pub is_unlogged: bool,
}

/// Forwards each connection to its `destination`, or closes it if it has none.
pub(super) async fn serve(
    listener: TcpListener,
    here: SocketAddr,
    destination: impl Fn(&TcpStream) -> Option<Endpoint>,
    context: ProxyContext,
) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        match listener.accept().await {
            Ok((client, from)) => {
                let Some(behind) = destination(&client) else {
                    continue;
                };
                let context = context.clone();
                let carry = async move { context.carry(client, (from, here), behind).await };
                // A new task does not inherit its simulated machine.
                connections.spawn(on_machine(machine(), carry));
            }
            Err(error) => {
                tracing::debug!("accepting a client: {error}");
                sleep(PAUSE).await;
            }
        }
    }
}

impl ProxyContext {
    async fn carry(
        &self,
        client: TcpStream,
        (from, here): (SocketAddr, SocketAddr),
        behind: Endpoint,
    ) {
        // An error means that the client is already gone, which the next read shows.
        let _ = broker_runtime::net::tune(&client);
        let (from_client, to_client) = client.into_split();
        let mut requests = Frames::of(from_client);
        let connector = self.connector.as_deref();
        let opening = async {
            // Any client that gets through acts with the user's credentials.
            if connector.is_some() && !owner::is_this_user(from, here).await {
                tracing::debug!(
                    "{here}: rejected {from}, which has disconnected or belongs to another user"
                );
                return None;
            }
            Upstream::open(&behind, connector).await
        };
        let broker = tokio::select! {
            biased;
            // Logins for clients that have given up would starve the others on a busy broker.
            () = requests.hung_up(), if connector.is_some() => None,
            broker = opening => broker,
        };
        let Some(mut broker) = broker else {
            reset(to_client);
            return;
        };
        if let Some(odd) = &self.odd {
            broker = odd.upstream(here.port(), broker, self.connector.clone());
        }
        let addresses = self.addresses.as_ref().and_then(Weak::upgrade);
        let route = Route {
            sender: from.ip(),
            port: behind.port,
        };
        // The requests between brokers are too many to be logged.
        let is_logged = !self.is_unlogged && !self.wire.between_brokers;
        let tap = Tap::to(is_logged.then(|| format!("{}:{}", behind.host, behind.port)));
        let (odd, rewriter) = (self.odd.as_deref(), self.rewriter.as_deref());
        let pump = Pump::new(&self.wire, route, addresses.as_deref(), odd, rewriter, tap);
        self.wire.state().senders.insert(from);
        pump.run(requests, to_client, broker).await;
        self.wire.state().senders.remove(&from);
    }
}

/// A proxy for each broker of a cluster that the harness started.
pub struct KafkaProxies {
    proxies: BTreeMap<NodeId, (KafkaProxy, SocketAddr)>,
    odd: Option<Arc<Odd>>,
    connector: Option<Arc<Connector>>,
}

impl KafkaProxies {
    /// An empty set, whose proxies will apply `odd`.
    pub fn of(odd: Option<Arc<Odd>>) -> Self {
        let proxies = BTreeMap::new();
        Self {
            proxies,
            odd,
            connector: None,
        }
    }

    /// For brokers that require TLS or SASL, which the proxies handle for the clients.
    pub fn secured(self, connector: Option<Arc<Connector>>) -> Self {
        Self { connector, ..self }
    }

    /// Opens a proxy for a node's client listener, and returns its address.
    pub fn open(&mut self, node: NodeId, behind: SocketAddr) -> io::Result<SocketAddr> {
        let host = behind.ip().to_string();
        // The broker advertises the proxy itself, so no address needs rewriting.
        let context = ProxyContext {
            odd: self.odd.clone(),
            connector: self.connector.clone(),
            ..ProxyContext::default()
        };
        let port = behind.port();
        let proxy = KafkaProxy::with((host.clone(), port), context)?;
        let address = proxy.address;
        if let Some(odd) = &self.odd {
            odd.add_broker(address.port(), Endpoint { host, port });
        }
        self.proxies.insert(node, (proxy, behind));
        Ok(address)
    }

    /// The broker's own address, if the node has a proxy.
    pub fn behind(&self, node: NodeId) -> Option<SocketAddr> {
        self.proxies.get(&node).map(|(_, behind)| *behind)
    }

    /// See [`nemesis_core::Cluster::wire`]. Fails if the cluster was started without proxies.
    pub fn obey(&self, node: NodeId, order: &WireCommand) -> Result<Vec<WireStatus>, ClusterError> {
        match self.proxies.get(&node) {
            Some((proxy, _)) => Ok(proxy.wire.obey(order)),
            None => Err(ClusterError::Refused {
                what: "a request fault".to_owned(),
                node,
                why: "its clients use no proxy".to_owned(),
            }),
        }
    }

    pub fn close(&mut self) {
        self.proxies.clear();
    }
}
