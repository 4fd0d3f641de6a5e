//! The broker's network layer: listeners, and incoming and outgoing connections.
//!
//! No other crate touches sockets. They all use the types exported here, so that a simulation can
//! substitute its own network.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use broker_base::types::Endpoint;
pub use broker_base::types::ListenerKind;
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::sync::watch;

pub mod budget;
pub mod client;
pub mod connection;
pub mod frame;
pub mod gate;
pub mod listener;
mod stream;
pub mod transport;

pub use stream::{OwnedReadHalf, OwnedWriteHalf, TcpListener, TcpStream};

/// The listen backlog.
const BACKLOG: i32 = 1024;

/// Listens on `address` with `SO_REUSEADDR`, so that a killed broker's port can be reused at once.
///
/// # Errors
/// The OS error, prefixed with the address.
pub async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    #[cfg(feature = "simulation")]
    if let Some(world) = crate::sim::world::current() {
        let bound = crate::sim::net::SimListener::bind(&world, address.port());
        return bound.map(TcpListener::Simulated);
    }
    let attempt = || -> io::Result<TcpListener> {
        let socket = Socket::new(
            Domain::for_address(address),
            Type::STREAM,
            Some(Protocol::TCP),
        )?;
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        tokio::net::TcpListener::from_std(socket.into()).map(TcpListener::Kernel)
    };
    attempt().map_err(|error| io::Error::new(error.kind(), format!("{address}: {error}")))
}

/// Connects to `endpoint` (name or address), with [`tune`] applied.
///
/// # Errors
/// `TimedOut` after `timeout`, or the OS error; prefixed with the endpoint.
pub async fn connect(endpoint: &Endpoint, timeout: Duration) -> io::Result<TcpStream> {
    let Endpoint { host, port } = endpoint;
    let named = |error: io::Error| io::Error::new(error.kind(), format!("{host}:{port}: {error}"));
    match tokio::time::timeout(timeout, dial(host, *port)).await {
        Ok(Ok(stream)) => tune(&stream).map(|()| stream).map_err(named),
        Ok(Err(error)) => Err(named(error)),
        Err(_) => Err(named(io::Error::new(
            io::ErrorKind::TimedOut,
            format!("no connection within {timeout:?}"),
        ))),
    }
}

async fn dial(host: &str, port: u16) -> io::Result<TcpStream> {
    #[cfg(feature = "simulation")]
    if let Some(world) = crate::sim::world::current() {
        let machine = host.parse().map_err(io::Error::other)?;
        let connected = crate::sim::net::connect(&world, (machine, port)).await;
        return connected.map(TcpStream::Simulated);
    }
    let connected = tokio::net::TcpStream::connect((host, port)).await;
    connected.map(TcpStream::Kernel)
}

/// Enables `TCP_NODELAY`, and keepalive to detect dead peers.
///
/// # Errors
/// When the socket is already closed.
pub fn tune(stream: &TcpStream) -> io::Result<()> {
    // Only a simulated stream fails to match, and it needs no tuning.
    #[cfg_attr(not(feature = "simulation"), expect(irrefutable_let_patterns))]
    let TcpStream::Kernel(stream) = stream else {
        return Ok(());
    };
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new()
        .with_time(Duration::from_secs(30))
        .with_interval(Duration::from_secs(10))
        .with_retries(3);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}

/// Completes when `stop` turns true or its sender is dropped.
pub async fn stopped(stop: &mut watch::Receiver<bool>) {
    // An error means that the sender was dropped.
    let _ = stop.wait_for(|stop| *stop).await;
}
