//! The TCP proxy in front of one broker listener, which applies the nemesis's link faults.
//!
//! The kernel accepts connections even if the link is cut, so the proxy emulates TCP: a handshake
//! crosses the link in both directions before any data, and a close or reset crosses it after the
//! last byte.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use nemesis_core::NodeId;

use super::caller::Callers;
use super::links::{Connection, Direction, End, Links, Route};
use super::peers::PeerProxies;
use super::probe::{Ticket, Tickets};

/// Chunks in flight in one direction before the sender blocks.
const CHUNKS_MAX: usize = 128;
/// The interval at which a waiting caller is checked for having disconnected.
const POLL: Duration = Duration::from_millis(50);
/// The backoff after a failed accept, usually for lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

pub struct LinkProxy {
    pub node: NodeId,
    pub listener: TcpListener,
    /// The broker's real address.
    pub behind: SocketAddr,
    pub links: Arc<Links>,
    pub callers: Arc<Callers>,
    /// Identifies the connections that are probes.
    pub tickets: Arc<Tickets>,
    pub peers: Arc<PeerProxies>,
}

impl LinkProxy {
    /// Accepts connections. Dropping the future closes all of them.
    pub async fn serve(self) -> io::Result<()> {
        let here = self.listener.local_addr()?;
        let proxy = Arc::new(self);
        let mut connections = JoinSet::new();
        loop {
            while connections.try_join_next().is_some() {}
            match proxy.listener.accept().await {
                Ok((stream, from)) => {
                    let proxy = proxy.clone();
                    connections.spawn(async move { proxy.admit(stream, from, here).await });
                }
                Err(error) => {
                    tracing::debug!("{here}: {error}");
                    sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    async fn admit(&self, stream: TcpStream, from: SocketAddr, here: SocketAddr) {
        // An error means that the peer has disconnected, which the next read detects.
        let _ = stream.set_nodelay(true);
        let ticket = self.tickets.take(from);
        let caller = match &ticket {
            Some(ticket) => ticket.caller,
            None => self.callers.of(from, here).await,
        };
        let Some(connection) = self.links.connect(caller, self.node, here.port()) else {
            reset(stream);
            refuse(ticket, "refused");
            return;
        };
        let opening = self.open(&stream, &connection.route);
        let opened = tokio::select! {
            biased;
            () = connection.reset() => Err("reset"),
            opened = opening => opened,
        };
        let broker = match opened {
            Ok(broker) => broker,
            Err(why) => {
                reset(stream);
                refuse(ticket, why);
                return;
            }
        };
        if let Some(ticket) = &ticket {
            ticket.opened(Ok(()));
        }
        forward_both_ways(&self.links, &connection, stream, broker, ticket.as_ref()).await;
    }

    /// Emulates the handshake: one round trip over the link.
    async fn open(&self, caller: &TcpStream, route: &Route) -> Result<TcpStream, &'static str> {
        let crossing = async |direction| {
            let due = self.links.due(route, direction, 0);
            self.links.pass(route, direction, due, 0).await;
        };
        let dial = async {
            crossing(Direction::Forward).await;
            let behind = match route.caller {
                End::Node(_) => self.peers.route(self.node, self.behind),
                End::Clients => self.behind,
            };
            let broker = TcpStream::connect(behind).await;
            let broker = broker.map_err(|_| "refused")?;
            // A broker that has disconnected is detected by the next read.
            let _ = broker.set_nodelay(true);
            crossing(Direction::Backward).await;
            Ok(broker)
        };
        tokio::select! {
            biased;
            opened = dial => opened,
            () = disconnected(caller) => Err("the client closed the connection"),
        }
    }
}

fn refuse(ticket: Option<Ticket>, why: &str) {
    if let Some(ticket) = ticket {
        ticket.opened(Err(why.to_owned()));
    }
}

/// Closes with a reset.
fn reset(stream: TcpStream) {
    // An error means that it is closed already.
    let _ = SockRef::from(&stream).set_linger(Some(Duration::ZERO));
}

/// Returns when the caller has disconnected.
async fn disconnected(caller: &TcpStream) {
    loop {
        match caller.ready(Interest::READABLE).await {
            Ok(ready) if !ready.is_read_closed() => sleep(POLL).await,
            _ => return,
        }
    }
}

/// What crosses a link after the handshake.
enum Payload {
    Bytes(Vec<u8>),
    /// The sender has closed its side.
    End,
    Reset,
}

struct Chunk {
    due: Instant,
    payload: Payload,
}

/// Both ends must be reset at once.
struct Broken;

/// Forwards bytes in both directions until both ends have closed, or the connection is reset.
async fn forward_both_ways(
    links: &Links,
    connection: &Connection,
    caller: TcpStream,
    broker: TcpStream,
    ticket: Option<&Ticket>,
) {
    let route = &connection.route;
    let (mut from_caller, mut to_caller) = caller.into_split();
    let (mut from_broker, mut to_broker) = broker.into_split();
    let (forth, forth_end) = mpsc::channel(CHUNKS_MAX);
    let (back, back_end) = mpsc::channel(CHUNKS_MAX);
    let way = |direction| Pipe {
        links,
        route,
        direction,
    };
    let (forward, backward) = (way(Direction::Forward), way(Direction::Backward));
    let both = async {
        tokio::try_join!(
            forward.take(&mut from_caller, forth.clone()),
            backward.take(&mut from_broker, back.clone()),
            forward.put(&mut to_broker, forth_end, back, ticket),
            backward.put(&mut to_caller, back_end, forth, None),
        )
    };
    let ended = tokio::select! {
        biased;
        () = connection.reset() => Err(Broken),
        ended = both => ended.map(|_| ()),
    };
    if ended.is_err() {
        for half in [&to_caller, &to_broker] {
            let stream: &TcpStream = half.as_ref();
            // An error means that it is closed already.
            let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
        }
        // Dropping the halves would send a FIN.
        to_caller.forget();
        to_broker.forget();
    }
}

/// One direction of one connection.
struct Pipe<'a> {
    links: &'a Links,
    route: &'a Route,
    direction: Direction,
}

impl Pipe<'_> {
    /// Reads from the sender into the link.
    async fn take(
        &self,
        sender: &mut OwnedReadHalf,
        link: mpsc::Sender<Chunk>,
    ) -> Result<(), Broken> {
        loop {
            let mut bytes = vec![0; self.links.chunk(self.route, self.direction)];
            let payload = match sender.read(&mut bytes).await {
                Ok(0) => Payload::End,
                Ok(got) => {
                    bytes.truncate(got);
                    bytes.shrink_to_fit();
                    Payload::Bytes(bytes)
                }
                Err(_) => Payload::Reset,
            };
            let (size, last) = match &payload {
                Payload::Bytes(bytes) => (bytes.len(), false),
                _ => (0, true),
            };
            let due = self.links.due(self.route, self.direction, size);
            if link.send(Chunk { due, payload }).await.is_err() || last {
                return Ok(());
            }
        }
    }

    /// Writes what has crossed the link to the receiver. If the receiver has disconnected, a reset
    /// is sent over `back`, as its kernel would do.
    async fn put(
        &self,
        receiver: &mut OwnedWriteHalf,
        mut link: mpsc::Receiver<Chunk>,
        back: mpsc::Sender<Chunk>,
        ticket: Option<&Ticket>,
    ) -> Result<(), Broken> {
        let mut back = Some(back);
        let mut gone = false;
        while let Some(Chunk { due, payload }) = link.recv().await {
            let size = match &payload {
                Payload::Bytes(bytes) => bytes.len(),
                _ => 0,
            };
            let (route, direction) = (self.route, self.direction);
            self.links.pass(route, direction, due, size).await;
            match payload {
                Payload::Bytes(bytes) if !gone => {
                    gone = receiver.write_all(&bytes).await.is_err();
                    if gone && let Some(back) = &back {
                        let due = self.links.due(route, direction.other(), 0);
                        let payload = Payload::Reset;
                        // An error means that the other direction has already ended.
                        let _ = back.send(Chunk { due, payload }).await;
                    } else if let Some(ticket) = ticket {
                        ticket.carried(size);
                    }
                }
                Payload::Bytes(_) => {}
                Payload::End => {
                    // An error means that the receiver is gone.
                    let _ = receiver.shutdown().await;
                    back = None;
                }
                Payload::Reset => return Err(Broken),
            }
        }
        Ok(())
    }
}
