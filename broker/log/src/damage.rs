//! Detection and repair of corrupt batches. Reads and the periodic scrub detect them, and the
//! leader's copy replaces them.
//!
//! A follower refetches only the corrupt batches, and keeps its log end offset and all intact data.
//! Until then its fetch offset is the start of the damage, so the high watermark cannot pass that
//! point on its account, and it leaves the ISR if it keeps lagging. The repaired copy goes to the
//! end of the WAL, like the cleaner's copies.
//!
//! A leader has no replica to fetch from. It rewrites the batches that recovery could correct (a
//! single flipped bit). For other damage it returns an error to consumers, and repairs its log once
//! it is a follower.

use broker_base::types::{LeaderEpoch, Offset};
use broker_records::batch;
use bytes::Bytes;

use crate::error::AppendError;
use crate::extent::Extent;
use crate::frame::Payload;
use crate::partition_log::PartitionLog;
use crate::recovery::CorrectedFrame;
use crate::snapshot::LogSnapshot;

/// The outcome of repairing corrupt batches with the leader's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairOutcome {
    /// The batches were restored, as far as the leader's records reached.
    Replaced,
    /// The leader's log diverges from this one within the damage.
    Parted {
        /// First offset of the corrupt batches.
        from: Offset,
        /// Offset of the leader's first record of another epoch.
        at: Offset,
        /// Bytes of the leader's records before `at`, which both logs share.
        shared: usize,
    },
}

impl PartitionLog {
    /// Verifies the batches around `offset`, which were reported as corrupt. Returns whether this
    /// found new damage.
    pub fn note_damage(&mut self, offset: Offset) -> bool {
        let snapshot = self.snapshot();
        let index = &snapshot.state.index;
        let Some(extent) = index.get(index.position(offset)) else {
            return false;
        };
        let damaged = snapshot.is_damaged(extent);
        let new = damaged && self.damaged.insert(extent.base);
        self.store.metrics().damaged.add(u64::from(new));
        new
    }

    /// Marks as damaged the batches that are still read from frames in which recovery found a
    /// flipped bit.
    pub(super) fn mark_flipped_as_damaged(&mut self) {
        let store = self.store.clone();
        if store.flipped.is_empty() {
            return;
        }
        let index = &self.state.index;
        let within = |extent: &&Extent| {
            let mut frames = store.flipped.iter();
            frames.any(|frame| frame.bytes(extent.lsn, extent.len).is_some())
        };
        let extents = index.iter_from(0).filter(within);
        let suspects: Vec<Offset> = extents.map(|extent| extent.base).collect();
        for base in suspects {
            self.note_damage(base.max(self.log_start()));
        }
    }

    /// A follower's next fetch offset, and the epoch of the record before it.
    #[must_use]
    pub fn fetch_position(&self) -> (Offset, Option<LeaderEpoch>) {
        let Some(damaged) = self.damaged.first() else {
            return (self.written_end(), self.last_epoch());
        };
        let from = (*damaged).max(self.log_start());
        let before = (from > self.log_start())
            .then(|| self.state.epochs.at(from.plus(-1)))
            .flatten();
        (from, before)
    }

    /// Whether any batches need to be refetched.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        !self.damaged.is_empty()
    }

    /// Replaces the first corrupt batches with the leader's. These must match in offsets, epoch and
    /// size, and have valid CRCs; batches below the log start offset may be missing. If the
    /// leader's log ends or changes epoch within the damage, the batches before that point are
    /// replaced, and the next fetch response decides the rest.
    ///
    /// # Errors
    /// The batches do not match, or the WAL is closed.
    pub fn repair(&mut self, records: &Bytes) -> Result<RepairOutcome, AppendError> {
        let Some(damaged) = self.damaged.first().copied() else {
            return Ok(RepairOutcome::Replaced);
        };
        let index = &self.state.index;
        let Some(extent) = index.get(index.position(damaged)) else {
            return Ok(RepairOutcome::Replaced);
        };
        let (begins, next) = (extent.base.max(self.log_start()), extent.next);
        let (mut at, mut from, mut parted) = (0, None, None);
        while at < records.len() {
            let header = batch::check(&records[at..])?;
            if header.next_offset() > begins {
                if header.leader_epoch != extent.epoch {
                    parted = Some(header.base_offset.max(begins));
                    break;
                }
                from = from.or(Some(at));
            }
            at += header.size;
            if header.next_offset() >= next {
                break;
            }
        }
        let same = records.slice(from.unwrap_or(at)..at);
        let copy = self.state.copy_of(extent, &same);
        match (copy.filter(|copy| copy.len as usize == same.len()), parted) {
            (Some(copy), _) => {
                self.replace(damaged, &same)?;
                if copy.next < next {
                    self.damaged.insert(copy.next);
                }
                Ok(RepairOutcome::Replaced)
            }
            (None, Some(parted)) => Ok(RepairOutcome::Parted {
                from: begins,
                at: parted,
                shared: at,
            }),
            (None, None) => Err(AppendError::NotContiguous {
                end: self.written_end(),
                found: damaged,
            }),
        }
    }

    /// Rewrites the corrupt batches that recovery could correct. This is the only repair available
    /// to a leader. Returns whether there were any.
    ///
    /// # Errors
    /// The WAL is closed.
    pub fn restore_flipped(&mut self) -> Result<bool, AppendError> {
        let store = self.store.clone();
        let mut restored = false;
        for damaged in self.damaged.clone() {
            let index = &self.state.index;
            let Some(extent) = index.get(index.position(damaged)) else {
                continue;
            };
            let bytes =
                |frame: &CorrectedFrame| frame.bytes(extent.lsn, extent.len).map(<[u8]>::to_vec);
            if let Some(bytes) = store.flipped.iter().find_map(bytes) {
                self.replace(damaged, &bytes)?;
                restored = true;
            }
        }
        Ok(restored)
    }

    fn replace(&mut self, damaged: Offset, batches: &[u8]) -> Result<(), AppendError> {
        let queued = self.enqueue_batches(Payload::moved(self.tp, batches))?;
        self.state.moved(queued.at, batches, Some(&queued.cached));
        self.damaged.remove(&damaged);
        self.store.metrics().mended.add(1);
        self.wait_for(queued.end);
        Ok(())
    }

    /// Verifies damaged extents again and unmarks intact ones: a read error may have been
    /// transient.
    pub fn recheck_damage(&mut self) {
        let snapshot = self.snapshot();
        let index = &snapshot.state.index;
        self.damaged.retain(|base| {
            let extent = index.get(index.position(*base));
            extent.is_some_and(|extent| snapshot.is_damaged(extent))
        });
    }

    /// Unmarks damaged extents that are no longer in the log.
    pub(super) fn prune_damage(&mut self) {
        let index = &self.state.index;
        self.damaged.retain(|base| {
            let extent = index.get(index.position(*base));
            extent.is_some_and(|extent| extent.base == *base)
        });
    }
}

impl LogSnapshot {
    /// Verifies about `bytes` of on-disk batches, starting at `from`. Returns the offset to resume
    /// at (the log end offset when finished), and an offset in the first corrupt extent, if any.
    #[must_use]
    pub fn scrub(&self, from: Offset, bytes: usize) -> (Offset, Option<Offset>) {
        let index = &self.state.index;
        let mut left = bytes;
        for extent in index.iter_from(index.position(from)) {
            let in_memory = extent.cached.as_ref().is_some_and(|c| c.get().is_some());
            if !in_memory && self.is_damaged(extent) {
                return (extent.next, Some(extent.base.max(self.log_start())));
            }
            left = left.saturating_sub(extent.len as usize);
            if left == 0 {
                return (extent.next, None);
            }
        }
        (self.end(), None)
    }
}

#[doc(hidden)]
impl PartitionLog {
    #[deprecated = "renamed to `repair`"]
    pub fn mend(&mut self, records: &Bytes) -> Result<RepairOutcome, AppendError> {
        self.repair(records)
    }

    #[deprecated = "renamed to `recheck_damage`"]
    pub fn look_again(&mut self) {
        self.recheck_damage();
    }
}

#[doc(hidden)]
impl LogSnapshot {
    #[deprecated = "renamed to `scrub`"]
    pub fn look_through(&self, from: Offset, bytes: usize) -> (Offset, Option<Offset>) {
        self.scrub(from, bytes)
    }
}
