//! The log: one group-committed WAL per broker, and each partition's view of it.
//!
//! * [`LogStore`] owns the directory. It is opened once, replays the WAL, and hands each
//!   partition's log to one owner.
//! * [`PartitionLog`] is the single writer of one partition. Its methods do not block: they enqueue
//!   frames, and a committer thread makes many frames durable with one write and one fdatasync. The
//!   committer then invokes the callback passed to [`LogStore::partition`], and the owner reads
//!   [`PartitionLog::held_end`].
//! * [`LogSnapshot`] is the readers' view: immutable, cheap to clone and lock-free.
//!
//! Data is *held* once it meets the durability mode: fdatasynced in fsync mode, written to the
//! operating system in replicated mode.
//!
//! A partition has no files of its own. Its log is an index over extents of the WAL, plus a cache
//! of recent batches. The older part of the index is in the WAL too, so memory does not grow with
//! the log. The WAL is append-only, even for truncation and compaction.

mod config;
pub mod dump;
mod error;
pub mod metrics;
mod parked;
mod receipt;
mod shared;

mod by_time;
mod checkpoint;
mod cleaner;
mod cleaner_checkpoint;
mod committer;
mod compaction;
mod damage;
mod epoch_cache;
mod erasure;
mod extent;
mod flipped_bit;
mod frame;
mod identity;
mod index_page;
mod partition_log;
mod partition_state;
mod recovered;
mod recovery;
mod relocation;
mod retention;
mod snapshot;
mod space;
mod splice;
mod store;
mod wal;
mod wal_files;
mod wal_jobs;
mod wal_state;

pub use broker_base::records::batch::{BatchError, BatchHeader, ProducedBatch};
pub use broker_base::types::{EpochEnd, Retention};

pub use crate::cleaner_checkpoint::CleanerCheckpoint;
pub use crate::config::{LOG_DIR, LogConfig};
pub use crate::damage::RepairOutcome;
pub use crate::error::{AppendError, OpenError, PartitionError, ReadError};
pub use crate::identity::{LogFound, LogIdentity};
pub use crate::metrics::LogMetrics;
pub use crate::partition_log::{Appended, PartitionLog};
pub use crate::receipt::OnHeld;
pub use crate::recovery::TornTail;
pub use crate::retention::Arrivals;
pub use crate::snapshot::{LogSnapshot, Records, TimestampOffset};
pub use crate::store::LogStore;

#[cfg(test)]
mod tests;
