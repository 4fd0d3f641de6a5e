//! When and where consumers began to fetch.
//!
//! A consumer may fetch a record long before a poll returns it. But it fetches nothing before the
//! first operation of its process, and drops what it has fetched when it seeks to the beginning.

use checker_history::attempts::{AUTO_OFFSET_RESET, RECORDS_RESETS, RESET};
use checker_history::{Function, History, KeyId, Op, OpId, Outcome, Process, ProcessId, RunKind};
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use crate::facts::Facts;

/// Where a consumer begins without a committed offset, by its `auto.offset.reset`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reset {
    Earliest,
    Latest,
}

impl Reset {
    pub fn declared_by(history: &History, op: &Op) -> Option<Self> {
        match field(history, op, AUTO_OFFSET_RESET)?.as_str()? {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ => None,
        }
    }
}

/// An operation before which a consumer had fetched none of the records that it polls afterwards.
#[derive(Clone, Copy)]
pub(crate) struct Start {
    pub op: OpId,
    pub invoked: u32,
    pub reset: Option<Reset>,
    /// The consumer never goes on after a deleted position without a record of that: it has
    /// `auto.offset.reset=error`, or its polls say when it has reset.
    has_no_silent_resets: bool,
}

/// The first poll of a key after a seek to the beginning, if the log has records before its first.
pub(crate) struct FirstPoll {
    pub key: KeyId,
    pub assign: Start,
    /// The offset at which the consumer began, if it is recorded.
    pub from: Option<i64>,
    pub poll: OpId,
    /// The index of its first record.
    pub index: u32,
}

/// The starts of all consumers.
#[derive(Default)]
pub(crate) struct ConsumerStarts {
    /// By process, in the order of their invocations.
    by_process: Vec<Vec<Start>>,
    /// By process, the completions of the polls that report a reset, ascending.
    resets: FxHashMap<ProcessId, Vec<u32>>,
    /// In a final read only those with a `from`, because it may seek again to where it had stopped.
    pub first_polls: Vec<FirstPoll>,
    /// Some consumer has declared `latest`.
    pub has_latest: bool,
}

/// A consumer that has sought to the beginning, and the keys of which it has polled nothing since.
struct Waiting {
    assign: Start,
    keys: Vec<KeyId>,
}

impl ConsumerStarts {
    pub fn of(facts: &Facts) -> Self {
        let history = facts.history;
        let mut all = Self::default();
        let mut waiting: FxHashMap<ProcessId, Waiting> = FxHashMap::default();
        for (id, op) in history.iter() {
            if all.by_process.len() <= op.process.at() {
                all.by_process.resize_with(op.process.at() + 1, Vec::new);
            }
            let starts = &mut all.by_process[op.process.at()];
            let seeks = op.function == Function::Assign
                && op.outcome == Outcome::Ok
                && (history.detail(op)).is_some_and(|detail| detail.seek_to_beginning);
            if field(history, op, RESET).is_some_and(|has_reset| has_reset != false) {
                all.resets
                    .entry(op.process)
                    .or_default()
                    .push(op.completed.seq);
            }
            // A later subscription keeps what was fetched, but not what an earlier one promised.
            if !seeks && matches!(op.function, Function::Assign | Function::Subscribe) {
                let is_same = has_no_silent_resets(history, op);
                if let Some(last) = starts.last_mut() {
                    last.has_no_silent_resets &= is_same;
                    last.reset
                        .take_if(|reset| Reset::declared_by(history, op) != Some(*reset));
                }
            }
            let is_start = starts.is_empty() || seeks || op.function == Function::Drain;
            if is_start && history.process(op.process) != Process::Unknown {
                let reset = Reset::declared_by(history, op);
                all.has_latest |= reset == Some(Reset::Latest);
                let start = Start {
                    op: id,
                    invoked: op.invoked.seq,
                    reset,
                    has_no_silent_resets: has_no_silent_resets(history, op),
                };
                let position = starts.partition_point(|other| other.invoked <= start.invoked);
                starts.insert(position, start);
                if seeks && reset != Some(Reset::Latest) {
                    let keys = history.runs(op).iter().map(|run| run.key).collect();
                    let assign = start;
                    waiting.insert(op.process, Waiting { assign, keys });
                    continue;
                }
            }
            if op.function == Function::Drain {
                all.first_polls.retain(|first| {
                    first.from.is_some()
                        || history.op(first.poll).process != op.process
                        || first.assign.invoked < op.invoked.seq
                });
            }
            if let Some(consumer) = waiting.get_mut(&op.process)
                && !consumer.goes_on_waiting(facts, id, &mut all.first_polls)
            {
                waiting.remove(&op.process);
            }
        }
        all
    }

    /// The last start of a poll's consumer.
    pub fn before(&self, poll: &Op) -> Option<Start> {
        let starts = self.by_process.get(poll.process.at())?;
        let earlier = starts.partition_point(|start| start.invoked < poll.completed.seq);
        starts[..earlier].last().copied()
    }

    /// Whether a poll's consumer may have reset its position between the event `since` and the end
    /// of that poll.
    pub fn may_have_reset(&self, poll: &Op, since: u32) -> bool {
        let resets = self
            .resets
            .get(&poll.process)
            .map_or(&[][..], Vec::as_slice);
        let next = resets.get(resets.partition_point(|&reset| reset < since));
        next.is_some_and(|&reset| reset <= poll.completed.seq)
            || self
                .before(poll)
                .is_none_or(|start| !start.has_no_silent_resets)
    }
}

fn has_no_silent_resets(history: &History, start: &Op) -> bool {
    field(history, start, AUTO_OFFSET_RESET).is_some_and(|policy| policy == "error")
        || field(history, start, RECORDS_RESETS).is_some_and(|records| records == true)
}

impl Waiting {
    /// Takes in the next operation of its process. Returns whether a first poll may still follow.
    fn goes_on_waiting(&mut self, facts: &Facts, id: OpId, found: &mut Vec<FirstPoll>) -> bool {
        let history = facts.history;
        let op = history.op(id);
        let from = field(history, history.op(self.assign.op), "from");
        let is_known = op.function.is_data() && !op.untold;
        if !is_known || from.is_none() && may_begin_elsewhere(history, op) {
            return false;
        }
        for run in history.runs_of(op, RunKind::Poll) {
            let Some((record, number)) = facts.messages_of(run).next() else {
                continue;
            };
            let Some(position) = self.keys.iter().position(|key| *key == run.key) else {
                continue;
            };
            self.keys.swap_remove(position);
            let index = facts.index_of(run.key, record, number);
            let index = index.filter(|index| *index > 0 && record.offset >= 0);
            let from = from.and_then(|offsets| offsets[history.keys().name(run.key)].as_i64());
            found.extend(index.map(|index| FirstPoll {
                key: run.key,
                assign: self.assign,
                from: from.filter(|offset| *offset >= 0),
                poll: id,
                index,
            }));
        }
        // An indeterminate operation may have consumed records without recording them.
        let is_recorded = matches!(op.outcome, Outcome::Ok | Outcome::Fail);
        is_recorded && !self.keys.is_empty()
    }
}

/// Histories of the harness that have no `from` also say `seek-to-beginning?` for consumers that
/// begin later: one that polls in transactions, one that reads what processors have left of a
/// compacted topic, and those that read a part of a log again after the faults.
fn may_begin_elsewhere(history: &History, op: &Op) -> bool {
    let processors = history.config.get("processors").and_then(Json::as_u64);
    let mut phases = history.phases.iter();
    let is_after_faults = history.config.contains_key("runtime")
        && phases.any(|phase| phase.name == "healed" && phase.at.seq < op.completed.seq);
    op.function != Function::Poll || processors > Some(0) && history.compacts() || is_after_faults
}

fn field<'h>(history: &'h History, op: &Op, name: &str) -> Option<&'h Json> {
    history.detail(op)?.other.get(name)
}
