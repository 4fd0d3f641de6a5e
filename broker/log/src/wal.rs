//! The writer of the write-ahead log.
//!
//! [`Wal::commit`] takes frames in LSN order and issues one write per file (several only when it
//! rolls), each followed by an fdatasync in fsync mode. It then advances `written` and `durable`.
//! `committer` drives it: from a thread in production, manually in tests and simulation.
//!
//! Invariants:
//! * In fsync mode, a file is fully synced before the next is created. In replicated mode, the next
//!   is created immediately and syncs run in the background, a few MiB at a time (`wal_jobs`). Each
//!   file header records which case applied, so that recovery can distinguish a torn tail from
//!   corruption.
//! * A truncation is synced in both modes, so that a power loss brings back no record that a
//!   replica has given up. Unclean recovery relies on that.
//! * `durable` advances only after a successful fdatasync (invariant I18).
//! * A failed fdatasync is never retried: the kernel may have dropped the pages and would then
//!   report success ("fsyncgate"). The caller terminates the process.
//!
//! A full disk or a lack of file descriptors is not fatal. Earlier writes stand, and the same
//! frames are retried at the same position.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_base::invariants::{Invariant, uphold};
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{Durability, Lsn};
use broker_runtime::storage::{File, Storage, is_no_handle, is_no_space};
use thiserror::Error;
use tokio::time::Instant;

use crate::frame::{FRAME_ALIGN, FRAME_HEADER, FrameHeader, Payload};
use crate::metrics::LogMetrics;
use crate::receipt::Receipt;
use crate::wal_files::{FILE_HEADER, WalFiles, encode_header, file_name, position_in};
use crate::wal_jobs::{Job, JobOutcome, Jobs};

/// In replicated mode: writeback starts after this many bytes, long before they are synced.
const WRITEBACK_BYTES: u64 = 1 << 20;

/// In replicated mode: a sync starts after this many bytes, unless one is running. Any sync flushes
/// the dirty data of the whole file system and stalls appends meanwhile: 100 to 300 ms for 64 MiB.
const SYNC_BYTES: u64 = 8 << 20;

/// In replicated mode: maximum number of full but unsynced files. Beyond it, a slow disk blocks
/// appends.
const UNSYNCED_MAX: usize = 8;

/// Above this many bytes a second, the page cache keeps only the last [`PAGE_CACHE_BYTES`] of the
/// full files. Reusing their pages costs far less than new ones, above all in a virtual machine.
const EVICTING_RATE: f64 = 64e6;
const PAGE_CACHE_BYTES: u64 = 128 << 20;

const PADDING: [u8; FRAME_ALIGN] = [0; FRAME_ALIGN];

/// A record with its LSN.
#[derive(Clone, Debug)]
pub(super) struct Frame {
    pub lsn: Lsn,
    pub payload: Payload,
    /// Used by the committer for notification; the writer ignores it.
    pub receipt: Receipt,
}

impl Frame {
    /// Where the next frame begins.
    pub fn end(&self) -> Lsn {
        Lsn(self.lsn.get() + self.payload.frame_len())
    }
}

/// Why a commit did not complete.
#[derive(Debug, Error)]
pub(super) enum WalError {
    /// A resource is exhausted. Frames above `written` can be retried later.
    #[error("{file}: {source}")]
    Exhausted {
        what: Resource,
        file: String,
        source: io::Error,
    },
    /// A permanent failure: no further write is allowed.
    #[error("cannot {what} {file}: {source}")]
    Failed {
        what: &'static str,
        file: String,
        source: io::Error,
    },
}

/// A resource that can be temporarily exhausted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resource {
    /// Disk space.
    Space,
    /// File descriptors.
    FileDescriptors,
}

struct ActiveFile {
    file: Arc<dyn File>,
    path: PathBuf,
    base: Lsn,
    created: Instant,
    /// Whether something was written since the last sync.
    dirty: bool,
    /// The file's directory entry is not yet synced.
    new: bool,
    /// File position up to which writeback has been started.
    writeback_to: u64,
}

/// The writer. One per log directory.
pub(super) struct Wal {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
    files: Arc<WalFiles>,
    durability: Durability,
    roll_bytes: u64,
    bugs: BugSet,
    /// The seeded bug `name-synced-late`.
    syncs_names_late: bool,
    metrics: Arc<LogMetrics>,
    current: Option<ActiveFile>,
    written: Lsn,
    durable: Lsn,
    pub jobs: Jobs,
    /// Number of background syncs whose outcome is outstanding.
    syncing: usize,
    /// The LSN that the last of those syncs will make durable.
    syncing_to: Lsn,
    /// Outcomes of the cleaner's jobs, not yet collected.
    uncollected: Vec<JobOutcome>,
    /// A file that starts below this LSN accepts no more frames.
    sealed: Lsn,
}

impl Wal {
    /// Creates a writer that continues at the durable LSN `end`. The first commit creates a new
    /// file.
    pub fn new(
        storage: Arc<dyn Storage>,
        dir: &Path,
        files: Arc<WalFiles>,
        (durability, roll_bytes, bugs): (Durability, u64, BugSet),
        metrics: Arc<LogMetrics>,
        end: Lsn,
    ) -> Self {
        Self {
            jobs: Jobs::inline(storage.clone(), dir),
            syncing: 0,
            syncing_to: end,
            uncollected: Vec::new(),
            sealed: Lsn(0),
            storage,
            dir: dir.to_owned(),
            files,
            durability,
            roll_bytes,
            bugs,
            syncs_names_late: bugs.has(SeededBug::NameSyncedLate),
            metrics,
            current: None,
            written: end,
            durable: end,
        }
    }

    /// The LSN up to which the WAL has been written to the operating system.
    pub const fn written(&self) -> Lsn {
        self.written
    }

    /// The LSN up to which the WAL survives a power loss.
    pub const fn durable(&self) -> Lsn {
        self.durable
    }

    /// First LSN of the file that is being written, or of the next one.
    pub(crate) fn current_base(&self) -> Lsn {
        self.current.as_ref().map_or(self.written, |file| file.base)
    }

    /// Forces a roll at the next frame, so that the current file can be removed.
    pub(crate) const fn seal(&mut self) {
        self.sealed = self.written;
    }

    /// Writes `frames`, which are contiguous from [`Self::written`], and syncs them in fsync mode.
    /// After an error, `written` and `durable` reflect the progress made.
    pub fn commit(&mut self, frames: &[Frame]) -> Result<(), WalError> {
        let mut rest = frames;
        while let Some(first) = rest.first() {
            assert_eq!(first.lsn, self.written, "frames leave no gap");
            let file = self.file_for(first)?;
            let base = file.base;
            let fits = |frame: &Frame| position_in(base, frame.end()) <= self.roll_bytes;
            let count = rest.iter().take_while(|frame| fits(frame)).count().max(1);
            let (run, later) = rest.split_at(count);
            self.write(run)?;
            let truncates = |frame: &Frame| frame.payload.truncates();
            if self.durability == Durability::Fsync || run.iter().any(truncates) {
                self.sync()?;
            }
            rest = later;
        }
        Ok(())
    }

    /// Syncs everything written so far, and blocks until it is durable.
    pub fn sync(&mut self) -> Result<(), WalError> {
        while self.syncing > 0 {
            self.collect_outcomes(true)?;
        }
        let Some(current) = self.current.as_mut().filter(|current| current.dirty) else {
            return Ok(());
        };
        let began = tokio::time::Instant::now();
        let postpones_name = self.syncs_names_late && self.durable <= current.base;
        let named = match !postpones_name && std::mem::take(&mut current.new) {
            true => self.storage.sync_names(&self.dir),
            false => Ok(()),
        };
        let outcome = named.and_then(|()| current.file.datasync());
        current.dirty = false;
        let path = current.path.clone();
        self.synced(&path, self.written, elapsed_micros(began), outcome)
    }

    /// Starts a background sync of everything written so far. `durable` advances when it completes.
    pub(crate) fn sync_soon(&mut self) {
        let needs_sync = self.durable.max(self.syncing_to) < self.written;
        let Some(current) = self.current.as_mut().filter(|_| needs_sync) else {
            return;
        };
        self.syncing += 1;
        self.syncing_to = self.written;
        self.jobs.submit(Job::Sync {
            file: current.file.clone(),
            path: current.path.clone(),
            new: std::mem::take(&mut current.new),
            end: self.written,
        });
    }

    /// Collects finished jobs. With `wait`, blocks for at least one if any is outstanding.
    fn collect_outcomes(&mut self, mut wait: bool) -> Result<(), WalError> {
        while let Some(done) = self.jobs.next(std::mem::take(&mut wait)) {
            match done {
                JobOutcome::Synced {
                    path,
                    end,
                    micros,
                    result,
                } => {
                    self.syncing -= 1;
                    self.synced(&path, end, micros, result)?;
                }
                other => self.uncollected.push(other),
            }
        }
        Ok(())
    }

    /// Collects all finished jobs, and returns those that are not the writer's own syncs.
    pub fn done(&mut self) -> Result<Vec<JobOutcome>, WalError> {
        self.collect_outcomes(false)?;
        Ok(std::mem::take(&mut self.uncollected))
    }

    /// Waits for all background jobs to finish.
    pub(crate) fn wait_for_jobs(&mut self) {
        while self.jobs.next(true).is_some() {}
    }

    /// Handles the outcome of a sync of everything below `end`.
    fn synced(
        &mut self,
        path: &Path,
        end: Lsn,
        micros: u64,
        outcome: io::Result<()>,
    ) -> Result<(), WalError> {
        let synced = outcome.is_ok();
        if !self.bugs.has(SeededBug::FsyncErrorIgnored) {
            outcome.map_err(|source| WalError::Failed {
                what: "fdatasync",
                file: path.display().to_string(),
                source,
            })?;
        }
        self.metrics.fsync_micros.record(micros);
        uphold(Invariant::SyncedBeforeDurable, self.bugs, synced);
        self.durable = self.durable.max(end);
        Ok(())
    }

    /// Returns the file for `frame`, rolling to a new one if the current one is full.
    fn file_for(&mut self, frame: &Frame) -> Result<&ActiveFile, WalError> {
        let full = |current: &ActiveFile| {
            current.base < self.sealed
                || frame.lsn > current.base
                    && position_in(current.base, frame.end()) > self.roll_bytes
        };
        if self.current.as_ref().is_none_or(full) {
            match self.durability {
                Durability::Fsync => self.sync()?,
                Durability::Replicated => self.sync_soon(),
            }
            while self.syncing > UNSYNCED_MAX {
                self.collect_outcomes(true)?;
            }
            if let Some(full) = self.current.take() {
                self.evict_behind(&full);
            }
            self.current = Some(self.new_file()?);
            self.metrics.files.set(self.files.count() as u64);
        }
        Ok(self.current.as_ref().expect("made just now"))
    }

    /// Drops an older file from the page cache if `full` was written quickly, unless readers lag
    /// behind, who would then compete for the disk.
    fn evict_behind(&mut self, full: &ActiveFile) {
        let bytes = self.written.get() - full.base.get();
        let is_read = self.files.take_bytes_read() > bytes / 4;
        let is_quick = bytes as f64 > EVICTING_RATE * full.created.elapsed().as_secs_f64();
        if is_quick
            && !is_read
            && let Some(old) = self.written.get().checked_sub(PAGE_CACHE_BYTES + bytes / 2)
        {
            self.jobs.submit(Job::Evict(self.files.base_of(Lsn(old))));
        }
    }

    fn new_file(&self) -> Result<ActiveFile, WalError> {
        let base = self.written;
        let path = self.dir.join(file_name(base));
        let fail = |source| failure("create", &path, source);
        // An earlier attempt on a full disk may have left a file without frames.
        self.storage.remove(&path).map_err(fail)?;
        // The oldest file's directory entry must not be lost while later ones survive.
        let new = self.durable < base || self.syncs_names_late;
        let file = match new {
            true => self.storage.create_soon(&path),
            false => self.storage.create(&path),
        };
        let file = file.map_err(fail)?;
        let header = encode_header(base, !new);
        file.write_at(0, &[IoSlice::new(&header)])
            .map_err(|source| failure("write", &path, source))?;
        self.files.add(base);
        Ok(ActiveFile {
            file,
            path,
            base,
            created: Instant::now(),
            dirty: true,
            new,
            writeback_to: 0,
        })
    }

    /// Writes frames to the current file in one call.
    fn write(&mut self, run: &[Frame]) -> Result<(), WalError> {
        let durable = self.durable;
        let headers: Vec<[u8; FRAME_HEADER]> = run
            .iter()
            .map(|frame| header_of(frame, durable).encode())
            .collect();
        let mut slices = Vec::with_capacity(run.len() * 3);
        for (frame, header) in run.iter().zip(&headers) {
            let payload = &frame.payload.bytes;
            let padding = (frame.payload.frame_len() as usize) - FRAME_HEADER - payload.len();
            slices.push(IoSlice::new(header));
            slices.push(IoSlice::new(payload));
            slices.push(IoSlice::new(&PADDING[..padding]));
        }
        let current = self.current.as_mut().expect("file_for was called");
        let position = position_in(current.base, self.written);
        current.dirty = true;
        let outcome = current.file.write_at(position, &slices);
        match outcome.map_err(|source| failure("write", &current.path, source)) {
            Err(WalError::Failed { .. }) if self.bugs.has(SeededBug::WriteErrorIgnored) => {}
            outcome => outcome?,
        }
        self.written = run.last().map_or(self.written, Frame::end);
        // Without early writeback, the whole file stays dirty until its final sync, which then
        // stalls all appends while it is flushed.
        let end = position_in(current.base, self.written);
        if self.durability == Durability::Replicated
            && end - current.writeback_to >= WRITEBACK_BYTES
        {
            current
                .file
                .start_writeback(current.writeback_to, end - current.writeback_to);
            current.writeback_to = end;
        }
        let unsynced = self.written.get() - self.durable.max(self.syncing_to).get();
        if self.durability == Durability::Replicated && self.syncing == 0 && unsynced >= SYNC_BYTES
        {
            self.sync_soon();
        }
        let bytes = self.written.get() - run[0].lsn.get();
        self.metrics.bytes.add(bytes);
        self.metrics.frames.add(run.len() as u64);
        Ok(())
    }
}

fn header_of(frame: &Frame, durable: Lsn) -> FrameHeader {
    FrameHeader {
        payload_len: u32::try_from(frame.payload.bytes.len()).expect("payloads are below 1 GiB"),
        payload_crc: frame.payload.crc,
        lsn: frame.lsn,
        durable,
        kind: frame.payload.kind,
    }
}

fn failure(what: &'static str, path: &Path, source: io::Error) -> WalError {
    let file = path.display().to_string();
    let exhausted = match () {
        () if is_no_space(&source) => Some(Resource::Space),
        () if is_no_handle(&source) => Some(Resource::FileDescriptors),
        () => None,
    };
    match exhausted {
        Some(what) => WalError::Exhausted { what, file, source },
        None => WalError::Failed { what, file, source },
    }
}

fn elapsed_micros(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_micros()).unwrap_or(u64::MAX)
}

/// Durably truncates a torn tail, before anything is appended after it. Removes the file if no
/// frame remains.
pub(super) fn cut_tail(storage: &dyn Storage, path: &Path, position: u64) -> io::Result<()> {
    if position <= FILE_HEADER as u64 {
        return storage.remove(path);
    }
    let file = storage.open(path, true)?;
    file.set_len(position)?;
    file.datasync()
}
