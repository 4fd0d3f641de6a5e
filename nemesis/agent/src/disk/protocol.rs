//! The commands that a fault-injecting disk accepts, and the counters that it reports.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A command to a node's fault-injecting disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskOrder {
    /// The machine loses power, and what was not synced.
    LosePower {
        /// Some blocks of what was not synced are there all the same.
        torn: bool,
    },
    /// Nothing more fits, or everything fits again.
    Full(bool),
    /// The next sync fails; or does not, if it was to and has not come yet.
    FailSync(bool),
    /// Every read fails with an I/O error; or no more.
    FailReads(bool),
    /// Each sync takes this long; zero: as long as it takes.
    Slow(Duration),
    /// One bit of what is stored turns over.
    FlipBit,
    /// The newest file of records loses some of its end.
    CutTail,
}

/// The counters of a fault-injecting disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct DiskReport {
    /// Bytes that still fit.
    pub room: u64,
    /// Bytes that were written and not synced.
    pub unsynced_bytes: u64,
    /// Writes that were not synced when power was last lost.
    pub lost_writes: u64,
    /// Bytes of them that are gone.
    pub lost_bytes: u64,
    /// Bytes of them that are there all the same.
    pub kept_bytes: u64,
    /// Names made, changed or removed that were not durable when power was last lost.
    pub lost_names: u64,
    /// Writes that were refused because nothing fits.
    pub refused: u64,
    /// Syncs that succeeded.
    pub syncs: u64,
    /// What the last of them took, in microseconds.
    pub last_sync_us: u64,
    /// Syncs that failed by order.
    pub failed_syncs: u64,
    /// Whether a sync that is to fail has not come yet.
    pub sync_will_fail: bool,
    /// Reads that failed by order, since the last order.
    pub failed_reads: u64,
    /// The last bit that was turned over: in which file, at which byte.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flipped: Option<String>,
    /// What was cut off last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cut: Option<String>,
}
