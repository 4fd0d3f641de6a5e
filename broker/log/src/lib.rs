//! The log: one group-committed WAL per broker, and each partition's view of it.
//!
//! * [`LogStore`] owns the directory: it is opened once, replays the WAL, and hands out each
//!   partition's log to one owner.
//! * [`PartitionLog`] is the single writer of one partition. Its methods do not wait: they put
//!   frames into the WAL's queue, and a committer thread makes many of them durable with one
//!   write and one fdatasync. The owner is told through the callback that it gave to
//!   [`LogStore::partition`], and asks [`PartitionLog::held_end`].
//! * [`LogSnapshot`] is what readers see: immutable, cheap to clone, no locks.
//!
//! A partition has no files of its own: its log is an index over extents of the WAL, plus the
//! bytes of recent batches in memory. The WAL is append-only, truncation included, so whatever a
//! snapshot points to stays readable.

mod config;
pub mod dump;
mod error;
pub mod metrics;
mod parked;
mod receipt;
mod shared;

mod by_time;
mod checkpoint;
mod committer;
mod damage;
mod epoch_cache;
mod erasure;
mod extent;
mod flipped_bit;
mod frame;
mod identity;
mod keeper;
mod ledger;
mod partition_log;
mod partition_state;
mod recovery;
mod replayed;
mod retention;
mod snapshot;
mod store;
mod wal;
mod wal_files;
mod wal_jobs;

pub use broker_base::types::{EpochEnd, Retention};
pub use broker_records::batch::{BatchError, BatchHeader, ProducedBatch};

pub use crate::config::{LOG_DIR, LogConfig};
pub use crate::damage::Mended;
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
