//! Facts derived once from a history and shared by the analyses: messages, writers, readers,
//! acknowledgements, and the log of every key.
//!
//! The two dialects differ in what counts as written. [`Dialect::Jepsen`] considers whole
//! operations, as jepsen.tests.kafka does. [`Dialect::Own`] considers micro-ops: in a
//! non-transactional send, a message with an offset was acknowledged whatever happened to the rest
//! of the batch, so one timed-out message cannot hide a lost batch (section 8).

pub(crate) mod compaction;
pub(crate) mod late_end_txn;
pub(crate) mod late_requests;
mod log;
mod numbering;
mod offsets;
mod polled;
pub(crate) mod random_reads;
mod shards;

pub use compaction::Compaction;
pub use log::Log;
pub use numbering::{NONE, Numbering, Span as ValueSpan};
pub use offsets::Offsets;
pub(crate) use shards::Shards;

use std::sync::{Arc, OnceLock};

use checker_base::marks::Marks;
use checker_base::parallel;
use checker_history::arena::{self, Column};
use checker_history::{
    Acks, Function, History, KeyId, Op, OpId, Outcome, Record, Run, RunKind, Value,
};
use rustc_hash::FxHashMap;

use crate::timeline::Timeline;

use late_end_txn::{End, LateEndTxn};
use log::LogBuilder;
use numbering::Span;
use random_reads::RandomReads;

/// The set of definitions that applies where this checker and jepsen.tests.kafka differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Those of jepsen.tests.kafka, except that a different value may enter the version order where
    /// an offset holds several.
    Jepsen,
    /// The checker's own: section 8.
    Own,
}

/// The facts about one message, which is one value of one key.
#[derive(Clone, Copy, Debug)]
pub struct Message {
    /// Its value.
    pub value: Value,
    /// The last operation that sent it, preferring completed ones; [`NONE`] if it was never sent.
    pub writer: u32,
    /// The first completion of any type that polled it; [`NONE`] if none did.
    pub first_reader: u32,
    /// Its last index in the version order; [`NONE`] if it has none.
    pub index: u32,
    /// The number of micro-ops that sent it, saturating at 255.
    pub sends: u8,
    flags: u8,
}

// Histories have tens of millions of messages.
const _: () = assert!(size_of::<Message>() == 24);

const ACKNOWLEDGED: u8 = 1;
const FAILED: u8 = 2;
const READ_OK: u8 = 4;
const READ: u8 = 8;
const SENT_OK: u8 = 16;
/// The message was seen at several indices, or in a conflict: see [`KeyFacts::first`].
const SPREAD: u8 = 32;

impl Message {
    #[inline]
    fn new(value: Value) -> Message {
        Message {
            value,
            writer: NONE,
            first_reader: NONE,
            index: NONE,
            sends: 0,
            flags: 0,
        }
    }

    /// Whether its producer received an acknowledgement.
    #[inline]
    pub fn acknowledged(&self) -> bool {
        self.flags & ACKNOWLEDGED != 0
    }

    /// Whether a send of it definitely failed.
    #[inline]
    pub fn failed(&self) -> bool {
        self.flags & FAILED != 0
    }

    /// An ok poll returned it.
    #[inline]
    pub fn read_ok(&self) -> bool {
        self.flags & READ_OK != 0
    }

    /// A poll of any outcome returned it.
    #[inline]
    pub fn read(&self) -> bool {
        self.flags & READ != 0
    }

    /// An ok operation sent it.
    #[inline]
    pub(crate) fn sent_ok(&self) -> bool {
        self.flags & SENT_OK != 0
    }

    /// The operation that sent it.
    #[inline]
    pub fn writer(&self) -> Option<OpId> {
        (self.writer != NONE).then_some(OpId(self.writer))
    }

    /// The first operation that polled it.
    #[inline]
    pub fn first_reader(&self) -> Option<OpId> {
        (self.first_reader != NONE).then_some(OpId(self.first_reader))
    }
}

/// The facts about one key.
#[derive(Debug)]
pub struct KeyFacts {
    /// The key.
    pub key: KeyId,
    /// Its messages, in order of first appearance.
    pub messages: Vec<Message>,
    /// Its log.
    pub log: Log,
    numbering: Numbering,
    /// The first and last index of messages that have several indices, or are not in the version
    /// order.
    spread: FxHashMap<Value, (u32, u32)>,
}

impl KeyFacts {
    /// The first index at which a message was seen, conflicts included; [`NONE`] if none.
    #[inline]
    pub fn first(&self, message: &Message) -> u32 {
        self.span(message).0
    }

    /// The last index at which a message was seen, conflicts included; [`NONE`] if none.
    #[inline]
    pub fn last(&self, message: &Message) -> u32 {
        self.span(message).1
    }

    /// The lowest offset at which a message stands in the log.
    #[inline]
    pub fn first_offset(&self, message: &Message) -> Option<i64> {
        let first = self.first(message);
        (first != NONE).then(|| self.log.offsets.at(first))
    }

    /// Whether a message stands in the log more than once.
    #[inline]
    pub fn is_duplicated(&self, message: &Message) -> bool {
        self.first(message) != self.last(message)
    }

    #[inline]
    fn span(&self, message: &Message) -> (u32, u32) {
        match message.flags & SPREAD {
            0 => (message.index, message.index),
            _ => self.spread[&message.value],
        }
    }

    /// The number of a value's message.
    #[inline]
    pub fn find(&self, value: Value) -> Option<u32> {
        self.numbering.find(value)
    }

    /// The message at an index of the version order.
    #[inline]
    pub fn at_index(&self, index: u32) -> &Message {
        &self.messages[self.log.order[index as usize] as usize]
    }
}

/// All facts derived from a history.
#[derive(Debug)]
pub struct Facts<'h> {
    /// The source history.
    pub history: &'h History,
    /// Its faults, leaders and coordinators.
    pub timeline: Arc<Timeline>,
    /// The definitions in use.
    pub dialect: Dialect,
    /// The producers' `acks` setting; `all` if unspecified.
    pub acks: Acks,
    /// The profile excuses transactions that the protocol itself aborts (KAFKA-17754).
    pub excuses_aborts: bool,
    /// By key.
    pub keys: Vec<KeyFacts>,
    message_of: Column<u32>,
    committed: Vec<bool>,
    /// By key, see [`Facts::in_transactions`].
    transactional: OnceLock<Vec<bool>>,
    late_end_txn: OnceLock<LateEndTxn>,
    /// By key, see [`Facts::last_read`].
    last_read: OnceLock<Vec<Option<u32>>>,
    /// The history has a compacted topic and its record keys, and the dialect uses them.
    pub(crate) has_record_keys: bool,
    /// See [`Facts::compaction`].
    pub(crate) compaction: OnceLock<Compaction>,
    random_reads: OnceLock<RandomReads>,
    /// See [`Facts::polled_at`].
    polled: OnceLock<polled::PolledMessages>,
}

impl<'h> Facts<'h> {
    /// Derives the facts in four scans of the records, in parallel by key.
    pub fn derive(history: &'h History, dialect: Dialect) -> Facts<'h> {
        Self::with_timeline(history, dialect, Arc::new(Timeline::of(history)))
    }

    pub(crate) fn with_timeline(
        history: &'h History,
        dialect: Dialect,
        timeline: Arc<Timeline>,
    ) -> Facts<'h> {
        let shards = Shards::of(history);
        let numbered = parallel::each(shards.deal(history.keys().iter()), |keys| {
            let mut keys: Vec<_> = keys
                .into_iter()
                .map(|key| KeyRecords::new(history, key))
                .collect();
            number_messages(history, dialect, shards, &mut keys);
            keys
        });
        let mut offsets = Vec::new();
        let mut keys = Vec::new();
        let in_order = shards.gather(numbered).map(|key| {
            keys.push(key.facts);
            offsets.push(key.offsets);
            key.numbers
        });
        let message_of = Column::of_keys(in_order);
        let mut facts = Facts {
            history,
            timeline,
            dialect,
            acks: history.acks().unwrap_or(Acks::All),
            excuses_aborts: false,
            keys,
            message_of,
            committed: Vec::new(),
            transactional: OnceLock::new(),
            late_end_txn: OnceLock::new(),
            last_read: OnceLock::new(),
            has_record_keys: dialect == Dialect::Own && history.has_record_keys(),
            compaction: OnceLock::new(),
            random_reads: OnceLock::new(),
            polled: OnceLock::new(),
        };
        facts.committed = facts.judge_all(shards);
        facts.build_logs(shards, &offsets);
        facts
    }

    /// The operations that carry messages, with their numbers.
    #[inline]
    pub fn data_ops(&self) -> impl Iterator<Item = (OpId, &'h Op)> + use<'h> {
        self.history.iter().filter(|(_, op)| op.function.is_data())
    }

    /// Whether a transaction wrote to the key, so that its log has control records, which no poll
    /// returns.
    pub fn in_transactions(&self, key: KeyId) -> bool {
        let keys = self.transactional.get_or_init(|| {
            let mut keys = vec![false; self.keys.len()];
            for (_, op) in self.data_ops().filter(|(_, op)| op.transactional) {
                for run in self.history.runs_of(op, RunKind::Send) {
                    keys[run.key.at()] = true;
                }
            }
            keys
        });
        keys[key.at()]
    }

    /// The EndTxn requests that may have been late, if the profile excuses what they do.
    pub(crate) fn late_end_txn(&self) -> Option<&LateEndTxn> {
        let derive = || LateEndTxn::of(self.history);
        (self.excuses_aborts).then(|| self.late_end_txn.get_or_init(derive))
    }

    /// Whether a late EndTxn may have ended this transaction against its client's decision.
    pub(crate) fn is_excused(&self, op: OpId) -> bool {
        let end = End::against(self.history.op(op));
        (self.late_end_txn()).is_some_and(|it| it.sender(op, end).is_some())
    }

    /// The last index of a key at which a message was read; `None` if none was. Duplicated messages
    /// are ignored, because the index at which they were read is not known here.
    pub fn last_read(&self, key: KeyId) -> Option<u32> {
        let last = |key: &KeyFacts| {
            let read = |number: &u32| {
                let message = &key.messages[*number as usize];
                message.read() && key.first(message) == key.last(message)
            };
            key.log.order.iter().rposition(read).map(|at| at as u32)
        };
        let all = self
            .last_read
            .get_or_init(|| self.keys.iter().map(last).collect());
        all[key.at()]
    }

    pub(crate) fn random_reads(&self) -> &RandomReads {
        self.random_reads
            .get_or_init(|| RandomReads::of(self.history))
    }

    /// Whether an offset of a key's log, up to the last that was read, may hold no known message.
    pub(crate) fn has_gaps(&self, key: KeyId) -> bool {
        self.has_unknown_offsets(key) || self.has_record_keys
    }

    /// Whether a consumer read past an offset at which no message is known.
    pub(crate) fn has_unknown_offsets(&self, key: KeyId) -> bool {
        let offsets = &self.key(key).log.offsets;
        let is_sparse = |last| offsets.at(last).abs_diff(offsets.at(0)) != u64::from(last);
        self.last_read(key).is_some_and(is_sparse)
    }

    /// Facts of a key.
    #[inline]
    pub fn key(&self, key: KeyId) -> &KeyFacts {
        &self.keys[key.at()]
    }

    /// The records of a run, each with the number of its message ([`NONE`] for null).
    #[inline]
    pub fn messages_of(&self, run: &Run) -> impl Iterator<Item = (Record, u32)> + '_ {
        let numbers = self.message_of.of(run).iter().copied();
        self.history.records(run).iter().copied().zip(numbers)
    }

    /// The records of a run and their message numbers, as parallel slices.
    #[inline]
    pub fn columns_of(&self, run: &Run) -> (&[Record], &[u32]) {
        (self.history.records(run), self.message_of.of(run))
    }

    /// All polled records of a key in storage order, and their message numbers.
    #[inline]
    pub(crate) fn read_of(&self, key: KeyId) -> (&[Record], &[u32]) {
        let ([_, records], [_, numbers]) = (
            self.history.records.of_key(key),
            self.message_of.of_key(key),
        );
        (records, numbers)
    }

    /// The number of the message at a position in a run; `None` past its end.
    #[inline]
    pub(crate) fn message_at(&self, run: &Run, place: u32) -> Option<u32> {
        self.message_of.of(run).get(place as usize).copied()
    }

    /// Whether the operation completed ok, or is indeterminate but an ok poll read one of its
    /// messages. In the checker's own dialect, a read_uncommitted poll proves nothing about a
    /// transaction.
    #[inline]
    pub fn must_have_committed(&self, op: OpId) -> bool {
        self.committed[op.at()]
    }

    /// Whether this operation's send of the record counts as written, so that it has a position in
    /// the log and can be reported as missing.
    #[inline]
    pub(crate) fn counts_as_written(&self, id: OpId, op: &Op, record: Record) -> bool {
        match self.dialect {
            Dialect::Jepsen => self.must_have_committed(id),
            Dialect::Own => {
                acknowledged(op, record) || (op.transactional && self.must_have_committed(id))
            }
        }
    }

    /// The index of a polled or sent record in its key's version order, if known.
    #[inline]
    pub fn index_of(&self, key: KeyId, record: Record, number: u32) -> Option<u32> {
        if number == NONE {
            return None;
        }
        let facts = self.key(key);
        let index = facts.messages[number as usize].index;
        let by_value = (index != NONE).then_some(index);
        if self.dialect == Dialect::Jepsen || record.offset < 0 {
            return by_value;
        }
        // Look up by offset, so that a duplicate elsewhere does not move this record.
        match by_value {
            Some(index) if facts.log.offsets.at(index) == record.offset => Some(index),
            _ => facts.log.index_of(record.offset),
        }
    }

    fn judge_all(&self, shards: Shards) -> Vec<bool> {
        let ops = self.history.ops();
        let mut committed = vec![false; ops.len()];
        let share = ops.len().div_ceil(shards.count()).max(1);
        let parts = ops.chunks(share).zip(committed.chunks_mut(share)).collect();
        parallel::each(parts, |(ops, committed): (&[Op], &mut [bool])| {
            for (op, committed) in ops.iter().zip(committed) {
                *committed = self.judge_committed(op);
            }
        });
        committed
    }

    #[inline]
    fn judge_committed(&self, op: &Op) -> bool {
        // A read at read_uncommitted does not prove a commit.
        let seen_early = self.dialect == Dialect::Own && op.transactional;
        match op.outcome {
            Outcome::Ok => true,
            Outcome::Info if seen_early && self.history.reads_uncommitted() => false,
            Outcome::Info if op.function.is_data() => {
                self.history.runs_of(op, RunKind::Send).any(|run| {
                    let messages = &self.key(run.key).messages;
                    self.messages_of(run)
                        .any(|(_, n)| n != NONE && messages[n as usize].read_ok())
                })
            }
            Outcome::Fail | Outcome::Info | Outcome::Open => false,
        }
    }

    fn build_logs(&mut self, shards: Shards, offsets: &[Span]) {
        let all = shards.deal(self.history.keys().iter());
        let parts = all.into_iter().enumerate().collect();
        let logs = parallel::each(parts, |(shard, keys)| {
            self.logs(shards, shard, &keys, offsets)
        });
        let logs: Vec<Log> = shards.gather(logs).collect();
        let dialect = self.dialect;
        let keys = shards.deal(self.keys.iter_mut().zip(logs));
        parallel::each(keys, |keys| {
            for (facts, log) in keys {
                facts.log = log;
                if dialect == Dialect::Jepsen {
                    facts.log.prefer_earliest_messages();
                }
                place_messages(facts);
            }
        });
    }

    /// Builds the logs of one shard's keys.
    fn logs(&self, shards: Shards, shard: usize, keys: &[KeyId], offsets: &[Span]) -> Vec<Log> {
        let mut builders: Vec<_> = keys
            .iter()
            .map(|key| LogBuilder::new(&offsets[key.at()]))
            .collect();
        for (&key, builder) in keys.iter().zip(&mut builders) {
            // Whatever a poll of any outcome returned is in the log.
            let [_, read] = self.history.records.of_key(key);
            let [_, numbers] = self.message_of.of_key(key);
            for (record, &number) in read.iter().zip(numbers) {
                if record.offset >= 0 && number != NONE {
                    builder.add(record.offset, number);
                }
            }
        }
        for (id, op) in self.data_ops() {
            let sends = self.history.runs_of(op, RunKind::Send);
            for run in sends.filter(|run| shards.shard(run.key) == shard) {
                let builder = &mut builders[shards.place(run.key)];
                for (record, number) in self.messages_of(run) {
                    let known = record.offset >= 0 && number != NONE;
                    if known && self.counts_as_written(id, op, record) {
                        builder.add(record.offset, number);
                    }
                }
            }
        }
        builders.into_iter().map(LogBuilder::finish).collect()
    }
}

/// Sets each message's indices from the log.
fn place_messages(facts: &mut KeyFacts) {
    let KeyFacts {
        messages,
        log,
        spread,
        ..
    } = facts;
    let mut seen_again = |message: &mut Message, index: u32| {
        let before = message.index;
        let known = spread.entry(message.value).or_insert((before, before));
        message.flags |= SPREAD;
        let last = if known.1 == NONE { index } else { known.1 };
        *known = (known.0.min(index), last.max(index));
    };
    for (index, &number) in (0..).zip(&log.order) {
        let message = &mut messages[number as usize];
        if message.index != NONE {
            seen_again(message, index);
        }
        message.index = index;
    }
    for &(index, number) in &log.conflicts {
        seen_again(&mut messages[number as usize], index);
    }
}

/// Whether producers were idempotent, by the run's settings; true if unspecified.
/// `enable.idempotence` requires acks=all.
pub(crate) fn idempotent(history: &History, acks: Acks) -> bool {
    let on = history.config.get("idempotence");
    acks == Acks::All && on.is_none_or(|on| on.as_bool() != Some(false))
}

/// Whether the producer received an acknowledgement for this message.
#[inline]
pub fn acknowledged(op: &Op, record: Record) -> bool {
    match op.function {
        Function::Send if !op.transactional => {
            op.outcome == Outcome::Ok || record.offset().is_some()
        }
        Function::Send | Function::Txn => op.outcome == Outcome::Ok,
        _ => false,
    }
}

#[inline]
fn sent_flags(dialect: Dialect, op: &Op, record: Record) -> u8 {
    let acknowledged = match dialect {
        Dialect::Jepsen => op.outcome == Outcome::Ok,
        Dialect::Own => acknowledged(op, record),
    };
    let failed = op.outcome == Outcome::Fail && !acknowledged;
    let flag = |holds: bool, flag: u8| if holds { flag } else { 0 };
    flag(acknowledged, ACKNOWLEDGED)
        | flag(failed, FAILED)
        | flag(op.outcome == Outcome::Ok, SENT_OK)
}

/// A key whose messages are being numbered.
struct KeyRecords {
    facts: KeyFacts,
    /// The message numbers of its records, parallel to [`arena::Arena::of_key`].
    numbers: [Vec<u32>; 2],
    /// The span of its offsets.
    offsets: Span,
    /// Marks the stored polled records that an ok poll has already returned.
    read_ok: Marks,
}

impl KeyRecords {
    fn new(history: &History, key: KeyId) -> KeyRecords {
        let (mut values, mut offsets) = (Span::default(), Span::default());
        for record in history.records.of_key(key).into_iter().flatten() {
            if !record.value.is_null() {
                values.add(record.value.as_integer());
                if record.offset >= 0 {
                    offsets.add(Some(record.offset));
                }
            }
        }
        let numbering = Numbering::new(&values);
        let facts = KeyFacts {
            key,
            messages: Vec::with_capacity(numbering.bound().min(values.count())),
            log: Log::default(),
            numbering,
            spread: FxHashMap::default(),
        };
        KeyRecords {
            facts,
            numbers: history.records.beside(key, &NONE),
            offsets,
            read_ok: Marks::none(history.records.of_key(key)[1].len()),
        }
    }

    fn number_run(
        &mut self,
        history: &History,
        run: &Run,
        mut note: impl FnMut(&mut Message, Record),
    ) {
        let facts = &mut self.facts;
        let numbers = arena::beside_run(&mut self.numbers, run);
        for (&record, number) in history.records(run).iter().zip(numbers) {
            if record.value.is_null() {
                continue;
            }
            // Other consumers may have read the same records.
            if *number == NONE {
                let next = facts.messages.len() as u32;
                *number = facts.numbering.number(record.value, next);
                if *number == next {
                    facts.messages.push(Message::new(record.value));
                }
            }
            note(&mut facts.messages[*number as usize], record);
        }
    }
}

/// Numbers the messages of one shard's keys, in history order.
fn number_messages(history: &History, dialect: Dialect, shards: Shards, keys: &mut [KeyRecords]) {
    let Some(shard) = keys.first().map(|key| shards.shard(key.facts.key)) else {
        return;
    };
    for (id, op) in history.iter().filter(|(_, op)| op.function.is_data()) {
        for run in history
            .runs(op)
            .iter()
            .filter(|r| shards.shard(r.key) == shard)
        {
            let key = &mut keys[shards.place(run.key)];
            match run.kind {
                RunKind::Send => key.number_run(history, run, |message, record| {
                    message.sends = message.sends.saturating_add(1);
                    if op.outcome != Outcome::Open || message.writer == NONE {
                        message.writer = id.0;
                    }
                    message.flags |= sent_flags(dialect, op, record);
                }),
                // Rereading records that an ok poll has returned adds no information.
                RunKind::Poll if key.read_ok.has_all(run.start, run.len) => {}
                RunKind::Poll => {
                    let ok = op.outcome == Outcome::Ok;
                    key.number_run(history, run, |message, _| {
                        if message.first_reader == NONE {
                            message.first_reader = id.0;
                        }
                        message.flags |= READ | if ok { READ_OK } else { 0 };
                    });
                    if ok {
                        key.read_ok.set_all(run.start, run.len);
                    }
                }
                RunKind::Assign | RunKind::Append | RunKind::Read | RunKind::ReadUnknown => {}
            }
        }
    }
}
