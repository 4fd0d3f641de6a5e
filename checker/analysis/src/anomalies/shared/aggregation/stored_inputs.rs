//! What the reads of an input partition have settled about sends that had no certain result.

use std::cell::OnceCell;

use checker_history::{Acks, Outcome};
use rustc_hash::FxHashMap;

use crate::evidence::full_reads::read_is_proof;
use crate::evidence::settings::{acknowledges_one_copy, elects_uncleanly};
use crate::facts::{Facts, KeyFacts, Message, NONE};
use crate::findings::losses::ProvenLosses;
use crate::timeline::disturbances::Effect;

/// One input partition. It computes nothing until an input is in doubt.
pub(super) struct StoredInputs<'f> {
    facts: &'f Facts<'f>,
    partition: &'f KeyFacts,
    losses: &'f ProvenLosses,
    complete_read: OnceCell<Option<u32>>,
    may_have_lost: OnceCell<bool>,
    last_acknowledged: OnceCell<Option<u32>>,
    /// By message, how many offsets a duplicated one has.
    copies: OnceCell<FxHashMap<u32, u32>>,
}

impl<'f> StoredInputs<'f> {
    pub fn new(facts: &'f Facts<'f>, partition: &'f KeyFacts, losses: &'f ProvenLosses) -> Self {
        Self {
            facts,
            partition,
            losses,
            complete_read: OnceCell::new(),
            may_have_lost: OnceCell::new(),
            last_acknowledged: OnceCell::new(),
            copies: OnceCell::new(),
        }
    }

    /// Whether the application cannot have read that input.
    pub fn lacks(&self, message: &Message) -> bool {
        !message.acknowledged() && !message.read() && (message.failed() || self.is_settled(message))
    }

    /// An application need not get beyond the last acknowledged input, but it gets to all before.
    pub fn must_be_processed(&self, number: u32) -> bool {
        let message = &self.partition.messages[number as usize];
        if message.acknowledged() {
            return true;
        }
        let index = self.partition.first(message);
        message.read_ok()
            && read_is_proof(self.facts, self.partition.key, number)
            && index != NONE
            && Some(index) < self.last_acknowledged()
            && self.is_read_completely_after(message)
    }

    /// How often the partition can have had that input, if there is a limit.
    pub fn most_copies(&self, number: u32) -> Option<u32> {
        let partition = self.partition;
        let is_duplicated = |number: u32| {
            let message = &partition.messages[number as usize];
            partition.is_duplicated(message)
        };
        if !is_duplicated(number) {
            return Some(1);
        }
        if !self.is_settled(&partition.messages[number as usize]) {
            return None;
        }
        let copies = self.copies.get_or_init(|| {
            let rivals = partition.log.conflicts.iter().map(|&(_, number)| number);
            let numbers = partition.log.order.iter().copied().chain(rivals);
            let mut copies = FxHashMap::default();
            for number in numbers.filter(|&number| is_duplicated(number)) {
                *copies.entry(number).or_default() += 1;
            }
            copies
        });
        copies.get(&number).copied()
    }

    fn last_acknowledged(&self) -> Option<u32> {
        *self.last_acknowledged.get_or_init(|| {
            let messages = self.partition.messages.iter();
            let acknowledged = messages.filter(|message| message.acknowledged());
            let indices = acknowledged.map(|message| self.partition.first(message));
            indices.filter(|&index| index != NONE).max()
        })
    }

    /// Whether reads have shown every copy of an input that the application can have read.
    fn is_settled(&self, message: &Message) -> bool {
        self.is_read_completely_after(message)
            && !self
                .may_have_lost
                .get_or_init(|| self.may_have_lost_records())
    }

    /// Whether a read of the whole log began after the input's send had ended.
    fn is_read_completely_after(&self, message: &Message) -> bool {
        let Some(send) = message.writer().map(|id| self.facts.history.op(id)) else {
            return false;
        };
        let read = *self.complete_read.get_or_init(|| self.last_complete_read());
        send.outcome != Outcome::Open && Some(send.completed.seq) < read
    }

    /// The invocation of the last full read of the whole log, if nothing has shortened that log.
    fn last_complete_read(&self) -> Option<u32> {
        let history = self.facts.history;
        let key = self.partition.key;
        let samples = history.samples.iter().filter(|sample| sample.key == key);
        let was_shortened = samples.clone().any(|sample| sample.log_start > Some(0))
            || history.deletions().any(|deletion| deletion.key == key)
            || history.deletions_without_offset(Some(key)).next().is_some()
            || history.compacts();
        if was_shortened || history.untold > 0 {
            return None;
        }
        let reported_end = samples.filter_map(|sample| sample.high_watermark).max();
        let known_end = self
            .partition
            .log
            .offsets
            .last()
            .map(|offset| offset.saturating_add(1));
        let end = reported_end.max(known_end).unwrap_or(0);
        let drains = history.drains.iter().filter(|drain| drain.key == key);
        let complete = drains.filter(|drain| drain.from == 0 && drain.to >= end);
        let reads = complete.map(|drain| history.op(drain.op));
        let reads = reads.filter(|op| op.outcome == Outcome::Ok);
        reads.map(|op| op.invoked.seq).max()
    }

    /// Whether the brokers may have lost a record after the application had read it.
    fn may_have_lost_records(&self) -> bool {
        let history = self.facts.history;
        let has_few_copies = self.facts.acks != Acks::All || acknowledges_one_copy(history);
        let faults = &self.facts.timeline.disturbances;
        let loses_writes = faults.iter().any(|fault| fault.effect >= Effect::PowerLoss);
        !self.losses.is_empty() || elects_uncleanly(history) || has_few_copies && loses_writes
    }
}
