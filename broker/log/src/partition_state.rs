//! The state of one partition's log: a fold over the WAL's records.
//!
//! The running broker and replay use the same methods, so recovery rebuilds exactly the previous
//! state (invariant I19). There is no IO: the caller of a truncation supplies the remainder of the
//! cut extent.

use std::sync::Arc;

use broker_base::records::batch;
use broker_base::types::{LeaderEpoch, Lsn, Offset, PartitionEpoch};
use bytes::Bytes;

use crate::cleaner_checkpoint::CleanerCheckpoint;
use crate::epoch_cache::EpochCache;
use crate::extent::{Cached, Extent, Index};
use crate::frame::Kept;
use crate::index_page;

/// The assignment epoch of a removed replica. Its empty log stays known, so that the deletion of
/// its topic erases the bytes that it left in the WAL.
pub(super) const REMOVED: PartitionEpoch = PartitionEpoch(-1);

/// One partition's log, without the record bytes.
#[derive(Clone, Debug, Default)]
pub(super) struct PartitionState {
    /// The partition epoch at which this broker became a replica, or [`REMOVED`].
    pub assignment: PartitionEpoch,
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
    pub cleaner: Arc<CleanerCheckpoint>,
    /// The end of the frame that stores `cleaner`, and the cleaned offset until that is durable.
    /// Only the writer keeps this and the following fields.
    pub cleaned_before: (Lsn, Offset),
    /// The end of the last rewrite, and the last record of the WAL cleaner that the index reflects
    /// (see `relocation`).
    pub rewritten: Lsn,
    pub relocated: Lsn,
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
    pub(crate) fn replace_from(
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
        Extent::each_of(lsn, batches, cached, |extent| {
            let within = self.index.is_empty() && extent.base < self.end;
            assert!(within || extent.base == self.end, "batches leave no gap");
            if self.index.is_empty() && self.epochs.last() > Some(extent.epoch) {
                self.epochs.clear();
            }
            self.epochs
                .push(extent.epoch, extent.base.max(self.log_start));
            self.end = extent.next;
            self.index.push(extent);
        });
    }

    /// Applies a splice whose `content` is stored at `lsn`. An error changes nothing.
    pub fn splice(
        &mut self,
        lsn: Lsn,
        content: &[u8],
        cached: Option<&Arc<Cached>>,
    ) -> Result<(), String> {
        let mut extents = index_page::directory(lsn, content, cached)?;
        let (from, to) = (extents[0].base, extents[extents.len() - 1].next);
        let places = self.index.position(from)..self.index.position(to);
        let begins = |first: &Extent| first.base == from || from <= self.log_start;
        let last = places.end.checked_sub(1).and_then(|at| self.index.get(at));
        if !self.index.get(places.start).is_some_and(begins)
            || last.is_none_or(|last| last.next != to)
        {
            return Err(format!("a splice from {from} to {to} cuts an extent"));
        }
        // What stays in place may not be written yet.
        for extent in extents.iter_mut().filter(|it| it.cached.is_none()) {
            if let Some(old) = self.index.get(self.index.position(extent.base))
                && let Some(within) = extent.lsn.get().checked_sub(old.lsn.get())
                && within < old.len.into()
            {
                extent.cached = old.cached.clone();
                extent.cached_at = old.cached_at + within as u32;
            }
        }
        self.index.splice(places, extents);
        self.index.advance_start(self.log_start);
        Ok(())
    }

    /// The extent that a truncation to `to` would split, unless `to` is an extent boundary.
    pub(crate) fn cut_by(&self, to: Offset) -> Option<&Extent> {
        let extent = self.index.get(self.index.position(to))?;
        extent.is_cut_by(to).then_some(extent)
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
            Some(whole) if kept.len == 0 || kept.len >= whole.len || whole.depth() > 0 => {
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
        if to < self.cleaner.cleaned() {
            Arc::make_mut(&mut self.cleaner).truncate(to);
        }
        Ok(())
    }

    /// Empties the log and starts it at `at`.
    pub fn restart(&mut self, at: Offset) {
        self.index.clear();
        self.epochs.clear();
        self.cleaner = Arc::default();
        (self.producers, self.producers_later) = (Bytes::new(), None);
        (self.log_start, self.end, self.high_watermark) = (at, at, at);
    }

    /// Restarts the log for `assignment`, with the producer state as of `at`.
    pub fn reset(&mut self, at: Offset, assignment: PartitionEpoch, producers: Bytes) {
        self.restart(at);
        (self.assignment, self.producers) = (assignment, producers);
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

    /// Points the index at a copy of `batches` at `lsn`. An extent of which they are a prefix is
    /// split; an extent of which they are any other part is unchanged.
    pub fn moved(&mut self, lsn: Lsn, batches: &[u8], cached: Option<&Arc<Cached>>) {
        let (mut at, mut places, mut extents) = (0, 0..0, Vec::new());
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
            at += moved.len as usize;
            if extents.is_empty() {
                places = place..place;
            }
            let between = self.index.iter_from(places.end).take(place - places.end);
            extents.extend(between.cloned());
            let rest = rest_of(extent, &moved);
            extents.extend([moved].into_iter().chain(rest));
            places.end = place + 1;
        }
        if !extents.is_empty() {
            self.index.splice(places, extents);
        }
    }

    /// Matches the start of `batches` against `extent` and returns the matching part: the whole
    /// extent, the extent without whole batches below the log start offset, or a prefix if
    /// `batches` end or change epoch. Returns `None` if they do not match.
    pub(crate) fn copy_of(&self, extent: &Extent, batches: &[u8]) -> Option<Extent> {
        let mut copy: Option<Extent> = None;
        for header in batch::headers(batches).map_while(Result::ok) {
            if header.leader_epoch != extent.epoch || extent.depth() > 0 {
                break;
            }
            match &mut copy {
                Some(copy) => copy.extend(&header),
                None => {
                    let begins = header.base_offset;
                    let passed = extent.base < begins && begins <= self.log_start;
                    if begins != extent.base && !passed {
                        return None;
                    }
                    copy = Some(Extent::of(&header, (extent.lsn, 0), None));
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
