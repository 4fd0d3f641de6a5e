//! How brokers connect to each other: in plaintext, or with mutual TLS.
//!
//! A TLS connection buffers what is written, so every message must be flushed.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use broker_base::types::Endpoint;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::net::TcpStream;

/// The receiving half of a connection between brokers.
pub type ReadHalf = Box<dyn AsyncRead + Send + Sync + Unpin>;
/// Its sending half.
pub type WriteHalf = Box<dyn AsyncWrite + Send + Sync + Unpin>;

/// Both sides of the TLS handshake between brokers.
pub trait Handshake: Send + Sync {
    /// Runs the client's side.
    fn connect(&self, stream: TcpStream) -> BoxFuture<'_, io::Result<(ReadHalf, WriteHalf)>>;

    /// Runs the server's side, with a timeout. `InvalidData` means that the peer was refused.
    fn accept(&self, stream: TcpStream) -> BoxFuture<'_, io::Result<(ReadHalf, WriteHalf)>>;
}

/// Opens and accepts connections between brokers. The default is plaintext.
#[derive(Clone, Default)]
pub struct Transport(Option<Arc<dyn Handshake>>);

impl Transport {
    /// Runs `handshake` on every connection.
    pub fn secured(handshake: impl Handshake + 'static) -> Self {
        Self(Some(Arc::new(handshake)))
    }

    /// Connects to another broker. `timeout` applies to TCP's handshake, and again to that of TLS.
    ///
    /// # Errors
    /// As [`crate::net::connect`], or the reason why the handshake failed.
    pub async fn connect(
        &self,
        endpoint: &Endpoint,
        timeout: Duration,
    ) -> io::Result<(ReadHalf, WriteHalf)> {
        let stream = crate::net::connect(endpoint, timeout).await?;
        let Some(handshake) = &self.0 else {
            return Ok(plaintext(stream));
        };
        let halves = tokio::time::timeout(timeout, handshake.connect(stream)).await;
        let Endpoint { host, port } = endpoint;
        halves
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .map_err(|error| {
                let text = format!("{host}:{port}: the TLS handshake failed: {error}");
                io::Error::new(error.kind(), text)
            })
    }

    /// Authenticates an incoming connection.
    ///
    /// # Errors
    /// See [`Handshake::accept`].
    pub async fn accept(&self, stream: TcpStream) -> io::Result<(ReadHalf, WriteHalf)> {
        match &self.0 {
            Some(handshake) => handshake.accept(stream).await,
            None => Ok(plaintext(stream)),
        }
    }
}

impl std::fmt::Debug for Transport {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.0.as_ref().map_or("plaintext", |_| "TLS"))
    }
}

/// Splits a connection without any handshake.
pub fn plaintext(stream: TcpStream) -> (ReadHalf, WriteHalf) {
    let (reader, writer) = stream.into_split();
    (Box::new(reader), Box::new(writer))
}

/// Writes and flushes one message.
///
/// # Errors
/// The socket's error.
pub async fn send(writer: &mut WriteHalf, message: &[u8]) -> io::Result<()> {
    use tokio::io::AsyncWriteExt;
    writer.write_all(message).await?;
    writer.flush().await
}
