//! Why a broker's part of the quorum does not start, or ends.

use broker_base::types::BrokerId;

use crate::store_writer::StoreError;

/// Why the metadata actor did not start, or stopped by itself. All are final: the process stops.
#[derive(Clone, Debug, thiserror::Error)]
pub enum MetaError {
    /// The settings contradict themselves.
    #[error("metadata: {0}")]
    Config(String),
    /// The controller listener cannot be had.
    #[error("controller listener {address}: {reason}; give --controller-listen a free address")]
    Listen {
        /// Asked for.
        address: String,
        /// The operating system's answer.
        reason: String,
    },
    /// The store of votes, log and snapshot cannot be read or written.
    #[error("metadata store {path}: {reason}")]
    Store {
        /// The file.
        path: String,
        /// What went wrong.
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
