//! The proxy for the requests that a broker receives from other brokers. It runs beside the broker:
//! in the node's agent, on a simulated machine, or behind the links of plain processes.

use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use broker_rules::controller::image::Endpoint;
use broker_runtime::net::{TcpListener, TcpStream};
use broker_runtime::sim::process::{machine, on_machine};
use nemesis_core::agent::RuleStatus;
use nemesis_core::agent::fetches::FollowerFetches;
use nemesis_core::agent::intercept::{HIT, Intercept, SEEN};
use nemesis_core::hold::Hold;
use nemesis_core::{WireCommand, WireStatus};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::Wire;
use super::proxy::{ProxyContext, listen, serve};

/// ApiVersions version 0, which every Kafka listener accepts, even before SASL.
const API_VERSIONS: &[u8] = b"\0\0\0\x0a\0\x12\0\0kafk\0\0";
const CORRELATION_ID: &[u8] = b"kafk";
const CHECK_WITHIN: Duration = Duration::from_secs(3);

/// The proxy of one broker. Dropping it closes the listener and all its connections.
pub struct PeerProxy {
    address: SocketAddr,
    /// Whether it forwards each connection to its original destination.
    serves_all_ports: bool,
    wire: Arc<Wire>,
    serving: AbortHandle,
}

impl PeerProxy {
    /// Opens a loopback proxy for a broker's listener.
    pub fn open(behind: SocketAddr) -> io::Result<Self> {
        Self::on(listen()?, Some(behind))
    }

    /// Forwards the connections of `listener` to `behind`, or else to their original destination.
    pub fn on(listener: TcpListener, behind: Option<SocketAddr>) -> io::Result<Self> {
        let address = listener.local_addr()?;
        let wire = Arc::new(Wire {
            between_brokers: true,
            ..Wire::default()
        });
        let context = ProxyContext {
            wire: wire.clone(),
            ..ProxyContext::default()
        };
        let destination = move |stream: &TcpStream| {
            let original = match stream {
                TcpStream::Kernel(stream) => stream.local_addr().ok(),
                TcpStream::Simulated(_) => None,
            };
            // A direct connection to the proxy would be forwarded in a circle.
            behind
                .or(original.filter(|to| *to != address))
                .map(endpoint)
        };
        let serving = on_machine(machine(), serve(listener, address, destination, context));
        Ok(Self {
            address,
            serves_all_ports: behind.is_none(),
            wire,
            serving: tokio::spawn(serving).abort_handle(),
        })
    }

    /// The address that it listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Activates the command's fault.
    pub fn begin(&self, command: &Intercept) -> Result<(), String> {
        if let Ok(hold) = serde_json::from_str::<Hold>(&command.fault) {
            let port = self.serves_all_ports.then_some(command.at.port());
            self.wire.state().holds.begin(&command.tag, hold, port);
            return Ok(());
        }
        let fault = serde_json::from_str(&command.fault);
        let fault = fault.map_err(|error| format!("not a request fault: {error}"))?;
        let tag = command.tag.clone();
        self.wire.obey(&WireCommand::Begin { tag, fault });
        Ok(())
    }

    /// Ends one fault, or all.
    pub fn end(&self, tag: Option<&str>) {
        for active in self.wire.obey(&WireCommand::Status) {
            if tag.is_none_or(|tag| tag == active.tag) {
                self.wire.obey(&WireCommand::End { tag: active.tag });
            }
        }
    }

    /// The senders of the connections that pass through it.
    pub fn senders(&self) -> Vec<SocketAddrV4> {
        let of_version_4 = |sender: &SocketAddr| match sender {
            SocketAddr::V4(sender) => Some(*sender),
            SocketAddr::V6(_) => None,
        };
        let state = self.wire.state();
        state.senders.iter().filter_map(of_version_4).collect()
    }

    /// The followers' fetches that it has seen in the topics with one of these names or ids.
    pub fn fetches(&self, topics: &[String]) -> Vec<FollowerFetches> {
        self.wire.state().fetch_positions.of_topics(topics)
    }

    /// The counters of the active faults, as an agent reports them.
    pub fn counters(&self) -> Vec<RuleStatus> {
        as_rules(self.wire.obey(&WireCommand::Status))
    }
}

pub(crate) fn as_rules(faults: Vec<WireStatus>) -> Vec<RuleStatus> {
    let counters = faults.into_iter().flat_map(|fault| {
        [(SEEN, fault.seen), (HIT, fault.hit)].map(|(what, packets)| RuleStatus {
            tag: fault.tag.clone(),
            what: what.to_owned(),
            packets,
            bytes: 0,
        })
    });
    counters.collect()
}

impl Drop for PeerProxy {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

fn endpoint(address: SocketAddr) -> Endpoint {
    Endpoint {
        host: address.ip().to_string(),
        port: address.port(),
    }
}

/// Checks that a listener speaks Kafka's protocol in plaintext, before any traffic is diverted.
pub async fn check_protocol(listener: SocketAddr) -> Result<(), String> {
    let port = listener.port();
    let stream = broker_runtime::net::connect(&endpoint(listener), CHECK_WITHIN).await;
    let stream = stream.map_err(|_| format!("port {port} accepts no connection"))?;
    let (mut from, mut to) = stream.into_split();
    let mut start = [0; 8];
    let exchange = async {
        to.write_all(API_VERSIONS).await?;
        from.read_exact(&mut start).await
    };
    match timeout(CHECK_WITHIN, exchange).await {
        Ok(Ok(_)) if start.ends_with(CORRELATION_ID) => Ok(()),
        Ok(_) => Err(format!(
            "port {port} does not speak Kafka's protocol in plaintext (it may use TLS or a private \
             RPC)"
        )),
        Err(_) => Err(format!(
            "port {port} did not respond to ApiVersions; the broker is stalled, or uses another \
             protocol there"
        )),
    }
}
