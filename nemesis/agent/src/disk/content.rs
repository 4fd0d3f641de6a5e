//! The contents of one file, with an undo log of the changes that are not durable.
//!
//! Each change is applied immediately and logs the old bytes. An fsync discards the earlier
//! entries, and so does periodic writeback. [`power_loss`] undoes the remaining entries.

mod power_loss;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

pub use power_loss::Lost;

/// The sector size. A sector reaches the disk entirely or not at all.
pub const SECTOR: u64 = 512;

/// Files are scanned in blocks of this size.
static ZEROS: [u8; 1 << 16] = [0; 1 << 16];
const BLOCK: u64 = ZEROS.len() as u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChangeKind {
    Write,
    /// A write with `O_DSYNC`. Its entry stays only because earlier ones would undo its sectors.
    SyncedWrite,
    Length,
    /// A truncation that is durable. Its entry stays because it follows a write that is not.
    SyncedTruncation,
}

/// An undo log entry: the state before one change.
#[derive(Debug)]
struct Change {
    kind: ChangeKind,
    /// The position of a write, or the new length.
    at: u64,
    /// The number of bytes written.
    wrote: u64,
    /// The bytes that it has replaced or cut and that were not zero, with their positions. Kafka
    /// cuts megabytes of holes from each of its index files.
    old: Vec<(u64, Vec<u8>)>,
    old_len: u64,
    made: Instant,
}

impl Change {
    fn end(&self) -> u64 {
        self.at + self.wrote
    }

    /// Forgets all beyond `len`, because a later truncation has become durable.
    fn clip(&mut self, len: u64) {
        self.old_len = self.old_len.min(len);
        self.at = self.at.min(len);
        self.wrote = self.wrote.min(len - self.at);
        self.old.retain(|(at, _)| *at < len);
        for (at, bytes) in &mut self.old {
            bytes.truncate(usize::try_from(len - *at).unwrap_or(usize::MAX));
        }
    }
}

/// A file and its undo log.
#[derive(Debug)]
pub struct Content {
    file: Arc<File>,
    len: u64,
    /// The end of the space that `fallocate` has reserved, which may be beyond the length.
    reserved: u64,
    changes: Vec<Change>,
    /// The number of undo entries discarded so far.
    discarded: u64,
    pub changed: SystemTime,
}

/// The position in the undo log at which a sync began.
#[derive(Clone, Copy, Debug)]
pub struct Mark(u64);

impl Content {
    /// An empty file.
    pub fn new(file: File) -> Self {
        Self {
            file: Arc::new(file),
            len: 0,
            reserved: 0,
            changes: Vec::new(),
            discarded: 0,
            changed: SystemTime::now(),
        }
    }

    pub fn len(&self) -> u64 {
        self.len
    }

    /// Up to here, a write needs no further space.
    pub(crate) fn allocated(&self) -> u64 {
        self.len.max(self.reserved)
    }

    pub fn reserve(&mut self, end: u64) {
        self.reserved = self.reserved.max(end);
    }

    /// The backing file.
    pub fn file(&self) -> Arc<File> {
        self.file.clone()
    }

    fn unsynced_writes(&self) -> impl Iterator<Item = &Change> {
        let changes = self.changes.iter();
        changes.filter(|change| change.kind == ChangeKind::Write)
    }

    /// The number of bytes written but not yet durable.
    pub fn unsynced(&self) -> u64 {
        self.unsynced_writes().map(|change| change.wrote).sum()
    }

    pub fn read(&self, at: u64, size: u64) -> io::Result<Vec<u8>> {
        let size = size.min(self.len.saturating_sub(at));
        let mut bytes = vec![0; usize::try_from(size).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut bytes, at)?;
        Ok(bytes)
    }

    /// The position after the last byte that is not zero.
    pub(crate) fn end_of_data(&self) -> io::Result<u64> {
        for number in (0..self.len.div_ceil(BLOCK)).rev() {
            let block = without_trailing_zeros(self.read(number * BLOCK, BLOCK)?);
            if !block.is_empty() {
                return Ok(number * BLOCK + block.len() as u64);
            }
        }
        Ok(0)
    }

    pub fn write(&mut self, at: u64, bytes: &[u8]) -> io::Result<()> {
        let wrote = bytes.len() as u64;
        self.log(ChangeKind::Write, at, wrote)?;
        self.file.write_all_at(bytes, at)?;
        self.len = self.len.max(at + wrote);
        Ok(())
    }

    /// Overwrites the bytes from `at` to `end` with zeros, and keeps the length.
    pub fn zero(&mut self, at: u64, end: u64) -> io::Result<()> {
        let end = end.min(self.len);
        for from in (at..end).step_by(ZEROS.len()) {
            let data = without_trailing_zeros(self.read(from, BLOCK.min(end - from))?);
            if !data.is_empty() {
                self.write(from, &ZEROS[..data.len()])?;
            }
        }
        Ok(())
    }

    pub fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.log(ChangeKind::Length, len, 0)?;
        self.file.set_len(len)?;
        if len <= self.len {
            self.reserved = 0;
        }
        self.len = len;
        Ok(())
    }

    fn log(&mut self, kind: ChangeKind, at: u64, wrote: u64) -> io::Result<()> {
        let end = match kind {
            ChangeKind::Length | ChangeKind::SyncedTruncation => self.len,
            ChangeKind::Write | ChangeKind::SyncedWrite => self.len.min(at + wrote),
        };
        let mut old = Vec::new();
        for from in (at..end).step_by(ZEROS.len()) {
            let data = without_trailing_zeros(self.read(from, BLOCK.min(end - from))?);
            if !data.is_empty() {
                old.push((from, data));
            }
        }
        self.changes.push(Change {
            kind,
            at,
            wrote,
            old,
            old_len: self.len,
            made: Instant::now(),
        });
        self.changed = SystemTime::now();
        Ok(())
    }

    /// Returns the mark for a sync that begins now.
    pub fn mark(&self) -> Mark {
        Mark(self.discarded + self.changes.len() as u64)
    }

    /// The number of undo entries before a mark.
    fn count_before(&self, mark: Mark) -> usize {
        let count = mark.0.saturating_sub(self.discarded);
        count.min(self.changes.len() as u64) as usize
    }

    fn discard(&mut self, count: usize) {
        self.changes.drain(..count);
        self.discarded += count as u64;
    }

    /// Completes the fsync that began at `mark`.
    pub fn synced(&mut self, mark: Mark) {
        self.discard(self.count_before(mark));
    }

    /// Completes the synchronous write just before `mark`. As on ext4 and XFS, earlier writes to
    /// other sectors stay at risk.
    pub(crate) fn write_synced(&mut self, mark: Mark) {
        if let Some(position) = self.count_before(mark).checked_sub(1) {
            self.changes[position].kind = ChangeKind::SyncedWrite;
            self.commit_lengths(mark);
        }
    }

    /// Makes the truncations before `mark` durable, as the commit of a journal does. An extension
    /// becomes durable too, unless it follows a write that is not.
    pub(crate) fn commit_lengths(&mut self, mark: Mark) {
        let count = self.count_before(mark);
        let mut shortest = u64::MAX;
        for change in self.changes[..count].iter_mut().rev() {
            if change.kind == ChangeKind::Length && change.at < change.old_len {
                shortest = shortest.min(change.at);
                change.kind = ChangeKind::SyncedTruncation;
            }
            change.clip(shortest);
        }
        let first_write = self.changes[..count]
            .iter()
            .position(|change| change.kind == ChangeKind::Write);
        self.discard(first_write.unwrap_or(count));
    }

    /// Whether a truncation from before that time is still not durable.
    pub(crate) fn has_truncation_before(&self, time: Instant) -> bool {
        self.changes.iter().any(|change| {
            change.kind == ChangeKind::Length && change.at < change.old_len && change.made < time
        })
    }

    /// Periodic writeback. As in Linux, the whole file is written once its oldest change is at
    /// least `expire` old.
    pub(crate) fn write_back(&mut self, now: Instant, expire: Duration) {
        let oldest = self.changes.first().map(|change| change.made);
        if oldest.is_some_and(|made| now.saturating_duration_since(made) >= expire) {
            self.synced(self.mark());
        }
    }

    /// Silently flips one bit, without an undo entry.
    pub fn flip(&mut self, at: u64, bit: u8) -> io::Result<()> {
        let mut byte = self.read(at, 1)?;
        if let Some(byte) = byte.first_mut() {
            *byte ^= 1 << (bit % 8);
        }
        self.file.write_all_at(&byte, at)
    }
}

/// `block` must not be longer than [`ZEROS`].
fn without_trailing_zeros(mut block: Vec<u8>) -> Vec<u8> {
    // Comparing a whole block is much quicker than searching it.
    if block == ZEROS[..block.len()] {
        return Vec::new();
    }
    let last = block.iter().rposition(|byte| *byte != 0);
    block.truncate(last.map_or(0, |position| position + 1));
    block.shrink_to_fit();
    block
}
