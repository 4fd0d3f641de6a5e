//! Where and since when a message is known to have been in its log.

use checker_history::{KeyId, Op, OpId};

use super::full_reads::read_is_proof;
use super::late_end_txn::End;
use crate::facts::{Facts, KeyFacts, Message, NONE};
use crate::findings::About;

/// Adds what a profile needs to know about the operations that a finding blames: whether they are
/// transactions, and whether a late EndTxn may have ended one of them.
pub(crate) fn blaming(facts: &Facts, about: About, ops: &[OpId]) -> About {
    blaming_for(facts, about, ops, End::against)
}

/// Like [`blaming`], for a finding that only the request `end` explains.
pub(crate) fn blaming_for(facts: &Facts, about: About, ops: &[OpId], end: fn(&Op) -> End) -> About {
    let candidates = ops.iter().map(|&op| (op, end(facts.history.op(op))));
    let is_excused = facts.late_end_txn().is_some_and(|it| it.claim(candidates));
    about
        .transactional(ops.iter().any(|&op| facts.history.op(op).transactional))
        .inexcusable(about.inexcusable || facts.excuses_aborts && !is_excused)
}

/// The properties of a missing message that a profile needs.
///
/// Without `acks=all`, records that only the leader had are truncated along with everything after
/// them, and the next leader reuses the offsets. So an election does not explain a hole: an offset
/// at which nothing is read, below offsets at which something is. In a log with other gaps,
/// the next leader may simply have skipped that offset.
pub(crate) fn about(facts: &Facts, key: KeyId, message: &Message) -> About {
    let log = &facts.key(key).log;
    let alone = |index: u32| {
        let from = log.conflicts.partition_point(|&(at, _)| at < index);
        log.conflicts.get(from).is_none_or(|&(at, _)| at != index)
    };
    let is_hole = message.index != NONE
        && facts
            .last_read(key)
            .is_some_and(|last| message.index < last)
        && !facts.in_transactions(key)
        && !facts.has_gaps(key)
        && alone(message.index);
    let writer = message.writer().map(|writer| facts.history.op(writer));
    let about = About::message(key, message.read_ok())
        .stored(writer.map_or(u32::MAX, |writer| writer.completed.seq))
        .inexcusable(is_hole || facts.was_committed_later(key, message));
    let sent = writer.filter(|_| !facts.history.has_late_invocations());
    let about = About {
        sent: sent.map_or(0, |it| it.invoked.seq),
        ..about
    };
    blaming(facts, about, message.writer().as_slice())
}

/// The unique offset of a message that is known to have been in the log.
pub(crate) fn proven_at(
    facts: &Facts,
    key: &KeyFacts,
    (number, message): (u32, &Message),
) -> Option<i64> {
    let read = message.read_ok() && read_is_proof(facts, key.key, number);
    let first = key.first(message);
    let known = (message.acknowledged() || read) && message.sends <= 1 && first != NONE;
    (known && first == key.last(message)).then(|| key.log.offsets.at(first))
}

/// The moment from which a message is known to have been in the log.
pub(crate) fn known_since(facts: &Facts, message: &Message) -> u32 {
    let writer = message.writer().filter(|_| message.acknowledged());
    let op = writer.or(message.first_reader());
    op.map_or(u32::MAX, |op| facts.history.op(op).completed.seq)
}
