//! TLS and SASL settings. They name files and never hold a secret themselves.

use std::path::PathBuf;

use crate::controller::users::ScramHash;

/// The client port's TLS and SASL settings. Both are off by default.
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

/// Mutual TLS on the replication and controller ports, and for the admin port's commands. It is
/// off by default.
#[derive(Clone, Debug)]
pub struct InterBrokerTlsConfig {
    /// This broker's certificate and its chain, as PEM. It is shown as a server and as a client.
    pub certificate_file: Option<PathBuf>,
    /// Its private key, as PEM.
    pub key_file: Option<PathBuf>,
    /// CA certificates, one of which must have signed a peer's certificate.
    pub ca_file: Option<PathBuf>,
    /// The DNS name for which every broker's certificate is valid.
    pub name: String,
    /// Whether plaintext is still used or accepted.
    pub mode: TlsMode,
}

impl Default for InterBrokerTlsConfig {
    fn default() -> Self {
        Self {
            certificate_file: None,
            key_file: None,
            ca_file: None,
            name: "broker.internal".to_owned(),
            mode: TlsMode::Require,
        }
    }
}

impl InterBrokerTlsConfig {
    /// Whether any of its files is given.
    pub const fn is_enabled(&self) -> bool {
        self.certificate_file.is_some() || self.key_file.is_some() || self.ca_file.is_some()
    }
}

/// The steps by which a running cluster turns on TLS. Brokers in adjacent steps work together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsMode {
    /// Accepts TLS and plaintext, and connects in plaintext.
    Allow,
    /// Accepts both, and connects with TLS.
    Prefer,
    /// Accepts only TLS.
    Require,
}

impl TlsMode {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Prefer => "prefer",
            Self::Require => "require",
        }
    }

    pub(crate) fn parse(value: &str) -> Result<Self, String> {
        let mut all = [Self::Allow, Self::Prefer, Self::Require].into_iter();
        all.find(|mode| mode.name() == value)
            .ok_or_else(|| format!("{value:?} is none of allow, prefer and require"))
    }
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
