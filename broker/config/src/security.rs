//! TLS and SASL settings of the client port. They name files and never hold a secret themselves.

use std::path::PathBuf;

use broker_controller::users::ScramHash;

/// TLS and SASL settings. Both are off by default.
#[derive(Clone, Debug, Default)]
pub struct SecurityConfig {
    /// The broker's certificate and its chain, as PEM.
    pub certificate_file: Option<PathBuf>,
    /// Its private key, as PEM.
    pub key_file: Option<PathBuf>,
    /// CA certificates, one of which must have signed a client's certificate.
    pub client_ca_file: Option<PathBuf>,
    /// `sasl.enabled.mechanisms`; if not empty, clients must authenticate.
    pub mechanisms: Vec<Mechanism>,
    /// Initial users. Each is added unless the cluster has ever had that user.
    pub users_file: Option<PathBuf>,
}

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// RFC 4616.
    Plain,
    /// RFC 5802.
    Scram(ScramHash),
}

impl Mechanism {
    const ALL: [Self; 3] = [
        Self::Plain,
        Self::Scram(ScramHash::Sha256),
        Self::Scram(ScramHash::Sha512),
    ];

    /// The mechanism's name in the protocol.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(ScramHash::Sha256) => "SCRAM-SHA-256",
            Self::Scram(ScramHash::Sha512) => "SCRAM-SHA-512",
        }
    }
}

pub(crate) fn mechanisms(value: &str) -> Result<Vec<Mechanism>, String> {
    let one = |name: &str| {
        let mut all = Mechanism::ALL.into_iter();
        all.find(|known| known.name().eq_ignore_ascii_case(name.trim()))
            .ok_or_else(|| format!("{name:?} is none of {}", names(&Mechanism::ALL)))
    };
    value.split_terminator(',').map(one).collect()
}

pub(crate) fn names(mechanisms: &[Mechanism]) -> String {
    let names: Vec<_> = mechanisms.iter().map(|one| one.name()).collect();
    names.join(",")
}
