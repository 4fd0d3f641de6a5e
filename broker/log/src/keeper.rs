//! What is done for the WAL's files besides writing them: checkpoints, and room for new records.
//!
//! A WAL file is removed when nothing in it lives: no batch of it is in a log, and what its other
//! records say is said by a checkpoint that is durable. The files are removed from the oldest on,
//! so that what is left is always the end of the WAL. When more than half of the WAL is dead but
//! something in the oldest file lives on (a partition that keeps everything, among others that do
//! not), it is written again at the WAL's end, as a record that says that it is a copy; readers of
//! older snapshots find the copy (`wal_files`). So the WAL is never much more than twice what
//! lives, and each byte is on average written twice at most.
//! The same is done for the files that hold bytes of a deleted topic (`erasure`).
//!
//! It lives in the committer, which sees all frames in order, and works a little after each group.
//!
//! Order of what is made durable: checkpoint, then the file that names it, then removals.

use std::sync::Arc;

use broker_base::types::{Lsn, TopicId, TopicPartition};
use broker_records::batch;

use crate::checkpoint;
use crate::checkpoint::Pointer;
use crate::erasure::Erasure;
use crate::frame::{PAYLOAD_MAX, Payload, decode_record};
use crate::ledger::Ledger;
use crate::metrics::LogMetrics;
use crate::partition_state::Relocation;
use crate::wal::{Frame, Wal};
use crate::wal_files::WalFiles;
use crate::wal_jobs::{Done, Job};

/// Bytes of batches that are copied at once.
const MOVE_BYTES: usize = 4 << 20;
/// A checkpoint is worth this many times its own size, in records not replayed or in room.
const WORTH: u64 = 8;

/// How a keeper works.
pub(super) struct KeeperConfig {
    pub files: Arc<WalFiles>,
    pub metrics: Arc<LogMetrics>,
    pub erasure: Arc<Erasure>,
    /// Size of a WAL file.
    pub roll_bytes: u64,
    /// A checkpoint is made after this many bytes.
    pub checkpoint_bytes: u64,
}

/// A checkpoint on its way into the WAL.
#[derive(Clone, Copy)]
struct InFlight {
    pointer: Pointer,
    /// WAL files that end at or below it are not needed any more.
    floor: Lsn,
    /// The file that names it is being written, or could not be when this much was held.
    naming_since: Option<Lsn>,
}

/// See the module.
pub(super) struct Keeper {
    config: KeeperConfig,
    ledger: Ledger,
    /// The ledger holds the frames below.
    folded: Lsn,
    /// The newest checkpoint's frame ends here, and has this many bytes.
    last: (Lsn, u64),
    in_flight: Option<InFlight>,
    /// Files are being removed. Until that is known to have worked no others may go: the WAL has no
    /// holes.
    removing: bool,
    /// The last copy that was queued ends here.
    copying_to: Lsn,
    /// Something may have died since it was last looked at.
    shrunk: bool,
    /// A batch could not be copied: it is not what was written, or cannot be read.
    stuck: bool,
    /// Bytes of this deleted topic, and of earlier ones, may be in the files below this LSN.
    remains: Option<(TopicId, Lsn)>,
    /// The files below this LSN are being given up, whatever lives in them.
    erasing: Option<Lsn>,
    /// Copies of this group of which readers have not been told: telling costs as much for one as
    /// for many.
    moved: Vec<Relocation>,
}

/// Puts a record into the WAL's queue, if it takes any: begin and end of its frame.
pub(super) type Enqueue<'a> = &'a mut dyn FnMut(Payload) -> Option<(Lsn, Lsn)>;

impl Keeper {
    /// A keeper of a WAL that ends at `end`, of which `ledger` is the fold; the newest checkpoint
    /// ends at `last`.
    pub fn new(config: KeeperConfig, ledger: Ledger, end: Lsn, last: Lsn) -> Self {
        let remains = ledger.last_deleted.map(|topic| (topic, end));
        if remains.is_some() {
            config.erasure.offer(ledger.live_bytes());
        }
        Self {
            config,
            remains,
            erasing: None,
            moved: Vec::new(),
            ledger,
            folded: end,
            last: (last, 0),
            in_flight: None,
            removing: false,
            copying_to: Lsn(0),
            shrunk: true,
            stuck: false,
        }
    }

    /// Takes note of a frame that is held, in LSN order.
    pub fn fold(&mut self, frame: &Frame) {
        let payload = &frame.payload;
        let record = decode_record(payload.kind, &payload.bytes).expect("written by ourselves");
        self.shrunk |= payload.ends_something();
        let partitions = self.ledger.partitions.len();
        let moved = self.ledger.fold(frame.lsn, record);
        let moved = moved.expect("every partition's writer folds the same records");
        // What could not be copied may be deleted by now, or be the copy of a leader's.
        self.stuck &= moved.is_empty() && !payload.ends_something();
        let untold = self.moved.first().map_or(Lsn(u64::MAX), |first| first.to);
        if moved.iter().any(|again| again.from >= untold) {
            self.forward();
        }
        self.moved.extend(moved);
        self.folded = frame.end();
        if self.ledger.partitions.len() < partitions {
            // Copies of its batches may be in the queue, behind the deletion.
            let below = self.folded.max(self.copying_to);
            self.remains = self.ledger.last_deleted.map(|topic| (topic, below));
            self.offer_erasure();
        }
    }

    /// Tells readers where the batches lie that the frames folded since the last call have moved.
    pub fn forward(&mut self) {
        self.config.files.forward(&std::mem::take(&mut self.moved));
    }

    fn offer_erasure(&self) {
        match self.remains.is_some() && self.erasing.is_none() {
            true => self.config.erasure.offer(self.ledger.live_bytes()),
            false => self.config.erasure.withdraw(),
        }
    }

    /// Begins an erasure that was ordered, or notes that one has ended. Returns whether something
    /// was queued.
    fn turn_erasure(&mut self, wal: &mut Wal, enqueue: Enqueue<'_>) -> bool {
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
            // One without a reminder, or the next start would do it all again.
            return self.queue_checkpoint(wal, enqueue);
        }
        if self.erasing.is_some() || self.folded < below || !self.config.erasure.take_order() {
            return false;
        }
        self.erasing = Some(below);
        self.offer_erasure();
        wal.seal();
        // Any record begins the next file.
        enqueue(Payload::delete_topic(topic)).is_some()
    }

    /// Does what is due. Returns whether something was queued.
    pub fn work(&mut self, wal: &mut Wal, enqueue: Enqueue<'_>, full: bool) -> bool {
        self.name_checkpoint(wal);
        if self.in_flight.is_some() || self.removing {
            return false;
        }
        if self.turn_erasure(wal, enqueue) {
            return true;
        }
        let since = self.folded.get() - self.last.0.get().min(self.folded.get());
        if since >= self.config.checkpoint_bytes.max(WORTH * self.last.1) {
            return self.queue_checkpoint(wal, enqueue);
        }
        if !std::mem::take(&mut self.shrunk) {
            return false;
        }
        let floor = self.floor(wal);
        let room = floor.get() - self.config.files.first().get();
        let erased = self.erasing.is_some_and(|below| below <= floor);
        if erased || room >= self.config.roll_bytes.max(WORTH * self.last.1) {
            return self.queue_checkpoint(wal, enqueue);
        }
        let copied = !full && self.is_worth_copying(wal) && self.copy_oldest(wal, enqueue);
        // There may be more to copy.
        self.shrunk |= copied || full && self.erasing.is_some();
        copied
    }

    /// The frame that the next checkpoint makes the first that is needed: the base of a file.
    fn floor(&self, wal: &Wal) -> Lsn {
        let lowest = self.ledger.lowest().unwrap_or(self.folded);
        let needed = lowest.min(self.folded).min(wal.current_base());
        self.config.files.base_of(needed)
    }

    fn queue_checkpoint(&mut self, wal: &Wal, enqueue: Enqueue<'_>) -> bool {
        let mut encoded = checkpoint::encode(&self.ledger, self.folded);
        if encoded.len() > PAYLOAD_MAX {
            // What is known of producers is in the log as well, further back.
            let states = self.ledger.partitions.values_mut();
            states.for_each(|state| state.producers_later = None);
            encoded = checkpoint::encode(&self.ledger, self.folded);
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
            // A reminder: a start replays only what the checkpoint does not hold.
            enqueue(Payload::delete_topic(topic));
        }
        let payload = Payload::checkpoint(encoded);
        let bytes = payload.frame_len();
        let Some((lsn, end)) = enqueue(payload) else {
            return false;
        };
        self.last = (end, bytes);
        self.in_flight = Some(InFlight {
            pointer: Pointer {
                lsn,
                end,
                as_of: self.folded,
            },
            floor: self.floor(wal),
            naming_since: None,
        });
        true
    }

    /// Once the checkpoint is durable, a file is to name it.
    fn name_checkpoint(&mut self, wal: &mut Wal) {
        let Some(written) = self.in_flight.as_mut().filter(|checkpoint| {
            checkpoint
                .naming_since
                .is_none_or(|since| since < self.folded)
                && checkpoint.pointer.end <= wal.written()
        }) else {
            return;
        };
        if wal.durable() < written.pointer.end {
            return wal.sync_soon();
        }
        written.naming_since = Some(Lsn(u64::MAX));
        wal.jobs.submit(Job::Name(written.pointer));
    }

    /// Takes note of what is done, and says what is to be done next.
    pub fn note_done(&mut self, done: Done) -> Option<Job> {
        match done {
            Done::Synced { .. } => None,
            Done::Named(Ok(())) => {
                let floor = self.in_flight.take()?.floor;
                self.shrunk = true;
                self.config.metrics.checkpoints.add(1);
                self.drop_below(floor)
            }
            Done::Named(Err(error)) => {
                // It is tried again after the next group; nothing is removed until then.
                tracing::warn!(%error, "the checkpoint cannot be named");
                self.in_flight.as_mut()?.naming_since = Some(self.folded);
                None
            }
            Done::Removed { gone, left } => {
                self.removing = false;
                self.config.metrics.files_removed.add(gone);
                let (left, error) = left?;
                tracing::warn!(%error, "a file of the WAL that is not needed cannot be removed");
                // An erasure waits for its next order instead of trying without a pause.
                self.erasing = None;
                self.offer_erasure();
                // They are still the oldest, and go before any other.
                for base in left.iter().rev() {
                    self.config.files.keep_first(*base);
                }
                self.count_files();
                None
            }
        }
    }

    /// Forgets the files below `floor`, which are to be removed: readers first, since none may find
    /// a file that is not there.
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
        let dead = all.saturating_sub(self.ledger.live_bytes());
        let least = (2 * self.config.roll_bytes).max(2 * WORTH * self.last.1);
        !self.stuck
            && self.copying_to <= self.folded
            && self.config.files.first() < wal.current_base()
            && (self.erasing.is_some() || dead > (all / 2).max(least))
    }

    /// Copies batches of the oldest file in which something lives to the WAL's end; whether any.
    fn copy_oldest(&mut self, wal: &Wal, enqueue: Enqueue<'_>) -> bool {
        let Some(lowest) = self.ledger.lowest() else {
            return false;
        };
        let end = self.config.files.after(lowest).min(wal.current_base());
        let mut left = MOVE_BYTES;
        let mut runs: Vec<(TopicPartition, Vec<u8>)> = Vec::new();
        for (tp, state) in &self.ledger.partitions {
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

    /// An extent's bytes, if they are what was written: damage is not spread.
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
