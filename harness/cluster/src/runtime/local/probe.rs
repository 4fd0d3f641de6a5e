//! Probes of the links, sent through the same proxies as real traffic on behalf of a node or of the
//! clients.
//!
//! The kernel always accepts a connection to a proxy, so a probe has a ticket. The proxy reports on
//! it when the handshake has crossed the link, and how many bytes the broker's kernel has accepted.

use std::collections::HashMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nemesis_core::agent::{Flood, ProbeResult};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::links::End;
use crate::runtime::lock;
use crate::runtime::probing::{self, micros};

/// `None` while the handshake is in flight.
type Opened = Option<Result<(), String>>;

/// The channel on which a proxy reports a probe's progress.
#[derive(Debug)]
pub struct Ticket {
    /// The end that the probe acts for.
    pub caller: End,
    opened: watch::Sender<Opened>,
    carried: watch::Sender<usize>,
}

impl Ticket {
    /// Reports the outcome of the handshake.
    pub fn opened(&self, how: Result<(), String>) {
        self.opened.send_replace(Some(how));
    }

    /// Reports more bytes accepted by the broker's kernel.
    pub fn carried(&self, bytes: usize) {
        self.carried.send_modify(|sum| *sum += bytes);
    }
}

/// The tickets that no proxy has claimed yet, by source address.
#[derive(Debug, Default)]
pub struct Tickets {
    waiting: Mutex<HashMap<SocketAddr, Ticket>>,
}

struct Measured {
    stream: TcpStream,
    opened: watch::Receiver<Opened>,
    carried: watch::Receiver<usize>,
}

impl Tickets {
    pub fn take(&self, from: SocketAddr) -> Option<Ticket> {
        lock(&self.waiting).remove(&from)
    }

    async fn connect(&self, caller: End, proxy: SocketAddr) -> io::Result<Measured> {
        let socket = TcpSocket::new_v4()?;
        socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
        let here = socket.local_addr()?;
        let ((opened, is_open), (carried, is_carried)) = (watch::channel(None), watch::channel(0));
        let ticket = Ticket {
            caller,
            opened,
            carried,
        };
        lock(&self.waiting).insert(here, ticket);
        let connected = socket.connect(proxy).await;
        if connected.is_err() {
            self.take(here);
        }
        Ok(Measured {
            stream: connected?,
            opened: is_open,
            carried: is_carried,
        })
    }
}

/// How a probe reaches a listener.
#[derive(Clone)]
pub enum Path {
    /// Through a proxy, on behalf of this end.
    LinkProxy(Arc<Tickets>, End),
    /// Directly: from a node to itself, or to a listener without a proxy.
    Direct,
}

/// Connects to `address`, and sends the request if there is one. The result names `to`, the address
/// that the nemesis knows.
pub async fn probe(
    path: Path,
    address: SocketAddr,
    to: SocketAddrV4,
    limit: Duration,
    say: Option<&str>,
) -> ProbeResult {
    let connect = async {
        let opened = timeout(limit, open(&path, address)).await;
        Ok(opened.map_err(|_| TIMEOUT.to_owned())??.stream)
    };
    probing::measure(to, connect, say, limit).await
}

/// Sends the start of a request that is never completed. `answer_us` is the time until the broker's
/// kernel has accepted all the bytes.
pub async fn flood(path: Path, address: SocketAddr, order: &Flood) -> ProbeResult {
    /// Below the request size that brokers reject.
    const ANNOUNCED: u32 = 900 << 10;
    let limit = Duration::from_millis(order.timeout_ms.max(1).into());
    let mut result = ProbeResult::new(order.to);
    let began = Instant::now();
    let sending = async {
        let mut opened = open(&path, address).await?;
        let open_us = micros(began);
        let bytes = order.bytes.min(ANNOUNCED) as usize;
        let begun = Instant::now();
        let sent = async {
            opened.stream.write_all(&ANNOUNCED.to_be_bytes()).await?;
            opened.stream.write_all(&vec![0; bytes]).await
        };
        sent.await
            .map_err(|error| ProbeResult::error_name(&error))?;
        let carried = opened.carried.wait_for(|sum| *sum >= bytes).await;
        carried.map_err(|_| "reset".to_owned())?;
        Ok((open_us, micros(begun)))
    };
    match timeout(limit, sending).await {
        Ok(Ok((open_us, sent_us))) => {
            result.connect_us = Some(open_us);
            result.answer_us = Some(sent_us);
        }
        Ok(Err(why)) => result.error = Some(why),
        Err(_) => result.error = Some(TIMEOUT.to_owned()),
    }
    result
}

async fn open(path: &Path, address: SocketAddr) -> Result<Measured, String> {
    match path {
        Path::LinkProxy(tickets, caller) => {
            let connected = tickets.connect(*caller, address).await;
            let mut measured = connected.map_err(|error| ProbeResult::error_name(&error))?;
            let opened = measured.opened.wait_for(Option::is_some).await;
            // A dropped ticket means that the connection was reset.
            let opened =
                opened.map_or(Err("reset".to_owned()), |how| how.clone().unwrap_or(Ok(())));
            opened.map(|()| measured)
        }
        Path::Direct => {
            let stream = TcpStream::connect(address).await;
            let stream = stream.map_err(|error| ProbeResult::error_name(&error))?;
            let (_, opened) = watch::channel(Some(Ok(())));
            // Without a proxy, bytes are not counted.
            let (_, carried) = watch::channel(usize::MAX);
            Ok(Measured {
                stream,
                opened,
                carried,
            })
        }
    }
}

const TIMEOUT: &str = "timeout";
