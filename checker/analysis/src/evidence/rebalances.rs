//! The events that may have moved a consumer's position: assignments, rollbacks and subscriptions.
//!
//! A client is known to record its rebalances for a key once an operation of its process lists the
//! key in its rebalance log. The log has an entry for every assignment and revocation, including
//! the first. A consumer with a manual assignment is never rebalanced.

use checker_history::{Detail, Function, History, KeyId, Op, OpId, Outcome, ProcessId, RunKind};
use rustc_hash::{FxHashMap, FxHashSet};

use super::jumps::Jump;

/// Parts of the errors that say that a member has lost its partitions, or is about to. They are in
/// lower case and have no separators, so that they match both codes and the names of exceptions.
const REBALANCE_ERRORS: [&str; 8] = [
    "rebalance",
    "illegalgeneration",
    "unknownmember",
    "memberepoch",
    "fencedinstance",
    "maxpollexceeded",
    "assignmentlost",
    "commitfailed",
];

/// Why a consumer's position may have moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// It was assigned a key that it did not own, so before the operation's records.
    Assignment,
    /// It was assigned a key again, so before, among or after the operation's records.
    Reassignment,
    /// It subscribed, rolled back a transaction, or got an error that reports a rebalance.
    Rewind,
    /// An indeterminate operation may have consumed records that the history does not show.
    UnknownPoll,
    /// It assigned itself the key, and may have chosen any position.
    ManualAssignment,
}

/// One event that may have moved a consumer's position.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Move {
    /// It is unique in the history, because one operation may have several assignments.
    pub number: usize,
    pub op: OpId,
    pub cause: Cause,
}

/// What one process has logged about one key.
#[derive(Default)]
struct KeyLog {
    /// The first operation with an entry.
    first: Option<OpId>,
    assignments: Vec<Move>,
    revocations: Vec<Move>,
    /// `None` until the process logs the key or polls its records.
    may_own: Option<bool>,
}

/// The events of one process that concern all its keys.
#[derive(Default)]
struct Consumer {
    /// Each assign or subscribe, and whether it was a manual assignment.
    attachments: Vec<(OpId, bool)>,
    moves: Vec<Move>,
}

impl Consumer {
    fn attachment_before(&self, op: OpId) -> Option<(OpId, bool)> {
        let earlier = (self.attachments).partition_point(|&(attached, _)| attached < op);
        self.attachments[..earlier].last().copied()
    }
}

/// The events that may have moved positions. Each list is in order of completion.
#[derive(Default)]
pub(crate) struct Rebalances {
    logs: FxHashMap<(ProcessId, KeyId), KeyLog>,
    consumers: FxHashMap<ProcessId, Consumer>,
    /// The processes that ever sought to the beginning. Any rebalance may take them there again.
    seekers: FxHashSet<ProcessId>,
    move_count: usize,
}

impl Rebalances {
    /// Collects the events. Costs almost nothing if no consumer subscribed.
    pub fn collect(history: &History) -> Rebalances {
        let mut all = Rebalances::default();
        let subscribes = |op: &Op| op.function == Function::Subscribe;
        let mut details = history.details.iter();
        if details.all(|detail| detail.rebalanced.is_empty())
            && !history.ops().iter().any(subscribes)
        {
            return all;
        }
        for (id, op) in history.iter() {
            all.note(history, id, op);
        }
        all
    }

    fn note(&mut self, history: &History, id: OpId, op: &Op) {
        let detail = history.detail(op);
        if let Some(cause) = cause_of(history, op) {
            let moved = self.new_move(id, cause);
            let consumer = self.consumers.entry(op.process).or_default();
            consumer.moves.push(moved);
            if matches!(op.function, Function::Assign | Function::Subscribe) {
                let is_manual = op.function == Function::Assign;
                consumer.attachments.push((id, is_manual));
            }
        }
        if let Some(detail) = detail {
            self.note_assignments(id, op.process, detail);
            if detail.seek_to_beginning {
                self.seekers.insert(op.process);
            }
        }
        for run in history.runs_of(op, RunKind::Poll).filter(|run| run.len > 0) {
            self.logs.entry((op.process, run.key)).or_default().may_own = Some(true);
        }
        if let Some(detail) = detail {
            self.note_revocations(id, op.process, detail);
        }
    }

    fn note_assignments(&mut self, id: OpId, process: ProcessId, detail: &Detail) {
        for &key in &detail.assigned {
            let attachment = self.attachment_before(process, id);
            let log = self.logs.entry((process, key)).or_default();
            // Without a recorded subscription, the history may begin after the first assignment.
            let cause = match log.may_own.replace(true).unwrap_or(attachment.is_none()) {
                true => Cause::Reassignment,
                false => Cause::Assignment,
            };
            let moved = self.new_move(id, cause);
            let log = self.logs.entry((process, key)).or_default();
            log.first.get_or_insert(id);
            log.assignments.push(moved);
        }
    }

    fn note_revocations(&mut self, id: OpId, process: ProcessId, detail: &Detail) {
        for &key in &detail.rebalanced {
            let moved = self.new_move(id, Cause::Reassignment);
            let log = self.logs.entry((process, key)).or_default();
            // The order of one operation's entries is not kept, so an assignment may be the last.
            if log.assignments.last().is_none_or(|last| last.op != id) {
                log.first.get_or_insert(id);
                log.revocations.push(moved);
                log.may_own = Some(false);
            }
        }
    }

    fn new_move(&mut self, op: OpId, cause: Cause) -> Move {
        self.move_count += 1;
        let number = self.move_count;
        Move { number, op, cause }
    }

    /// The last assign or subscribe of a process before an operation, and whether it was manual.
    pub(crate) fn attachment_before(&self, process: ProcessId, op: OpId) -> Option<(OpId, bool)> {
        self.consumers.get(&process)?.attachment_before(op)
    }

    fn is_manual(&self, process: ProcessId, op: OpId) -> bool {
        (self.attachment_before(process, op)).is_some_and(|(_, is_manual)| is_manual)
    }

    /// Whether a process assigned itself keys, and never subscribed.
    pub(crate) fn is_always_manual(&self, process: ProcessId) -> bool {
        self.consumers.get(&process).is_some_and(|consumer| {
            let attachments = &consumer.attachments;
            !attachments.is_empty() && attachments.iter().all(|&(_, is_manual)| is_manual)
        })
    }

    /// Whether a process ever sought to the beginning.
    pub fn seeks(&self, process: ProcessId) -> bool {
        self.seekers.contains(&process)
    }

    /// Whether the history would show a rebalance between the two records of a jump.
    pub(crate) fn are_recorded(&self, process: ProcessId, jump: &Jump) -> bool {
        let log = self.logs.get(&(process, jump.key));
        let first = log.and_then(|log| log.first);
        first.is_some_and(|first| first <= jump.to_op) || self.is_manual(process, jump.from_op)
    }

    /// The assignments that may lie between the two records of a jump.
    pub fn assignments(&self, process: ProcessId, jump: &Jump) -> impl Iterator<Item = &Move> {
        // A revocation moves nothing by itself, but some clients record nothing else.
        let logged = match self.logs.get(&(process, jump.key)) {
            Some(log) if log.assignments.is_empty() => log.revocations.as_slice(),
            Some(log) => log.assignments.as_slice(),
            None => &[],
        };
        let first = logged.partition_point(|moved| moved.op < jump.from_op);
        let end = logged.partition_point(|moved| moved.op <= jump.to_op);
        let from_op = jump.from_op;
        logged[first..end].iter().filter(move |moved| {
            let precedes_both = moved.cause == Cause::Assignment && moved.op == from_op;
            !precedes_both && !self.is_manual(process, moved.op)
        })
    }

    /// The other events between the two operations of a jump.
    pub(crate) fn other_moves(&self, process: ProcessId, jump: &Jump) -> &[Move] {
        let Some(consumer) = self.consumers.get(&process) else {
            return &[];
        };
        let first = (consumer.moves).partition_point(|moved| moved.op <= jump.from_op);
        let later = &consumer.moves[first..];
        &later[..later.partition_point(|moved| moved.op < jump.to_op)]
    }
}

/// How an operation may have moved its consumer on every key.
fn cause_of(history: &History, op: &Op) -> Option<Cause> {
    let has_polled = || history.runs_of(op, RunKind::Poll).any(|run| run.len > 0);
    match (op.function, op.outcome) {
        (Function::Assign, _) => Some(Cause::ManualAssignment),
        (Function::Subscribe, _) => Some(Cause::Rewind),
        (_, Outcome::Ok) => None,
        (Function::Poll | Function::Txn, Outcome::Info | Outcome::Open) if !has_polled() => {
            Some(Cause::UnknownPoll)
        }
        (Function::Poll, _) if has_polled() || reports_rebalance(history, op) => {
            Some(Cause::Rewind)
        }
        (Function::Txn, _) => Some(Cause::Rewind),
        (Function::Send, _) if op.transactional => Some(Cause::Rewind),
        _ => None,
    }
}

fn reports_rebalance(history: &History, op: &Op) -> bool {
    let Some(error) = history.error(op) else {
        return false;
    };
    let mut name = error.get("code").unwrap_or(error).to_string();
    name.retain(|character| character.is_ascii_alphabetic());
    name.make_ascii_lowercase();
    REBALANCE_ERRORS.iter().any(|part| name.contains(part))
}
