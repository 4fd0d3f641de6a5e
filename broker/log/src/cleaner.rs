//! The WAL cleaner: writes checkpoints and reclaims disk space.
//!
//! A WAL file is removed once it has no live batch and a durable checkpoint covers its other
//! records. Files are removed oldest first, so the rest is always a suffix of the WAL. When more
//! than half of the WAL is dead but the oldest file still has live batches (for example, of one
//! partition with unlimited retention), they are copied to the end of the WAL. The WAL thus stays
//! within about twice its live size, and each byte is written at most twice on average. Files with
//! bytes of a deleted topic are cleaned the same way (`erasure`). So is a small WAL after
//! compaction, whose dead bytes would otherwise fill no file, and any WAL on a disk that is short
//! of space (`reclaiming`).
//!
//! The cleaner also moves the older part of each index into pages (`splice`).
//!
//! The cleaner runs inside the committer, which sees all frames in order, and does one step after
//! each group.
//!
//! Durability order: the checkpoint, then its pointer file, then file removals.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use broker_base::types::{Lsn, Offset, TopicId, TopicPartition};

use crate::checkpoint;
use crate::checkpoint::CheckpointPointer;
use crate::erasure::Erasure;
use crate::extent::Cached;
use crate::frame::{PAYLOAD_MAX, Payload, Record, batches_at, decode_record};
use crate::metrics::LogMetrics;
use crate::receipt::Receipt;
use crate::relocation::Relocations;
use crate::space::Room;
use crate::splice::{self, PAGE_EXTENTS};
use crate::wal::{Frame, Wal};
use crate::wal_files::WalFiles;
use crate::wal_jobs::{Job, JobOutcome};
use crate::wal_state::WalState;

mod copying;
mod reclaiming;

use reclaiming::Reclaiming;

/// Extents moved into pages in one step, unless one partition has more.
const PAGED_PER_STEP: usize = 16 << 10;
/// Replaying a frame takes as long as replaying this many more bytes.
const FRAME_REPLAY_COST: u64 = 512;
/// Compaction may leave this many dead bytes in a WAL, however small it is.
const DEAD_BYTES_TOLERATED: u64 = 1 << 20;
/// A checkpoint must save this multiple of its own size, in replay or in disk space.
const CHECKPOINT_PAYOFF: u64 = 8;

/// Settings of a cleaner.
pub(super) struct WalCleanerConfig {
    pub files: Arc<WalFiles>,
    pub metrics: Arc<LogMetrics>,
    pub erasure: Arc<Erasure>,
    pub relocations: Arc<Relocations>,
    pub splices_enabled: Arc<AtomicBool>,
    /// Size of a WAL file.
    pub roll_bytes: u64,
    /// Bytes between checkpoints.
    pub checkpoint_bytes: u64,
}

/// A checkpoint that is enqueued but not yet recorded in the pointer file.
struct InFlight {
    pointer: CheckpointPointer,
    /// WAL files that end at or below this LSN are no longer needed.
    floor: Lsn,
    /// The exceptions: files with batches that are set aside.
    kept: BTreeSet<Lsn>,
    /// `Lsn(u64::MAX)` while the pointer file is being written; after a failure, the LSN that was
    /// held then.
    pointer_attempted_at: Option<Lsn>,
}

/// Writes checkpoints and reclaims WAL files. See the module documentation.
pub(super) struct WalCleaner {
    config: WalCleanerConfig,
    wal_state: WalState,
    /// `wal_state` covers the frames below this LSN.
    folded: Lsn,
    /// End LSN and size of the newest checkpoint's frame.
    last: (Lsn, u64),
    in_flight: Option<InFlight>,
    /// A removal is in progress. No other may start until it succeeds, because the WAL must have no
    /// gaps.
    removing: bool,
    /// End LSN of the last enqueued copy or index page.
    copying_to: Lsn,
    /// Some data may have become dead since the last check.
    shrunk: bool,
    /// A batch could be neither copied nor set aside.
    stuck: bool,
    /// The extents that are set aside, and were not tried since the last checkpoint.
    to_retry: Vec<(TopicPartition, Offset)>,
    /// Bytes of this deleted topic, and of earlier ones, may remain in the files below this LSN.
    remains: Option<(TopicId, Lsn)>,
    /// The files below this LSN are being erased, however much live data they hold.
    erasing: Option<Lsn>,
    /// The files below this LSN are being given up after compaction.
    shrinking: Option<Lsn>,
    reclaiming: Reclaiming,
    /// A log was compacted since the last check, and since the last sync.
    compacted: bool,
    needs_sync: bool,
    /// Frames since the last checkpoint, and until the next search for extents to page out.
    frames: u64,
    until_paging: usize,
    /// Bytes appended since the last step.
    appended: usize,
}

/// Enqueues a record. Returns its frame's start and end LSN, or `None` if it is rejected.
pub(super) type Enqueue<'a> = &'a mut dyn FnMut(Payload, Receipt) -> Option<(Lsn, Lsn)>;

/// Closes the current file, so that it can be removed. Returns whether it enqueued anything.
fn begin_next_file(wal: &mut Wal, enqueue: Enqueue<'_>) -> bool {
    wal.seal();
    // Any record will do.
    enqueue(Payload::high_watermarks(&[]), Receipt::default()).is_some()
}

impl WalCleaner {
    /// Creates a cleaner for a WAL that ends at `end` and replays to `wal_state`. The newest
    /// checkpoint ends at `last`.
    pub fn new(config: WalCleanerConfig, wal_state: WalState, end: Lsn, last: Lsn) -> Self {
        let remains = wal_state.last_deleted.map(|topic| (topic, end));
        if remains.is_some() {
            config.erasure.offer(wal_state.live_bytes());
        }
        Self {
            config,
            remains,
            erasing: None,
            shrinking: None,
            reclaiming: Reclaiming::default(),
            compacted: (wal_state.partitions.values()).any(|it| it.cleaner.cleaned().get() > 0),
            needs_sync: false,
            frames: 0,
            until_paging: 0,
            appended: 0,
            wal_state,
            folded: end,
            last: (last, 0),
            in_flight: None,
            removing: false,
            copying_to: Lsn(0),
            shrunk: true,
            stuck: false,
            to_retry: Vec::new(),
        }
    }

    /// Applies a held frame. Must be called in LSN order.
    pub fn fold(&mut self, frame: &Frame) {
        let payload = &frame.payload;
        let record = decode_record(payload.kind, &payload.bytes).expect("written by ourselves");
        let is_own = frame.end() <= self.copying_to && matches!(record, Record::Splice { .. });
        self.shrunk |= payload.may_free_space() && !is_own;
        // The batch that could not be copied may now be deleted, or repaired from the leader.
        self.stuck &= !payload.may_free_space() || is_own;
        if !is_own && !matches!(record, Record::Moved { .. } | Record::Checkpoint(_)) {
            self.reclaiming.written_by_partitions += payload.frame_len();
        }
        match record {
            Record::Append { batches, .. } => self.appended += batches.len(),
            Record::CleanerCheckpoint { .. } => (self.compacted, self.needs_sync) = (true, true),
            Record::DeleteTopic { topic } => self.config.relocations.forget(topic),
            _ => {}
        }
        self.frames += 1;
        self.until_paging = self.until_paging.saturating_sub(1);
        let partitions = self.wal_state.partitions.len();
        let cached = frame.receipt.cached.as_ref();
        let folded = self.wal_state.fold(frame.lsn, record, cached);
        folded.expect("every partition's writer folds the same records");
        self.folded = frame.end();
        if self.wal_state.partitions.len() < partitions {
            // Copies of the topic's batches may be queued behind the deletion.
            let below = self.folded.max(self.copying_to);
            self.remains = self.wal_state.last_deleted.map(|topic| (topic, below));
            self.offer_erasure();
        }
    }

    fn offer_erasure(&self) {
        match self.remains.is_some() && self.erasing.is_none() {
            true => self.config.erasure.offer(self.wal_state.live_bytes()),
            false => self.config.erasure.withdraw(),
        }
    }

    /// Starts a requested erasure, or completes a finished one. Returns whether it enqueued
    /// anything.
    fn advance_erasure(&mut self, wal: &mut Wal, enqueue: Enqueue<'_>) -> bool {
        let Some((topic, below)) = self.remains else {
            return false;
        };
        let first = self.config.files.first();
        if self.erasing.take_if(|below| *below <= first).is_some() {
            self.offer_erasure();
        }
        if below <= first {
            self.remains = None;
            self.offer_erasure();
            // Checkpoint without repeating the deletion, or the next start would erase again.
            return self.queue_checkpoint(wal, enqueue);
        }
        if self.erasing.is_some() || self.folded < below || !self.config.erasure.take_request() {
            return false;
        }
        self.erasing = Some(below);
        self.offer_erasure();
        wal.seal();
        // Any record will do to start the next file.
        enqueue(Payload::delete_topic(topic), Receipt::default()).is_some()
    }

    /// Performs the next step that is due. Returns whether it enqueued anything.
    pub fn work(&mut self, wal: &mut Wal, enqueue: Enqueue<'_>, room: Room) -> bool {
        if std::mem::take(&mut self.needs_sync) {
            wal.sync_soon();
        }
        self.write_pointer(wal);
        self.remove_when_durable(wal);
        let may_write = room.for_cleaner > 0;
        if may_write && self.page_out(enqueue) {
            return true;
        }
        if self.in_flight.is_some() || self.removing || self.reclaiming.awaits_sync() {
            return false;
        }
        if may_write && self.copying_to <= self.folded && self.retry_set_aside(enqueue).is_some() {
            return true;
        }
        if self.advance_erasure(wal, enqueue) {
            return true;
        }
        // Checkpoints would use up the reserve before the pass has gained anything.
        let needs_reserve = self.reclaiming.is_running() && room.is_full();
        if self.is_checkpoint_due() && !needs_reserve {
            return self.queue_checkpoint(wal, enqueue);
        }
        let has_shrunk = std::mem::take(&mut self.shrunk);
        if !has_shrunk && !room.is_full() {
            return false;
        }
        self.free_space(wal, enqueue, room)
    }

    /// Whether a start would have too much to replay.
    fn is_checkpoint_due(&self) -> bool {
        let (end, size) = self.last;
        let bytes_since = self.folded.get().saturating_sub(end.get());
        let replay_cost = bytes_since + self.frames * FRAME_REPLAY_COST;
        replay_cost >= self.config.checkpoint_bytes.max(CHECKPOINT_PAYOFF * size)
    }

    /// Takes the next step towards removing a file. Returns whether it enqueued anything.
    fn free_space(&mut self, wal: &mut Wal, enqueue: Enqueue<'_>, room: Room) -> bool {
        let may_write = room.for_cleaner > 0;
        let has_begun = may_write && self.begin_shrinking(wal, enqueue)
            || self.plan_reclaiming(wal, enqueue, room);
        if has_begun {
            self.shrunk = true;
            return true;
        }
        let floor = self.floor(wal);
        let removable = floor.get() - self.config.files.first().get();
        let is_urgent = self.reclaiming.is_running() || room.is_full();
        if is_urgent && removable > 0 {
            return self.give_up_files(wal, enqueue, floor);
        }
        let is_erased = self.erasing.is_some_and(|below| below <= floor);
        let has_shrunk = self.shrinking.take_if(|below| *below <= floor).is_some();
        let kept = self.config.files.kept();
        let is_released = !kept.is_empty() && !kept.is_subset(&self.to_keep(floor));
        let (_, checkpoint_bytes) = self.last;
        let pays_off = removable
            >= self
                .config
                .roll_bytes
                .max(CHECKPOINT_PAYOFF * checkpoint_bytes);
        if is_erased || is_released || has_shrunk || pays_off {
            return self.queue_checkpoint(wal, enqueue);
        }
        let wants_to_copy = self.is_worth_copying(wal);
        let may_copy = may_write && self.copying_to <= self.folded;
        let copied = wants_to_copy && may_copy && self.copy_oldest(wal, enqueue, room);
        // There may be more to copy, or a partition's writer had the turn.
        self.shrunk |= wants_to_copy;
        copied
    }

    fn may_splice(&self) -> bool {
        self.config.splices_enabled.load(Ordering::Acquire)
    }

    /// All bytes of the WAL, and the dead ones among them.
    fn usage(&self, wal: &Wal) -> (u64, u64) {
        let all = wal.written().get() - self.config.files.first().get();
        (all, all.saturating_sub(self.wal_state.live_bytes()))
    }

    /// Begins a new file if compaction has left a third of a small WAL dead, so that all earlier
    /// ones can go. Returns whether it did.
    fn begin_shrinking(&mut self, wal: &mut Wal, enqueue: Enqueue<'_>) -> bool {
        if self.shrinking.is_some() || !std::mem::take(&mut self.compacted) {
            return false;
        }
        let (all, dead) = self.usage(wal);
        let least = DEAD_BYTES_TOLERATED.max(2 * CHECKPOINT_PAYOFF * self.last.1);
        if dead <= (all / 3).max(least) || all - dead > 2 * self.config.roll_bytes {
            return false;
        }
        self.shrinking = Some(wal.written());
        begin_next_file(wal, enqueue)
    }

    /// Base LSN of the oldest file that is still needed after the next checkpoint.
    fn floor(&self, wal: &Wal) -> Lsn {
        let lowest = self.wal_state.lowest().unwrap_or(self.folded);
        let needed = lowest.min(self.folded).min(wal.current_base());
        self.config.files.base_of(needed)
    }

    fn to_keep(&self, floor: Lsn) -> BTreeSet<Lsn> {
        let ranges = self
            .wal_state
            .set_aside()
            .map(|(_, it)| (it.lowest(), it.lsn));
        self.config.files.overlapping(ranges, floor)
    }

    fn queue_checkpoint(&mut self, wal: &Wal, enqueue: Enqueue<'_>) -> bool {
        let mut encoded = checkpoint::encode(&self.wal_state, self.folded, self.may_splice());
        if encoded.len() > PAYLOAD_MAX {
            // Producer snapshots can be rebuilt from the log, so drop them.
            let states = self.wal_state.partitions.values_mut();
            states.for_each(|state| state.producers_later = None);
            encoded = checkpoint::encode(&self.wal_state, self.folded, self.may_splice());
        }
        if encoded.len() > PAYLOAD_MAX {
            let bytes = encoded.len();
            tracing::error!(
                bytes,
                "a checkpoint is too large: the log's files are all kept"
            );
            self.last = (self.folded, bytes as u64);
            return false;
        }
        if let Some((topic, _)) = self.remains {
            // Repeat the deletion: recovery replays only what the checkpoint does not cover.
            enqueue(Payload::delete_topic(topic), Receipt::default());
        }
        let payload = Payload::checkpoint(encoded);
        let bytes = payload.frame_len();
        let Some((lsn, end)) = enqueue(payload, Receipt::default()) else {
            return false;
        };
        (self.last, self.frames) = ((end, bytes), 0);
        self.in_flight = Some(InFlight {
            pointer: CheckpointPointer {
                lsn,
                end,
                as_of: self.folded,
            },
            floor: self.floor(wal),
            kept: self.to_keep(self.floor(wal)),
            pointer_attempted_at: None,
        });
        true
    }

    /// Submits the write of the pointer file once the checkpoint is durable.
    fn write_pointer(&mut self, wal: &mut Wal) {
        let Some(written) = self.in_flight.as_mut().filter(|checkpoint| {
            checkpoint
                .pointer_attempted_at
                .is_none_or(|since| since < self.folded)
                && checkpoint.pointer.end <= wal.written()
        }) else {
            return;
        };
        if wal.durable() < written.pointer.end {
            return wal.sync_soon();
        }
        written.pointer_attempted_at = Some(Lsn(u64::MAX));
        wal.jobs.submit(Job::WritePointer(written.pointer));
    }

    /// Handles a finished job and returns the next one, if any.
    pub fn collect_outcomes(&mut self, done: JobOutcome) -> Option<Job> {
        match done {
            JobOutcome::Synced { .. } | JobOutcome::Evicted => None,
            JobOutcome::PointerWritten(Ok(())) => {
                let InFlight {
                    floor,
                    kept,
                    pointer,
                    ..
                } = self.in_flight.take()?;
                self.reclaiming.checkpointed = pointer.as_of;
                self.shrunk = true;
                self.to_retry = self
                    .wal_state
                    .set_aside()
                    .map(|(tp, it)| (tp, it.base))
                    .collect();
                self.config.metrics.checkpoints.add(1);
                self.drop_below(floor, kept)
            }
            JobOutcome::PointerWritten(Err(error)) => {
                // Retry after the next group. Nothing is removed until then.
                tracing::warn!(%error, "the checkpoint cannot be named");
                self.in_flight.as_mut()?.pointer_attempted_at = Some(self.folded);
                None
            }
            JobOutcome::Removed { gone, left } => {
                self.removing = false;
                self.config.metrics.files_removed.add(gone);
                let (left, error) = left?;
                tracing::warn!(%error, "a file of the WAL that is not needed cannot be removed");
                // An erasure waits for the next request, to avoid a busy retry loop.
                self.erasing = None;
                self.offer_erasure();
                self.reclaiming.note_failed_removal();
                // These files are still the oldest, and must be removed first.
                for base in left.iter().rev() {
                    self.config.files.keep_first(*base);
                }
                self.count_files();
                None
            }
        }
    }

    /// Returns the job that removes the files below `floor`. Hides them from readers first, so that
    /// no reader opens a missing file.
    fn drop_below(&mut self, floor: Lsn, kept: BTreeSet<Lsn>) -> Option<Job> {
        let released = &self.config.files.kept() - &kept;
        self.config.files.set_kept(kept.clone());
        let files = self.config.files.below(floor);
        for base in &files {
            self.config.files.drop_first(*base);
        }
        self.count_files();
        self.removing = !files.is_empty() || !released.is_empty();
        self.removing.then_some(Job::Remove {
            files,
            kept,
            released,
        })
    }

    fn count_files(&self) {
        let left = self.config.files.count() as u64;
        self.config.metrics.files.set(left);
        let kept = self.config.files.kept().len() as u64;
        self.config.metrics.files_kept.set(kept);
    }

    /// Moves the older extents of some partitions into pages. Returns whether it did.
    fn page_out(&mut self, enqueue: Enqueue<'_>) -> bool {
        if self.until_paging > 0 || self.copying_to > self.folded || !self.may_splice() {
            return false;
        }
        let (mut paged, mut splices) = (0, Vec::new());
        for (tp, state) in &self.wal_state.partitions {
            if paged < PAGED_PER_STEP
                && let Some((payload, extents)) = splice::page_out(*tp, &state.index)
            {
                splices.push((*tp, payload));
                paged += extents;
            }
        }
        let mut enqueued = false;
        for (tp, payload) in splices {
            enqueued |= self.relocate(tp, payload, enqueue);
        }
        // Until the next checkpoint, a start loads these extents and pages them out again.
        self.frames += paged as u64 / 4;
        if paged < PAGED_PER_STEP {
            // The search visits every partition.
            self.until_paging =
                (PAGE_EXTENTS * PAGE_EXTENTS / 8).max(self.wal_state.partitions.len());
        }
        enqueued
    }

    /// Enqueues a record that changes where the partition's batches are, if it is the cleaner's
    /// turn.
    fn relocate(&mut self, tp: TopicPartition, payload: Payload, enqueue: Enqueue<'_>) -> bool {
        self.config.relocations.relocate(tp, self.folded, |owner| {
            let cached = Cached::new(payload.batches());
            let receipt = Receipt {
                owner,
                cached: Some(cached.clone()),
                evict_at_once: true,
            };
            let (lsn, end) = enqueue(payload.clone(), receipt)?;
            self.copying_to = end;
            let (mut state, at) = (self.wal_state.partitions[&tp].fork(), batches_at(lsn));
            match decode_record(payload.kind, &payload.bytes) {
                Ok(Record::Moved { batches, .. }) => state.moved(at, batches, Some(&cached)),
                _ => (state.splice(at, &payload.batches(), Some(&cached)))
                    .expect("it was made from this very index"),
            }
            Some((lsn, state))
        })
    }
}
