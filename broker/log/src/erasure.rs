//! Scheduling of erasure: removing a deleted topic's bytes from the disk, however few they are.
//!
//! Those bytes are interleaved with other topics' records, and WAL files are removed oldest first,
//! so all live data up to the deletion must be rewritten. An erasure is therefore delayed in
//! proportion to its cost, and covers all deletions in the meantime. The cleaner performs it; the
//! caller of [`super::LogStore::erase_deleted`] keeps the time.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// Upper bound on the average write rate of erasures.
const BYTES_PER_SECOND: u64 = 8 << 20;

/// Erasure state shared by the cleaner and the store.
#[derive(Debug, Default)]
pub(super) struct Erasure {
    /// Bytes that the next erasure would write, plus one; 0 if none is needed or one is running.
    cost: AtomicU64,
    requested: AtomicBool,
}

impl Erasure {
    /// Records that an erasure is needed and would write `bytes`.
    pub fn offer(&self, bytes: u64) {
        self.cost.store(bytes + 1, Ordering::Release);
    }

    /// Records that no erasure is needed, or that it has started.
    pub fn withdraw(&self) {
        self.cost.store(0, Ordering::Release);
    }

    /// The pending erasure's size in bytes and its required delay.
    pub fn cost(&self) -> Option<(u64, Duration)> {
        let bytes = self.cost.load(Ordering::Acquire).checked_sub(1)?;
        Some((bytes, Duration::from_secs(1 + bytes / BYTES_PER_SECOND)))
    }

    pub fn request(&self) {
        self.requested.store(true, Ordering::Release);
    }

    pub fn take_request(&self) -> bool {
        self.requested.swap(false, Ordering::AcqRel)
    }
}
