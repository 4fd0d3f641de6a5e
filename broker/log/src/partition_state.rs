//! The state of one partition's log: a fold over the WAL's records.
//!
//! The running broker and replay use the same methods, so recovery rebuilds exactly the previous
//! state (invariant I19). There is no IO: the caller of a truncation supplies the remainder of the
//! cut extent.

use std::sync::Arc;

use broker_base::types::{LeaderEpoch, Lsn, Offset};
use broker_records::batch;
use broker_records::batch::BatchHeader;
use bytes::Bytes;

use crate::epoch_cache::EpochCache;
use crate::extent::{Cached, EXTENT_TARGET, Extent, Index};
use crate::frame::Kept;

/// One partition's log, without the record bytes.
#[derive(Clone, Debug, Default)]
pub(super) struct PartitionState {
    pub log_start: Offset,
    pub end: Offset,
    pub index: Index,
    pub epochs: EpochCache,
    /// The last checkpointed high watermark.
    pub high_watermark: Offset,
    /// Opaque producer state, stored when the log start offset last advanced.
    pub producers: Bytes,
    /// A later snapshot of producer state, and its offset.
    pub producers_later: Option<(Offset, Bytes)>,
}

/// Why batches cannot be appended to a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Discontinuity {
    Batch(batch::BatchError),
    Gap(Offset),
    EpochGoesBack(LeaderEpoch),
}

impl PartitionState {
    /// Checks that `batches` are contiguous with this log and that epochs do not decrease. Returns
    /// the resulting log end offset. The caller checks CRCs.
    ///
    /// The log start offset may lie inside a batch, so the first batch of an empty log may start
    /// below the log end offset if it extends above it.
    pub fn check(&self, batches: &[u8]) -> Result<Offset, Discontinuity> {
        let mut empty = self.index.is_empty();
        // An empty log's epoch is that of a deleted record, which other replicas may not have had.
        let mut epoch = self.epochs.last().filter(|_| !empty);
        let mut end = self.end;
        for header in batch::headers(batches) {
            let header = header.map_err(Discontinuity::Batch)?;
            let spans = header.base_offset < end && end < header.next_offset();
            let begins = empty && spans && header.base_offset >= Offset::ZERO;
            if header.last_offset_delta < 0 || (header.base_offset != end && !begins) {
                return Err(Discontinuity::Gap(header.base_offset));
            }
            empty = false;
            let known = header.leader_epoch.get() >= 0;
            if !known || epoch.is_some_and(|last| header.leader_epoch < last) {
                return Err(Discontinuity::EpochGoesBack(header.leader_epoch));
            }
            (end, epoch) = (header.next_offset(), Some(header.leader_epoch));
        }
        Ok(end)
    }

    /// Describes an error from [`Self::check`].
    pub fn explain(&self, broken: &Discontinuity) -> String {
        match broken {
            Discontinuity::Batch(error) => error.to_string(),
            Discontinuity::Gap(found) => {
                let end = self.end;
                format!("records at offset {found} after a log that ends at {end}")
            }
            Discontinuity::EpochGoesBack(found) => {
                format!("a batch of epoch {found} after a later one")
            }
        }
    }

    /// Replaces the log from the first of `batches` on with `batches`, stored at `lsn`. Returns
    /// their start offset. On error, the state may be partly modified.
    pub fn replace_from(
        &mut self,
        lsn: Lsn,
        batches: &[u8],
        cached: Option<&Arc<Cached>>,
    ) -> Result<Offset, String> {
        let first = batch::headers(batches).next();
        let first = first.ok_or("no batches")?.map_err(|e| e.to_string())?;
        let (from, high_watermark) = (first.base_offset.max(self.log_start), self.high_watermark);
        self.truncate(from, Kept::default())?;
        let checked = self.check(batches);
        checked.map_err(|broken| self.explain(&broken))?;
        self.append(lsn, batches, cached);
        self.high_watermark = high_watermark.min(self.end);
        Ok(from)
    }

    /// Stores a snapshot of producer state from the batches before `as_of`.
    pub fn note_producers(&mut self, as_of: Offset, known: Bytes) {
        if self.log_start <= as_of && as_of <= self.end {
            self.producers_later = Some((as_of, known));
        }
    }

    /// Indexes batches that passed [`Self::check`] and are stored at `lsn`.
    ///
    /// # Panics
    /// If they are not contiguous with the log.
    pub fn append(&mut self, lsn: Lsn, batches: &[u8], cached: Option<&Arc<Cached>>) {
        let mut at = 0;
        let mut extent: Option<Extent> = None;
        for header in batch::headers(batches) {
            let header = header.expect("checked before");
            let within = self.index.is_empty() && extent.is_none() && header.base_offset < self.end;
            assert!(
                within || header.base_offset == self.end,
                "batches leave no gap"
            );
            let begins = header.base_offset.max(self.log_start);
            if self.index.is_empty() && self.epochs.last() > Some(header.leader_epoch) {
                self.epochs.clear();
            }
            self.epochs.push(header.leader_epoch, begins);
            self.end = header.next_offset();
            match &mut extent {
                Some(extent) if joins(extent, &header) => extend(extent, &header),
                _ => {
                    let place = (Lsn(lsn.get() + at as u64), at);
                    let next = new_extent(&header, place, cached);
                    if let Some(done) = extent.replace(next) {
                        self.index.push(done);
                    }
                }
            }
            at += header.size;
        }
        if let Some(done) = extent {
            self.index.push(done);
        }
    }

    /// The extent that a truncation to `to` would split, unless `to` is an extent boundary.
    pub fn cut_by(&self, to: Offset) -> Option<&Extent> {
        let extent = self.index.get(self.index.position(to))?;
        (extent.base < to && to < extent.next).then_some(extent)
    }

    /// Truncates to `to`, a batch boundary or the log start offset. `kept` is the remainder of the
    /// cut extent. Invalid arguments return an error and change nothing.
    pub fn truncate(&mut self, to: Offset, kept: Kept) -> Result<(), String> {
        if to < self.log_start || to > self.end {
            return Err(format!(
                "truncation to {to} of a log from {} to {}",
                self.log_start, self.end
            ));
        }
        let shortened = match self.cut_by(to) {
            None => None,
            Some(_) if kept.len == 0 && to == self.log_start => None,
            Some(whole) if kept.len == 0 || kept.len >= whole.len => {
                return Err(format!("truncation to {to} keeps {} bytes", kept.len));
            }
            Some(whole) => Some(Extent {
                next: to,
                len: kept.len,
                batches: kept.batches,
                max_timestamp: kept.max_timestamp,
                ..whole.clone()
            }),
        };
        let keep = self.index.position(to);
        self.index.truncate(keep);
        if let Some(extent) = shortened {
            self.index.push(extent);
        }
        self.end = to;
        self.epochs.truncate(to);
        self.high_watermark = self.high_watermark.min(to);
        self.producers_later.take_if(|(as_of, _)| *as_of > to);
        Ok(())
    }

    /// Empties the log and starts it at `at`.
    pub fn restart(&mut self, at: Offset) {
        self.index.clear();
        self.epochs.clear();
        (self.producers, self.producers_later) = (Bytes::new(), None);
        (self.log_start, self.end, self.high_watermark) = (at, at, at);
    }

    /// Advances the log start offset to `to`, capped at the log end offset; never lowers it.
    pub fn advance_log_start(&mut self, to: Offset, producers: Bytes) {
        let to = to.min(self.end).max(self.log_start);
        self.producers = producers;
        self.producers_later.take_if(|(as_of, _)| *as_of <= to);
        self.log_start = to;
        self.index.advance_start(to);
        self.epochs.advance_start(to);
        self.high_watermark = self.high_watermark.max(to);
    }

    /// Copies the state for another writer (see [`Index::fork`]).
    pub fn fork(&self) -> Self {
        Self {
            index: self.index.fork(),
            ..self.clone()
        }
    }

    /// Points the index at a copy of `batches` at `lsn`, and returns the relocations. An extent of
    /// which they are a prefix is split; an extent of which they are any other part is unchanged.
    pub fn moved(
        &mut self,
        lsn: Lsn,
        batches: &[u8],
        cached: Option<&Arc<Cached>>,
    ) -> Vec<Relocation> {
        let (mut done, mut at) = (Vec::new(), 0);
        while let Some(Ok(header)) = batch::headers(&batches[at..]).next() {
            let place = self.index.position(header.base_offset);
            let held = self.index.get(place);
            let copy = held.and_then(|extent| self.copy_of(extent, &batches[at..]));
            let (Some(extent), Some(copy)) = (held, copy) else {
                at += header.size;
                continue;
            };
            let moved = Extent {
                lsn: Lsn(lsn.get() + at as u64),
                cached: cached.cloned(),
                cached_at: u32::try_from(at).expect("payloads are below 1 GiB"),
                ..copy
            };
            let rest = rest_of(extent, &moved);
            let before = match &rest {
                Some(_) => 0,
                None => extent.len - moved.len,
            };
            done.push(Relocation {
                from: Lsn(extent.lsn.get() + u64::from(before)),
                to: moved.lsn,
                len: moved.len,
            });
            at += moved.len as usize;
            match rest {
                None => self.index.replace(place, vec![moved]),
                Some(rest) => self.index.split(place, [moved, rest]),
            }
        }
        done
    }

    /// Matches the start of `batches` against `extent` and returns the matching part: the whole
    /// extent, the extent without whole batches below the log start offset, or a prefix if
    /// `batches` end or change epoch. Returns `None` if they do not match.
    pub fn copy_of(&self, extent: &Extent, batches: &[u8]) -> Option<Extent> {
        let mut copy: Option<Extent> = None;
        for header in batch::headers(batches).map_while(Result::ok) {
            if header.leader_epoch != extent.epoch {
                break;
            }
            match &mut copy {
                Some(copy) => extend(copy, &header),
                None => {
                    let begins = header.base_offset;
                    let passed = extent.base < begins && begins <= self.log_start;
                    if begins != extent.base && !passed {
                        return None;
                    }
                    copy = Some(new_extent(&header, (extent.lsn, 0), None));
                }
            }
            let so_far = copy.as_ref()?;
            if so_far.next >= extent.next {
                let whole = so_far.base > extent.base || so_far.len == extent.len;
                let fits = so_far.next == extent.next && so_far.len <= extent.len;
                return copy.filter(|_| whole && fits);
            }
        }
        // A prefix must start at the base: the size of omitted batches is unknown without reading
        // them.
        copy.filter(|part| part.base == extent.base && part.len < extent.len)
    }
}

/// The rest of `extent` after its prefix `part`, if any.
fn rest_of(extent: &Extent, part: &Extent) -> Option<Extent> {
    (part.next < extent.next).then(|| Extent {
        base: part.next,
        lsn: Lsn(extent.lsn.get() + u64::from(part.len)),
        len: extent.len - part.len,
        batches: extent.batches.saturating_sub(part.batches).max(1),
        cached_at: extent.cached_at + part.len,
        ..extent.clone()
    })
}

/// The move of an extent to another LSN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Relocation {
    pub from: Lsn,
    pub to: Lsn,
    pub len: u32,
}

fn joins(extent: &Extent, header: &BatchHeader) -> bool {
    extent.epoch == header.leader_epoch && extent.len as usize + header.size <= EXTENT_TARGET
}

fn extend(extent: &mut Extent, header: &BatchHeader) {
    extent.next = header.next_offset();
    extent.len += u32::try_from(header.size).expect("at most the target");
    extent.batches += 1;
    extent.max_timestamp = extent.max_timestamp.max(header.max_timestamp);
}

fn new_extent(
    header: &BatchHeader,
    (lsn, at): (Lsn, usize),
    cached: Option<&Arc<Cached>>,
) -> Extent {
    Extent {
        base: header.base_offset,
        next: header.next_offset(),
        lsn,
        len: u32::try_from(header.size).expect("a batch's length is an i32"),
        batches: 1,
        epoch: header.leader_epoch,
        max_timestamp: header.max_timestamp,
        cached: cached.cloned(),
        cached_at: u32::try_from(at).expect("payloads are below 1 GiB"),
    }
}
