//! A client connection to another broker's Kafka listener: one request at a time, each with a
//! timeout. After any error the connection is unusable, and the caller must reconnect.

use std::time::Duration;

use broker_base::types::Endpoint;
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use tokio::io::BufReader;

use crate::net::frame::{self, FrameError};
use crate::net::transport::{self, ReadHalf, Transport, WriteHalf};

/// Why a call got no response. None of these says whether the request took effect.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// Connecting failed.
    #[error("cannot connect to {0}")]
    Connect(#[source] std::io::Error),
    /// The socket failed.
    #[error("cannot send to {peer}: {error}")]
    Send {
        /// The peer's address.
        peer: String,
        /// The OS error.
        error: std::io::Error,
    },
    /// The response is not a valid frame.
    #[error("answer of {peer}: {error}")]
    Frame {
        /// The peer's address.
        peer: String,
        /// The framing error.
        error: FrameError,
    },
    /// The peer closed the connection without responding.
    #[error("{0} closed the connection instead of answering")]
    Closed(String),
    /// No response arrived in time.
    #[error("no answer from {peer} within {timeout:?}")]
    TimedOut {
        /// The peer's address.
        peer: String,
        /// The timeout that expired.
        timeout: Duration,
    },
    /// A message cannot be encoded or decoded: a bug on one side.
    #[error("message to or from {peer}: {what}")]
    Format {
        /// The peer's address.
        peer: String,
        /// The codec's error message.
        what: String,
    },
}

/// One connection, used by one task.
pub struct Connection {
    reader: BufReader<ReadHalf>,
    writer: WriteHalf,
    peer: String,
    client_id: StrBytes,
    next_correlation_id: i32,
    max_response_bytes: usize,
}

impl Connection {
    /// Connects to `endpoint` over `transport`. `client_id` appears in the peer's logs. A response
    /// larger than `max_response_bytes` is rejected.
    ///
    /// # Errors
    /// [`CallError::Connect`], also when `timeout` expires.
    pub async fn open(
        transport: &Transport,
        endpoint: &Endpoint,
        client_id: &str,
        max_response_bytes: usize,
        timeout: Duration,
    ) -> Result<Self, CallError> {
        let (reader, writer) = transport
            .connect(endpoint, timeout)
            .await
            .map_err(CallError::Connect)?;
        Ok(Self {
            reader: BufReader::with_capacity(16 << 10, reader),
            writer,
            peer: format!("{}:{}", endpoint.host, endpoint.port),
            client_id: StrBytes::from_string(client_id.to_owned()),
            next_correlation_id: 0,
            max_response_bytes,
        })
    }

    /// Sends `request` and waits for its response.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<R::Response, CallError> {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = correlation_id.wrapping_add(1);
        let frame = encode_request(request, version, correlation_id, &self.client_id)
            .map_err(|what| self.format_error(what))?;
        let response = match tokio::time::timeout(timeout, self.exchange(&frame)).await {
            Ok(response) => response?,
            Err(_) => {
                let peer = self.peer.clone();
                return Err(CallError::TimedOut { peer, timeout });
            }
        };
        decode_response::<R>(response, version, correlation_id)
            .map_err(|what| self.format_error(what))
    }

    async fn exchange(&mut self, frame: &[u8]) -> Result<Bytes, CallError> {
        if let Err(error) = transport::send(&mut self.writer, frame).await {
            let peer = self.peer.clone();
            return Err(CallError::Send { peer, error });
        }
        match frame::read_response(&mut self.reader, self.max_response_bytes).await {
            Ok(Some(response)) => Ok(response),
            Ok(None) => Err(CallError::Closed(self.peer.clone())),
            Err(error) => {
                let peer = self.peer.clone();
                Err(CallError::Frame { peer, error })
            }
        }
    }

    fn format_error(&self, what: String) -> CallError {
        let peer = self.peer.clone();
        CallError::Format { peer, what }
    }
}

/// Encodes a request frame, including the length field.
///
/// # Errors
/// When `request` has a field that `version` lacks.
pub fn encode_request<R: Request>(
    request: &R,
    version: i16,
    correlation_id: i32,
    client_id: &StrBytes,
) -> Result<Bytes, String> {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(client_id.clone()));
    let mut frame = BytesMut::zeroed(4);
    header
        .encode(&mut frame, R::header_version(version))
        .and_then(|()| request.encode(&mut frame, version))
        .map_err(|error| error.to_string())?;
    let length = frame::length_field(frame.len() - 4);
    frame[..4].copy_from_slice(&length);
    Ok(frame.freeze())
}

/// Decodes a response frame (without its length field).
///
/// # Errors
/// When it is malformed, or has another correlation id.
pub fn decode_response<R: Request>(
    mut frame: Bytes,
    version: i16,
    correlation_id: i32,
) -> Result<R::Response, String> {
    let header_version = <R::Response as HeaderVersion>::header_version(version);
    let header =
        ResponseHeader::decode(&mut frame, header_version).map_err(|error| error.to_string())?;
    if header.correlation_id != correlation_id {
        let got = header.correlation_id;
        return Err(format!(
            "answer to request {got} instead of {correlation_id}"
        ));
    }
    R::Response::decode(&mut frame, version).map_err(|error| error.to_string())
}
