//! Looks in a history for the reason of a fatal error. Where the history records too little to rule
//! a cause out, that cause counts.

mod faults;
mod operations;

use std::cell::{OnceCell, RefCell};

use checker_history::fatal_errors::{Api, Cause};
use checker_history::fault_effects::FaultEffect;
use checker_history::{Function, History, KeyId, OpId, Outcome, RunKind};
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use super::expiry::Lifetime;
use super::fencing::{Fencing, has_committed};
use super::{Claim, Event, Excuse, Excuses, Lost, Ruling};
use crate::evidence::received_errors::ReceivedError;
use crate::evidence::settings::{number, topic_of};
use crate::evidence::timeouts;
use crate::facts::late_end_txn::{End, LateEndTxn};
use crate::timeline::disturbances::Effect;
use operations::{Operations, sent_keys};

/// A history has no timestamps of records. They are taken to be this close to the broker's time at
/// their send.
const TIMESTAMP_ERROR_MS: i64 = 60_000;

/// A cause that the history shows, or cannot rule out.
#[derive(Clone, Copy)]
enum Shown {
    By(Event),
    WithoutEvent,
}

impl Shown {
    fn by(op: OpId) -> Self {
        Self::By(op.into())
    }

    fn when(holds: bool) -> Option<Self> {
        holds.then_some(Self::WithoutEvent)
    }

    fn as_reason_for(self, cause: Cause) -> Ruling {
        let event = match self {
            Self::By(event) => Some(event),
            Self::WithoutEvent => None,
        };
        Ruling::Excused(Excuse::Error(cause).because([event]))
    }
}

/// It computes nothing until an error needs a cause.
pub(crate) struct Causes<'h> {
    excuses: &'h Excuses<'h>,
    history: &'h History,
    operations: OnceCell<Operations<'h>>,
    /// The requests that have not ended a transaction yet.
    end_txn: OnceCell<RefCell<LateEndTxn>>,
    /// By transaction, the sender of the request that has ended it.
    late_ends: RefCell<FxHashMap<OpId, Option<OpId>>>,
    /// `None` if the history has no transaction timeout.
    fencing: OnceCell<Option<RefCell<Fencing<'h>>>>,
}

impl<'h> Causes<'h> {
    pub fn new(excuses: &'h Excuses<'h>) -> Self {
        Self {
            excuses,
            history: excuses.facts.history,
            operations: OnceCell::new(),
            end_txn: OnceCell::new(),
            late_ends: RefCell::default(),
            fencing: OnceCell::new(),
        }
    }

    /// The claim about an error that one of these causes, or an injection, would justify.
    pub fn claim(&self, error: &ReceivedError, causes: &[Cause]) -> Claim {
        let mut all = [Cause::Injection].iter().chain(causes);
        let ruling = all.find_map(|cause| self.reason(*cause, error));
        let lost = match causes.contains(&Cause::LostState) {
            true => Lost::CoordinatorState,
            false => Lost::Nothing,
        };
        let since = if ruling.is_some() {
            0
        } else {
            self.began(error)
        };
        let claim = Claim::of_run().between(since, self.seen(error));
        claim.losing(lost).dismissed(ruling)
    }

    /// The transaction that got the error. Returns `None` if an observation fits none, or several.
    pub fn transaction(&self, error: &ReceivedError) -> Option<OpId> {
        let op = self.history.op(error.op);
        if !error.is_observation {
            return op.transactional.then_some(error.op);
        }
        let encloses = |id: &OpId| {
            let transaction = self.history.op(*id);
            (transaction.invoked.seq..transaction.completed.seq).contains(&op.completed.seq)
        };
        let (all, seen) = (self.with_same_id(error), op.completed.seq);
        let earliest = (self.operations().earliest_invocations).get(error.transactional_id?)?;
        let start = all.partition_point(|id| self.history.op(*id).completed.seq <= seen);
        let end = earliest.partition_point(|invoked| *invoked <= seen);
        let mut enclosing = all[start..end.max(start)].iter().copied().filter(encloses);
        let only = enclosing.next().filter(|_| enclosing.next().is_none());
        only.filter(|id| self.history.op(*id).outcome != Outcome::Open)
    }

    fn reason(&self, cause: Cause, error: &ReceivedError) -> Option<Ruling> {
        let shown = match cause {
            Cause::Fencing => return self.fencing(error),
            // The profile decides that.
            Cause::LostState => None,
            Cause::Injection => self.injection(error),
            Cause::LateEndTxn => self.late_end(self.transaction(error)?).map(Shown::by),
            Cause::UnopenedTransaction => {
                let transaction = self.transaction(error);
                transaction
                    .filter(|id| self.is_unopened(error, *id))
                    .map(Shown::by)
            }
            Cause::OwnAbort => {
                let transaction = self.transaction(error);
                transaction
                    .filter(|id| self.may_be_aborting(*id))
                    .map(Shown::by)
            }
            Cause::LaterEpoch => self.later_epoch(error).map(Shown::by),
            Cause::RivalInstance => Shown::when(self.has_rival_instance(error)),
            Cause::DelayedRequest => self.recent_fault(error, |fault| fault.delays),
            Cause::Failover => self.failover(error),
            Cause::WrongClock => self.recent_fault(error, |fault| {
                matches!(fault.effect, Effect::Clock | Effect::Unknown)
                    && (fault.is_of_clients || fault.may_hit(error.broker))
            }),
            Cause::BrokenDisk => self.broken_disk(error),
            Cause::TimestampLimit => Shown::when(self.may_exceed_timestamp_limit(error)),
            Cause::RemovedRecords => Shown::when(self.may_have_lost_records(error)),
            Cause::ExpiredProducer => Shown::when(self.may_have_expired(error)),
            Cause::CompactedTopic => Shown::when(self.may_lack_a_key(error)),
            Cause::ChangedTopic => self.topic_change(error).map(Shown::by),
            Cause::NoEarlierSuccess => Shown::when(!self.has_succeeded_before(error)),
            Cause::NewerRequest => Shown::when(self.may_be_newer(error)),
        };
        Some(shown?.as_reason_for(cause))
    }

    fn seen(&self, error: &ReceivedError) -> u32 {
        self.history.op(error.op).completed.seq
    }

    /// Whether the error may be about a partition for which `fits` holds.
    fn may_concern(&self, error: &ReceivedError, fits: impl FnMut(KeyId) -> bool) -> bool {
        let mut keys = sent_keys(self.history, self.history.op(error.op)).peekable();
        keys.peek().is_none() || keys.any(fits)
    }

    fn operations(&self) -> &Operations<'h> {
        self.operations.get_or_init(|| Operations::of(self.history))
    }

    /// The operations with the error's transactional id.
    fn with_same_id(&self, error: &ReceivedError) -> &[OpId] {
        let ids = error
            .transactional_id
            .and_then(|name| self.operations().by_transactional_id.get(name));
        ids.map_or(&[], Vec::as_slice)
    }

    /// The first event of the process that got the error, or 0 if that is not known.
    fn began(&self, error: &ReceivedError) -> u32 {
        let op = self
            .transaction(error)
            .or((!error.is_observation).then_some(error.op));
        let process = op.map(|id| self.history.op(id).process);
        let activity = process.and_then(|process| self.operations().activity.get(&process));
        activity.map_or(0, |activity| activity.first)
    }

    fn fencing(&self, error: &ReceivedError) -> Option<Ruling> {
        let history = self.history;
        let unseen = Shown::WithoutEvent.as_reason_for(Cause::Fencing);
        let Some(transaction) = self.transaction(error) else {
            let may_have_id = error.transactional_id.is_some() || error.apis != [Api::Produce];
            return may_have_id.then_some(unseen);
        };
        let fencing = self.fencing.get_or_init(|| {
            let timeout = timeouts::transaction_timeout(history)?;
            Some(RefCell::new(Fencing::of(history, timeout)))
        });
        let Some(fencing) = fencing else {
            return Some(unseen);
        };
        let (fenced, all) = ((transaction, error.code), self.with_same_id(error));
        let Some((claim, _)) = fencing.borrow_mut().claim(self.excuses, fenced, all) else {
            return Some(unseen);
        };
        let op = history.op(transaction);
        if claim.has_grounds() || history.unanswered(op).is_some() {
            return claim.dismissal();
        }
        // Its client does not say whether a fault left an InitProducerId request in transit.
        let all = all.iter().map(|id| history.op(*id));
        let mut own = all.filter(|other| other.process == op.process && other.precedes(op));
        let last_commit = own.clone().rfind(|other| has_committed(history, other));
        let accepted = last_commit.or(own.next()).unwrap_or(op);
        let fault = self.fault_between(accepted, op.completed.seq, |_| true)?;
        Some(fault.as_reason_for(Cause::Fencing))
    }

    fn is_before_kip_890(&self) -> bool {
        let version = self.history.config.get("transaction-version");
        version.and_then(Json::as_u64).is_none_or(|level| level < 2)
    }

    fn late_end(&self, transaction: OpId) -> Option<OpId> {
        let requests = (self.end_txn).get_or_init(|| RefCell::new(LateEndTxn::of(self.history)));
        let take = || requests.borrow_mut().take(transaction, End::Either);
        let mut late_ends = self.late_ends.borrow_mut();
        let sender = *late_ends.entry(transaction).or_insert_with(take);
        sender.filter(|_| self.is_before_kip_890())
    }

    fn is_unopened(&self, error: &ReceivedError, transaction: OpId) -> bool {
        let history = self.history;
        let op = history.op(transaction);
        let sends = history.runs_of(op, RunKind::Send);
        let mut messages = sends.flat_map(|run| history.records(run));
        if !self.is_before_kip_890() || messages.any(|record| record.offset().is_some()) {
            return false;
        }
        let own_error = history.error(op);
        // A client commits only when its messages are acknowledged, so this was an abort.
        // librdkafka sends that without waiting for the response to AddPartitionsToTxn.
        let has_sends = history.runs_of(op, RunKind::Send).next().is_some();
        let is_abort_in_flight = has_sends && error.apis == [Api::EndTxn];
        is_abort_in_flight
            || own_error.is_some_and(|own_error| own_error["code"] != error.code)
            || history.unanswered(op).is_none_or(|apis| !apis.is_empty())
            || self.failover(error).is_some()
    }

    fn may_be_aborting(&self, transaction: OpId) -> bool {
        let op = self.history.op(transaction);
        let own_error = self.history.error(op);
        // A killed client does not say whether it was aborting.
        self.history.aborted_on_purpose(op)
            || own_error.is_some_and(|own_error| own_error["code"] == "_CLIENT_CRASHED")
    }

    fn later_epoch(&self, error: &ReceivedError) -> Option<OpId> {
        let (operations, op) = (self.operations(), self.history.op(error.op));
        let is_earlier = |id: &OpId| self.history.op(*id).invoked.seq <= op.completed.seq;
        let successor = error.producer.and_then(|(producer, own_epoch)| {
            let sends = operations.epochs.get(&producer)?.iter();
            let later = sends.filter(|(epoch, _)| *epoch > own_epoch);
            later.map(|(_, id)| *id).find(is_earlier)
        });
        // A client may record a bump with the send before the one that it affects.
        let earlier = (0..=error.op.0).rev().map(OpId);
        let own = earlier.filter(|id| self.history.op(*id).process == op.process);
        let has_bumped = |id: &OpId| {
            let detail = self.history.detail(self.history.op(*id));
            detail.is_some_and(|detail| detail.epoch_bumped)
        };
        successor.or_else(|| own.take(2).find(has_bumped))
    }

    fn has_rival_instance(&self, error: &ReceivedError) -> bool {
        let operations = self.operations();
        let seen = self.history.op(error.op).completed.seq;
        let member = error.group.zip(error.instance);
        let processes = member.and_then(|member| operations.by_instance.get(&member));
        let activities = (processes.into_iter().flatten())
            .filter_map(|process| operations.activity.get(process))
            .filter(|activity| activity.first <= seen);
        // One of the processes that were still active has got the error.
        let active = activities.clone().filter(|activity| seen <= activity.last);
        let Some(began) = active.map(|activity| activity.first).min() else {
            return true;
        };
        let mut faults = self.excuses.facts.timeline.effective_faults();
        activities.filter(|activity| began <= activity.last).count() > 1
            || faults.any(|it| it.effects.has(FaultEffect::Clients) && it.acts_between(began, seen))
    }

    fn may_have_lost_records(&self, error: &ReceivedError) -> bool {
        let history = self.history;
        let seen = history.op(error.op).completed;
        let may_be_deleted = |key| self.excuses.removal(key, seen).bound() > 0;
        !history.config.contains_key("topic-config")
            || history.keys().iter().any(may_be_deleted) && self.may_concern(error, may_be_deleted)
    }

    fn may_have_expired(&self, error: &ReceivedError) -> bool {
        let (history, op) = (self.history, self.history.op(error.op));
        let earlier = history.ops()[..error.op.0 as usize].iter();
        let sends =
            earlier.filter(|other| other.process == op.process && other.outcome == Outcome::Ok);
        let has_expired = |since| {
            let lifetimes = (self.excuses).lifetimes(Lifetime::OF_PRODUCER, since, op.completed);
            lifetimes != Some(0)
        };
        // An observation names no process, so any producer may be meant.
        let is_old_enough = history
            .ops()
            .first()
            .is_some_and(|first| has_expired(first.completed));
        is_old_enough
            && self.may_concern(error, |key| {
                let last =
                    (sends.clone()).rfind(|send| sent_keys(history, send).any(|it| it == key));
                last.is_none_or(|send| has_expired(send.invoked))
            })
    }

    fn may_exceed_timestamp_limit(&self, error: &ReceivedError) -> bool {
        let (history, op) = (self.history, self.history.op(error.op));
        let sent = match error.is_observation {
            true => 0,
            false => op.invoked.time,
        };
        let age_ms = op.completed.time.saturating_sub(sent) / 1_000_000;
        let settings = ["topic-config", "broker-config"].into_iter();
        let mut settings = settings
            .filter_map(|field| history.config.get(field)?.as_object())
            .flatten();
        settings.any(|(name, value)| {
            let distance = match name.trim_start_matches("log.") {
                "message.timestamp.after.max.ms" => TIMESTAMP_ERROR_MS,
                "message.timestamp.before.max.ms" | "message.timestamp.difference.max.ms" => {
                    TIMESTAMP_ERROR_MS + age_ms
                }
                _ => return false,
            };
            number(value).is_none_or(|limit| limit < distance)
        })
    }

    fn may_lack_a_key(&self, error: &ReceivedError) -> bool {
        let (history, op) = (self.history, self.history.op(error.op));
        let sends = history.runs_of(op, RunKind::Send);
        let messages: usize = sends.map(|run| history.records(run).len()).sum();
        let keyed = history.keyed(op).into_iter();
        let keyed = keyed
            .filter(|message| !message.record_key.is_null())
            .count();
        history.compacts() && (messages == 0 || keyed < messages)
    }

    fn topic_change(&self, error: &ReceivedError) -> Option<OpId> {
        let history = self.history;
        let fits = |id: &OpId| {
            let change = history.op(*id);
            let state = history.topic_state(change);
            let topic = state.map(|state| state.topic.as_str());
            let is_of_topic = |key| topic.is_none_or(|topic| topic == topic_of(history, key));
            let validates =
                |name: &String| name == "cleanup.policy" || name.starts_with("message.");
            let refuses_nothing = change.outcome == Outcome::Ok
                && state.is_some_and(|state| {
                    state.exists != Some(false) && !state.settings.keys().any(validates)
                });
            let known_by = (change.completed.time).saturating_add(self.excuses.recovery_limit());
            let is_over = refuses_nothing && known_by < history.op(error.op).invoked.time;
            change.invoked.seq < self.seen(error)
                && !is_over
                && self.may_concern(error, is_of_topic)
        };
        self.operations().topic_changes.iter().copied().rfind(fits)
    }

    fn may_be_newer(&self, error: &ReceivedError) -> bool {
        let is_of_transactions = error.code == "CONCURRENT_TRANSACTIONS";
        let first_version = match error.apis[..] {
            [Api::Produce] if is_of_transactions => 12,
            [Api::Produce] => 13,
            [Api::Fetch] => 7,
            [Api::OffsetCommit | Api::OffsetFetch] => 10,
            [Api::TxnOffsetCommit] => 6,
            _ => 0,
        };
        let may_be_transactional = error.is_observation || self.history.op(error.op).transactional;
        error.version.is_none_or(|version| version >= first_version)
            && (may_be_transactional || !is_of_transactions)
    }

    fn has_succeeded_before(&self, error: &ReceivedError) -> bool {
        if error.is_observation || error.apis == [Api::Produce] && !is_about_client(error) {
            return self.has_succeeded_for_any_client(error);
        }
        let op = self.history.op(error.op);
        let has_succeeded = |key: Option<KeyId>| {
            let successes = &self.operations().first_success;
            let first = successes.get(&(op.process, op.function, key));
            first.is_some_and(|completed| *completed < op.invoked.seq)
        };
        sent_keys(self.history, op)
            .map(Some)
            .chain([None])
            .all(has_succeeded)
    }

    /// Clients do not differ in what the settings allow them. Brokers have the recovery limit to
    /// learn of a new topic.
    fn has_succeeded_for_any_client(&self, error: &ReceivedError) -> bool {
        let limit = self.excuses.recovery_limit();
        let (function, delay) = match error.apis[..] {
            _ if is_about_client(error) => return false,
            [Api::Produce] => (Function::Send, 0),
            [Api::ListOffsets] => (Function::ListOffsets, limit),
            [Api::OffsetFetch] => (Function::FetchOffsets, limit),
            [Api::OffsetCommit] => (Function::CommitOffsets, 0),
            _ => return false,
        };
        let op = self.history.op(error.op);
        let asked = match error.is_observation {
            true => op.completed,
            false => op.invoked,
        };
        let has_succeeded = |key: Option<KeyId>| {
            let first = self.operations().first_of_any_process.get(&(function, key));
            first.is_some_and(|first| {
                first.seq < asked.seq && first.time.saturating_add(delay) <= asked.time
            })
        };
        let mut keys = sent_keys(self.history, op).map(Some).chain([None]);
        keys.all(has_succeeded)
    }
}

/// Whether one client may get the error where another does not, by its rights or its `acks`.
fn is_about_client(error: &ReceivedError) -> bool {
    error.code.ends_with("AUTHORIZATION_FAILED") || error.code == "INVALID_REQUIRED_ACKS"
}
