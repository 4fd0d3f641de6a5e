//! What is known of one partition's log: a fold over the WAL's records.
//!
//! The same methods serve the running broker and replay, so that what recovery builds is what
//! was there (invariant I19). No IO: a truncation is told what is left of the extent it cuts.

use std::sync::Arc;

use broker_base::types::{LeaderEpoch, Lsn, Offset};
use broker_records::batch;
use broker_records::batch::BatchHeader;
use bytes::Bytes;

use crate::epoch_cache::EpochCache;
use crate::extent::{Cached, EXTENT_TARGET, Extent, Index};
use crate::frame::Kept;

/// The log of one partition, without its bytes.
#[derive(Clone, Debug, Default)]
pub(super) struct PartitionState {
    pub log_start: Offset,
    pub end: Offset,
    pub index: Index,
    pub epochs: EpochCache,
    /// As last checkpointed.
    pub high_watermark: Offset,
    /// What was said of producers when the log's start last moved: only who said it reads it.
    pub producers: Bytes,
    /// What was said of them later, as of an offset further on.
    pub producers_later: Option<(Offset, Bytes)>,
}

/// Why batches do not continue a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Break {
    Batch(batch::BatchError),
    Gap(Offset),
    EpochGoesBack(LeaderEpoch),
}

impl PartitionState {
    /// Whether `batches` continue this log: contiguous, epochs not going back. Gives the end
    /// that the log would have. CRCs are the caller's business.
    ///
    /// The log's start may lie inside a batch. So the first batch of an empty log may begin
    /// below the end, if it reaches above it.
    pub fn check(&self, batches: &[u8]) -> Result<Offset, Break> {
        let mut empty = self.index.is_empty();
        // Of an empty log, the epoch is that of a deleted record, which others may not have had.
        let mut epoch = self.epochs.last().filter(|_| !empty);
        let mut end = self.end;
        for header in batch::headers(batches) {
            let header = header.map_err(Break::Batch)?;
            let spans = header.base_offset < end && end < header.next_offset();
            let begins = empty && spans && header.base_offset >= Offset::ZERO;
            if header.last_offset_delta < 0 || (header.base_offset != end && !begins) {
                return Err(Break::Gap(header.base_offset));
            }
            empty = false;
            let known = header.leader_epoch.get() >= 0;
            if !known || epoch.is_some_and(|last| header.leader_epoch < last) {
                return Err(Break::EpochGoesBack(header.leader_epoch));
            }
            (end, epoch) = (header.next_offset(), Some(header.leader_epoch));
        }
        Ok(end)
    }

    /// What [`Self::check`] found, in words.
    pub fn explain(&self, broken: &Break) -> String {
        match broken {
            Break::Batch(error) => error.to_string(),
            Break::Gap(found) => {
                let end = self.end;
                format!("records at offset {found} after a log that ends at {end}")
            }
            Break::EpochGoesBack(found) => format!("a batch of epoch {found} after a later one"),
        }
    }

    /// Puts `batches`, which lie at `lsn`, in the place of everything from their first on. What
    /// cannot be is said in words; part of it may be done then. Returns where they begin.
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

    /// What is known of producers from the batches before `as_of`.
    pub fn note_producers(&mut self, as_of: Offset, known: Bytes) {
        if self.log_start <= as_of && as_of <= self.end {
            self.producers_later = Some((as_of, known));
        }
    }

    /// Takes in batches that passed [`Self::check`] and lie at `lsn`.
    ///
    /// # Panics
    /// If they do not continue the log.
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

    /// The extent that a truncation to `to` would cut in two, if it is not at its edge.
    pub fn cut_by(&self, to: Offset) -> Option<&Extent> {
        let extent = self.index.get(self.index.position(to))?;
        (extent.base < to && to < extent.next).then_some(extent)
    }

    /// The log now ends at `to`, a batch boundary or the log's start; `kept` is what is left of
    /// the extent that it cuts. What cannot be true is said in words, and nothing changes then.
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

    /// The log is empty and begins at `at`.
    pub fn restart(&mut self, at: Offset) {
        self.index.clear();
        self.epochs.clear();
        (self.producers, self.producers_later) = (Bytes::new(), None);
        (self.log_start, self.end, self.high_watermark) = (at, at, at);
    }

    /// The log begins at `to`, which is not above its end; it never goes back.
    pub fn advance_log_start(&mut self, to: Offset, producers: Bytes) {
        let to = to.min(self.end).max(self.log_start);
        self.producers = producers;
        self.producers_later.take_if(|(as_of, _)| *as_of <= to);
        self.log_start = to;
        self.index.advance_start(to);
        self.epochs.advance_start(to);
        self.high_watermark = self.high_watermark.max(to);
    }

    /// The same state for another writer (see [`Index::fork`]).
    pub fn fork(&self) -> Self {
        Self {
            index: self.index.fork(),
            ..self.clone()
        }
    }

    /// `batches`, which are in this log, lie at `lsn` as well: they are read there from now on.
    /// An extent of which they are the first part becomes two; extents of which they are another
    /// part stay as they are. Returns what was where.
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

    /// The extent as `batches` begin with it: all of it, or all but whole batches that the log's
    /// start has passed; or its first part, where they end or go on with another epoch. `None` if
    /// they do not begin with it.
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
        // How long what the log's start has passed is, only the extent's own bytes could say.
        copy.filter(|part| part.base == extent.base && part.len < extent.len)
    }
}

/// What is left of `extent` behind its first part, if it is not the whole.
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

/// An extent that lies elsewhere now.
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
