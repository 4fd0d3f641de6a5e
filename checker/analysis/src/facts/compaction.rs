//! Which messages compaction may have removed, and from when on.
//!
//! A message may be gone once a later message with its record key has been sent, unless that send
//! definitely failed. An indeterminate send that no consumer polled, not even in a final read,
//! replaces nothing by itself: had it been the latest record of its key, it would have been polled.
//! That does not hold for a tombstone that may have expired by then. A tombstone may be gone
//! `delete.retention.ms` after it was sent, and a transaction's message at any time unless the
//! transaction is known to have committed. A message whose record key is not recorded may be gone
//! too, but cannot be judged.

use checker_history::{Acks, AuditRecord, History, KeyId, Moment, Op, Outcome, RunKind};
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use crate::evidence::faults::{ClockError, Fault, Faults};
use crate::evidence::settings::{clock_rates, number, setting};
use crate::excuses::{Event, Excuse, Lack, Ruling};
use crate::facts::{Dialect, Facts, KeyFacts, Message, NONE};
use crate::findings::Details;

/// The share of `delete.retention.ms` on which a consumer can rely. The rest allows for the time
/// that a cleaner takes, and for clock skew.
const RELIABLE: f64 = 0.75;
/// The position in a history of something that never happens.
const NEVER: u32 = u32::MAX;
/// A moment after all events.
pub(crate) const END: Moment = Moment {
    seq: NEVER,
    time: i64::MAX,
};

/// What compaction may have done to each log. It is empty without record keys.
#[derive(Debug, Default)]
pub struct Compaction {
    logs: Vec<CompactedLog>,
    clocks: Clocks,
}

/// The record keys of one log.
#[derive(Debug, Default)]
pub(crate) struct CompactedLog {
    /// By message, the number of its record key, or [`NONE`].
    pub record_key: Vec<u32>,
    /// By message.
    pub is_tombstone: Vec<bool>,
    /// By record key.
    pub names: Vec<Json>,
    /// By record key, its messages.
    pub messages: Vec<Vec<u32>>,
    /// By message, the event after which it may have been replaced, or dropped as aborted.
    replaced: Vec<u32>,
    /// By message, the time from which it may have expired.
    expires: Vec<i64>,
    /// By message, the time until which `min.compaction.lag.ms` keeps it; empty without that.
    kept_until: Vec<i64>,
}

/// One send of a record key that may be in the log.
struct Write {
    number: u32,
    invoked: u32,
    /// The highest offset at which it is known.
    offset: Option<i64>,
    /// No copy of it was appended after this event.
    appended_by: u32,
    /// It may be in the log at offsets that are not known.
    is_unplaced: bool,
    /// Nothing refutes that it replaced its predecessors for good.
    is_lasting: bool,
}

impl Compaction {
    pub(crate) fn of(facts: &Facts) -> Self {
        let history = facts.history;
        if facts.dialect != Dialect::Own || !history.has_record_keys() {
            return Self::default();
        }
        let clocks = Clocks::of(history);
        let mut logs = record_keys(facts);
        let offsets = acknowledged_offsets(facts);
        for (log, key) in logs.iter_mut().zip(&facts.keys) {
            let expires = |(message, is_tombstone): (&Message, &bool)| match message.writer() {
                Some(writer) if *is_tombstone => clocks.expiry(history.op(writer).invoked),
                _ => i64::MAX,
            };
            log.expires = (key.messages.iter().zip(&log.is_tombstone).map(expires)).collect();
            log.replaced = replacements(facts, key, log, &offsets);
            if let Some(lag) = clocks.lag {
                let kept_until = |message: &Message| match message.writer() {
                    Some(writer) => clocks.after(history.op(writer).invoked, lag),
                    None => i64::MIN,
                };
                log.kept_until = key.messages.iter().map(kept_until).collect();
            }
        }
        Self { logs, clocks }
    }

    /// The time in ns for which a tombstone certainly stayed, until the event `until`.
    pub(crate) fn retention(&self, until: u32) -> i64 {
        let is_steady = self.clocks.faults.iter().all(|it| it.began.seq > until);
        let retention = self.clocks.retention.ok().filter(|_| is_steady);
        (retention.unwrap_or(0.0) / self.clocks.fastest) as i64
    }

    /// Rules on a message that is missing by then; `None` if compaction cannot have removed it.
    pub(crate) fn ruling(
        &self,
        facts: &Facts,
        key: KeyId,
        number: u32,
        at: Moment,
    ) -> Option<Ruling> {
        let log = self
            .log(key)
            .filter(|_| self.may_have_removed(key, number, at))?;
        if log.record_key[number as usize] == NONE {
            return Some(Ruling::NotJudged(Lack::RecordKeys));
        }
        if log.may_be_replaced(number, at) {
            let successor = Some(log.replaced[number as usize]).filter(|it| *it > 0);
            let reason = Excuse::Compaction.because([successor.map(Event::Invocation)]);
            return Some(Ruling::Excused(reason));
        }
        let writer = facts.key(key).messages[number as usize].writer();
        Some(match self.clocks.retention {
            Ok(_) => Ruling::Excused(Excuse::TombstoneExpiry.because([writer.map(Event::Op)])),
            Err(lack) => Ruling::NotJudged(lack),
        })
    }

    /// Whether the history has a compacted topic and its record keys.
    #[must_use]
    pub fn is_judged(&self) -> bool {
        !self.logs.is_empty()
    }

    pub(crate) fn log(&self, key: KeyId) -> Option<&CompactedLog> {
        self.logs.get(key.at())
    }

    /// Whether compaction may have removed a message by then.
    #[must_use]
    pub fn may_have_removed(&self, key: KeyId, number: u32, at: Moment) -> bool {
        self.log(key).is_some_and(|log| {
            let expires = log.expires[number as usize];
            log.may_be_replaced(number, at) || expires < i64::MAX && expires <= at.time
        })
    }

    /// Whether a message would stay for good if it was committed: it is the only value of its key.
    pub(crate) fn would_stay(&self, key: KeyId, number: u32) -> bool {
        self.log(key).is_none_or(|log| {
            let all = log.messages.get(log.record_key[number as usize] as usize);
            all.is_some_and(|all| all.len() == 1) && !log.is_tombstone[number as usize]
        })
    }

    /// Whether a message is a tombstone.
    #[must_use]
    pub fn is_tombstone(&self, key: KeyId, number: u32) -> bool {
        (self.log(key)).is_some_and(|log| log.is_tombstone[number as usize])
    }

    /// Adds to the finding of a missing message why compaction does not explain it.
    pub(crate) fn explain<'h>(
        &self,
        facts: &Facts,
        (key, number): (KeyId, u32),
        details: Details<'h>,
    ) -> Details<'h> {
        let Some((log, record_key)) = (self.log(key)).and_then(|log| {
            let record_key = log.record_key[number as usize];
            (record_key != NONE).then_some((log, record_key as usize))
        }) else {
            return details;
        };
        let message = |number: u32| &facts.key(key).messages[number as usize];
        let is_later = |it: &&Message| it.failed() && it.writer > message(number).writer;
        let mut others = log.messages[record_key].iter().map(|it| message(*it));
        let details = details.json("record-key", log.names[record_key].clone());
        match others.find(is_later) {
            _ if log.is_tombstone[number as usize] => details.json("tombstone", true),
            Some(failed) => details.op("failed-successor", failed.writer()),
            None => details,
        }
    }
}

impl Facts<'_> {
    /// Whether a replica's record at a message's offset may be that message. A tombstone has its
    /// identity in a header, so a disk shows it as a record without a value.
    #[must_use]
    pub fn may_be_stored_as(&self, key: KeyId, number: u32, record: &AuditRecord) -> bool {
        let message = &self.key(key).messages[number as usize];
        if record.value == message.value {
            return true;
        }
        let has_identity_in_header = self.history.may_be(record, message.value)
            || self.compaction().is_tombstone(key, number) && self.history.has_no_value(record);
        let is_unreadable = record.value.is_null();
        has_identity_in_header && !is_unreadable && !self.is_of_later_epoch(key, message, record)
    }

    /// Whether the record is from a later leader epoch than the first high watermark that covered
    /// its offset after the message was acknowledged. The offset was then written again.
    fn is_of_later_epoch(&self, key: KeyId, message: &Message, record: &AuditRecord) -> bool {
        let history = self.history;
        let Some(writer) = message.writer().filter(|_| message.acknowledged()) else {
            return false;
        };
        // After an unclean election, a deposed leader covers another message at that offset.
        let log = &self.key(key).log;
        if log
            .index_of(record.offset)
            .is_some_and(|index| log.has_conflict(index))
        {
            return false;
        }
        let earlier = history.samples.partition_point(|sample| sample.op < writer);
        let covering = history.samples[earlier..].iter().find(|sample| {
            sample.key == key
                && sample.high_watermark > Some(record.offset)
                && history.op(writer).precedes(history.op(sample.op))
        });
        let epoch = covering.and_then(|sample| sample.epoch);
        epoch.is_some_and(|epoch| (0..record.epoch).contains(&epoch))
    }
}

impl CompactedLog {
    pub fn may_be_replaced(&self, number: u32, at: Moment) -> bool {
        let kept_until = self.kept_until.get(number as usize);
        let is_kept = kept_until.is_some_and(|&until| (0..until).contains(&{ at.time }));
        self.replaced[number as usize] < at.seq && !is_kept
    }
}

/// How early a record may be compacted, or a tombstone expire, given the brokers' clocks.
#[derive(Debug)]
struct Clocks {
    /// The reliable part of `delete.retention.ms`, in ns.
    retention: Result<f64, Lack>,
    /// The same of `min.compaction.lag.ms`, if there is one.
    lag: Option<f64>,
    /// The time at which the run began.
    began: i64,
    slowest: f64,
    fastest: f64,
    faults: Vec<Fault>,
}

impl Default for Clocks {
    fn default() -> Self {
        Self {
            retention: Err(Lack::TombstoneRetention),
            lag: None,
            began: 0,
            slowest: 1.0,
            fastest: 1.0,
            faults: Vec::new(),
        }
    }
}

impl Clocks {
    fn of(history: &History) -> Self {
        let has_times = history.has_nanosecond_times();
        let retention = match history.delete_retention() {
            None => Err(Lack::TombstoneRetention),
            Some(time) if !has_times && !time.is_zero() => Err(Lack::Times),
            Some(time) => Ok(time.as_nanos() as f64 * RELIABLE),
        };
        let lag = setting(
            history,
            "min.compaction.lag.ms",
            "log.cleaner.min.compaction.lag.ms",
        );
        let lag = lag.and_then(number).filter(|ms| *ms > 0 && has_times);
        let (slowest, fastest) = clock_rates(history);
        Self {
            retention,
            lag: lag.map(|ms| ms as f64 * 1e6 * RELIABLE),
            began: history.time_span().map_or(0, |(first, _)| first),
            slowest,
            fastest,
            faults: Faults::of(history).of_clocks(0, NEVER).cloned().collect(),
        }
    }

    /// The time from which a tombstone may have expired.
    fn expiry(&self, sent: Moment) -> i64 {
        self.retention.map_or(i64::MIN, |it| self.after(sent, it))
    }

    /// The earliest time at which a broker may find that `wait` ns have passed since `sent`. The
    /// slowest broker may note the beginning, and the fastest one the end.
    fn after(&self, sent: Moment, wait: f64) -> i64 {
        if sent.time < 0 || sent.seq == 0 || wait == 0.0 {
            return i64::MIN;
        }
        let noted = sent.time.saturating_sub(self.began) as f64 * self.slowest;
        let steady = self
            .began
            .saturating_add(((noted + wait) / self.fastest) as i64);
        let faults = self.faults.iter().filter(|it| it.overlaps(sent.seq, NEVER));
        let began = faults
            .clone()
            .map(|it| it.began.time)
            .fold(steady, i64::min);
        began.max(steady.saturating_sub(ClockError::sum(faults)))
    }
}

fn record_keys(facts: &Facts) -> Vec<CompactedLog> {
    let empty = |key: &KeyFacts| CompactedLog {
        record_key: vec![NONE; key.messages.len()],
        is_tombstone: vec![false; key.messages.len()],
        ..CompactedLog::default()
    };
    let mut logs = Vec::from_iter(facts.keys.iter().map(empty));
    let mut numbers: FxHashMap<(KeyId, &Json), u32> = FxHashMap::default();
    for keyed in facts.data_ops().flat_map(|(_, op)| facts.history.keyed(op)) {
        let Some(number) = facts.key(keyed.key).find(keyed.value) else {
            continue;
        };
        let log = &mut logs[keyed.key.at()];
        let entry = numbers.entry((keyed.key, keyed.record_key));
        let record_key = *entry.or_insert_with(|| {
            log.names.push(keyed.record_key.clone());
            log.messages.push(Vec::new());
            log.names.len() as u32 - 1
        });
        if log.record_key[number as usize] == NONE {
            log.record_key[number as usize] = record_key;
            log.is_tombstone[number as usize] = keyed.is_tombstone;
            log.messages[record_key as usize].push(number);
        }
    }
    logs
}

/// The offsets of the messages of transactions with an unknown outcome, which the log lacks.
fn acknowledged_offsets(facts: &Facts) -> FxHashMap<(KeyId, u32), i64> {
    let mut offsets = FxHashMap::default();
    for (id, op) in facts.data_ops() {
        if op.transactional && !facts.must_have_committed(id) {
            for run in facts.history.runs_of(op, RunKind::Send) {
                let placed = facts.messages_of(run).filter(|(it, _)| it.offset >= 0);
                offsets.extend(placed.map(|(it, number)| ((run.key, number), it.offset)));
            }
        }
    }
    offsets
}

/// The last final read of a key that reached its end.
fn last_complete_read(history: &History, key: KeyId) -> Option<&Op> {
    let is_complete = |op: &&Op| {
        op.outcome == Outcome::Ok && history.detail(op).is_none_or(|it| it.error.is_none())
    };
    let reads = history.drains.iter().filter(|it| it.key == key);
    let reads = reads.map(|it| history.op(it.op)).filter(is_complete);
    reads.max_by_key(|op| op.invoked.seq)
}

fn replacements(
    facts: &Facts,
    key: &KeyFacts,
    log: &CompactedLog,
    offsets: &FxHashMap<(KeyId, u32), i64>,
) -> Vec<u32> {
    let history = facts.history;
    let final_read = last_complete_read(history, key.key);
    let may_expire = |number: u32| {
        let expires = log.expires[number as usize];
        log.is_tombstone[number as usize]
            && final_read.is_none_or(|it| expires <= it.completed.time)
    };
    let is_idempotent = super::idempotent(history, facts.acks);
    let write = |&number: &u32| {
        let message = &key.messages[number as usize];
        let (id, op) = message.writer().map(|id| (id, history.op(id)))?;
        let is_placed = key.last(message) != NONE;
        let may_be_aborted = !is_placed || op.transactional && history.reads_uncommitted();
        if message.failed() && may_be_aborted && !facts.is_excused(id) {
            return None;
        }
        let offset = is_placed.then(|| key.log.offsets.at(key.last(message)));
        let offset = offset.or_else(|| offsets.get(&(key.key, number)).copied());
        // Without idempotence, a retry that was given up may be appended at any later time.
        let is_once = is_idempotent && !history.renewed(op) && message.sends == 1;
        let is_stored = message.acknowledged() && facts.acks != Acks::Nobody;
        let is_written =
            message.acknowledged() || op.transactional && facts.must_have_committed(id);
        Some(Write {
            number,
            invoked: op.invoked.seq,
            offset,
            appended_by: if is_once && is_stored {
                op.completed.seq
            } else {
                NEVER
            },
            is_unplaced: offset.is_none() || !is_once,
            is_lasting: is_placed
                || is_written
                || may_expire(number)
                || final_read.is_none_or(|it| op.completed.seq > it.invoked.seq),
        })
    };
    let mut replaced = vec![0; key.messages.len()];
    for messages in &log.messages {
        let mut writes = Vec::from_iter(messages.iter().filter_map(write));
        writes.sort_by_key(|it| std::cmp::Reverse(it.offset));
        let successors = Successors::of(&writes, may_expire);
        for (at, write) in writes.iter().enumerate() {
            let message = &key.messages[write.number as usize];
            let is_uncommitted =
                |id| history.op(id).transactional && !facts.must_have_committed(id);
            // Compaction may have removed an earlier copy of a duplicated message.
            let is_duplicate = key.first(message) != key.last(message);
            if !message.writer().is_some_and(is_uncommitted) && !is_duplicate {
                replaced[write.number as usize] = successors.first(at, write);
            }
        }
    }
    replaced
}

/// Finds the writes of one record key that may follow a given one in the log.
struct Successors<'w> {
    /// For the writes before each position: the first invocation, and whether one is lasting.
    before: Vec<(u32, bool)>,
    /// The first invocation of a write that may be anywhere, and whether it can be the only
    /// successor, for each such write.
    unplaced: Vec<(&'w Write, bool)>,
    all: &'w [Write],
}

impl<'w> Successors<'w> {
    /// `writes` are in descending order of their offsets, with the unknown ones last.
    fn of(writes: &'w [Write], may_expire: impl Fn(u32) -> bool) -> Self {
        let mut so_far = (NEVER, false);
        let before = writes.iter().map(|write| {
            let next = (so_far.0.min(write.invoked), so_far.1 || write.is_lasting);
            std::mem::replace(&mut so_far, next)
        });
        // An unknown copy of a message that is known elsewhere would have been polled, too.
        let lasts = |it: &Write| it.is_lasting && (it.offset.is_none() || may_expire(it.number));
        let unplaced = writes.iter().filter(|it| it.is_unplaced);
        let mut unplaced = Vec::from_iter(unplaced.map(|it| (it, lasts(it))));
        // A search ends at the first write that was invoked earlier.
        unplaced.sort_by_key(|(it, _)| it.invoked);
        Self {
            before: before.collect(),
            unplaced,
            all: writes,
        }
    }

    /// The first invocation of a write that may have replaced the one at position `at`.
    fn first(&self, at: usize, write: &Write) -> u32 {
        let (mut first, mut is_lasting) = match write.offset {
            Some(_) => self.before[at],
            None => (NEVER, false),
        };
        let mut consider = |other: &Write, lasts: bool| {
            if other.number != write.number && other.appended_by > write.invoked {
                (first, is_lasting) = (first.min(other.invoked), is_lasting || lasts);
            }
            // No earlier event can matter.
            is_lasting && first <= write.invoked
        };
        match write.offset {
            Some(_) => self.unplaced.iter().any(|(it, lasts)| consider(it, *lasts)),
            None => self.all.iter().any(|it| consider(it, it.is_lasting)),
        };
        if is_lasting { first } else { NEVER }
    }
}

#[cfg(test)]
mod tests;
