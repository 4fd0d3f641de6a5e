//! Errors from opening, appending to and reading a log.

use std::io;

use broker_base::records::batch::BatchError;
use broker_base::types::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use thiserror::Error;

/// Why a log directory could not be opened. The directory is unchanged.
#[derive(Debug, Error)]
pub enum OpenError {
    /// Another process has locked the directory.
    #[error("{dir} is in use by another process: stop it, or choose another data directory")]
    InUse {
        /// The directory.
        dir: String,
    },
    /// The log belongs to another broker.
    #[error(
        "{dir} is the log of broker {owner}, and this is broker {asked}: give it the data \
         directory of broker {asked}, or its own id"
    )]
    Foreign {
        /// The directory.
        dir: String,
        /// The broker that owns the log.
        owner: BrokerId,
        /// The broker that tried to open it.
        asked: BrokerId,
    },
    /// The WAL is corrupt below a point known to have been durable.
    #[error(
        "{file} is corrupt at byte {position}: {reason}; nothing was changed: restore the file, \
         or move the log directory away to start over from the other replicas: what only this \
         one holds is lost then; leave the metadata directory beside it: it holds this broker's \
         votes, and without them committed metadata can be lost"
    )]
    Corrupt {
        /// The WAL file.
        file: String,
        /// Byte position in the file.
        position: u64,
        /// Description of the corruption.
        reason: String,
    },
    /// The directory has an identity file but no WAL files.
    #[error(
        "{dir} says whose log it is, but has no file of it: they were removed, or their disk is \
         not mounted; nothing was changed: bring them back, or move the log directory away to \
         start over from the other replicas: what only this one held is lost then; leave the \
         metadata directory beside it"
    )]
    Gone {
        /// The directory.
        dir: String,
    },
    /// An IO error.
    #[error("cannot open the log in {dir}: {source}")]
    Io {
        /// The directory, or the file in it.
        dir: String,
        /// The underlying error.
        source: io::Error,
    },
}

/// Why a partition's log could not be opened.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PartitionError {
    /// The log is already open. A partition has a single writer.
    #[error("the log of partition {0} is open already")]
    AlreadyOpen(TopicPartition),
    /// The topic was deleted. Topic ids are never reused.
    #[error("partition {0} was deleted")]
    Deleted(TopicPartition),
}

/// Why a read failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ReadError {
    /// The offset is below the log start offset or above the log end offset.
    #[error("offset {from} is outside the log, which holds {start} to {end}")]
    OutOfRange {
        /// The requested offset.
        from: Offset,
        /// The log start offset.
        start: Offset,
        /// The log end offset.
        end: Offset,
    },
    /// The data on disk is corrupt.
    #[error("{file} is corrupt at byte {position}: {reason}; other replicas have the data")]
    Corrupt {
        /// The WAL file.
        file: String,
        /// Byte position in the file.
        position: u64,
        /// Description of the corruption.
        reason: String,
    },
    /// The records were deleted or rewritten after the snapshot was taken, and their file is gone.
    /// A newer snapshot tells which.
    #[error("the records at WAL position {position} were deleted or rewritten")]
    Gone {
        /// Their former WAL position.
        position: u64,
    },
    /// Too many files are open.
    #[error("cannot open {file}: {reason}")]
    Busy {
        /// The WAL file.
        file: String,
        /// The operating system's error.
        reason: String,
    },
    /// An IO error.
    #[error("cannot read {file} at byte {position}: {reason}")]
    Io {
        /// The WAL file.
        file: String,
        /// Byte position in the file.
        position: u64,
        /// The operating system's error.
        reason: String,
    },
}

impl ReadError {
    /// The corresponding Kafka error code.
    pub const fn code(&self) -> i16 {
        match self {
            Self::OutOfRange { .. } => 1,
            Self::Gone { .. } | Self::Corrupt { .. } | Self::Io { .. } | Self::Busy { .. } => 56,
        }
    }
}

/// Why an append failed. The log is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AppendError {
    /// The disk is full or nearly full. Reads continue, and appends resume once there is space.
    #[error("the log's disk is full: free some space under {dir}; appends then resume")]
    DiskFull {
        /// The log's directory.
        dir: String,
    },
    /// The WAL must roll, but the process is out of file descriptors. Reads continue, and appends
    /// resume once some are closed.
    #[error(
        "the log cannot begin its next file: this process, or the machine, has as many files open \
         as it may (ulimit -n); appends resume when some are closed"
    )]
    TooManyOpenFiles,
    /// The WAL was closed, or has failed permanently and the process is about to exit.
    #[error("the log is closed to writes: {reason}")]
    Closed {
        /// The cause.
        reason: String,
    },
    /// The topic was deleted.
    #[error("the partition was deleted")]
    Deleted,
    /// The batch is invalid.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The fetched records are not contiguous with the follower's log (rule R12).
    #[error("records at offset {found} do not continue a log that ends at {end}")]
    NotContiguous {
        /// The log end offset.
        end: Offset,
        /// Base offset of the batch.
        found: Offset,
    },
    /// A batch has no epoch, or an older one than the log's last (rule R12).
    #[error("a batch of epoch {found} may not follow epoch {last}")]
    EpochGoesBack {
        /// Last epoch in the log.
        last: LeaderEpoch,
        /// Epoch of the batch.
        found: LeaderEpoch,
    },
    /// A truncation could not read the extent in which it must find a batch boundary.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl AppendError {
    /// The corresponding Kafka error code.
    pub const fn code(&self) -> i16 {
        match self {
            Self::DiskFull { .. } | Self::TooManyOpenFiles | Self::Closed { .. } => 56,
            Self::Deleted => 3,
            Self::Batch(error) => error.code(),
            Self::Read(error) => error.code(),
            Self::NotContiguous { .. } | Self::EpochGoesBack { .. } => -1,
        }
    }
}
