//! A partition's offset index: maps offsets to byte ranges of the WAL.
//!
//! An extent is a run of whole, adjacent batches of one leader epoch in one WAL frame. It has at
//! most [`EXTENT_TARGET`] bytes, unless a single batch is larger. The index is sparse: a lookup
//! scans the batches within an extent.
//!
//! An extent can instead point to an index page in the WAL, which lists further extents (`splice`).
//! The index is thus a tree, and only its top is in memory.
//!
//! [`Index`] is a persistent data structure: a clone copies a few counters and an `Arc`, and never
//! changes. It is a list of fixed-size chunks of write-once slots. The writer fills a slot before
//! counting it, so an older clone never reads it. Truncation copies the chunk that it cuts. There
//! is one writer (the partition's owner), any number of readers, and no lock.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use broker_base::records::batch::{self, BatchHeader};
use broker_base::types::{LeaderEpoch, Lsn, Offset};
use bytes::Bytes;

/// Batches are grouped into extents of about this many bytes.
pub(super) const EXTENT_TARGET: usize = 64 << 10;

/// The bytes that a read counts as in a budget, however few it returns.
pub(super) const READ_COST: usize = 512;

/// Marks the LSN of an extent that could not be copied. Such an LSN is above all others, so it does
/// not pin the WAL; the extent's own files are kept instead.
pub(super) const SET_ASIDE: u64 = 1 << 62;

/// Extents in one chunk.
const CHUNK_SLOTS: usize = 32;

/// The batches of one WAL frame, cached in memory.
///
/// The committer evicts them after the frame is written, when newer frames need the space.
#[derive(Debug, Default)]
pub(super) struct Cached(ArcSwapOption<Bytes>);

impl Cached {
    pub fn new(bytes: Bytes) -> Arc<Self> {
        Arc::new(Self(ArcSwapOption::from_pointee(bytes)))
    }

    /// The bytes, unless they were evicted.
    pub fn get(&self) -> Option<Bytes> {
        self.0.load().as_deref().cloned()
    }

    /// Frees the memory. Later reads go to the file.
    pub fn evict(&self) {
        self.0.store(None);
    }
}

/// The summary of everything that an index page leads to.
#[derive(Debug)]
pub(super) struct Subtree {
    /// 1 if the page lists only batches.
    pub depth: u8,
    /// Bytes of all batches.
    pub bytes: u64,
    /// The lowest LSN of a batch. Pages are written after the extents that they list.
    pub lowest: Lsn,
}

/// A run of batches in the WAL, or an index page.
#[derive(Clone, Debug)]
pub(super) struct Extent {
    /// Offset of the first record.
    pub base: Offset,
    /// Offset after the last record.
    pub next: Offset,
    /// Where the first batch begins in the WAL.
    pub lsn: Lsn,
    /// Bytes at `lsn`; 0 if the batches are lost, and must be fetched again.
    pub len: u32,
    /// Number of batches.
    pub batches: u32,
    /// Epoch of every batch; of the last one for an index page.
    pub epoch: LeaderEpoch,
    /// Largest timestamp of a record, in milliseconds since 1970.
    pub max_timestamp: i64,
    /// The batches of the frame, if they were appended since the store was opened.
    pub cached: Option<Arc<Cached>>,
    /// Byte position of this extent in `cached`.
    pub cached_at: u32,
    /// Set if `lsn` points to an index page.
    pub subtree: Option<Arc<Subtree>>,
}

impl Extent {
    /// The extent of one batch, given its LSN and its position in `cached`.
    pub fn of(header: &BatchHeader, (lsn, at): (Lsn, usize), cached: Option<&Arc<Cached>>) -> Self {
        Self {
            base: header.base_offset,
            next: header.next_offset(),
            lsn,
            len: u32::try_from(header.size).expect("a batch's length is an i32"),
            batches: 1,
            epoch: header.leader_epoch,
            max_timestamp: header.max_timestamp,
            cached: cached.cloned(),
            cached_at: u32::try_from(at).expect("payloads are below 1 GiB"),
            subtree: None,
        }
    }

    /// Groups contiguous `batches`, stored at `lsn`, into extents.
    pub fn each_of(
        lsn: Lsn,
        batches: &[u8],
        cached: Option<&Arc<Cached>>,
        mut add: impl FnMut(Self),
    ) {
        let (mut at, mut open) = (0, None::<Self>);
        for header in batch::headers(batches) {
            let header = header.expect("checked before");
            let joins = |open: &&mut Self| {
                open.epoch == header.leader_epoch
                    && open.len as usize + header.size <= EXTENT_TARGET
            };
            if let Some(open) = open.as_mut().filter(joins) {
                open.extend(&header);
            } else {
                let next = Self::of(&header, (Lsn(lsn.get() + at as u64), at), cached);
                open.replace(next).into_iter().for_each(&mut add);
            }
            at += header.size;
        }
        open.into_iter().for_each(add);
    }

    /// Adds the batch that follows it in the WAL.
    pub fn extend(&mut self, header: &BatchHeader) {
        self.next = header.next_offset();
        self.len += u32::try_from(header.size).expect("at most the target");
        self.batches += 1;
        self.max_timestamp = self.max_timestamp.max(header.max_timestamp);
    }

    /// Stands for its batches in `range`, which cannot be read.
    pub fn lost(&self, range: Range<Offset>) -> Self {
        Self {
            base: range.start,
            next: range.end,
            lsn: Lsn(0),
            len: 0,
            cached: None,
            subtree: None,
            ..*self
        }
    }

    /// The same bytes, marked with [`SET_ASIDE`].
    pub(crate) fn set_aside(&self) -> Self {
        let mark = |lsn: Lsn| Lsn(lsn.get() | SET_ASIDE);
        let marked = |it: &Subtree| {
            Arc::new(Subtree {
                lowest: mark(it.lowest),
                ..*it
            })
        };
        Self {
            lsn: mark(self.lsn),
            subtree: self.subtree.as_deref().map(marked),
            cached: None,
            ..*self
        }
    }

    pub(crate) const fn is_set_aside(&self) -> bool {
        self.lsn.get() & SET_ASIDE != 0
    }

    pub const fn is_lost(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn is_cached(&self) -> bool {
        self.cached.as_ref().is_some_and(|it| it.0.load().is_some())
    }

    pub fn contains(&self, offset: Offset) -> bool {
        self.base <= offset && offset < self.next
    }

    /// Whether it has offsets on both sides of `offset`.
    pub(crate) fn is_cut_by(&self, offset: Offset) -> bool {
        self.base < offset && offset < self.next
    }

    /// 0 for batches, and the number of pages on the longest path to them otherwise.
    pub fn depth(&self) -> u8 {
        self.subtree.as_ref().map_or(0, |it| it.depth)
    }

    /// Bytes of all batches.
    pub fn bytes(&self) -> u64 {
        self.subtree.as_ref().map_or(self.len.into(), |it| it.bytes)
    }

    /// The lowest LSN that it needs.
    pub fn lowest(&self) -> Lsn {
        match &self.subtree {
            Some(subtree) => subtree.lowest,
            None if self.is_lost() => Lsn(u64::MAX),
            None => self.lsn,
        }
    }
}

type Chunk = Arc<[OnceLock<Extent>]>;

/// A chunk that begins with copies of `slots`.
fn chunk_of(slots: &[OnceLock<Extent>]) -> Chunk {
    let slot = |at| slots.get(at).cloned().unwrap_or_default();
    (0..CHUNK_SLOTS).map(slot).collect()
}

/// The extents of one partition in offset order. See the module's documentation.
#[derive(Clone, Debug, Default)]
pub(super) struct Index {
    chunks: Arc<Vec<Chunk>>,
    /// Number of extents at the front of the first chunk that are below the log start offset.
    skip: usize,
    /// Slots in use, including the skipped ones.
    used: usize,
    bytes: u64,
    lowest: Option<Lsn>,
}

impl Index {
    pub fn len(&self) -> usize {
        self.used - self.skip
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes of all batches.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The lowest LSN that the log needs.
    pub const fn lowest(&self) -> Option<Lsn> {
        self.lowest
    }

    /// Copies the index for another writer, since a slot has only one. Full chunks are shared.
    pub fn fork(&self) -> Self {
        let mut fork = self.clone();
        fork.cut_chunks();
        fork
    }

    /// Drops the slots from `used` on, and copies the chunk that this cuts.
    fn cut_chunks(&mut self) {
        let chunks = Arc::make_mut(&mut self.chunks);
        chunks.truncate(self.used.div_ceil(CHUNK_SLOTS));
        let in_last = self.used % CHUNK_SLOTS;
        if let Some(last) = chunks.last_mut().filter(|_| in_last > 0) {
            *last = chunk_of(&last[..in_last]);
        }
    }

    /// Replaces the extents at `places` with `extents`, which cover the same offsets. The first one
    /// may start elsewhere if it contains the log start offset. Linear in the number of extents.
    pub fn splice(&mut self, places: Range<usize>, extents: impl IntoIterator<Item = Extent>) {
        let old = self.clone();
        self.truncate(places.start);
        let later = old.iter_from(places.end).cloned();
        for extent in extents.into_iter().chain(later) {
            self.push(extent);
        }
    }

    /// The extent at `at`, counted from the first live one.
    pub fn get(&self, at: usize) -> Option<&Extent> {
        let slot = self.skip + at;
        if slot >= self.used {
            return None;
        }
        self.chunks[slot / CHUNK_SLOTS][slot % CHUNK_SLOTS].get()
    }

    pub fn last(&self) -> Option<&Extent> {
        self.get(self.len().checked_sub(1)?)
    }

    /// The extents from `at` on.
    pub(crate) fn iter_from(&self, at: usize) -> impl Iterator<Item = &Extent> {
        (at..self.len()).map_while(|at| self.get(at))
    }

    /// Position of the extent that contains `offset`, or of the first above it; `len()` if none.
    pub fn position(&self, offset: Offset) -> usize {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low + (high - low) / 2;
            let extent = self.get(middle).expect("below len");
            if extent.next <= offset {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    pub fn push(&mut self, extent: Extent) {
        debug_assert!(self.last().is_none_or(|last| last.next == extent.base));
        if self.used == self.chunks.len() * CHUNK_SLOTS {
            Arc::make_mut(&mut self.chunks).push(chunk_of(&[]));
        }
        self.bytes += extent.bytes();
        self.lowest = self.lowest.into_iter().chain([extent.lowest()]).min();
        let slot = &self.chunks[self.used / CHUNK_SLOTS][self.used % CHUNK_SLOTS];
        assert!(slot.set(extent).is_ok(), "a slot is filled once");
        self.used += 1;
    }

    /// Keeps the first `keep` extents.
    pub fn truncate(&mut self, keep: usize) {
        if keep < self.len() {
            self.used = self.skip + keep;
            self.cut_chunks();
            self.recount();
        }
    }

    /// Drops the extents that end at or below `start`.
    pub fn advance_start(&mut self, start: Offset) {
        let gone = self.position(start);
        if gone == 0 {
            return;
        }
        self.skip += gone;
        let whole = self.skip / CHUNK_SLOTS;
        if whole > 0 {
            Arc::make_mut(&mut self.chunks).drain(..whole);
            self.skip -= whole * CHUNK_SLOTS;
            self.used -= whole * CHUNK_SLOTS;
        }
        self.recount();
    }

    fn recount(&mut self) {
        self.bytes = self.iter_from(0).map(Extent::bytes).sum();
        self.lowest = self.iter_from(0).map(Extent::lowest).min();
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Not monotonic, so that chunks differ.
    const fn timestamp(base: i64) -> i64 {
        base.wrapping_mul(7919) % 10_007
    }

    fn length(base: i64) -> u32 {
        1 + u32::try_from(timestamp(base).unsigned_abs()).expect("small")
    }

    fn extent(base: i64) -> Extent {
        Extent {
            base: Offset(base),
            next: Offset(base + 2),
            lsn: Lsn(0),
            len: length(base),
            batches: 1,
            epoch: LeaderEpoch(0),
            max_timestamp: timestamp(base),
            cached: None,
            cached_at: 0,
            subtree: None,
        }
    }

    fn bases(index: &Index) -> Vec<i64> {
        index.iter_from(0).map(|extent| extent.base.get()).collect()
    }

    #[derive(Clone, Debug)]
    enum Step {
        Replace(prop::sample::Index, usize),
        Push(usize),
        Truncate(prop::sample::Index),
        AdvanceStart(prop::sample::Index),
        Snapshot,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            2 => (any::<prop::sample::Index>(), 0..200usize)
                .prop_map(|(at, count)| Step::Replace(at, count)),
            4 => (1..150usize).prop_map(Step::Push),
            2 => any::<prop::sample::Index>().prop_map(Step::Truncate),
            1 => any::<prop::sample::Index>().prop_map(Step::AdvanceStart),
            2 => Just(Step::Snapshot),
        ]
    }

    proptest! {
        /// The index agrees with a plain list, and a snapshot never changes.
        #[test]
        fn behaves_like_a_list(steps in prop::collection::vec(step(), 1..40)) {
            let mut index = Index::default();
            let mut model: Vec<i64> = Vec::new();
            let mut next = 0;
            let mut snapshots = Vec::new();
            for step in steps {
                match step {
                    Step::Push(count) => for _ in 0..count {
                        index.push(extent(next));
                        model.push(next);
                        next += 2;
                    },
                    Step::Truncate(keep) => {
                        let keep = keep.index(model.len() + 1);
                        next = model.get(keep).copied().unwrap_or(next);
                        index.truncate(keep);
                        model.truncate(keep);
                    }
                    Step::AdvanceStart(drop) => {
                        let drop = drop.index(model.len() + 1);
                        let start = model.get(drop).copied().unwrap_or(next);
                        index.advance_start(Offset(start + 1));
                        index.advance_start(Offset(start));
                        model.drain(..drop);
                    }
                    Step::Replace(at, count) => {
                        let at = at.index(model.len() + 1);
                        let moved = index.iter_from(at).take(count);
                        let moved: Vec<_> = moved
                            .map(|old| Extent { lsn: Lsn(old.lsn.get() + 1), ..old.clone() })
                            .collect();
                        let count = moved.len();
                        let before: Vec<_> = index.iter_from(0).map(|e| e.lsn.get()).collect();
                        index.splice(at..at + count, moved);
                        let pairs = before.iter().zip(index.iter_from(0));
                        for (place, (was, is)) in pairs.enumerate() {
                            let shift = u64::from((at..at + count).contains(&place));
                            prop_assert_eq!(was + shift, is.lsn.get());
                        }
                    }
                    Step::Snapshot => snapshots.push((index.clone(), model.clone())),
                }
                prop_assert_eq!(bases(&index), model.clone());
                let bytes = model.iter().map(|base| u64::from(length(*base)));
                prop_assert_eq!(index.bytes(), bytes.sum::<u64>());
                prop_assert_eq!(index.lowest(), index.iter_from(0).map(|e| e.lsn).min());
                for (at, base) in model.iter().enumerate() {
                    prop_assert_eq!(index.position(Offset(*base)), at);
                    prop_assert_eq!(index.position(Offset(*base + 1)), at);
                }
                prop_assert_eq!(index.position(Offset(next)), model.len());
            }
            for (snapshot, model) in snapshots {
                prop_assert_eq!(bases(&snapshot), model);
            }
        }
    }
}
