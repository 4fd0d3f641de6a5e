//! Authentication on a secured client listener: TLS, then SASL. Until it succeeds, ApiVersions is
//! the only request that reaches a handler.
//!
//! After SaslHandshake v1, SASL messages are wrapped in SaslAuthenticate; after v0, they are raw
//! frames.

use std::sync::Arc;
use std::time::Duration;

use crate::security::plain::PlainVerifier;
use crate::security::sasl::{self, Challenge, Step};
use crate::security::tls::Tls;
use broker_base::types::ListenerKind;
use broker_base::wire::header::{self, Head, RequestHead};
use broker_base::wire::shape;
use broker_rules::config::security::Mechanism;
use broker_runtime::net::connection::{End, Response, Service};
use broker_runtime::net::frame;
use broker_runtime::net::gate::{Gate, Stream};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use kafka_protocol::protocol::Decodable;
use tokio::io::AsyncWriteExt;

use crate::api::decode;
use crate::api::dispatch::{Dispatcher, finish};
use crate::api::{Context, encode};

/// Maximum frame size before authentication.
const FRAME_BYTES: usize = 16 << 10;
/// Slows down password guessing, like Kafka's `connection.failed.authentication.delay.ms`.
const FAILURE_DELAY: Duration = Duration::from_millis(100);

/// Returns the authentication step, or `None` if neither TLS nor SASL is configured.
pub fn gate(
    context: Arc<Context>,
    service: Arc<Dispatcher>,
    tls: Option<Tls>,
) -> Option<Box<dyn Gate>> {
    if tls.is_none() && context.config.security.mechanisms.is_empty() {
        return None;
    }
    Some(Box::new(Login {
        context,
        service,
        tls,
        plain: PlainVerifier::default(),
    }))
}

struct Login {
    context: Arc<Context>,
    service: Arc<Dispatcher>,
    tls: Option<Tls>,
    plain: PlainVerifier,
}

impl Gate for Login {
    fn pass(&self, mut stream: Box<dyn Stream>) -> BoxFuture<'_, Result<Box<dyn Stream>, End>> {
        Box::pin(async move {
            if let Some(tls) = &self.tls {
                let accepted = tls.acceptor().accept(stream).await;
                stream = Box::new(accepted.map_err(|error| {
                    // A mere port probe is not logged as a failure.
                    match error.kind() == std::io::ErrorKind::InvalidData {
                        true => End::Refused(format!("the TLS handshake failed: {error}")),
                        false => End::Closed,
                    }
                })?);
            }
            if !self.context.config.security.mechanisms.is_empty() {
                let (mechanism, version) = self.handshake(&mut stream).await?;
                self.authenticate(&mut stream, mechanism, version == 0)
                    .await?;
            }
            Ok(stream)
        })
    }
}

impl Login {
    async fn handshake(&self, stream: &mut Box<dyn Stream>) -> Result<(Mechanism, i16), End> {
        let mut frame = receive(stream).await?;
        while frame.starts_with(&(ApiKey::ApiVersions as i16).to_be_bytes()) {
            send(stream, self.service.call(frame).await).await?;
            frame = receive(stream).await?;
        }
        let (head, request) = expect::<SaslHandshakeRequest>(ApiKey::SaslHandshake, frame)?;
        let enabled = &self.context.config.security.mechanisms;
        let chosen = enabled
            .iter()
            .find(|one| one.name() == request.mechanism.as_str());
        let response = SaslHandshakeResponse::default()
            .with_error_code(chosen.map_or(ResponseError::UnsupportedSaslMechanism.code(), |_| 0))
            .with_mechanisms(enabled.iter().map(|one| one.name().into()).collect());
        send(stream, finish(&head, encode(&response, head.version))).await?;
        let chosen = chosen.ok_or_else(|| refused("its mechanism is not in --sasl-mechanisms"))?;
        Ok((*chosen, head.version))
    }

    async fn authenticate(
        &self,
        stream: &mut Box<dyn Stream>,
        mechanism: Mechanism,
        bare: bool,
    ) -> Result<(), End> {
        let mut pending_challenge: Option<Challenge> = None;
        loop {
            let frame = receive(stream).await?;
            let (head, message) = if bare {
                (None, frame)
            } else {
                let (head, request) =
                    expect::<SaslAuthenticateRequest>(ApiKey::SaslAuthenticate, frame)?;
                (Some(head), request.auth_bytes)
            };
            let users = self.context.meta.image().users.clone();
            let step = match pending_challenge.take() {
                None if mechanism == Mechanism::Plain => {
                    self.plain.verify(users, message.into()).await
                }
                None => sasl::begin(mechanism, &users, &message),
                Some(challenge) => challenge.finish(&users, &message),
            };
            match step {
                Some(Step::Challenge(message, challenge)) => {
                    send(stream, sasl_response(head, Ok(message))).await?;
                    pending_challenge = Some(challenge);
                }
                Some(Step::Done(message)) => {
                    return send(stream, sasl_response(head, Ok(message))).await;
                }
                None => {
                    tokio::time::sleep(FAILURE_DELAY).await;
                    let why = format!(
                        "Authentication failed: invalid user name or password for {}",
                        mechanism.name()
                    );
                    send(stream, sasl_response(head, Err(why.clone()))).await?;
                    return Err(End::Refused(why));
                }
            }
        }
    }
}

fn sasl_response(head: Option<RequestHead>, outcome: Result<String, String>) -> Response {
    let Some(head) = head else {
        return outcome.map_or_else(Response::Close, |message| {
            Response::Frame(vec![
                frame::length_field(message.len()).to_vec().into(),
                message.into(),
            ])
        });
    };
    let response = SaslAuthenticateResponse::default();
    let response = match outcome {
        Ok(message) => response.with_auth_bytes(message.into()),
        Err(why) => response
            .with_error_code(ResponseError::SaslAuthenticationFailed.code())
            .with_error_message(Some(why.into())),
    };
    finish(&head, encode(&response, head.version))
}

fn refused(why: impl std::fmt::Display) -> End {
    End::Refused(format!("not logged in: {why}"))
}

fn expect<R: Decodable>(key: ApiKey, mut frame: Bytes) -> Result<(RequestHead, R), End> {
    match header::take_head(ListenerKind::Client, &mut frame).map_err(refused)? {
        Head::Request(head) if head.key == key => {
            shape::check(key, head.version, &frame).map_err(refused)?;
            let request = decode(key, head.version, frame).map_err(refused)?;
            Ok((head, request))
        }
        Head::Request(_) | Head::UnknownApiVersions { .. } => Err(refused(format!(
            "{key:?} is due; see the client's security.protocol"
        ))),
    }
}

async fn receive(stream: &mut Box<dyn Stream>) -> Result<Bytes, End> {
    frame::read_frame(stream, FRAME_BYTES)
        .await?
        .ok_or(End::Closed)
}

async fn send(stream: &mut Box<dyn Stream>, sasl_response: Response) -> Result<(), End> {
    match sasl_response {
        Response::Frame(parts) => {
            stream
                .write_all(&parts.concat())
                .await
                .map_err(End::Write)?;
            stream.flush().await.map_err(End::Write)
        }
        Response::Silence => Ok(()),
        Response::Close(why) => Err(End::Refused(why)),
    }
}
