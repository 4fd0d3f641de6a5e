//! Assembles events into a [`History`]: takes batches in order, pairs completions with invocations,
//! and fills the arenas.
//!
//! Pairing is by process and function, so that a `drain` can stay open around its polls. An
//! invocation's micro-ops are kept only while it is open, because the completion repeats them. An
//! imported completion without a value inherits its invocation's.

mod pending;
mod renumber;
mod tables;

use std::mem;

use checker_base::CheckError;
use rustc_hash::{FxHashMap, FxHashSet};

use self::pending::{Pending, inherit, push_open, sorted};
use self::renumber::Renumbering;
use crate::batch::{Batch, CLOCK_JITTER, Event, EventType, Head, NO_ERROR, Payload};
use crate::select::{Selection, keeps_operation};
use crate::{
    Detail, Function, History, KeyId, Moment, NO_DETAIL, Op, Outcome, Process, ProcessId, Record,
    Run, RunKind, Totals, Value,
};

/// The size of the cache of process ids.
const RECENT_PROCESSES: usize = 256;

/// A tenth of a second, or 28 hours if the times are in milliseconds.
const TOO_SHORT_FOR_NANOSECONDS: i64 = 100_000_000;

/// A history under construction.
#[derive(Default)]
pub struct Builder {
    pub history: History,
    process_ids: FxHashMap<Process, ProcessId>,
    /// A cache of recently active processes, indexed by their low bits.
    recent_processes: Vec<Option<(Process, ProcessId)>>,
    pending: FxHashMap<(ProcessId, Function), Pending>,
    /// Invocations replaced by a second one of the same process and function.
    abandoned: FxHashMap<(ProcessId, Function), Vec<Pending>>,
    /// The oldest of several indistinguishable invocations: see [`Builder::backdate_to_oldest`].
    oldest: FxHashMap<(ProcessId, Function), Moment>,
    last_index: Option<i64>,
    /// An event's index was not above the one before.
    disordered: bool,
    /// The lowest and the highest time so far, and the most by which a time went back.
    span: Option<(i64, i64)>,
    step_back: i64,
    /// An event has no index.
    unnumbered: bool,
    spare: Vec<Pending>,
    /// Details that hold nothing but an error, by its text.
    errors: FxHashMap<String, u32>,
    /// Which keys are kept.
    pub selection: Selection,
}

/// One event's part of a batch's arenas.
struct Slice<'b> {
    runs: &'b [Run],
    records: &'b [Record],
    /// Where its records begin in the batch.
    base: u32,
    /// One of its polls does not record its result.
    untold: bool,
}

impl Builder {
    /// Refuses a batch that might overflow the arenas' numbering.
    ///
    /// # Errors
    /// [`CheckError::TooLarge`], at that line of that file.
    pub fn require_room(&self, batch: &Batch, file: &str, line: u64) -> Result<(), CheckError> {
        const LIMIT: usize = u32::MAX as usize - 1;
        let history = &self.history;
        let has_room = history.events as usize + batch.events.len() < LIMIT
            && history.runs.len() + batch.runs.len() < LIMIT
            && history.records.stored() + batch.records.len() < LIMIT;
        if has_room {
            return Ok(());
        }
        Err(CheckError::TooLarge {
            file: file.to_owned(),
            line,
            what: "events, micro-ops or records",
            limit: u64::from(u32::MAX),
        })
    }

    /// Takes the next events; leaves the batch empty.
    pub fn absorb(&mut self, batch: &mut Batch) {
        if let Some((lowest, highest)) = batch.times.span {
            let (first, last) = self.span.unwrap_or((lowest, lowest));
            let step_back = batch.times.step_back.max(last.saturating_sub(lowest));
            self.step_back = self.step_back.max(step_back);
            self.span = Some((first.min(lowest), last.max(highest)));
        }
        self.unnumbered |= batch.times.unnumbered;
        let renumbering = self.renumber(batch);
        for run in &mut batch.runs {
            renumbering.key(&mut run.key);
        }
        if !renumbering.values.is_empty() {
            let records = batch.records.iter_mut();
            records.for_each(|record| renumbering.value(&mut record.value));
        }
        for (name, count) in mem::take(&mut batch.unknown) {
            *self.history.unknown_functions.entry(name).or_insert(0) += count;
        }
        if let Some(name) = batch.unknown_with_messages.take() {
            self.history.unknown_with_messages.get_or_insert(name);
        }
        let (mut runs, mut records) = (0, 0);
        let mut events = mem::take(&mut batch.events);
        for event in events.drain(..) {
            let (runs_end, records_end) = (event.ends.0 as usize, event.ends.1 as usize);
            let slice = Slice {
                runs: &batch.runs[runs..runs_end],
                records: &batch.records[records..records_end],
                base: records as u32,
                untold: event.untold,
            };
            (runs, records) = (runs_end, records_end);
            self.event(event, &slice, &renumbering);
        }
        batch.events = events;
        batch.clear();
        self.selection.fit(&mut self.history);
    }

    fn process_id(&mut self, process: Process) -> ProcessId {
        let slot = match process {
            Process::Client(number) => number as usize % RECENT_PROCESSES,
            Process::Nemesis | Process::Sampler | Process::Unknown => RECENT_PROCESSES,
        };
        // There may be a million processes, but few are active at a time.
        if let Some(&Some((known, id))) = self.recent_processes.get(slot)
            && known == process
        {
            return id;
        }
        let processes = &mut self.history.processes;
        let id = *self.process_ids.entry(process).or_insert_with(|| {
            processes.push(process);
            ProcessId(processes.len() as u32 - 1)
        });
        self.recent_processes.resize(RECENT_PROCESSES + 1, None);
        self.recent_processes[slot] = Some((process, id));
        id
    }

    fn note_index(&mut self, index: i64) -> i64 {
        self.disordered |= self.last_index.is_some_and(|last| index <= last);
        self.last_index = Some(index);
        index
    }

    /// Stores an invocation as pending, or turns a completion into an operation.
    fn event(&mut self, event: Event, slice: &Slice, renumbering: &Renumbering) {
        let Event {
            head, has_value, ..
        } = event;
        let seq = self.history.events;
        self.history.events += 1;
        let index = self.note_index(head.index.unwrap_or(i64::from(seq)));
        let at = Moment {
            seq,
            time: head.time.unwrap_or(-1),
        };
        let process = self.process_id(head.process);
        self.count(&head);
        let error = match event.error {
            NO_ERROR => NO_DETAIL,
            error => renumbering.errors[error as usize],
        };
        let (mut payload, mut detail) = match event.extra {
            Some(extra) => (extra.payload, extra.detail),
            None if has_value => (Payload::Data, None),
            None => (Payload::None, None),
        };
        renumbering.payload(&mut payload);
        if let Some(detail) = &mut detail {
            renumbering.detail(detail);
        }
        let is_named = detail.as_ref().is_some_and(|of| of.function_name.is_some());
        if head.function == Function::Other && !is_named {
            return;
        }
        self.history.has_observations |= head.function.keeps_value();
        if head.kind == EventType::Invoke {
            if head.function == Function::Nemesis {
                self.nemesis_invoked(at, payload);
            } else {
                let detail = detail.or_else(|| self.detail_of(error));
                self.add_pending((process, head.function), index, at, detail, slice);
            }
            return;
        }
        let mut pending = self.take_pending((process, head.function), slice);
        let invoked_with = pending.as_mut().and_then(|pending| pending.detail.take());
        if detail.is_some() || invoked_with.is_some() {
            detail = Some(inherit(
                detail.or_else(|| self.detail_of(error)),
                invoked_with,
            ));
        }
        self.history.uninvoked += usize::from(pending.is_none() && head.function.is_data());
        let runs = self.history.runs.len() as u32;
        let (kept, untold) = match pending.as_ref().filter(|_| !has_value) {
            Some(pending) => (self.keep(head.function, &pending.slice()), pending.untold),
            None => (self.keep(head.function, slice), slice.untold),
        };
        let untold =
            head.kind == EventType::Ok && (untold || !has_value && head.function == Function::Poll);
        self.history.untold += u32::from(untold);
        if !kept {
            self.recycle(pending);
            return;
        }
        // Without an invocation the start is unknown, so no operation can precede it.
        let unknown = Moment { seq: 0, ..at };
        let invoked = pending.as_ref().map_or(unknown, |p| p.invoked);
        let op = Op {
            index,
            invoked,
            completed: at,
            process,
            outcome: outcome(head.kind),
            function: head.function,
            transactional: in_transaction(&self.history, head.function, detail.as_deref()),
            untold,
            runs: (runs, self.history.runs.len() as u32 - runs),
            detail: error,
        };
        self.recycle(pending);
        self.select(&mut payload, detail.as_deref_mut());
        self.push_op(op, payload, detail);
    }

    /// Counts a client's event. Events of the sampler and the nemesis are not counted.
    fn count(&mut self, head: &Head) {
        if matches!(head.process, Process::Nemesis | Process::Sampler) {
            return;
        }
        let totals: &mut Totals = &mut self.history.totals;
        match head.kind {
            EventType::Invoke => totals.invoke += 1,
            EventType::Ok => totals.ok += 1,
            EventType::Fail => totals.fail += 1,
            EventType::Info => totals.info += 1,
        }
    }

    /// Stores micro-ops in the arenas. Returns `false` if they all belong to keys that are not
    /// kept.
    fn keep(&mut self, function: Function, slice: &Slice) -> bool {
        for run in slice.runs {
            self.selection.weights[run.key.at()] += u64::from(run.len);
        }
        if self.selection.whole() {
            keep(&mut self.history, slice, |_| true);
            return true;
        }
        let before = self.history.runs.len();
        keep(&mut self.history, slice, |key| self.selection.keeps(key));
        let kept = self.history.runs.len() - before;
        keeps_operation(&self.history, function, slice.runs.len(), kept)
    }

    fn detail_of(&self, id: u32) -> Option<Box<Detail>> {
        (id != NO_DETAIL).then(|| Box::new(self.history.details[id as usize].clone()))
    }

    /// Finishes the history. Pending invocations become operations without a completion.
    pub fn finish(self) -> History {
        self.finish_part().0
    }

    /// Like [`Builder::finish`], but also returns the selection of keys.
    pub(crate) fn finish_part(self) -> (History, Selection) {
        let mut history = self.history;
        for open in sorted(&self.pending, &self.abandoned) {
            push_open(&mut history, open, |key| self.selection.keeps(key));
        }
        let duration = self
            .span
            .map_or(0, |(first, last)| last.saturating_sub(first));
        // In a coarser unit than nanoseconds, a long step back has the size of clock jitter.
        let jitter = match duration < TOO_SHORT_FOR_NANOSECONDS {
            true => 1,
            false => CLOCK_JITTER.min(duration / 1_000 + 1),
        };
        history.jumps_back = self.step_back >= jitter;
        history.misnumbered = self.disordered;
        history.step_back = self.step_back;
        history.indexed = !self.disordered && !self.unnumbered;
        if self.disordered {
            number_by_position(&mut history);
        }
        history.partial = !self.selection.whole();
        history.upgrade();
        (history, self.selection)
    }

    /// The history as it would be if it ended here.
    pub fn so_far(&self) -> History {
        let mut history = self.history.clone();
        for open in sorted(&self.pending, &self.abandoned) {
            push_open(&mut history, open, |key| self.selection.keeps(key));
        }
        history.upgrade();
        history
    }

    /// The messages sent by operations that have not completed.
    pub fn in_flight(&self) -> FxHashSet<(KeyId, Value)> {
        let mut messages = FxHashSet::default();
        for (_, _, pending) in sorted(&self.pending, &self.abandoned) {
            for run in pending.runs.iter().filter(|run| run.kind == RunKind::Send) {
                let start = (run.start - pending.base) as usize;
                let records = &pending.records[start..start + run.len as usize];
                messages.extend(records.iter().map(|record| (run.key, record.value)));
            }
        }
        messages
    }

    /// Drops all completed operations, keeping names and pending invocations.
    pub fn forget_operations(&mut self) {
        self.errors.clear();
        let history = &mut self.history;
        history.ops.clear();
        history.runs.clear();
        history.records.clear();
        history.details.clear();
        history.samples.clear();
        history.drains.clear();
        history.audits.clear();
        history.nemesis.clear();
        history.group_offsets.clear();
    }
}

fn outcome(completion: EventType) -> Outcome {
    match completion {
        EventType::Ok => Outcome::Ok,
        EventType::Fail => Outcome::Fail,
        EventType::Info | EventType::Invoke => Outcome::Info,
    }
}

/// Operations are identified by their index. If indices are not unique (in two concatenated
/// histories, for example), the event's position replaces them.
fn number_by_position(history: &mut History) {
    let mut indices: Vec<i64> = history.ops.iter().map(|op| op.index).collect();
    indices.sort_unstable();
    history.renumbered = indices.windows(2).any(|pair| pair[0] == pair[1]);
    if history.renumbered {
        for op in &mut history.ops {
            let at = match op.outcome {
                Outcome::Open => op.invoked,
                Outcome::Ok | Outcome::Fail | Outcome::Info => op.completed,
            };
            op.index = i64::from(at.seq);
        }
    }
}

/// Whether an operation's sends are atomic. If everything runs in transactions (Jepsen's `--txn`),
/// operations that only send are still called `send`.
fn in_transaction(history: &History, function: Function, detail: Option<&Detail>) -> bool {
    let named = || detail.is_some_and(|detail| detail.transactional_id.is_some());
    function == Function::Txn
        || (function == Function::Send && (history.in_transactions || named()))
}

/// Stores micro-ops in the arenas.
fn keep(history: &mut History, slice: &Slice, keeps: impl Fn(KeyId) -> bool) {
    let History { runs, records, .. } = history;
    for run in slice.runs.iter().filter(|run| keeps(run.key)) {
        let from = (run.start - slice.base) as usize;
        let mut kept = *run;
        kept.start = records.store(run, &slice.records[from..from + run.len as usize]);
        runs.push(kept);
    }
}
