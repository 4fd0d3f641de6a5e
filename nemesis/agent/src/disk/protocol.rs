//! The commands that a fault-injecting disk accepts, and the counters that it reports.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The error of a command that damages a file, on a disk without data. It is part of the
/// protocol, which released agents speak, so it cannot be reworded.
pub const NO_RECORDS: &str = "no file holds records yet";

/// A command to a node's fault-injecting disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskOrder {
    /// Simulates a power loss, which discards unsynced data.
    LosePower {
        /// Some unsynced sectors survive.
        torn: bool,
    },
    /// Makes the disk full, or frees it again.
    Full(bool),
    /// Makes the next fsync fail, or cancels such a pending failure.
    FailSync(bool),
    /// Starts or stops failing every read with an I/O error.
    FailReads(bool),
    /// Adds this delay to each fsync. Zero removes it.
    Slow(Duration),
    /// Flips one stored bit.
    FlipBit,
    /// Truncates the tail of the most recently written record file.
    CutTail,
}

/// The counters of a fault-injecting disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct DiskReport {
    /// Free space in bytes.
    pub room: u64,
    /// Bytes that were written and not synced.
    pub unsynced_bytes: u64,
    /// Unsynced writes at the last power loss.
    pub lost_writes: u64,
    /// The bytes of those writes that were lost.
    pub lost_bytes: u64,
    /// The bytes of those writes that survived.
    pub kept_bytes: u64,
    /// Directory entry changes that were not durable at the last power loss.
    pub lost_names: u64,
    /// Writes rejected because the disk was full.
    pub refused: u64,
    /// Syncs that succeeded.
    pub syncs: u64,
    /// The duration of the last successful fsync, in microseconds.
    pub last_sync_us: u64,
    /// Injected fsync failures.
    pub failed_syncs: u64,
    /// Whether an injected fsync failure is still pending.
    pub sync_will_fail: bool,
    /// Injected read failures since that fault last began.
    pub failed_reads: u64,
    /// The file and byte offset of the last bit flip.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flipped: Option<String>,
    /// The size and file of the last truncation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cut: Option<String>,
}

/// A request that is answered with a [`DiskUsage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "usage", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum UsageRequest {
    /// Only reports.
    Report,
    /// First makes everything durable, as `sync` does.
    SyncAll,
    /// Also looks for a file that a corruption could hit.
    FindRecords,
}

/// How a fault-injecting disk was used, and where it has differed from a real one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct DiskUsage {
    /// Whether a file has ever been created on it.
    pub is_used: bool,
    /// Whether [`UsageRequest::FindRecords`] has found no file with data.
    pub lacks_records: bool,
    /// The syncs that it has begun to delay.
    pub slowed_syncs: u64,
    /// The system calls that it has refused, although ext4 and XFS support them.
    pub refused_calls: BTreeSet<String>,
    /// What the last power loss did that POSIX allows, and that ext4 and XFS rarely or never do.
    /// Each comes with the path of one example.
    pub harsher: BTreeMap<Harshness, PathBuf>,
}

/// A way in which a power loss is harsher here than on ext4 and XFS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Harshness {
    /// A file has grown, and has zeros in place of appended bytes.
    ZerosInFile,
    /// A change to a directory was undone, although something else was synced after it.
    UndoneName,
    /// A truncation was undone, although something else was synced after it.
    UndoneTruncation,
}
