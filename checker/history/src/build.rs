//! Assembles events into a [`History`]: takes batches in order, pairs completions with invocations,
//! and fills the arenas.
//!
//! Pairing is by process and function, so that a `drain` can stay open around its polls. An
//! invocation's micro-ops are kept only while it is open, because the completion repeats them. An
//! imported completion without a value inherits its invocation's.

use std::mem;

use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value as Json;

use crate::batch::{AuditValue, Batch, CLOCK_JITTER, Event, EventType, Head, NO_ERROR, Payload};
use crate::events::{Audit, Detail, Drain, FaultStage, GroupOffsets, NemesisStep, Phase, Sample};
use crate::select::{Selection, keeps_operation, strip};
use crate::{
    Function, History, KeyId, Moment, NO_DETAIL, Op, OpId, Outcome, Process, ProcessId, Record,
    Run, RunKind, Totals, Value,
};

/// The size of the cache of process ids.
const PROCESSES_AT_HAND: usize = 256;

/// An invocation that has not completed.
struct Pending {
    index: i64,
    invoked: Moment,
    /// It has a poll.
    untold: bool,
    runs: Vec<Run>,
    records: Vec<Record>,
    /// The offset that its runs' record positions are relative to.
    base: u32,
    detail: Option<Box<Detail>>,
}

/// A history under construction.
#[derive(Default)]
pub struct Builder {
    pub history: History,
    process_ids: FxHashMap<Process, ProcessId>,
    /// A cache of recently active processes, indexed by their low bits.
    at_hand: Vec<Option<(Process, ProcessId)>>,
    pending: FxHashMap<(ProcessId, Function), Pending>,
    /// Invocations replaced by a second one of the same process and function.
    abandoned: FxHashMap<(ProcessId, Function), Vec<Pending>>,
    /// The oldest of several indistinguishable invocations: see [`Builder::begin_with_the_oldest`].
    oldest: FxHashMap<(ProcessId, Function), Moment>,
    last_index: Option<i64>,
    /// An event's index was not above the one before.
    disordered: bool,
    /// The highest time so far, and whether a time went back by more than the clock jitter.
    latest: Option<i64>,
    went_back: bool,
    /// An event has no index.
    unnumbered: bool,
    spare: Vec<Pending>,
    /// Details that hold nothing but an error, by its text.
    errors: FxHashMap<String, u32>,
    /// Which keys are kept.
    pub selection: Selection,
}

/// Maps a batch's numbers to those of the history.
struct Renumbering {
    keys: Vec<KeyId>,
    values: Vec<Value>,
    /// The detail that holds each error alone.
    errors: Vec<u32>,
}

impl Renumbering {
    fn key(&self, key: &mut KeyId) {
        *key = self.keys[key.at()];
    }

    fn value(&self, value: &mut Value) {
        if let Some(number) = value.interned() {
            *value = self.values[number];
        }
    }

    fn payload(&self, payload: &mut Payload) {
        match payload {
            Payload::Samples(samples) => samples.iter_mut().for_each(|s| self.key(&mut s.key)),
            Payload::Ranges(ranges) => ranges.iter_mut().for_each(|(key, ..)| self.key(key)),
            Payload::Audits(audits) => {
                for audit in audits {
                    self.key(&mut audit.key);
                    let records = audit.records.iter_mut();
                    records.for_each(|record| self.value(&mut record.value));
                }
            }
            Payload::Offsets { offsets, .. } => {
                offsets.iter_mut().for_each(|(key, _)| self.key(key));
            }
            Payload::None
            | Payload::Data
            | Payload::Json(_)
            | Payload::Nemesis { .. }
            | Payload::Phase(_)
            | Payload::Config(_) => {}
        }
    }

    fn detail(&self, detail: &mut Detail) {
        let keys = detail.rebalanced.iter_mut().chain(&mut detail.assigned);
        keys.for_each(|key| self.key(key));
        for (_, offsets) in &mut detail.sent_offsets {
            offsets.iter_mut().for_each(|(key, _)| self.key(key));
        }
    }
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
    /// Whether a batch might overflow the arenas' numbering.
    pub fn has_room_for(&self, batch: &Batch) -> bool {
        const LIMIT: usize = u32::MAX as usize - 1;
        let history = &self.history;
        history.events as usize + batch.events.len() < LIMIT
            && history.runs.len() + batch.runs.len() < LIMIT
            && history.records.stored() + batch.records.len() < LIMIT
    }

    /// Takes the next events; leaves the batch empty.
    pub fn absorb(&mut self, batch: &mut Batch) {
        if let Some((lowest, highest)) = batch.times.span {
            let latest = self.latest.unwrap_or(lowest);
            self.went_back |= batch.times.go_back || lowest <= latest.saturating_sub(CLOCK_JITTER);
            self.latest = Some(latest.max(highest));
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

    fn renumber(&mut self, batch: &mut Batch) -> Renumbering {
        let history = &mut self.history;
        let names = batch.keys.iter().map(|key| batch.keys.name(key));
        let keys = names.map(|name| history.keys.intern(name)).collect();
        self.selection.learn(history);
        let scalars = mem::take(&mut batch.values).into_scalars().into_iter();
        let values = scalars.map(|json| history.values.scalar(json)).collect();
        let errors = mem::take(&mut batch.errors).into_iter();
        let errors = errors.map(|error| {
            *self.errors.entry(error.to_string()).or_insert_with(|| {
                history.details.push(Detail {
                    error: Some(error),
                    ..Detail::default()
                });
                history.details.len() as u32 - 1
            })
        });
        Renumbering {
            keys,
            values,
            errors: errors.collect(),
        }
    }

    fn process_id(&mut self, process: Process) -> ProcessId {
        let slot = match process {
            Process::Client(number) => number as usize % PROCESSES_AT_HAND,
            Process::Nemesis | Process::Sampler | Process::Unknown => PROCESSES_AT_HAND,
        };
        // There may be a million processes, but few are active at a time.
        if let Some(&Some((known, id))) = self.at_hand.get(slot)
            && known == process
        {
            return id;
        }
        let processes = &mut self.history.processes;
        let id = *self.process_ids.entry(process).or_insert_with(|| {
            processes.push(process);
            ProcessId(processes.len() as u32 - 1)
        });
        self.at_hand.resize(PROCESSES_AT_HAND + 1, None);
        self.at_hand[slot] = Some((process, id));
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
        if head.kind == EventType::Invoke {
            if head.function == Function::Nemesis {
                self.asked(at, payload);
            } else if head.function != Function::Other {
                let detail = detail.or_else(|| self.detail_of(error));
                self.set_aside((process, head.function), index, at, detail, slice);
            }
            return;
        }
        if head.function == Function::Other {
            if detail.as_ref().is_none_or(|of| of.function_name.is_none()) {
                return;
            }
            self.history.has_observations = true;
        }
        let mut pending = self.take_pending((process, head.function), slice);
        let told = pending.as_mut().and_then(|pending| pending.detail.take());
        if detail.is_some() || told.is_some() {
            detail = Some(inherit(detail.or_else(|| self.detail_of(error)), told));
        }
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

    /// Takes the invocation that a completion belongs to. Several may be pending, for an unnamed
    /// process or a client that was not sequential. It then picks the one that sent the same
    /// messages (for an unnamed process, the oldest such).
    fn take_pending(&mut self, who: (ProcessId, Function), slice: &Slice) -> Option<Pending> {
        let known = self.history.process(who.0) != Process::Unknown;
        if known && !self.abandoned.contains_key(&who) {
            return self.pending.remove(&who);
        }
        fn sent<'s>(slice: &'s Slice<'s>) -> impl Iterator<Item = (KeyId, Value)> + 's {
            let writes = |run: &&Run| matches!(run.kind, RunKind::Send | RunKind::Append);
            let runs = slice.runs.iter().filter(writes);
            runs.flat_map(|run| {
                let from = (run.start - slice.base) as usize;
                let records = &slice.records[from..from + run.len as usize];
                records.iter().map(|record| (run.key, record.value))
            })
        }
        let alike = |pending: &Pending| sent(&pending.slice()).eq(sent(slice));
        if known && self.pending.get(&who).is_some_and(alike) {
            return self.pending.remove(&who);
        }
        let abandoned = self.abandoned.get_mut(&who);
        let mut taken = abandoned
            .and_then(|all| Some(all.remove(all.iter().position(alike)?)))
            .or_else(|| self.pending.remove(&who))?;
        if !known && sent(slice).next().is_none() {
            self.begin_with_the_oldest(who, &mut taken);
        }
        Some(taken)
    }

    /// Operations of an unnamed process that wrote nothing are indistinguishable: while others are
    /// pending, each may have begun when the oldest did.
    fn begin_with_the_oldest(&mut self, who: (ProcessId, Function), taken: &mut Pending) {
        let oldest = self.oldest.remove(&who);
        if let Some(oldest) = oldest.filter(|oldest| oldest.seq < taken.invoked.seq) {
            taken.invoked = oldest;
        }
        let others = self.abandoned.get(&who).is_some_and(|all| !all.is_empty());
        if others || self.pending.contains_key(&who) {
            self.oldest.insert(who, taken.invoked);
        }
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
        keeps_operation(function, slice.runs.len(), kept)
    }

    fn detail_of(&self, id: u32) -> Option<Box<Detail>> {
        (id != NO_DETAIL).then(|| Box::new(self.history.details[id as usize].clone()))
    }

    fn recycle(&mut self, pending: Option<Pending>) {
        if let Some(pending) = pending.filter(|_| self.spare.len() < 1024) {
            self.spare.push(pending);
        }
    }

    fn set_aside(
        &mut self,
        who: (ProcessId, Function),
        index: i64,
        invoked: Moment,
        detail: Option<Box<Detail>>,
        slice: &Slice,
    ) {
        let mut pending = self.spare.pop().unwrap_or_else(|| Pending {
            index,
            invoked,
            untold: false,
            runs: Vec::new(),
            records: Vec::new(),
            base: 0,
            detail: None,
        });
        pending.index = index;
        pending.invoked = invoked;
        pending.untold = slice.untold;
        pending.detail = detail;
        pending.base = slice.base;
        pending.runs.clear();
        pending.runs.extend_from_slice(slice.runs);
        pending.records.clear();
        pending.records.extend_from_slice(slice.records);
        if let Some(replaced) = self.pending.insert(who, pending) {
            self.abandoned.entry(who).or_default().push(replaced);
        }
    }

    /// A nemesis writes one event per step. If it also writes an invocation, that counts only for
    /// the `asked` step.
    fn asked(&mut self, at: Moment, payload: Payload) {
        if let Payload::Nemesis {
            step: FaultStage::Asked,
            ..
        } = payload
        {
            self.push_step(at, payload, false, None);
        }
    }

    fn push_step(&mut self, at: Moment, payload: Payload, failed: bool, error: Option<Json>) {
        let Payload::Nemesis {
            fault,
            id,
            step,
            value,
        } = payload
        else {
            return;
        };
        let targets = value.get("targets").cloned().unwrap_or(Json::Null);
        let step = NemesisStep {
            at,
            fault,
            id,
            step,
            failed,
            targets,
            value,
            error,
        };
        self.history.nemesis.push(step);
    }

    fn push_op(&mut self, mut op: Op, payload: Payload, detail: Option<Box<Detail>>) {
        let id = OpId(self.history.ops.len() as u32);
        if let Some(detail) = detail {
            self.history.details.push(*detail);
            op.detail = self.history.details.len() as u32 - 1;
        }
        let history = &mut self.history;
        let error = || history.detail(&op).and_then(|detail| detail.error.clone());
        match payload {
            Payload::Samples(samples) => {
                history
                    .samples
                    .extend(samples.into_iter().map(|sample| Sample {
                        op: id,
                        key: sample.key,
                        log_start: sample.log_start,
                        last_stable: sample.last_stable,
                        high_watermark: sample.high_watermark,
                        leader: sample.leader,
                        epoch: sample.epoch,
                        asked: sample.asked,
                    }));
            }
            Payload::Ranges(ranges) => {
                history
                    .drains
                    .extend(ranges.into_iter().map(|(key, from, to)| Drain {
                        op: id,
                        key,
                        from,
                        to,
                    }))
            }
            Payload::Audits(audits) => {
                let audits = audits.into_iter().map(|told| audit(id, told));
                history.audits.extend(audits);
            }
            Payload::Phase(name) => history.phases.push(Phase {
                at: op.completed,
                name,
            }),
            Payload::Config(config) if history.config.is_empty() => {
                let workload = config.get("workload").and_then(Json::as_str);
                history.in_transactions = workload == Some("txn");
                history.config = config;
            }
            Payload::Offsets { group, offsets } => {
                history.group_offsets.push(GroupOffsets {
                    op: id,
                    group,
                    offsets,
                });
            }
            Payload::Nemesis { .. } => {
                let error = error();
                let failed = op.outcome == Outcome::Fail || error.is_some();
                self.push_step(op.completed, payload, failed, error);
            }
            Payload::Config(_) | Payload::Json(_) | Payload::Data | Payload::None => {}
        }
        self.history.ops.push(op);
    }

    /// Removes the data of keys that are not kept.
    fn select(&self, payload: &mut Payload, detail: Option<&mut Detail>) {
        let keeps = |key: KeyId| self.selection.keeps(key);
        if let Some(detail) = detail {
            strip(detail, keeps);
        }
        match payload {
            Payload::Samples(samples) => samples.retain(|sample| keeps(sample.key)),
            Payload::Ranges(ranges) => ranges.retain(|&(key, ..)| keeps(key)),
            Payload::Audits(audits) => audits.retain(|audit| keeps(audit.key)),
            Payload::Offsets { offsets, .. } => offsets.retain(|&(key, _)| keeps(key)),
            Payload::None
            | Payload::Data
            | Payload::Json(_)
            | Payload::Nemesis { .. }
            | Payload::Phase(_)
            | Payload::Config(_) => {}
        }
    }

    /// Finishes the history. Pending invocations become operations without a completion.
    pub fn finish(self) -> History {
        self.finish_part().0
    }

    /// Like [`Builder::finish`], but also returns the selection of keys.
    pub fn finish_part(self) -> (History, Selection) {
        let mut history = self.history;
        for open in sorted(&self.pending, &self.abandoned) {
            push_open(&mut history, open, |key| self.selection.keeps(key));
        }
        history.disordered = self.disordered || self.went_back;
        history.indexed = !self.disordered && !self.unnumbered;
        if self.disordered {
            number_by_place(&mut history);
        }
        history.partial = !self.selection.whole();
        (history, self.selection)
    }

    /// The history as it would be if it ended here.
    pub fn so_far(&self) -> History {
        let mut history = self.history.clone();
        for open in sorted(&self.pending, &self.abandoned) {
            push_open(&mut history, open, |key| self.selection.keeps(key));
        }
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

fn audit(op: OpId, told: AuditValue) -> Audit {
    Audit {
        op,
        key: told.key,
        broker: told.broker,
        high_watermark: told.high_watermark,
        log_start: told.log_start,
        log_end: told.log_end,
        records: told.records,
    }
}

/// Merges a completion's details with those that only its invocation has.
fn inherit(completion: Option<Box<Detail>>, invocation: Option<Box<Detail>>) -> Box<Detail> {
    let Some(mut detail) = completion else {
        return invocation.unwrap_or_default();
    };
    let Some(told) = invocation else {
        detail.producer_told_late = detail.producer.is_some();
        return detail;
    };
    detail.producer_told_late = detail.producer.is_some() && told.producer.is_none();
    detail.seek_to_beginning |= told.seek_to_beginning;
    detail.epoch_bumped |= told.epoch_bumped;
    detail.group = detail.group.or(told.group);
    detail.topic = detail.topic.or(told.topic);
    detail.member = detail.member.or(told.member);
    detail.generation = detail.generation.or(told.generation);
    detail.transactional_id = detail.transactional_id.or(told.transactional_id);
    detail.producer = detail.producer.or(told.producer);
    detail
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
fn number_by_place(history: &mut History) {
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

type Open<'p> = (ProcessId, Function, &'p Pending);

/// Invocations that have not completed, in order.
fn sorted<'p>(
    pending: &'p FxHashMap<(ProcessId, Function), Pending>,
    abandoned: &'p FxHashMap<(ProcessId, Function), Vec<Pending>>,
) -> Vec<Open<'p>> {
    let pending = pending
        .iter()
        .map(|(&(process, function), pending)| (process, function, pending));
    let abandoned = abandoned.iter().flat_map(|(&(process, function), all)| {
        all.iter().map(move |pending| (process, function, pending))
    });
    let mut open: Vec<_> = pending.chain(abandoned).collect();
    open.sort_by_key(|(_, _, pending)| pending.invoked.seq);
    open
}

fn push_open(
    history: &mut History,
    (process, function, pending): Open,
    keeps: impl Fn(KeyId) -> bool,
) {
    let mut detail = NO_DETAIL;
    if let Some(of_invocation) = &pending.detail {
        detail = history.details.len() as u32;
        history.details.push((**of_invocation).clone());
    }
    let runs = history.runs.len() as u32;
    keep(history, &pending.slice(), keeps);
    let kept = history.runs.len() - runs as usize;
    if !keeps_operation(function, pending.runs.len(), kept) {
        return;
    }
    history.ops.push(Op {
        index: pending.index,
        invoked: pending.invoked,
        completed: Moment::NEVER,
        process,
        outcome: Outcome::Open,
        function,
        transactional: in_transaction(history, function, pending.detail.as_deref()),
        untold: false,
        runs: (runs, history.runs.len() as u32 - runs),
        detail,
    });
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

impl Pending {
    fn slice(&self) -> Slice<'_> {
        Slice {
            runs: &self.runs,
            records: &self.records,
            base: self.base,
            untold: self.untold,
        }
    }
}
