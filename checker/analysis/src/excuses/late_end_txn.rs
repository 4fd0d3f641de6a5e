//! The transactions that a late EndTxn request may have ended (KAFKA-17754).
//!
//! In transaction version 1, a producer keeps its epoch from one transaction to the next, so the
//! coordinator cannot tell which of them an EndTxn request is meant for. A request that got no
//! response may still be in transit, and end one later transaction of that epoch. A late commit can
//! expose records and offsets, and a late abort can hide them, but not the reverse. Either acts on
//! the records before its marker, and the transaction's later records form a new one.

mod blame;

use std::collections::BTreeSet;
use std::sync::{Mutex, OnceLock};

use checker_history::{History, Op, OpId, Outcome, ProcessId};
use rustc_hash::FxHashMap;

use crate::facts::late_requests::InTransit;
pub(crate) use blame::{blaming, blaming_for};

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
        let mut late = Self::default();
        let mut producers = FxHashMap::default();
        for (id, op) in history.iter().filter(|(_, op)| op.transactional) {
            let number = *producers.entry(producer(history, op)).or_insert_with(|| {
                late.left.push(Vec::new());
                late.left.len() - 1
            });
            let left = &mut late.left[number];
            if !left.is_empty() {
                late.in_transit.insert(id, (number, left.len()));
            }
            let end = End::requested_by(history, op);
            let count = end_txn.left_by(history, op);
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
