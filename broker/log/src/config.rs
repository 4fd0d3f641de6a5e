//! How a log store is opened.

use std::path::PathBuf;

use broker_base::seeded_bug::BugSet;
use broker_base::types::Durability;
use broker_config::BrokerConfig;
use uuid::Uuid;

use crate::identity::LogIdentity;

/// The log's directory in a broker's data directory.
pub const LOG_DIR: &str = "log";

/// How a log store is opened.
#[derive(Clone, Debug)]
pub struct LogConfig {
    /// Directory of the WAL; it is made if it is not there.
    pub dir: PathBuf,
    /// When a write counts as held.
    pub durability: Durability,
    /// A WAL file is closed and a new one begun at this size, in bytes.
    pub wal_roll_bytes: u64,
    /// A checkpoint is made after this many bytes: so many are replayed at most, or eight times
    /// the checkpoint's own size.
    pub checkpoint_bytes: u64,
    /// Of what needs no replay, the newest bytes that are checked all the same before the log is
    /// opened.
    pub verify_bytes: u64,
    /// Bytes of recent batches kept in memory for tailing readers, over all partitions.
    pub cache_bytes: usize,
    /// Bytes that may wait for the committer before [`LogStore::wait_for_room`] waits.
    pub queue_bytes: usize,
    /// Appends are refused while the disk has less than this free, in bytes.
    pub min_free_bytes: u64,
    /// Rules that are switched off.
    pub bugs: BugSet,
    /// Whose log it has to be, and the id that it gets if it is begun now; `None`: anybody's.
    pub identity: Option<LogIdentity>,
}

impl LogConfig {
    /// Defaults for a log in `dir`.
    #[must_use]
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

    /// The log of a broker with these settings; if it is begun now, `id` becomes its identity,
    /// which no other log may have.
    #[must_use]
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
