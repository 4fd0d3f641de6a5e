//! The proxy's connection to a broker.
//!
//! A client's first request is ApiVersions, and it waits for the answer. So nothing that changes a
//! log is sent before the login is over, and a login that fails is to the client a connection that
//! failed: no outcome is more certain, or less, than without the proxy.

use std::io;
use std::time::Duration;

use broker::meta::image::Endpoint;
use broker::net;
use harness_security::{Connector, Session};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};

use super::frame::Frames;

/// For the connection, and each step of securing it; the client has lost its patience by then.
const CONNECT_WITHIN: Duration = Duration::from_secs(60);

/// What the broker says.
pub type Answers = Frames<Box<dyn AsyncRead + Unpin + Send>>;

/// Where requests go.
pub struct ToBroker(Box<dyn AsyncWrite + Unpin + Send>);

impl ToBroker {
    /// Returns when the kernel has all of it: TLS keeps back what is not flushed.
    pub async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes).await?;
        self.0.flush().await
    }
}

/// A connection on which the broker takes requests.
pub struct Upstream {
    pub answers: Answers,
    pub to_broker: ToBroker,
    pub session: Option<Session>,
}

impl Upstream {
    /// `None` where there is none to be had; the connector remembers a refusal.
    pub async fn open(broker: &Endpoint, connector: Option<&Connector>) -> Option<Self> {
        let stream = net::connect(broker, CONNECT_WITHIN).await.ok()?;
        let Some(connector) = connector else {
            return Some(Self::of(stream.into_split(), None));
        };
        let secured = connector
            .secure(
                Box::new(stream),
                (&broker.host, broker.port),
                CONNECT_WITHIN,
            )
            .await;
        let secured = secured
            .inspect_err(|why| tracing::debug!("{broker:?}: {why}"))
            .ok()?;
        Some(Self::of(tokio::io::split(secured.stream), secured.session))
    }

    fn of<R, W>((from, to): (R, W), session: Option<Session>) -> Self
    where
        R: AsyncRead + Unpin + Send + 'static,
        W: AsyncWrite + Unpin + Send + 'static,
    {
        Self {
            answers: Frames::of(Box::new(from)),
            to_broker: ToBroker(Box::new(to)),
            session,
        }
    }
}
