//! The single writer of one partition's log.
//!
//! The log has two end offsets:
//! * `written_end` is the log end offset (LEO): appended, readable, and available to followers.
//! * `held_end` is the end of what meets the durability mode: fdatasynced in fsync mode, written to
//!   the operating system in replicated mode. In both modes it drives the high watermark and a
//!   follower's fetch offset.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker_base::invariants::{Invariant, uphold};
use broker_base::log_facts::LogFacts;
use broker_base::records::batch;
use broker_base::records::batch::{BatchError, ProducedBatch};
use broker_base::seeded_bug::SeededBug;
use broker_base::types::{EpochEnd, LeaderEpoch, Lsn, Offset, PartitionEpoch, TopicPartition};
use bytes::{Bytes, BytesMut};

use crate::error::AppendError;
use crate::extent::{Cached, Extent};
use crate::frame::{BATCHES_MAX, Kept, Payload, batches_at};
use crate::parked::{Parked, Pending};
use crate::partition_state::{Discontinuity, PartitionState, REMOVED};
use crate::receipt::{Owner, Receipt};
use crate::relocation::Published;
use crate::shared::StoreInner;
use crate::snapshot::LogSnapshot;

/// The offsets assigned to an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// The new log end offset: the last record's offset + 1.
    pub end: Offset,
}

/// Batches enqueued for the WAL.
pub(super) struct Queued {
    /// LSN of the first batch.
    pub at: Lsn,
    /// End LSN of their frame.
    pub end: Lsn,
    pub batches: Bytes,
    pub cached: Arc<Cached>,
}

/// The single writer of one partition. Dropping it returns the log to the store.
pub struct PartitionLog {
    pub(super) store: Arc<StoreInner>,
    pub(super) tp: TopicPartition,
    pub(super) owner: Arc<Owner>,
    pub(super) state: PartitionState,
    pending: Pending,
    /// End LSN of the frame that last advanced the log start offset, and the previous offset, which
    /// applies until that frame is held.
    moved_start: Option<(Lsn, Offset)>,
    /// Base offsets of corrupt extents (see `damage`).
    pub(super) damaged: BTreeSet<Offset>,
    /// Base offsets of the extents that were set aside, and have been verified since.
    pub(super) set_aside: BTreeSet<Offset>,
    pub(super) revision: u64,
    relocated: Published,
    /// End LSN of the last frame that changed the log.
    pub(super) enqueued: Lsn,
}

impl std::fmt::Debug for PartitionLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (start, end) = (self.log_start(), self.written_end());
        write!(f, "PartitionLog({} from {start} to {end})", self.tp)
    }
}

impl PartitionLog {
    pub(super) fn new(
        store: Arc<StoreInner>,
        tp: TopicPartition,
        owner: Arc<Owner>,
        parked: Parked,
    ) -> Self {
        Self {
            relocated: store.relocations.open(tp, &owner),
            enqueued: parked.state.rewritten,
            revision: 0,
            store,
            tp,
            owner,
            state: parked.state,
            pending: parked.pending,
            moved_start: None,
            damaged: BTreeSet::new(),
            set_aside: BTreeSet::new(),
        }
    }

    /// The partition of this log.
    pub const fn topic_partition(&self) -> TopicPartition {
        self.tp
    }

    /// The log start offset.
    pub const fn log_start(&self) -> Offset {
        self.state.log_start
    }

    /// The held log start offset. Records below it stay deleted after a restart.
    pub fn held_log_start(&self) -> Offset {
        let held = self.store.committer.held();
        match self.moved_start {
            Some((moved, before)) if held < moved => before,
            _ => self.state.log_start,
        }
    }

    /// Offset of the next record to be appended (the LEO).
    pub const fn written_end(&self) -> Offset {
        self.state.end
    }

    /// The end offset of what this replica holds under its durability mode.
    pub fn held_end(&self) -> Offset {
        if self.store.bugs.has(SeededBug::AckBeforeFsync) {
            return self.state.end;
        }
        self.pending.end_at(self.store.committer.held())
    }

    /// Whether all changes to this log, including truncations, are held.
    pub fn is_settled(&self) -> bool {
        self.pending.is_settled_at(self.store.committer.held())
    }

    /// Epoch of the last batch, even if it has been deleted.
    pub fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.state.epochs.last()
    }

    /// Whether the epoch of the record before the log start offset is known.
    pub fn knows_before_start(&self) -> bool {
        self.state.epochs.knows_before(self.log_start())
    }

    /// The end offset of `epoch` in this log.
    pub fn end_offset_for(&self, epoch: LeaderEpoch) -> EpochEnd {
        self.state.epochs.end_offset_for(epoch, self.state.end)
    }

    /// Appends a producer's batch as the leader of `epoch`, assigning its offsets and leader epoch.
    ///
    /// # Errors
    /// See [`AppendError`].
    ///
    /// # Panics
    /// If `epoch` is older than the log's last epoch.
    pub fn append(
        &mut self,
        epoch: LeaderEpoch,
        batch: &ProducedBatch,
    ) -> Result<Appended, AppendError> {
        let last = self.last_epoch();
        assert!(
            epoch.get() >= 0 && last.is_none_or(|last| last <= epoch),
            "leader of epoch {epoch} appends to {self:?}, whose last epoch is {last:?}"
        );
        let (base, bugs) = (self.state.end, self.store.bugs);
        self.write(batch.size(), |out| {
            out.extend_from_slice(batch.bytes());
            batch::patch(out, base, epoch);
            let untouched = batch::is_untouched(out, batch.bytes());
            uphold(Invariant::BatchesUntouched, bugs, untouched);
        })
    }

    /// Appends fetched records, all or none. They must be whole batches with valid CRCs, contiguous
    /// with this log, and with non-decreasing epochs (rule R12).
    ///
    /// # Errors
    /// See [`AppendError`].
    pub fn append_as_follower(&mut self, records: &Bytes) -> Result<Appended, AppendError> {
        if records.is_empty() {
            return Err(BatchError::Empty.into());
        }
        let mut at = 0;
        while at < records.len() {
            at += batch::check(&records[at..])?.size;
        }
        let end = self.state.end;
        self.state.check(records).map_err(|broken| match broken {
            Discontinuity::Batch(error) => AppendError::Batch(error),
            Discontinuity::Gap(found) => AppendError::NotContiguous { end, found },
            Discontinuity::EpochGoesBack(found) => AppendError::EpochGoesBack {
                last: self.last_epoch().unwrap_or_default(),
                found,
            },
        })?;
        self.write(records.len(), |out| out.extend_from_slice(records))
    }

    /// Replaces the log from the first of the leader's `records` on with those records. This is
    /// atomic, even across a crash.
    ///
    /// # Errors
    /// See [`AppendError`].
    pub fn replace_suffix(&mut self, records: &Bytes) -> Result<(), AppendError> {
        let end = self.state.end;
        let found = batch::check(records)?.base_offset;
        self.rewrite(|log| {
            log.page_in_at(found)?;
            let tried = log.state.fork().replace_from(Lsn(0), records, None);
            let from = tried.map_err(|_| AppendError::NotContiguous { end, found })?;
            let queued = log.enqueue_batches(Payload::replaced(log.tp, records), false)?;
            let Queued { at, batches, .. } = &queued;
            let replaced = log.state.replace_from(*at, batches, Some(&queued.cached));
            replaced.expect("it was tried before");
            log.truncated(from, queued.end);
            Ok(())
        })
    }

    /// Runs `change`, which enqueues records other than appends (see `relocation`).
    pub(super) fn rewrite<T>(&mut self, change: impl FnOnce(&mut Self) -> T) -> T {
        self.store.relocations.begin_rewrite(self.tp);
        self.adopt_relocations();
        let result = change(self);
        self.state.rewritten = self.enqueued;
        self.store.relocations.end_rewrite(self.tp, self.enqueued);
        result
    }

    /// Takes over the WAL cleaner's copies and index pages, which frees memory and speeds up reads.
    /// Call it when notified.
    pub fn adopt_relocations(&mut self) {
        if let Some(adopted) = self.relocated.index_for(&self.state) {
            (self.state.index, self.state.relocated) = adopted;
            self.note_set_aside();
        }
    }

    /// Enqueues and applies a splice, within a rewrite. Only one `with_batches` needs disk space.
    pub(super) fn splice(
        &mut self,
        payload: Payload,
        with_batches: bool,
    ) -> Result<(), AppendError> {
        let (content, frame_len) = (payload.batches(), payload.frame_len());
        let (at, cached) = if with_batches {
            let queued = self.enqueue_batches(payload, true)?;
            (queued.at, Some(queued.cached))
        } else {
            let end = self.enqueue(payload)?;
            (batches_at(Lsn(end.get() - frame_len)), None)
        };
        let spliced = self.state.splice(at, &content, cached.as_ref());
        spliced.expect("it was made from this very index");
        Ok(())
    }

    /// Reads the index pages around `offset` that `opens` selects back into memory.
    pub(super) fn page_in(
        &mut self,
        offset: Offset,
        opens: impl Fn(&Extent) -> bool,
    ) -> Result<(), AppendError> {
        let payload = self.snapshot().page_in(offset, opens)?;
        payload.map_or(Ok(()), |payload| self.splice(payload, false))
    }

    /// Makes sure that a truncation to `offset` cuts no index page.
    fn page_in_at(&mut self, offset: Offset) -> Result<(), AppendError> {
        match offset > self.log_start() {
            true => self.page_in(offset, |page| page.is_cut_by(offset)),
            false => Ok(()),
        }
    }

    /// Enqueues a record with batches. They are readable before they are written.
    pub(super) fn enqueue_batches(
        &mut self,
        payload: Payload,
        evict_at_once: bool,
    ) -> Result<Queued, AppendError> {
        let (batches, frame_len) = (payload.batches(), payload.frame_len());
        let cached = Cached::new(batches.clone());
        let receipt = Receipt {
            owner: Some(self.owner.clone()),
            cached: Some(cached.clone()),
            evict_at_once,
        };
        let lsn = self.store.enqueue(payload, receipt)?;
        self.enqueued = Lsn(lsn.get() + frame_len);
        Ok(Queued {
            at: batches_at(lsn),
            end: self.enqueued,
            batches,
            cached,
        })
    }

    /// Enqueues one append frame and indexes it. This is the only copy made of a record, and it
    /// keeps the cache from pinning request buffers.
    fn write(
        &mut self,
        size: usize,
        fill: impl FnOnce(&mut BytesMut),
    ) -> Result<Appended, AppendError> {
        if size > BATCHES_MAX {
            return Err(AppendError::Batch(BatchError::TooLarge {
                size,
                limit: BATCHES_MAX,
            }));
        }
        self.adopt_relocations();
        let queued = self.enqueue_batches(Payload::append(self.tp, size, fill), false)?;
        let base_offset = self.state.end;
        self.state
            .append(queued.at, &queued.batches, Some(&queued.cached));
        self.wait_for(queued.end);
        Ok(Appended {
            base_offset,
            end: self.state.end,
        })
    }

    /// Removes every batch that ends above `to` (rule R11); a no-op at or above the log end offset.
    /// Returns the new log end offset, which is below `to` if that is not a batch boundary.
    /// [`Self::is_settled`] reports when the truncation is held.
    ///
    /// # Errors
    /// The WAL is closed, or the extent to be cut is unreadable. A full disk does not prevent
    /// truncation.
    ///
    /// # Panics
    /// If `to` is below the log start offset.
    pub fn truncate(&mut self, to: Offset) -> Result<Offset, AppendError> {
        assert!(to >= self.log_start(), "truncation of {self:?} to {to}");
        if to >= self.state.end {
            return Ok(self.state.end);
        }
        self.rewrite(|log| {
            log.page_in_at(to)?;
            let (to, kept) = log.cut_at(to)?;
            let end = log.enqueue(Payload::truncate(log.tp, to, kept))?;
            let truncated = log.state.truncate(to, kept);
            truncated.expect("the cut was computed from this very log");
            log.truncated(to, end);
            Ok(to)
        })
    }

    /// Completes a truncation to `to`, whose frame ends at `end`.
    fn truncated(&mut self, to: Offset, end: Lsn) {
        self.revision += 1;
        self.prune_damage();
        self.pending.truncate(to);
        let noted = &self.owner.high_watermark;
        noted.fetch_min(self.state.end.get(), Ordering::Relaxed);
        self.wait_for(end);
    }

    /// The batch boundary at or below `to`, and the remainder of the extent that contains it.
    fn cut_at(&self, to: Offset) -> Result<(Offset, Kept), AppendError> {
        let extent = self.state.cut_by(to);
        let Some(extent) = extent.filter(|_| to > self.log_start()) else {
            return Ok((to, Kept::default()));
        };
        let mut kept = Kept {
            max_timestamp: i64::MIN,
            ..Kept::default()
        };
        let mut end = extent.base;
        for header in self.snapshot().headers_of(extent.clone()) {
            if end == to {
                break;
            }
            let header = header?;
            if header.next_offset() > to {
                break;
            }
            end = header.next_offset();
            kept.len += u32::try_from(header.size).expect("inside an extent");
            kept.batches += 1;
            kept.max_timestamp = kept.max_timestamp.max(header.max_timestamp);
        }
        // If the removed batch contains the log start offset, the log becomes empty.
        match end <= self.log_start() {
            true => Ok((self.log_start(), Kept::default())),
            false => Ok((end, kept)),
        }
    }

    /// Truncates the log fully and starts it at `at`, for a follower below its leader's log start
    /// offset.
    ///
    /// # Errors
    /// The WAL is closed.
    pub fn restart_at(&mut self, at: Offset) -> Result<(), AppendError> {
        let payload = Payload::restart(self.tp, at);
        self.restart(payload, at, self.state.assignment, Bytes::new())
    }

    /// [`Self::restart_at`], which atomically stores the producer state of the batches below `at`.
    /// Earlier releases cannot open the result.
    ///
    /// # Errors
    /// The WAL is closed.
    pub fn restart_with(&mut self, at: Offset, producers: Bytes) -> Result<(), AppendError> {
        let payload = Payload::reset(self.tp, at, self.state.assignment, &producers);
        self.restart(payload, at, self.state.assignment, producers)
    }

    /// The partition epoch at which this broker became a replica; `None` after its removal.
    pub fn assignment_epoch(&self) -> Option<PartitionEpoch> {
        Some(self.state.assignment).filter(|epoch| *epoch != REMOVED)
    }

    /// Discards the whole log and sets its assignment epoch, atomically. Earlier releases cannot
    /// open the result.
    ///
    /// # Errors
    /// The WAL is closed. A full disk does not prevent it.
    pub fn reassign(&mut self, epoch: Option<PartitionEpoch>) -> Result<(), AppendError> {
        let assignment = epoch.unwrap_or(REMOVED);
        let payload = Payload::reset(self.tp, Offset::ZERO, assignment, &[]);
        self.restart(payload, Offset::ZERO, assignment, Bytes::new())
    }

    fn restart(
        &mut self,
        payload: Payload,
        at: Offset,
        assignment: PartitionEpoch,
        producers: Bytes,
    ) -> Result<(), AppendError> {
        let end = self.rewrite(|log| {
            let enqueued = log.enqueue(payload);
            enqueued.inspect(|_| log.state.reset(at, assignment, producers))
        })?;
        self.revision += 1;
        self.damaged.clear();
        self.pending = Pending {
            settled: at,
            waiting: VecDeque::new(),
        };
        self.note_high_watermark(at);
        self.wait_for(end);
        Ok(())
    }

    /// Advances the log start offset to `to`, capped at the log end offset; never lowers it.
    /// `producers` is the opaque producer state of the deleted batches (see
    /// [`LogSnapshot::producers`]).
    ///
    /// # Errors
    /// The WAL is closed.
    pub fn advance_log_start(&mut self, to: Offset, producers: Bytes) -> Result<(), AppendError> {
        if to.min(self.state.end) <= self.state.log_start {
            return Ok(());
        }
        self.store_log_start(to.min(self.state.end), producers)
    }

    /// Replaces the producer state that is stored with the log start offset.
    ///
    /// # Errors
    /// The WAL is closed.
    pub fn note_deleted_producers(&mut self, producers: Bytes) -> Result<(), AppendError> {
        self.store_log_start(self.log_start(), producers)
    }

    fn store_log_start(&mut self, to: Offset, producers: Bytes) -> Result<(), AppendError> {
        let before = self.held_log_start();
        let end = self.rewrite(|log| {
            // A page that cannot be read keeps its bytes on disk until it is deleted whole.
            let _ = log.page_in(to, |page| page.is_cut_by(to));
            let enqueued = log.enqueue(Payload::log_start(log.tp, to, &producers));
            enqueued.inspect(|_| log.state.advance_log_start(to, producers))
        })?;
        self.moved_start = Some((end, before));
        self.prune_damage();
        self.wait_for(end);
        Ok(())
    }

    /// Stores an opaque snapshot of producer state from the batches before `as_of`. Rebuilding the
    /// state can start there (see [`LogSnapshot::producers`]).
    ///
    /// # Errors
    /// The WAL is closed.
    pub fn note_producers(&mut self, as_of: Offset, known: Bytes) -> Result<(), AppendError> {
        let payload = Payload::producers(self.tp, as_of, &known);
        self.store.enqueue(payload, Receipt::default())?;
        self.state.note_producers(as_of, known);
        Ok(())
    }

    /// Ensures that the owner is notified when a previous owner's pending writes are held.
    pub(super) fn ensure_notification(&mut self) {
        if !self.is_settled() {
            let as_it_is = [(self.tp, self.checkpointed_high_watermark())];
            // A closed WAL sends no notifications anyway.
            let _ = self.enqueue(Payload::high_watermarks(&as_it_is));
        }
    }

    /// Enqueues a record without batches, and returns the end of its frame.
    pub(super) fn enqueue(&mut self, payload: Payload) -> Result<Lsn, AppendError> {
        let receipt = Receipt {
            owner: Some(self.owner.clone()),
            ..Receipt::default()
        };
        let frame_len = payload.frame_len();
        let lsn = self.store.enqueue(payload, receipt)?;
        self.enqueued = Lsn(lsn.get() + frame_len);
        Ok(self.enqueued)
    }

    /// Records that the log's current state is held once the WAL is held up to `lsn`.
    pub(super) fn wait_for(&mut self, lsn: Lsn) {
        let held = self.store.committer.held();
        self.pending.push(lsn, self.state.end, held);
    }

    /// The last checkpointed high watermark, clamped to the log's bounds; the log start offset if
    /// there is none.
    pub fn checkpointed_high_watermark(&self) -> Offset {
        let noted = Offset(self.owner.high_watermark.load(Ordering::Relaxed));
        noted.max(self.state.log_start).min(self.state.end)
    }

    /// Records the high watermark for the next `LogStore::checkpoint`. Does no IO.
    pub fn note_high_watermark(&self, high_watermark: Offset) {
        let noted = &self.owner.high_watermark;
        noted.store(high_watermark.get(), Ordering::Relaxed);
    }

    /// Returns an immutable view for readers, cheap to create and to clone.
    pub fn snapshot(&self) -> LogSnapshot {
        LogSnapshot {
            tp: self.tp,
            state: self.state.clone(),
            files: self.store.files.clone(),
            bugs: self.store.bugs,
            relocated: self.relocated.clone(),
        }
    }
}

impl Drop for PartitionLog {
    fn drop(&mut self) {
        let mut state = std::mem::take(&mut self.state);
        state.high_watermark = Offset(self.owner.high_watermark.load(Ordering::Relaxed));
        let pending = std::mem::take(&mut self.pending);
        self.store
            .park(self.tp, &self.owner, Parked { state, pending });
    }
}

impl LogFacts for PartitionLog {
    fn log_start(&self) -> Offset {
        PartitionLog::log_start(self)
    }

    fn log_end(&self) -> Offset {
        self.written_end()
    }

    fn held_end(&self) -> Offset {
        PartitionLog::held_end(self)
    }

    fn is_settled(&self) -> bool {
        PartitionLog::is_settled(self)
    }

    fn last_epoch(&self) -> Option<LeaderEpoch> {
        PartitionLog::last_epoch(self)
    }

    fn fetch_position(&self) -> (Offset, Option<LeaderEpoch>) {
        PartitionLog::fetch_position(self)
    }

    fn knows_before_start(&self) -> bool {
        PartitionLog::knows_before_start(self)
    }

    fn end_offset_for(&self, epoch: LeaderEpoch) -> EpochEnd {
        PartitionLog::end_offset_for(self, epoch)
    }
}
