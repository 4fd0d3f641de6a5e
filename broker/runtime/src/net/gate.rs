//! The handshake that a connection must complete before its requests are served: TLS and SASL.

use std::sync::Arc;

use crate::contain::{self, Contained};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::net::TcpStream;
use crate::net::connection::{End, Limits, Service, serve_halves};

/// A plaintext or TLS connection.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Authenticates connections before they reach a listener's service.
pub trait Gate: Send + Sync {
    /// Runs the handshake, and returns the stream positioned at the first request.
    fn pass(&self, stream: Box<dyn Stream>) -> BoxFuture<'_, Result<Box<dyn Stream>, End>>;
}

/// Like [`crate::net::connection::serve`], after `gate` succeeds within [`Limits::first_request`].
pub(crate) async fn serve<S: Service>(
    gate: &dyn Gate,
    stream: TcpStream,
    service: Arc<S>,
    limits: Limits,
    mut stop: watch::Receiver<bool>,
) -> End {
    let served = async {
        let (read, write) = stream.into_split();
        let peer = read.peer();
        let passing = gate.pass(Box::new(tokio::io::join(read, write)));
        let passed = tokio::select! {
            biased;
            () = crate::net::stopped(&mut stop) => return End::Closed,
            passed = timeout(limits.first_request, passing) => passed,
        };
        match passed {
            Ok(Ok(stream)) => {
                serve_halves(tokio::io::split(stream), peer, &*service, &limits, stop).await
            }
            Ok(Err(end)) => end,
            Err(_) => End::Idle(limits.first_request),
        }
    };
    Contained::new(served)
        .await
        .unwrap_or_else(|panic| End::Panic(contain::message(&*panic)))
}
