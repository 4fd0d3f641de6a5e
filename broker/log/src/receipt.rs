//! Who is told when a frame is held.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};

use broker_base::types::Offset;

use crate::extent::Cached;

/// The open log of a partition, as the committer knows it.
pub(super) struct Owner {
    pub on_held: OnHeld,
    /// Set before the deletion's frame is queued: nothing of the partition may follow it.
    pub deleted: AtomicBool,
    /// For the next checkpoint.
    pub high_watermark: AtomicI64,
    /// The last group in which it was told, so that it is told once a group.
    pub(crate) told_in: AtomicU64,
}

impl Owner {
    pub fn new(on_held: OnHeld, high_watermark: Offset) -> Arc<Self> {
        Arc::new(Self {
            on_held,
            high_watermark: AtomicI64::new(high_watermark.get()),
            deleted: AtomicBool::new(false),
            told_in: AtomicU64::new(0),
        })
    }
}

/// Who hears that a frame is held, and the memory that may be given back from then on.
#[derive(Clone, Default)]
pub(super) struct Receipt {
    pub owner: Option<Arc<Owner>>,
    pub cached: Option<Arc<Cached>>,
}

impl fmt::Debug for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Receipt")
    }
}

/// Called by the committer after it made something of this partition durable (or held): it must
/// not wait, nor own the store. The owner of the partition then asks [`PartitionLog::held_end`].
pub type OnHeld = Arc<dyn Fn() + Send + Sync>;
