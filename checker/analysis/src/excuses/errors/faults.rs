//! The faults that may justify a fatal error: those that took effect, at its broker and its time.

use checker_history::{Function, Op};

use super::{Causes, Shown};
use crate::evidence::received_errors::ReceivedError;
use crate::excuses::{Event, Excuses};
use crate::timeline::disturbances::{Disturbance, Effect};

impl Excuses<'_> {
    /// A fault before an event that may have left corrupt data on a broker's disk.
    pub(crate) fn damage_before(&self, broker: Option<i64>, event: u32) -> Option<Event> {
        let faults = || self.facts.timeline.disturbances.iter();
        let is_replaced = |damage: &Disturbance, broker: i64| {
            let mut replacements = faults().filter(|fault| fault.has_replaced_disk(broker, event));
            replacements.any(|replacement| damage.last_step < replacement.began.seq)
        };
        let lasts = |damage: &Disturbance| {
            let mut damaged = match broker {
                Some(_) => vec![broker].into_iter(),
                None => damage.brokers().into_iter(),
            };
            damaged.any(|broker| broker.is_none_or(|broker| !is_replaced(damage, broker)))
        };
        let fault = faults().rfind(|fault| {
            fault.corrupts && fault.began.seq <= event && fault.may_hit(broker) && lasts(fault)
        })?;
        Some(fault.event)
    }
}

impl Causes<'_> {
    /// A fault that began by the event `seen`, and from which the cluster may not have recovered
    /// when the operation `since` began.
    pub(super) fn fault_between(
        &self,
        since: &Op,
        seen: u32,
        is_meant: impl Fn(&Disturbance) -> bool,
    ) -> Option<Shown> {
        let began = match since.invoked.time > 0 {
            true => since.invoked.time,
            false => since.completed.time,
        };
        let limit = self.excuses.recovery_limit();
        let is_recent = |fault: &Disturbance| {
            (fault.ended).is_none_or(|end| end.time < 0 || began <= end.time.saturating_add(limit))
        };
        let mut faults = self.excuses.facts.timeline.disturbances.iter();
        let fault = faults.rfind(|it| it.began.seq <= seen && is_recent(it) && is_meant(it))?;
        Some(Shown::By(fault.event))
    }

    fn recorded_fault(
        &self,
        error: &ReceivedError,
        is_meant: impl Fn(&Disturbance) -> bool,
    ) -> Option<Shown> {
        self.fault_between(self.history.op(error.op), self.seen(error), is_meant)
    }

    /// A history that says nothing about faults may have had one.
    pub(super) fn recent_fault(
        &self,
        error: &ReceivedError,
        is_meant: impl Fn(&Disturbance) -> bool,
    ) -> Option<Shown> {
        let are_recorded = self.excuses.facts.timeline.disturbances.are_recorded;
        self.recorded_fault(error, is_meant)
            .or(Shown::when(!are_recorded))
    }

    pub(super) fn failover(&self, error: &ReceivedError) -> Option<Shown> {
        let is_plain_send = self.history.op(error.op).function == Function::Send;
        let fault = self.recent_fault(error, |fault| match fault.effect {
            Effect::Clock => false,
            Effect::Move if is_plain_send => {
                self.may_concern(error, |key| fault.may_move(self.history.keys().name(key)))
            }
            _ => true,
        });
        fault.or_else(|| Shown::when(self.is_near_move_of_coordinator(error)))
    }

    /// A cluster also moves its coordinators by itself, to their preferred replicas.
    fn is_near_move_of_coordinator(&self, error: &ReceivedError) -> bool {
        let time = self.history.op(error.op).completed.time;
        let limit = self.excuses.recovery_limit();
        let topics = self.excuses.facts.timeline.internal_topics.values();
        let mut changes = topics.flat_map(|topic| &topic.changes);
        changes.any(|(seen, change)| {
            change.epoch > 0 && seen.time.saturating_sub(time).saturating_abs() <= limit
        })
    }

    pub(super) fn broken_disk(&self, error: &ReceivedError) -> Option<Shown> {
        let failure = self.recorded_fault(error, |fault| {
            (fault.fails_disk || fault.effect == Effect::Unknown) && fault.may_hit(error.broker)
        });
        let damage = self.excuses.damage_before(error.broker, self.seen(error));
        failure.or(damage.map(Shown::By))
    }

    pub(super) fn injection(&self, error: &ReceivedError) -> Option<Shown> {
        self.recorded_fault(error, |fault| {
            let Event::Fault(position) = fault.event else {
                return false;
            };
            let step = &self.history.nemesis[position as usize];
            let is_of_api = step.value["wire"]["request"]
                .as_str()
                .is_none_or(|request| {
                    let request = request.replace('-', "");
                    let mut apis = error.apis.iter();
                    apis.any(|api| api.name().eq_ignore_ascii_case(&request))
                });
            // The histories of releases up to 0.1.2 do not name the code.
            let code = step.value["injected-code"]["name"].as_str();
            let is_of_code = code.is_none_or(|code| code == error.code);
            step.fault == "error-code" && is_of_api && is_of_code && fault.may_hit(error.broker)
        })
    }
}
