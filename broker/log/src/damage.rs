//! Detection and repair of corrupt batches. Reads and the periodic scrub detect them, and the
//! leader's copy replaces them.
//!
//! A follower refetches only the corrupt batches, and keeps its log end offset and all intact data.
//! Until then its fetch offset is the start of the damage, so the high watermark cannot pass that
//! point on its account, and it leaves the ISR if it keeps lagging. The repaired copy goes to the
//! end of the WAL, like the cleaner's copies. In a compacted log the leader's batches can differ
//! from the lost ones, since each replica cleans its own log. An unreadable index page counts as
//! damage to all batches that it leads to.
//!
//! A leader has no replica to fetch from. It rewrites the batches that recovery could correct (a
//! single flipped bit). For other damage it returns an error to consumers, and repairs its log once
//! it is a follower.

use std::sync::atomic::Ordering;

use broker_base::records::batch;
use broker_base::records::compaction::Gap;
use broker_base::types::{LeaderEpoch, Offset};
use bytes::Bytes;

use crate::error::AppendError;
use crate::extent::{Extent, READ_COST};
use crate::frame::{self, Payload};
use crate::index_page;
use crate::partition_log::PartitionLog;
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
        let Some(extent) = snapshot.extent_at(offset) else {
            return false;
        };
        let is_written = extent.is_set_aside() || extent.lsn < self.store.committer.held();
        let damaged = is_written && snapshot.is_damaged(&extent);
        let new = damaged && self.damaged.insert(extent.base);
        self.store.metrics().damaged.add(u64::from(new));
        new
    }

    /// Verifies the extents that the WAL cleaner has set aside since the last call.
    pub(super) fn note_set_aside(&mut self) {
        let extents = self.state.index.iter_from(0).filter(|it| it.is_set_aside());
        let known = std::mem::replace(&mut self.set_aside, extents.map(|it| it.base).collect());
        for base in &self.set_aside - &known {
            self.note_damage(base);
        }
    }

    /// Marks as damaged the extents that a repair left lost, and those that are still read from
    /// frames in which recovery found a flipped bit.
    pub(super) fn mark_known_damage(&mut self) {
        let lost = self.state.index.iter_from(0).filter(|it| it.is_lost());
        self.damaged.extend(lost.map(|extent| extent.base));
        self.note_set_aside();
        let (store, snapshot) = (self.store.clone(), self.snapshot());
        let own = store.flipped.iter();
        for flipped in own.filter(|it| frame::tp_at(&it.payload, 0) == snapshot.tp) {
            let mut checked = Offset(i64::MIN);
            let headers = batch::headers(&flipped.payload[frame::APPEND_PREFIX..]);
            for base in headers.flatten().map(|header| header.base_offset) {
                if base >= checked
                    && let Some(extent) = snapshot.extent_at(base)
                    && flipped.bytes(extent.lsn, extent.len).is_some()
                {
                    checked = extent.next;
                    self.note_damage(base);
                }
            }
        }
    }

    /// A follower's next fetch offset, and the epoch of the record before it.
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
    pub fn is_damaged(&self) -> bool {
        !self.damaged.is_empty()
    }

    /// Replaces the first corrupt batches with the leader's. These must match in offsets and
    /// epochs, and have valid CRCs; batches below the log start offset may be missing. If the
    /// leader's log ends or diverges within the damage, the batches before that point are replaced,
    /// and the next fetch response decides the rest.
    ///
    /// # Errors
    /// The batches do not match, or the WAL is closed.
    pub fn repair(&mut self, records: &Bytes) -> Result<RepairOutcome, AppendError> {
        self.rewrite(|log| {
            let first = log.damaged.first().copied();
            match first.zip(first.and_then(|first| log.snapshot().extent_at(first))) {
                Some((damaged, extent)) => log.repair_extent(damaged, &extent, records),
                None => Ok(RepairOutcome::Replaced),
            }
        })
    }

    fn repair_extent(
        &mut self,
        damaged: Offset,
        extent: &Extent,
        records: &[u8],
    ) -> Result<RepairOutcome, AppendError> {
        let begins = damaged.max(self.log_start());
        let (mut at, mut shared_batches, mut to, mut diverges_at) = (0, Vec::new(), begins, None);
        while at < records.len() && to < extent.next {
            let header = batch::check(&records[at..])?;
            let base = header.base_offset.max(begins);
            if header.next_offset() > begins {
                if self.state.epochs.at(base) != Some(header.leader_epoch) {
                    diverges_at = Some(base);
                    break;
                }
                to = header.next_offset();
                match Gap::of(&header) {
                    Some(gap) => {
                        let epoch_end = self.end_offset_for(header.leader_epoch).end;
                        to = to.min(extent.next).min(epoch_end);
                        shared_batches.extend_from_slice(&gap.within(base, to).batch());
                    }
                    None => shared_batches.extend_from_slice(&records[at..at + header.size]),
                }
                if to < header.next_offset() {
                    break;
                }
            }
            at += header.size;
        }
        let copy = self.state.copy_of(extent, &shared_batches);
        let is_copy = copy.is_some_and(|copy| copy.len as usize == shared_batches.len());
        let is_cleaned_copy = self.store.splices_enabled.load(Ordering::Acquire)
            && self.range_of(&shared_batches).is_ok_and(|range| {
                range.start.max(self.log_start()) == begins && range.end <= extent.next
            });
        match diverges_at {
            _ if is_copy => {}
            None if is_cleaned_copy => {}
            Some(diverges_at) => {
                return Ok(RepairOutcome::Parted {
                    from: begins,
                    at: diverges_at,
                    shared: at,
                });
            }
            None => {
                return Err(AppendError::NotContiguous {
                    end: self.written_end(),
                    found: damaged,
                });
            }
        }
        self.forget_derived_from(begins, is_copy)?;
        if is_copy {
            self.replace(extent, &shared_batches)?;
        } else {
            let range = self.range_of(&shared_batches)?;
            self.splice(
                self.snapshot()
                    .replacement(range, &shared_batches, Some(extent))?,
                true,
            )?;
        }
        self.repaired(damaged);
        if to < extent.next {
            self.damaged.insert(to);
        }
        Ok(RepairOutcome::Replaced)
    }

    /// The leader may have cleaned less than this replica or its source did. Its batches from
    /// `from` on may then bring back superseded records, and transactions that no snapshot knows.
    fn forget_derived_from(&mut self, from: Offset, is_copy: bool) -> Result<(), AppendError> {
        let mut checkpoint = self.cleaner_checkpoint().clone();
        if !is_copy || checkpoint.cleaned() > Offset::ZERO {
            self.forget_producer_snapshot()?;
        }
        checkpoint.redo_from(from);
        match checkpoint == *self.cleaner_checkpoint() {
            true => Ok(()),
            false => self.store_cleaner_checkpoint(checkpoint),
        }
    }

    fn forget_producer_snapshot(&mut self) -> Result<(), AppendError> {
        self.note_producers(self.log_start(), self.state.producers.clone())
    }

    /// Rewrites the corrupt batches that recovery could correct. This is the only repair available
    /// to a leader. Returns whether there were any.
    ///
    /// # Errors
    /// The WAL is closed.
    pub fn restore_flipped(&mut self) -> Result<bool, AppendError> {
        let store = self.store.clone();
        self.rewrite(|log| {
            let mut restored = false;
            for damaged in log.damaged.clone() {
                let Some(extent) = log.snapshot().extent_at(damaged) else {
                    continue;
                };
                let mut frames = store.flipped.iter();
                let Some(bytes) = frames.find_map(|it| it.bytes(extent.lsn, extent.len)) else {
                    continue;
                };
                if extent.subtree.is_none() {
                    log.replace(&extent, bytes)?;
                } else if let Ok(children) = index_page::open(bytes) {
                    log.page_in_above(&extent)?;
                    log.splice(log.snapshot().restored_page(children), false)?;
                }
                log.repaired(damaged);
                restored = true;
            }
            Ok(restored)
        })
    }

    /// Reads the pages that lead to `extent` back into memory.
    fn page_in_above(&mut self, extent: &Extent) -> Result<(), AppendError> {
        let offset = extent.base.max(self.log_start());
        self.page_in(offset, |page| page.depth() > extent.depth())
    }

    /// Replaces `extent`, or a prefix of it, with an exact copy.
    fn replace(&mut self, extent: &Extent, batches: &[u8]) -> Result<(), AppendError> {
        self.page_in_above(extent)?;
        // Earlier releases derived snapshots from unverified headers. Without a snapshot the whole
        // log must be reread, so it stays unless a header reads wrong.
        let damaged = self.snapshot().bytes_of(extent, batches.len());
        if damaged.is_ok_and(|(bytes, _)| batch::headers(&bytes).ne(batch::headers(batches))) {
            self.forget_producer_snapshot()?;
        }
        let queued = self.enqueue_batches(Payload::moved(self.tp, batches), false)?;
        self.state.moved(queued.at, batches, Some(&queued.cached));
        Ok(())
    }

    fn repaired(&mut self, damaged: Offset) {
        self.revision += 1;
        self.damaged.remove(&damaged);
        self.store.metrics().mended.add(1);
        self.wait_for(self.enqueued);
    }

    /// Verifies damaged extents again and unmarks intact ones: a read error may have been
    /// transient.
    pub fn recheck_damage(&mut self) {
        let snapshot = self.snapshot();
        let is_damaged = |extent: Extent| snapshot.is_damaged(&extent);
        self.damaged
            .retain(|base| snapshot.extent_at(*base).is_some_and(is_damaged));
    }

    /// Unmarks damaged extents that are no longer in the log.
    pub(super) fn prune_damage(&mut self) {
        let snapshot = self.snapshot();
        self.damaged
            .retain(|base| snapshot.extent_at(*base).is_some_and(|it| it.base == *base));
    }
}

impl LogSnapshot {
    /// Verifies about `bytes` of on-disk batches, starting at `from`. Returns the offset to resume
    /// at (the log end offset when finished), and an offset in the first corrupt extent, if any.
    pub fn scrub(&self, from: Offset, bytes: usize) -> (Offset, Option<Offset>) {
        let (mut extents, mut left) = (self.extents(from), bytes);
        while let Some(extent) = extents.next_or_page(|_| true) {
            if !extent.is_cached() && self.is_damaged(&extent) {
                return (extent.next, Some(extent.base.max(self.log_start())));
            }
            left = left.saturating_sub((extent.len as usize).max(READ_COST));
            if left == 0 {
                return (extent.next, None);
            }
        }
        (self.end(), None)
    }
}
