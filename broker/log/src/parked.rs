//! What is kept of a partition's log while it has no owner.

use std::collections::VecDeque;

use broker_base::types::{Lsn, Offset};

use crate::partition_state::PartitionState;

/// Frames of one partition that may not be held yet; beyond this many they are counted coarsely.
const PENDING_MAX: usize = 4096;

/// Which end of the log is held once which LSN is.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    /// The log's end as of the last frame that is known to be held.
    pub(crate) settled: Offset,
    /// (end of the frame in the WAL, the log's end with it), in order.
    pub(crate) waiting: VecDeque<(Lsn, Offset)>,
}

impl Pending {
    /// The log's end as far as the WAL is good up to `lsn`.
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

    /// A frame that ends at `lsn` was enqueued; the log now ends at `end`. All is held up to
    /// `held`: only frames above it may be forgotten, since what is held was told already.
    pub(crate) fn push(&mut self, lsn: Lsn, end: Offset, held: Lsn) {
        self.settled = self.end_at(held);
        let done = self.waiting.partition_point(|(end, _)| *end <= held);
        self.waiting.drain(..done);
        if self.waiting.len() >= PENDING_MAX {
            // Every second one is forgotten: an end is then told later, never too early.
            let mut keep = false;
            self.waiting.retain(|_| {
                keep = !keep;
                keep
            });
        }
        self.waiting.push_back((lsn, end));
    }

    /// Nothing at or above `to` is in the log any more, whatever older frames say.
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
    /// As replay found it: everything is durable.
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
