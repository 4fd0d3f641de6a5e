//! The broker's transaction settings. Names and help texts are in `settings`.

use std::time::Duration;

/// The settings of the transaction coordinator.
#[derive(Clone, Debug)]
pub struct TransactionConfig {
    /// `transaction.state.log.num.partitions`; used when that topic is created.
    pub partitions: i32,
    /// `transaction.max.timeout.ms`.
    pub max_timeout: Duration,
    /// `transactional.id.expiration.ms`.
    pub id_expiration: Duration,
    /// Memory for all transactional ids of the cluster; each partition of the topic has its share.
    pub max_bytes: usize,
    /// The highest epoch that a producer is given. The one above it is reserved for markers.
    pub max_producer_epoch: i16,
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self {
            partitions: 6,
            max_timeout: Duration::from_secs(15 * 60),
            id_expiration: Duration::from_secs(7 * 24 * 3600),
            max_bytes: 256 << 20,
            max_producer_epoch: i16::MAX - 1,
        }
    }
}
