//! Executes a chain: each fault waits for its trigger, and none waits for a measurement.
//!
//! A probe takes longer than many of these faults last, and an overlapping fault would spoil it.
//! So a fault is reported as effective once the runtime has carried out its commands. Healing is
//! verified as usual, after the whole chain. That step says `missed` if the process kept running,
//! or the fault met no packet or request.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{FusedFuture as _, join, join_all};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::observed::{Counts, Observed, ObservedRoles, observe};
use super::proof::{NO_TRAFFIC, skipped_step, why_missed};
use super::recovery::{RECOVERY_POLL, Recovery};
use super::{FaultTask, NemesisError, Outcome, Progress, StepKind};
use crate::chain::{Chain, Timing, Trigger};
use crate::cluster::NodeState;
use crate::effect::process::{state, verify_all_responsive};
use crate::effect::{Context, Effect, Failure, NOTHING, keep_active};
use crate::fault::{Action, Resolved};
use crate::kind::FaultKind;
use crate::node::NodeId;
use crate::shape::Target;

const CONTROLLER_POLL: Duration = Duration::from_millis(50);
const ACKNOWLEDGEMENT_POLL: Duration = Duration::from_millis(1);

/// How far one fault of the chain has come.
#[derive(Clone, Default)]
struct Stage {
    /// The counts when it was applied or skipped.
    started: Option<Counts>,
    healed: bool,
    /// It has held a request or parked a thread.
    has_held: bool,
    /// Its action and nodes while it is active.
    active: Option<(Action, Vec<NodeId>)>,
    /// The nodes whose processes it has ended.
    taken_down: Vec<NodeId>,
}

/// What the faults of a running chain share.
struct Running<'a> {
    chain: &'a Chain,
    context: Context,
    observed: &'a watch::Sender<Observed>,
    recovery: &'a Recovery,
    stages: watch::Sender<Vec<Stage>>,
    /// Stops all other faults after an error.
    failed: &'a watch::Sender<bool>,
}

/// A fault that has been healed, but not verified.
enum Applied {
    /// The run ended before its turn.
    Never,
    Skipped(String),
    /// With the reason, if it found nothing to act on.
    Healed(Resolved, Option<String>),
    Failed(Vec<NodeId>, NemesisError),
}

/// Runs `tasks`, which are the faults of `chain` in its order.
pub(super) async fn run(
    chain: Chain,
    mut tasks: Vec<FaultTask>,
    failed: Arc<watch::Sender<bool>>,
) -> Vec<Outcome> {
    let outcomes = steps(&chain, &mut tasks, &failed).await;
    for task in &tasks {
        for mark in [Progress::Active, Progress::Healed, Progress::Done] {
            task.mark(mark);
        }
    }
    outcomes
}

async fn steps(
    chain: &Chain,
    tasks: &mut [FaultTask],
    failed: &watch::Sender<bool>,
) -> Vec<Outcome> {
    let Some(first) = tasks.first_mut() else {
        return Vec::new();
    };
    if !first.due().await {
        return Vec::new();
    }
    let (context, start) = (first.context.clone(), first.start);
    // Otherwise two chains could together destroy more copies than either does.
    let recovery = first.recovery.clone();
    let recovered = recovery.until_isrs_are_complete(&context).await;
    let (observed, seen) = watch::channel(Observed::default());
    let running = Running {
        chain,
        context: Context {
            roles: Arc::new(ObservedRoles {
                cluster: context.roles.clone(),
                partition: chain.partition,
                observed: seen,
            }),
            ..context.clone()
        },
        observed: &observed,
        recovery: &recovery,
        stages: watch::Sender::new(vec![Stage::default(); tasks.len()]),
        failed,
    };
    let faults = async {
        if !recovered {
            let why = "the ISRs were not complete, and a chain starts only from a healthy cluster";
            return Vec::from_iter(tasks.iter_mut().map(|task| task.skip(why.to_owned())));
        }
        let mut seen = observed.subscribe();
        // A broker that has no Metadata leaves the roles to the cluster's own lookup.
        let _ = timeout(RECOVERY_POLL, seen.wait_for(|it| !it.states.is_empty())).await;
        let each = tasks.iter_mut().enumerate();
        join_all(each.map(|(at, task)| running.fault(at, task))).await
    };
    let observing = observe(
        &*context.roles,
        &*context.cluster,
        chain.partition,
        &observed,
        start,
    );
    let applied = tokio::select! {
        biased;
        applied = faults => applied,
        () = observing => Vec::new(),
    };
    let mut states = Some(json!(observed.borrow().states));
    let mut outcomes = Vec::new();
    for (task, applied) in tasks.iter_mut().zip(applied) {
        outcomes.push(match applied {
            Applied::Never => (None, None),
            Applied::Skipped(why) => (Some(task.executed(Vec::new(), Some(why))), None),
            Applied::Failed(targets, error) => (Some(task.executed(targets, None)), Some(error)),
            Applied::Healed(mut resolved, skipped) => {
                let states = states.take().map(|it| ("partition-states".to_owned(), it));
                task.measured.extend(states.clone());
                resolved.about.extend(states);
                let error = task.finish(&context, &resolved).await.err();
                (Some(task.applied(resolved, skipped)), error)
            }
        });
    }
    outcomes
}

impl Running<'_> {
    async fn fault(&self, at: usize, task: &mut FaultTask) -> Applied {
        let applied = self.apply_and_heal(at, task).await;
        if matches!(applied, Applied::Failed(..)) {
            self.failed.send_replace(true);
        }
        let counts = self.observed.borrow().counts;
        self.stages.send_modify(|stages| {
            stages[at].started.get_or_insert(counts);
            (stages[at].healed, stages[at].active) = (true, None);
        });
        applied
    }

    async fn apply_and_heal(&self, at: usize, task: &mut FaultTask) -> Applied {
        let (timing, context) = (self.chain.faults[at], &self.context);
        let Some(triggered) = task.halt.unless(self.start_of(at, timing)).await else {
            return Applied::Never;
        };
        let Some(mut resolved) = task.fault.resolve(context, &task.tag).await else {
            return task.skip(format!(
                "its target was not found ({})",
                task.fault.describe()
            ));
        };
        self.remember_target(&task.fault.action, &resolved);
        match task.await_moment(context, &mut resolved).await {
            Ok(None) => {}
            Ok(Some(why)) => return Applied::Skipped(why),
            Err(error) => return Applied::Failed(Vec::new(), error),
        }
        if let Some(why) = self.obstacle(&task.fault.action, &resolved.changed).await {
            resolved.effect.withdraw(context).await;
            return task.skip(why);
        }
        if task.halt.now() {
            resolved.effect.withdraw(context).await;
            return Applied::Never;
        }
        let name = context.roles.partition_name(self.chain.partition);
        let state = self.observed.borrow().state.clone();
        let chain = json!({
            "first": self.chain.faults[0].fault,
            "partition": name,
            "when": timing.when,
            "triggered": triggered,
            "leader": state.leader,
            "isr": state.isr,
        });
        resolved.about.insert("chain".to_owned(), chain);
        resolved.about.insert("requires".to_owned(), json!(NOTHING));
        match self.hold(at, task, &resolved).await {
            Ok(skipped) => Applied::Healed(resolved, skipped),
            Err(error) => Applied::Failed(resolved.targets, error),
        }
    }

    fn remember_target(&self, action: &Action, resolved: &Resolved) {
        if action.target().is_some_and(Target::is_role) {
            let target = resolved.targets.first().copied();
            self.observed.send_modify(|observed| {
                observed.first_with_role = observed.first_with_role.or(target);
            });
        }
    }

    /// Applies the fault, waits for its end, and heals it. Returns the reason if it was skipped.
    async fn hold(
        &self,
        at: usize,
        task: &mut FaultTask,
        resolved: &Resolved,
    ) -> Result<Option<String>, NemesisError> {
        let (context, effect) = (&self.context, &*resolved.effect);
        let (targets, about) = (&resolved.targets, &resolved.about);
        task.take_lease(resolved)?;
        task.report(StepKind::Asked, targets, about, None);
        let counts = self.observed.borrow().counts;
        let applied = effect.apply(context).await;
        let active = Some((task.fault.action.clone(), resolved.changed.clone()));
        self.stages.send_modify(|stages| {
            stages[at].started = Some(counts);
            stages[at].active = active;
            if task.fault.action.takes_process_down() {
                stages[at].taken_down.clone_from(&resolved.changed);
            }
        });
        let mut about = about.clone();
        let (mut error, mut skipped) = (None, None);
        match applied {
            Err(Failure::NoTarget(why)) => {
                let why = skipped.insert(context.with_names(&why));
                about.extend(skipped_step(why, resolved));
                task.report(StepKind::Skipped, targets, &about, None);
            }
            Err(failure @ Failure::Cluster(_)) => error = Some(task.no_effect(failure)),
            // A broker that was still starting may not shut down gracefully, but it is down.
            Ok(()) | Err(Failure::Measured(_) | Failure::Unavailable(..)) => {
                let mut measured = json!({"commands": "carried out"});
                if let Some(code) = effect.exit_code() {
                    measured["exit-code"] = json!(code);
                }
                let end = self.end_of(at, counts, task.fault.for_ms);
                let mut end = pin!(end.fuse());
                match self.await_hold(at, task, effect, end.as_mut()).await {
                    None => {
                        let mut hit = targets.clone();
                        if task.fault.action.kind().is_hold() {
                            hit.retain(|node| !effect.has_spared(*node));
                        }
                        let mut about = about.clone();
                        about.extend(task.harshness(&hit).await);
                        task.report(StepKind::Effective, &hit, &about, Some(&measured));
                        let looking = why_missed(context, task.fault.action.kind(), resolved);
                        let holding = async {
                            if !end.is_terminated() {
                                task.halt.unless(keep_active(effect, context, end)).await;
                            }
                        };
                        let (missed, ()) = join(looking, holding).await;
                        task.missed = missed;
                    }
                    Some(why) => {
                        about.extend(skipped_step(skipped.insert(why), resolved));
                        task.report(StepKind::Skipped, targets, &about, None);
                    }
                }
                if let Some(packets) = task.packets(&resolved.changed).await {
                    about.insert("packets".to_owned(), json!(packets));
                    if packets == 0 && skipped.is_none() {
                        task.missed = Some(NO_TRAFFIC.to_owned());
                    }
                }
            }
        }
        let healed = effect.heal(context).await;
        healed.map_err(|failure| task.not_healed(failure))?;
        task.report(StepKind::Healed, targets, &about, None);
        error.map_or(Ok(skipped), Err)
    }

    /// If the fault is one that holds a request or parks a thread, waits until it has, and tells
    /// the other faults. Returns the reason if it has not by its end.
    async fn await_hold(
        &self,
        at: usize,
        task: &mut FaultTask,
        effect: &dyn Effect,
        end: impl Future<Output = ()>,
    ) -> Option<String> {
        let kind = task.fault.action.kind();
        if !kind.is_hold() && kind != FaultKind::ParkAtPoint {
            return None;
        }
        let has_held = tokio::select! {
            biased;
            () = effect.until_held(&self.context) => true,
            _ = task.halt.unless(end) => false,
        };
        if !has_held && let Err(Failure::NoTarget(why)) = effect.verify_active(&self.context).await
        {
            return Some(self.context.with_names(&why));
        }
        self.stages.send_modify(|stages| stages[at].has_held = true);
        None
    }

    /// Returns the reason why the fault cannot be applied now, if there is one.
    async fn obstacle(&self, action: &Action, nodes: &[NodeId]) -> Option<String> {
        for &node in nodes {
            let is_held = |stage: &Stage| {
                let mut active = stage.active.iter();
                active.any(|(other, nodes)| nodes.contains(&node) && action.excludes(other))
            };
            if self.stages.borrow().iter().any(is_held) {
                return Some(format!("{node:#} already has such a fault"));
            }
            if action.takes_process_down()
                && let Ok(NodeState::Stopped { .. }) = state(&self.context, node).await
            {
                // Healing would start it, and hide that it has exited.
                return Some(format!("{node:#} is down"));
            }
        }
        None
    }

    /// Waits until the fault is due. Returns whether its trigger came in time.
    async fn start_of(&self, at: usize, timing: Timing) -> bool {
        let mut since = Counts::default();
        if let Some(previous) = at.checked_sub(1) {
            self.until_stage(|it| it[previous].started.is_some()).await;
            since = self.stages.borrow()[previous].started.unwrap_or_default();
        }
        let triggered = self.until(timing.when, at, since).await;
        if timing.wait_ms > 0 {
            sleep(Duration::from_millis(timing.wait_ms)).await;
        }
        triggered
    }

    async fn end_of(&self, at: usize, since: Counts, for_ms: u64) {
        if let Some(until) = self.chain.faults[at].until {
            self.until(until, at, since).await;
        }
        sleep(Duration::from_millis(for_ms)).await;
    }

    async fn until_stage(&self, reached: impl FnMut(&Vec<Stage>) -> bool) {
        // This holds the sender, so waiting cannot fail.
        let _ = self.stages.subscribe().wait_for(reached).await;
    }

    /// Waits for the trigger of the fault `at`. Returns false after the chain's timeout.
    async fn until(&self, trigger: Trigger, at: usize, since: Counts) -> bool {
        let last = self.chain.faults.len() - 1;
        let is_seen = |observed: &Observed| match trigger {
            Trigger::NewLeader => observed.counts.elections > since.elections,
            Trigger::IsrShrunk => observed.counts.shrinks > since.shrinks,
            Trigger::IsrExpanded => observed.counts.expansions > since.expansions,
            Trigger::BrokerBack => observed.counts.returns > since.returns,
            _ => observed.state.leader.is_some() && observed.state.isr.len() == 1,
        };
        let event = async {
            match trigger {
                Trigger::NewController => self.until_new_controller().await,
                Trigger::Acknowledgement => self.until_acknowledged().await,
                Trigger::Held => {
                    let is_held = |stages: &Vec<Stage>| stages.iter().any(|stage| stage.has_held);
                    self.until_stage(is_held).await;
                }
                _ => drop(self.observed.subscribe().wait_for(is_seen).await),
            }
        };
        let limit = Duration::from_millis(self.chain.timeout_ms);
        match trigger {
            Trigger::PreviousFault => {}
            // The previous fault may be waiting for this one, and then nothing else ends the wait.
            Trigger::PreviousHealed => {
                let healed = self.until_stage(|it| at == 0 || it[at - 1].healed);
                return timeout(limit * 2, healed).await.is_ok();
            }
            Trigger::NextFault => {
                let next = last.min(at + 1);
                self.until_stage(|it| it[next].started.is_some()).await;
            }
            Trigger::LastFault => self.until_stage(|it| it[last].started.is_some()).await,
            Trigger::Recovered => return self.until_recovered().await,
            _ => return timeout(limit, event).await.is_ok(),
        }
        true
    }

    async fn until_recovered(&self) -> bool {
        let are_others_healed = |stages: &Vec<Stage>| {
            let mut faults = self.chain.faults.iter().zip(stages);
            faults.all(|(timing, stage)| stage.healed || timing.until == Some(Trigger::Recovered))
        };
        self.until_stage(are_others_healed).await;
        self.until_restarted().await && self.recovery.until_isrs_are_complete(&self.context).await
    }

    /// The ISRs list a broker that is still starting until its previous session has expired.
    /// Returns false if one does not come back.
    async fn until_restarted(&self) -> bool {
        let stages = self.stages.borrow().clone();
        let nodes = Vec::from_iter(stages.into_iter().flat_map(|stage| stage.taken_down));
        let respond = || verify_all_responsive(&self.context, &nodes);
        let mut halt = self.context.halt.clone();
        let responses = halt.unless(self.context.until_measured(respond)).await;
        matches!(responses, Some(Ok(_)))
    }

    async fn until_new_controller(&self) {
        let roles = &self.context.roles;
        let before = roles.controller().await;
        while roles
            .controller()
            .await
            .is_none_or(|now| Some(now) == before)
        {
            sleep(CONTROLLER_POLL).await;
        }
    }

    async fn until_acknowledged(&self) {
        let acknowledged = || self.context.roles.acknowledged(self.chain.partition);
        let before = acknowledged();
        while acknowledged() == before {
            sleep(ACKNOWLEDGEMENT_POLL).await;
        }
    }
}

impl FaultTask {
    fn skip(&mut self, why: String) -> Applied {
        if self.halt.now() {
            return Applied::Never;
        }
        self.report_skipped(&why);
        Applied::Skipped(why)
    }
}
