//! The WAL cleaner: writes checkpoints and reclaims disk space.
//!
//! A WAL file is removed once it has no live batch and a durable checkpoint covers its other
//! records. Files are removed oldest first, so the rest is always a suffix of the WAL. When more
//! than half of the WAL is dead but the oldest file still has live batches (for example, of one
//! partition with unlimited retention), they are copied to the end of the WAL as `Moved` records.
//! Readers of older snapshots are forwarded to the copy (`wal_files`). The WAL thus stays within
//! about twice its live size, and each byte is written at most twice on average. Files with bytes
//! of a deleted topic are cleaned the same way (`erasure`).
//!
//! The cleaner runs inside the committer, which sees all frames in order, and does one step after
//! each group.
//!
//! Durability order: the checkpoint, then its pointer file, then file removals.

use std::sync::Arc;

use broker_base::types::{Lsn, TopicId, TopicPartition};
use broker_records::batch;

use crate::checkpoint;
use crate::checkpoint::CheckpointPointer;
use crate::erasure::Erasure;
use crate::frame::{PAYLOAD_MAX, Payload, decode_record};
use crate::metrics::LogMetrics;
use crate::partition_state::Relocation;
use crate::wal::{Frame, Wal};
use crate::wal_files::WalFiles;
use crate::wal_jobs::{Job, JobOutcome};
use crate::wal_state::WalState;

/// Bytes of batches copied in one step.
const MOVE_BYTES: usize = 4 << 20;
/// A checkpoint must save this multiple of its own size, in replay or in disk space.
const CHECKPOINT_PAYOFF: u64 = 8;

/// Settings of a cleaner.
pub(super) struct CleanerConfig {
    pub files: Arc<WalFiles>,
    pub metrics: Arc<LogMetrics>,
    pub erasure: Arc<Erasure>,
    /// Size of a WAL file.
    pub roll_bytes: u64,
    /// Bytes between checkpoints.
    pub checkpoint_bytes: u64,
}

/// A checkpoint that is enqueued but not yet recorded in the pointer file.
#[derive(Clone, Copy)]
struct InFlight {
    pointer: CheckpointPointer,
    /// WAL files that end at or below this LSN are no longer needed.
    floor: Lsn,
    /// `Lsn(u64::MAX)` while the pointer file is being written; after a failure, the LSN that was
    /// held then.
    pointer_attempted_at: Option<Lsn>,
}

/// Writes checkpoints and reclaims WAL files. See the module documentation.
pub(super) struct Cleaner {
    config: CleanerConfig,
    wal_state: WalState,
    /// `wal_state` covers the frames below this LSN.
    folded: Lsn,
    /// End LSN and size of the newest checkpoint's frame.
    last: (Lsn, u64),
    in_flight: Option<InFlight>,
    /// A removal is in progress. No other may start until it succeeds, because the WAL must have no
    /// gaps.
    removing: bool,
    /// End LSN of the last enqueued copy.
    copying_to: Lsn,
    /// Some data may have become dead since the last check.
    shrunk: bool,
    /// A batch could not be copied because it is corrupt or unreadable.
    stuck: bool,
    /// Bytes of this deleted topic, and of earlier ones, may remain in the files below this LSN.
    remains: Option<(TopicId, Lsn)>,
    /// The files below this LSN are being erased, however much live data they hold.
    erasing: Option<Lsn>,
    /// This group's relocations that are not yet published to readers. They are batched because
    /// publishing one costs as much as publishing many.
    moved: Vec<Relocation>,
}

/// Enqueues a record. Returns its frame's start and end LSN, or `None` if it is rejected.
pub(super) type Enqueue<'a> = &'a mut dyn FnMut(Payload) -> Option<(Lsn, Lsn)>;

impl Cleaner {
    /// Creates a cleaner for a WAL that ends at `end` and replays to `wal_state`. The newest
    /// checkpoint ends at `last`.
    pub fn new(config: CleanerConfig, wal_state: WalState, end: Lsn, last: Lsn) -> Self {
        let remains = wal_state.last_deleted.map(|topic| (topic, end));
        if remains.is_some() {
            config.erasure.offer(wal_state.live_bytes());
        }
        Self {
            config,
            remains,
            erasing: None,
            moved: Vec::new(),
            wal_state,
            folded: end,
            last: (last, 0),
            in_flight: None,
            removing: false,
            copying_to: Lsn(0),
            shrunk: true,
            stuck: false,
        }
    }

    /// Applies a held frame. Must be called in LSN order.
    pub fn fold(&mut self, frame: &Frame) {
        let payload = &frame.payload;
        let record = decode_record(payload.kind, &payload.bytes).expect("written by ourselves");
        self.shrunk |= payload.may_free_space();
        let partitions = self.wal_state.partitions.len();
        let moved = self.wal_state.fold(frame.lsn, record);
        let moved = moved.expect("every partition's writer folds the same records");
        // The batch that could not be copied may now be deleted, or repaired from the leader.
        self.stuck &= moved.is_empty() && !payload.may_free_space();
        let unpublished = self.moved.first().map_or(Lsn(u64::MAX), |first| first.to);
        if moved.iter().any(|again| again.from >= unpublished) {
            self.forward();
        }
        self.moved.extend(moved);
        self.folded = frame.end();
        if self.wal_state.partitions.len() < partitions {
            // Copies of the topic's batches may be queued behind the deletion.
            let below = self.folded.max(self.copying_to);
            self.remains = self.wal_state.last_deleted.map(|topic| (topic, below));
            self.offer_erasure();
        }
    }

    /// Publishes to readers the relocations since the last call.
    pub fn forward(&mut self) {
        self.config.files.forward(&std::mem::take(&mut self.moved));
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
        enqueue(Payload::delete_topic(topic)).is_some()
    }

    /// Performs the next step that is due. Returns whether it enqueued anything.
    pub fn work(&mut self, wal: &mut Wal, enqueue: Enqueue<'_>, full: bool) -> bool {
        self.write_pointer(wal);
        if self.in_flight.is_some() || self.removing {
            return false;
        }
        if self.advance_erasure(wal, enqueue) {
            return true;
        }
        let since = self.folded.get() - self.last.0.get().min(self.folded.get());
        if since
            >= self
                .config
                .checkpoint_bytes
                .max(CHECKPOINT_PAYOFF * self.last.1)
        {
            return self.queue_checkpoint(wal, enqueue);
        }
        if !std::mem::take(&mut self.shrunk) {
            return false;
        }
        let floor = self.floor(wal);
        let room = floor.get() - self.config.files.first().get();
        let erased = self.erasing.is_some_and(|below| below <= floor);
        if erased || room >= self.config.roll_bytes.max(CHECKPOINT_PAYOFF * self.last.1) {
            return self.queue_checkpoint(wal, enqueue);
        }
        let copied = !full && self.is_worth_copying(wal) && self.copy_oldest(wal, enqueue);
        // There may be more to copy.
        self.shrunk |= copied || full && self.erasing.is_some();
        copied
    }

    /// Base LSN of the oldest file that is still needed after the next checkpoint.
    fn floor(&self, wal: &Wal) -> Lsn {
        let lowest = self.wal_state.lowest().unwrap_or(self.folded);
        let needed = lowest.min(self.folded).min(wal.current_base());
        self.config.files.base_of(needed)
    }

    fn queue_checkpoint(&mut self, wal: &Wal, enqueue: Enqueue<'_>) -> bool {
        let mut encoded = checkpoint::encode(&self.wal_state, self.folded);
        if encoded.len() > PAYLOAD_MAX {
            // Producer snapshots can be rebuilt from the log, so drop them.
            let states = self.wal_state.partitions.values_mut();
            states.for_each(|state| state.producers_later = None);
            encoded = checkpoint::encode(&self.wal_state, self.folded);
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
            enqueue(Payload::delete_topic(topic));
        }
        let payload = Payload::checkpoint(encoded);
        let bytes = payload.frame_len();
        let Some((lsn, end)) = enqueue(payload) else {
            return false;
        };
        self.last = (end, bytes);
        self.in_flight = Some(InFlight {
            pointer: CheckpointPointer {
                lsn,
                end,
                as_of: self.folded,
            },
            floor: self.floor(wal),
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
            JobOutcome::Synced { .. } => None,
            JobOutcome::PointerWritten(Ok(())) => {
                let floor = self.in_flight.take()?.floor;
                self.shrunk = true;
                self.config.metrics.checkpoints.add(1);
                self.drop_below(floor)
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
    fn drop_below(&mut self, floor: Lsn) -> Option<Job> {
        let files = self.config.files.below(floor);
        for base in &files {
            self.config.files.drop_first(*base);
        }
        self.count_files();
        self.removing = !files.is_empty();
        self.removing.then_some(Job::Remove(files))
    }

    fn count_files(&self) {
        let left = self.config.files.count() as u64;
        self.config.metrics.files.set(left);
    }

    fn is_worth_copying(&self, wal: &Wal) -> bool {
        let all = wal.written().get() - self.config.files.first().get();
        let dead = all.saturating_sub(self.wal_state.live_bytes());
        let least = (2 * self.config.roll_bytes).max(2 * CHECKPOINT_PAYOFF * self.last.1);
        !self.stuck
            && self.copying_to <= self.folded
            && self.config.files.first() < wal.current_base()
            && (self.erasing.is_some() || dead > (all / 2).max(least))
    }

    /// Copies live batches from the oldest file that has any to the end of the WAL. Returns whether
    /// it copied any.
    fn copy_oldest(&mut self, wal: &Wal, enqueue: Enqueue<'_>) -> bool {
        let Some(lowest) = self.wal_state.lowest() else {
            return false;
        };
        let end = self.config.files.after(lowest).min(wal.current_base());
        let mut left = MOVE_BYTES;
        let mut runs: Vec<(TopicPartition, Vec<u8>)> = Vec::new();
        for (tp, state) in &self.wal_state.partitions {
            let mut run = Vec::new();
            let mut next = None;
            for extent in state.index.iter_from(0).filter(|extent| extent.lsn < end) {
                if left < extent.len as usize && left < MOVE_BYTES {
                    break;
                }
                if next != Some(extent.base) && !run.is_empty() {
                    runs.push((*tp, std::mem::take(&mut run)));
                }
                match self.read(extent.lsn, extent.len) {
                    Ok(bytes) => run.extend_from_slice(&bytes),
                    Err(error) => {
                        tracing::error!(partition = %tp, error, "a WAL file cannot be given up");
                        self.stuck = true;
                        return false;
                    }
                }
                next = Some(extent.next);
                left = left.saturating_sub(extent.len as usize);
            }
            if !run.is_empty() {
                runs.push((*tp, run));
            }
        }
        let mut copied = false;
        for (tp, run) in runs {
            let Some((_, end)) = enqueue(Payload::moved(tp, &run)) else {
                break;
            };
            self.copying_to = end;
            self.config.metrics.copied_bytes.add(run.len() as u64);
            copied = true;
        }
        copied
    }

    /// Reads an extent and verifies it, so that corruption is not copied.
    fn read(&self, lsn: Lsn, len: u32) -> Result<Vec<u8>, String> {
        let mut bytes = vec![0; len as usize];
        let read = self.config.files.read(lsn, &mut bytes);
        read.map_err(|error| error.to_string())?;
        let mut at = 0;
        while at < bytes.len() {
            let checked = batch::check(&bytes[at..]).map_err(|error| {
                let lsn = Lsn(lsn.get() + at as u64);
                self.config
                    .files
                    .corrupt(lsn, error.to_string())
                    .to_string()
            })?;
            at += checked.size;
        }
        Ok(bytes)
    }
}
