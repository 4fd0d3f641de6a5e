//! Whether retention, DeleteRecords or compaction explains a missing record.
//!
//! Retention deletes only the beginning of a log. So for any moment there is an offset below which
//! all records were *due*, by their age or by the size of what followed them. It is further bounded
//! by the log start offsets that the leaders of that moment reported afterwards.

mod due;

use std::ops::Range;
use std::sync::OnceLock;

use checker_history::{Function, KeyId, Moment, OpId};

use super::{Event, Excuse, Excuses, Lack, Ruling};
use crate::evidence::elections::Election;
use crate::evidence::retention::{Period, Retention};
use crate::evidence::settings::{changes, setting};
use crate::evidence::watermarks::ListOffsetsResponse;
use crate::facts::{Dialect, Facts, Message};
use due::{Due, Sends};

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
    has_times: bool,
    /// Whether any topic's settings were changed.
    has_changes: bool,
    has_unstable_log_start: OnceLock<bool>,
    policies: Vec<OnceLock<Policy>>,
    sends: Vec<OnceLock<Sends>>,
    /// For each election, the offset below which every record was due by its end.
    due_by_elections: Vec<OnceLock<Vec<i64>>>,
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
            has_unstable_log_start: OnceLock::new(),
            policies: by_key(facts),
            sends: by_key(facts),
            due_by_elections: by_key(facts),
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
        let of_compaction = changes.filter(|(_, settings)| {
            OF_COMPACTION.iter().any(|&(name, of_brokers)| {
                let before = setting(history, name, of_brokers);
                let before = before.map(|it| it.as_str().map_or(it.to_string(), str::to_owned));
                let after = settings.get(name);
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
}

/// Whether a new value of one of [`OF_COMPACTION`] may remove a record that the run's first value
/// keeps. If not, the first value still bounds what may be gone.
fn may_remove_more(name: &str, first: Option<&str>, new: &str) -> bool {
    let number = |text: &str| text.trim().parse::<i64>().ok();
    match (name, first) {
        ("cleanup.policy", Some(first)) => {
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
pub(crate) struct Removal<'e> {
    excuses: &'e Excuses<'e>,
    key: KeyId,
    pub at: Moment,
    /// The highest offset that a request named, and that request.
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
        self.removal_during(key, 0, at)
    }

    /// The same for a read that fetched nothing before the event `since`.
    pub fn removal_during(&self, key: KeyId, since: u32, at: Moment) -> Removal<'_> {
        let mut removal = self.unbounded_removal(key, at);
        if !removal.due.is_empty() {
            removal.possible = self.highest_log_start(key, since, at.seq);
        }
        removal
    }

    /// What may be missing below the offset at which an operation shows that the log starts.
    pub fn removal_shown_by(&self, key: KeyId, op: OpId, log_start: i64) -> Removal<'_> {
        Removal {
            possible: log_start,
            shown_by: Some(op),
            ..self.unbounded_removal(key, self.facts.history.op(op).completed)
        }
    }

    fn deletions(&self) -> &Deletions {
        self.deletions.get_or_init(|| Deletions::of(self.facts))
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
            all.any(|(_, responses)| responses.takes_log_start_back())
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
        if let (Err(lack), Some(start)) = (&policy.retention, responses.log_start) {
            removal.due.push(Due::undecided(*lack, start));
        }
        removal
    }

    /// The highest log start offset that a leader can have had between two events. Each leader's
    /// next response bounds its own, and the last leader is taken to have deleted what others had.
    fn highest_log_start(&self, key: KeyId, since: u32, until: u32) -> i64 {
        let responses = self.watermarks.of(key);
        let timeline = self.timeline();
        let of_last_leader = responses
            .log_start_of_last_leader(until)
            .unwrap_or(i64::MAX);
        let mut highest = responses.log_start_before(until).unwrap_or(0);
        let elections = timeline.elections.of_key(key);
        let due_by_elections = self.deletions().due_by_elections[key.at()].get_or_init(|| {
            let due = |it: &Election| self.due_by(key, it.latest);
            elections.iter().map(due).collect()
        });
        for (election, &due_by_end) in elections.iter().zip(due_by_elections) {
            if highest >= of_last_leader {
                break;
            }
            if election.latest < since && election.old.is_none_or(|it| it.last.invoked <= until) {
                continue;
            }
            let began = self.beginning(key, election);
            let is_unseen = election.may_hide_leaders && election.old.is_some();
            if is_unseen && began < until && since <= election.latest {
                return of_last_leader;
            }
            let Some(leader) = election.old else { continue };
            if leader.last.invoked > until {
                let next = responses.next_with_log_start(leader.term, until);
                // A crash may undo a deletion.
                let undone = |it: &&ListOffsetsResponse| {
                    let mut restarts = timeline.faults.restarts(leader.broker, since, it.completed);
                    restarts.any(|restart| restart.last_step >= until)
                };
                let start = next
                    .filter(|it| !undone(it))
                    .and_then(|it| it.sample.log_start);
                highest = highest.max(start.unwrap_or(i64::MAX));
            } else if since <= election.latest {
                // It may have deleted more after its last response, but only what was due by then.
                highest = highest.max(match election.latest <= until {
                    true => due_by_end,
                    false => self.due_by(key, until),
                });
            }
            if began >= until {
                break;
            }
        }
        let has_leaders = responses.highest_term.is_some();
        of_last_leader.min(if has_leaders { highest } else { i64::MAX })
    }

    /// The offset below which every record was due by an event.
    fn due_by(&self, key: KeyId, event: u32) -> i64 {
        let ops = self.facts.history.ops();
        let next = ops.get(ops.partition_point(|op| op.completed.seq < event));
        let Some(next) = next else { return i64::MAX };
        let due = self.unbounded_removal(key, next.completed).due;
        due.iter().map(|it| it.below).max().unwrap_or(0)
    }
}

impl Removal<'_> {
    /// The offset below which a reader need not find anything. Below a wrong log start offset it
    /// does not look, and that is a finding of its own.
    pub fn bound(&self) -> i64 {
        self.deleted_below().max(self.reported)
    }

    /// The offset below which a rule allows the deletion of records.
    pub fn deleted_below(&self) -> i64 {
        let due = self.due.iter().map(|it| it.below).max().unwrap_or(0);
        let requested = self.requested.map_or(0, |(before, _)| before);
        due.min(self.possible).max(requested)
    }

    /// The offsets that the operation which shows the log's start is the first to exclude.
    pub fn newly_shown(&self) -> Range<i64> {
        self.reported..self.possible
    }

    /// Whether a response had put the log start offset above this offset.
    pub fn is_below_reported_start(&self, offset: i64) -> bool {
        offset < self.reported
    }

    /// Rules on a message that is missing at `offset`; `None` if nothing can have removed it.
    pub fn of_message(&self, number: u32, offset: Option<i64>) -> Option<Ruling> {
        let facts = self.excuses.facts;
        let message = &facts.key(self.key).messages[number as usize];
        let deleted = offset.and_then(|offset| self.of_deleted(message, offset));
        if let Some(Ruling::Excused(_)) = deleted {
            return deleted;
        }
        self.of_compacted(number).or(deleted)
    }

    /// Rules on a message that compaction may have removed.
    pub fn of_compacted(&self, number: u32) -> Option<Ruling> {
        let facts = self.excuses.facts;
        let ruling = facts.compaction().ruling(facts, self.key, number, self.at);
        match self.is_compaction_unknown {
            true => Some(Ruling::NotJudged(Lack::ChangedCompaction)),
            false => ruling,
        }
    }

    /// Rules on a message that would have been deleted if it had that offset.
    pub fn of_deleted(&self, message: &Message, offset: i64) -> Option<Ruling> {
        self.deletion(offset, message.writer())
    }

    /// Rules on a consumer's position, from which it goes on at the log start offset if it is
    /// deleted. That needs no response that shows the deletion, because no message is missing.
    pub fn of_position(&self, offset: i64) -> Option<Ruling> {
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
        if self.requested.is_some_and(|(before, _)| offset < before) {
            return Some(Excuse::Request);
        }
        let is_shown = self.shown_by.is_some() || offset < self.ever_reported;
        self.due_for(offset, message.writer())?
            .excuse()
            .filter(|_| is_shown)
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
        if let Some((_, request)) = self.requested.filter(|&(before, _)| offset < before) {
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

    /// Whether requests are all that can have deleted records.
    pub fn is_only_by_request(&self) -> bool {
        self.due.is_empty()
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
        ] {
            assert_eq!(
                may_remove_more(name, first, new),
                removes_more,
                "{name}={new}"
            );
        }
    }
}
