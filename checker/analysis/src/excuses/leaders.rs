//! The responses that Kafka allows from a broker that was deposed, restarted or newly elected.

use checker_history::{KeyId, OpId, Sample};

use super::{Claim, Excuse, Excuses, Lack, Ruling};
use crate::evidence::presence::{known_since, proven_at};
use crate::evidence::reported_watermarks::ReportedWatermarks;
use crate::timeline::disturbances::{Disturbance, Effect};
use crate::timeline::elections::Election;
use crate::timeline::watermarks::ListOffsetsResponse;

impl Excuses<'_> {
    /// The claim about the response at `position`, in which the offset that `end` selects does not
    /// cover a record that was known before the request.
    pub fn of_low_response(
        &self,
        key: KeyId,
        position: usize,
        offset: i64,
        end: fn(&Sample) -> Option<i64>,
    ) -> Claim {
        let responses = self.watermarks.of(key);
        let response = &responses.answers[position];
        let claim = Claim::from(key).missed(response.completed);
        if responses.is_from_leader_by(position, offset, end) {
            return claim;
        }
        let next = self.election_after(key, response.term);
        let had_no_successor = next.is_some_and(|it| response.invoked <= it.earliest);
        if had_no_successor && responses.claims_latest_term(position) {
            return claim;
        }
        let is_overdue = next.is_some_and(|election| self.is_overdue(response, election));
        if is_overdue && !response.is_of_follower() {
            return claim;
        }
        let [_, successor] = next.map_or([None; 2], |it| it.events());
        let reason = Excuse::DeposedLeader.because([Some(response.sample.op.into()), successor]);
        claim.dismissed(Some(Ruling::Excused(reason)))
    }

    /// Whether a record that was known by the event `known` cannot have come from a successor
    /// of the leader that gave the response at `position`. A deposed leader still covers what it
    /// has committed itself.
    pub fn misses_own_record(&self, key: KeyId, position: usize, known: u32) -> bool {
        let response = &self.watermarks.of(key).answers[position];
        // Terms that are inferred from the order of responses do not date an election.
        let next = self.election_after(key, response.sample.epoch);
        let faults = &self.risks().disturbances;
        let mut restarts = faults.restarts(response.sample.asked, known, response.completed);
        next.is_some_and(|election| known <= election.earliest)
            && !response.is_of_follower()
            && restarts.next().is_none()
    }

    /// Whether the first record that the response at `position` excludes was in the log both before
    /// it and in the final read, so that no truncation explains the response.
    pub fn keeps_excluded_record(
        &self,
        key: KeyId,
        position: usize,
        end: fn(&Sample) -> Option<i64>,
        reported: &ReportedWatermarks,
    ) -> bool {
        let facts = self.facts;
        let history = facts.history;
        let responses = self.watermarks.of(key);
        let response = &responses.answers[position];
        // The loss of a marker lowers the last stable offset, and takes no record.
        let reported_end = if facts.in_transactions(key) {
            response.sample.high_watermark
        } else {
            end(&response.sample)
        };
        let Some((offset, number)) = reported_end.and_then(|end| self.only_record_from(key, end))
        else {
            return false;
        };
        let final_read = history.drains.iter().rfind(|drain| drain.key == key);
        let is_read_at_end = final_read.is_some_and(|drain| {
            let began = history.op(drain.op).invoked.seq;
            began > response.completed && reported.delivered_since(began, key, number)
        });
        let message = &facts.key(key).messages[number as usize];
        // After a later fault, a replica that has never truncated the record may lead again.
        let mut faults = self.risks().disturbances.iter();
        let may_return = faults
            .any(|fault| !fault.is_planned && fault.overlaps(response.invoked, u32::MAX))
            && !responses.is_covered_later(position, offset, end);
        known_since(facts, message) < response.invoked && is_read_at_end && !may_return
    }

    /// The offset and the number of the first known record from `offset` on, if it has only that
    /// offset and shares it with no other record.
    fn only_record_from(&self, key: KeyId, offset: i64) -> Option<(i64, u32)> {
        let partition = self.facts.key(key);
        let log = &partition.log;
        let index = log.index_of(log.offsets.after(offset.saturating_sub(1))?)?;
        let number = log.order[index as usize];
        let offset = proven_at(self.facts, partition, (number, partition.at_index(index)))?;
        (!log.has_conflict(index)).then_some((offset, number))
    }

    /// Whether a deposed leader responds although it has had the recovery limit to learn of its
    /// successor.
    fn is_overdue(&self, response: &ListOffsetsResponse, election: &Election) -> bool {
        let history = self.facts.history;
        let faults = &self.risks().disturbances;
        let Some(new) = election.new.filter(|_| faults.are_recorded) else {
            return false;
        };
        let seen = history.op(new.first.sample.op).completed.time;
        faults.recovered_by(history, seen, self.recovery_limit) < response.invoked
    }

    /// The election that ended a term.
    fn election_after(&self, key: KeyId, term: Option<i64>) -> Option<&Election> {
        let elections = self.risks().elections.of_key(key);
        let old_term = |election: &Election| election.old.map(|old| old.term);
        let position = elections.partition_point(|election| old_term(election) < term);
        let next = elections.get(position);
        next.filter(|election| term.is_some() && old_term(election) == term)
    }

    /// Excuses the operation `served`, in which the leader of `term` ignored a deletion that was
    /// acknowledged at the event `deleted`, if its successor may have acknowledged that.
    pub(crate) fn of_deletion_by_successor(
        &self,
        key: KeyId,
        term: Option<i64>,
        deleted: u32,
        served: OpId,
    ) -> Option<Claim> {
        let election = self.election_after(key, term)?;
        let op = self.facts.history.op(served);
        let has_successor = election.new.is_some() && !election.keeps_broker;
        if !has_successor || deleted <= election.earliest || election.latest < op.invoked.seq {
            return None;
        }
        let responses = self.watermarks.of(key);
        let answers = &responses.answers;
        let first = answers.partition_point(|response| response.completed <= deleted);
        let next_of_term = (first..answers.len()).find(|&position| {
            let response = &answers[position];
            response.term == term && response.invoked > deleted && !response.is_of_follower()
        });
        let has_led_on = next_of_term.is_some_and(|position| {
            let high_watermark = answers[position].sample.high_watermark;
            high_watermark.is_some_and(|offset| responses.is_from_leader(position, offset))
        });
        if has_led_on {
            return None;
        }
        let [_, successor] = election.events();
        let reason = Excuse::DeposedLeader.because([Some(served.into()), successor]);
        let claim = Claim::from(key).missed(op.completed.seq);
        Some(claim.dismissed(Some(Ruling::Excused(reason))))
    }

    /// The claim about a broker's response with a lower leader epoch than its `earlier` one.
    pub fn of_older_epoch(
        &self,
        earlier: &ListOffsetsResponse,
        response: &ListOffsetsResponse,
    ) -> Claim {
        let history = self.facts.history;
        let faults = &self.risks().disturbances;
        let from = earlier.invoked;
        let to = response.completed;
        let restarts = faults.restarts(response.sample.asked, from, to);
        // The new process has reported the newer epoch, so it has replayed that much.
        let mut restarts = restarts.filter(|restart| !restart.has_struck_before(from));
        let recent = restarts.rfind(|restart| {
            let started = restart.ended.map_or(-1, |it| it.time);
            response.invoked < faults.recovered_by(history, started, self.recovery_limit)
        });
        let reason = recent.map(|it| Excuse::MetadataReplay.because([Some(it.event)]));
        let claim = Claim::from(response.sample.key).between(from, to);
        claim.dismissed(reason.map(Ruling::Excused))
    }

    /// The claim about a broker that served records or offsets below a log start offset that held
    /// from the event `from` on. `had_it` says that this broker had reported that offset itself,
    /// and `term` is its leader's term, if that is known.
    pub fn of_lower_log_start(
        &self,
        key: KeyId,
        (broker, term): (Option<i64>, Option<i64>),
        (from, to): (u32, u32),
        had_it: bool,
    ) -> Claim {
        let risks = self.risks();
        let claim = Claim::from(key).between(from, to);
        // A crash before the broker's own report is over, and one after it would end its epoch.
        let next = self.election_after(key, term).filter(|_| had_it);
        let is_steady = next.is_some_and(|election| {
            let is_of_term = election.old.is_some_and(|old| old.first.invoked <= from);
            is_of_term
                && self
                    .steady_span(key, election)
                    .is_some_and(|span| to < span.end)
        });
        let is_over =
            |restart: &Disturbance| is_steady || had_it && restart.has_struck_before(from);
        let restarts =
            || (risks.disturbances.restarts(broker, from, to)).filter(|fault| !is_over(fault));
        let crashes = Effect::Kill..Effect::Unknown;
        if let Some(crash) = restarts().find(|it| crashes.contains(&it.effect)) {
            return claim.because(Excuse::LogStartInCrash.because([Some(crash.event)]));
        }
        let elections = risks.elections.of_key(key).iter();
        let mut takeovers = elections.filter(|it| {
            let is_not_later = match (it.new, term) {
                (Some(new), Some(term)) => new.term <= term,
                (None, Some(_)) => false,
                (_, None) => true,
            };
            !had_it && !it.keeps_broker && is_not_later && it.overlaps(from, to)
        });
        let has_one_replica = self.facts.history.replication_factor() == Some(1)
            && risks.move_of(key, from, to).is_none();
        match takeovers.next().filter(|_| !has_one_replica) {
            Some(election) if election.new.is_some() => {
                claim.because(Excuse::LogStartOfNewLeader.because(election.events()))
            }
            Some(_) => claim.dismissed(Some(Ruling::NotJudged(Lack::LeaderEpochs))),
            None if restarts().any(|it| it.effect == Effect::Unknown) => {
                claim.dismissed(Some(Ruling::NotJudged(Lack::FaultEffect)))
            }
            None => claim,
        }
    }
}
