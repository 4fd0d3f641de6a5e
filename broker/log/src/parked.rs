//! The state of a partition's log that the store keeps while the log has no owner.

use std::collections::VecDeque;

use broker_base::types::{Lsn, Offset};

use crate::partition_state::PartitionState;

/// Maximum number of a partition's pending frames to track. Beyond it, tracking becomes coarser.
const PENDING_MAX: usize = 4096;

/// Maps a held LSN to the partition's held end offset.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    /// The log end offset as of the last frame known to be held.
    pub(crate) settled: Offset,
    /// Each pending frame's end LSN and the resulting log end offset, in order.
    pub(crate) waiting: VecDeque<(Lsn, Offset)>,
}

impl Pending {
    /// The log end offset as of `lsn`.
    pub(crate) fn end_at(&self, lsn: Lsn) -> Offset {
        let done = self.waiting.partition_point(|(end, _)| *end <= lsn);
        match done.checked_sub(1) {
            Some(last) => self.waiting[last].1,
            None => self.settled,
        }
    }

    pub(crate) fn is_settled_at(&self, lsn: Lsn) -> bool {
        self.waiting.back().is_none_or(|(end, _)| *end <= lsn)
    }

    /// Records an enqueued frame that ends at `lsn` and makes `end` the log end offset. Only frames
    /// above `held` may be thinned out, since held offsets have already been reported.
    pub(crate) fn push(&mut self, lsn: Lsn, end: Offset, held: Lsn) {
        self.settled = self.end_at(held);
        let done = self.waiting.partition_point(|(end, _)| *end <= held);
        self.waiting.drain(..done);
        if self.waiting.len() >= PENDING_MAX {
            // Drop every second entry. An offset is then reported as held late, never early.
            let mut keep = false;
            self.waiting.retain(|_| {
                keep = !keep;
                keep
            });
        }
        self.waiting.push_back((lsn, end));
    }

    /// Caps all tracked offsets at `to`, including those of older frames.
    pub(crate) fn truncate(&mut self, to: Offset) {
        self.settled = self.settled.min(to);
        for (_, end) in &mut self.waiting {
            *end = to.min(*end);
        }
    }
}

/// A log without an owner.
#[derive(Debug, Default)]
pub(super) struct Parked {
    pub(crate) state: PartitionState,
    pub(crate) pending: Pending,
}

impl Parked {
    /// Wraps a recovered state, all of which is durable.
    pub fn recovered(state: PartitionState) -> Self {
        let pending = Pending {
            settled: state.end,
            waiting: VecDeque::new(),
        };
        Self { state, pending }
    }

    pub fn high_watermark(&self) -> Offset {
        self.state.high_watermark
    }
}
