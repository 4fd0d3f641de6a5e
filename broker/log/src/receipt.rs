//! Notification of a partition's owner when its frames are held.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};

use broker_base::types::Offset;

use crate::extent::Cached;

/// The committer's handle on a partition's open log.
pub(super) struct Owner {
    pub on_held: OnHeld,
    /// Set before the deletion is enqueued, so that no frame of the partition follows it.
    pub deleted: AtomicBool,
    /// The high watermark for the next checkpoint.
    pub high_watermark: AtomicI64,
    /// The last group for which the owner was notified, to notify it once per group.
    pub(crate) notified_in: AtomicU64,
}

impl Owner {
    pub fn new(on_held: OnHeld, high_watermark: Offset) -> Arc<Self> {
        Arc::new(Self {
            on_held,
            high_watermark: AtomicI64::new(high_watermark.get()),
            deleted: AtomicBool::new(false),
            notified_in: AtomicU64::new(0),
        })
    }
}

/// The owner to notify when a frame is held, and the cache entry that becomes evictable then.
#[derive(Clone, Default)]
pub(super) struct Receipt {
    pub owner: Option<Arc<Owner>>,
    pub cached: Option<Arc<Cached>>,
    /// The frame has old batches, which must not displace those that consumers are about to read.
    pub evict_at_once: bool,
}

impl fmt::Debug for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Receipt")
    }
}

/// Called by the committer when more of this partition is held. It must not block or own the store.
/// The partition's owner then reads [`PartitionLog::held_end`].
pub type OnHeld = Arc<dyn Fn() + Send + Sync>;
