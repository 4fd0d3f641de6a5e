//! Secures a connection to a broker: the TLS handshake, then SASL authentication.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::security::failure::Failure;
use crate::security::login::{self, Session};
use crate::security::mechanism::Mechanism;
use crate::security::properties::{Properties, SettingError};
use crate::security::tls::{self, Tls};

/// Far larger than any response before authentication.
const RESPONSE_BYTES_MAX: u32 = 1 << 20;

/// A plaintext or TLS connection. Writes must be flushed.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + Sync> Stream for S {}

/// A connection that is ready for Kafka requests.
pub struct Secured {
    /// The connection.
    pub stream: Box<dyn Stream>,
    /// The SASL session, if SASL is used.
    pub session: Option<Session>,
    /// The broker's ApiVersions response.
    pub offered: ApiVersionsResponse,
}

/// The TLS and SASL settings for one cluster. `Display` and `Debug` omit secrets.
pub struct Connector {
    tls: Option<Tls>,
    mechanism: Option<Arc<Mechanism>>,
    /// The name expected in every broker's certificate, instead of its host name.
    name: Option<String>,
    /// The last rejection by each broker address, cleared by a successful connection.
    refusals: Mutex<BTreeMap<String, String>>,
}

impl Connector {
    /// Consumes the TLS and SASL settings and reads their files. Returns `None` for `PLAINTEXT`.
    ///
    /// # Errors
    /// The first invalid or missing setting.
    pub fn take(properties: &mut Properties) -> Result<Option<Self>, SettingError> {
        if let Some(set) = properties.take(&["config.providers"]) {
            return Err(
                set.wrong("Java classes are not supported; put the values themselves in the file")
            );
        }
        let Some(protocol) = properties.take(&["security.protocol"]) else {
            return Ok(None);
        };
        let (tls, sasl) = protocol.one_of(&[
            ("PLAINTEXT", (false, false)),
            ("SSL", (true, false)),
            ("SASL_PLAINTEXT", (false, true)),
            ("SASL_SSL", (true, true)),
        ])?;
        let connector = Self {
            tls: tls.then(|| Tls::take(properties)).transpose()?,
            mechanism: sasl
                .then(|| Mechanism::take(properties, &protocol).map(Arc::new))
                .transpose()?,
            name: None,
            refusals: Mutex::default(),
        };
        Ok((tls || sasl).then_some(connector))
    }

    /// Expects `name` in certificates, for those issued before the brokers had addresses.
    pub fn expecting(self, name: &str) -> Self {
        Self {
            name: Some(name.to_owned()),
            ..self
        }
    }

    /// A copy without SASL. TLS alone is enough for a liveness probe.
    pub fn without_login(&self) -> Self {
        Self {
            tls: self.tls.clone(),
            mechanism: None,
            name: self.name.clone(),
            refusals: Mutex::default(),
        }
    }

    /// A copy for a tunnel that has identified the broker already, such as `kubectl port-forward`.
    /// The certificate must be trusted, but need not name the tunnel's local end.
    pub fn for_tunnel(&self) -> Self {
        Self {
            tls: self.tls.as_ref().map(Tls::without_name_check),
            mechanism: self.mechanism.clone(),
            ..self.without_login()
        }
    }

    /// Whether TLS is enabled.
    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Secures a connection to that host and port. `within` is the timeout of each step.
    ///
    /// # Errors
    /// The reason, worded as a sentence about the broker.
    pub async fn secure(
        &self,
        stream: Box<dyn Stream>,
        (host, port): (&str, u16),
        within: Duration,
    ) -> Result<Secured, Failure> {
        let secured = self.steps(stream, host, within).await;
        let address = format!("{host}:{port}");
        match &secured {
            Ok(_) => drop(self.refusals().remove(&address)),
            Err(Failure::Refused(why)) => drop(self.refusals().insert(address, why.clone())),
            Err(Failure::Broken(_) | Failure::Silent(_)) => {}
        }
        secured
    }

    /// Drains the rejections that no successful connection to the same broker has followed.
    pub fn take_refusals(&self) -> Vec<String> {
        let refusals = std::mem::take(&mut *self.refusals()).into_iter();
        refusals
            .map(|(address, why)| format!("broker {address}: {why}"))
            .collect()
    }

    fn refusals(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.refusals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn steps(
        &self,
        mut stream: Box<dyn Stream>,
        host: &str,
        within: Duration,
    ) -> Result<Secured, Failure> {
        if let Some(tls) = &self.tls {
            let connecting = tls.connect(self.name.as_deref().unwrap_or(host), stream);
            let handshake = timeout(within, connecting).await;
            stream = Box::new(handshake.map_err(|_| Failure::Silent("the TLS handshake"))??);
        }
        // Sent even without SASL: in TLS 1.3, a rejected client certificate only shows now.
        let request = login::frame(&ApiVersionsRequest::default(), 0);
        let response = exchange(&mut stream, "ApiVersions", &request, within).await?;
        let offered: ApiVersionsResponse = login::decode_list(&response, 0)?;
        let Some(mechanism) = &self.mechanism else {
            return Ok(Secured {
                stream,
                session: None,
                offered,
            });
        };
        let api = offered
            .api_keys
            .iter()
            .find(|api| api.api_key == ApiKey::SaslAuthenticate as i16);
        let version = api.ok_or_else(login::without_sasl)?.max_version.clamp(0, 1);
        let mut session = Session::new(mechanism.clone(), version);
        let (mut login, mut request) = session.login().await?;
        while let Some(next) =
            login.handle_response(&exchange(&mut stream, "the login", &request, within).await?)?
        {
            request = next;
        }
        Ok(Secured {
            stream,
            session: Some(session),
            offered,
        })
    }
}

async fn exchange(
    stream: &mut Box<dyn Stream>,
    what: &'static str,
    request: &[u8],
    within: Duration,
) -> Result<Vec<u8>, Failure> {
    let failed = |error| tls::failure(what, &error);
    let exchanging = async {
        let length = u32::try_from(request.len())
            .unwrap_or(u32::MAX)
            .to_be_bytes();
        let sent = async {
            stream.write_all(&[&length, request].concat()).await?;
            stream.flush().await
        }
        .await;
        // Read even if the write failed: the peer may have sent an alert before closing.
        let length = stream.read_u32().await.map_err(failed)?;
        sent.map_err(failed)?;
        if length > RESPONSE_BYTES_MAX {
            return Err(Failure::of_length(length).unwrap_or_else(login::not_kafka));
        }
        let mut response = vec![0; length as usize];
        stream.read_exact(&mut response).await.map_err(failed)?;
        Ok(response)
    };
    timeout(within, exchanging)
        .await
        .map_err(|_| Failure::Silent(what))?
}

impl fmt::Display for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.tls.as_ref().map_or("no TLS", |tls| &tls.described))?;
        self.mechanism
            .as_ref()
            .map_or(Ok(()), |mechanism| write!(f, ", SASL {}", mechanism.name))
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Connector({self})")
    }
}

#[cfg(test)]
#[path = "connector_test.rs"]
mod tests;
