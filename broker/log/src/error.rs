//! Why a log is not opened, appended to, or read.

use std::io;

use broker_base::types::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use broker_records::batch::BatchError;
use thiserror::Error;

/// Why a log directory was not opened. Nothing in it was changed.
#[derive(Debug, Error)]
pub enum OpenError {
    /// Another process has it.
    #[error("{dir} is in use by another process: stop it, or choose another data directory")]
    InUse {
        /// The directory.
        dir: String,
    },
    /// It belongs to another broker.
    #[error(
        "{dir} is the log of broker {owner}, and this is broker {asked}: give it the data \
         directory of broker {asked}, or its own id"
    )]
    Foreign {
        /// The directory.
        dir: String,
        /// Whose it is.
        owner: BrokerId,
        /// Who wants it.
        asked: BrokerId,
    },
    /// What is on disk is not what was written, below a point known to have been durable.
    #[error(
        "{file} is corrupt at byte {position}: {reason}; nothing was changed: restore the file, \
         or move the log directory away to start over from the other replicas: what only this \
         one holds is lost then; leave the metadata directory beside it: it holds this broker's \
         votes, and without them committed metadata can be lost"
    )]
    Corrupt {
        /// The WAL file.
        file: String,
        /// Where in it.
        position: u64,
        /// What is wrong.
        reason: String,
    },
    /// A log was begun here, and nothing of it is left.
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
    /// The operating system said no.
    #[error("cannot open the log in {dir}: {source}")]
    Io {
        /// The directory, or the file in it.
        dir: String,
        /// What it said.
        source: io::Error,
    },
}

/// Why a partition's log was not handed out.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PartitionError {
    /// It has an owner already: a partition has one writer.
    #[error("the log of partition {0} is open already")]
    AlreadyOpen(TopicPartition),
    /// The topic was deleted; topic ids are not used twice.
    #[error("partition {0} was deleted")]
    Deleted(TopicPartition),
}

/// Why nothing was read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ReadError {
    /// Below the log's start or above its end.
    #[error("offset {from} is outside the log, which holds {start} to {end}")]
    OutOfRange {
        /// Asked for.
        from: Offset,
        /// The log's start.
        start: Offset,
        /// The log's written end.
        end: Offset,
    },
    /// What is on disk is not what was written.
    #[error("{file} is corrupt at byte {position}: {reason}; other replicas have the data")]
    Corrupt {
        /// The WAL file.
        file: String,
        /// Where in it.
        position: u64,
        /// What is wrong.
        reason: String,
    },
    /// The log's start has passed them since the snapshot was made, and their file is gone.
    #[error("the records at WAL position {position} were deleted")]
    Gone {
        /// Where they were.
        position: u64,
    },
    /// Too many files are open.
    #[error("cannot open {file}: {reason}")]
    Busy {
        /// The WAL file.
        file: String,
        /// What the operating system said.
        reason: String,
    },
    /// The operating system could not read.
    #[error("cannot read {file} at byte {position}: {reason}")]
    Io {
        /// The WAL file.
        file: String,
        /// Where in it.
        position: u64,
        /// What it said.
        reason: String,
    },
}

impl ReadError {
    /// The Kafka error code that says this to a client.
    #[must_use]
    pub const fn code(&self) -> i16 {
        match self {
            Self::OutOfRange { .. } | Self::Gone { .. } => 1,
            Self::Corrupt { .. } | Self::Io { .. } | Self::Busy { .. } => 56,
        }
    }
}

/// Why nothing was appended. The log is as it was.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AppendError {
    /// The disk is full, or nearly: reads go on, appends come back when there is room.
    #[error("the log's disk is full: free some space under {dir}; appends then resume")]
    DiskFull {
        /// The log's directory.
        dir: String,
    },
    /// A new file of the log is due, and this process may open no more: reads go on, appends come
    /// back when some were closed.
    #[error(
        "the log cannot begin its next file: this process, or the machine, has as many files open \
         as it may (ulimit -n); appends resume when some are closed"
    )]
    TooManyOpenFiles,
    /// The WAL has failed for good (the process is about to end) or was closed.
    #[error("the log is closed to writes: {reason}")]
    Closed {
        /// What happened.
        reason: String,
    },
    /// The topic was deleted.
    #[error("the partition was deleted")]
    Deleted,
    /// What came is not a sound batch.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// A follower's records do not continue its log (rule R12).
    #[error("records at offset {found} do not continue a log that ends at {end}")]
    NotContiguous {
        /// The log's end.
        end: Offset,
        /// Base offset of the batch.
        found: Offset,
    },
    /// A batch is of an older epoch than the log's last one, or of no epoch (rule R12).
    #[error("a batch of epoch {found} may not follow epoch {last}")]
    EpochGoesBack {
        /// Last epoch in the log.
        last: LeaderEpoch,
        /// Epoch of the batch.
        found: LeaderEpoch,
    },
    /// A truncation must know where in an extent to cut, and could not read it.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl AppendError {
    /// The Kafka error code that says this to a client.
    #[must_use]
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
