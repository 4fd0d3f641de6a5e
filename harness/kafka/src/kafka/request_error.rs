//! Why a request has failed, and whose failure that is.

use std::time::Duration;

use crate::security::Failure;

/// Who is to blame for a failed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Culprit {
    /// The broker, or a fault between it and the client.
    Cluster,
    /// The run's credentials or workload do not fit the broker.
    Settings,
    /// A defect of the harness.
    Harness,
}

#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    #[error("broker {address} cannot be reached: {why}; is it running?")]
    Unreachable {
        address: String,
        /// The operating system's error.
        why: String,
    },
    /// TLS or SASL authentication failed, on either side.
    #[error("broker {address}: {why}")]
    Denied {
        address: String,
        /// The reason, and how to fix it.
        why: String,
    },
    #[error("broker {address} did not respond to {what} within {within:?}")]
    Timeout {
        address: String,
        /// The name of the request.
        what: &'static str,
        within: Duration,
    },
    /// The connection was closed or is out of sync.
    #[error("the connection to broker {address} was lost: {why}")]
    Broken { address: String, why: String },
    #[error("broker {address} violated the protocol: {why}")]
    Protocol { address: String, why: String },
    /// The response cannot be decoded, for example because it is truncated.
    #[error("broker {address} sent a response that cannot be decoded: {why}")]
    Malformed { address: String, why: String },
    /// The broker and this client share no version of the API that has the request's fields.
    #[error(
        "broker {address} does not support API {key} in any version up to {wanted} that can carry \
         the request"
    )]
    Unsupported {
        address: String,
        key: i16,
        /// The newest version that we would use.
        wanted: i16,
    },
    /// The response has an error code.
    #[error("broker {address} responded to {what} with {code}{}", explain(message))]
    Refused {
        address: String,
        /// The name of the request.
        what: &'static str,
        /// Kafka's name of the error.
        code: String,
        /// The broker's error message; may be empty.
        message: String,
    },
    /// Nothing was sent.
    #[error(
        "the harness cannot encode its own {api} request in version {version}: {why}; this is a \
         defect of the harness, and not of the broker"
    )]
    Unencodable {
        api: String,
        version: i16,
        why: String,
    },
}

fn explain(message: &str) -> String {
    if message.is_empty() {
        String::new()
    } else {
        format!(": {message}")
    }
}

impl RequestError {
    pub(super) fn of(failure: Failure, address: &str, within: Duration) -> Self {
        let address = address.to_owned();
        match failure {
            Failure::Refused(why) => Self::Denied { address, why },
            Failure::Broken(why) => Self::Broken { address, why },
            Failure::Silent(what) => Self::Timeout {
                address,
                what,
                within,
            },
        }
    }

    /// A short name for the history: Kafka's where there is one.
    pub fn code(&self) -> &str {
        match self {
            RequestError::Unreachable { .. } => "UNREACHABLE",
            RequestError::Denied { .. } => "DENIED",
            RequestError::Timeout { .. } => "TIMEOUT",
            RequestError::Broken { .. } => "DISCONNECTED",
            RequestError::Protocol { .. } => "PROTOCOL",
            RequestError::Malformed { .. } => "MALFORMED",
            RequestError::Unsupported { .. } => "UNSUPPORTED_VERSION",
            RequestError::Refused { code, .. } => code,
            RequestError::Unencodable { .. } => "HARNESS",
        }
    }

    pub fn culprit(&self) -> Culprit {
        match self {
            Self::Unreachable { .. }
            | Self::Timeout { .. }
            | Self::Broken { .. }
            | Self::Protocol { .. }
            | Self::Malformed { .. }
            | Self::Refused { .. } => Culprit::Cluster,
            Self::Denied { .. } | Self::Unsupported { .. } => Culprit::Settings,
            Self::Unencodable { .. } => Culprit::Harness,
        }
    }
}
