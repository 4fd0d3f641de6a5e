//! Looks in a history for the causes that justify a fatal error. Where the history records too
//! little to rule a cause out, that cause counts.

use std::cell::{OnceCell, RefCell};

use checker_history::deletion::DELETE_RECORDS;
use checker_history::fatal_errors::{Api, Cause};
use checker_history::fault_effects::FaultEffect;
use checker_history::{
    FaultStage, Function, History, KeyId, Moment, NemesisStep, Op, OpId, Outcome, ProcessId,
    RunKind,
};
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use super::received::ReceivedError;
use crate::definition::Context;
use crate::evidence::timeouts;
use crate::excuses::Ruling;
use crate::excuses::fencing::Fencing;
use crate::facts::late_requests::InTransit;
use crate::findings::{Claim, Findings};
use crate::kind::Kind;
use crate::timeline::disturbances::Effect;

/// The events from a process's first invocation to its last completion.
#[derive(Clone, Copy)]
struct Activity {
    first: u32,
    last: u32,
}

/// What the causes need to know about the operations, from one pass over them.
#[derive(Default)]
struct Operations<'h> {
    by_transactional_id: FxHashMap<&'h str, Vec<OpId>>,
    /// For each position in those lists, the earliest invocation from that position on.
    earliest_invocations: FxHashMap<&'h str, Vec<u32>>,
    /// By group and instance id, the processes that were that static member.
    by_instance: FxHashMap<(&'h str, &'h str), Vec<ProcessId>>,
    activity: FxHashMap<ProcessId, Activity>,
    /// By producer id, the epoch and the invocation of each send.
    epochs: FxHashMap<i64, Vec<(i64, u32)>>,
    first_epoch_bump: FxHashMap<ProcessId, u32>,
    /// By process and function, and for sends also by key.
    first_success: FxHashMap<(ProcessId, Function, Option<KeyId>), u32>,
    first_topic_change: Option<u32>,
    removes_records: bool,
}

impl<'h> Operations<'h> {
    fn of(history: &'h History) -> Self {
        let removes_records = history.compacts()
            || history.deletes_records()
            || history.observed(DELETE_RECORDS).next().is_some();
        let mut all = Self {
            removes_records,
            ..Self::default()
        };
        for (id, op) in history.iter() {
            all.add(history, op);
            all.add_names(history, id, op);
        }
        for (name, ids) in &all.by_transactional_id {
            let mut earliest = Vec::from_iter(ids.iter().map(|id| history.op(*id).invoked.seq));
            for position in (1..earliest.len()).rev() {
                earliest[position - 1] = earliest[position - 1].min(earliest[position]);
            }
            all.earliest_invocations.insert(*name, earliest);
        }
        all
    }

    fn add(&mut self, history: &History, op: &Op) {
        let (first, last) = (op.invoked.seq, op.completed.seq);
        let activity = self.activity.entry(op.process);
        let activity = activity.or_insert(Activity { first, last });
        activity.last = activity.last.max(last);
        if op.outcome == Outcome::Ok {
            for key in sent_keys(history, op).map(Some).chain([None]) {
                let success = (op.process, op.function, key);
                self.first_success.entry(success).or_insert(last);
            }
        }
        if op.function == Function::ChangeTopic && op.outcome != Outcome::Fail {
            let earliest = self.first_topic_change.get_or_insert(first);
            *earliest = first.min(*earliest);
        }
    }

    fn add_names(&mut self, history: &'h History, id: OpId, op: &Op) {
        let Some(detail) = history.detail(op) else {
            return;
        };
        if let Some(name) = detail.transactional_id.as_deref() {
            self.by_transactional_id.entry(name).or_default().push(id);
        } else if let Some((producer, epoch)) = detail.producer {
            let sends = self.epochs.entry(producer).or_default();
            sends.push((epoch, op.invoked.seq));
        }
        if detail.epoch_bumped {
            let bump = self.first_epoch_bump.entry(op.process);
            bump.or_insert(op.invoked.seq);
        }
        if let Some(member) = detail.group.as_deref().zip(detail.instance()) {
            let processes = self.by_instance.entry(member).or_default();
            if !processes.contains(&op.process) {
                processes.push(op.process);
            }
        }
    }
}

fn sent_keys<'h>(history: &'h History, op: &Op) -> impl Iterator<Item = KeyId> + use<'h> {
    let runs = history.runs(op).iter();
    runs.filter(|run| run.kind == RunKind::Send)
        .map(|run| run.key)
}

/// It computes nothing until an error needs a cause.
pub(super) struct Causes<'c, 'h> {
    context: &'c Context<'h>,
    history: &'h History,
    operations: OnceCell<Operations<'h>>,
    end_txn: OnceCell<InTransit>,
    /// `None` if the history has no transaction timeout.
    fencing: OnceCell<Option<RefCell<Fencing<'h>>>>,
}

impl<'c, 'h> Causes<'c, 'h> {
    pub fn new(context: &'c Context<'h>) -> Self {
        Self {
            context,
            history: context.facts.history,
            operations: OnceCell::new(),
            end_txn: OnceCell::new(),
            fencing: OnceCell::new(),
        }
    }

    /// Whether a fault injected the error, or the history shows one of these causes.
    pub fn justify(&self, error: &ReceivedError, causes: &[Cause], findings: &Findings) -> bool {
        let mut causes = causes.iter();
        self.was_injected(error) || causes.any(|cause| self.shows(*cause, error, findings))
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

    fn shows(&self, cause: Cause, error: &ReceivedError, findings: &Findings) -> bool {
        let history = self.history;
        let seen = history.op(error.op).completed.seq;
        let transaction = || self.transaction(error);
        match cause {
            Cause::Fencing => match transaction() {
                Some(id) => self.may_be_fenced(error, id),
                None => error.transactional_id.is_some() || error.apis != [Api::Produce],
            },
            Cause::LateEndTxn => transaction().is_some_and(|id| self.follows_late_end(error, id)),
            Cause::UnopenedTransaction => {
                transaction().is_some_and(|id| self.is_unopened(error, id))
            }
            Cause::OwnAbort => transaction().is_some_and(|id| {
                let op = history.op(id);
                let own_error = history.detail(op).and_then(|detail| detail.error.as_ref());
                // A killed client does not say whether it was aborting.
                history.aborted_on_purpose(op)
                    || own_error.is_some_and(|own_error| own_error["code"] == "_CLIENT_CRASHED")
            }),
            Cause::LaterEpoch => self.has_later_epoch(error),
            Cause::RivalInstance => self.has_rival_instance(error),
            Cause::DelayedRequest => self.follows_fault(error, |effect| {
                matches!(effect, Effect::Network | Effect::Slowness | Effect::Unknown)
            }),
            Cause::Failover => self.follows_fault(error, |effect| effect != Effect::Clock),
            Cause::WrongClock => self.follows_fault(error, |effect| {
                matches!(effect, Effect::Clock | Effect::Unknown)
            }),
            // A profile that lets a coordinator forget a producer's epoch lets it forget the rest.
            Cause::LostState => {
                let claim = Claim::from(KeyId(0)).between(self.began(error), seen);
                findings.rule(Kind::WronglyFenced, &claim) != Ruling::Forbidden
            }
            Cause::BrokenDisk => {
                use FaultEffect::{Damage, DiskFailure};
                let mut steps = self.steps_between(0, seen);
                steps.any(|step| step.effects().has_any(&[DiskFailure, Damage]))
                    || self.follows_recorded_fault(error, |effect| effect == Effect::Unknown)
            }
            Cause::TimestampLimit => limits_timestamps(history),
            Cause::RemovedRecords => self.operations().removes_records,
            Cause::CompactedTopic => history.compacts(),
            Cause::ChangedTopic => {
                let changed = self.operations().first_topic_change;
                changed.is_some_and(|first| first < seen)
            }
            Cause::NoEarlierSuccess => !self.has_succeeded_before(error),
        }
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

    fn steps_between(&self, from: u32, to: u32) -> impl Iterator<Item = &NemesisStep> {
        let steps = self.history.nemesis.iter();
        steps.filter(move |step| (from..=to).contains(&step.at.seq))
    }

    /// Whether the cluster may not have recovered, when the error's operation began, from a fault
    /// that ended at this moment.
    fn is_recent(&self, ended: Moment, error: &ReceivedError) -> bool {
        let op = self.history.op(error.op);
        let began = if op.invoked.time > 0 {
            op.invoked
        } else {
            op.completed
        };
        let limit = self.context.excuses.recovery_limit();
        ended.time < 0 || began.time <= ended.time.saturating_add(limit)
    }

    fn follows_fault(&self, error: &ReceivedError, is_meant: impl Fn(Effect) -> bool) -> bool {
        let faults = &self.context.excuses.risks().disturbances;
        !faults.are_recorded || self.follows_recorded_fault(error, is_meant)
    }

    fn follows_recorded_fault(
        &self,
        error: &ReceivedError,
        is_meant: impl Fn(Effect) -> bool,
    ) -> bool {
        let seen = self.history.op(error.op).completed.seq;
        let faults = &self.context.excuses.risks().disturbances;
        let earlier = faults.iter().take_while(|fault| fault.began.seq <= seen);
        let mut meant = earlier.filter(|fault| is_meant(fault.effect));
        meant.any(|fault| fault.ended.is_none_or(|end| self.is_recent(end, error)))
    }

    fn was_injected(&self, error: &ReceivedError) -> bool {
        let seen = self.history.op(error.op).completed.seq;
        let injects = |step: &&NemesisStep| {
            let request = step.value["wire"]["request"].as_str();
            let is_of_api = request.is_none_or(|request| {
                let request = request.replace('-', "");
                let mut apis = error.apis.iter();
                apis.any(|api| api.name().eq_ignore_ascii_case(&request))
            });
            // The histories of releases up to 0.1.2 do not name the code.
            let code = step.value["injected-code"]["name"].as_str();
            step.fault == "error-code" && is_of_api && code.is_none_or(|code| code == error.code)
        };
        self.steps_between(0, seen).filter(injects).any(|step| {
            let mut steps = self.history.nemesis.iter();
            let last = steps.rfind(|other| other.id == step.id && other.fault == step.fault);
            last.is_none_or(|last| last.step < FaultStage::Healed || self.is_recent(last.at, error))
        })
    }

    fn may_be_fenced(&self, error: &ReceivedError, transaction: OpId) -> bool {
        let history = self.history;
        let fencing = self.fencing.get_or_init(|| {
            let timeout = timeouts::transaction_timeout(history)?;
            Some(RefCell::new(Fencing::of(history, timeout)))
        });
        let Some(fencing) = fencing else {
            return true;
        };
        let op = history.op(transaction);
        // Its client does not say whether a fault left an InitProducerId request in transit.
        if history.unanswered(op).is_none()
            && self.steps_between(0, op.completed.seq).next().is_some()
        {
            return true;
        }
        let (fenced, all) = ((transaction, error.code), self.with_same_id(error));
        let claim = fencing
            .borrow_mut()
            .claim(self.context.excuses, fenced, all);
        claim.is_none_or(|(claim, _)| claim.dismissal().is_some())
    }

    fn is_before_kip_890(&self) -> bool {
        let version = self.history.config.get("transaction-version");
        version.and_then(Json::as_u64).is_none_or(|level| level < 2)
    }

    fn follows_late_end(&self, error: &ReceivedError, transaction: OpId) -> bool {
        let history = self.history;
        let producer = |op: &Op| history.detail(op).and_then(|detail| detail.producer);
        let end_txn = (self.end_txn).get_or_init(|| InTransit::of(history, "EndTxn", "end-txn"));
        let current = history.op(transaction);
        let has_same_epoch = |op: &Op| match producer(op).zip(producer(current)) {
            Some((earlier, later)) => earlier == later,
            None => op.process == current.process,
        };
        let all = self.with_same_id(error).iter().map(|id| history.op(*id));
        let mut earlier = all.filter(|op| op.precedes(current) && has_same_epoch(op));
        self.is_before_kip_890() && earlier.any(|op| end_txn.left_by(history, op) > 0)
    }

    fn is_unopened(&self, error: &ReceivedError, transaction: OpId) -> bool {
        let history = self.history;
        let op = history.op(transaction);
        let sends = history.runs_of(op, RunKind::Send);
        let mut messages = sends.flat_map(|run| history.records(run));
        if !self.is_before_kip_890() || messages.any(|record| record.offset().is_some()) {
            return false;
        }
        let own_error = history.detail(op).and_then(|detail| detail.error.as_ref());
        // A client commits only when its messages are acknowledged, so this was an abort.
        // librdkafka sends that without waiting for the response to AddPartitionsToTxn.
        let has_sends = history.runs_of(op, RunKind::Send).next().is_some();
        let is_abort_in_flight = has_sends && error.apis == [Api::EndTxn];
        is_abort_in_flight
            || own_error.is_some_and(|own_error| own_error["code"] != error.code)
            || history.unanswered(op).is_none_or(|apis| !apis.is_empty())
            || self.follows_fault(error, |effect| effect != Effect::Clock)
    }

    fn has_later_epoch(&self, error: &ReceivedError) -> bool {
        let (operations, op) = (self.operations(), self.history.op(error.op));
        let is_earlier = |invoked: u32| invoked <= op.completed.seq;
        let bump = operations.first_epoch_bump.get(&op.process);
        let has_successor = error.producer.is_some_and(|(producer, own_epoch)| {
            let mut sends = operations.epochs.get(&producer).into_iter().flatten();
            sends.any(|(epoch, invoked)| *epoch > own_epoch && is_earlier(*invoked))
        });
        has_successor || bump.is_some_and(|invoked| is_earlier(*invoked))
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
        let mut steps = self.steps_between(began, seen);
        activities.filter(|activity| began <= activity.last).count() > 1
            || steps.any(|step| step.effects().has(FaultEffect::Clients))
    }

    /// An observation names no process, so only the error of its operation can be refuted.
    fn has_succeeded_before(&self, error: &ReceivedError) -> bool {
        let op = self.history.op(error.op);
        let has_succeeded = |key: Option<KeyId>| {
            let successes = &self.operations().first_success;
            let first = successes.get(&(op.process, op.function, key));
            first.is_some_and(|completed| *completed < op.invoked.seq)
        };
        let mut keys = sent_keys(self.history, op).map(Some).chain([None]);
        !error.is_observation && keys.all(has_succeeded)
    }
}

fn limits_timestamps(history: &History) -> bool {
    let settings = ["topic-config", "broker-config"].into_iter();
    let settings = settings.filter_map(|field| history.config.get(field)?.as_object());
    let mut names = settings.flat_map(serde_json::Map::keys);
    names.any(|name| name.contains("message.timestamp.") && name.contains(".max.ms"))
}
