//! What the rest of a log shows about the time at which a message was lost.
//!
//! A truncation removes a suffix of the log, and the next leader writes the same offsets again. So
//! a message that survives at or above the offset of a lost one was stored after that truncation.

use std::cell::OnceCell;

use checker_history::{Acks, History, KeyId, Op};

use super::full_reads::FullRead;
use crate::facts::{Facts, KeyFacts, Message, NONE};
use crate::timeline::elections::Election;
use crate::timeline::watermarks::{Epochs, KeyResponses};

/// The broker that acknowledged a send, and the leader epochs in which it can have done so.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Acknowledgement {
    pub broker: i64,
    pub epochs: Epochs,
}

impl Acknowledgement {
    pub fn of(history: &History, responses: &KeyResponses, key: KeyId, send: &Op) -> Option<Self> {
        let broker = history.acknowledged_by(send, key)?;
        let epochs = responses.epochs_of(broker, (send.invoked.seq, send.completed.seq));
        Some(Self { broker, epochs })
    }
}

/// The nearest message that has stayed in the log at or above the offset of a lost one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Survivor {
    /// The invocation of its send.
    pub sent: u32,
    /// The completion of its send.
    pub stored: u32,
    pub acknowledgement: Option<Acknowledgement>,
}

/// The events that limit which election or crash can have lost a message.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LossEvidence {
    pub survivor: Option<Survivor>,
    /// The leader of this term had still committed what was lost at the offset.
    pub committed_in: Option<i64>,
    /// The leader of this term already lacked it.
    pub missed_in: Option<i64>,
    /// The first response whose high watermark covered the offset.
    pub first_covered: Option<u32>,
    /// The invocation of the last full read that returned the message; 0 if none did.
    pub last_returned: u32,
}

impl LossEvidence {
    /// Whether the election falls between the two terms.
    pub fn admits(&self, election: &Election) -> bool {
        let is_too_early = (election.new).is_some_and(|new| Some(new.term) <= self.committed_in);
        let terms = election.old.zip(self.missed_in);
        let is_too_late = terms.is_some_and(|(old, missed_in)| old.term >= missed_in);
        !is_too_early && !is_too_late
    }
}

/// The messages of one partition that were in its log at the end. It computes nothing until a
/// message is lost.
pub(crate) struct Survivors<'e> {
    facts: &'e Facts<'e>,
    key: &'e KeyFacts,
    responses: &'e KeyResponses,
    full_reads: &'e [FullRead],
    /// The index and the number of each survivor, ascending.
    by_index: OnceCell<Vec<(u32, u32)>>,
    /// The highest high watermark up to each response.
    highest_watermarks: OnceCell<Vec<i64>>,
}

impl<'e> Survivors<'e> {
    pub fn new(
        facts: &'e Facts<'e>,
        key: &'e KeyFacts,
        responses: &'e KeyResponses,
        full_reads: &'e [FullRead],
    ) -> Self {
        Self {
            facts,
            key,
            responses,
            full_reads,
            by_index: OnceCell::new(),
            highest_watermarks: OnceCell::new(),
        }
    }

    /// The evidence about the lost message with that number.
    pub fn of(&self, number: u32) -> LossEvidence {
        let mut full_reads = self.full_reads.iter();
        let last_read = full_reads.rfind(|full_read| full_read.returned(number));
        let mut evidence = LossEvidence {
            last_returned: last_read.map_or(0, |full_read| full_read.invoked),
            ..LossEvidence::default()
        };
        let message = &self.key.messages[number as usize];
        let Some((index, send)) = self.index_and_send(message) else {
            return evidence;
        };
        let offset = self.key.log.offsets.at(index);
        evidence.first_covered = self.first_covering(offset);
        // The loss of its marker or of its coordinator's state hides a transactional message too.
        if send.transactional || self.survives(number) || self.may_be_passed_over(offset) {
            return evidence;
        }
        let Some((survivor_index, survivor)) = self.nearest_from(index) else {
            return evidence;
        };
        evidence.survivor = Some(survivor);
        if survivor_index == index {
            evidence.committed_in = self.term_that_covered(offset, survivor.sent);
        }
        evidence
    }

    /// The only index of an acknowledged message, and its only send.
    fn index_and_send(&self, message: &Message) -> Option<(u32, &'e Op)> {
        let history = self.facts.history;
        let index = self.key.first(message);
        let is_certain = message.acknowledged()
            && message.sends == 1
            && index != NONE
            && index == self.key.last(message)
            && !history.has_late_invocations();
        let send = message.writer().filter(|_| is_certain)?;
        Some((index, history.op(send)))
    }

    /// Without `acks=all`, no profile allows the loss of a polled message.
    fn survives(&self, number: u32) -> bool {
        match self.full_reads.last() {
            Some(full_read) => full_read.returned(number),
            None => self.facts.acks != Acks::All && self.key.messages[number as usize].read_ok(),
        }
    }

    /// Whether the reads that returned the survivors may have begun above that offset.
    fn may_be_passed_over(&self, offset: i64) -> bool {
        let start = self.full_reads.last().map(|full_read| full_read.drain.from);
        start.max(self.responses.log_start) > Some(offset)
    }

    fn nearest_from(&self, index: u32) -> Option<(u32, Survivor)> {
        let by_index = self.by_index.get_or_init(|| {
            let numbered = (0..).zip(&self.key.messages);
            let survivors = numbered.filter(|&(number, _)| self.survives(number));
            let mut by_index = Vec::from_iter(survivors.filter_map(|(number, message)| {
                let (index, _) = self.index_and_send(message)?;
                Some((index, number))
            }));
            by_index.sort_unstable();
            by_index
        });
        let nearest = by_index.partition_point(|&(other, _)| other < index);
        let &(_, number) = by_index.get(nearest)?;
        let (index, send) = self.index_and_send(&self.key.messages[number as usize])?;
        let survivor = Survivor {
            sent: send.invoked.seq,
            stored: send.completed.seq,
            acknowledgement: Acknowledgement::of(
                self.facts.history,
                self.responses,
                self.key.key,
                send,
            ),
        };
        Some((index, survivor))
    }

    /// The term of the leader's last response before an event, if it covered the offset.
    fn term_that_covered(&self, offset: i64, event: u32) -> Option<i64> {
        let answers = &self.responses.answers;
        let arrived = answers.partition_point(|response| response.completed < event);
        let last = (0..arrived).rfind(|&position| self.responses.claims_latest_term(position))?;
        let response = &answers[last];
        (response.term).filter(|_| response.sample.high_watermark > Some(offset))
    }

    fn first_covering(&self, offset: i64) -> Option<u32> {
        let answers = &self.responses.answers;
        let highest = self.highest_watermarks.get_or_init(|| {
            let mut highest = 0;
            Vec::from_iter(answers.iter().map(|response| {
                highest = response.sample.high_watermark.unwrap_or(0).max(highest);
                highest
            }))
        });
        let first = highest.partition_point(|&watermark| watermark <= offset);
        answers.get(first).map(|response| response.completed)
    }
}
