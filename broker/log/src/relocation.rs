//! Hands the WAL cleaner's changes of a partition's index to its writer and readers.
//!
//! Appends commute with everything. Any other record of the writer is a *rewrite*, and depends on
//! the index as the WAL has it at that point. So do the cleaner's copies and index pages. The two
//! therefore take turns: the cleaner enqueues nothing for a partition until it has folded the last
//! rewrite, and a rewrite begins by adopting the index that the cleaner has published.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use arc_swap::ArcSwapOption;
use broker_base::types::{Lsn, Offset, TopicId, TopicPartition};
use broker_runtime::locks::{Lock, Mutex};

use crate::extent::Index;
use crate::partition_state::PartitionState;
use crate::receipt::Owner;

/// Stands for the end of a rewrite in progress.
const REWRITING: Lsn = Lsn(u64::MAX);

/// A partition's index after a record of the cleaner.
struct Relocated {
    index: Index,
    /// The offset at which `index` ends.
    end: Offset,
    /// The LSN of that record.
    at: Lsn,
    /// The end of the last rewrite before it.
    rewritten: Lsn,
}

/// The index that the cleaner last published for one partition. Reading it takes no lock.
#[derive(Clone, Default)]
pub(super) struct Published(Arc<ArcSwapOption<Relocated>>);

impl Published {
    /// The index of `state` with the cleaner's changes, and the LSN of the last one. `None` if it
    /// has them all, or a rewrite lies between them.
    pub(crate) fn index_for(&self, state: &PartitionState) -> Option<(Index, Lsn)> {
        let newest = self.0.load();
        let newest = newest.as_ref()?;
        if newest.rewritten != state.rewritten || newest.at <= state.relocated {
            return None;
        }
        let mut index = newest.index.fork();
        let appended = state.index.iter_from(state.index.position(newest.end));
        appended.for_each(|extent| index.push(extent.clone()));
        Some((index, newest.at))
    }
}

#[derive(Default)]
struct Turn {
    /// The end of the writer's last rewrite.
    rewritten: Lsn,
    owner: Weak<Owner>,
    published: Published,
}

/// The turns of all partitions.
pub(super) struct Relocations(Mutex<BTreeMap<TopicPartition, Turn>>);

impl Default for Relocations {
    fn default() -> Self {
        Self(Mutex::new(Lock::WalRelocations, BTreeMap::new()))
    }
}

impl Relocations {
    /// Registers a partition's writer, which is notified of the cleaner's records.
    pub fn open(&self, tp: TopicPartition, owner: &Arc<Owner>) -> Published {
        let mut all = self.0.lock();
        let turn = all.entry(tp).or_default();
        turn.owner = Arc::downgrade(owner);
        turn.published.clone()
    }

    /// Call it only when the deletion is folded: until then a writer may have the turn.
    pub fn forget(&self, topic: TopicId) {
        self.0.lock().retain(|tp, _| tp.topic != topic);
    }

    /// Keeps the cleaner out until [`Self::end_rewrite`].
    pub fn begin_rewrite(&self, tp: TopicPartition) {
        self.end_rewrite(tp, REWRITING);
    }

    /// Lets the cleaner continue once it has folded the WAL up to `end`.
    pub fn end_rewrite(&self, tp: TopicPartition, end: Lsn) {
        if let Some(turn) = self.0.lock().get_mut(&tp) {
            turn.rewritten = end;
        }
    }

    /// Calls `enqueue` with the partition's writer, unless it has a rewrite above `folded`. It
    /// returns its record's LSN and the resulting state, which is published.
    pub fn relocate(
        &self,
        tp: TopicPartition,
        folded: Lsn,
        enqueue: impl FnOnce(Option<Arc<Owner>>) -> Option<(Lsn, PartitionState)>,
    ) -> bool {
        let mut all = self.0.lock();
        let turn = all.entry(tp).or_default();
        if turn.rewritten > folded {
            return false;
        }
        let Some((at, state)) = enqueue(turn.owner.upgrade()) else {
            return false;
        };
        turn.published.0.store(Some(Arc::new(Relocated {
            index: state.index,
            end: state.end,
            at,
            rewritten: turn.rewritten,
        })));
        true
    }
}
