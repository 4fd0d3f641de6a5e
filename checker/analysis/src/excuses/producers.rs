//! What Kafka allows an idempotent or transactional producer to meet.

use checker_history::{KeyId, OpId, Outcome};

use super::{Claim, Event, Excuse, Excuses, Lack, Reason, Ruling};
use crate::facts::{Message, idempotent};
use crate::timeline::disturbances::{ClockError, Disturbance, Effect};
use crate::timeline::watermarks::ListOffsetsResponse;

/// How many records before a copy are examined. The first message of a late batch shows it at once.
const NEIGHBOURS: usize = 64;

impl Excuses<'_> {
    /// The claim about a message that was stored at each of these offsets, in ascending order.
    pub fn of_duplicate(&self, key: KeyId, message: &Message, offsets: &[i64]) -> Claim {
        let history = self.facts.history;
        let (&[.., earlier, last], Some(send)) = (offsets, message.writer()) else {
            // Nothing refutes a retry of a send that the history lacks.
            return Claim::from(key).because(Excuse::NotIdempotent.because([]));
        };
        let was_stored_late = || message.acknowledged() && self.follows_later_send(key, send, last);
        let claim = Claim::from(key).at(earlier);
        if !idempotent(history, self.facts.acks) {
            return self.by_retry(claim, send, was_stored_late);
        }
        // Once a broker has stored the new epoch's copy, it refuses the old epoch's.
        let reason = match history.renewed(history.op(send)) && !was_stored_late() {
            true => Some(Excuse::EpochBump.because([Some(send.into())])),
            false => {
                let takeovers = self.takeovers(key, send, offsets[0]).count();
                let has_one_for_each_copy = takeovers >= offsets.len() - 1;
                let reason = self.takeovers(key, send, earlier).next();
                reason.filter(|_| has_one_for_each_copy)
            }
        };
        if let Some(reason) = reason {
            return claim.because(reason);
        }
        // A producer does not expire during a transaction.
        if history.op(send).transactional || was_stored_late() {
            return claim;
        }
        match self.expiries_during(history.op(send), (key, last)) {
            None => claim.dismissed(Some(Ruling::NotJudged(Lack::Times))),
            Some(expiries) if expiries < offsets.len() as i64 - 1 => claim,
            Some(_) => claim.because(Excuse::ProducerExpiry.because([Some(send.into())])),
        }
    }

    /// Whether the record at an offset follows one whose send began after `send` had completed.
    fn follows_later_send(&self, key: KeyId, send: OpId, offset: i64) -> bool {
        let (history, key) = (self.facts.history, self.facts.key(key));
        let earlier = (0..key.log.index_of(offset).unwrap_or(0)).rev();
        let neighbours = earlier.take(NEIGHBOURS).map(|index| key.at_index(index));
        let sent_once = neighbours.filter(|message| message.sends == 1);
        let mut writers = sent_once.filter_map(Message::writer);
        self.sends_are_awaited()
            && writers.any(|other| history.op(send).precedes(history.op(other)))
    }

    /// The brokers that took over or restarted during a send, after the copy at `offset` was
    /// deleted.
    fn takeovers(&self, key: KeyId, send: OpId, offset: i64) -> impl Iterator<Item = Reason> {
        let send = self.facts.history.op(send);
        let began = send.invoked.seq;
        let ended = send.completed.seq;
        // The responses during the send, and one on either side.
        let all = &self.watermarks.of(key).answers;
        let from = all.partition_point(|it| it.completed < began);
        let to = all.partition_point(|it| it.completed < ended);
        let responses = &all[from.saturating_sub(1)..all.len().min(to + 1)];
        // An acknowledged retry was stored before its send completed.
        let may_be_deleted =
            send.outcome != Outcome::Ok || offset < self.removal(key, send.completed).bound();
        responses.windows(2).filter_map(move |pair| {
            let (old, new) = pair[0].sample.leader.zip(pair[1].sample.leader)?;
            let deletion = pair.iter().find(|it| it.sample.log_start > Some(offset));
            let deletion = deletion.filter(|_| may_be_deleted)?;
            let until = ended.min(pair[1].completed);
            let absence = match old == new {
                true => Some(self.restart_between(pair, began, until)?),
                false => self.absence(key, new, began, until),
            };
            let is_possible = absence.is_some() || self.may_have_lagged(offset, deletion);
            let [deletion, takeover] = [deletion, &pair[1]].map(|it| Some(it.sample.op.into()));
            is_possible.then(|| Excuse::ForgottenProducer.because([deletion, takeover, absence]))
        })
    }

    /// A restart of the leader of two consecutive responses, within a span of events. It rebuilds
    /// the producer state from what is left of its log.
    fn restart_between(&self, pair: &[ListOffsetsResponse], from: u32, to: u32) -> Option<Event> {
        let (old, new) = (&pair[0], &pair[1]);
        let is_same_term = old.sample.epoch.is_some() && old.sample.epoch == new.sample.epoch;
        let faults = &self.risks().disturbances;
        let mut restarts = faults.restarts(new.sample.leader, from.max(old.invoked), to);
        Some(restarts.next().filter(|_| !is_same_term)?.event)
    }

    /// A fault between two events that may have kept a broker from replicating a partition.
    fn absence(&self, key: KeyId, broker: i64, from: u32, to: u32) -> Option<Event> {
        let risks = self.risks();
        let keeps_away = |fault: &&Disturbance| match fault.effect {
            Effect::None | Effect::Clock | Effect::Move | Effect::Election => false,
            Effect::Network => true,
            _ => fault.may_hit(Some(broker)),
        };
        let mut faults = risks.disturbances.iter().filter(keeps_away);
        let fault = faults.find(|it| it.overlaps(from, to));
        (fault.map(|it| it.event)).or_else(|| risks.move_of(key, from, to))
    }

    /// Whether a follower may have missed a record for a cause that the history does not record.
    /// DeleteRecords waits for every live replica, but retention does not.
    fn may_have_lagged(&self, offset: i64, deletion: &ListOffsetsResponse) -> bool {
        let responses = self.watermarks.of(deletion.sample.key);
        !self.risks().disturbances.are_recorded
            && !responses.was_requested(offset, deletion.completed)
    }

    /// The reason why a coordinator may have misjudged a timeout by `error` ns between two
    /// events.
    pub fn wrong_clock(&self, from: u32, to: u32, error: i64) -> Option<Ruling> {
        let faults = || {
            self.risks()
                .disturbances
                .of_clocks(from, to)
                .filter(|it| !it.is_of_clients)
        };
        let fault = faults()
            .next()
            .filter(|_| ClockError::sum(faults()) >= error)?;
        let reason = Excuse::TimeoutByClock.because([Some(fault.event)]);
        Some(Ruling::Excused(reason))
    }
}
