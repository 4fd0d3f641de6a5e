//! The records that retention may delete at some moment.

use std::ops::Range;

use checker_history::{Acks, KeyId, Moment, OpId, Outcome};

use crate::evidence::retention::{LogEnds, Retention};
use crate::evidence::settings::uses_append_time;
use crate::excuses::{Event, Excuse, Excuses, Lack, Ruling};
use crate::facts::compaction::END;
use crate::facts::{Facts, Message, NONE};
use crate::timeline::disturbances::Disturbance;
use crate::timeline::elections::Election;

/// The records that one rule lets a broker delete.
#[derive(Clone)]
pub(super) struct Due {
    pub below: i64,
    /// The latest time at which such a record can have been sent.
    sent_by: i64,
    /// The rule, or why it is unknown whether one applies.
    rule: Result<Excuse, Lack>,
    /// The clock fault or the request.
    cause: Option<Event>,
}

impl Due {
    pub fn always(excuse: Excuse) -> Self {
        Self {
            below: i64::MAX,
            sent_by: i64::MAX,
            rule: Ok(excuse),
            cause: None,
        }
    }

    pub fn undecided(lack: Lack, below: i64) -> Self {
        Self {
            below,
            rule: Err(lack),
            ..Self::always(Excuse::RetentionByAge)
        }
    }

    /// Whether it covers a record. Without an invocation, the record's age is unknown.
    pub fn covers(&self, offset: i64, sent: Option<Moment>) -> bool {
        offset < self.below && sent.is_none_or(|it| it.seq == 0 || it.time <= self.sent_by)
    }

    pub fn excuse(&self) -> Option<Excuse> {
        self.rule.ok()
    }

    pub fn ruling(&self, send: Option<Event>, shown_by: Option<Event>) -> Ruling {
        match self.rule {
            Ok(Excuse::Request) => Ruling::Excused(Excuse::Request.because([self.cause, shown_by])),
            Ok(excuse) => Ruling::Excused(excuse.because([send, shown_by, self.cause])),
            Err(lack) => Ruling::NotJudged(lack),
        }
    }
}

/// When the records of one log were sent.
pub(super) struct Sends {
    /// By index in the log, the send that began last among the records up to there, or [`NONE`].
    /// Only records count that are certainly in every later leader's log.
    latest: Vec<u32>,
    /// The log was empty before this event.
    first: u32,
    /// For `retention.bytes`.
    ends: std::sync::OnceLock<LogEnds>,
}

impl Sends {
    pub fn of(facts: &Facts, key: KeyId) -> Self {
        let history = facts.history;
        let log = facts.key(key);
        let mut latest = NONE;
        let mut latest_seq = 0;
        let all = (0..).zip(&log.log.order).map(|(index, &number)| {
            if let Some(writer) = log.messages[number as usize].writer()
                && history.op(writer).invoked.seq > latest_seq
                && is_certainly_kept(facts, key, index)
            {
                latest = writer.0;
                latest_seq = history.op(writer).invoked.seq;
            }
            latest
        });
        let sent_at = |message: &Message| match message.writer() {
            Some(writer) if message.sends == 1 => history.op(writer).invoked.seq,
            _ => 0,
        };
        let may_have_older_records = history.config.contains_key("topic")
            || history.partial
            || history.has_late_invocations();
        let first = log.messages.iter().map(sent_at).min();
        Self {
            first: first.filter(|_| !may_have_older_records).unwrap_or(0),
            latest: all.collect(),
            ends: std::sync::OnceLock::new(),
        }
    }
}

/// Whether the record at this index of a log is in every later leader's log.
fn is_certainly_kept(facts: &Facts, key: KeyId, index: u32) -> bool {
    let log = facts.key(key);
    let number = log.log.order[index as usize];
    let message = &log.messages[number as usize];
    let is_committed = message.read() || facts.acks == Acks::All;
    is_committed
        && message.sends == 1
        && log.first(message) == log.last(message)
        && !log.log.has_conflict(index)
        && !facts.compaction().may_have_removed(key, number, END)
}

impl Excuses<'_> {
    /// What is due at a moment by each rule, the most ordinary one first.
    pub(super) fn due(&self, limits: Retention, key: KeyId, at: Moment) -> Vec<Due> {
        let mut all = Vec::from_iter(self.due_by_size(limits, key, at));
        let Some(least_age) = limits.least_age() else {
            return all;
        };
        // An operation that never completed has no time.
        let now = if at.seq == u32::MAX {
            i64::MAX
        } else {
            at.time
        };
        if least_age <= 0 {
            all.insert(0, Due::always(Excuse::RetentionByAge));
        } else if !self.deletions().has_times || now < 0 {
            all.push(Due::undecided(Lack::Times, i64::MAX));
        } else if let Some(sent_by) = limits.expired_if_sent_by(now) {
            let start = self.start_by_other_rules(limits, key, at);
            all.insert(0, self.sent_by(Excuse::RetentionByAge, key, start, sent_by));
            let risks = self.risks();
            let faults = risks.disturbances.of_clocks(self.sends(key).first, at.seq);
            // A follower deletes by its own clock too, which shows when it becomes the leader.
            let hits_leader =
                |it: &&Disturbance| risks.elections.hits_leader(it, key, it.began.seq, at.seq);
            all.extend(faults.filter(hits_leader).map(|fault| {
                let sent_by = self.expired_by_wrong_clock(limits, fault, now);
                let settled = self.settled(fault).filter(|settled| settled.seq < at.seq);
                let start = self.start_by_other_rules(limits, key, settled.unwrap_or(at));
                let due = self.sent_by(Excuse::RetentionByClock, key, start, sent_by);
                let later_start = self.log_start_after(fault, key).unwrap_or(i64::MAX);
                Due {
                    below: due.below.min(later_start),
                    cause: Some(fault.event),
                    ..due
                }
            }));
        }
        all
    }

    /// The offset below which DeleteRecords or `retention.bytes` may have deleted a log by then.
    fn start_by_other_rules(&self, limits: Retention, key: KeyId, at: Moment) -> i64 {
        let requested = self.watermarks.of(key).requested_below(at.seq);
        let by_size = self.due_by_size(limits, key, at).map(|due| due.below);
        requested.max(by_size).unwrap_or(0)
    }

    /// The moment after which a clock fault that has ended deletes nothing more.
    fn settled(&self, fault: &Disturbance) -> Option<Moment> {
        /// A deletion that the wrong clock began may take this many ns to show.
        const DELETING: i64 = 1_000_000_000;
        let ended = fault.ended.filter(|_| !self.backdates(fault))?;
        let time = ended.time.saturating_add(DELETING);
        let seq = self.facts.history.first_event_from(time);
        Some(Moment { seq, time })
    }

    /// The beginning of a log that consists of records that were sent by that time. A young record
    /// protects the older ones after it, unless it lies below `start` and is deleted anyway.
    fn sent_by(&self, excuse: Excuse, key: KeyId, start: i64, time: i64) -> Due {
        let history = self.facts.history;
        let latest = &self.sends(key).latest;
        let is_old = |&send: &u32| send == NONE || history.op(OpId(send)).invoked.time <= time;
        let log = self.facts.key(key);
        let was_sent_early = |index: u32| {
            let writer = log.messages[log.log.order[index as usize] as usize].writer();
            writer.map(|writer| is_old(&writer.0))
        };
        let is_young = |index: &u32| {
            was_sent_early(*index) == Some(false) && is_certainly_kept(self.facts, key, *index)
        };
        let mut below = self.offset_at(key, latest.partition_point(is_old));
        if below < start
            && let Some(first_kept) = log.log.offsets.after(start - 1)
            && let Some(from) = log.log.index_of(first_kept)
            && was_sent_early(from) == Some(true)
        {
            let young = (from..latest.len() as u32).find(is_young);
            below = young.map_or(i64::MAX, |index| log.log.offsets.at(index));
        }
        Due {
            below,
            sent_by: time,
            ..Due::always(excuse)
        }
    }

    /// What a request without an offset may have deleted: nothing that was sent after its end.
    pub(super) fn due_by_request(&self, key: KeyId, request: OpId) -> Due {
        let history = self.facts.history;
        let latest = &self.sends(key).latest;
        let op = history.op(request);
        let is_earlier = |&send: &u32| {
            send == NONE || op.outcome != Outcome::Ok || !op.precedes(history.op(OpId(send)))
        };
        Due {
            below: self.offset_at(key, latest.partition_point(is_earlier)),
            cause: Some(request.into()),
            ..Due::always(Excuse::Request)
        }
    }

    /// The offset at an index of the log; `i64::MAX` at its end.
    fn offset_at(&self, key: KeyId, index: usize) -> i64 {
        let log = &self.facts.key(key).log;
        match index < log.order.len() {
            true => log.offsets.at(index as u32),
            false => i64::MAX,
        }
    }

    /// Whether records that were sent during a clock fault look old for good.
    fn backdates(&self, fault: &Disturbance) -> bool {
        let is_behind = fault.clock_error.is_none_or(|it| it.behind > 0);
        is_behind && (fault.is_of_clients || uses_append_time(self.facts.history))
    }

    /// The highest log start offset that the brokers of a clock fault reported when it was over.
    fn log_start_after(&self, fault: &Disturbance, key: KeyId) -> Option<i64> {
        let ended = fault.ended?;
        let settled = self.settled(fault)?.seq;
        let all = &self.watermarks.of(key).answers;
        let later = &all[all.partition_point(|it| it.completed < settled)..];
        let mut highest = 0;
        for broker in fault.brokers() {
            let broker = Some(broker?);
            let mut own = later
                .iter()
                .filter(|it| it.sample.asked == broker && it.invoked > ended.seq);
            highest = highest.max(own.find_map(|it| it.sample.log_start)?);
        }
        Some(highest)
    }

    /// The latest time at which a record can have been sent that a clock fault let expire by `now`.
    fn expired_by_wrong_clock(&self, limits: Retention, fault: &Disturbance, now: i64) -> i64 {
        let until = fault.ended.map_or(now, |it| it.time.min(now));
        let Some(error) = fault.clock_error else {
            return until;
        };
        let expired = |at: i64, error: i64| {
            let sent_by = limits.expired_if_sent_by(at).unwrap_or(i64::MIN);
            sent_by.saturating_add(error).min(until)
        };
        let while_ahead = expired(until, if fault.is_of_clients { 0 } else { error.ahead });
        match self.backdates(fault) {
            true => while_ahead.max(expired(now, error.behind)),
            false => while_ahead,
        }
    }

    fn due_by_size(&self, limits: Retention, key: KeyId, at: Moment) -> Option<Due> {
        let records = limits.records_to_fill()?;
        if limits.is_size_unbounded() {
            return Some(Due::always(Excuse::RetentionBySize));
        }
        let facts = self.facts;
        let answers = &self.watermarks.of(key).answers;
        let arrived = answers.partition_point(|it| it.completed <= at.seq);
        // No client knows the offsets of markers, or of other gaps, but the next response does.
        let near = &answers[arrived.saturating_sub(1)..answers.len().min(arrived + 1)];
        let has_gaps = facts.in_transactions(key) || facts.has_unknown_offsets(key);
        let near = near.iter().filter(|it| it.completed <= at.seq || has_gaps);
        let high_watermark = near.filter_map(|it| it.sample.high_watermark).max();
        let since = arrived.checked_sub(1).map_or(0, |it| answers[it].invoked);
        let ends = &self.sends(key).ends;
        let ends = ends.get_or_init(|| LogEnds::of(facts, facts.key(key)));
        let end = ends.highest((since, at.seq), high_watermark.unwrap_or(0));
        Some(Due {
            below: end.saturating_sub(records),
            ..Due::always(Excuse::RetentionBySize)
        })
    }

    /// The event before which an election had not begun. The old leader can commit a record only
    /// while all of its ISR still follows it, so a clean election began after that record's send.
    pub(super) fn beginning(&self, key: KeyId, election: &Election) -> u32 {
        let history = self.facts.history;
        let offsets = &self.facts.key(key).log.offsets;
        let unclean_elections = &self.risks().unclean_elections;
        if unclean_elections.are_enabled(key, 0, u32::MAX) || history.has_late_invocations() {
            return election.earliest;
        }
        let last_committed = offsets.before(election.committed());
        let index = last_committed.and_then(|offset| offsets.index_of(offset));
        let send = index.map(|index| self.sends(key).latest[index as usize]);
        let send = send.filter(|send| *send != NONE);
        let sent = send.map_or(0, |send| history.op(OpId(send)).invoked.seq);
        // `latest` leaves out what may be compacted, which may be nearly every record.
        let own_send = index.and_then(|index| self.sent_at(key, index));
        sent.max(own_send.unwrap_or(0)).max(election.earliest)
    }

    /// The events between which the leader before an election neither restarted nor got a new log,
    /// because either would have ended its epoch. A broker whose epoch never changes shows nothing.
    pub(crate) fn steady_span(&self, key: KeyId, election: &Election) -> Option<Range<u32>> {
        let leader = election.old?;
        let all = self.risks().elections.of_key(key);
        let has_changes = all.iter().any(|any| any.old.is_some() && any.new.is_some());
        (has_changes && leader.first.sample.epoch.is_some())
            .then(|| leader.first.completed..self.beginning(key, election))
    }

    /// The offset from which on the leaders before an election can have served and deleted nothing.
    /// A deposed leader commits nothing, and its successor's first high watermark covers all that
    /// it had committed (KIP-207).
    pub(super) fn end_of_earlier_leaders(&self, election: &Election) -> i64 {
        let first = election
            .new
            .and_then(|leader| leader.first.sample.high_watermark);
        let first = first.filter(|offset| *offset >= election.committed());
        let first = first.filter(|_| self.deletions().has_safe_elections);
        first.unwrap_or(i64::MAX)
    }
}
