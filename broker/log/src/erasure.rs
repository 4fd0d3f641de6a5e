//! Getting a deleted topic's bytes off the disk, however few they are.
//!
//! They lie between the records of other topics, and WAL files go oldest first: all that lives in
//! the files up to the deletion has to be written again. So an erasure waits the longer the more it
//! costs, and takes along every deletion that came meanwhile. The keeper carries it out; the time
//! is kept by whoever calls [`super::LogStore::erase_deleted`].

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// What erasures write at most, on average.
const BYTES_PER_SECOND: u64 = 8 << 20;

/// Between the keeper and the store.
#[derive(Debug, Default)]
pub(super) struct Erasure {
    /// Bytes that the next one would write, and one more; 0: none is needed, or one is going on.
    cost: AtomicU64,
    ordered: AtomicBool,
}

impl Erasure {
    /// An erasure is needed, and would write this many bytes.
    pub fn offer(&self, bytes: u64) {
        self.cost.store(bytes + 1, Ordering::Release);
    }

    /// None is needed, or it has begun.
    pub fn withdraw(&self) {
        self.cost.store(0, Ordering::Release);
    }

    /// What the one that is needed costs: bytes, and how long it is to wait.
    pub fn cost(&self) -> Option<(u64, Duration)> {
        let bytes = self.cost.load(Ordering::Acquire).checked_sub(1)?;
        Some((bytes, Duration::from_secs(1 + bytes / BYTES_PER_SECOND)))
    }

    pub fn order(&self) {
        self.ordered.store(true, Ordering::Release);
    }

    pub fn take_order(&self) -> bool {
        self.ordered.swap(false, Ordering::AcqRel)
    }
}
