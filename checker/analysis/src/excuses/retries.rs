//! Why a producer that is not idempotent may have its messages duplicated or reordered.
//!
//! Clients retry within one operation, and not all of them say so. An attempt that they gave up may
//! be stored at any later time. But the acknowledged attempt is stored before its send completes,
//! so no retry puts a later send before it.

use checker_history::{Acks, History, KeyId, Op, OpId, Outcome, Value};

use super::{Event, Excuse, Excuses};
use crate::evidence::jumps::Jump;
use crate::evidence::survivors::Acknowledgement;
use crate::excuses::Claim;
use crate::facts::{acknowledged, idempotent};
use crate::timeline::disturbances::Effect;
use crate::timeline::watermarks::Epochs;

/// A send that is acknowledged in fewer ns has waited for no timeout and no backoff. This is half
/// the default of `retry.backoff.ms`, which allows for jitter.
const TOO_QUICK_FOR_A_RETRY: i64 = 50_000_000;

/// That time, or half of a shorter backoff that the user has given the clients.
fn too_quick_for_a_retry(history: &History) -> i64 {
    let milliseconds = |name: &str| {
        let setting = history.config.get("client-config")?.get(name)?;
        setting.as_str()?.parse::<i64>().ok()
    };
    let backoffs = ["retry.backoff.ms", "retry.backoff.max.ms"].map(milliseconds);
    let halves = backoffs
        .into_iter()
        .flatten()
        .map(|backoff| backoff.saturating_mul(500_000));
    halves.fold(TOO_QUICK_FOR_A_RETRY, i64::min)
}

impl Excuses<'_> {
    /// The claim about two messages of one operation that were stored in reverse order.
    pub fn of_reordered_batch(&self, jump: &Jump) -> Claim {
        let claim = self.by_retry(self.of_jump(jump), jump.to_op, || false);
        let history = self.facts.history;
        let send = history.op(jump.to_op);
        let is_beyond_retry = !claim.has_grounds() && !idempotent(history, self.facts.acks);
        // A later batch needs no retry to get a lower offset from another leader.
        let may_have_two_leaders = history.acknowledged_by(send, jump.key).is_none();
        match self.election_during(jump.key, send) {
            Some(election) if is_beyond_retry && may_have_two_leaders => {
                let reason =
                    Excuse::NotIdempotent.because([Some(jump.to_op.into()), Some(election)]);
                self.of_jump(jump).because(reason)
            }
            _ => claim,
        }
    }

    /// The claim about a producer's message that was stored before the one of its previous send.
    pub fn of_reordered_sends(&self, jump: &Jump) -> Claim {
        let facts = self.facts;
        let claim = self.of_jump(jump);
        if idempotent(facts.history, facts.acks) {
            return claim;
        }
        let (earlier, later) = (facts.history.op(jump.from_op), facts.history.op(jump.to_op));
        let (record, _) = jump.from;
        // Without an offset, it is unknown which copy was acknowledged.
        let is_placed = record.offset >= 0;
        let was_stored_first = self.sends_are_awaited()
            && acknowledged(earlier, record)
            && earlier.precedes(later)
            && is_placed;
        match was_stored_first {
            true => claim,
            false => claim.because(Excuse::NotIdempotent.because([Some(jump.from_op.into())])),
        }
    }

    /// The claim about a message at an offset, if a leader that acknowledged it with `acks=1` may
    /// have lost it. `order` is about the finding that such a loss would explain.
    pub fn of_truncated(&self, order: Claim, (value, offset): (Value, i64)) -> Option<Claim> {
        let key = self.facts.key(order.key);
        let message = &key.messages[key.find(value)? as usize];
        // A message with several copies may have been polled at another offset.
        let was_polled_there = message.read() && key.first(message) == key.last(message);
        if self.facts.acks != Acks::Leader || was_polled_there {
            return None;
        }
        let send = self.facts.history.op(message.writer()?);
        let claim = Claim {
            value: Some(value),
            writer: message.writer(),
            acknowledgement: self.acknowledgement(order.key, message),
            ..order.between(send.invoked.seq, order.missed)
        };
        Some(claim.stored(send.completed.seq).at(offset))
    }

    fn acknowledgement_of_value(&self, key: KeyId, value: Value) -> Option<Acknowledgement> {
        let partition = self.facts.key(key);
        let number = partition.find(value)?;
        self.acknowledgement(key, &partition.messages[number as usize])
    }

    /// The leader epochs in which a message can have been acknowledged.
    fn epochs_of_acknowledgement(&self, key: KeyId, value: Value) -> Epochs {
        let known = self.acknowledgement_of_value(key, value);
        known.map_or(Epochs::ANY, |known| known.epochs)
    }

    /// Whether two messages were certainly acknowledged in one leader epoch.
    pub(crate) fn are_of_one_epoch(&self, key: KeyId, values: [Value; 2]) -> bool {
        let [one, other] = values.map(|value| self.epochs_of_acknowledgement(key, value));
        let is_one_epoch = one.lowest.min(other.lowest) == one.highest.max(other.highest);
        is_one_epoch && !self.facts.history.is_leaderless()
    }

    /// Whether one broker acknowledged two messages, and can neither have restarted nor have
    /// followed another leader in the time of the finding `order`.
    pub(crate) fn are_of_one_leader(&self, order: Claim, values: [Value; 2]) -> bool {
        let known = values.map(|value| self.acknowledgement_of_value(order.key, value));
        let [Some(one), Some(other)] = known else {
            return false;
        };
        let risks = self.risks();
        let span = (order.sent, order.missed);
        let mut restarts =
            (risks.disturbances).restarts(Some(one.broker), order.sent, order.missed);
        one.broker == other.broker
            && risks.disturbances.are_recorded
            && !self.facts.history.is_leaderless()
            && restarts.next().is_none()
            && !(risks.elections).may_lead_twice(one.broker, order.key, span)
    }

    /// Whether the leader can have changed between the acknowledgements of an earlier and a later
    /// message. `order` is about the finding that they are out of order.
    pub(crate) fn has_election_between(&self, order: Claim, values: [Value; 2]) -> bool {
        let [earlier, later] = values.map(|value| self.epochs_of_acknowledgement(order.key, value));
        let elections = self.risks().elections.of_key(order.key);
        elections.iter().any(|election| {
            !election.keeps_broker
                && election.overlaps(order.sent, order.missed)
                && election.new.is_some_and(|new| new.term > earlier.lowest)
                && election.old.is_none_or(|old| old.term < later.highest)
        })
    }

    /// Adds to a claim whether the producer may have retried a send. `was_stored_late` says whether
    /// an attempt is known to have been stored after the send completed.
    pub(super) fn by_retry(
        &self,
        claim: Claim,
        send: OpId,
        was_stored_late: impl FnOnce() -> bool,
    ) -> Claim {
        let history = self.facts.history;
        if idempotent(history, self.facts.acks) {
            return claim;
        }
        let op = history.op(send);
        let was_retried = history.was_retried(op, claim.key);
        let disturbance = match was_retried {
            Some(false) => {
                let mut faults = self.risks().disturbances.of_requests_during(op);
                faults.next().map(|fault| fault.event)
            }
            _ => self.disturbance(claim.key, op),
        };
        // Some clients retry at once on a broken connection, which an unrecorded fault may cause.
        let may_have_retried = || {
            !self.succeeded_at_once(op)
                || !self.risks().disturbances.are_recorded && !was_stored_late()
                || !history.has_nanosecond_times()
        };
        let is_possible = disturbance.is_some() || was_retried.unwrap_or_else(may_have_retried);
        match is_possible {
            true => claim.because(Excuse::NotIdempotent.because([Some(send.into()), disturbance])),
            false => claim,
        }
    }

    /// Whether a send's invocation and completion enclose the storing of its acknowledged messages.
    pub fn sends_are_awaited(&self) -> bool {
        self.facts.acks != Acks::Nobody && !self.has_late_invocations
    }

    fn succeeded_at_once(&self, send: &Op) -> bool {
        let history = self.facts.history;
        let has_times = send.invoked.seq > 0 && send.invoked.time >= 0;
        let duration = send.completed.time.saturating_sub(send.invoked.time);
        let lacks_response = (history.unanswered(send)).is_some_and(|apis| !apis.is_empty());
        self.sends_are_awaited()
            && send.outcome == Outcome::Ok
            && !lacks_response
            && has_times
            && (0..too_quick_for_a_retry(history)).contains(&duration)
    }

    /// A fault or an election during a send. A fault may duplicate a request, and a client that is
    /// told the new leader retries without a backoff (KIP-951).
    fn disturbance(&self, key: KeyId, send: &Op) -> Option<Event> {
        let (began, ended) = (send.invoked.seq, send.completed.seq);
        let mut faults = self.risks().disturbances.iter();
        let fault =
            faults.find(|fault| fault.effect != Effect::Clock && fault.overlaps(began, ended));
        fault
            .map(|fault| fault.event)
            .or_else(|| self.election_during(key, send))
    }

    fn election_during(&self, key: KeyId, send: &Op) -> Option<Event> {
        let elections = self.risks().elections.of_key(key).iter();
        let mut during =
            elections.filter(|election| election.overlaps(send.invoked.seq, send.completed.seq));
        during.find_map(|election| Some(election.new?.first.sample.op.into()))
    }
}
