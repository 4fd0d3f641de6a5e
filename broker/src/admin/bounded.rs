//! Accepts connections to the admin listener, with limits on their number and lifetime.
//!
//! An idle connection holds its slot for only a few seconds. A scraper that uses keep-alive
//! reconnects.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::serve::IncomingStream;
use broker_runtime::net::gate::Stream;
use broker_server::security::inter_broker::InterBrokerTls;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Sleep;

use broker_runtime::net::TcpListener;

/// Maximum concurrent connections.
const MAX_CONNECTIONS: usize = 64;
/// Maximum lifetime of a connection.
const LIFETIME: Duration = Duration::from_secs(10);
/// Backoff after `accept` fails.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

type Handshake = BoxFuture<'static, Option<(BoundedStream, SocketAddr)>>;

/// A listener with a limit on concurrent connections.
pub struct BoundedListener {
    socket: TcpListener,
    slots: Arc<Semaphore>,
    tls: Option<InterBrokerTls>,
    /// They run side by side, so that a silent peer delays nobody.
    handshakes: FuturesUnordered<Handshake>,
}

impl BoundedListener {
    /// Wraps `socket`.
    pub fn new(socket: TcpListener, tls: Option<InterBrokerTls>) -> Self {
        Self {
            socket,
            slots: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
            tls,
            handshakes: FuturesUnordered::new(),
        }
    }
}

/// Waits for a free slot and a connection.
async fn next(socket: &TcpListener, slots: Arc<Semaphore>) -> (BoundedStream, SocketAddr) {
    let slot = slots.acquire_owned().await;
    let slot = slot.expect("this semaphore is never closed");
    loop {
        match socket.accept().await {
            Ok((stream, peer)) => {
                let stream = BoundedStream {
                    stream: Box::new(stream),
                    caller: Caller { may_command: true },
                    lifetime: Box::pin(tokio::time::sleep(LIFETIME)),
                    _slot: slot,
                };
                return (stream, peer);
            }
            Err(error) => {
                tracing::warn!(listener = "admin", %error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

async fn authenticate(
    tls: InterBrokerTls,
    (mut bounded, peer): (BoundedStream, SocketAddr),
) -> Option<(BoundedStream, SocketAddr)> {
    let accepted = tls.accept_admin(bounded.stream).await;
    let failed =
        |why: &io::Error| tracing::debug!(listener = "admin", %peer, %why, "connection ended");
    let (stream, may_command) = accepted.inspect_err(failed).ok()?;
    bounded.stream = stream;
    bounded.caller = Caller { may_command };
    Some((bounded, peer))
}

impl axum::serve::Listener for BoundedListener {
    type Io = BoundedStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (BoundedStream, SocketAddr) {
        loop {
            tokio::select! {
                biased;
                Some(ended) = self.handshakes.next(), if !self.handshakes.is_empty() => {
                    if let Some(accepted) = ended {
                        return accepted;
                    }
                }
                accepted = next(&self.socket, self.slots.clone()) => match self.tls.clone() {
                    Some(tls) => self.handshakes.push(Box::pin(authenticate(tls, accepted))),
                    None => return accepted,
                },
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

/// What the other end of a connection may do.
#[derive(Clone, Copy)]
pub(super) struct Caller {
    pub may_command: bool,
}

impl Connected<IncomingStream<'_, BoundedListener>> for Caller {
    fn connect_info(stream: IncomingStream<'_, BoundedListener>) -> Self {
        stream.io().caller
    }
}

/// A connection that times out at the end of its lifetime.
pub struct BoundedStream {
    stream: Box<dyn Stream>,
    caller: Caller,
    lifetime: Pin<Box<Sleep>>,
    _slot: OwnedSemaphorePermit,
}

impl BoundedStream {
    fn check_lifetime(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        match self.lifetime.as_mut().poll(context) {
            Poll::Ready(()) => Err(io::ErrorKind::TimedOut.into()),
            Poll::Pending => Ok(()),
        }
    }
}

impl AsyncRead for BoundedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_lifetime(context)?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for BoundedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_lifetime(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
