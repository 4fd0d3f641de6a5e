//! Checks each operation as it completes, at a cost independent of the history's length.
//!
//! For each key, the watch tracks which messages were sent, which of them failed, and their
//! offsets. The oldest are evicted when the window is full; a record that would have to be compared
//! with an evicted one is counted as unchecked.

use std::collections::{BTreeMap, VecDeque};

use checker_analysis::Kind;
use checker_analysis::facts::acknowledged;
use checker_analysis::profile::AppliedProfile;
use checker_history::build::Builder;
use checker_history::{Function, History, KeyId, Op, Outcome, ProcessId, Record, RunKind, Value};
use rustc_hash::{FxHashMap, FxHashSet};

/// An anomaly that no later event can excuse.
#[derive(Clone, Debug)]
pub struct Alarm {
    /// The anomaly type.
    pub kind: Kind,
    /// The key's name.
    pub key: String,
    /// The message, as JSON.
    pub value: serde_json::Value,
    /// `index` of the operation that showed it.
    pub op: i64,
    /// Whether the profile allows it.
    pub allowed: bool,
    pub(super) about: KeyId,
    /// The finding in words, if a full check has found it.
    pub(super) sentence: Option<String>,
}

impl Alarm {
    /// What was seen, in words.
    pub fn sentence(&self) -> String {
        let Self { key, value, op, .. } = self;
        let of_message = || format!("message {value} in partition {key} (operation {op})");
        self.sentence.clone().unwrap_or_else(of_message)
    }

    pub(super) fn judge(&mut self, applied: &AppliedProfile) {
        // Only a full check, whose alarms have a sentence, can rule out a late EndTxn request.
        self.allowed = applied.may_allow(self.kind, self.sentence.is_none());
    }
}

/// The state of one message.
#[derive(Clone, Copy, Debug, Default)]
struct MessageState {
    sends: u32,
    failed: bool,
    read: bool,
    offset: Option<i64>,
    /// Its producer's epoch was bumped during the send.
    renewed: bool,
    /// It was seen at two offsets, and its send has not completed.
    twice: bool,
}

/// The state of one key.
#[derive(Debug, Default)]
struct KeyWatch {
    messages: FxHashMap<Value, MessageState>,
    /// In the order of their first appearance.
    order: VecDeque<Value>,
    by_offset: BTreeMap<i64, Value>,
    forgotten: bool,
    forgotten_up_to: i64,
}

/// The state of all keys, and each consumer's positions.
#[derive(Debug)]
pub(super) struct Watch {
    window: usize,
    keys: Vec<KeyWatch>,
    positions: FxHashMap<ProcessId, Vec<(KeyId, i64)>>,
    unchecked: u64,
}

/// The operation being checked, and its alarms.
struct OpCheck<'a> {
    builder: &'a Builder,
    op: &'a Op,
    alarms: &'a mut Vec<Alarm>,
    /// The messages being sent right now, computed on first use.
    in_flight: Option<FxHashSet<(KeyId, Value)>>,
}

impl OpCheck<'_> {
    fn is_being_sent(&mut self, key: KeyId, value: Value) -> bool {
        let builder = self.builder;
        let in_flight = self.in_flight.get_or_insert_with(|| builder.in_flight());
        in_flight.contains(&(key, value))
    }

    fn alarm(&mut self, kind: Kind, key: KeyId, value: Value) {
        let history = &self.builder.history;
        let known = self.alarms.iter();
        let json = history.values().json(value);
        let mut same = known.filter(|a| a.kind == kind && a.about == key && a.value == json);
        if same.next().is_none() {
            self.alarms.push(Alarm {
                kind,
                key: history.keys().name(key).to_owned(),
                value: json,
                op: self.op.index,
                allowed: false,
                about: key,
                sentence: None,
            });
        }
    }
}

impl Watch {
    pub fn new(window: usize) -> Watch {
        Watch {
            window,
            keys: Vec::new(),
            positions: FxHashMap::default(),
            unchecked: 0,
        }
    }

    pub fn unchecked(&self) -> Option<String> {
        (self.unchecked > 0).then(|| {
            format!(
                "{} messages could not be compared with older ones, which had left the window of \
                 {} messages per key",
                self.unchecked, self.window
            )
        })
    }

    /// Checks an operation that has just completed.
    pub fn completed(&mut self, builder: &Builder, op: &Op, alarms: &mut Vec<Alarm>) {
        let history = &builder.history;
        self.keys
            .resize_with(history.keys().len(), KeyWatch::default);
        match op.function {
            Function::Assign | Function::Subscribe => self.assigned(history, op),
            Function::Send | Function::Poll | Function::Txn => {
                let mut check = OpCheck {
                    builder,
                    op,
                    alarms,
                    in_flight: None,
                };
                self.sent(&mut check);
                self.polled(&mut check);
            }
            _ => {}
        }
    }

    fn assigned(&mut self, history: &History, op: &Op) {
        if !matches!(op.outcome, Outcome::Ok | Outcome::Info) {
            return;
        }
        let seek = history
            .detail(op)
            .is_some_and(|detail| detail.seek_to_beginning);
        let named = history.runs(op);
        if let Some(positions) = self.positions.get_mut(&op.process) {
            positions.retain(|&(key, _)| !seek && named.iter().any(|run| run.key == key));
        }
    }

    fn sent(&mut self, check: &mut OpCheck) {
        let (history, op) = (&check.builder.history, check.op);
        for run in history.runs_of(op, RunKind::Send) {
            for &record in history.records(run).iter().filter(|r| !r.value.is_null()) {
                let known = self.state_of(run.key, record.value);
                known.sends += 1;
                let acknowledged = acknowledged(op, record);
                known.failed |= op.outcome == Outcome::Fail && !acknowledged;
                known.renewed |= history.renewed(op);
                if std::mem::take(&mut known.twice) && !known.renewed {
                    check.alarm(Kind::Duplicate, run.key, record.value);
                }
                let known = self.state_of(run.key, record.value);
                if known.failed && known.read && known.sends == 1 {
                    check.alarm(Kind::G1a, run.key, record.value);
                }
                if acknowledged && record.offset().is_some_and(|offset| offset >= 0) {
                    self.place(check, run.key, record);
                }
            }
        }
    }

    fn polled(&mut self, check: &mut OpCheck) {
        let (history, op) = (&check.builder.history, check.op);
        let ok = op.outcome == Outcome::Ok;
        let rebalanced = |key| {
            let detail = history.detail(op);
            detail.is_some_and(|detail| detail.rebalanced.contains(&key))
        };
        let mut positions = self.positions.remove(&op.process).unwrap_or_default();
        for run in history.runs_of(op, RunKind::Poll) {
            let known = positions.iter().position(|&(key, _)| key == run.key);
            let mut last = known
                .map(|at| positions[at].1)
                .filter(|_| !rebalanced(run.key));
            for &record in history.records(run).iter().filter(|r| !r.value.is_null()) {
                if record.offset >= 0 {
                    if last.is_some_and(|last| record.offset <= last) {
                        check.alarm(Kind::NonmonotonicPoll, run.key, record.value);
                    }
                    last = Some(record.offset);
                    self.place(check, run.key, record);
                }
                self.read(check, run.key, record.value, ok);
            }
            if let Some(last) = last.filter(|_| ok) {
                match known {
                    Some(at) => positions[at].1 = last,
                    None => positions.push((run.key, last)),
                }
            }
        }
        self.positions.insert(op.process, positions);
    }

    /// Checks a polled message: it must have been sent, and its send must not have failed.
    fn read(&mut self, check: &mut OpCheck, key: KeyId, value: Value, ok: bool) {
        let forgotten = self.keys[key.at()].forgotten;
        let known = self.state_of(key, value);
        known.read |= ok;
        let (failed, sends) = (known.failed, known.sends);
        if ok && failed && sends == 1 {
            check.alarm(Kind::G1a, key, value);
        }
        let may_come = check.builder.history.has_late_invocations();
        if sends == 0 && !may_come && !check.is_being_sent(key, value) {
            if forgotten {
                self.unchecked += 1;
            } else {
                check.alarm(Kind::UnwrittenRead, key, value);
            }
        }
    }

    fn state_of(&mut self, key: KeyId, value: Value) -> &mut MessageState {
        let watch = &mut self.keys[key.at()];
        if !watch.messages.contains_key(&value) {
            watch.order.push_back(value);
            while watch.order.len() > self.window {
                let oldest = watch
                    .order
                    .pop_front()
                    .expect("it is longer than the window");
                watch.forgotten = true;
                if let Some(offset) = watch.messages.remove(&oldest).and_then(|k| k.offset) {
                    watch.by_offset.remove(&offset);
                    watch.forgotten_up_to = watch.forgotten_up_to.max(offset);
                }
            }
        }
        watch.messages.entry(value).or_default()
    }

    /// Records the message's offset, and checks it for conflicts.
    fn place(&mut self, check: &mut OpCheck, key: KeyId, record: Record) {
        let known = self.state_of(key, record.value);
        let before = known.offset.replace(record.offset);
        if before.is_some_and(|before| before != record.offset) {
            // Only the send's completion shows whether the producer may have resent it.
            known.twice = known.sends == 0;
            if !known.twice && !known.renewed {
                check.alarm(Kind::Duplicate, key, record.value);
            }
        }
        let watch = &mut self.keys[key.at()];
        match watch.by_offset.get(&record.offset) {
            Some(&other) if other != record.value => {
                check.alarm(Kind::InconsistentOffsets, key, record.value);
            }
            Some(_) => {}
            None if watch.forgotten && record.offset <= watch.forgotten_up_to => {
                self.unchecked += 1;
            }
            None => {
                watch.by_offset.insert(record.offset, record.value);
            }
        }
    }
}
