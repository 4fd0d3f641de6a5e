//! Whether retention, DeleteRecords or compaction explains a missing record.
//!
//! Retention deletes only the beginning of a log. So for any moment there is an offset below which
//! all records were *due*, by their age or by the size of what followed them. It is further bounded
//! by the log start offsets that the leaders of that moment reported afterwards, and so is a
//! request that had not been acknowledged. No removal explains a record that its replica serves
//! later.

mod cleanable;
mod due;
mod later_reads;
mod log_start;
mod reading;
mod requests;

use std::ops::{Range, RangeInclusive};
use std::sync::OnceLock;

use checker_history::{Function, KeyId, Moment, Op, OpId, Outcome};

use super::{Event, Excuse, Excuses, Lack, Ruling};
use crate::evidence::consumer_starts::ConsumerStarts;
use crate::evidence::retention::{Period, Retention};
use crate::evidence::settings::{acknowledges_one_copy, changes, elects_uncleanly, setting};
use crate::evidence::visibility_delay::VisibilityDelay;
use crate::facts::compaction::END;
use crate::facts::{Dialect, Facts, Message, NONE};
use crate::timeline::disturbances::Disturbance;
use crate::timeline::elections::{Election, may_be_same};
use crate::timeline::watermarks::ListOffsetsResponse;
use cleanable::Cleanable;
use due::{Due, Sends};
use later_reads::{LaterReads, polls_by_key};
pub(crate) use reading::{Reader, Reading};
use requests::Requests;

/// The topic settings that change what compaction removes.
/// Each has a name for a topic, and one for the brokers' default.
const OF_COMPACTION: [(&str, &str); 3] = [
    ("cleanup.policy", "log.cleanup.policy"),
    ("delete.retention.ms", "log.cleaner.delete.retention.ms"),
    ("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms"),
];

/// What may delete one partition's records, besides requests that name their offset.
struct Policy {
    retention: Result<Vec<Period>, Lack>,
    requests_without_offset: Vec<OpId>,
    /// The first event at which a client changed how it is compacted.
    compaction_changed: Option<u32>,
}

/// The policies of a run, and what is needed to apply them. Each list is by key.
pub(super) struct Deletions {
    pub has_times: bool,
    /// Whether any topic's settings were changed.
    has_changes: bool,
    /// The settings promise that a new leader has every committed record.
    has_safe_elections: bool,
    has_unstable_log_start: OnceLock<bool>,
    policies: Vec<OnceLock<Policy>>,
    sends: Vec<OnceLock<Sends>>,
    /// For each election, the offset below which every record was due by its end.
    due_by_elections: Vec<OnceLock<Vec<i64>>>,
    requests: OnceLock<Vec<Requests>>,
    polls: OnceLock<Vec<Vec<(OpId, u32)>>>,
    later_reads: Vec<OnceLock<LaterReads>>,
    cleanable: Vec<OnceLock<Cleanable>>,
}

impl Deletions {
    fn of(facts: &Facts) -> Self {
        fn by_key<T>(facts: &Facts) -> Vec<OnceLock<T>> {
            facts.keys.iter().map(|_| OnceLock::new()).collect()
        }
        let mut ops = facts.history.ops().iter();
        Self {
            has_times: facts.history.has_nanosecond_times(),
            has_changes: ops.any(|op| op.function == Function::ChangeTopic),
            has_safe_elections: !elects_uncleanly(facts.history)
                && !acknowledges_one_copy(facts.history),
            has_unstable_log_start: OnceLock::new(),
            policies: by_key(facts),
            sends: by_key(facts),
            due_by_elections: by_key(facts),
            requests: OnceLock::new(),
            polls: OnceLock::new(),
            later_reads: by_key(facts),
            cleanable: by_key(facts),
        }
    }
}

impl Policy {
    fn of(excuses: &Excuses, key: KeyId) -> Self {
        let history = excuses.facts.history;
        let has_changes = excuses.deletions().has_changes;
        let periods = match has_changes {
            true => Period::all(history, key, excuses.recovery_limit),
            false => Retention::of(history).map(|limits| vec![Period::whole_run(limits)]),
        };
        let changes = has_changes
            .then(|| changes(history, key))
            .into_iter()
            .flatten();
        // The limits of compaction mean nothing to a topic until a change makes it compacted.
        let is_relevant = |name: &str| name == "cleanup.policy" || history.compacts();
        let of_compaction = changes.filter(|(_, settings)| {
            OF_COMPACTION.iter().any(|&(name, of_brokers)| {
                let before = setting(history, name, of_brokers);
                let before = before.map(|it| it.as_str().map_or(it.to_string(), str::to_owned));
                let after = settings.get(name).filter(|_| is_relevant(name));
                after.is_some_and(|after| may_remove_more(name, before.as_deref(), after))
            })
        });
        Self {
            retention: match history.compacts() && !history.has_record_keys() {
                true => Err(Lack::RecordKeys),
                false => periods.ok_or(Lack::RetentionSettings),
            },
            requests_without_offset: history.deletions_without_offset(Some(key)).collect(),
            compaction_changed: of_compaction.map(|(op, _)| op.invoked.seq).min(),
        }
    }

    /// What the history lacks to rule out that retention has deleted a record.
    fn lack(&self) -> Option<Lack> {
        match &self.retention {
            Ok(periods) => {
                let is_complete = periods.iter().all(|period| period.limits.is_complete);
                (!is_complete).then_some(Lack::RetentionSettings)
            }
            Err(lack) => Some(*lack),
        }
    }
}

/// Whether a new value of one of [`OF_COMPACTION`] may remove a record that the run's first value
/// keeps. If not, the first value still bounds what may be gone.
fn may_remove_more(name: &str, first: Option<&str>, new: &str) -> bool {
    let number = |text: &str| text.trim().parse::<i64>().ok();
    match (name, first) {
        ("cleanup.policy", first) => {
            let first = first.unwrap_or("delete");
            let is_old = |policy: &str| first.split(',').any(|old| old.trim() == policy.trim());
            !new.split(',').all(is_old)
        }
        // Without a recorded minimum lag, the checker assumes none.
        ("min.compaction.lag.ms", None) => number(new).is_none(),
        (_, Some(first)) => number(first)
            .zip(number(new))
            .is_none_or(|(first, new)| new < first),
        (_, None) => true,
    }
}

/// What may have been removed from one partition by one moment.
#[derive(Clone)]
pub(crate) struct Removal<'e> {
    excuses: &'e Excuses<'e>,
    key: KeyId,
    pub at: Moment,
    /// The read that ended at that moment.
    reading: Reading,
    /// The offset below which requests may have deleted records, and the highest request.
    requested: Option<(i64, OpId)>,
    /// The highest log start offset that had been reported, rightly or not.
    reported: i64,
    /// The same at any time.
    ever_reported: i64,
    is_compaction_unknown: bool,
    /// The highest log start offset that the responses leave possible.
    possible: i64,
    due: Vec<Due>,
    /// The operation that shows the log's start, if the caller has one.
    shown_by: Option<OpId>,
}

impl<'h> Excuses<'h> {
    /// What may be missing from a read that ended at that moment.
    pub fn removal(&self, key: KeyId, at: Moment) -> Removal<'_> {
        self.removal_during(key, Reading::any(at))
    }

    /// What may be missing from one particular read.
    pub fn removal_during(&self, key: KeyId, reading: Reading) -> Removal<'_> {
        let mut removal = Removal {
            reading,
            ..self.unbounded_removal(key, reading.until)
        };
        if reading.reader == Reader::SteadyConsumer {
            removal.due.clear();
            removal.requested = None;
            removal.reported = i64::MIN;
        }
        let requested = removal.requested.map(|(before, _)| before);
        let requested = requested.filter(|_| reading.reader != Reader::Unknown);
        if removal.due.is_empty() && requested.is_none() {
            return removal;
        }
        let until = VisibilityDelay::between_brokers(self.facts.history).after(reading.until);
        let span = (reading.since, until);
        // The last leader is taken to have deleted by retention what others had.
        let of_last_leader = self.watermarks.of(key).log_start_of_last_leader(until);
        let of_last_leader = of_last_leader.unwrap_or(i64::MAX);
        if !removal.due.is_empty() {
            removal.possible = self.highest_log_start(key, reading.broker, span, of_last_leader);
        }
        if let Some(requested) = requested {
            // A request may time out because its leader fails, and then never reach the next one.
            let limit = match reading.reader {
                Reader::FinalRead => requested.min(of_last_leader),
                _ => requested,
            };
            removal.limit_requests(|| self.highest_log_start(key, reading.broker, span, limit));
        }
        removal
    }

    /// What may have been removed by the end of the history. A request that no later response
    /// confirms has deleted nothing, unless it was acknowledged.
    pub(super) fn removal_at_end(&self, key: KeyId) -> Removal<'_> {
        let mut removal = self.removal(key, END);
        let ended = |(_, request): (i64, OpId)| self.facts.history.op(request).completed.seq;
        let responses = self.watermarks.of(key);
        let ended = removal.requested.map(ended);
        if ended.is_some_and(|event| responses.log_start_of_last_leader(event).is_some()) {
            let reported = removal.ever_reported;
            removal.limit_requests(|| reported);
        }
        removal
    }

    /// The highest offset that a client can have taken for the beginning of a log by that moment:
    /// one that a leader may have told it, or that it had requested as the log start offset.
    pub(super) fn highest_beginning(&self, key: KeyId, at: Moment) -> i64 {
        let has_no_start = self.watermarks.of(key).log_start.is_none();
        if has_no_start && self.policy(key).lack().is_some() || self.of_reset().is_some() {
            return i64::MAX;
        }
        let mut removal = self.unbounded_removal(key, at);
        if !removal.due.is_empty() {
            let until = VisibilityDelay::between_brokers(self.facts.history).after(at);
            removal.possible = self.highest_log_start(key, None, (0, until), i64::MAX);
        }
        removal.bound()
    }

    /// What may be missing below the offset at which an operation shows that the log starts.
    pub fn removal_shown_by(&self, key: KeyId, op: OpId, log_start: i64) -> Removal<'_> {
        Removal {
            possible: log_start,
            shown_by: Some(op),
            ..self.unbounded_removal(key, self.facts.history.op(op).completed)
        }
    }

    pub(super) fn deletions(&self) -> &Deletions {
        self.deletions.get_or_init(|| Deletions::of(self.facts))
    }

    /// When and where consumers began to fetch.
    pub fn consumer_starts(&self) -> &ConsumerStarts {
        (self.consumer_starts).get_or_init(|| ConsumerStarts::of(self.facts))
    }

    fn requests(&self, key: KeyId) -> &Requests {
        let derive = || Requests::all(self.facts, self.watermarks);
        &self.deletions().requests.get_or_init(derive)[key.at()]
    }

    pub(super) fn polls_of(&self, key: KeyId) -> &[(OpId, u32)] {
        &self.deletions().polls.get_or_init(|| polls_by_key(self))[key.at()]
    }

    fn later_reads(&self, key: KeyId) -> &LaterReads {
        self.deletions().later_reads[key.at()].get_or_init(|| LaterReads::of(self, key))
    }

    fn policy(&self, key: KeyId) -> &Policy {
        self.deletions().policies[key.at()].get_or_init(|| Policy::of(self, key))
    }

    /// Rules on records that a consumer passed when it reset its position to the log start offset.
    /// The history does not record what it was told. That matters if a leader has ever taken a log
    /// start offset back, because the records may then still exist.
    pub fn of_reset(&self) -> Option<Ruling> {
        let is_unstable = self.deletions().has_unstable_log_start.get_or_init(|| {
            let mut all = self.watermarks.iter();
            all.any(|(_, responses)| responses.log_starts_taken_back().next().is_some())
        });
        is_unstable.then_some(Ruling::NotJudged(Lack::UnstableLogStart))
    }

    /// The limits that had last been requested for a partition by an event.
    pub fn retention(&self, key: KeyId, event: u32) -> Option<Retention> {
        let mut periods = self.policy(key).retention.as_ref().ok()?.iter();
        Some(periods.rfind(|it| it.from <= event)?.limits)
    }

    fn sends(&self, key: KeyId) -> &Sends {
        self.deletions().sends[key.at()].get_or_init(|| Sends::of(self.facts, key))
    }

    fn unbounded_removal(&self, key: KeyId, at: Moment) -> Removal<'_> {
        let responses = self.watermarks.of(key);
        let mut removal = Removal {
            excuses: self,
            key,
            at,
            reading: Reading::any(at),
            requested: None,
            reported: i64::MIN,
            ever_reported: i64::MIN,
            is_compaction_unknown: false,
            possible: i64::MAX,
            due: Vec::new(),
            shown_by: None,
        };
        if self.facts.dialect == Dialect::Jepsen {
            return removal;
        }
        removal.requested = responses.last_request(at.seq);
        removal.reported = responses.log_start_before(at.seq).unwrap_or(i64::MIN);
        removal.ever_reported = responses.log_start.unwrap_or(i64::MIN);
        let policy = self.policy(key);
        removal.is_compaction_unknown = policy.compaction_changed.is_some_and(|it| it < at.seq);
        for period in policy
            .retention
            .iter()
            .flatten()
            .filter(|it| it.from <= at.seq)
        {
            let until = period.until.filter(|it| it.seq < at.seq);
            removal
                .due
                .extend(self.due(period.limits, key, until.unwrap_or(at)));
        }
        let requests = policy.requests_without_offset.iter();
        let requests = requests.filter(|&&it| self.facts.history.op(it).invoked.seq < at.seq);
        removal
            .due
            .extend(requests.map(|&it| self.due_by_request(key, it)));
        // Where the settings are unknown, only a response can suggest a deletion.
        if let Some((lack, start)) = policy.lack().zip(responses.log_start) {
            removal.due.push(Due::undecided(lack, start));
        }
        removal
    }

    /// The highest log start offset that a leader can have had between two events, up to `limit`.
    /// Each leader's next response bounds its own. If `broker` is known, only its terms count.
    fn highest_log_start(
        &self,
        key: KeyId,
        broker: Option<i64>,
        (since, until): (u32, u32),
        limit: i64,
    ) -> i64 {
        let responses = self.watermarks.of(key);
        let risks = self.risks();
        let mut highest = responses.log_start_before(until).unwrap_or(0);
        if let Some(start) = broker.and_then(|id| self.next_log_start(key, id, (since, until))) {
            return limit.min(highest.max(start));
        }
        let elections = risks.elections.of_key(key);
        let due_by_elections = self.deletions().due_by_elections[key.at()].get_or_init(|| {
            let due = |it: &Election| self.due_by(key, it.latest);
            elections.iter().map(due).collect()
        });
        for (election, &due_by_end) in elections.iter().zip(due_by_elections) {
            if highest >= limit {
                break;
            }
            if election.latest < since && election.old.is_none_or(|it| it.last.invoked <= until) {
                continue;
            }
            let began = self.beginning(key, election);
            let Some(leader) = election.old else { continue };
            // What no response shows can only have been due by then.
            let due = || {
                let due = match election.latest <= until {
                    true => due_by_end,
                    false => self.due_by(key, until),
                };
                due.min(self.end_of_earlier_leaders(election))
            };
            let has_led_on = broker.is_some_and(|broker| election.follows_claim(broker, until));
            if election.may_hide_leaders && !has_led_on && began < until && since <= election.latest
            {
                highest = highest.max(due());
            }
            let may_have_served = may_be_same(leader.broker, broker);
            if may_have_served && leader.last.invoked > until {
                let next = responses.next_with_log_start(leader.term, until);
                // A crash may undo a deletion.
                let undone = |it: &&ListOffsetsResponse| {
                    let mut restarts =
                        risks
                            .disturbances
                            .restarts(leader.broker, since, it.completed);
                    let is_steady = || {
                        let span = self.steady_span(key, election);
                        span.is_some_and(|span| span.start <= until && it.completed < span.end)
                    };
                    let may_follow_read = |restart: &Disturbance| {
                        restart.last_step >= until && !restart.has_struck_before(since)
                    };
                    restarts.any(may_follow_read) && !is_steady()
                };
                let start = next
                    .filter(|it| !undone(it))
                    .and_then(|it| it.sample.log_start);
                highest = highest.max(start.unwrap_or(i64::MAX));
            } else if may_have_served && since <= election.latest {
                // It may have deleted more after its last response.
                highest = highest.max(due());
            }
            if began >= until || has_led_on {
                break;
            }
        }
        let has_leaders = responses.highest_term.is_some();
        limit.min(if has_leaders { highest } else { i64::MAX })
    }

    /// The offset below which every record was due, or requested for deletion, by an event.
    fn due_by(&self, key: KeyId, event: u32) -> i64 {
        let ops = self.facts.history.ops();
        let next = ops.get(ops.partition_point(|op| op.completed.seq < event));
        let Some(next) = next else { return i64::MAX };
        self.unbounded_removal(key, next.completed).deleted_below()
    }
}

impl Removal<'_> {
    /// Lets the requests that had not been acknowledged count only below the offset that
    /// `confirmed` returns.
    fn limit_requests(&mut self, confirmed: impl FnOnce() -> i64) {
        let Some((before, _)) = &mut self.requested else {
            return;
        };
        let requests = self.excuses.requests(self.key);
        let acknowledged = requests.acknowledged_below(self.at.seq);
        if acknowledged < *before {
            *before = confirmed().clamp(acknowledged, *before);
        }
    }

    /// Whether the replica that served the read served this message afterwards.
    fn is_served_later(&self, number: u32) -> bool {
        if self.reading.reader == Reader::Unknown {
            return false;
        }
        let facts = self.excuses.facts;
        let key = facts.key(self.key);
        let message = &key.messages[number as usize];
        let index = key.first(message);
        let has_one_offset =
            index != NONE && index == key.last(message) && !key.log.has_conflict(index);
        // Whether a read returns an aborted record depends on its isolation level.
        let may_be_aborted =
            |writer| facts.history.op(writer).transactional && !facts.must_have_committed(writer);
        if !has_one_offset || message.writer().is_some_and(may_be_aborted) {
            return false;
        }
        let offset = key.log.offsets.at(index);
        let passing = || self.excuses.passing(self.key, offset, self.reading);
        (self.excuses.later_reads(self.key)).have(number, offset, self.reading.until.seq, passing)
    }

    /// Whether a later read shows that the message at that offset had not been deleted. Below a log
    /// start offset that had been reported, a client may have left it out all the same.
    #[inline]
    pub(crate) fn is_deletion_refuted(&self, number: u32, offset: i64) -> bool {
        offset >= self.reported && self.is_served_later(number)
    }

    /// Whether the log of a leader that served the read can have started at one of these offsets,
    /// the first of which is at most [`Self::bound`]. Without retention, a leader's log start
    /// offset goes from one request's offset to the next, but a follower's may be in between.
    pub(crate) fn may_start_within(&self, offsets: RangeInclusive<i64>) -> bool {
        let may_be_due = self.due.iter().any(|due| due.below >= *offsets.start());
        if may_be_due || self.bound() <= *offsets.end() {
            return true;
        }
        let Reading { since, until, .. } = self.reading;
        let requests = self.excuses.requests(self.key);
        let mut elections = self.excuses.risks().elections.of_key(self.key).iter();
        requests.may_start_within(offsets, until.seq)
            || elections.any(|election| {
                let first_response = election.new.map(|leader| leader.first.completed);
                let ended = first_response.map(|event| event.max(election.latest));
                election.earliest < until.seq && Some(since) <= ended
            })
    }

    /// The offset below which a reader need not find anything. Below a wrong log start offset it
    /// does not look, and that is a finding of its own.
    pub fn bound(&self) -> i64 {
        self.deleted_below().max(self.reported)
    }

    /// The offset below which a rule allows the deletion of records.
    pub(crate) fn deleted_below(&self) -> i64 {
        let due = self.due.iter().map(|it| it.below).max().unwrap_or(0);
        let requested = self.requested.map_or(0, |(before, _)| before);
        due.min(self.possible).max(requested)
    }

    /// The offsets that the operation which shows the log's start is the first to exclude.
    pub(crate) fn newly_shown(&self) -> Range<i64> {
        self.reported..self.possible
    }

    /// Whether a response had put the log start offset above this offset.
    pub(crate) fn is_below_reported_start(&self, offset: i64) -> bool {
        offset < self.reported
    }

    /// Rules on a message that is missing at `offset`; `None` if nothing can have removed it.
    pub fn of_message(&self, number: u32, offset: Option<i64>) -> Option<Ruling> {
        let facts = self.excuses.facts;
        let message = &facts.key(self.key).messages[number as usize];
        let deleted = offset.and_then(|offset| {
            let ruling = self.of_deleted(message, offset)?;
            (!self.is_deletion_refuted(number, offset)).then_some(ruling)
        });
        if let Some(Ruling::Excused(_)) = deleted {
            return deleted;
        }
        self.of_compacted(number).or(deleted)
    }

    /// Rules on a message that compaction may have removed.
    pub(crate) fn of_compacted(&self, number: u32) -> Option<Ruling> {
        let ruling = match self.is_compaction_unknown {
            true => Ruling::NotJudged(Lack::ChangedCompaction),
            false => self.of_cleaner(number)?,
        };
        (!self.is_served_later(number)).then_some(ruling)
    }

    /// The same for the record at an index. The last copy of a duplicate needs a successor like any
    /// other record.
    pub(crate) fn of_compacted_at(&self, index: u32) -> Option<Ruling> {
        let facts = self.excuses.facts;
        let number = facts.shown_at(self.key, index);
        let ruling = self.of_compacted(number)?;
        let offset = facts.key(self.key).log.offsets.at(index);
        let log = facts
            .compaction()
            .log(self.key)
            .filter(|_| !self.is_compaction_unknown);
        let is_kept = log.is_some_and(|log| log.keeps_last_copy(number, offset, self.at));
        (!is_kept).then_some(ruling)
    }

    /// Those of some indices whose records compaction cannot have removed, in order.
    pub fn uncompacted(self, mut indices: Range<u32>) -> impl Iterator<Item = u32> {
        let (excuses, key) = (self.excuses, self.key);
        let cleanable = excuses.facts.compaction().log(key).map(|log| {
            excuses.deletions().cleanable[key.at()].get_or_init(|| Cleanable::of(excuses, key, log))
        });
        let at = self.at;
        let doubtful = std::iter::from_fn(move || {
            if let Some(cleanable) = cleanable {
                indices.start = cleanable.first_doubtful(indices.clone(), at)?;
            }
            indices.next()
        });
        doubtful.filter(move |&index| self.of_compacted_at(index).is_none())
    }

    /// Rules on a message by what the run's first settings let the cleaner remove.
    fn of_cleaner(&self, number: u32) -> Option<Ruling> {
        let facts = self.excuses.facts;
        let compaction = facts.compaction();
        let log = compaction.log(self.key)?;
        if !compaction.may_have_removed(self.key, number, self.at) {
            return None;
        }
        if log.record_key[number as usize] == NONE {
            return Some(Ruling::NotJudged(Lack::RecordKeys));
        }
        if log.may_be_replaced(number, self.at) {
            let successor = Some(log.replaced[number as usize].sent).filter(|sent| *sent > 0);
            let reason = Excuse::Compaction.because([successor.map(Event::Invocation)]);
            return Some(Ruling::Excused(reason));
        }
        let writer = facts.key(self.key).messages[number as usize].writer();
        Some(match compaction.tombstones_stay {
            Some(_) => Ruling::Excused(Excuse::TombstoneExpiry.because([writer.map(Event::Op)])),
            None if facts.history.delete_retention().is_some() => Ruling::NotJudged(Lack::Times),
            None => Ruling::NotJudged(Lack::TombstoneRetention),
        })
    }

    /// Rules on a message that would have been deleted if it had that offset.
    pub(crate) fn of_deleted(&self, message: &Message, offset: i64) -> Option<Ruling> {
        self.deletion(offset, message.writer())
    }

    /// Rules on a consumer's position, from which it goes on at the log start offset if it is
    /// deleted. That needs no response that shows the deletion, because no message is missing.
    pub(crate) fn of_position(&self, offset: i64) -> Option<Ruling> {
        match self.deletion(offset, None)? {
            Ruling::NotJudged(Lack::LogStart) => {
                Some(self.due_for(offset, None)?.ruling(None, None))
            }
            ruling => Some(ruling),
        }
    }

    /// The excuse that [`Self::of_deleted`] would name. It is much cheaper than the whole reason,
    /// and retention may delete nearly every message of a run.
    #[inline]
    pub fn excuse(&self, message: &Message, offset: i64) -> Option<Excuse> {
        if self.request_for(offset, message.writer()).is_some() {
            return Some(Excuse::Request);
        }
        let is_shown = self.shown_by.is_some() || offset < self.ever_reported;
        self.due_for(offset, message.writer())?
            .excuse()
            .filter(|_| is_shown)
    }

    /// A request that covers a record. Kafka refuses an offset above the high watermark, so an
    /// acknowledged request deletes nothing that was sent after it.
    #[inline]
    fn request_for(&self, offset: i64, writer: Option<OpId>) -> Option<OpId> {
        let (_, highest) = self.requested.filter(|&(before, _)| offset < before)?;
        let history = self.excuses.facts.history;
        // A log that was taken back is a finding of its own.
        let has_reused_offsets = !self.excuses.facts.key(self.key).log.conflicts.is_empty();
        let is_too_early = |request: &Op| {
            request.outcome == Outcome::Ok
                && writer.is_some_and(|send| request.precedes(history.op(send)))
                && !self.excuses.has_late_invocations
                && !has_reused_offsets
        };
        if !is_too_early(history.op(highest)) {
            return Some(highest);
        }
        let mut others = history.deletions().filter(|other| {
            other.key == self.key && offset < other.before && other.op.outcome != Outcome::Fail
        });
        let other =
            others.find(|other| other.op.invoked.seq < self.at.seq && !is_too_early(other.op));
        other.map(|other| other.id)
    }

    #[inline]
    fn due_for(&self, offset: i64, writer: Option<OpId>) -> Option<&Due> {
        if offset >= self.possible {
            return None;
        }
        let sent = writer.map(|it| self.excuses.facts.history.op(it).invoked);
        self.due.iter().find(|it| it.covers(offset, sent))
    }

    fn deletion(&self, offset: i64, writer: Option<OpId>) -> Option<Ruling> {
        if let Some(request) = self.request_for(offset, writer) {
            let reason = Excuse::Request.because([Some(request.into())]);
            return Some(Ruling::Excused(reason));
        }
        let due = self.due_for(offset, writer)?;
        let responses = self.excuses.watermarks.of(self.key);
        let first_above = || Some(responses.first_above(offset)?.sample.op);
        Some(match self.shown_by.or_else(first_above) {
            Some(shown) => due.ruling(writer.map(Event::Op), Some(shown.into())),
            None => Ruling::NotJudged(Lack::LogStart),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::may_remove_more;

    #[test]
    fn the_first_settings_still_bound_a_compaction_that_was_made_milder() {
        for (name, first, new, removes_more) in [
            ("delete.retention.ms", Some("3000"), "3000", false),
            ("delete.retention.ms", Some("3000"), "3001", false),
            ("delete.retention.ms", Some("3000"), "2999", true),
            ("delete.retention.ms", Some("unknown"), "3000", true),
            ("delete.retention.ms", None, "3000", true),
            ("min.compaction.lag.ms", None, "100", false),
            ("min.compaction.lag.ms", Some("100"), "0", true),
            ("cleanup.policy", Some("compact,delete"), "delete", false),
            ("cleanup.policy", Some("compact"), "compact,delete", true),
            ("cleanup.policy", Some("delete"), "compact", true),
            ("cleanup.policy", None, "delete", false),
            ("cleanup.policy", None, "compact", true),
        ] {
            assert_eq!(
                may_remove_more(name, first, new),
                removes_more,
                "{name}={new}"
            );
        }
    }
}
