//! How many late requests it takes to make just those records of a transaction visible that are.

use std::collections::BTreeSet;

use checker_history::{KeyId, Op, OpId, RunKind};

use crate::facts::late_end_txn::{End, Left};
use crate::facts::{Facts, NONE};

/// A number of requests for each [`End`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Requests([u64; 3]);

impl Requests {
    pub fn among(left: &[Left]) -> Self {
        let add = |all: Self, requests: &Left| all.plus(requests.end, requests.count);
        left.iter().fold(Self::default(), add)
    }

    pub fn count(self, end: End) -> u64 {
        self.0[end as usize]
    }

    fn total(self) -> u64 {
        self.0.iter().sum()
    }

    fn plus(mut self, end: End, count: u64) -> Self {
        self.0[end as usize] += count.min(u32::MAX.into());
        self
    }

    fn at_least(mut self, end: End, count: u64) -> Self {
        self.0[end as usize] = self.count(end).max(count);
        self
    }

    /// Adds a request that ends a transaction in that way, unless there is one already.
    pub fn including(self, end: End) -> Self {
        match end {
            End::Either if self.total() > 0 => self,
            _ => self.at_least(end, 1),
        }
    }

    pub fn cover(self, needed: Self) -> bool {
        let either = self.count(End::Either);
        needed.count(End::Commit) <= self.count(End::Commit) + either
            && needed.count(End::Abort) <= self.count(End::Abort) + either
            && needed.total() <= self.total()
    }
}

/// One record of a transaction that is known to be visible, or to be hidden.
#[derive(Clone, Copy)]
struct Placed {
    offset: i64,
    is_visible: bool,
}

impl Placed {
    fn ended_by(self) -> End {
        match self.is_visible {
            true => End::Commit,
            false => End::Abort,
        }
    }
}

/// The fewest late requests that explain a transaction's records; `None` if no number does. One
/// request writes a marker to every partition.
pub(super) fn needed_for_records(facts: &Facts, id: OpId) -> Option<Requests> {
    let op = facts.history.op(id);
    let keys = BTreeSet::from_iter(facts.history.runs_of(op, RunKind::Send).map(|run| run.key));
    let mut needed = Requests::default();
    for key in keys {
        let in_partition = needed_in_partition(op, &placed_records(facts, op, key))?;
        for end in [End::Commit, End::Abort] {
            needed = needed.at_least(end, in_partition.count(end));
        }
    }
    Some(needed)
}

/// Where the records change between visible and hidden, a request must have ended the part before,
/// and its marker needs an offset.
fn needed_in_partition(op: &Op, records: &[Placed]) -> Option<Requests> {
    let mut needed = Requests::default();
    for (before, after) in records.iter().zip(records.iter().skip(1)) {
        if before.is_visible == after.is_visible {
            continue;
        }
        if after.offset - before.offset == 1 {
            return None;
        }
        needed = needed.plus(before.ended_by(), 1);
    }
    let last = records.last().map(|record| record.ended_by());
    if let Some(end) = last.filter(|end| *end == End::against(op)) {
        needed = needed.plus(end, 1);
    }
    Some(needed)
}

/// A transaction's records in one partition, in order. One is hidden if consumers read records on
/// both sides of it, or a final read covered it, and compaction cannot have removed it.
fn placed_records(facts: &Facts, op: &Op, key: KeyId) -> Vec<Placed> {
    let history = facts.history;
    let log = facts.key(key);
    let last_read = facts.last_read(key).map(|index| log.log.offsets.at(index));
    let samples = history.samples.iter().filter(|sample| sample.key == key);
    let log_start = samples
        .filter_map(|sample| sample.log_start)
        .max()
        .unwrap_or(0);
    let was_passed = |offset: i64| {
        let mut reads = history.drains.iter().filter(|read| read.key == key);
        let is_covered = reads.any(|read| (read.from..read.to).contains(&offset));
        offset >= log_start && (is_covered || Some(offset) < last_read)
    };
    let runs = history
        .runs_of(op, RunKind::Send)
        .filter(|run| run.key == key);
    let records = runs.flat_map(|run| facts.messages_of(run));
    let placed = records
        .filter(|&(_, number)| number != NONE)
        .filter_map(|(record, number)| {
            let message = &log.messages[number as usize];
            let polled = (message.index != NONE).then(|| log.log.offsets.at(message.index));
            let offset = record.offset().filter(|offset| *offset >= 0).or(polled)?;
            let is_visible = message.read();
            let would_stay = || facts.compaction().would_stay(key, number);
            (is_visible || was_passed(offset) && would_stay())
                .then_some(Placed { offset, is_visible })
        });
    let mut placed = Vec::from_iter(placed);
    placed.sort_unstable_by_key(|record| record.offset);
    placed
}
