//! The durable progress of compaction in one log, and the times from which tombstones expire.

use broker_base::types::Offset;
use bytes::{Buf, BufMut};

/// Beyond this many, a mark is dropped, and its tombstones expire with the next one's.
const MARKS_MAX: usize = 32;

/// How far a log is compacted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CleanerCheckpoint {
    cleaned: Offset,
    first_expiring: Option<Offset>,
    /// Offsets below which every replica was cleaned, with the wall-clock time when this one
    /// learned that. The offsets increase.
    marks: Vec<(Offset, i64)>,
}

impl CleanerCheckpoint {
    /// The first dirty offset. Below it each key has at most one record, and no record is aborted
    /// or transactional.
    pub const fn cleaned(&self) -> Offset {
        self.cleaned
    }

    /// The offset below which that is true of every replica, as far as this one knows.
    pub fn cleaned_everywhere(&self) -> Offset {
        self.marks.last().map_or(Offset::ZERO, |mark| mark.0)
    }

    /// The first batch below [`Self::cleaned`] with a tombstone or marker that is to expire.
    pub const fn first_expiring(&self) -> Option<Offset> {
        self.first_expiring
    }

    /// The offset below which every replica has been cleaned for at least `retention_ms`.
    pub fn expired(&self, retention_ms: i64, now: i64) -> Offset {
        let old = |mark: &&(Offset, i64)| now.saturating_sub(mark.1) >= retention_ms;
        let expired = self.marks.iter().take_while(old).last();
        expired.map_or(Offset::ZERO, |mark| mark.0)
    }

    /// The checkpoint after a pass that cleaned the log below `cleaned`.
    pub fn after_pass(&self, cleaned: Offset, first_expiring: Option<Offset>) -> Self {
        Self {
            cleaned: cleaned.max(self.cleaned),
            first_expiring,
            marks: self.marks.clone(),
        }
    }

    /// The checkpoint after learning at `now` that every replica is cleaned below `offset`; `None`
    /// if that is not new.
    pub fn after_all_cleaned(&self, offset: Offset, retention_ms: i64, now: i64) -> Option<Self> {
        let offset = offset.min(self.cleaned);
        if offset <= self.cleaned_everywhere() {
            return None;
        }
        let (mut next, expired) = (self.clone(), self.expired(retention_ms, now));
        let marks = &mut next.marks;
        marks.retain(|mark| mark.0 >= expired);
        marks.push((offset, now));
        if marks.len() > MARKS_MAX {
            let span = |at: &usize| marks[at + 1].1.saturating_sub(marks[at - 1].1);
            let densest = (1..marks.len() - 1).min_by_key(span);
            marks.remove(densest.unwrap_or(0));
        }
        Some(next)
    }

    /// Makes the log dirty from `from` on, where batches were replaced with another replica's.
    pub(super) fn redo_from(&mut self, from: Offset) {
        self.cleaned = self.cleaned.min(from.max(self.cleaned_everywhere()));
    }

    pub(super) fn truncate(&mut self, to: Offset) {
        self.cleaned = self.cleaned.min(to);
        self.first_expiring.take_if(|first| *first >= to);
        if let Some(at) = self.marks.iter().position(|mark| mark.0 >= to) {
            self.marks.truncate(at + 1);
            self.marks[at].0 = to;
        }
    }

    /// Little-endian: the two offsets (i64, -1 if none), the number of marks (u8), and each mark's
    /// offset and time (i64).
    pub(super) fn put(&self, out: &mut impl BufMut) {
        out.put_i64_le(self.cleaned.get());
        out.put_i64_le(self.first_expiring.map_or(-1, Offset::get));
        out.put_u8(u8::try_from(self.marks.len()).expect("at most MARKS_MAX"));
        for (offset, time) in &self.marks {
            out.put_i64_le(offset.get());
            out.put_i64_le(*time);
        }
    }

    /// Decodes the output of [`Self::put`] from the front of `from`.
    pub(super) fn get(from: &mut &[u8]) -> Option<Self> {
        let cleaned = Offset(from.try_get_i64_le().ok()?);
        let first_expiring = Some(Offset(from.try_get_i64_le().ok()?));
        let count = from.try_get_u8().ok()?;
        let mark = |_| {
            Some((
                Offset(from.try_get_i64_le().ok()?),
                from.try_get_i64_le().ok()?,
            ))
        };
        Some(Self {
            cleaned,
            first_expiring: first_expiring.filter(|first| *first >= Offset::ZERO),
            marks: (0..count).map(mark).collect::<Option<_>>()?,
        })
    }
}
