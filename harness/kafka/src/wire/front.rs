//! Where clients come to in place of a broker's own listener.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use broker::meta::image::Endpoint;
use broker::net::{self, TcpListener, TcpStream};
use broker::sim::net::SimListener;
use broker::sim::world;
use harness_security::Connector;
use nemesis::wire::{WireOrder, WireStatus};
use nemesis::{ClusterError, NodeId};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use super::frame::Frames;
use super::gross::Gross;
use super::odd::Odd;
use super::pump::{Pump, Renaming, reset};
use super::upstream::Upstream;
use super::{Wire, owner};

/// After an accept that failed (no descriptors left, as a rule).
const PAUSE: Duration = Duration::from_millis(100);

/// The place of one broker; closed when dropped, with all its connections.
pub struct Front {
    /// Where clients come to.
    pub address: SocketAddr,
    /// What is done to what goes through.
    pub wire: Arc<Wire>,
    behind: Arc<Mutex<(String, u16)>>,
    serving: AbortHandle,
}

impl Front {
    /// Opens one in front of a broker's listener, on the loopback.
    pub(super) fn with(behind: (String, u16), between: Between) -> io::Result<Self> {
        if between.connector.is_some() {
            owner::can_be_told()?;
        }
        let listener = listen()?;
        let address = listener.local_addr()?;
        let wire = between.wire.clone();
        let behind = Arc::new(Mutex::new(behind));
        let serving = tokio::spawn(serve(listener, address, behind.clone(), between));
        Ok(Self {
            address,
            wire,
            behind,
            serving: serving.abort_handle(),
        })
    }

    /// Opens one that gives the broker behind it a gross defect. The broker has to advertise it.
    pub fn failing(behind: SocketAddr, gross: Gross) -> io::Result<Self> {
        let between = Between {
            gross: Some(Arc::new(gross)),
            ..Between::default()
        };
        Self::with((behind.ip().to_string(), behind.port()), between)
    }

    /// The broker has another address now.
    pub fn moves_to(&self, behind: (String, u16)) {
        *self.behind.lock().unwrap_or_else(PoisonError::into_inner) = behind;
    }
}

impl Drop for Front {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// A port of this machine, or of the one on which simulated clients are.
fn listen() -> io::Result<TcpListener> {
    if let Some(world) = world::current() {
        return SimListener::bind(&world, 0).map(TcpListener::Simulated);
    }
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    listener.set_nonblocking(true)?;
    tokio::net::TcpListener::from_std(listener).map(TcpListener::Kernel)
}

/// What stands between clients and a broker.
#[derive(Clone, Default)]
pub(super) struct Between {
    pub wire: Arc<Wire>,
    pub addresses: Option<Weak<dyn Renaming>>,
    pub odd: Option<Arc<Odd>>,
    pub gross: Option<Arc<Gross>>,
    pub connector: Option<Arc<Connector>>,
}

async fn serve(
    listener: TcpListener,
    here: SocketAddr,
    behind: Arc<Mutex<(String, u16)>>,
    between: Between,
) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        match listener.accept().await {
            Ok((client, from)) => {
                let behind = behind.lock().unwrap_or_else(PoisonError::into_inner);
                let (host, port) = behind.clone();
                let behind = Endpoint { host, port };
                let between = between.clone();
                connections.spawn(async move { between.carry(client, (from, here), behind).await });
            }
            Err(error) => {
                tracing::debug!("accepting a client: {error}");
                sleep(PAUSE).await;
            }
        }
    }
}

impl Between {
    async fn carry(
        &self,
        client: TcpStream,
        (from, here): (SocketAddr, SocketAddr),
        behind: Endpoint,
    ) {
        // An error means that the client is gone already, which shows.
        let _ = net::tune(&client);
        let (from_client, to_client) = client.into_split();
        let mut requests = Frames::of(from_client);
        let connector = self.connector.as_deref();
        let opening = async {
            // Whoever gets through acts with the user's credentials.
            if connector.is_some() && !owner::is_this_user(from, here).await {
                tracing::debug!("{here}: turned away {from}, which is gone or of another user");
                return None;
            }
            Upstream::open(&behind, connector).await
        };
        let broker = tokio::select! {
            biased;
            // Logins for clients that have given up would keep a busy broker from all others.
            () = requests.hung_up(), if connector.is_some() => None,
            broker = opening => broker,
        };
        let Some(broker) = broker else {
            reset(to_client);
            return;
        };
        let addresses = self.addresses.as_ref().and_then(Weak::upgrade);
        let pump = Pump::new(&self.wire, addresses.as_deref(), self.odd.as_deref());
        let pump = pump.failing(self.gross.as_deref());
        pump.run(requests, to_client, broker).await;
    }
}

/// A front for each broker of a cluster of ours.
pub struct Fronts {
    fronts: BTreeMap<NodeId, (Front, SocketAddr)>,
    /// How the brokers are odd, if they are.
    odd: Option<Arc<Odd>>,
    connector: Option<Arc<Connector>>,
}

impl Fronts {
    /// None yet, in front of brokers that are odd in this way.
    #[must_use]
    pub fn of(odd: Option<Arc<Odd>>) -> Self {
        let fronts = BTreeMap::new();
        Self {
            fronts,
            odd,
            connector: None,
        }
    }

    /// The same in front of brokers that want TLS or SASL, which the fronts speak for the clients.
    #[must_use]
    pub fn secured(self, connector: Option<Arc<Connector>>) -> Self {
        Self { connector, ..self }
    }

    /// Opens one in front of the client listener of a node, and says where it is.
    ///
    /// # Errors
    /// Where no port is left.
    pub fn open(&mut self, node: NodeId, behind: SocketAddr) -> io::Result<SocketAddr> {
        let host = behind.ip().to_string();
        // The broker advertises the front itself: nothing is to be put in its place.
        let between = Between {
            odd: self.odd.clone(),
            connector: self.connector.clone(),
            ..Between::default()
        };
        let front = Front::with((host, behind.port()), between)?;
        let address = front.address;
        self.fronts.insert(node, (front, behind));
        Ok(address)
    }

    /// The address behind the front of a node, if it has one.
    #[must_use]
    pub fn behind(&self, node: NodeId) -> Option<SocketAddr> {
        self.fronts.get(&node).map(|(_, behind)| *behind)
    }

    /// See [`nemesis::Cluster::wire`].
    ///
    /// # Errors
    /// Where the cluster was brought up without fronts.
    pub fn obey(&self, node: NodeId, order: &WireOrder) -> Result<Vec<WireStatus>, ClusterError> {
        match self.fronts.get(&node) {
            Some((front, _)) => Ok(front.wire.obey(order)),
            None => Err(ClusterError::Refused {
                what: "a fault of the wire".to_owned(),
                node,
                why: "nothing stands between it and its clients".to_owned(),
            }),
        }
    }

    /// Closes all.
    pub fn close(&mut self) {
        self.fronts.clear();
    }
}
