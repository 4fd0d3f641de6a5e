//! The EndTxn requests that may have been in transit during each transaction (KAFKA-17754).
//!
//! In transaction version 1, a producer keeps its epoch from one transaction to the next, so the
//! coordinator cannot tell which of them an EndTxn request is meant for. A request that got no
//! response may still be in transit, and end one later transaction of that epoch.

use checker_history::{History, Op, OpId, Outcome, ProcessId};
use rustc_hash::FxHashMap;

use super::late_requests::InTransit;

/// What an EndTxn request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum End {
    Commit,
    Abort,
    Either,
}

impl End {
    /// What a transaction's own requests asked for. A client that did not mean to abort may have
    /// tried to commit first.
    pub(crate) fn requested_by(history: &History, op: &Op) -> End {
        match op.outcome {
            Outcome::Ok => End::Commit,
            Outcome::Fail if history.aborted_on_purpose(op) => End::Abort,
            _ => End::Either,
        }
    }

    /// The request that can contradict a transaction's outcome, or tear an indeterminate one.
    pub fn against(op: &Op) -> End {
        match op.outcome {
            Outcome::Ok => End::Abort,
            Outcome::Fail => End::Commit,
            Outcome::Info | Outcome::Open => End::Either,
        }
    }
}

/// A transaction, and the late request that must have ended it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Victim {
    pub transaction: OpId,
    pub end: End,
}

/// One epoch of one producer, as exactly as the history identifies it.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Producer<'h> {
    Epoch(i64, i64),
    TransactionalId(&'h str),
    Process(ProcessId),
}

fn producer<'h>(history: &'h History, op: &Op) -> Producer<'h> {
    let detail = history.detail(op);
    let epoch = detail.and_then(|it| it.producer);
    let id = detail.and_then(|it| it.transactional_id.as_deref());
    match (epoch, id) {
        (Some((id, epoch)), _) => Producer::Epoch(id, epoch),
        (None, Some(id)) => Producer::TransactionalId(id),
        (None, None) => Producer::Process(op.process),
    }
}

/// The requests that one transaction left in transit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Left {
    pub by: OpId,
    pub end: End,
    pub count: u64,
}

impl Left {
    /// Whether one of them can end a transaction in that way.
    pub fn can(&self, end: End) -> bool {
        self.count > 0 && (self.end == end || self.end == End::Either || end == End::Either)
    }
}

/// The EndTxn requests that the transactions of a history left in transit.
#[derive(Clone, Debug, Default)]
pub(crate) struct LateEndTxn {
    /// By producer epoch, in order.
    left: Vec<Vec<Left>>,
    /// By transaction, its producer epoch, and how many entries of that precede it.
    in_transit: FxHashMap<OpId, (usize, usize)>,
}

impl LateEndTxn {
    pub fn of(history: &History) -> Self {
        let end_txn = InTransit::of(history, "EndTxn", "end-txn");
        let mut late = Self::default();
        let mut producers = FxHashMap::default();
        for (id, op) in history.iter().filter(|(_, op)| op.transactional) {
            let number = *producers.entry(producer(history, op)).or_insert_with(|| {
                late.left.push(Vec::new());
                late.left.len() - 1
            });
            let left = &mut late.left[number];
            if !left.is_empty() {
                late.in_transit.insert(id, (number, left.len()));
            }
            let end = End::requested_by(history, op);
            let count = end_txn.left_by(history, op);
            left.extend((count > 0).then_some(Left { by: id, end, count }));
        }
        late
    }

    /// The requests that the earlier transactions of its epoch left in transit.
    pub fn before(&self, op: OpId) -> &[Left] {
        let place = self.in_transit.get(&op);
        place.map_or(&[], |&(producer, count)| &self.left[producer][..count])
    }

    /// The latest transaction whose late request may have ended this one in that way.
    pub fn sender(&self, op: OpId, end: End) -> Option<OpId> {
        let request = self.before(op).iter().rfind(|request| request.can(end))?;
        Some(request.by)
    }

    /// Uses up a request that can end this transaction in that way, and returns its sender. It
    /// leaves those that fit more transactions: the earlier ones, and those of either kind.
    pub fn take(&mut self, op: OpId, end: End) -> Option<OpId> {
        let &(producer, count) = self.in_transit.get(&op)?;
        let latest_first = self.left[producer][..count].iter_mut().rev();
        let fitting = latest_first.filter(|request| request.can(end));
        let request = fitting.min_by_key(|request| request.end == End::Either)?;
        request.count -= 1;
        Some(request.by)
    }
}

/// Whether a later transaction of the same epoch may have committed, which a late request of `op`
/// could have joined.
pub(crate) fn has_successor(history: &History, op: &Op) -> bool {
    history.iter().any(|(_, later)| {
        later.transactional
            && later.invoked.seq > op.invoked.seq
            && later.outcome != Outcome::Fail
            && producer(history, later) == producer(history, op)
    })
}
