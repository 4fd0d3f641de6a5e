//! Which records are old, or too many: where a log is to begin.
//!
//! Records are deleted in segments, as in Kafka: a run of records that is closed when the next
//! ones would make it larger than `segment.bytes`, or are more than `segment.ms` younger than its
//! first. A segment is no file here (all partitions share the WAL's files); where segments end
//! follows from the log and the topic's settings alone, counted from the log's start on, so that
//! nothing about them is stored.
//!
//! By size, the oldest segment goes while what is left is still at least `retention.bytes`. By age,
//! it goes when its youngest record is older than `retention.ms`. Both may take the last segment,
//! too, and neither takes what is not committed.
//!
//! Records without a timestamp are as old as the time for which this process has had them
//! ([`Arrivals`]): after a restart they go late, never early.

use std::collections::VecDeque;
use std::time::Duration;

use broker_base::types::{Offset, Retention};

use crate::extent::Extent;
use crate::snapshot::LogSnapshot;

/// Where a log ended at some moments of the last `retention.ms`.
#[derive(Debug, Default)]
pub struct Arrivals {
    marks: VecDeque<(Duration, Offset)>,
}

impl Arrivals {
    /// Moments in one `retention.ms`.
    const MARKS: u32 = 32;

    /// Notes what is `committed` at `now`, on a clock that never jumps. Returns the offset below
    /// which everything has been here for longer than `retention` keeps it.
    pub fn note(&mut self, retention: &Retention, now: Duration, committed: Offset) -> Offset {
        let Ok(kept) = u64::try_from(retention.retention_ms).map(Duration::from_millis) else {
            return Offset::ZERO;
        };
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

/// A run of records that is deleted as a whole.
struct Segment {
    bytes: i64,
    youngest: i64,
    next: Offset,
    extents: usize,
}

impl LogSnapshot {
    /// Where the log begins once what is old, or too much, is deleted, at `now` (milliseconds
    /// since 1970). Never above `committed`.
    #[must_use]
    pub fn start_to_keep(&self, retention: &Retention, now: i64, committed: Offset) -> Offset {
        let mut kept = self.log_start();
        let mut size = i64::try_from(self.state.index.bytes()).unwrap_or(i64::MAX);
        let mut at = 0;
        while let Some(segment) = self.segment(retention, at) {
            let by_size =
                retention.retention_bytes >= 0 && size - segment.bytes >= retention.retention_bytes;
            // What has no timestamp is left to `start_after_timeless`.
            let by_age = retention.retention_ms >= 0
                && segment.youngest >= 0
                && now.saturating_sub(segment.youngest) > retention.retention_ms;
            if !(by_size || by_age) || segment.next > committed {
                break;
            }
            kept = segment.next;
            size -= segment.bytes;
            at += segment.extents;
        }
        kept
    }

    /// Where the log begins once the records without a timestamp at its start are deleted, as far
    /// as they are below `old`.
    #[must_use]
    pub fn start_after_timeless(&self, old: Offset) -> Offset {
        let extents = self.state.index.iter_from(0);
        let gone = extents.take_while(|extent| extent.max_timestamp < 0 && extent.next <= old);
        gone.last().map_or(self.log_start(), |extent| extent.next)
    }

    /// The segment whose first extent is the one at `at`.
    fn segment(&self, retention: &Retention, at: usize) -> Option<Segment> {
        let first = self.state.index.get(at)?;
        let mut segment = Segment {
            bytes: 0,
            youngest: i64::MIN,
            next: first.next,
            extents: 0,
        };
        for extent in self.state.index.iter_from(at) {
            let fits = |extent: &Extent| {
                let age = extent.max_timestamp.saturating_sub(first.max_timestamp);
                segment.bytes + i64::from(extent.len) <= retention.segment_bytes
                    && age <= retention.segment_ms
            };
            if segment.extents > 0 && !fits(extent) {
                break;
            }
            segment.bytes += i64::from(extent.len);
            segment.youngest = segment.youngest.max(extent.max_timestamp);
            segment.next = extent.next;
            segment.extents += 1;
        }
        Some(segment)
    }
}
