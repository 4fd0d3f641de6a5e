//! Why a connection could not be secured.

/// A connection failure. The variants separate permanent from retriable failures.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// One side rejected the other. Holds the reason and the fix.
    #[error("{0}")]
    Refused(String),
    /// The connection closed, for example because the broker died.
    #[error("{0}")]
    Broken(String),
    /// The named step timed out.
    #[error("no response to {0}")]
    Silent(&'static str),
}

impl Failure {
    /// Detects a response length that is really the start of a TLS alert.
    pub fn of_length(length: u32) -> Option<Self> {
        let why = "it speaks TLS; set security.protocol to SSL or SASL_SSL (--client-config-file)";
        (length >> 16 == 0x1503).then(|| Self::Refused(why.to_owned()))
    }
}
