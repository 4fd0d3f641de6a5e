//! The transactions that a late EndTxn request may have ended (KAFKA-17754).
//!
//! In transaction version 1, a producer keeps its epoch from one transaction to the next, so the
//! coordinator cannot tell which of them an EndTxn request is meant for. A request that got no
//! response may still be under way. It endangers the producer's transactions from then on, until
//! the epoch changes.

use checker_history::{History, Op, OpId, Outcome, ProcessId};
use rustc_hash::FxHashSet;

use super::late_requests::InTransit;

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

/// Each transaction that left an EndTxn request under way, and the later ones of its epoch.
pub(crate) fn endangered(history: &History) -> FxHashSet<OpId> {
    let end_txn = InTransit::of(history, "EndTxn", "end-txn");
    let (mut producers, mut endangered) = (FxHashSet::default(), FxHashSet::default());
    for (id, op) in history.iter().filter(|(_, op)| op.transactional) {
        let producer = producer(history, op);
        if end_txn.is_left_by(history, op) {
            producers.insert(producer);
        }
        if producers.contains(&producer) {
            endangered.insert(id);
        }
    }
    endangered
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
