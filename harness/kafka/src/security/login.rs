//! Kafka's SASL exchange: SaslHandshake, then SaslAuthenticate until it completes. The caller sends
//! the requests, on connecting or to re-authenticate (KIP-368).

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    RequestHeader, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable as _, Request, StrBytes};
use tokio::time::Instant;

use crate::security::failure::Failure;
use crate::security::mechanism::{Credentials, Mechanism};
use harness_base::secrets;

/// One of the correlation ids that Java clients reserve for SASL.
const CORRELATION: i32 = i32::MAX - 1;

/// Encodes a request without its length prefix.
pub(crate) fn frame<R: Request>(request: &R, version: i16) -> Bytes {
    let mut frame = BytesMut::new();
    RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(CORRELATION)
        .with_client_id(Some(StrBytes::from_static_str("harness")))
        .encode(&mut frame, R::header_version(version))
        .and_then(|()| request.encode(&mut frame, version))
        .expect("these versions have all that is set");
    frame.freeze()
}

/// Decodes the response to a [`frame`].
fn decode<M: Decodable>(frame: &[u8], version: i16) -> Result<M, Failure> {
    let body = frame.strip_prefix(&CORRELATION.to_be_bytes());
    body.and_then(|mut body| M::decode(&mut body, version).ok())
        .ok_or_else(not_kafka)
}

/// Decodes an error code and a list. Bounds the list's length, which the decoder allocates blindly.
pub(crate) fn decode_list<M: Decodable>(frame: &[u8], version: i16) -> Result<M, Failure> {
    match frame.get(6..8) {
        Some([0, 0]) => decode(frame, version),
        _ => Err(not_kafka()),
    }
}

pub(crate) fn not_kafka() -> Failure {
    Failure::Refused("its response is not in Kafka's protocol; check the port".to_owned())
}

/// The SASL session of one connection, and when to re-authenticate.
pub struct Session {
    mechanism: Arc<Mechanism>,
    /// The SaslAuthenticate version.
    version: i16,
    renew_at: Option<Instant>,
}

impl Session {
    pub(crate) fn new(mechanism: Arc<Mechanism>, version: i16) -> Self {
        Self {
            mechanism,
            version,
            renew_at: None,
        }
    }

    /// Whether to re-authenticate now. After expiry, any other request closes the connection.
    pub fn is_due(&self) -> bool {
        self.renew_at.is_some_and(|at| at <= Instant::now())
    }

    /// Starts a login, and returns it with its first request.
    ///
    /// # Errors
    /// If no OAuth token can be obtained.
    pub async fn login(&mut self) -> Result<(Login<'_>, Bytes), Failure> {
        let Mechanism {
            name,
            place,
            credentials,
        } = &*self.mechanism;
        let nonce = secrets::random();
        let first = match credentials {
            Credentials::Plain(message) => message.clone(),
            Credentials::Scram(scram) => scram.first(&nonce),
            Credentials::Bearer(bearer) => bearer.message().await.map_err(|why| {
                Failure::Refused(format!("there is no token for it ({place}): {why}"))
            })?,
        };
        let handshake = SaslHandshakeRequest::default().with_mechanism(name.clone().into());
        let request = frame(&handshake, 1);
        Ok((
            Login {
                session: self,
                nonce,
                first: Some(first),
                signature: None,
            },
            request,
        ))
    }
}

/// A login in progress. Requests and responses are frames without a length prefix.
pub struct Login<'a> {
    session: &'a mut Session,
    nonce: String,
    /// The client's first message, until it is sent.
    first: Option<String>,
    /// The expected SCRAM server signature.
    signature: Option<String>,
}

impl Login<'_> {
    /// Handles a response. Returns the next request, or `None` once authenticated.
    ///
    /// # Errors
    /// If one side rejects the other.
    pub fn handle_response(&mut self, frame: &[u8]) -> Result<Option<Bytes>, Failure> {
        if let Some(first) = self.first.take() {
            self.check_handshake(&decode_list(frame, 1)?)?;
            return Ok(Some(self.authenticate(first)));
        }
        let response: SaslAuthenticateResponse = decode(frame, self.session.version)?;
        if let Some(error) = ResponseError::try_from_code(response.error_code) {
            let message = response.error_message.as_deref();
            return Err(self.refused(message.unwrap_or(&error.to_string())));
        }
        let text = String::from_utf8_lossy(&response.auth_bytes);
        match (&self.session.mechanism.credentials, &self.signature) {
            (Credentials::Scram(_), _) if text.starts_with("e=") => return Err(self.refused(&text)),
            (Credentials::Scram(scram), None) => {
                let (last, signature) = scram
                    .last(&self.nonce, &text)
                    .map_err(|why| Failure::Refused(format!("SCRAM: {why}")))?;
                self.signature = Some(signature);
                return Ok(Some(self.authenticate(last)));
            }
            (Credentials::Scram(_), Some(signature))
                if text.split(',').next() != Some(signature) =>
            {
                return Err(Failure::Refused(
                    "SCRAM: it does not prove that it knows the password".to_owned(),
                ));
            }
            // The broker rejects a token with a challenge, not an error code.
            (Credentials::Bearer(_), _) if !text.is_empty() => return Err(self.refused(&text)),
            (Credentials::Plain(_) | Credentials::Scram(_) | Credentials::Bearer(_), _) => {}
        }
        let life = u64::try_from(response.session_lifetime_ms)
            .ok()
            .filter(|ms| *ms > 0);
        self.session.renew_at =
            life.and_then(|ms| Instant::now().checked_add(Duration::from_millis(ms / 3 * 2)));
        Ok(None)
    }

    fn check_handshake(&self, response: &SaslHandshakeResponse) -> Result<(), Failure> {
        let offered: Vec<&str> = response.mechanisms.iter().map(StrBytes::as_str).collect();
        match (response.error_code, offered.is_empty()) {
            (0, _) => Ok(()),
            (_, true) => Err(without_sasl()),
            (_, false) => Err(Failure::Refused(format!(
                "it offers {}, not {}; check sasl.mechanism",
                offered.join(", "),
                self.session.mechanism.name
            ))),
        }
    }

    fn authenticate(&self, message: String) -> Bytes {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        frame(&request, self.session.version)
    }

    fn refused(&self, text: &str) -> Failure {
        let Mechanism {
            name,
            place,
            credentials,
        } = &*self.session.mechanism;
        let what = match credentials {
            Credentials::Plain(_) | Credentials::Scram(_) => "user name or password",
            Credentials::Bearer(_) => "token",
        };
        let text = secrets::hidden(text).replace(char::is_control, " ");
        Failure::Refused(format!(
            "login refused: it rejects the {what} in {place} ({name}: {text})"
        ))
    }
}

pub(crate) fn without_sasl() -> Failure {
    Failure::Refused("it has no SASL on this port; check security.protocol".to_owned())
}
