//! Which request in transit, if any, ended the transaction that a finding blames.

use std::collections::BTreeSet;
use std::sync::PoisonError;

use checker_history::{KeyId, Op, OpId, RunKind};
use rustc_hash::FxHashMap;

use super::{End, LateEndTxn, Requests};
use crate::excuses::{About, Excuse, Reason};
use crate::facts::{Facts, NONE};

impl LateEndTxn {
    /// The reason why one of these transactions may have been ended. If only one is possible, it
    /// uses that request up.
    fn claim(&self, facts: &Facts, candidates: &[(OpId, End)]) -> Option<Reason> {
        let possible = candidates.iter().filter_map(|&(op, end)| {
            let sender = self.sender(op, end)?;
            let earlier = self.before(op).iter();
            let requests = earlier.fold(Requests::default(), |all, it| all.plus(it.end, it.count));
            can_be_split(facts, op, requests).then_some((op, end, sender))
        });
        let possible = Vec::from_iter(possible);
        if let [(op, end, _)] = possible[..] {
            let mut claimed = self.claimed.lock().unwrap_or_else(PoisonError::into_inner);
            claimed.insert((op, end));
        }
        let &(op, end, sender) = possible.first()?;
        let is_abort = match end {
            End::Either => {
                End::requested_by(facts.history, facts.history.op(sender)) != End::Commit
            }
            end => end == End::Abort,
        };
        let excuse = if is_abort {
            Excuse::LateAbort
        } else {
            Excuse::LateCommit
        };
        Some(excuse.because([Some(sender.into()), Some(op.into())]))
    }

    /// Gives each claim a request of its own, as far as they go. Returns whether there were any.
    pub fn share_out(&self) -> bool {
        let mut left = self.left.clone();
        let mut shares = FxHashMap::default();
        let claimed = self.claimed.lock().unwrap_or_else(PoisonError::into_inner);
        // A claim that any request meets must not take the one that another needs.
        let (any, particular): (Vec<_>, Vec<_>) =
            claimed.iter().partition(|(_, end)| *end == End::Either);
        for (op, end) in particular.into_iter().chain(any) {
            let (producer, count) = self.in_transit[&op];
            let fitting = left[producer][..count].iter_mut().rev();
            let fitting = fitting.filter(|request| request.can(end));
            let request = fitting.min_by_key(|request| request.end == End::Either);
            let sender = request.map(|request| {
                request.count -= 1;
                request.by
            });
            shares.insert((op, end), sender);
        }
        !shares.is_empty() && self.shares.set(shares).is_ok()
    }
}

/// One record of a transaction that is known to be visible, or to be hidden.
#[derive(Clone, Copy)]
struct Placed {
    offset: i64,
    is_visible: bool,
}

/// Whether these late requests can have made just the records of a transaction visible that are.
/// Where its records change between visible and hidden, a request must have ended the part before,
/// and its marker needs an offset.
fn can_be_split(facts: &Facts, id: OpId, requests: Requests) -> bool {
    let op = facts.history.op(id);
    let keys = BTreeSet::from_iter(facts.history.runs_of(op, RunKind::Send).map(|run| run.key));
    keys.into_iter().all(|key| {
        let records = placed_records(facts, op, key);
        let mut needed = Requests::default();
        let ended = |record: Placed| {
            if record.is_visible {
                End::Commit
            } else {
                End::Abort
            }
        };
        for pair in records.windows(2) {
            if pair[0].is_visible == pair[1].is_visible {
                continue;
            }
            if pair[1].offset - pair[0].offset == 1 {
                return false;
            }
            needed = needed.plus(ended(pair[0]), 1);
        }
        let last = records.last().map(|record| ended(*record));
        if let Some(end) = last.filter(|end| *end == End::against(op)) {
            needed = needed.plus(end, 1);
        }
        requests.cover(needed)
    })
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

/// Adds what a profile needs to know about the operations that a finding blames: whether they are
/// transactions, and whether a late EndTxn may have ended one of them.
pub(crate) fn blaming(facts: &Facts, about: About, ops: &[OpId]) -> About {
    blaming_for(facts, about, ops, End::against)
}

/// Like [`blaming`], for a finding that only the request `end` explains.
pub(crate) fn blaming_for(facts: &Facts, about: About, ops: &[OpId], end: fn(&Op) -> End) -> About {
    let about = about.transactional(ops.iter().any(|&op| facts.history.op(op).transactional));
    let Some(late) = facts.late_end_txn() else {
        return about;
    };
    let candidates = Vec::from_iter(ops.iter().map(|&op| (op, end(facts.history.op(op)))));
    match late.claim(facts, &candidates) {
        Some(reason) => about.because(reason),
        None => about.inexcusable(true),
    }
}
