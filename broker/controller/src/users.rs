//! The cluster's users: for each, what SCRAM keeps in place of a password (RFC 5802).

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The hash of a SCRAM mechanism, numbered as in Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(i8)]
pub enum ScramHash {
    /// SCRAM-SHA-256.
    Sha256 = 1,
    /// SCRAM-SHA-512.
    Sha512 = 2,
}

impl ScramHash {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];
}

/// Enough to verify a password, and not enough to log in.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Credential {
    /// Of PBKDF2.
    pub salt: Vec<u8>,
    /// Of PBKDF2.
    pub iterations: u16,
    /// Verifies the client.
    pub stored_key: Vec<u8>,
    /// Proves the broker to the client.
    pub server_key: Vec<u8>,
}

/// Commands appear in logs, and passwords can be guessed against these keys.
impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential").finish_non_exhaustive()
    }
}

/// One user's.
pub type Credentials = BTreeMap<ScramHash, Credential>;

/// A deleted user stays, without credentials: neither a late copy of a command nor a broker's
/// file of first users brings it back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct User {
    /// By mechanism.
    pub credentials: Credentials,
    /// The entry that last altered them.
    pub index: u64,
}

/// By name.
pub type Users = BTreeMap<String, User>;
