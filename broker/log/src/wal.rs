//! The write-ahead log's writer.
//!
//! [`Wal::commit`] is pure but for the files it writes: given frames in LSN order it lays them
//! out as one write per file (one file, unless it rolls), one fdatasync each in fsync mode, and
//! moves `written` and `durable`. It is driven by `committer`: from a thread in production, by
//! hand in tests and simulation.
//!
//! Invariants:
//! * in fsync mode a file is synced as a whole before the next one is made; in replicated mode the
//!   next one is made at once, and what was written is synced meanwhile, a few MiB at a time
//!   (`wal_jobs`). A file says in its header which it was, so that recovery can tell a torn tail
//!   from corruption;
//! * `durable` moves only after fdatasync returned Ok (invariant I18);
//! * a failed fdatasync is never tried again: the kernel may have dropped the pages and would
//!   then report success ("fsyncgate"). The caller ends the process.
//!
//! A full disk is no failure, nor are too many open files: what was written before stands, and the
//! same frames are written to the same place when there is room.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_base::invariants::{Invariant, uphold};
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{Durability, Lsn};
use broker_storage::{File, Storage, is_no_handle, is_no_space};
use thiserror::Error;
use tokio::time::Instant;

use crate::frame::{FRAME_ALIGN, FRAME_HEADER, FrameHeader, Payload};
use crate::metrics::LogMetrics;
use crate::receipt::Receipt;
use crate::wal_files::{FILE_HEADER, WalFiles, encode_header, file_name, position_in};
use crate::wal_jobs::{Done, Job, Jobs};

/// In replicated mode: bytes that are handed to the disk at once, long before they are synced.
const WRITEBACK_BYTES: u64 = 1 << 20;

/// In replicated mode: a sync is begun after this many bytes, if none is going on. What all files
/// of a file system have not written yet is written by whichever sync comes first, and appends wait
/// for it: 64 MiB at once hold them up for 100 to 300 ms.
const SYNC_BYTES: u64 = 8 << 20;

/// In replicated mode: files that are full and not synced yet. A disk that is slower than the
/// appends for longer than that holds them up.
const UNSYNCED_MAX: usize = 8;

const PADDING: [u8; FRAME_ALIGN] = [0; FRAME_ALIGN];

/// A record with its place in the WAL.
#[derive(Clone, Debug)]
pub(super) struct Frame {
    pub lsn: Lsn,
    pub payload: Payload,
    /// Who hears of it; nothing to the writer.
    pub receipt: Receipt,
}

impl Frame {
    /// Where the next frame begins.
    pub fn end(&self) -> Lsn {
        Lsn(self.lsn.get() + self.payload.frame_len())
    }
}

/// Why a commit did not go through to its end.
#[derive(Debug, Error)]
pub(super) enum WalError {
    /// Frames above `written` can be committed again later.
    #[error("{file}: {source}")]
    Lacks {
        what: Lack,
        file: String,
        source: io::Error,
    },
    /// Nothing may be written any more.
    #[error("cannot {what} {file}: {source}")]
    Failed {
        what: &'static str,
        file: String,
        source: io::Error,
    },
}

/// What has to be waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lack {
    /// Room on the disk.
    Space,
    /// Another open file.
    Handles,
}

struct Current {
    file: Arc<dyn File>,
    path: PathBuf,
    base: Lsn,
    /// Whether something was written since the last sync.
    dirty: bool,
    /// Its name was not synced yet.
    new: bool,
    /// Position up to which the disk was asked to take what was written.
    asked: u64,
}

/// The writer. One per log directory.
pub(super) struct Wal {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
    files: Arc<WalFiles>,
    durability: Durability,
    roll_bytes: u64,
    bugs: BugSet,
    metrics: Arc<LogMetrics>,
    current: Option<Current>,
    written: Lsn,
    durable: Lsn,
    pub jobs: Jobs,
    /// Syncs that were begun and of which nothing was heard.
    syncing: usize,
    /// The last of them makes the WAL durable up to here.
    asked: Lsn,
    /// Outcomes that are somebody else's.
    heard: Vec<Done>,
    /// A file that begins below this takes no more frames.
    sealed: Lsn,
}

impl Wal {
    /// A writer that goes on at `end`, which is durable, in a new file. The file is made with the
    /// first commit.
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
            asked: end,
            heard: Vec::new(),
            sealed: Lsn(0),
            storage,
            dir: dir.to_owned(),
            files,
            durability,
            roll_bytes,
            bugs,
            metrics,
            current: None,
            written: end,
            durable: end,
        }
    }

    /// End of what was handed to the operating system.
    pub const fn written(&self) -> Lsn {
        self.written
    }

    /// End of what survives power loss.
    pub const fn durable(&self) -> Lsn {
        self.durable
    }

    /// First LSN of the file that is being written, or of the next one.
    pub fn current_base(&self) -> Lsn {
        self.current.as_ref().map_or(self.written, |file| file.base)
    }

    /// The next frame begins a new file, so that the current one can be given up.
    pub const fn seal(&mut self) {
        self.sealed = self.written;
    }

    /// Writes `frames`, which begin at [`Self::written`] and follow one another, and in fsync
    /// mode makes them durable. After an error both ends tell how far it came.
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
            if self.durability == Durability::Fsync {
                self.sync()?;
            }
            rest = later;
        }
        Ok(())
    }

    /// Makes everything that was written durable, and waits for it.
    pub fn sync(&mut self) -> Result<(), WalError> {
        while self.syncing > 0 {
            self.note_done(true)?;
        }
        let Some(current) = self.current.as_mut().filter(|current| current.dirty) else {
            return Ok(());
        };
        let began = tokio::time::Instant::now();
        let named = match std::mem::take(&mut current.new) {
            true => self.storage.sync_names(&self.dir),
            false => Ok(()),
        };
        let outcome = named.and_then(|()| current.file.datasync());
        current.dirty = false;
        let path = current.path.clone();
        self.synced(&path, self.written, elapsed_micros(began), outcome)
    }

    /// Begins to make durable what was written, and does not wait for it: `durable` tells.
    pub fn sync_soon(&mut self) {
        let lacks = self.durable.max(self.asked) < self.written;
        let Some(current) = self.current.as_mut().filter(|_| lacks) else {
            return;
        };
        self.syncing += 1;
        self.asked = self.written;
        self.jobs.submit(Job::Sync {
            file: current.file.clone(),
            path: current.path.clone(),
            new: std::mem::take(&mut current.new),
            end: self.written,
        });
    }

    /// Takes note of jobs that are done; `wait`: of one at least, if any is open.
    fn note_done(&mut self, mut wait: bool) -> Result<(), WalError> {
        while let Some(done) = self.jobs.next(std::mem::take(&mut wait)) {
            match done {
                Done::Synced {
                    path,
                    end,
                    micros,
                    result,
                } => {
                    self.syncing -= 1;
                    self.synced(&path, end, micros, result)?;
                }
                other => self.heard.push(other),
            }
        }
        Ok(())
    }

    /// Takes note of all jobs that are done; gives those that are not the writer's own.
    pub fn done(&mut self) -> Result<Vec<Done>, WalError> {
        self.note_done(false)?;
        Ok(std::mem::take(&mut self.heard))
    }

    /// Waits until nothing is done to the directory any more.
    pub fn rest(&mut self) {
        while self.jobs.next(true).is_some() {}
    }

    /// The outcome of a sync of everything below `end`.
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

    /// The file that takes `frame`: the current one while it has room, else a new one.
    fn file_for(&mut self, frame: &Frame) -> Result<&Current, WalError> {
        let full = |current: &Current| {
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
                self.note_done(true)?;
            }
            self.current = None;
            self.current = Some(self.new_file()?);
            self.metrics.files.set(self.files.count() as u64);
        }
        Ok(self.current.as_ref().expect("made just now"))
    }

    fn new_file(&self) -> Result<Current, WalError> {
        let base = self.written;
        let path = self.dir.join(file_name(base));
        let fail = |source| failure("create", &path, source);
        // What an earlier try on a full disk left has no frames and is no file of the WAL yet.
        self.storage.remove(&path).map_err(fail)?;
        // The oldest file's name must not be lost while those of later ones are kept.
        let new = self.durable < base;
        let file = match new {
            true => self.storage.create_soon(&path),
            false => self.storage.create(&path),
        };
        let file = file.map_err(fail)?;
        let header = encode_header(base, !new);
        file.write_at(0, &[IoSlice::new(&header)])
            .map_err(|source| failure("write", &path, source))?;
        self.files.add(base);
        Ok(Current {
            file,
            path,
            base,
            dirty: true,
            new,
            asked: 0,
        })
    }

    /// One write of frames that belong into the current file.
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
        current
            .file
            .write_at(position, &slices)
            .map_err(|source| failure("write", &current.path, source))?;
        self.written = run.last().map_or(self.written, Frame::end);
        // Else the whole file waits in memory until the sync of its end, which then holds up
        // everybody's appends for as long as the disk takes for all of it.
        let end = position_in(current.base, self.written);
        if self.durability == Durability::Replicated && end - current.asked >= WRITEBACK_BYTES {
            current
                .file
                .start_writeback(current.asked, end - current.asked);
            current.asked = end;
        }
        let unsynced = self.written.get() - self.durable.max(self.asked).get();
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
    let lack = match () {
        () if is_no_space(&source) => Some(Lack::Space),
        () if is_no_handle(&source) => Some(Lack::Handles),
        () => None,
    };
    match lack {
        Some(what) => WalError::Lacks { what, file, source },
        None => WalError::Failed { what, file, source },
    }
}

fn elapsed_micros(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_micros()).unwrap_or(u64::MAX)
}

/// Cuts a torn tail off the last file, durably, before anything is appended after it. A file with
/// no frame left is removed.
pub(super) fn cut_tail(storage: &dyn Storage, path: &Path, position: u64) -> io::Result<()> {
    if position <= FILE_HEADER as u64 {
        return storage.remove(path);
    }
    let file = storage.open(path, true)?;
    file.set_len(position)?;
    file.datasync()
}
