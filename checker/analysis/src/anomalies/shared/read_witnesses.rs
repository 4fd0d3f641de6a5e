//! Shared code for the anomalies of reads at any offset: which messages a read must find.
//!
//! A witness is committed at its offset: it is the only message that was polled there, or it was
//! fetched or acknowledged with acks=all, and has only that offset, which no other message ever
//! had. So every replica whose high watermark covers that offset holds it, even a deposed leader.

use std::ops::Range;

use checker_history::{Acks, KeyId, OpId, Value};

use crate::definition::Context;
use crate::excuses::removal::{Reading, Removal};
use crate::facts::Message;
use crate::facts::random_reads::Read;
use crate::findings::{Claim, Details, Isolation};
use crate::promise::{Allowed, ProfileId, Rule, rule, source};
use crate::timeline::watermarks::ListOffsetsResponse;

pub const EXCEPTIONS: &[(ProfileId, Rule)] = &[rule(
    Allowed::ONLY_COPY,
    "messages that were committed before the loss are replaced after it",
    source::KIP_966,
)
.under(ProfileId::OneCopy)];

impl<'h> Context<'h> {
    /// The witness at an offset, with its number.
    pub(crate) fn committed_at(&self, key: KeyId, offset: i64) -> Option<(u32, &'h Message)> {
        let acks = self.facts.acks;
        let key = self.facts.key(key);
        let index = key.log.index_of(offset)?;
        let polled = self.facts.polled_at(key.key, index);
        let number = self.facts.shown_at(key.key, index);
        let message = &key.messages[number as usize];
        let is_settled = !key.log.has_conflict(index) && key.first(message) == key.last(message);
        // A late EndTxn request may undo a transaction's acknowledgement.
        let is_replicated =
            |writer| acks == Acks::All && message.acknowledged() && !self.facts.is_excused(writer);
        let was_fetched = || {
            let fetched = self.facts.random_reads().at(key.key, offset);
            acks != Acks::All && fetched.is_some_and(|record| record.value == message.value)
        };
        let is_committed =
            |writer| polled.is_some() || is_settled && (is_replicated(writer) || was_fetched());
        (!message.failed() && message.writer().is_some_and(is_committed))
            .then_some((number, message))
    }

    /// The term in which a read's broker led the partition: by the leader epoch that fenced the
    /// request, or else by that broker's responses on either side of it.
    pub(crate) fn serving_term(&self, read: &Read) -> Option<i64> {
        let op = self.facts.history.op(read.op);
        let broker = read.value.asked;
        let all = &self.watermarks.of(read.key).answers;
        let (earlier, later) =
            all.split_at(all.partition_point(|it| it.completed < op.invoked.seq));
        let is_own = |it: &&ListOffsetsResponse| {
            (broker.is_none() || it.sample.asked == broker) && !it.is_of_follower()
        };
        let before = earlier.iter().rfind(is_own);
        let after = later
            .iter()
            .filter(is_own)
            .find(|it| it.invoked > op.completed.seq);
        match read.value.epoch.filter(|it| *it >= 0) {
            Some(epoch) => {
                let mut near = before.into_iter().chain(after);
                near.any(|it| it.sample.epoch == Some(epoch))
                    .then_some(epoch)
            }
            None => before?
                .term
                .filter(|_| before.map(|it| it.term) == after.map(|it| it.term)),
        }
    }

    /// What may have been removed when a read was served.
    pub(crate) fn removal_for(&self, read: &Read) -> Removal<'h> {
        let op = self.facts.history.op(read.op);
        let reading = Reading::of_request(op, read.value.asked);
        self.excuses.removal_during(read.key, reading)
    }

    /// The witnesses within some offsets that a read must find.
    pub(crate) fn retained(
        &self,
        read: &Read,
        within: Range<i64>,
    ) -> impl Iterator<Item = (i64, &'h Message)> {
        // Only the beginning of a log is deleted, so nothing after a returned record was.
        let returned = read.value.records.iter().map(|record| record.0).min();
        let start = self
            .removal_for(read)
            .bound()
            .min(returned.unwrap_or(i64::MAX));
        self.uncompacted(read, within.start.max(start)..within.end)
    }

    /// The witnesses within some offsets that compaction cannot have removed before a read.
    pub(crate) fn uncompacted(
        &self,
        read: &Read,
        within: Range<i64>,
    ) -> impl Iterator<Item = (i64, &'h Message)> {
        let key = read.key;
        let log = &self.facts.key(key).log;
        let index_from = |offset: i64| {
            let first = log.offsets.after(offset.saturating_sub(1));
            first
                .and_then(|first| log.index_of(first))
                .unwrap_or(log.order.len() as u32)
        };
        let indices = index_from(within.start)..index_from(within.end);
        let offsets = self
            .removal_for(read)
            .uncompacted(indices)
            .map(|index| log.offsets.at(index));
        offsets.filter_map(move |offset| Some((offset, self.committed_at(key, offset)?.1)))
    }

    /// Whether the record with this offset and value is such a witness.
    pub(crate) fn is_retained(&self, read: &Read, offset: i64, value: Value) -> bool {
        let mut witness = self.uncompacted(read, offset..offset.saturating_add(1));
        offset >= self.removal_for(read).bound()
            && witness.any(|(_, message)| message.value == value)
    }

    /// The same as [`Self::serving_epoch`], or else that broker's epoch in its next response.
    pub(crate) fn highest_serving_epoch(&self, read: &Read) -> Option<i64> {
        self.serving_epoch(read).or_else(|| {
            let ended = self.facts.history.op(read.op).completed.seq;
            let all = &self.watermarks.of(read.key).answers;
            let mut later = all[all.partition_point(|it| it.completed < ended)..].iter();
            let next = later.find(|it| it.invoked > ended && it.sample.asked == read.value.asked);
            next?.sample.epoch
        })
    }

    /// The leader epoch of the broker that served a read.
    pub(crate) fn serving_epoch(&self, read: &Read) -> Option<i64> {
        let has_epochs = self.watermarks.of(read.key).highest_epoch.is_some();
        (read.value.epoch).or_else(|| self.serving_term(read).filter(|_| has_epochs))
    }

    /// The claim about a read that is wrong at `offset`: the time from that record's send until the
    /// response. Another record may have replaced it later, so a crash after the read counts too.
    pub(crate) fn claim_of_read(&self, read: &Read, offset: i64) -> Claim {
        let history = self.facts.history;
        let witness = self.committed_at(read.key, offset).map(|(_, it)| it);
        let time = |op: Option<OpId>| op.map(|it| history.op(it));
        let sent = time(witness.and_then(Message::writer)).map_or(0, |it| it.invoked.seq);
        let shown_by = witness.and_then(|message| message.first_reader().or(message.writer()));
        let known = time(shown_by).map_or(0, |op| op.completed.seq);
        let read_at = history.op(read.op);
        let from = if sent < read_at.completed.seq {
            sent
        } else {
            0
        };
        Claim::from(read.key).between(from, known.max(read_at.completed.seq))
    }

    /// The details of a read, and of the witness at `offset`, if there is one.
    pub(crate) fn read_details(&self, read: &Read, offset: i64) -> Details<'h> {
        let mut details = Details::new(self.facts.history).key(read.key);
        if let Some((_, message)) = self.committed_at(read.key, offset) {
            details = details.value(message.value).reader(message.first_reader());
        }
        let isolation = if read.value.read_committed {
            Isolation::ReadCommitted
        } else {
            Isolation::ReadUncommitted
        };
        details
            .offset(offset)
            .requested(read.value.at)
            .returned(read.value.offset)
            .asked(read.value.asked)
            .json("version", read.value.version)
            .isolation(isolation)
            .json("max-bytes", read.value.max_bytes)
            .op(Some(read.op))
    }
}
