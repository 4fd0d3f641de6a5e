//! Settings of a log store.

use std::path::PathBuf;

use broker_base::seeded_bug::BugSet;
use broker_base::types::Durability;
use broker_rules::config::BrokerConfig;
use uuid::Uuid;

use crate::identity::LogIdentity;

/// The log's directory in a broker's data directory.
pub const LOG_DIR: &str = "log";

/// Settings of a log store.
#[derive(Clone, Debug)]
pub struct LogConfig {
    /// Directory of the WAL; created if missing.
    pub dir: PathBuf,
    /// When a write counts as held.
    pub durability: Durability,
    /// The size in bytes at which the WAL rolls to a new file. On a small disk it rolls sooner.
    pub wal_roll_bytes: u64,
    /// Bytes between checkpoints, which bounds replay. Eight times the checkpoint's own size is
    /// used if that is larger.
    pub checkpoint_bytes: u64,
    /// Bytes before the newest checkpoint that recovery verifies, although it need not replay them.
    pub verify_bytes: u64,
    /// Bytes of recent batches kept in memory for tailing readers, over all partitions.
    pub cache_bytes: usize,
    /// Queued bytes at which [`LogStore::wait_for_room`] starts to wait.
    pub queue_bytes: usize,
    /// Appends are rejected while the disk has fewer free bytes than this. Unless it is 0, they
    /// also leave the room that the WAL cleaner needs.
    pub min_free_bytes: u64,
    /// The enabled seeded bugs.
    pub bugs: BugSet,
    /// The broker that must own the log, and the id for a newly created log. `None` skips the
    /// check.
    pub identity: Option<LogIdentity>,
}

impl LogConfig {
    /// Defaults for a log in `dir`.
    pub fn new(dir: PathBuf) -> Self {
        Self {
            dir,
            durability: Durability::Fsync,
            wal_roll_bytes: 64 << 20,
            checkpoint_bytes: 256 << 20,
            verify_bytes: 256 << 20,
            cache_bytes: 48 << 20,
            queue_bytes: 32 << 20,
            min_free_bytes: 16 << 20,
            bugs: BugSet::NONE,
            identity: None,
        }
    }

    /// The log settings of `broker`. A newly created log gets `id`, which must be unique.
    pub fn of(broker: &BrokerConfig, id: Uuid) -> Self {
        Self {
            identity: Some(LogIdentity {
                broker: broker.id,
                log: id,
            }),
            durability: broker.durability,
            wal_roll_bytes: broker.wal_roll_bytes,
            checkpoint_bytes: broker.log_checkpoint_bytes,
            verify_bytes: broker.log_verify_bytes,
            bugs: broker.bugs,
            ..Self::new(broker.data_dir.join(LOG_DIR))
        }
    }
}
