//! The transactions that a late EndTxn request may have ended (KAFKA-17754).
//!
//! In transaction version 1, a producer keeps its epoch from one transaction to the next, so the
//! coordinator cannot tell which of them an EndTxn request is meant for. A request that got no
//! response may still be in transit, and end one later transaction of that epoch. A late commit can
//! expose records and offsets, and a late abort can hide them, but not the reverse. Either acts on
//! the records before its marker, and the transaction's later records form a new one.

use std::collections::BTreeSet;
use std::sync::{Mutex, OnceLock, PoisonError};

use checker_history::{History, KeyId, Op, OpId, Outcome, ProcessId, RunKind};
use rustc_hash::FxHashMap;

use super::{Excuse, Reason};
use crate::evidence::late_requests::InTransit;
use crate::facts::{Facts, NONE};
use crate::findings::About;

/// What an EndTxn request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum End {
    Commit,
    Abort,
    Either,
}

impl End {
    /// What a transaction's own requests asked for. A client that did not mean to abort may have
    /// tried to commit first.
    fn requested_by(history: &History, op: &Op) -> End {
        match op.outcome {
            Outcome::Ok => End::Commit,
            Outcome::Fail if history.aborted_on_purpose(op) => End::Abort,
            _ => End::Either,
        }
    }

    /// The request that can contradict a transaction's outcome, or tear an indeterminate one.
    pub fn against(op: &Op) -> End {
        match op.outcome {
            Outcome::Ok => End::Abort,
            Outcome::Fail => End::Commit,
            Outcome::Info | Outcome::Open => End::Either,
        }
    }
}

/// A number of requests for each [`End`].
#[derive(Clone, Copy, Debug, Default)]
struct Requests([u64; 3]);

impl Requests {
    fn plus(mut self, end: End, count: u64) -> Self {
        self.0[end as usize] += count.min(u32::MAX.into());
        self
    }

    fn cover(self, needed: Self) -> bool {
        let [commits, aborts, either] = self.0;
        needed.0[End::Commit as usize] <= commits + either
            && needed.0[End::Abort as usize] <= aborts + either
            && needed.0.iter().sum::<u64>() <= commits + aborts + either
    }
}

/// One epoch of one producer, as exactly as the history identifies it.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Producer<'h> {
    Epoch(i64, i64),
    TransactionalId(&'h str),
    Process(ProcessId),
}

fn producer<'h>(history: &'h History, op: &Op) -> Producer<'h> {
    let detail = history.detail(op);
    let epoch = detail.and_then(|it| it.producer);
    let id = detail.and_then(|it| it.transactional_id.as_deref());
    match (epoch, id) {
        (Some((id, epoch)), _) => Producer::Epoch(id, epoch),
        (None, Some(id)) => Producer::TransactionalId(id),
        (None, None) => Producer::Process(op.process),
    }
}

/// The requests that one transaction left in transit.
#[derive(Clone, Copy, Debug)]
struct Left {
    by: OpId,
    end: End,
    count: u64,
}

impl Left {
    fn can(&self, end: End) -> bool {
        self.count > 0 && (self.end == end || self.end == End::Either || end == End::Either)
    }
}

/// Decides which transactions a late request excuses.
///
/// Only the analyses know which transactions were harmed. So they first [`claim`](Self::claim) a
/// request for each, and run again when the requests have been [shared out](Self::share_out).
#[derive(Debug, Default)]
pub(crate) struct LateEndTxn {
    /// By producer epoch, in order.
    left: Vec<Vec<Left>>,
    /// By transaction, its producer epoch, and how many entries of that precede it.
    in_transit: FxHashMap<OpId, (usize, usize)>,
    claimed: Mutex<BTreeSet<(OpId, End)>>,
    /// For each claim, the transaction whose request it got, if one was left.
    shares: OnceLock<FxHashMap<(OpId, End), Option<OpId>>>,
}

impl LateEndTxn {
    pub fn of(history: &History) -> Self {
        let end_txn = InTransit::of(history, "EndTxn", "end-txn");
        let (mut late, mut producers) = (Self::default(), FxHashMap::default());
        for (id, op) in history.iter().filter(|(_, op)| op.transactional) {
            let number = *producers.entry(producer(history, op)).or_insert_with(|| {
                late.left.push(Vec::new());
                late.left.len() - 1
            });
            let left = &mut late.left[number];
            if !left.is_empty() {
                late.in_transit.insert(id, (number, left.len()));
            }
            let (end, count) = (End::requested_by(history, op), end_txn.left_by(history, op));
            left.extend((count > 0).then_some(Left { by: id, end, count }));
        }
        late
    }

    /// The requests that the earlier transactions of its epoch left in transit.
    fn before(&self, op: OpId) -> &[Left] {
        let place = self.in_transit.get(&op);
        place.map_or(&[], |&(producer, count)| &self.left[producer][..count])
    }

    /// The earlier transaction whose late request may have ended this one in that way.
    pub fn sender(&self, op: OpId, end: End) -> Option<OpId> {
        match self.shares.get().and_then(|it| it.get(&(op, end))) {
            Some(share) => *share,
            None => Some(self.before(op).iter().rfind(|it| it.can(end))?.by),
        }
    }

    /// The reason why one of these transactions may have been ended. If only one is possible, it
    /// uses that request up.
    fn claim(&self, facts: &Facts, candidates: &[(OpId, End)]) -> Option<Reason> {
        let possible = candidates.iter().filter_map(|&(op, end)| {
            let sender = self.sender(op, end)?;
            let earlier = self.before(op).iter();
            let requests = earlier.fold(Requests::default(), |all, it| all.plus(it.end, it.count));
            can_be_split(facts, op, requests).then_some((op, end, sender))
        });
        let possible = Vec::from_iter(possible);
        if let [(op, end, _)] = possible[..] {
            let mut claimed = self.claimed.lock().unwrap_or_else(PoisonError::into_inner);
            claimed.insert((op, end));
        }
        let &(op, end, sender) = possible.first()?;
        let is_abort = match end {
            End::Either => {
                End::requested_by(facts.history, facts.history.op(sender)) != End::Commit
            }
            end => end == End::Abort,
        };
        let excuse = if is_abort {
            Excuse::LateAbort
        } else {
            Excuse::LateCommit
        };
        Some(excuse.because([Some(sender.into()), Some(op.into())]))
    }

    /// Gives each claim a request of its own, as far as they go. Returns whether there were any.
    pub fn share_out(&self) -> bool {
        let (mut left, mut shares) = (self.left.clone(), FxHashMap::default());
        let claimed = self.claimed.lock().unwrap_or_else(PoisonError::into_inner);
        // A claim that any request meets must not take the one that another needs.
        let (any, particular): (Vec<_>, Vec<_>) =
            claimed.iter().partition(|it| it.1 == End::Either);
        for (op, end) in particular.into_iter().chain(any) {
            let (producer, count) = self.in_transit[&op];
            let fitting = left[producer][..count].iter_mut().rev();
            let fitting = fitting.filter(|it| it.can(end));
            let request = fitting.min_by_key(|it| it.end == End::Either);
            let sender = request.map(|request| {
                request.count -= 1;
                request.by
            });
            shares.insert((op, end), sender);
        }
        !shares.is_empty() && self.shares.set(shares).is_ok()
    }
}

/// One record of a transaction that is known to be visible, or to be hidden.
#[derive(Clone, Copy)]
struct Placed {
    offset: i64,
    is_visible: bool,
}

/// Whether these late requests can have made just the records of a transaction visible that are.
/// Where its records change between visible and hidden, a request must have ended the part before,
/// and its marker needs an offset.
fn can_be_split(facts: &Facts, id: OpId, requests: Requests) -> bool {
    let op = facts.history.op(id);
    let keys = BTreeSet::from_iter(facts.history.runs_of(op, RunKind::Send).map(|it| it.key));
    keys.into_iter().all(|key| {
        let (records, mut needed) = (placed_records(facts, op, key), Requests::default());
        let ended = |record: Placed| {
            if record.is_visible {
                End::Commit
            } else {
                End::Abort
            }
        };
        for pair in records.windows(2) {
            if pair[0].is_visible == pair[1].is_visible {
                continue;
            }
            if pair[1].offset - pair[0].offset == 1 {
                return false;
            }
            needed = needed.plus(ended(pair[0]), 1);
        }
        let last = records.last().map(|it| ended(*it));
        if let Some(end) = last.filter(|it| *it == End::against(op)) {
            needed = needed.plus(end, 1);
        }
        requests.cover(needed)
    })
}

/// A transaction's records in one partition, in order. One is hidden if consumers read records on
/// both sides of it, or a final read covered it, and compaction cannot have removed it.
fn placed_records(facts: &Facts, op: &Op, key: KeyId) -> Vec<Placed> {
    let (history, log) = (facts.history, facts.key(key));
    let last_read = facts.last_read(key).map(|it| log.log.offsets.at(it));
    let samples = history.samples.iter().filter(|it| it.key == key);
    let log_start = samples.filter_map(|it| it.log_start).max().unwrap_or(0);
    let was_passed = |offset: i64| {
        let mut reads = history.drains.iter().filter(|it| it.key == key);
        let is_covered = reads.any(|it| (it.from..it.to).contains(&offset));
        offset >= log_start && (is_covered || Some(offset) < last_read)
    };
    let runs = history
        .runs_of(op, RunKind::Send)
        .filter(|it| it.key == key);
    let records = runs.flat_map(|run| facts.messages_of(run));
    let placed = records
        .filter(|&(_, number)| number != NONE)
        .filter_map(|(record, number)| {
            let message = &log.messages[number as usize];
            let polled = (message.index != NONE).then(|| log.log.offsets.at(message.index));
            let offset = record.offset().filter(|it| *it >= 0).or(polled)?;
            let is_visible = message.read();
            let would_stay = || facts.compaction().would_stay(key, number);
            (is_visible || was_passed(offset) && would_stay())
                .then_some(Placed { offset, is_visible })
        });
    let mut placed = Vec::from_iter(placed);
    placed.sort_unstable_by_key(|it| it.offset);
    placed
}

/// Adds what a profile needs to know about the operations that a finding blames: whether they are
/// transactions, and whether a late EndTxn may have ended one of them.
pub(crate) fn blaming(facts: &Facts, about: About, ops: &[OpId]) -> About {
    blaming_for(facts, about, ops, End::against)
}

/// Like [`blaming`], for a finding that only the request `end` explains.
pub(crate) fn blaming_for(facts: &Facts, about: About, ops: &[OpId], end: fn(&Op) -> End) -> About {
    let about = about.transactional(ops.iter().any(|&op| facts.history.op(op).transactional));
    let Some(late) = facts.late_end_txn() else {
        return about;
    };
    let candidates = Vec::from_iter(ops.iter().map(|&op| (op, end(facts.history.op(op)))));
    match late.claim(facts, &candidates) {
        Some(reason) => about.because(reason),
        None => about.inexcusable(true),
    }
}

/// Whether a later transaction of the same epoch may have committed, which a late request of `op`
/// could have joined.
pub(crate) fn has_successor(history: &History, op: &Op) -> bool {
    history.iter().any(|(_, later)| {
        later.transactional
            && later.invoked.seq > op.invoked.seq
            && later.outcome != Outcome::Fail
            && producer(history, later) == producer(history, op)
    })
}

#[cfg(test)]
mod tests {
    use checker_history::script::script;
    use serde_json::json;

    use crate::testing::forbidden;

    /// The forbidden findings of one producer's transactions. `commit` and `abort` end as they
    /// should, `lost` is committed but hidden, and `shown` is aborted but visible. Each `?` is an
    /// unanswered EndTxn. `+fault` and `-fault` begin and end a fault, and `bump` is a new epoch.
    fn found(words: &str) -> Vec<&'static str> {
        let config = json!({"profile": "txn", "transaction-version": 1});
        let mut events =
            vec![json!({"process": "sampler", "type": "ok", "f": "config", "value": config})];
        let (mut polled, mut epoch) = (Vec::new(), 0);
        for (at, word) in words.split(' ').chain(["commit"]).enumerate() {
            if let Some(fault) = word.strip_prefix(['+', '-']) {
                let steps = if word.starts_with('+') {
                    ["asked", "effective"]
                } else {
                    ["healed", "verified"]
                };
                events.extend(steps.map(|step| {
                    let wire = json!({"request": "end-txn"});
                    let value = json!({"fault": fault, "id": fault, "step": step, "wire": wire});
                    json!({"process": "nemesis", "type": "info", "f": fault, "value": value})
                }));
                continue;
            }
            let (name, unanswered) = (word.trim_end_matches('?'), word.matches('?').count());
            epoch += u8::from(name == "bump");
            let mut event = json!({"process": 0, "type": "invoke", "f": "txn"});
            (event["value"], event["producer"]) = (json!([["send", "x", at]]), json!([7, epoch]));
            events.push(event.clone());
            (event["type"], event["value"][0][2]) = (json!("ok"), json!([2 * at, at]));
            if matches!(name, "abort" | "shown") {
                (event["type"], event["error"]) = (json!("fail"), json!({"code": "_ABORTED"}));
            }
            if unanswered > 0 {
                event["unanswered"] = json!(["EndTxn"]);
                event["unanswered-counts"] = json!({"EndTxn": unanswered});
            }
            events.push(event);
            if !matches!(name, "abort" | "lost") {
                polled.push(format!("{at}@{}", 2 * at));
            }
        }
        let lines = Vec::from_iter(events.iter().map(ToString::to_string)).join("\n");
        forbidden(&script(&format!(
            "{lines}\n1 ok poll x:{}",
            polled.join(",")
        )))
    }

    #[test]
    fn the_excuse_is_as_wide_as_the_flaw() {
        for (inside, outside, anomaly) in [
            ("abort? lost", "commit? lost", "lost-write"),
            ("commit? shown", "abort? shown", "G1a"),
            ("abort? commit lost", "lost abort?", "lost-write"),
            ("commit? shown?", "shown?", "G1a"),
            ("bump abort? lost", "abort? bump lost", "lost-write"),
            ("abort?? lost lost", "abort? lost lost", "lost-write"),
            (
                "commit? commit? shown shown",
                "commit? shown shown commit?",
                "G1a",
            ),
            (
                "commit? abort? shown lost",
                "commit? abort? shown shown",
                "G1a",
            ),
            (
                "+duplicate-request commit -duplicate-request shown",
                "+duplicate-request -duplicate-request commit shown",
                "G1a",
            ),
            (
                "+drop-response -drop-response abort? lost",
                "+drop-response abort? -drop-response lost",
                "lost-write",
            ),
            (
                "+drop-response +pause abort? -pause -drop-response lost",
                "+drop-response abort? +pause -pause -drop-response lost",
                "lost-write",
            ),
        ] {
            assert_eq!(found(inside), [""; 0], "{inside}");
            assert_eq!(found(outside), [anomaly], "{outside}");
        }
    }
}
