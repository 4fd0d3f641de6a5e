//! Events with equal times, in a history whose file order does not tell which came first.
//!
//! A clock that ticks once a millisecond gives many such events. No total order of them is safe:
//! if two clients each complete one operation and invoke the next, any order puts one completion
//! before the other client's invocation. So the invocations are backdated instead. An operation may
//! then overlap the previous one of its own client, which hides what only that order would prove.

use rustc_hash::FxHashMap;

use crate::{Function, History, KeyId, Moment, Op, Process, ProcessId, RunKind, Value};

/// Whether nothing but the file orders two events.
pub(super) fn is_tie(history: &History, one: Moment, other: Moment) -> bool {
    !history.indexed && one.time >= 0 && one.time == other.time
}

/// Whether some message is read before its send is invoked, at the same time.
pub(super) fn are_arbitrary(history: &History) -> bool {
    let ops = history.ops();
    let mut sent: FxHashMap<(KeyId, Value), Moment> = FxHashMap::default();
    for (at, _) in backdated(history) {
        sent.extend(sent_by(history, &ops[at]).map(|message| (message, ops[at].invoked)));
    }
    let is_early = |op: &Op| {
        let mut sends = read_by(history, op).filter_map(|message| sent.get(&message));
        sends.any(|&send| send.seq > op.completed.seq && is_tie(history, send, op.completed))
    };
    !sent.is_empty() && ops.iter().any(is_early)
}

/// Moves each invocation before all events of its time, if other clients have some.
pub(super) fn make_concurrent(history: &mut History) {
    for (at, seq) in backdated(history) {
        history.ops[at].invoked.seq = seq;
    }
}

/// The events of one time.
struct Tie {
    first: u32,
    /// The client that has all of them, and so knows their order.
    only: Option<ProcessId>,
}

/// The position of each operation that [`make_concurrent`] changes, with its new `seq`.
fn backdated(history: &History) -> Vec<(usize, u32)> {
    if history.indexed {
        return Vec::new();
    }
    let ops = history.ops();
    let moments = |op: &Op| [op.invoked, op.completed].into_iter().filter(is_timed);
    let start = ops.iter().flat_map(moments).map(|at| at.time).min();
    let mut ties: FxHashMap<i64, Tie> = FxHashMap::default();
    for op in ops {
        let only = Some(op.process).filter(|&it| history.process(it) != Process::Unknown);
        // After the start, a `seq` of 0 stands for an unknown invocation.
        for at in moments(op).filter(|at| at.seq > 0 || Some(at.time) == start) {
            let first = at.seq;
            let tie = ties.entry(at.time).or_insert(Tie { first, only });
            tie.first = tie.first.min(first);
            tie.only = tie.only.filter(|_| tie.only == only);
        }
    }
    let drains = drains_after_own_completion(ops);
    let backdated = ops.iter().enumerate().filter_map(|(at, op)| {
        let Moment { seq, time } = op.invoked;
        let tie = ties.get(&time).filter(|tie| tie.only.is_none())?;
        let drain = drains.get(&(op.process, time)).copied();
        let first = drain.filter(|&drain| drain <= seq).unwrap_or(tie.first);
        (first < seq).then_some((at, first))
    });
    backdated.collect()
}

fn is_timed(at: &Moment) -> bool {
    at.time >= 0 && *at != Moment::NEVER
}

/// By client and time, the invocation of a `drain` that follows a completion by the same client at
/// the same time. It must stay there, or it would enclose that operation.
fn drains_after_own_completion(ops: &[Op]) -> FxHashMap<(ProcessId, i64), u32> {
    let drains = ops.iter().filter(|op| op.function == Function::Drain);
    let drains: FxHashMap<_, _> = drains
        .map(|op| ((op.process, op.invoked.time), op.invoked.seq))
        .collect();
    let after = ops.iter().filter_map(|op| {
        let of = (op.process, op.completed.time);
        let drain = *drains.get(&of)?;
        (op.completed.seq < drain).then_some((of, drain))
    });
    after.collect()
}

pub(super) fn sent_by(history: &History, op: &Op) -> impl Iterator<Item = (KeyId, Value)> {
    messages(history, op, [RunKind::Send, RunKind::Append])
}

pub(super) fn read_by(history: &History, op: &Op) -> impl Iterator<Item = (KeyId, Value)> {
    messages(history, op, [RunKind::Poll, RunKind::Read])
}

fn messages(
    history: &History,
    op: &Op,
    kinds: [RunKind; 2],
) -> impl Iterator<Item = (KeyId, Value)> {
    let runs = history.runs(op).iter();
    let runs = runs.filter(move |run| kinds.contains(&run.kind));
    runs.flat_map(|run| history.records(run).iter().map(|it| (run.key, it.value)))
}
