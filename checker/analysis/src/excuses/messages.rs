//! The claim about a missing message, and what removed it in the end.

use std::ops::Range;

use checker_history::{Acks, KeyId};

use super::late_end_txn::blaming;
use super::removal::Removal;
use super::{Claim, Excuse, Excuses, Lack, Lost, Ruling};
use crate::evidence::full_reads::FullReads;
use crate::evidence::presence::proven_at;
use crate::evidence::survivors::Acknowledgement;
use crate::facts::compaction::END;
use crate::facts::{Message, NONE};
use crate::timeline::watermarks::ListOffsetsResponse;

impl<'h> Excuses<'h> {
    /// The claim about a message that is missing. No removal is considered.
    pub fn of_message(&self, key: KeyId, message: &Message) -> Claim {
        let history = self.facts.history;
        let log = self.facts.key(key);
        let writer = message.writer().map(|writer| history.op(writer));
        let sent = writer.filter(|_| !self.has_late_invocations);
        let last = Some(log.last(message)).filter(|it| *it != NONE && message.sends <= 1);
        let offset = last.map(|index| log.log.offsets.at(index));
        // With acks=1, only a read shows that a record was committed.
        let was_fetched = |offset| {
            let fetched = self.facts.random_reads().at(key, offset);
            fetched.is_some_and(|it| it.value == message.value)
        };
        let was_fetched = self.facts.acks != Acks::All && offset.is_some_and(was_fetched);
        Claim {
            sent: sent.map_or(0, |it| it.invoked.seq),
            stored: writer.map_or(u32::MAX, |writer| writer.completed.seq),
            offset,
            value: Some(message.value),
            writer: message.writer(),
            acknowledgement: self.acknowledgement(key, message),
            ..Claim::of_message(key, message.read_ok() || was_fetched)
        }
    }

    /// Who acknowledged the only known copy of a message.
    pub fn acknowledgement(&self, key: KeyId, message: &Message) -> Option<Acknowledgement> {
        let history = self.facts.history;
        let log = self.facts.key(key);
        let has_one_copy = message.sends == 1 && log.first(message) == log.last(message);
        let send = message
            .writer()
            .filter(|_| has_one_copy && message.acknowledged())?;
        Acknowledgement::of(history, self.watermarks.of(key), key, history.op(send))
    }

    /// The claim about a message that a read has missed at `offset`, by the time of `removal`.
    pub fn of_missing(
        &self,
        key: KeyId,
        number: u32,
        offset: Option<i64>,
        removal: &Removal,
    ) -> Claim {
        let message = &self.facts.key(key).messages[number as usize];
        let claim = self.of_message(key, message).missed(removal.at.seq);
        if let Some(ruling) = removal.of_message(number, offset) {
            return Claim { offset, ..claim }.dismissed(Some(ruling));
        }
        let is_hole = self.leaves_hole(key, message) && offset >= Some(removal.bound());
        let lost = match is_hole {
            false => Lost::Tail,
            true if message.read() => Lost::PolledHole,
            true => Lost::Middle,
        };
        self.of_lost(claim.losing(lost))
    }

    /// Adds whether a late EndTxn request may have hidden a lost message.
    pub fn of_lost(&self, claim: Claim) -> Claim {
        blaming(self.facts, claim, claim.writer.as_slice())
    }

    /// Without `acks=all`, records that only the leader had are truncated along with everything
    /// after them, and the next leader reuses the offsets. So an election does not explain a hole:
    /// an offset at which nothing is read, below offsets at which something is. In a log with other
    /// gaps, the next leader may simply have skipped that offset.
    pub(super) fn leaves_hole(&self, key: KeyId, message: &Message) -> bool {
        let facts = self.facts;
        message.index != NONE
            && facts
                .last_read(key)
                .is_some_and(|last| message.index < last)
            && !facts.in_transactions(key)
            && !facts.has_gaps(key)
            && !self.has_polled_rival(key, message.index)
    }

    /// Whether several messages had an index, and one of them was polled.
    fn has_polled_rival(&self, key: KeyId, index: u32) -> bool {
        let key = self.facts.key(key);
        let mut rivals = key.log.messages_at(index);
        key.log.has_conflict(index) && rivals.any(|number| key.messages[number as usize].read())
    }

    /// What removed the messages of one partition by the end of the history.
    pub fn final_removal<'e>(&'e self, key: KeyId, full_reads: &'e FullReads) -> FinalRemoval<'e> {
        FinalRemoval {
            excuses: self,
            full_reads,
            key,
            at_end: self.removal_at_end(key),
            shown: None,
        }
    }
}

/// The result of [`Excuses::final_removal`].
pub(crate) struct FinalRemoval<'e> {
    excuses: &'e Excuses<'e>,
    full_reads: &'e FullReads,
    key: KeyId,
    at_end: Removal<'e>,
    /// For the last response that was used, because consecutive messages share it.
    shown: Option<(u32, Removal<'e>)>,
}

impl<'e> FinalRemoval<'e> {
    /// Whether any message may have been removed.
    pub fn is_possible(&self) -> bool {
        let responses = self.excuses.watermarks.of(self.key);
        responses.log_start.max(responses.requested_below(u32::MAX)) > Some(0)
            || self.excuses.facts.compaction().is_judged()
    }

    /// The excuse that [`Self::of`] would name for a deleted message at that offset, if the
    /// response that showed the last deletion also shows this one.
    #[inline]
    pub fn as_before(&self, number: u32, message: &Message, offset: i64) -> Option<Excuse> {
        let (_, removal) = self.shown.as_ref()?;
        let last_read = self.full_reads.of(self.key).last();
        let is_gone = removal.newly_shown().contains(&offset)
            && !last_read.is_some_and(|it| it.returned(number));
        removal.excuse(message, offset).filter(|_| is_gone)
    }

    /// The claim about a message that is not known to be in the log at the end, if its removal is
    /// ruled on.
    pub fn of(&mut self, number: u32) -> Option<Claim> {
        let excuses = self.excuses;
        let key = self.key;
        let log = excuses.facts.key(key);
        let responses = excuses.watermarks.of(key);
        let message = &log.messages[number as usize];
        let last_read = self.full_reads.of(key).last();
        if last_read.is_some_and(|it| it.returned(number)) {
            return None;
        }
        let last = Some(log.last(message)).filter(|it| *it != NONE);
        let offset = last.map(|index| log.log.offsets.at(index));
        let ruled = |ruling, missed| {
            let claim = excuses.of_message(key, message).missed(missed);
            Some(Claim { offset, ..claim }.dismissed(Some(ruling)))
        };
        // If the first response above the message was wrong, the deletion may have come later.
        let first = offset.and_then(|it| responses.first_above(it));
        let for_good = || offset.and_then(|it| responses.first_above_for_good(it));
        let later = std::iter::once_with(|| first.and_then(|_| for_good())).flatten();
        for response in first.into_iter().chain(later) {
            if let Some(ruling) = self.shown_by(response).of_message(number, offset) {
                return ruled(ruling, response.completed);
            }
        }
        if let Some(response) = first.and_then(|_| for_good()) {
            let reset = excuses
                .of_reset()
                .filter(|_| self.at_end.deleted_below() > 0);
            let ruling = reset.unwrap_or(Ruling::NotJudged(Lack::ReadBelowLogStart));
            return ruled(ruling, response.completed);
        }
        let proven = self.full_reads.proven_at(key, number);
        let was_sought = last_read.is_some_and(|it| proven < it.invoked);
        if message.read() && !was_sought {
            return None;
        }
        // Without a response that shows a deletion, a message may simply be unread.
        let ruling = self.at_end.of_message(number, offset);
        ruled(
            ruling.filter(|it| *it != Ruling::NotJudged(Lack::LogStart))?,
            u32::MAX,
        )
    }

    /// The claim about an unread message that consumers may have passed when they reset their
    /// positions.
    pub fn of_skipped(&self, message: &Message) -> Option<Claim> {
        let has_deletions = self.at_end.deleted_below() > 0;
        let ruling = self.excuses.of_reset().filter(|_| has_deletions)?;
        Some(
            self.excuses
                .of_message(self.key, message)
                .dismissed(Some(ruling)),
        )
    }

    fn shown_by(&mut self, response: &ListOffsetsResponse) -> &Removal<'e> {
        self.shown
            .take_if(|(known, _)| *known != response.completed);
        let (_, removal) = self.shown.get_or_insert_with(|| {
            let op = response.sample.op;
            let start = response.sample.log_start.unwrap_or(0);
            let removal = self.excuses.removal_shown_by(self.key, op, start);
            (response.completed, removal)
        });
        removal
    }

    /// The deleted offsets at which no message is known, for those that have no offset.
    pub fn vacancies(&self) -> Vacancies<'e> {
        let responses = self.excuses.watermarks.of(self.key);
        let deleted = responses.log_start.max(responses.requested_below(u32::MAX));
        let deleted = deleted.unwrap_or(0);
        let all = self.vacancies_below(deleted);
        // A log start offset that is too high still shows the deletion of the offsets that were
        // due. But `wrong-log-start` reports it only if it passes a message with a known offset.
        // Otherwise a message without an offset is the only sign of a premature deletion.
        let due = all.removal.deleted_below();
        if all.last >= due && self.has_proven_message_in(due..deleted) {
            return self.vacancies_below(due);
        }
        all
    }

    fn has_proven_message_in(&self, offsets: Range<i64>) -> bool {
        let facts = self.excuses.facts;
        let key = facts.key(self.key);
        (0..)
            .zip(&key.messages)
            .filter_map(|numbered| proven_at(facts, key, numbered))
            .any(|offset| offsets.contains(&offset))
    }

    /// The first event at which a consumer had polled a message above `offset`.
    fn first_poll_above(&self, offset: i64) -> Option<u32> {
        let facts = self.excuses.facts;
        let key = facts.key(self.key);
        (0..)
            .zip(&key.messages)
            .filter(|&numbered| proven_at(facts, key, numbered) > Some(offset))
            .filter_map(|(_, message)| message.first_reader())
            .map(|poll| facts.history.op(poll).completed.seq)
            .min()
    }

    fn vacancies_below(&self, deleted: i64) -> Vacancies<'e> {
        let excuses = self.excuses;
        let key = self.key;
        let log = &excuses.facts.key(key).log;
        let responses = excuses.watermarks.of(key);
        let known = log
            .offsets
            .iter()
            .take_while(|offset| *offset < deleted)
            .count();
        let last = (0..deleted).rfind(|offset| log.index_of(*offset).is_none());
        // No message that was sent later can have got that offset.
        let is_passed =
            |it: &&ListOffsetsResponse| it.sample.high_watermark.max(it.sample.log_start) > last;
        let passed = responses.answers.iter().find(is_passed);
        let request = responses
            .last_request(u32::MAX)
            .filter(|it| Some(it.0) > last);
        let requested = request.map(|(_, op)| excuses.facts.history.op(op).completed.seq);
        let polled = last.and_then(|offset| self.first_poll_above(offset));
        let shown = last.and_then(|it| responses.first_above(it));
        Vacancies {
            excuses,
            key,
            left: deleted - known as i64,
            last: last.unwrap_or(0),
            sent_before: passed
                .map(|it| it.completed)
                .into_iter()
                .chain(requested)
                .chain(polled)
                .min(),
            removal: match shown {
                Some(it) => excuses.removal_shown_by(key, it.sample.op, deleted),
                None => excuses.removal(key, END),
            },
        }
    }
}

/// The result of [`FinalRemoval::vacancies`]. Each offset explains one message.
pub(crate) struct Vacancies<'e> {
    excuses: &'e Excuses<'e>,
    key: KeyId,
    left: i64,
    /// The highest of the offsets.
    last: i64,
    sent_before: Option<u32>,
    removal: Removal<'e>,
}

impl Vacancies<'_> {
    /// The claim about a message without an offset, if it can have had one of these.
    pub fn take(&mut self, message: &Message) -> Option<Claim> {
        let claim = self.excuses.of_message(self.key, message);
        if self.left <= 0 || self.sent_before.is_none_or(|it| claim.sent >= it) {
            return None;
        }
        let ruling = self.removal.of_deleted(message, self.last)?;
        self.left -= 1;
        let claim = claim.at(self.last).missed(self.removal.at.seq);
        Some(claim.dismissed(Some(ruling)))
    }
}
