//! An immutable, lock-free snapshot of one partition's log, for readers.
//!
//! The WAL is append-only, so truncation and compaction affect only newer snapshots. The data stays
//! readable when the WAL cleaner copies it, unless the log was rewritten since (`relocation`).
//! Reads use the cache if possible, and otherwise pread. Every batch read from a file is verified
//! (CRC, offset and epoch), so a flipped bit causes an error and is never served.

use std::sync::Arc;

use broker_base::records::batch;
use broker_base::records::batch::BatchHeader;
use broker_base::records::compaction::Gap;
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{EpochEnd, LeaderEpoch, Lsn, Offset, TopicPartition};
use bytes::{Bytes, BytesMut};

use self::cursor::Found;
use crate::error::ReadError;
use crate::extent::Extent;
use crate::partition_state::PartitionState;
use crate::relocation::Published;
use crate::wal_files::WalFiles;

pub(super) mod cursor;

/// Whole batches in offset order, byte for byte as they are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records {
    /// Runs of whole batches.
    pub chunks: Vec<Bytes>,
    /// Total size of the chunks.
    pub size: usize,
    /// Offset after the last record, where the next read starts. Equals the requested offset if
    /// there are no records.
    pub next_offset: Offset,
}

impl Records {
    /// Returns one contiguous buffer for a Fetch response. Copies only if there are several chunks.
    pub fn into_bytes(mut self) -> Bytes {
        if self.chunks.len() <= 1 {
            return self.chunks.pop().unwrap_or_default();
        }
        let mut all = BytesMut::with_capacity(self.size);
        self.chunks
            .iter()
            .for_each(|chunk| all.extend_from_slice(chunk));
        all.freeze()
    }

    /// Shortens a leading gap so that it begins at `from`, where a follower's log ends.
    pub fn starting_at(mut self, from: Offset) -> Self {
        if let Some(chunk) = self.chunks.first_mut()
            && let Ok(header) = BatchHeader::parse(chunk)
            && let Some(gap) = Gap::of(&header).filter(|_| header.base_offset < from)
        {
            let _ = chunk.split_to(header.size);
            let rest = gap.within(from, header.next_offset()).batch();
            self.chunks.insert(0, rest);
        }
        self
    }

    /// Removes the batches without records, but for one that ends at `keep`. A consumer needs the
    /// last one to advance, and kafka-go panics at several in a row.
    pub fn without_gaps(mut self, keep: Offset) -> Self {
        for mut chunk in std::mem::take(&mut self.chunks) {
            let mut at = 0;
            while let Ok(header) = BatchHeader::parse(&chunk[at..]) {
                at += header.size;
                if header.record_count == 0 && header.next_offset() != keep {
                    let before = chunk.split_to(std::mem::take(&mut at));
                    self.chunks.push(before.slice(..before.len() - header.size));
                    self.size -= header.size;
                }
            }
            self.chunks.push(chunk);
        }
        self.chunks.retain(|chunk| !chunk.is_empty());
        self
    }
}

/// The result of an offset lookup by timestamp (`ListOffsets`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampOffset {
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// The offset.
    pub offset: Offset,
    /// Leader epoch of the record's batch.
    pub leader_epoch: LeaderEpoch,
}

/// An immutable snapshot of one partition's log.
#[derive(Clone)]
pub struct LogSnapshot {
    pub(super) tp: TopicPartition,
    pub(super) state: PartitionState,
    pub(super) files: Arc<WalFiles>,
    pub(super) bugs: BugSet,
    pub(super) relocated: Published,
}

impl std::fmt::Debug for LogSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (start, end) = (self.log_start(), self.end());
        write!(f, "LogSnapshot({} from {start} to {end})", self.tp)
    }
}

/// The remaining limits of a read.
struct Budget {
    from: Offset,
    limit: Offset,
    bytes: usize,
    /// The next batch is included regardless of its size.
    at_least_one: bool,
}

impl LogSnapshot {
    /// The partition of this log.
    pub const fn topic_partition(&self) -> TopicPartition {
        self.tp
    }

    /// The log start offset.
    pub const fn log_start(&self) -> Offset {
        self.state.log_start
    }

    /// The log end offset (LEO).
    pub const fn end(&self) -> Offset {
        self.state.end
    }

    /// The stored producer state snapshots, newest first, each with the offset from which batches
    /// must be replayed on top of it. They come from [`super::PartitionLog::note_producers`] and
    /// [`super::PartitionLog::advance_log_start`].
    pub fn producers(&self) -> impl Iterator<Item = (Offset, &Bytes)> {
        let later = self.state.producers_later.iter();
        let later = later.map(|(as_of, known)| (*as_of, known));
        later.chain([(self.state.log_start, &self.state.producers)])
    }

    /// Epoch of the last batch, even if it has been deleted.
    pub fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.state.epochs.last()
    }

    /// Leader epoch of the log start offset, unless the log is empty.
    pub fn first_epoch(&self) -> Option<LeaderEpoch> {
        let start = self.log_start();
        self.state.epochs.at(start).filter(|_| start < self.end())
    }

    /// The end offset of `epoch` in this log.
    pub fn end_offset_for(&self, epoch: LeaderEpoch) -> EpochEnd {
        self.state.epochs.end_offset_for(epoch, self.state.end)
    }

    /// Reads whole batches, starting with the one that contains `from`, that end at or below
    /// `up_to` and total at most `max_bytes`. With `at_least_one`, the first batch may exceed
    /// `max_bytes`. A `from` between `up_to` and the log end offset yields no records and no error.
    ///
    /// # Errors
    /// See [`ReadError`]. A corrupt batch other than the first only ends the read early.
    pub fn read(
        &self,
        from: Offset,
        up_to: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<Records, ReadError> {
        let (start, end) = (self.state.log_start, self.state.end);
        if from < start || from > end {
            return Err(ReadError::OutOfRange { from, start, end });
        }
        let mut records = Records {
            next_offset: from,
            ..Records::default()
        };
        let mut budget = Budget {
            from,
            limit: up_to.min(end),
            bytes: max_bytes,
            at_least_one,
        };
        let mut extents = self.extents(from).peekable();
        while records.next_offset < budget.limit
            && (budget.bytes > 0 || budget.at_least_one)
            && let Some(first) = extents.next()
        {
            let first = match first {
                Ok(first) => first,
                Err(_) if records.size > 0 => break,
                Err(unreadable) => return Err(unreadable.into()),
            };
            let skips = self.bugs.has(SeededBug::SegmentBoundary)
                && self.files.is_first_after_roll(first.lsn);
            if skips && first.next < end {
                continue;
            }
            let wont_fit = first.batches == 1 && first.len as usize > budget.bytes;
            if first.base >= budget.limit || wont_fit && !budget.at_least_one {
                break;
            }
            let mut run = Run::of(&first);
            while run.next < budget.limit
                && run.len < budget.bytes
                && let Some(Ok(later)) =
                    extents.next_if(|it| it.as_ref().is_ok_and(|it| run.adjoins(it)))
            {
                (run.len, run.next) = (run.len + later.len as usize, later.next);
            }
            let mut taken = self.take(&run, &mut budget);
            if matches!(taken, Err(ReadError::Io { .. })) && run.next > first.next {
                // The unreadable part may be in a later extent, so serve the intact data before it.
                taken = self.take(&Run::of(&first), &mut budget);
            }
            let taken = match taken {
                Ok(taken) => taken,
                Err(_) if records.size > 0 => break,
                Err(error) => return Err(error),
            };
            let Some((bytes, next_offset)) = taken else {
                break;
            };
            records.size += bytes.len();
            records.chunks.push(bytes);
            records.next_offset = next_offset;
            if next_offset < run.next {
                break;
            }
        }
        Ok(records)
    }

    /// Reads the batches of a run that fit the budget, and returns them with their end offset.
    fn take(
        &self,
        run: &Run<'_>,
        budget: &mut Budget,
    ) -> Result<Option<(Bytes, Offset)>, ReadError> {
        let (bytes, from_disk) = self.bytes_of(run.first, run.len)?;
        let (mut begin, mut at) = (0, 0);
        let mut expected = run.first.base;
        let mut next_offset = None;
        while at < bytes.len() {
            let checked = match from_disk {
                true => self.check_stored(&bytes[at..], expected),
                false => Ok(BatchHeader::parse(&bytes[at..]).expect("memory holds whole batches")),
            };
            let header = match checked {
                Ok(header) => header,
                Err(_) if next_offset.is_some() => break,
                Err(reason) => {
                    let lsn = Lsn(run.first.lsn.get() + at as u64);
                    return Err(self.files.corrupt(lsn, reason));
                }
            };
            expected = header.next_offset();
            if expected <= budget.from {
                at += header.size;
                begin = at;
                continue;
            }
            let fits = header.size <= budget.bytes || budget.at_least_one;
            if expected > budget.limit || !fits {
                break;
            }
            budget.at_least_one = false;
            budget.bytes = budget.bytes.saturating_sub(header.size);
            at += header.size;
            next_offset = Some(expected);
        }
        Ok(next_offset.map(|next_offset| (bytes.slice(begin..at), next_offset)))
    }

    /// The `len` bytes from the start of `extent`, and whether they come from a file.
    pub(super) fn bytes_of(&self, extent: &Extent, len: usize) -> Result<(Bytes, bool), ReadError> {
        if let Some(batches) = extent.cached.as_ref().and_then(|cached| cached.get()) {
            let at = extent.cached_at as usize;
            return Ok((batches.slice(at..at + len), false));
        }
        if extent.is_lost() {
            return Err(ReadError::Corrupt {
                file: format!("the log of {}", self.tp),
                position: 0,
                reason: format!("offsets {} to {} await repair", extent.base, extent.next),
            });
        }
        let mut bytes = BytesMut::zeroed(len);
        self.files.read(extent.lsn, &mut bytes)?;
        Ok((bytes.freeze(), true))
    }

    /// The batches of an extent, verified if they come from a file.
    pub(super) fn verified(&self, extent: &Extent) -> Result<Bytes, ReadError> {
        let (bytes, from_disk) = self.bytes_of(extent, extent.len as usize)?;
        if from_disk {
            let checked = self.check_extent(extent, &bytes);
            checked.map_err(|reason| self.files.corrupt(extent.lsn, reason))?;
        }
        Ok(bytes)
    }

    /// Whether an extent is known to be corrupt on disk. False if the process is out of file
    /// descriptors or the records were deleted.
    pub(super) fn is_damaged(&self, extent: &Extent) -> bool {
        let extent = &Extent {
            cached: None,
            ..extent.clone()
        };
        let error = match extent.subtree {
            Some(_) => self.children(extent).err(),
            None => self.verified(extent).err(),
        };
        error.is_some_and(|error| !matches!(error, ReadError::Busy { .. } | ReadError::Gone { .. }))
    }

    fn check_extent(&self, extent: &Extent, bytes: &[u8]) -> Result<(), String> {
        let (mut at, mut expected) = (0, extent.base);
        while at < bytes.len() {
            let header = self.check_stored(&bytes[at..], expected)?;
            expected = header.next_offset();
            at += header.size;
        }
        match expected == extent.next {
            true => Ok(()),
            false => Err(format!("it ends at offset {expected}")),
        }
    }

    /// Verifies a batch read from a file against its CRC and the index.
    fn check_stored(&self, bytes: &[u8], expected: Offset) -> Result<BatchHeader, String> {
        let header = batch::check(bytes).map_err(|error| error.to_string())?;
        if header.base_offset != expected {
            let found = header.base_offset;
            return Err(format!(
                "a batch of offset {found} where {expected} was written"
            ));
        }
        if self.state.epochs.at(expected) != Some(header.leader_epoch) {
            let epoch = header.leader_epoch;
            return Err(format!(
                "the batch at offset {expected} was not of epoch {epoch}"
            ));
        }
        Ok(header)
    }

    /// Estimates the bytes in `from..up_to` without IO, capped at `enough` (for `min_bytes`). It
    /// counts whole extents, so it may overestimate.
    pub fn available(&self, from: Offset, up_to: Offset, enough: usize) -> usize {
        let mut found = 0;
        if from >= up_to {
            return found;
        }
        for extent in self.state.index.iter_from(self.state.index.position(from)) {
            if extent.base >= up_to || found >= enough {
                break;
            }
            found = found.saturating_add(extent.bytes().try_into().unwrap_or(usize::MAX));
        }
        found.min(enough)
    }

    /// Iterates over batch headers, starting with the batch that contains `from`, to rebuild
    /// producer state. Each is verified; an error stands for the rest of its extent.
    pub fn headers(
        &self,
        from: Offset,
    ) -> impl Iterator<Item = Result<BatchHeader, ReadError>> + use<'_> {
        let of_extent = |found: Found| {
            let (extent, error) = match found {
                Ok(extent) => (Some(extent), None),
                Err(unreadable) => (None, Some(Err(unreadable.error))),
            };
            let headers = extent.map(|extent| self.headers_of(extent));
            headers.into_iter().flatten().chain(error)
        };
        let is_within =
            move |it: &BatchHeader| from < it.next_offset() && it.base_offset < self.end();
        let all = self.extents(from).flat_map(of_extent);
        all.filter(move |item| item.as_ref().map_or(true, is_within))
    }

    /// Total size of the log's batches.
    pub const fn size(&self) -> u64 {
        self.state.index.bytes()
    }

    /// The verified batch headers of one extent, up to the first error.
    pub(super) fn headers_of(
        &self,
        extent: Extent,
    ) -> impl Iterator<Item = Result<BatchHeader, ReadError>> {
        let mut left = Some(self.bytes_of(&extent, extent.len as usize));
        let (mut lsn, mut expected) = (extent.lsn, extent.base);
        std::iter::from_fn(move || {
            Some(left.take()?.and_then(|(bytes, from_disk)| {
                let header = match from_disk {
                    true => self.check_stored(&bytes, expected),
                    false => Ok(BatchHeader::parse(&bytes).expect("memory holds whole batches")),
                };
                let header = header.map_err(|reason| self.files.corrupt(lsn, reason))?;
                (lsn, expected) = (Lsn(lsn.get() + header.size as u64), header.next_offset());
                left = (header.size < bytes.len())
                    .then(|| Ok((bytes.slice(header.size..), from_disk)));
                Ok(header)
            }))
        })
    }
}

/// Extents that are adjacent in the WAL.
struct Run<'a> {
    first: &'a Extent,
    next: Offset,
    len: usize,
}

impl<'a> Run<'a> {
    const fn of(first: &'a Extent) -> Self {
        Self {
            first,
            next: first.next,
            len: first.len as usize,
        }
    }

    fn adjoins(&self, later: &Extent) -> bool {
        later.lsn.get() == self.first.lsn.get() + self.len as u64 && !later.is_lost()
    }
}
