//! The cluster's users and their SCRAM credentials (RFC 5802).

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
    /// All supported hashes.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];
}

/// A SCRAM credential: enough to verify a password, but not to authenticate.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Credential {
    /// The PBKDF2 salt.
    pub salt: Vec<u8>,
    /// The PBKDF2 iteration count.
    pub iterations: u16,
    /// Verifies the client.
    pub stored_key: Vec<u8>,
    /// Authenticates the broker to the client.
    pub server_key: Vec<u8>,
}

/// Redacts the keys: commands are logged, and the keys allow offline password guessing.
impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential").finish_non_exhaustive()
    }
}

/// One user's credentials, by hash.
pub type Credentials = BTreeMap<ScramHash, Credential>;

/// A user. A deleted one remains without credentials, so that neither a late duplicate command nor
/// a broker's initial users file can recreate it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct User {
    /// Credentials by mechanism.
    pub credentials: Credentials,
    /// The log index of the last change.
    pub index: u64,
}

/// Users by name.
pub type Users = BTreeMap<String, User>;
