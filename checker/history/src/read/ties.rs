//! Events with equal times, in a history whose file order does not tell which came first.
//!
//! A clock that ticks once a millisecond gives many such events. No total order of them is safe:
//! if two clients each complete one operation and invoke the next, any order puts one completion
//! before the other client's invocation. So the invocations are backdated instead, which only
//! removes real-time order.

use rustc_hash::FxHashMap;

use crate::{History, KeyId, Moment, Op, Process, ProcessId, RunKind, Value};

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
    let mut ties: FxHashMap<i64, Tie> = FxHashMap::default();
    for op in history.ops() {
        let only = Some(op.process).filter(|&it| history.process(it) != Process::Unknown);
        // A `seq` of 0 stands for an unknown invocation.
        let is_known = |at: &Moment| at.seq > 0 && at.time >= 0 && *at != Moment::NEVER;
        for at in [op.invoked, op.completed].into_iter().filter(is_known) {
            let first = at.seq;
            let tie = ties.entry(at.time).or_insert(Tie { first, only });
            tie.first = tie.first.min(first);
            tie.only = tie.only.filter(|_| tie.only == only);
        }
    }
    let ops = history.ops().iter().enumerate();
    let backdated = ops.filter_map(|(at, op)| {
        let invoked = op.invoked;
        let tie = ties.get(&{ invoked.time })?;
        (tie.only.is_none() && tie.first < invoked.seq).then_some((at, tie.first))
    });
    backdated.collect()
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
