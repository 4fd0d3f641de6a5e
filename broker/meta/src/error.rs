//! Fatal errors of the metadata actor.

use broker_base::types::BrokerId;

use crate::store_writer::StoreError;

/// Why the metadata actor failed to start or exited unexpectedly. All are fatal to the process.
#[derive(Clone, Debug, thiserror::Error)]
pub enum MetaError {
    /// The settings are inconsistent.
    #[error("metadata: {0}")]
    Config(String),
    /// The controller listener cannot be bound.
    #[error("controller listener {address}: {reason}; give --controller-listen a free address")]
    Listen {
        /// The requested address.
        address: String,
        /// The operating system's error.
        reason: String,
    },
    /// The store of votes, log and snapshot cannot be read or written.
    #[error("metadata store {path}: {reason}")]
    Store {
        /// The file.
        path: String,
        /// The cause.
        reason: String,
    },
    /// Another process registered under the same broker id after this one.
    #[error("another process registered as broker {0} after this one: give each broker its own id")]
    Superseded(BrokerId),
    /// Raft stopped.
    #[error("metadata quorum: {0}")]
    Raft(String),
}

impl From<StoreError> for MetaError {
    fn from(error: StoreError) -> Self {
        let StoreError { path, reason, .. } = error;
        MetaError::Store { path, reason }
    }
}
