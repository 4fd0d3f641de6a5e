//! Why a connection could not be secured.

/// What trying again may mend is told from what it will not.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// One side does not accept the other: why, and the mend.
    #[error("{0}")]
    Refused(String),
    /// The connection ended, as that to a broker does which dies.
    #[error("{0}")]
    Broken(String),
    /// There was no answer to this in time.
    #[error("no answer to {0}")]
    Silent(&'static str),
}

impl Failure {
    /// Where what was read as the length of an answer is the beginning of an alert of TLS.
    #[must_use]
    pub fn of_length(length: u32) -> Option<Self> {
        let why = "it speaks TLS; set security.protocol to SSL or SASL_SSL (--client-config-file)";
        (length >> 16 == 0x1503).then(|| Self::Refused(why.to_owned()))
    }
}
