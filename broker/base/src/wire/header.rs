//! Request and response headers, whose versions depend on the API and its version.
//!
//! Two quirks: the client id is a non-compact string even in the flexible header (v2), and the
//! ApiVersions response header is always v0, so that a client can parse it before it knows the
//! broker's versions. For the same reason, an ApiVersions request of an unknown version is parsed
//! up to its correlation id and gets a v0 response with error 35.

use crate::types::ListenerKind;
use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;

use crate::wire::shape::ShapeError;
use crate::wire::{shape, versions};

/// API key, version and correlation id.
const FIXED_PART: usize = 8;

/// A parsed request header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHead {
    /// The API.
    pub key: ApiKey,
    /// Version of the body.
    pub version: i16,
    /// Echoed in the response.
    pub correlation_id: i32,
    /// The client's `client.id`.
    pub client_id: Option<Bytes>,
}

/// The result of parsing a request header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Head {
    /// A request that this listener serves.
    Request(RequestHead),
    /// An unknown version of ApiVersions: respond in v0 with error 35.
    UnknownApiVersions {
        /// Echoed in the response.
        correlation_id: i32,
    },
}

/// Why a request is not served; its connection is closed, as Kafka does.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// Shorter than any header.
    #[error("request of {0} bytes is shorter than a header")]
    TooShort(usize),
    /// Not an API of Kafka, or not one of this listener.
    #[error("API key {key} is not served on the {} listener", listener.name())]
    UnknownApi {
        /// The key.
        key: i16,
        /// The listener that received it.
        listener: ListenerKind,
    },
    /// The version is outside the supported range.
    #[error("version {version} of {key:?} is not served: {min} to {max} are")]
    UnknownVersion {
        /// The API.
        key: ApiKey,
        /// The requested version.
        version: i16,
        /// The lowest supported version.
        min: i16,
        /// The highest supported version.
        max: i16,
    },
    /// The header is malformed.
    #[error("malformed header of {key:?} version {version}: {what}")]
    Header {
        /// The API.
        key: ApiKey,
        /// Its version.
        version: i16,
        /// The description of the problem.
        what: String,
    },
    /// The body has invalid lengths.
    #[error("malformed {key:?} version {version}: {error}")]
    Shape {
        /// The API.
        key: ApiKey,
        /// Its version.
        version: i16,
        /// The invalid length.
        error: ShapeError,
    },
    /// The body cannot be decoded.
    #[error("malformed {key:?} version {version}: {what}")]
    Body {
        /// The API.
        key: ApiKey,
        /// Its version.
        version: i16,
        /// The description of the problem.
        what: String,
    },
}

/// Consumes the header of `frame`, leaving the body.
///
/// # Errors
/// See [`RequestError`].
pub fn take_head(listener: ListenerKind, frame: &mut Bytes) -> Result<Head, RequestError> {
    if frame.len() < FIXED_PART {
        return Err(RequestError::TooShort(frame.len()));
    }
    let raw_key = frame.get_i16();
    let version = frame.get_i16();
    let correlation_id = frame.get_i32();
    let unknown = RequestError::UnknownApi {
        key: raw_key,
        listener,
    };
    let key = ApiKey::try_from(raw_key).map_err(|()| unknown.clone())?;
    let row = versions::find(listener, key).ok_or(unknown)?;
    if !(row.served_min..=row.max).contains(&version) {
        if key == ApiKey::ApiVersions {
            return Ok(Head::UnknownApiVersions { correlation_id });
        }
        return Err(RequestError::UnknownVersion {
            key,
            version,
            min: row.served_min,
            max: row.max,
        });
    }
    let malformed = |what: String| RequestError::Header { key, version, what };
    let client_id = take_client_id(frame).map_err(malformed)?;
    if key.request_header_version(version) >= 2 {
        let tags = shape::check_header_tags(frame).map_err(|error| malformed(error.to_string()))?;
        frame.advance(tags);
    }
    Ok(Head::Request(RequestHead {
        key,
        version,
        correlation_id,
        client_id,
    }))
}

fn take_client_id(frame: &mut Bytes) -> Result<Option<Bytes>, String> {
    if frame.len() < 2 {
        return Err("the client id is missing".to_owned());
    }
    let length = frame.get_i16();
    if length == -1 {
        return Ok(None);
    }
    match usize::try_from(length) {
        Ok(length) if length <= frame.len() => Ok(Some(frame.split_to(length))),
        _ => {
            let left = frame.len();
            Err(format!(
                "client id of {length} bytes, where {left} are left"
            ))
        }
    }
}

/// Encodes the frame length and header for a response of `body_length` bytes.
pub fn response_head(
    key: ApiKey,
    version: i16,
    correlation_id: i32,
    body_length: usize,
) -> BytesMut {
    let flexible = key.response_header_version(version) >= 1;
    let length = 4 + usize::from(flexible) + body_length;
    let mut head = BytesMut::with_capacity(9);
    head.extend_from_slice(&length_field(length));
    head.extend_from_slice(&correlation_id.to_be_bytes());
    if flexible {
        head.extend_from_slice(&[0]);
    }
    head
}

/// Encodes the length prefix for a frame of `length` bytes.
///
/// # Panics
/// If the frame exceeds the format's 2 GiB, which no size limit allows.
pub fn length_field(length: usize) -> [u8; 4] {
    i32::try_from(length)
        .expect("frames are limited far below 2 GiB")
        .to_be_bytes()
}
