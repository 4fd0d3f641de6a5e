//! Tells which of thousands of partitions have published a view, without touching the others.
//!
//! Loading an idle partition's view costs several cache misses. The counters of all partitions lie
//! side by side instead.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};

use broker_rules::controller::state::MAX_CLUSTER_PARTITIONS;

/// The counters of one broker.
pub(crate) struct Counters {
    all: Arc<[AtomicU32]>,
    next: AtomicUsize,
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            all: (0..MAX_CLUSTER_PARTITIONS).map(|_| 0.into()).collect(),
            next: 0.into(),
        }
    }
}

impl Counters {
    /// After many deletions two partitions may share a counter, which causes only needless loads.
    pub fn allocate(&self) -> Counter {
        Counter {
            all: Arc::clone(&self.all),
            index: self.next.fetch_add(1, Ordering::Relaxed) % self.all.len(),
        }
    }
}

/// Counts the views of one partition.
#[derive(Clone)]
pub(crate) struct Counter {
    all: Arc<[AtomicU32]>,
    index: usize,
}

impl Counter {
    /// Call it after the view is stored, and before its waiters are woken.
    pub(crate) fn increment(&self) {
        self.all[self.index].fetch_add(1, Ordering::SeqCst);
    }

    fn get(&self) -> u32 {
        self.all[self.index].load(Ordering::SeqCst)
    }

    pub fn watch(&self) -> ViewWatch {
        ViewWatch {
            seen: self.get(),
            counter: self.clone(),
        }
    }
}

/// Tells whether a partition has a newer view than the first one that was loaded after this was
/// created.
pub struct ViewWatch {
    counter: Counter,
    seen: u32,
}

impl ViewWatch {
    /// Whether there may be a newer view.
    pub fn has_changed(&self) -> bool {
        self.counter.get() != self.seen
    }
}
