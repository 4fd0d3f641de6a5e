//! Why a consumer may go on at another offset than the one after its last record.

use std::ops::Range;

use checker_history::{Function, KeyId};

use super::removal::{Reader, Reading};
use super::{Claim, Excuses, Reason};
use crate::evidence::consumer_starts::FirstPoll;
use crate::evidence::jumps::Jump;
use crate::facts::Dialect;

/// The records that a consumer passed without polling them.
pub(crate) struct Skip {
    pub key: KeyId,
    /// Their indices. The consumer went on at the end of that range.
    pub indices: Range<u32>,
    /// The offset that it should have fetched next.
    position: i64,
    pub reading: Reading,
}

impl<'h> Excuses<'h> {
    /// The claim about a jump within one operation, or between two sends.
    pub fn of_jump(&self, jump: &Jump) -> Claim {
        let history = self.facts.history;
        let key = self.facts.key(jump.key);
        // Either end may be what replaced a lost record, and so may what follows the first.
        let indices = [jump.from.1, jump.to.1, jump.to.1.min(jump.from.1 + 1)];
        let messages = indices
            .into_iter()
            .flat_map(|index| key.log.messages_at(index));
        let sent_at = |number: u32| {
            let writer = key.messages[number as usize].writer();
            writer.map_or(0, |writer| history.op(writer).invoked.seq)
        };
        let sent = messages.map(sent_at).min().unwrap_or(0);
        Claim::from(jump.key).between(sent, history.op(jump.to_op).completed.seq)
    }

    /// The claim about a jump from one poll to the next, with the rebalance that explains it.
    pub fn of_jump_between_polls(&self, jump: &Jump, rebalance: Option<Reason>) -> Claim {
        let claim = self.of_jump(jump);
        rebalance.map_or(claim, |reason| claim.because(reason))
    }

    /// What a forward jump has passed.
    pub fn skip_in(&self, jump: &Jump) -> Skip {
        let key = self.facts.key(jump.key);
        let indices = jump.from.1 + 1..jump.to.1;
        // No consumer passes a record before it is sent.
        let sent = [jump.from.1, indices.start].map(|index| self.sent_at(jump.key, index));
        let since = sent.into_iter().flatten().max().unwrap_or(0);
        let polls = [jump.from_op, jump.to_op].map(|poll| self.facts.history.op(poll));
        let [earlier, later] = polls;
        let [first_sent, _] = sent;
        let first_fetched = self.reading_of_poll(earlier, first_sent.unwrap_or(0)).since;
        let reading = self.reading_of_poll(later, since);
        let broker = self.only_broker_until(jump.key, later, reading.since);
        // The records of a poll follow the reset that it reports. A transaction may poll twice.
        let follows_reset = earlier.function == Function::Poll && jump.from_op != jump.to_op;
        let resets_since = earlier.completed.seq + u32::from(follows_reset);
        let after_earlier = self.reading_of_poll(later, since.max(resets_since));
        Skip {
            key: jump.key,
            indices,
            position: key.log.offsets.at(jump.from.1) + 1,
            reading: Reading {
                broker: broker.or_else(|| self.only_broker_between(jump.key, polls, first_fetched)),
                reader: after_earlier.reader,
                ..reading
            },
        }
    }

    /// What a consumer that began at the beginning has passed before its first record, if anything.
    pub fn skip_before(&self, first: &FirstPoll) -> Option<Skip> {
        let history = self.facts.history;
        let offsets = &self.facts.key(first.key).log.offsets;
        let assigned = history.op(first.assign.op).completed;
        let beginning = || self.highest_beginning(first.key, assigned);
        let position = first.from.unwrap_or_else(beginning);
        let indices = offsets.index_of(offsets.after(position - 1)?)?..first.index;
        if indices.is_empty() {
            return None;
        }
        let since = self.sent_at(first.key, indices.start).unwrap_or(0);
        let mut reading = self.reading_of_poll(history.op(first.poll), since);
        reading.broker = self.only_broker_until(first.key, history.op(first.poll), reading.since);
        if first.from.is_none() {
            // It may have asked for the log start offset at any time before its first record.
            reading.reader = Reader::Consumer;
        }
        Some(Skip {
            key: first.key,
            indices,
            position,
            reading,
        })
    }

    /// The event before which the record at an index was in no log, if that is known.
    pub(super) fn sent_at(&self, key: KeyId, index: u32) -> Option<u32> {
        let key = self.facts.key(key);
        let message = key.at_index(index);
        let is_settled = message.read() && message.sends == 1 && !key.log.has_conflict(index);
        let writer = message.writer()?;
        (is_settled && !self.has_late_invocations)
            .then(|| self.facts.history.op(writer).invoked.seq)
    }

    /// The skipped messages that compaction does not explain, by number and in order.
    pub fn uncompacted(&self, skip: &Skip) -> impl Iterator<Item = u32> {
        let removal = self.removal_during(skip.key, skip.reading);
        let indices = removal.uncompacted(skip.indices.clone());
        indices.map(|index| self.facts.shown_at(skip.key, index))
    }

    /// Whether a jump's skip only passes messages that were never delivered, and that control
    /// records or gaps may have replaced. `lost-write` then reports and rules on each.
    pub fn is_only_a_loss(&self, jump: &Jump, skip: &Skip) -> bool {
        let messages = &self.facts.key(skip.key).messages;
        let was_polled = |number: u32| messages[number as usize].read();
        jump.may_pass_losses(self.facts) && !self.uncompacted(skip).any(was_polled)
    }

    /// Adds to the claim about a skip whether its records had been removed. Returns `None` if the
    /// consumer only followed a wrong log start offset, which is a finding of its own.
    pub fn of_skip(&self, skip: &Skip, claim: Claim) -> Option<Claim> {
        if self.facts.dialect == Dialect::Jepsen {
            return Some(claim);
        }
        let key = self.facts.key(skip.key);
        let log = &key.log;
        let removal = self.removal_during(skip.key, skip.reading);
        let remaining = Vec::from_iter(removal.clone().uncompacted(skip.indices.clone()));
        let uncompacted = || remaining.iter().rev().copied();
        let Some(&last) = remaining.last() else {
            return Some(claim.dismissed(removal.of_compacted_at(skip.indices.start)));
        };
        // It goes on at the log start offset, or at the first record that is left from there.
        let is_refuted = |index: u32| {
            removal.is_deletion_refuted(log.order[index as usize], log.offsets.at(index))
        };
        let may_have_started_there = || {
            // A record that nobody polled may have been lost, and not deleted.
            let polled = uncompacted().find(|&index| key.at_index(index).read());
            let deleted = polled.map_or(skip.position, |index| log.offsets.at(index));
            let resumed = log.offsets.at(skip.indices.end);
            removal.may_start_within(deleted + 1..=resumed)
        };
        let is_deleted = log.offsets.at(last) < removal.bound()
            && !uncompacted().any(is_refuted)
            && may_have_started_there();
        let position = skip.position;
        if !is_deleted {
            let reset = (position < removal.deleted_below()).then(|| self.of_reset());
            return Some(claim.dismissed(reset.flatten()));
        }
        match removal.of_position(position) {
            Some(ruling) => Some(claim.at(position).dismissed(Some(ruling))),
            None if removal.is_below_reported_start(position) => None,
            None => Some(claim),
        }
    }

    /// The claim about what a consumer has passed before its first record. No rebalance moves it,
    /// because its partitions are assigned manually.
    pub fn of_first_poll(&self, skip: &Skip) -> Option<Claim> {
        let sent = self.sent_at(skip.key, skip.indices.start).unwrap_or(0);
        let claim = Claim::from(skip.key).between(sent, skip.reading.until.seq);
        self.of_skip(skip, claim)
    }
}
