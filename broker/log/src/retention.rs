//! Retention by time and size: computes the new log start offset.
//!
//! As in Kafka, records are deleted in segments. A segment closes when the next records would
//! exceed `segment.bytes`, or are more than `segment.ms` newer than its first. Segments are not
//! files, since all partitions share the WAL. Their boundaries are computed from the log and the
//! topic's settings, starting at the log start offset, and are never stored.
//!
//! By size, the oldest segment is deleted while the rest is at least `retention.bytes`. By time, it
//! is deleted when its newest record is older than `retention.ms`. Both can delete the last
//! segment, and neither deletes uncommitted records.
//!
//! Records without a timestamp age from their arrival in this process ([`Arrivals`]), so after a
//! restart they expire late, never early.

use std::collections::VecDeque;
use std::time::Duration;

use broker_base::types::{Offset, Retention};

use crate::extent::Extent;
use crate::snapshot::LogSnapshot;

/// Samples of a log's committed offset over the last `retention.ms`.
#[derive(Debug, Default)]
pub struct Arrivals {
    marks: VecDeque<(Duration, Offset)>,
}

impl Arrivals {
    /// Samples per `retention.ms`.
    const MARKS: u32 = 32;

    /// Samples the `committed` offset at `now`, on a monotonic clock. Returns the offset below
    /// which all records arrived more than `retention.ms` ago.
    pub fn note(&mut self, retention: &Retention, now: Duration, committed: Offset) -> Offset {
        let Ok(kept) = u64::try_from(retention.retention_ms).map(Duration::from_millis) else {
            return Offset::ZERO;
        };
        self.older_than(kept, now, committed)
    }

    /// Like [`Self::note`], for the records that arrived more than `kept` ago.
    pub fn older_than(&mut self, kept: Duration, now: Duration, committed: Offset) -> Offset {
        let age = |mark: &(Duration, Offset)| now.saturating_sub(mark.0);
        if self
            .marks
            .back()
            .is_none_or(|last| last.1 < committed && age(last) >= kept / Self::MARKS)
        {
            self.marks.push_back((now, committed));
        }
        while self.marks.get(1).is_some_and(|second| age(second) > kept) {
            self.marks.pop_front();
        }
        let old = self.marks.front().filter(|first| age(first) > kept);
        old.map_or(Offset::ZERO, |first| first.1)
    }
}

/// A run of records that is deleted, or first cleaned, as a whole.
pub(super) struct Segment {
    pub bytes: i64,
    pub first_timestamp: i64,
    pub max_timestamp: i64,
    pub next: Offset,
}

impl LogSnapshot {
    /// The log start offset after applying `retention` at `now` (milliseconds since 1970). Never
    /// above `committed`.
    pub fn start_to_keep(&self, retention: &Retention, now: i64, committed: Offset) -> Offset {
        let mut kept = self.log_start();
        let mut size = i64::try_from(self.state.index.bytes()).unwrap_or(i64::MAX);
        while let Some(segment) = self.segment(retention, kept) {
            let by_size =
                retention.retention_bytes >= 0 && size - segment.bytes >= retention.retention_bytes;
            // `start_after_untimestamped` handles records without a timestamp.
            let by_age = retention.retention_ms >= 0
                && segment.max_timestamp >= 0
                && now.saturating_sub(segment.max_timestamp) > retention.retention_ms;
            if !(by_size || by_age) || segment.next > committed {
                break;
            }
            kept = segment.next;
            size -= segment.bytes;
        }
        kept
    }

    /// The log start offset after deleting the leading records without a timestamp that are below
    /// `old`.
    pub fn start_after_untimestamped(&self, old: Offset) -> Offset {
        let (mut extents, mut start) = (self.extents(self.log_start()), self.log_start());
        let goes = |extent: &Extent| extent.max_timestamp < 0 && extent.next <= old;
        while let Some(extent) = extents.next_or_page(|page| page.base < old && !goes(page))
            && goes(&extent)
        {
            start = extent.next;
        }
        start
    }

    /// The segment that begins with the extent that contains `from`.
    pub(super) fn segment(&self, retention: &Retention, from: Offset) -> Option<Segment> {
        let mut extents = self.extents(from);
        let first = extents.next_or_page(|_| true)?;
        let size = |extent: &Extent| i64::try_from(extent.bytes()).unwrap_or(i64::MAX);
        let mut segment = Segment {
            bytes: size(&first),
            first_timestamp: first.max_timestamp,
            max_timestamp: first.max_timestamp,
            next: first.next,
        };
        loop {
            let fits = |extent: &Extent| {
                let age = extent.max_timestamp.saturating_sub(first.max_timestamp);
                segment.bytes + size(extent) <= retention.segment_bytes
                    && age <= retention.segment_ms
            };
            let Some(extent) = extents.next_or_page(|page| !fits(page)).filter(fits) else {
                return Some(segment);
            };
            segment.bytes += size(&extent);
            segment.max_timestamp = segment.max_timestamp.max(extent.max_timestamp);
            segment.next = extent.next;
        }
    }
}
