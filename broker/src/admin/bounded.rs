//! Limits the number and the lifetime of connections to the admin listener.
//!
//! An idle connection holds its slot for only a few seconds. A scraper that uses keep-alive
//! reconnects.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Sleep;

use crate::net::{TcpListener, TcpStream};

/// Maximum concurrent connections.
const MAX_CONNECTIONS: usize = 64;
/// Maximum lifetime of a connection.
const LIFETIME: Duration = Duration::from_secs(10);
/// Backoff after `accept` fails.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A listener with a limit on concurrent connections.
pub struct BoundedListener {
    socket: TcpListener,
    slots: Arc<Semaphore>,
}

impl BoundedListener {
    /// Wraps `socket`.
    #[must_use]
    pub fn new(socket: TcpListener) -> Self {
        Self {
            socket,
            slots: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
        }
    }
}

impl axum::serve::Listener for BoundedListener {
    type Io = BoundedStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (BoundedStream, SocketAddr) {
        let slot = self.slots.clone().acquire_owned().await;
        let slot = slot.expect("this semaphore is never closed");
        loop {
            match self.socket.accept().await {
                Ok((stream, peer)) => {
                    let stream = BoundedStream {
                        stream,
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

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

/// A connection that times out at the end of its lifetime.
pub struct BoundedStream {
    stream: TcpStream,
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
