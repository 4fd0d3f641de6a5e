//! Divides a disk's free space between appends and the WAL cleaner.
//!
//! WAL files are removed oldest first, so the cleaner must copy up to one file's live batches
//! before any space returns. Appends therefore stop at a reserve of at least two files, and files
//! are small on a small disk. The cleaner may use three quarters of the reserve. The rest is for
//! checkpoints, deletions and the cluster's metadata.

use std::path::PathBuf;
use std::sync::Arc;

use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_runtime::storage::Storage;

use crate::config::LogConfig;

/// Files shrink until the disk holds this many, unless the configured reserve holds two anyway.
const FILES_PER_DISK: u64 = 64;
/// Copies take a little more space than the batches in them, so the reserve grows by one byte for
/// this many bytes of the WAL.
const WAL_BYTES_PER_RESERVED_BYTE: u64 = 128;

/// The disk of one log.
pub(super) struct Space {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
    /// With 0, the user wants no reserve at all.
    min_free_bytes: u64,
    /// The size at which the WAL rolls to a new file.
    pub file_bytes: u64,
    bugs: BugSet,
}

/// The free space at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    /// The bytes above the reserve.
    pub for_appends: u64,
    /// The bytes that the reserve lacks.
    pub shortfall: u64,
    /// The bytes that copies may take.
    pub for_cleaner: u64,
}

impl Room {
    /// Whether appends are refused.
    pub const fn is_full(self) -> bool {
        self.shortfall > 0
    }
}

impl Space {
    /// The log's directory must exist.
    pub fn new(storage: Arc<dyn Storage>, config: &LogConfig) -> Self {
        let mut file_bytes = config.wal_roll_bytes;
        if let Some(capacity) = storage.total_space(&config.dir)
            && config.min_free_bytes > 0
        {
            let affordable = (capacity / FILES_PER_DISK).max(config.min_free_bytes / 2);
            file_bytes = file_bytes.min(affordable);
        }
        Self {
            storage,
            dir: config.dir.clone(),
            min_free_bytes: config.min_free_bytes,
            file_bytes,
            bugs: config.bugs,
        }
    }

    /// The free bytes at which appends stop, for a WAL of this size.
    pub fn reserve(&self, wal_bytes: u64) -> u64 {
        if self.min_free_bytes == 0 {
            return 0;
        }
        self.min_free_bytes
            .max(self.file_bytes.saturating_mul(2))
            .max(wal_bytes / WAL_BYTES_PER_RESERVED_BYTE)
    }

    /// Asks the file system. A disk that does not report its free space counts as unlimited.
    pub fn measure(&self, wal_bytes: u64) -> Room {
        let free = self.storage.free_space(&self.dir).unwrap_or(u64::MAX);
        let reserve = self.reserve(wal_bytes);
        let for_cleaner = match free < reserve && self.bugs.has(SeededBug::FullDiskStaysFull) {
            false => free.saturating_sub(reserve / 4),
            true => 0,
        };
        Room {
            for_appends: free.saturating_sub(reserve),
            shortfall: reserve.saturating_sub(free),
            for_cleaner,
        }
    }
}
