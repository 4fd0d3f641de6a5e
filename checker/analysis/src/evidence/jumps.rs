//! Consecutive reads and sends, and their distance in the log.
//!
//! One scan of the history serves the four poll analyses and the three send analyses. Nearly every
//! step goes to the next index, so only the other steps are kept. If either index is unknown, the
//! step counts as one.
//!
//! Across operations, the scan compares, per process and key, the last value of the last ok
//! operation that read the key with the first value of the next operation of any type that reads
//! it. An operation that did not complete ok is checked but does not advance the position (an
//! aborted transaction rewinds). An ok or info assign or subscribe keeps only the keys that it
//! names. An operation that does not record what it polled yields no step, and resets its process's
//! state.
//!
//! The checker's own dialect adds these rules:
//! * `seek-to-beginning?`, a crash and the start of a full read also reset positions.
//! * The process must be known.
//! * A poll is checked even if its key was rebalanced during the operation.
//! * Messages that were sent twice are ambiguous, and yield no step.
//! * An acknowledged send is remembered across an assign, a subscribe or a full read.

use checker_base::marks::Marks;
use checker_history::{
    Acks, Function, KeyId, Op, OpId, Outcome, Process, ProcessId, Record, Run, RunKind, Value,
};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::facts::{Dialect, Facts, NONE};

/// Longer lists of skipped messages are truncated.
pub const SKIPPED_MAX: usize = 256;

/// Two consecutive records of one key that are not adjacent in its log.
#[derive(Clone, Copy, Debug)]
pub struct Jump {
    /// Their key.
    pub key: KeyId,
    /// The earlier operation.
    pub from_op: OpId,
    /// The later one; the same for steps within an operation.
    pub to_op: OpId,
    /// The earlier record and its index.
    pub from: (Record, u32),
    /// The later record and its index.
    pub to: (Record, u32),
}

impl Jump {
    /// The difference of their indices: 1 for adjacent records.
    pub fn delta(&self) -> i64 {
        i64::from(self.to.1) - i64::from(self.from.1)
    }

    /// Whether control records or gaps may have replaced lost messages in its log.
    pub fn may_pass_losses(&self, facts: &Facts) -> bool {
        let may_lose = facts.acks != Acks::All || facts.excuses_aborts;
        let may_be_replaced = || {
            facts.acks == Acks::Nobody
                || facts.in_transactions(self.key)
                || facts.has_gaps(self.key)
        };
        facts.dialect == Dialect::Own && may_lose && may_be_replaced()
    }

    /// The skipped messages, in order; at most [`SKIPPED_MAX`] of them (`delta` counts all).
    pub fn skipped<'f>(&self, facts: &'f Facts) -> impl Iterator<Item = Value> + use<'f> {
        let key = facts.key(self.key);
        (self.from.1 + 1..self.to.1)
            .take(SKIPPED_MAX)
            .map(|index| key.at_index(index).value)
    }
}

/// Every step that does not go to the next index.
#[derive(Debug, Default)]
pub struct Jumps {
    /// Between polled records of one operation.
    pub within_polls: Vec<Jump>,
    /// Between polled records of one process's consecutive operations.
    pub across_polls: Vec<Jump>,
    /// Between sends of one operation.
    pub within_sends: Vec<Jump>,
    /// Between sends of one process's consecutive operations, if they do not go forward.
    pub across_sends: Vec<Jump>,
}

/// A record that a later one is compared with.
#[derive(Clone, Copy)]
struct Cursor {
    op: OpId,
    record: Record,
    index: Option<u32>,
    /// The record's position in storage.
    at: u32,
}

/// The last record that a process read of one key.
struct Polled {
    key: KeyId,
    last: Cursor,
    /// Only `op` and `at` of `last` are current; the rest must be looked up.
    moved: bool,
}

impl Polled {
    /// Refers to the record stored at position `at`.
    fn at(key: KeyId, op: OpId, at: u32) -> Polled {
        let record = Record {
            offset: Record::NO_OFFSET,
            value: Value::NULL,
        };
        let last = Cursor {
            op,
            record,
            index: None,
            at,
        };
        Polled {
            key,
            last,
            moved: true,
        }
    }

    fn move_to(&mut self, op: OpId, at: u32) {
        (self.last.op, self.last.at) = (op, at);
        self.moved = true;
    }

    /// The last record that was read, looked up if need be.
    fn place(&mut self, facts: &Facts) -> &mut Cursor {
        if std::mem::take(&mut self.moved) {
            let (records, numbers) = facts.read_of(self.key);
            let (record, number) = (
                records[self.last.at as usize],
                numbers[self.last.at as usize],
            );
            self.last.record = record;
            self.last.index = facts.index_of(self.key, record, number);
        }
        &mut self.last
    }
}

/// First and last record of one key within one operation.
#[derive(Clone, Copy)]
struct Ends {
    key: KeyId,
    first: Cursor,
    last: Cursor,
}

/// One process's last poll and last send for each key.
#[derive(Default)]
struct Last {
    polled: Vec<Polled>,
    sent: Vec<(KeyId, Cursor)>,
}

struct Walk<'f, 'h> {
    facts: &'f Facts<'h>,
    steps: Jumps,
    by_process: FxHashMap<ProcessId, Last>,
    polled: Vec<Ends>,
    sent: Vec<Ends>,
    empty: Vec<KeyId>,
    /// By key, marks each stored polled record that directly follows the previously stored one in
    /// the log. Empty in the Jepsen dialect.
    follows: Vec<Marks>,
    /// The keys that an operation reads, each with its index in the process's `polled` list.
    contiguous: Vec<(KeyId, Option<usize>)>,
}

impl Jumps {
    /// Scans the history.
    pub fn walk(facts: &Facts) -> Jumps {
        let own = facts.dialect == Dialect::Own;
        let follows = facts.keys.iter().map(|key| follows(facts, key.key));
        let mut walk = Walk {
            facts,
            steps: Jumps::default(),
            by_process: FxHashMap::default(),
            polled: Vec::new(),
            sent: Vec::new(),
            empty: Vec::new(),
            follows: if own { follows.collect() } else { Vec::new() },
            contiguous: Vec::new(),
        };
        let last = facts.history.last_ops();
        let mut full_reads = full_read_starts(facts).into_iter().peekable();
        for (id, op) in facts.history.iter() {
            while let Some((_, process)) =
                full_reads.next_if(|&(at, _)| own && at < op.completed.seq)
            {
                if let Some(last) = walk.by_process.get_mut(&process) {
                    last.polled.clear();
                    last.sent.retain(|(_, sent)| outlasts_reading(facts, sent));
                }
            }
            match op.function {
                Function::Crash if own => _ = walk.by_process.remove(&op.process),
                Function::Assign | Function::Subscribe => walk.assigned(op),
                // The consumer's position is now unknown.
                _ if op.untold => _ = walk.by_process.remove(&op.process),
                Function::Send | Function::Poll | Function::Txn => walk.data(id, op),
                _ => {}
            }
            if last[op.process.at()] == id {
                walk.by_process.remove(&op.process);
            }
        }
        if own {
            walk.steps.drop_ambiguous(facts);
        }
        walk.steps
    }

    fn drop_ambiguous(&mut self, facts: &Facts) {
        let all = [
            &mut self.within_polls,
            &mut self.across_polls,
            &mut self.within_sends,
            &mut self.across_sends,
        ];
        if all.iter().all(|steps| steps.is_empty()) {
            return;
        }
        let messages = facts.keys.iter().flat_map(|key| {
            let repeated = key.messages.iter().filter(|message| message.sends > 1);
            repeated.map(|message| (key.key, message.value))
        });
        let repeated: FxHashSet<(KeyId, Value)> = messages.collect();
        for steps in all {
            steps.retain(|step| {
                let ends = [step.from.0.value, step.to.0.value];
                !ends
                    .iter()
                    .any(|&value| repeated.contains(&(step.key, value)))
            });
        }
    }
}

/// The invocation and process of each full read. A full read starts from the beginning.
fn full_read_starts(facts: &Facts) -> Vec<(u32, ProcessId)> {
    let drains = facts
        .history
        .iter()
        .filter(|(_, op)| op.function == Function::Drain);
    let mut begun: Vec<_> = drains.map(|(_, op)| (op.invoked.seq, op.process)).collect();
    begun.sort_unstable();
    begun
}

/// Whether later sends must follow this one in the log, whatever its process reads next. An
/// unacknowledged send may arrive late; jepsen.tests.kafka forgets all sends.
fn outlasts_reading(facts: &Facts, sent: &Cursor) -> bool {
    facts.dialect == Dialect::Own && facts.history.op(sent.op).outcome == Outcome::Ok
}

impl Walk<'_, '_> {
    fn assigned(&mut self, op: &Op) {
        if !matches!(op.outcome, Outcome::Ok | Outcome::Info) {
            return;
        }
        let Some(last) = self.by_process.get_mut(&op.process) else {
            return;
        };
        let history = self.facts.history;
        let named = history.runs(op);
        let seek = self.facts.dialect == Dialect::Own
            && history
                .detail(op)
                .is_some_and(|detail| detail.seek_to_beginning);
        let keeps = |key: KeyId| named.iter().any(|run| run.key == key);
        last.polled.retain(|polled| keeps(polled.key) && !seek);
        last.sent
            .retain(|(key, sent)| keeps(*key) || outlasts_reading(self.facts, sent));
    }

    fn data(&mut self, id: OpId, op: &Op) {
        if self.polls_contiguously(id, op) {
            return;
        }
        self.within(id, op);
        let unknown = self.facts.history.process(op.process) == Process::Unknown;
        if unknown && self.facts.dialect == Dialect::Own {
            return;
        }
        if !self.polled.is_empty() {
            self.across_polls(op);
        }
        if !self.empty.is_empty() {
            self.polled_nothing(id, op);
        }
        if !self.sent.is_empty() && matches!(op.outcome, Outcome::Ok | Outcome::Info) {
            self.across_sends(op);
        }
    }

    /// The fast path: whether the operation only polls, and continues each key from its process's
    /// position (if any) without a gap. Most operations do and yield no step, so their records need
    /// not be examined one by one.
    fn polls_contiguously(&mut self, id: OpId, op: &Op) -> bool {
        let runs = self.facts.history.runs(op);
        let polls = runs.iter().all(|run| run.kind == RunKind::Poll);
        if self.follows.is_empty() || !polls {
            return false;
        }
        if self.facts.history.process(op.process) == Process::Unknown {
            return false;
        }
        let read = runs.iter().filter(|run| run.len > 0);
        let known = &mut self.by_process.entry(op.process).or_default().polled;
        self.contiguous.clear();
        for run in read.clone() {
            let last = known.iter().position(|polled| polled.key == run.key);
            let follows = &self.follows[run.key.at()];
            let contiguous = match last {
                Some(last) => {
                    let next = known[last].last.at + 1;
                    next == run.start && follows.has_all(run.start, run.len)
                }
                None => {
                    let (_, numbers) = self.facts.columns_of(run);
                    numbers[0] != NONE && follows.has_all(run.start + 1, run.len - 1)
                }
            };
            if !contiguous || self.contiguous.iter().any(|&(key, _)| key == run.key) {
                return false;
            }
            self.contiguous.push((run.key, last));
        }
        if op.outcome != Outcome::Ok {
            return true;
        }
        for (run, &(key, last)) in read.zip(&self.contiguous) {
            let at = run.start + run.len - 1;
            match last {
                Some(last) => known[last].move_to(id, at),
                None => known.push(Polled::at(key, id, at)),
            }
        }
        true
    }

    /// Collects the steps within an operation, and its first and last record for each key.
    fn within(&mut self, id: OpId, op: &Op) {
        self.polled.clear();
        self.sent.clear();
        self.empty.clear();
        let history = self.facts.history;
        let detail = history.detail(op);
        for run in history.runs(op) {
            let (ends, steps, judged) = match run.kind {
                RunKind::Poll => {
                    if run.len == 0 {
                        self.empty.push(run.key);
                        continue;
                    }
                    let is_exempt = self.facts.dialect == Dialect::Jepsen
                        && detail.is_some_and(|detail| detail.rebalanced.contains(&run.key));
                    (&mut self.polled, &mut self.steps.within_polls, !is_exempt)
                }
                RunKind::Send => (
                    &mut self.sent,
                    &mut self.steps.within_sends,
                    op.outcome != Outcome::Open,
                ),
                RunKind::Assign | RunKind::Append | RunKind::Read | RunKind::ReadUnknown => {
                    continue;
                }
            };
            extend(self.facts, id, run, ends, steps, judged);
        }
    }

    fn across_polls(&mut self, op: &Op) {
        let known = &mut self.by_process.entry(op.process).or_default().polled;
        for ends in &self.polled {
            match known.iter_mut().find(|polled| polled.key == ends.key) {
                Some(polled) => {
                    let place = polled.place(self.facts);
                    self.steps
                        .across_polls
                        .extend(step(ends.key, *place, ends.first));
                    if op.outcome == Outcome::Ok {
                        *place = ends.last;
                    }
                }
                None if op.outcome == Outcome::Ok => known.push(Polled {
                    key: ends.key,
                    last: ends.last,
                    moved: false,
                }),
                None => {}
            }
        }
    }

    /// jepsen.tests.kafka treats the position as unknown after an ok poll that names a key without
    /// records. In the checker's own dialect such a poll changes nothing.
    fn polled_nothing(&mut self, id: OpId, op: &Op) {
        if self.facts.dialect != Dialect::Jepsen || op.outcome != Outcome::Ok {
            return;
        }
        let last = &mut self.by_process.entry(op.process).or_default().polled;
        for &key in &self.empty {
            if !self.polled.iter().any(|ends| ends.key == key)
                && let Some(polled) = last.iter_mut().find(|polled| polled.key == key)
            {
                polled.last.op = id;
                polled.last.index = None;
            }
        }
    }

    fn across_sends(&mut self, op: &Op) {
        let last = &mut self.by_process.entry(op.process).or_default().sent;
        for ends in &self.sent {
            match last.iter_mut().find(|(key, _)| *key == ends.key) {
                Some((_, place)) => {
                    // Other producers interleave, so only a step back matters.
                    let step = step(ends.key, *place, ends.first);
                    let back = step.filter(|step| step.delta() < 1);
                    self.steps.across_sends.extend(back);
                    *place = ends.last;
                }
                None => last.push((ends.key, ends.last)),
            }
        }
    }
}

/// Scans one run's records. Keeps the steps between them if they are checked, and the first and
/// last record of the key in this operation.
fn extend(
    facts: &Facts,
    op: OpId,
    run: &Run,
    ends: &mut Vec<Ends>,
    steps: &mut Vec<Jump>,
    judged: bool,
) {
    // Few keys occur in one operation, so a list is searched faster than a map.
    let mut at = ends.iter().position(|ends| ends.key == run.key);
    let (mut records, mut numbers) = facts.columns_of(run);
    let mut stored = run.start;
    while let (Some(&record), Some(&number)) = (records.first(), numbers.first()) {
        let index = match number {
            NONE => None,
            number => facts.index_of(run.key, record, number),
        };
        let place = Cursor {
            op,
            record,
            index,
            at: stored,
        };
        match at.map(|at| &mut ends[at]) {
            _ if number == NONE => {}
            Some(ends) => {
                if let Some(step) = step(run.key, ends.last, place).filter(|_| judged) {
                    steps.push(step);
                }
                ends.last = place;
            }
            None => {
                at = Some(ends.len());
                ends.push(Ends {
                    key: run.key,
                    first: place,
                    last: place,
                });
            }
        }
        stored += 1;
        (records, numbers) = (&records[1..], &numbers[1..]);
    }
}

/// Marks each of a key's polled records that directly follows, in the log, the record stored before
/// it.
fn follows(facts: &Facts, key: KeyId) -> Marks {
    let (records, numbers) = facts.read_of(key);
    let log = &facts.key(key).log;
    let mut follows = Marks::none(records.len());
    let mut at = 0;
    while at < records.len() {
        let index = facts.index_of(key, records[at], numbers[at]);
        at += 1;
        if let Some(index) = index {
            let count = log.in_a_row(index + 1, &records[at..], &numbers[at..]);
            follows.set_all(at as u32, count as u32);
            at += count;
        }
    }
    follows
}

/// The step between two records, if it is known and does not go to the next index.
fn step(key: KeyId, from: Cursor, to: Cursor) -> Option<Jump> {
    let (from_index, to_index) = (from.index?, to.index?);
    (to_index != from_index.wrapping_add(1)).then_some(Jump {
        key,
        from_op: from.op,
        to_op: to.op,
        from: (from.record, from_index),
        to: (to.record, to_index),
    })
}
