//! What can fence a producer for a good reason: a successor, or the timeout of its transaction.

use checker_history::{History, KeyId, Moment, Op, OpId, Outcome, RunKind};
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use super::expiry::Lifetime;
use super::{Claim, Excuse, Excuses, Ruling};
use crate::facts::late_requests::InTransit;

pub(crate) struct Fencing<'h> {
    history: &'h History,
    /// In ns.
    timeout: i64,
    inits: InTransit,
    /// The requests that can open a transaction late.
    openers: Vec<InTransit>,
    /// By operation, how many of its InitProducerId requests in transit have fenced a producer.
    arrived: FxHashMap<OpId, u64>,
    /// By the operation that initialised a producer, the one whose late request has fenced it.
    fenced_by: FxHashMap<OpId, OpId>,
}

/// A client retries a request after this many ns at the earliest.
const RETRY_BACKOFF: i64 = 100_000_000;

/// The error for a transactional id that has expired.
const EXPIRED_ID: &str = "INVALID_PRODUCER_ID_MAPPING";

/// Whether the coordinator has accepted the operation's producer. A client sends no request for an
/// empty transaction.
pub(super) fn has_committed(history: &History, op: &Op) -> bool {
    op.outcome == Outcome::Ok && history.runs_of(op, RunKind::Send).next().is_some()
}

fn may_initialise(history: &History, op: &Op) -> bool {
    let detail = history.detail(op);
    detail.is_none_or(|it| it.producer.is_none() || it.producer_told_late)
}

impl<'h> Fencing<'h> {
    pub fn of(history: &'h History, timeout: i64) -> Self {
        let version = history.config.get("transaction-version");
        let openers = [
            ("AddPartitionsToTxn", "add-partitions-to-txn"),
            ("AddOffsetsToTxn", "add-offsets-to-txn"),
        ];
        let openers = openers.into_iter();
        let openers = openers.filter(|_| version.and_then(Json::as_u64) != Some(2));
        Self {
            history,
            timeout,
            inits: InTransit::of(history, "InitProducerId", "init-producer-id"),
            openers: Vec::from_iter(openers.map(|it| InTransit::of(history, it.0, it.1))),
            arrived: FxHashMap::default(),
            fenced_by: FxHashMap::default(),
        }
    }

    /// The claim about a transaction that was fenced with the error `code`, and for how long the
    /// coordinator may have known it. `all` are the operations with its transactional id. Returns
    /// `None` if the history does not show when its producer or the transaction began.
    ///
    /// It must be called in the order of the transactions' completions.
    pub fn claim(
        &mut self,
        excuses: &Excuses,
        (fenced, code): (OpId, &str),
        all: &[OpId],
    ) -> Option<(Claim, i64)> {
        let history = self.history;
        let fenced = history.op(fenced);
        let earlier = all.iter().map(|&id| (id, history.op(id)));
        let earlier = earlier.filter(|(_, op)| op.invoked.seq <= fenced.completed.seq);
        let own = earlier
            .clone()
            .filter(|(_, op)| op.process == fenced.process);
        let (init_id, init) = own.clone().rfind(|(_, op)| may_initialise(history, op))?;
        let since_init = own.clone().filter(|(_, op)| !op.precedes(init));
        // The producer was not fenced when its last committed transaction began.
        let last_commit = (since_init.clone()).rfind(|(_, op)| has_committed(history, op));
        let accepted = last_commit.map_or(init, |(_, op)| op);

        let (opener, opened) = since_init
            .clone()
            .find(|(_, op)| self.may_open_late(op) || std::ptr::eq(*op, fenced))?;
        let by_order = |moment: &Moment| moment.seq;
        let began = std::cmp::max_by_key(opened.invoked, accepted.invoked, by_order);
        if began.time < 0 || began.seq >= fenced.completed.seq {
            return None;
        }
        let age = fenced.completed.time - began.time;

        let rival = earlier.clone().find(|(_, op)| {
            op.process != fenced.process && !op.precedes(accepted) && may_initialise(history, op)
        });
        let timed_out = (!(0..self.timeout / 2).contains(&age)).then_some(opener);
        let because = |cause: OpId| Ruling::Excused(Excuse::Fencing.because([Some(cause.into())]));

        // An idle transactional id expires by the clock too, and so does a transaction left open.
        let previous = own.clone().rfind(|(_, op)| op.precedes(opened));
        let idle_since = previous.map_or(began.seq, |(_, op)| op.invoked.seq);
        let was_closed = previous.is_some_and(|(_, op)| has_committed(history, op));
        let timed_since = if was_closed && code != EXPIRED_ID {
            began.seq
        } else {
            idle_since
        };
        let too_early = (self.timeout / 2).saturating_sub(age);

        let may_have_expired = || {
            let last_use = last_commit.map_or(init_id, |(id, _)| id);
            let of_id = (Excuse::TransactionalIdExpiry, Lifetime::OF_TRANSACTIONAL_ID);
            let expiry = excuses.expiry(of_id, last_use, fenced.completed);
            expiry.filter(|_| code == EXPIRED_ID)
        };

        // A request in transit is used up, so it is the last resort.
        let dismissal = (rival.map(|(id, _)| id).or(timed_out).map(because))
            .or_else(|| excuses.wrong_clock(timed_since, fenced.completed.seq, too_early))
            .or_else(may_have_expired)
            .or_else(|| self.take_late_init(init_id, earlier).map(because));
        let since = dismissal.map_or(init.invoked.seq, |_| idle_since);
        let claim = Claim::of_coordinator(KeyId(0)).between(since, fenced.completed.seq);
        Some((claim.dismissed(dismissal), age))
    }

    fn may_open_late(&self, op: &Op) -> bool {
        let mut openers = self.openers.iter();
        openers.any(|requests| requests.may_be_repeated(self.history, op))
    }

    /// Uses up a request in transit for the producer that the operation `init` initialised, and
    /// returns its sender. The producer stays fenced, so its further errors need no other request.
    fn take_late_init(
        &mut self,
        init: OpId,
        mut earlier: impl Iterator<Item = (OpId, &'h Op)>,
    ) -> Option<OpId> {
        if let Some(&sender) = self.fenced_by.get(&init) {
            return Some(sender);
        }
        let (sender, _) = earlier.find(|&(id, op)| {
            let arrived = self.arrived.get(&id).copied().unwrap_or(0);
            self.inits.may_be_repeated(self.history, op) && arrived < self.late_inits(op, init)
        })?;
        *self.arrived.entry(sender).or_default() += 1;
        self.fenced_by.insert(init, sender);
        Some(sender)
    }

    /// How many of an operation's InitProducerId requests can fence the producer that the operation
    /// `init` initialised.
    fn late_inits(&self, op: &Op, init: OpId) -> u64 {
        let history = self.history;
        let left = self.inits.left_by(history, op);
        // If only the response was lost, the producer's own retry is fenced (KAFKA-20357).
        if left == 0 {
            return u64::from(!op.precedes(history.op(init)));
        }
        if history.unanswered_count(op, "InitProducerId").is_some() {
            return left;
        }
        let duration = op.completed.time.saturating_sub(op.invoked.time);
        let retries = u64::try_from(duration / RETRY_BACKOFF).unwrap_or(0);
        left.saturating_add(retries)
    }
}
