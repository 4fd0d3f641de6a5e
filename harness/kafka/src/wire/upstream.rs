//! The proxy's connection to a broker.
//!
//! A client's first request is ApiVersions, and it waits for the response. So no write is sent
//! before the login completes, and a failed login looks like a failed connection to the client: the
//! proxy makes no outcome more or less certain.
//!
//! librdkafka is built without OpenSSL, which would add minutes to the first build. So its clients
//! speak plain text to the proxy and never get the credentials. Each has its own connection here,
//! which does TLS and SASL, and logs in again before its session expires.

use std::io;
use std::time::Duration;

use crate::security::{Connector, Session};
use broker_rules::controller::image::Endpoint;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};

use super::frame::Frames;

/// For connecting, and for each step of TLS and SASL; the client has timed out by then.
const CONNECT_WITHIN: Duration = Duration::from_secs(60);

pub type Responses = Frames<Box<dyn AsyncRead + Unpin + Send>>;

pub struct ToBroker(Box<dyn AsyncWrite + Unpin + Send>);

impl ToBroker {
    /// Writes and flushes, because TLS buffers what is not flushed.
    pub async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes).await?;
        self.0.flush().await
    }
}

/// A connection that is ready for requests.
pub struct Upstream {
    pub responses: Responses,
    pub to_broker: ToBroker,
    pub session: Option<Session>,
}

impl Upstream {
    /// `None` if connecting fails; the connector records a rejection.
    pub async fn open(broker: &Endpoint, connector: Option<&Connector>) -> Option<Self> {
        let stream = broker_runtime::net::connect(broker, CONNECT_WITHIN)
            .await
            .ok()?;
        let Some(connector) = connector else {
            return Some(Self::of(stream.into_split(), None));
        };
        let address = (broker.host.as_str(), broker.port);
        let secured = connector
            .secure(Box::new(stream), address, CONNECT_WITHIN)
            .await;
        let secured = secured
            .inspect_err(|why| tracing::debug!("{broker:?}: {why}"))
            .ok()?;
        Some(Self::of(tokio::io::split(secured.stream), secured.session))
    }

    pub fn of<R, W>((from, to): (R, W), session: Option<Session>) -> Self
    where
        R: AsyncRead + Unpin + Send + 'static,
        W: AsyncWrite + Unpin + Send + 'static,
    {
        Self {
            responses: Frames::of(Box::new(from)),
            to_broker: ToBroker(Box::new(to)),
            session,
        }
    }
}
