//! Measurements of the links from inside: connections that go through the same doors as those of
//! brokers and clients, on behalf of a node or of the clients.
//!
//! That the kernel accepts at a door says nothing, so a measured connection carries a ticket: the
//! door tells when the connection has crossed the link to the broker and back, and how many bytes
//! the broker's kernel has taken.

use std::collections::HashMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nemesis::agent::{Flood, ProbeResult};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::links::End;
use crate::runtime::lock;
use crate::runtime::probing::{self, micros};

/// As long as nothing is known of a measured connection it is on its way.
type Opened = Option<Result<(), String>>;

/// What a door tells of a measured connection.
#[derive(Debug)]
pub struct Ticket {
    /// On whose behalf it is made.
    pub caller: End,
    opened: watch::Sender<Opened>,
    carried: watch::Sender<usize>,
}

impl Ticket {
    /// It has crossed the link and come back, or why it never will.
    pub fn opened(&self, how: Result<(), String>) {
        self.opened.send_replace(Some(how));
    }

    /// So many more bytes were taken by the broker's kernel.
    pub fn carried(&self, bytes: usize) {
        self.carried.send_modify(|sum| *sum += bytes);
    }
}

/// Tickets of connections that no door has seen yet, by the address that they come from.
#[derive(Debug, Default)]
pub struct Tickets {
    waiting: Mutex<HashMap<SocketAddr, Ticket>>,
}

/// A measured connection.
struct Measured {
    stream: TcpStream,
    opened: watch::Receiver<Opened>,
    carried: watch::Receiver<usize>,
}

impl Tickets {
    /// The ticket of the connection that comes from there, if it has one.
    pub fn take(&self, from: SocketAddr) -> Option<Ticket> {
        lock(&self.waiting).remove(&from)
    }

    async fn connect(&self, caller: End, door: SocketAddr) -> io::Result<Measured> {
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
        let connected = socket.connect(door).await;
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

/// How a probe goes: through a door, or to a listener that has none.
#[derive(Clone)]
pub enum Path {
    /// On whose behalf.
    Door(Arc<Tickets>, End),
    /// Straight to it: a node and itself, or a listener that no link leads to.
    Straight,
}

/// Connects to `address`, and asks if something is to be said. The result is about `to`, which is
/// how the nemesis calls that address.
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

/// Sends so many bytes: the beginning of a request that never ends. `answer_us` is the time until
/// the broker's kernel has them all.
pub async fn flood(path: Path, address: SocketAddr, order: &Flood) -> ProbeResult {
    /// Below what brokers take for hostile.
    const ANNOUNCED: u32 = 900 << 10;
    let limit = Duration::from_millis(order.timeout_ms.max(1).into());
    let mut result = probing::empty_result(order.to);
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
        Path::Door(tickets, caller) => {
            let connected = tickets.connect(*caller, address).await;
            let mut measured = connected.map_err(|error| ProbeResult::error_name(&error))?;
            let opened = measured.opened.wait_for(Option::is_some).await;
            // The door let go of the ticket without a word: its connection was reset.
            let opened =
                opened.map_or(Err("reset".to_owned()), |how| how.clone().unwrap_or(Ok(())));
            opened.map(|()| measured)
        }
        Path::Straight => {
            let stream = TcpStream::connect(address).await;
            let stream = stream.map_err(|error| ProbeResult::error_name(&error))?;
            let (_, opened) = watch::channel(Some(Ok(())));
            // Nobody counts on it.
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
