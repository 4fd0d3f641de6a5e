//! The serialization of metadata: one version byte, then JSON.
//!
//! The version distinguishes later formats from this one; an unknown version is an error. JSON is
//! used because there are only tens of commands per second, and a readable log is worth the space.
//! Decoding never allocates more than a small multiple of its input.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The reason why metadata cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The input is empty.
    #[error("{what}: empty")]
    Empty {
        /// The kind of record.
        what: &'static str,
    },
    /// Written by a newer broker, or not by a broker at all.
    #[error("{what}: version {found} is not known, this broker reads version {known}")]
    Version {
        /// The kind of record.
        what: &'static str,
        /// The version in the first byte.
        found: u8,
        /// The version that this broker reads.
        known: u8,
    },
    /// The version is known, but the JSON is invalid.
    #[error("{what}: {reason}")]
    Malformed {
        /// The kind of record.
        what: &'static str,
        /// The parser's error message.
        reason: String,
    },
}

/// A kind of record and the version in which it is written.
#[derive(Clone, Copy, Debug)]
pub struct Format {
    /// The kind of record, for error messages.
    pub what: &'static str,
    /// The first byte.
    pub version: u8,
}

impl Format {
    /// Encodes `value`.
    pub fn encode<T: Serialize>(self, value: &T) -> Vec<u8> {
        let mut bytes = vec![self.version];
        serde_json::to_writer(&mut bytes, value)
            .expect("metadata is plain data with string keys, and a Vec takes every byte");
        bytes
    }

    /// Decodes `bytes`.
    ///
    /// # Errors
    /// [`CodecError`].
    pub fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, CodecError> {
        let what = self.what;
        let (&found, json) = bytes.split_first().ok_or(CodecError::Empty { what })?;
        if found != self.version {
            let known = self.version;
            return Err(CodecError::Version { what, found, known });
        }
        serde_json::from_slice(json).map_err(|error| CodecError::Malformed {
            what,
            reason: error.to_string(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMAT: Format = Format {
        what: "pair",
        version: 3,
    };

    #[test]
    fn values_round_trip_and_other_bytes_are_refused() {
        let bytes = FORMAT.encode(&(1, "x".to_owned()));
        assert_eq!(bytes[0], 3);
        assert_eq!(
            FORMAT.decode::<(i32, String)>(&bytes),
            Ok((1, "x".to_owned()))
        );
        assert!(matches!(
            FORMAT.decode::<(i32, String)>(&[]),
            Err(CodecError::Empty { .. })
        ));
        assert!(matches!(
            FORMAT.decode::<(i32, String)>(&[4, b'1']),
            Err(CodecError::Version { found: 4, .. })
        ));
        assert!(matches!(
            FORMAT.decode::<(i32, String)>(&bytes[..4]),
            Err(CodecError::Malformed { .. })
        ));
    }
}
