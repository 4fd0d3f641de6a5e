//! The later write of its record key that may first have replaced each message.
//!
//! A send that definitely failed replaces nothing. Nor does an indeterminate send that no consumer
//! polled, not even in a final read, by itself: had it been the latest record of its key, it would
//! have been polled. That does not hold for a tombstone that may have expired by then.

use std::cell::LazyCell;

use checker_history::{Acks, History, KeyId, Op, Outcome, RunKind};
use rustc_hash::FxHashMap;

use super::stability::Stability;
use crate::facts::compaction::{CompactedLog, NEVER, Replacement};
use crate::facts::{Facts, KeyFacts, NONE, idempotent};

const NOT_REPLACED: Replacement = Replacement {
    after: NEVER,
    sent: NEVER,
};

/// One send of a record key that may be in the log.
struct Write {
    number: u32,
    invoked: u32,
    /// The event after which it may have been stable at an offset at which it is known.
    known_copy_stable: u32,
    /// The same at any offset.
    any_copy_stable: u32,
    /// The highest offset at which it is known.
    offset: Option<i64>,
    /// No copy of it was appended after this event.
    appended_by: u32,
    /// It may be in the log at offsets that are not known.
    is_unplaced: bool,
    /// Nothing refutes that it replaced its predecessors for good.
    is_lasting: bool,
}

/// The offsets of the messages of aborted and indeterminate transactions, which the log lacks.
pub(crate) fn acknowledged_offsets(facts: &Facts) -> FxHashMap<(KeyId, u32), i64> {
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

/// The values of [`CompactedLog::replaced`] and [`CompactedLog::last_copies`].
pub(super) fn replacements(
    facts: &Facts,
    key: &KeyFacts,
    log: &CompactedLog,
    offsets: &FxHashMap<(KeyId, u32), i64>,
    stability: &Stability,
    highest_log_start: Option<i64>,
) -> (Vec<Replacement>, FxHashMap<u32, (i64, Replacement)>) {
    let history = facts.history;
    let final_read = last_complete_read(history, key.key);
    let may_expire = |number: u32| {
        let expires = log.expires[number as usize];
        log.is_tombstone[number as usize]
            && final_read.is_none_or(|it| expires <= it.completed.time)
    };
    let is_idempotent = idempotent(history, facts.acks);
    let has_late_invocations = history.has_late_invocations();
    let faults = &facts.timeline.disturbances;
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
        let is_sent_once = || {
            history.was_retried(op, key.key) == Some(false)
                && faults.of_requests_during(op).next().is_none()
        };
        let is_once =
            (is_idempotent && !history.renewed(op) || is_sent_once()) && message.sends == 1;
        let is_stored = message.acknowledged() && facts.acks != Acks::Nobody;
        let is_written =
            message.acknowledged() || op.transactional && facts.must_have_committed(id);
        let invoked = op.invoked.seq;
        let first_offset = is_placed.then(|| key.log.offsets.at(key.first(message)));
        let is_unplaced = offset.is_none() || !is_once;
        let lowest_offset = match offset {
            Some(offset) if is_once => first_offset.unwrap_or(offset),
            _ if has_late_invocations || message.sends > 1 => 0,
            _ => stability.lowest_offset(invoked),
        };
        let may_be_deleted_unread = highest_log_start > Some(lowest_offset);
        Some(Write {
            number,
            invoked,
            known_copy_stable: stability
                .stable_after(first_offset.or(offset).unwrap_or(0), invoked),
            any_copy_stable: stability.stable_after(lowest_offset, invoked),
            offset,
            appended_by: if is_once && is_stored {
                op.completed.seq
            } else {
                NEVER
            },
            is_unplaced,
            is_lasting: is_placed
                || is_written
                || may_expire(number)
                || may_be_deleted_unread
                || final_read.is_none_or(|it| op.completed.seq > it.invoked.seq),
        })
    };
    let vacancies = LazyCell::new(|| next_vacancies(key));
    let mut replaced = vec![Replacement::default(); key.messages.len()];
    let mut last_copies = FxHashMap::default();
    for messages in &log.messages {
        let mut writes = Vec::from_iter(messages.iter().filter_map(write));
        writes.sort_by_key(|it| std::cmp::Reverse(it.offset));
        let successors = Successors::of(&writes, may_expire);
        for (at, write) in writes.iter().enumerate() {
            let message = &key.messages[write.number as usize];
            let is_uncommitted =
                |id| history.op(id).transactional && !facts.must_have_committed(id);
            if message.writer().is_some_and(is_uncommitted) {
                continue;
            }
            let vacancy_stable = || match key.last(message) {
                NONE => 0,
                index => stability.stable_after(vacancies[index as usize], write.invoked),
            };
            let replacement = successors.first(at, write, vacancy_stable);
            match write.offset.filter(|_| key.is_duplicated(message)) {
                // Compaction may remove an earlier copy as soon as it is stable.
                Some(last) => _ = last_copies.insert(write.number, (last, replacement)),
                None => replaced[write.number as usize] = replacement,
            }
        }
    }
    // What the cleaner may remove without a known successor must at least be stable itself.
    for (replacement, message) in replaced.iter_mut().zip(&key.messages) {
        if replacement.after == 0
            && key.first(message) != NONE
            && let Some(writer) = message.writer()
        {
            let offset = key.log.offsets.at(key.first(message));
            let unstable = stability.last_unstable(offset, history.op(writer).invoked.seq);
            replacement.after = unstable.map_or(0, |moment| moment.seq);
        }
    }
    (replaced, last_copies)
}

/// By index, the next offset that may hold a write which is not known to be there.
fn next_vacancies(key: &KeyFacts) -> Vec<i64> {
    let log = &key.log;
    let mut vacancies = Vec::from_iter(log.offsets.iter().map(|offset| offset.saturating_add(1)));
    for index in (1..log.order.len() as u32).rev() {
        let message = key.at_index(index);
        let is_taken =
            message.read() && !log.has_conflict(index) && key.first(message) == key.last(message);
        let previous = index as usize - 1;
        if is_taken && vacancies[previous] == log.offsets.at(index) {
            vacancies[previous] = vacancies[index as usize];
        }
    }
    vacancies
}

/// Finds the writes of one record key that may follow a given one in the log.
struct Successors<'w> {
    /// For the writes before each position: the first replacement, and whether one is lasting.
    before: Vec<(Replacement, bool)>,
    /// The writes that may be anywhere, in the order in which they may have become stable, each
    /// with whether it can be the only successor.
    unplaced: Vec<(&'w Write, bool)>,
    all: &'w [Write],
}

impl<'w> Successors<'w> {
    /// `writes` are in descending order of their offsets, with the unknown ones last.
    fn of(writes: &'w [Write], may_expire: impl Fn(u32) -> bool) -> Self {
        let mut so_far = (NOT_REPLACED, false);
        let before = writes.iter().map(|write| {
            let replacement = Replacement {
                after: write.known_copy_stable,
                sent: write.invoked,
            };
            let next = (so_far.0.min(replacement), so_far.1 || write.is_lasting);
            std::mem::replace(&mut so_far, next)
        });
        // An unknown copy of a message that is known elsewhere would have been polled, too.
        let lasts = |it: &Write| it.is_lasting && (it.offset.is_none() || may_expire(it.number));
        let unplaced = writes.iter().filter(|it| it.is_unplaced);
        let mut unplaced = Vec::from_iter(unplaced.map(|it| (it, lasts(it))));
        unplaced.sort_by_key(|(write, _)| write.any_copy_stable);
        Self {
            before: before.collect(),
            unplaced,
            all: writes,
        }
    }

    /// The first replacement of the write at position `at`. An unknown copy of another write needs
    /// a vacant offset above it, and `vacancy_stable` gives the event after which one may be
    /// stable.
    fn first(&self, at: usize, write: &Write, vacancy_stable: impl Fn() -> u32) -> Replacement {
        let is_placed = write.offset.is_some();
        let (mut first, mut is_lasting) = match is_placed {
            true => self.before[at],
            false => (NOT_REPLACED, false),
        };
        let vacancy_stable = LazyCell::new(vacancy_stable);
        // Returns whether the search can end, because no further write can be earlier.
        let mut consider = |other: &Write, lasts: bool| {
            let replacement = Replacement {
                after: other.any_copy_stable.max(*vacancy_stable),
                sent: other.invoked,
            };
            if other.number != write.number && other.appended_by > write.invoked {
                first = first.min(replacement);
                is_lasting |= lasts;
            }
            let is_earliest = is_placed && first.after <= replacement.after;
            is_lasting && (is_earliest || first.after <= write.invoked)
        };
        match is_placed {
            true => self.unplaced.iter().any(|(it, lasts)| consider(it, *lasts)),
            false => self.all.iter().any(|it| consider(it, it.is_lasting)),
        };
        if is_lasting { first } else { NOT_REPLACED }
    }
}
