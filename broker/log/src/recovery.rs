//! WAL replay, which also distinguishes a torn tail from corruption.
//!
//! A frame is valid if its header CRC matches, its LSN is the expected one, and its payload is
//! complete and matches its CRC. At the first invalid frame, at LSN P, replay looks for later
//! evidence that P was durable:
//! * a later WAL file whose header states that all earlier files were synced;
//! * a later frame, in this or a later file, with a valid header whose durable LSN is above P;
//! * a clean-shutdown marker or checkpoint pointer file with an LSN above P.
//!
//! With such evidence, the frame is corrupt: the store is not opened and nothing is changed.
//! Without it, the frame is a torn tail and the WAL ends at P. Unsynced pages and directory entries
//! can reach the disk in any order, so valid frames after an invalid one prove nothing by
//! themselves.
//!
//! A single flipped bit is a third case, identified by the frame's CRCs. The original frame is
//! replayed, even at the tail, as it or a later one may have been acknowledged. The bytes on disk
//! are left alone: a follower refetches such batches, and a leader rewrites them (`damage`).
//!
//! Replay never writes. The store truncates the tail, so that `dump` can read a directory without
//! changing it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use broker_base::invariants::{Invariant, uphold};
use broker_base::records::batch;
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{Lsn, TopicPartition};
use broker_runtime::storage::{File, Storage};

use crate::error::OpenError;
use crate::frame::{
    FRAME_ALIGN, FRAME_HEADER, FrameHeader, PAYLOAD_MAX, Record, batches_at, decode_record,
    frame_len, is_checkpoint,
};
use crate::wal_files::{
    FILE_HEADER, kept_among, parse_name, position_in, proves_durable, unmarked,
};
use crate::{flipped_bit, frame};

/// In a frame without batches no second CRC confirms a flipped bit, so one is corrected only in
/// this many last bytes. Other damage passes for that once in 130,000 times.
const UNCONFIRMED_BYTES: usize = 4096;

/// Bytes per file read.
const READ_CHUNK: usize = 1 << 20;

/// An incomplete write at the end of the WAL, as left by a power loss.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The WAL file in which the valid frames end.
    pub file: PathBuf,
    /// Later files, newest first. Their content is discarded.
    pub later: Vec<PathBuf>,
    /// Byte position in `file` at which the valid frames end.
    pub position: u64,
    /// Bytes after that, in all files.
    pub bytes: u64,
    /// Why the first discarded frame is invalid.
    pub reason: String,
}

impl fmt::Display for TornTail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} ends in what looks like an unfinished write ({}): {} bytes from byte {} on are cut \
             off; no later record says that they were synced, but whether some of them were \
             acknowledged is not known: if neither this broker nor its machine crashed, suspect \
             the disk",
            self.file.display(),
            self.reason,
            self.bytes,
            self.position
        )
    }
}

/// The result of replay.
#[derive(Clone, Debug)]
pub(super) struct ReplayResult {
    /// Base LSN of each retained file, in order.
    pub bases: Vec<Lsn>,
    /// End LSN of the WAL.
    pub end: Lsn,
    /// Later writes prove the WAL durable up to here. The durability of the rest is unknown.
    pub proven: Lsn,
    /// The tail to truncate before anything is appended.
    pub torn: Option<TornTail>,
    /// Bytes read.
    pub bytes: u64,
    /// Frames with a single flipped bit in their batches.
    pub flipped: Vec<CorrectedFrame>,
}

/// A frame with a single flipped bit in its batches.
#[derive(Clone, Debug)]
pub(super) struct CorrectedFrame {
    /// The frame's LSN.
    pub at: Lsn,
    /// The corrected payload.
    pub payload: Arc<[u8]>,
}

impl CorrectedFrame {
    /// The `len` corrected bytes at `lsn`, if they lie within this frame's batches.
    pub fn bytes(&self, lsn: Lsn, len: u32) -> Option<&[u8]> {
        let from = unmarked(lsn).get().checked_sub(batches_at(self.at).get())?;
        let from = usize::try_from(from).ok()? + frame::APPEND_PREFIX;
        self.payload.get(from..from + len as usize)
    }
}

impl OpenError {
    pub(super) fn io(path: &Path, source: io::Error) -> Self {
        Self::Io {
            dir: path.display().to_string(),
            source,
        }
    }

    pub(super) fn corrupt(path: &Path, position: u64, reason: String) -> Self {
        Self::Corrupt {
            file: path.display().to_string(),
            position,
            reason,
        }
    }
}

/// Where replay starts, and the evidence of where it should end.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplayRange {
    /// Records from this LSN on are applied.
    pub from: Lsn,
    /// This many bytes before `from` are also verified, rounded up to whole files.
    pub verify: u64,
    /// The WAL's end at a clean shutdown, and an LSN known to have been durable.
    pub claims: (Option<Lsn>, Option<Lsn>),
}

/// Lists the WAL files in order, as base LSN and path.
pub(super) fn wal_files(
    storage: &dyn Storage,
    dir: &Path,
) -> Result<Vec<(Lsn, PathBuf)>, OpenError> {
    let names = storage
        .list(dir)
        .map_err(|error| OpenError::io(dir, error))?;
    let files = names
        .iter()
        .filter_map(|name| Some((parse_name(name)?, dir.join(name))));
    let kept = kept_among(&names);
    Ok(files.filter(|(base, _)| !kept.contains(base)).collect())
}

/// Reads the payload of the frame at `lsn`, if it is an intact checkpoint.
pub(super) fn read_checkpoint(
    storage: &dyn Storage,
    files: &[(Lsn, PathBuf)],
    lsn: Lsn,
) -> Result<Option<Vec<u8>>, OpenError> {
    let after = files.partition_point(|(base, _)| *base <= lsn);
    let Some((base, path)) = after.checked_sub(1).map(|at| &files[at]) else {
        return Ok(None);
    };
    let mut scan = Scan::open(storage, *base, path, BugSet::NONE)?;
    let position = position_in(*base, lsn);
    let head = FrameHeader::decode(scan.bytes(position, FRAME_HEADER)?);
    let Some(head) = head.filter(|head| head.lsn == lsn && is_checkpoint(head.kind)) else {
        return Ok(None);
    };
    let size = head.payload_len as usize;
    if size > PAYLOAD_MAX || position + frame_len(size) > scan.len {
        return Ok(None);
    }
    let payload = scan.bytes(position + FRAME_HEADER as u64, size)?;
    Ok((crc32c::crc32c(payload) == head.payload_crc).then(|| payload.to_vec()))
}

/// Passes every record from the origin on to `fold`, which may reject one that contradicts earlier
/// records.
pub(super) fn replay(
    storage: &dyn Storage,
    files: &[(Lsn, PathBuf)],
    (origin, bugs): (ReplayRange, BugSet),
    mut fold: impl FnMut(Lsn, Record<'_>) -> Result<(), String>,
) -> Result<ReplayResult, OpenError> {
    let (closed_at, durable_to) = origin.claims;
    let least = Lsn(origin.from.get().saturating_sub(origin.verify));
    let begins = files.partition_point(|(base, _)| *base <= least);
    let mut found = ReplayResult {
        bases: files.iter().map(|(base, _)| *base).collect(),
        end: Lsn(0),
        proven: durable_to.unwrap_or_default(),
        torn: None,
        bytes: 0,
        flipped: Vec::new(),
    };
    let claimed = closed_at
        .max(durable_to)
        .max(proven_by_files(storage, files)?);
    for (at, (base, path)) in files.iter().enumerate() {
        let next_base = files.get(at + 1).map(|(base, _)| *base);
        let mut scan = Scan::open(storage, *base, path, bugs)?;
        if let Some(next_base) = next_base.filter(|_| at + 1 < begins) {
            scan.skip_to(next_base)?;
            continue;
        }
        scan.later = &files[at + 1..];
        scan.claimed = claimed;
        let bad = scan.run(&mut |lsn, record| match lsn < origin.from {
            true => Ok(()),
            false => fold(lsn, record),
        })?;
        found.end = scan.lsn;
        found.proven = found.proven.max(scan.proven);
        found.bytes += scan.len;
        found.flipped.append(&mut scan.flipped);
        let complete = match next_base {
            Some(next) => next == found.end,
            None => claimed.is_none_or(|lsn| lsn <= found.end),
        };
        if bad.is_some() || !complete {
            found.torn = Some(scan.classify(bad)?);
            found.bases.truncate(at + 1);
            break;
        }
    }
    if closed_at == Some(found.end) {
        found.proven = found.end;
    }
    Ok(found)
}

/// The highest LSN that the file headers prove durable.
fn proven_by_files(
    storage: &dyn Storage,
    files: &[(Lsn, PathBuf)],
) -> Result<Option<Lsn>, OpenError> {
    for (base, path) in files.iter().rev() {
        let mut header = [0; FILE_HEADER];
        let file = storage.open(path, false);
        let read = file.and_then(|file| file.read_at(0, &mut header));
        read.map_err(|error| OpenError::io(path, error))?;
        if proves_durable(&header, *base) == Some(true) {
            return Ok(Some(*base));
        }
    }
    Ok(None)
}

/// A sequential scan of one WAL file.
struct Scan<'a> {
    storage: &'a dyn Storage,
    path: &'a Path,
    file: std::sync::Arc<dyn File>,
    base: Lsn,
    /// Size of the file.
    len: u64,
    header_is_valid: bool,
    /// LSN of the next frame.
    lsn: Lsn,
    /// The highest durable LSN in any frame header so far.
    proven: Lsn,
    /// The read buffer, and its position in the file.
    buffer: Vec<u8>,
    buffer_at: u64,
    /// The files that follow.
    later: &'a [(Lsn, PathBuf)],
    /// An LSN proven durable by evidence other than frames.
    claimed: Option<Lsn>,
    /// See [`ReplayResult::flipped`].
    flipped: Vec<CorrectedFrame>,
    bugs: BugSet,
}

impl<'a> Scan<'a> {
    fn open(
        storage: &'a dyn Storage,
        base: Lsn,
        path: &'a Path,
        bugs: BugSet,
    ) -> Result<Self, OpenError> {
        let opened = storage.open(path, false);
        let file = opened.map_err(|error| OpenError::io(path, error))?;
        let len = file.size().map_err(|error| OpenError::io(path, error))?;
        Ok(Self {
            storage,
            path,
            file,
            base,
            len,
            header_is_valid: false,
            lsn: base,
            proven: Lsn(0),
            buffer: Vec::new(),
            buffer_at: 0,
            later: &[],
            claimed: None,
            flipped: Vec::new(),
            bugs,
        })
    }

    /// Position of the next frame, or 0 until the file header is validated.
    fn position(&self) -> u64 {
        match self.header_is_valid {
            true => position_in(self.base, self.lsn),
            false => 0,
        }
    }

    /// Up to `want` bytes at `position`; fewer at the end of the file.
    fn bytes(&mut self, position: u64, want: usize) -> Result<&[u8], OpenError> {
        let within = position >= self.buffer_at
            && position + want as u64 <= self.buffer_at + self.buffer.len() as u64;
        if !within {
            let left = self.len.saturating_sub(position);
            let size = left.min(want.max(READ_CHUNK) as u64);
            let size = usize::try_from(size).expect("bounded by a frame");
            if self.buffer.len() < size {
                // Without optimisation `resize` fills byte by byte, slower than the disk reads.
                self.buffer = vec![0; size];
            }
            let read = self.file.read_at(position, &mut self.buffer[..size]);
            let read = read.map_err(|error| OpenError::io(self.path, error))?;
            self.buffer.truncate(read);
            self.buffer_at = position;
        }
        let from = usize::try_from(position - self.buffer_at).expect("inside the buffer");
        let to = (from + want).min(self.buffer.len());
        Ok(&self.buffer[from..to])
    }

    /// Skips the file without verifying its frames, but checks that its size reaches `next`.
    fn skip_to(&mut self, next: Lsn) -> Result<(), OpenError> {
        let end = position_in(self.base, next);
        if self.len == end {
            return Ok(());
        }
        let (position, base) = (self.len.min(end), self.base);
        let reason = format!(
            "it holds {} bytes of records from WAL position {base} on, but the next file begins \
             at {next}",
            self.len.saturating_sub(FILE_HEADER as u64)
        );
        Err(OpenError::corrupt(self.path, position, reason))
    }

    /// Applies frames up to the end of the file (`None`) or an invalid frame (its description).
    fn run(
        &mut self,
        fold: &mut impl FnMut(Lsn, Record<'_>) -> Result<(), String>,
    ) -> Result<Option<String>, OpenError> {
        let base = self.base;
        match proves_durable(self.bytes(0, FILE_HEADER)?, base) {
            Some(true) => self.proven = base,
            Some(false) => {}
            None => return Ok(Some("the file's header is not right".to_owned())),
        }
        self.header_is_valid = true;
        loop {
            let (lsn, position) = (self.lsn, self.position());
            if position >= self.len {
                return Ok(None);
            }
            let (path, bytes) = (self.path, self.bytes(position, FRAME_HEADER)?);
            let head = FrameHeader::decode(bytes).or_else(|| {
                FrameHeader::decode_flipped(bytes).inspect(|_| report_flip(path, position))
            });
            let Some(head) = head.filter(|head| head.lsn == lsn) else {
                return Ok(Some(self.describe_bad_header()?));
            };
            let size = head.payload_len as usize;
            if size > PAYLOAD_MAX || position + frame_len(size) > self.len {
                return Ok(Some("the file ends within the frame".to_owned()));
            }
            let (bugs, last) = (
                self.bugs,
                position + frame_len(size) == self.len && self.later.is_empty(),
            );
            let payload = self.bytes(position + FRAME_HEADER as u64, size)?;
            let unchecked = bugs.has(SeededBug::TornTailAccepted);
            let undone: Vec<u8>;
            let intact = crc32c::crc32c(payload) == head.payload_crc;
            let payload = if intact || unchecked {
                uphold(Invariant::BatchesUntouched, bugs, intact);
                payload
            } else {
                let (damaged, partition) =
                    (payload.to_vec(), frame::partition_of(head.kind, payload));
                match self.undo_flip(damaged, &head)? {
                    Some(bytes) => {
                        undone = bytes;
                        &undone
                    }
                    None if frame::is_redundant(head.kind) => {
                        // Producer state can be rebuilt by reading the log from further back.
                        let file = self.path.display();
                        tracing::warn!(%file, position, "a damaged producer snapshot is skipped");
                        self.lsn = Lsn(lsn.get() + frame_len(size));
                        self.proven = self.proven.max(head.durable);
                        continue;
                    }
                    None => return Ok(Some(describe_bad_payload(partition))),
                }
            };
            // The CRC matches, so any error from here on is not a torn write.
            let dropped = last && bugs.has(SeededBug::RecoveryDropsLast);
            let folded = decode_record(head.kind, payload).and_then(|record| match dropped {
                false => fold(lsn, record),
                true => Ok(()),
            });
            folded.map_err(|reason| OpenError::corrupt(self.path, position, reason))?;
            self.lsn = Lsn(lsn.get() + frame_len(size));
            self.proven = self.proven.max(head.durable);
        }
    }

    /// Returns the corrected payload if its only defect is one flipped bit. Whether it was durable
    /// is irrelevant: keeping a complete frame is always safe.
    fn undo_flip(
        &mut self,
        mut payload: Vec<u8>,
        head: &FrameHeader,
    ) -> Result<Option<Vec<u8>>, OpenError> {
        let Some(at) = flipped_bit::undo(&mut payload, head.payload_crc) else {
            return Ok(None);
        };
        let byte = self.position() + (FRAME_HEADER + at) as u64;
        if frame::partition_of(head.kind, &payload).is_some() {
            let mut batches = &payload[frame::APPEND_PREFIX..];
            while let Ok(header) = batch::check(batches) {
                batches = &batches[header.size..];
            }
            if !batches.is_empty() {
                return Ok(None);
            }
            self.flipped.push(CorrectedFrame {
                at: self.lsn,
                payload: payload.as_slice().into(),
            });
        } else if payload.as_chunks().0.contains(&[0; 256]) {
            // A sector was never written, and the CRC matches by chance.
            return Ok(None);
        } else if payload.len() - at > UNCONFIRMED_BYTES {
            // As a torn tail, it could take acknowledged frames of its group with it.
            let reason = "a bit seems to be flipped in a large frame without batches".to_owned();
            return match frame::is_redundant(head.kind) {
                true => Ok(None),
                false => Err(OpenError::corrupt(self.path, byte, reason)),
            };
        }
        report_flip(self.path, byte);
        Ok(Some(payload))
    }

    fn describe_bad_header(&mut self) -> Result<String, OpenError> {
        let bytes = self.bytes(self.position(), FRAME_HEADER)?;
        Ok(match bytes.iter().all(|byte| *byte == 0) {
            true => "there are zeros where a frame should be".to_owned(),
            false => "there is no frame".to_owned(),
        })
    }

    /// Classifies the current position as a torn tail or corruption (see the module documentation).
    /// `bad` describes the invalid frame; `None` means that the file has the wrong length.
    fn classify(&mut self, bad: Option<String>) -> Result<TornTail, OpenError> {
        let (position, lsn) = (self.position(), self.lsn);
        let reason = bad.unwrap_or_else(|| "the file ends".to_owned());
        let claim = match self.later.first() {
            Some((next, _)) if *next < lsn => Some(format!("the next file begins at {next}")),
            _ => self
                .claim()?
                .map(|durable| format!("{durable} was durable")),
        };
        if let Some(claim) = claim {
            let reason = format!("{reason}, at WAL position {lsn}, but {claim}");
            return Err(OpenError::corrupt(self.path, position, reason));
        }
        if self.len == 0 && self.bugs.has(SeededBug::EmptyFileRefused) {
            return Err(OpenError::corrupt(self.path, position, reason));
        }
        let mut torn = TornTail {
            file: self.path.to_owned(),
            later: Vec::new(),
            position,
            bytes: self.len.saturating_sub(position),
            reason,
        };
        for (base, path) in self.later.iter().rev() {
            torn.bytes += Scan::open(self.storage, *base, path, self.bugs)?.len;
            torn.later.push(path.clone());
        }
        Ok(torn)
    }

    /// Searches for a durable LSN above `self.lsn`, which proves that its frame was durable.
    fn claim(&mut self) -> Result<Option<Lsn>, OpenError> {
        let bad = self.lsn;
        if let Some(claimed) = self.claimed.filter(|claimed| *claimed > bad) {
            return Ok(Some(claimed));
        }
        if let Some(durable) = self.claim_from(self.position(), bad)? {
            return Ok(Some(durable));
        }
        for (base, path) in self.later {
            let mut scan = Scan::open(self.storage, *base, path, self.bugs)?;
            if let Some(durable) = scan.claim_from(0, bad)? {
                return Ok(Some(durable));
            }
        }
        Ok(None)
    }

    /// Searches this file's frame headers, from `position` on, for a durable LSN above `bad`.
    fn claim_from(&mut self, position: u64, bad: Lsn) -> Result<Option<Lsn>, OpenError> {
        let base = self.base.get();
        let mut position = position.max(FILE_HEADER as u64);
        while position + FRAME_HEADER as u64 <= self.len {
            let bytes = self.bytes(position, READ_CHUNK)?;
            let mut at = 0;
            while at + FRAME_HEADER <= bytes.len() {
                let here = base + (position + at as u64 - FILE_HEADER as u64);
                let head = FrameHeader::decode(&bytes[at..]);
                if let Some(head) = head.filter(|head| head.lsn.get() == here)
                    && head.durable > bad
                {
                    return Ok(Some(head.durable));
                }
                at += FRAME_ALIGN;
            }
            position += at as u64;
        }
        Ok(None)
    }
}

fn report_flip(file: &Path, byte: u64) {
    let file = file.display();
    tracing::error!(%file, byte, "one bit on disk was flipped: suspect the disk, or the memory");
}

fn describe_bad_payload(partition: Option<TopicPartition>) -> String {
    match partition {
        None => "the frame's payload fails its CRC".to_owned(),
        Some(tp) => format!(
            "the frame's payload fails its CRC; as far as it can be read, it holds records of \
             partition {tp}"
        ),
    }
}
