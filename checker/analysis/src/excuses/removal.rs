//! Whether retention, DeleteRecords or compaction explains a missing record.
//!
//! Retention deletes only the beginning of a log. So for any moment there is an offset below which
//! all records were *due*, by their age or by the size of what followed them. It is further bounded
//! by the log start offsets that the leaders of that moment reported afterwards.

mod due;

use std::sync::OnceLock;

use checker_history::deletion::DELETE_RECORDS;
use checker_history::{KeyId, Moment, OpId};

use super::{Event, Excuse, Excuses, Lack, Ruling};
use crate::evidence::retention::Retention;
use crate::evidence::watermarks::ListOffsetsResponse;
use crate::facts::{Dialect, Facts, Message};
use due::{Due, Sends};

/// What may delete records, besides requests that name their offset.
#[derive(Clone, Copy)]
enum Policy {
    Nothing,
    Retention(Retention),
    /// A request that does not record its partition and offset.
    VagueRequest,
    Unknown(Lack),
}

/// The policy of a run, and what is needed to apply it.
pub(super) struct Deletions {
    policy: Policy,
    has_times: bool,
    /// By key.
    sends: Vec<OnceLock<Sends>>,
}

impl Deletions {
    fn of(facts: &Facts) -> Self {
        let history = facts.history;
        let policy = match Retention::of(history) {
            _ if history.unknown_functions.contains_key(DELETE_RECORDS) => Policy::VagueRequest,
            _ if history.compacts() && !history.has_record_keys() => {
                Policy::Unknown(Lack::RecordKeys)
            }
            None => Policy::Unknown(Lack::RetentionSettings),
            Some(limits) if limits.time.or(limits.bytes).is_some() => Policy::Retention(limits),
            Some(_) => Policy::Nothing,
        };
        Self {
            policy,
            has_times: history.has_nanosecond_times(),
            sends: facts.keys.iter().map(|_| OnceLock::new()).collect(),
        }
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
            possible: i64::MAX,
            due: Vec::new(),
            shown_by: None,
        };
        if self.facts.dialect == Dialect::Jepsen {
            return removal;
        }
        removal.requested = responses.last_request(at.seq);
        removal.reported = responses.log_start_before(at.seq).unwrap_or(i64::MIN);
        removal.due = match self.deletions().policy {
            Policy::Nothing => Vec::new(),
            Policy::Retention(limits) => self.due(limits, key, at),
            Policy::VagueRequest => vec![Due::always(Excuse::Request)],
            // Where the settings are unknown, only a response can suggest a deletion.
            Policy::Unknown(lack) => {
                let highest = responses.log_start;
                Vec::from_iter(highest.map(|start| Due::undecided(lack, start)))
            }
        };
        removal
    }

    /// The highest log start offset that a leader can have had between two events. Each leader's
    /// next response bounds its own, and the last leader is taken to have deleted what others had.
    fn highest_log_start(&self, key: KeyId, since: u32, until: u32) -> i64 {
        let (responses, timeline) = (self.watermarks.of(key), self.timeline());
        let of_last_leader = responses
            .log_start_of_last_leader(until)
            .unwrap_or(i64::MAX);
        let mut highest = responses.log_start_before(until).unwrap_or(0);
        for election in timeline.elections.of_key(key) {
            let began = self.beginning(key, election);
            let is_unseen = election.may_hide_leaders && election.old.is_some();
            if is_unseen && began < until && since <= election.latest {
                return of_last_leader;
            }
            let Some(leader) = election.old else { continue };
            if leader.last.invoked > until {
                let next = responses.next_of_term(leader.term, until);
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
                highest = highest.max(self.due_by(key, election.latest.min(until)));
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
        let due = self.due.iter().map(|it| it.below).max().unwrap_or(0);
        let requested = self.requested.map_or(0, |(before, _)| before);
        due.min(self.possible).max(requested).max(self.reported)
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
        facts.compaction().ruling(facts, self.key, number, self.at)
    }

    /// Rules on a message that would have been deleted if it had that offset.
    pub fn of_deleted(&self, message: &Message, offset: i64) -> Option<Ruling> {
        self.deletion(offset, message.writer(), |shown| {
            (!shown).then_some(Ruling::NotJudged(Lack::LogStart))
        })
    }

    /// Rules on a consumer's position, from which it follows `auto.offset.reset` if it is deleted.
    /// Whether that deletion was real is decided for the messages.
    pub fn of_position(&self, offset: i64) -> Option<Ruling> {
        self.deletion(offset, None, |_| None)
    }

    fn deletion(
        &self,
        offset: i64,
        writer: Option<OpId>,
        overrule: impl Fn(bool) -> Option<Ruling>,
    ) -> Option<Ruling> {
        if let Some((_, request)) = self.requested.filter(|&(before, _)| offset < before) {
            let reason = Excuse::Request.because([Some(request.into())]);
            return Some(Ruling::Excused(reason));
        }
        if offset >= self.possible {
            return None;
        }
        let history = self.excuses.facts.history;
        let sent = writer.map(|it| history.op(it).invoked);
        let due = self.due.iter().find(|it| it.covers(offset, sent))?;
        let responses = self.excuses.watermarks.of(self.key);
        let first_above = || Some(responses.first_above(offset)?.sample.op);
        let shown = self.shown_by.or_else(first_above);
        let ruling = due.ruling(writer.map(Event::Op), shown.map(Event::Op));
        Some(overrule(shown.is_some()).unwrap_or(ruling))
    }
}
