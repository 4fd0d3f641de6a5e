//! Executes a schedule. For each fault it resolves the target, applies the fault, verifies its
//! effect, waits, heals it and verifies the healing. An [`Observer`] is notified of each step.
//!
//! An effect that cannot be verified is an error: the fault is healed and the run ends as an
//! infrastructure failure. A fault whose target role is vacant is reported as `skipped`.
//!
//! After a stop request, an interrupt or an error, no fault begins a step that cannot be undone.

mod application;
mod chained;
#[cfg(test)]
mod foreign_test;
mod hold;
mod manual;
mod moment;
mod observed;
mod order;
mod proof;
mod recovery;
mod reporting;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::chain::Chain;
use crate::clients::{ApplicationControl, ClientControl};
use crate::cluster::{Cluster, ClusterError};
use crate::effect::process::restart_exited;
use crate::effect::{Context, Effect, Failure, Measured, NOTHING, keep_active};
use crate::fault::{Fault, Resolved};
use crate::halt::{Halt, InterruptCheck};
use crate::journal::{Journal, Lease, unix_ms};
use crate::kind::FaultKind;
use crate::node::NodeId;
use crate::roles::{Roles, Vacant};
use crate::schedule::Schedule;
pub use manual::ManualFaults;
use order::{Order, Progress};
use recovery::Recovery;

/// A fault is skipped if its target role stays vacant for this long.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(8);
const RESOLVE_BACKOFF: Duration = Duration::from_millis(200);
/// A lease outlasts its fault by this much, to cover applying, verifying and healing.
const LEASE_MARGIN: Duration = Duration::from_secs(60);

/// The steps of one fault. `healed` and `verified` always follow `effective`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepKind {
    /// The fault is due, and its target has been resolved.
    Asked,
    /// A measurement has shown that it took effect.
    Effective,
    /// Everything that it installed has been removed.
    Healed,
    /// A measurement has shown that it is gone.
    Verified,
    /// The target role was vacant, or there was nothing for the fault to act on.
    Skipped,
}

/// A notification of one step.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Step {
    /// The fault.
    pub fault: Fault,
    /// The step.
    pub kind: StepKind,
    /// The nodes that had the target role when the fault started.
    pub targets: Vec<NodeId>,
    /// The value of the operation in the history: `fault`, `id`, `step`, `targets`, `effects` and,
    /// where they apply, further fields such as `role`, `partition`, `requires` and `measured`.
    pub value: Value,
}

impl Step {
    /// Describes a step.
    pub fn new(fault: Fault, kind: StepKind, targets: Vec<NodeId>, value: Value) -> Self {
        Self {
            fault,
            kind,
            targets,
            value,
        }
    }
}

/// Receives each step as it happens. It must not block.
pub trait Observer: Send + Sync {
    /// Called after each step.
    fn step(&self, step: &Step);
}

/// The reason why a schedule could not be executed.
#[derive(Debug, thiserror::Error)]
pub enum NemesisError {
    /// A runtime command failed.
    #[error("fault {id} ({}): {reason}", title(.fault))]
    Cluster {
        /// The fault's id.
        id: u32,
        /// Its kind.
        fault: String,
        /// The runtime's error.
        reason: ClusterError,
    },
    /// The fault was applied, but the measurement shows no effect.
    #[error("fault {id} ({}) was applied, but did not take effect: {why}", title(.fault))]
    NoEffect {
        /// The fault's id.
        id: u32,
        /// Its kind.
        fault: String,
        /// The measurement.
        why: String,
    },
    /// The fault was reverted, but the measurement shows that it is still active.
    #[error("fault {id} ({}) could not be healed: {why}", title(.fault))]
    NotHealed {
        /// The fault's id.
        id: u32,
        /// Its kind.
        fault: String,
        /// The measurement.
        why: String,
    },
    /// The journal of leases could not be written.
    #[error("the fault journal {path:?} cannot be written: {reason}")]
    Journal {
        /// The journal's path.
        path: PathBuf,
        /// The I/O error.
        reason: std::io::Error,
    },
}

fn title(name: &str) -> &str {
    name.parse().map_or(name, |kind: FaultKind| kind.title())
}

/// The field of [`ExecutedFault::measured`] that [`ExecutedFault::unavailable`] reads.
const UNAVAILABLE: &str = "unavailable";

impl ExecutedFault {
    /// Returns the node whose broker did not respond again after the fault was healed.
    pub fn unavailable(&self) -> Option<NodeId> {
        NodeId::deserialize(self.measured.get(UNAVAILABLE)?).ok()
    }
}

/// The record of an executed fault. Times are milliseconds since the main phase began.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct ExecutedFault {
    /// As scheduled.
    #[serde(flatten)]
    pub fault: Fault,
    /// The nodes that had the target role.
    pub targets: Vec<NodeId>,
    /// When it was invoked.
    pub asked_ms: Option<u64>,
    /// When its effect was verified.
    pub effective_ms: Option<u64>,
    /// When it was healed.
    pub healed_ms: Option<u64>,
    /// When its healing was verified.
    pub verified_ms: Option<u64>,
    /// The reason why it was skipped, if it was.
    pub skipped: Option<String>,
    /// It was skipped because its targets can never have a fault of this kind.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unsupported: bool,
    /// The measurements of each step.
    pub measured: Value,
}

/// The result of executing a schedule.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Execution {
    /// The faults that were invoked, in order.
    pub faults: Vec<ExecutedFault>,
    /// The first error. Every applied fault has still been healed, unless the error says otherwise.
    pub error: Option<NemesisError>,
}

/// Executes schedules against a cluster.
#[derive(Clone)]
#[non_exhaustive]
pub struct Executor {
    /// The runtime.
    pub cluster: Arc<dyn Cluster>,
    /// Resolves roles to nodes.
    pub roles: Arc<dyn Roles>,
    /// The workload's clients, if they can be killed and frozen.
    pub clients: Option<Arc<dyn ClientControl>>,
    /// Receives the steps.
    pub observer: Arc<dyn Observer>,
    /// Records active faults on disk.
    pub journal: Arc<Journal>,
    is_interrupted: InterruptCheck,
    longest_wait_for_isrs: Option<Duration>,
}

impl Executor {
    /// Creates an executor without [`Executor::clients`].
    pub fn new(
        cluster: Arc<dyn Cluster>,
        roles: Arc<dyn Roles>,
        observer: Arc<dyn Observer>,
        journal: Arc<Journal>,
    ) -> Self {
        Self {
            cluster,
            roles,
            clients: None,
            observer,
            journal,
            is_interrupted: Arc::new(|| false),
            longest_wait_for_isrs: None,
        }
    }

    /// Makes a chain wait at most this long for complete ISRs, even if the cluster's healing limit
    /// is longer. A chain that has waited in vain is skipped.
    pub fn with_longest_wait_for_isrs(mut self, time: Duration) -> Self {
        self.longest_wait_for_isrs = Some(time);
        self
    }

    /// Makes faults call `is_interrupted` just before each step that cannot be undone, and leave
    /// the step out if it returns true. A stop request does the same, but has to be passed on by a
    /// task, and [`ManualFaults`] have none.
    pub fn with_interrupt_check(
        mut self,
        is_interrupted: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        self.is_interrupted = Arc::new(is_interrupted);
        self
    }

    /// Executes a schedule whose main phase began at `start`. When `stop` becomes true, active
    /// faults are healed immediately and no more start. Returns after the last healing has been
    /// verified.
    ///
    /// A fault waits for those that should have ended before it. So on a slow machine faults run
    /// late, but overlap only if the schedule says so. A nested fault starts once the outer one has
    /// taken effect, and is healed first. Its healing is verified after both are healed.
    pub async fn run(
        &self,
        schedule: &Schedule,
        start: Instant,
        stop: watch::Receiver<bool>,
    ) -> Execution {
        self.run_chains(schedule, &[], start, stop, false).await
    }

    /// Like [`Executor::run`], for brokers that need not keep the reference broker's promises. They
    /// may exit after any disk error, continue after a failed fsync, and shut down with any exit
    /// code. What they do is recorded, and a broker that has exited is started again.
    pub async fn run_foreign(
        &self,
        schedule: &Schedule,
        start: Instant,
        stop: watch::Receiver<bool>,
    ) -> Execution {
        self.run_chains(schedule, &[], start, stop, true).await
    }

    /// Like [`Executor::run`], or [`Executor::run_foreign`] if `foreign`, for a schedule in which
    /// some faults form `chains`. Nothing overlaps a chain.
    pub async fn run_chains(
        &self,
        schedule: &Schedule,
        chains: &[Chain],
        start: Instant,
        stop: watch::Receiver<bool>,
        foreign: bool,
    ) -> Execution {
        let (halt, halted) = watch::channel(false);
        let halt = Arc::new(halt);
        let marks = Arc::new(watch::Sender::new(BTreeSet::new()));
        let recovery = Arc::new(Recovery::new(self.longest_wait_for_isrs));
        let task = |fault: &Fault| {
            let halt = Halt {
                asked: stop.clone(),
                failed: halted.clone(),
                is_interrupted: self.is_interrupted.clone(),
            };
            FaultTask {
                order: Order::of(fault, &schedule.faults, chains),
                marks: marks.clone(),
                recovery: recovery.clone(),
                ..self.task(fault, (start, halt), foreign)
            }
        };
        let mut tasks = JoinSet::new();
        for fault in &schedule.faults {
            if !order::is_chained(fault, chains) {
                let (task, halt) = (task(fault), halt.clone());
                tasks.spawn(async move { vec![task.run(&halt).await] });
            }
        }
        for chain in chains {
            let find = |id| schedule.faults.iter().find(|fault| fault.id == id);
            let mut chain = chain.clone();
            chain.faults.retain(|timing| find(timing.fault).is_some());
            let faults = chain.faults.iter().filter_map(|it| find(it.fault));
            let faults = faults.map(task).collect();
            tasks.spawn(chained::run(chain, faults, halt.clone()));
        }
        let mut execution = Execution::default();
        while let Some(ended) = tasks.join_next().await {
            let outcomes = match ended {
                Ok(outcomes) => outcomes,
                Err(panicked) => std::panic::resume_unwind(panicked.into_panic()),
            };
            for (executed, error) in outcomes {
                execution.faults.extend(executed);
                if let Some(error) = error {
                    // Makes the other faults heal and end.
                    let _ = halt.send(true);
                    execution.error.get_or_insert(error);
                }
            }
        }
        execution.faults.sort_by_key(|executed| executed.fault.id);
        execution
    }

    /// The task of a fault that waits for no other.
    fn task(&self, fault: &Fault, (start, halt): (Instant, Halt), foreign: bool) -> FaultTask {
        let roles = fault.topic.as_ref().map_or(self.roles.clone(), |topic| {
            let vacant = || Arc::new(Vacant(topic.clone())) as _;
            self.roles.of_topic(topic).unwrap_or_else(vacant)
        });
        let of_application = self.for_service_of_application(fault);
        let is_of_application = of_application.is_some();
        let executor = of_application.unwrap_or_else(|| self.clone());
        FaultTask {
            context: Context {
                cluster: executor.cluster.clone(),
                roles,
                clients: self.clients.clone(),
                foreign: foreign || is_of_application,
                halt: halt.clone(),
                lengthened_timeout: Duration::ZERO,
            },
            executor,
            is_of_application,
            fault: fault.clone(),
            tag: format!("f{}", fault.id),
            start,
            halt,
            order: Order::default(),
            marks: Arc::default(),
            recovery: Arc::default(),
            times_ms: BTreeMap::new(),
            measured: Map::new(),
            missed: None,
        }
    }
}

/// The task that takes one fault through its steps.
struct FaultTask {
    executor: Executor,
    context: Context,
    /// It hits a service of the user's application, and so no part of the cluster.
    is_of_application: bool,
    fault: Fault,
    tag: String,
    start: Instant,
    halt: Halt,
    order: Order,
    marks: Arc<watch::Sender<BTreeSet<(Progress, u32)>>>,
    recovery: Arc<Recovery>,
    times_ms: BTreeMap<StepKind, u64>,
    measured: Map<String, Value>,
    /// Why a fault that was reported as effective has turned out to have no effect.
    missed: Option<String>,
}

/// The result of one fault. Both are `None` if it was never invoked.
type Outcome = (Option<ExecutedFault>, Option<NemesisError>);

impl FaultTask {
    async fn run(mut self, halt: &watch::Sender<bool>) -> Outcome {
        let outcome = self.steps(halt).await;
        if outcome.1.is_some() {
            // Before the marks, which let the next fault begin.
            let _ = halt.send(true);
        }
        for mark in [Progress::Active, Progress::Healed, Progress::Done] {
            self.mark(mark);
        }
        outcome
    }

    async fn steps(&mut self, failed: &watch::Sender<bool>) -> Outcome {
        if !self.due().await {
            return (None, None);
        }
        let context = self.context.clone();
        let resolved = self.resolve(&context).await;
        if self.halt.now() {
            return (None, None);
        }
        let Some(mut resolved) = resolved else {
            let why = format!(
                "no {} within {} s",
                self.fault.describe(),
                self.context.effect_timeout(RESOLVE_TIMEOUT).as_secs()
            );
            self.report_skipped(&why);
            return (Some(self.executed(Vec::new(), Some(why))), None);
        };
        match self.await_moment(&context, &mut resolved).await {
            Ok(None) => {}
            Ok(Some(why)) => return (Some(self.executed(Vec::new(), Some(why))), None),
            Err(error) => return (Some(self.executed(Vec::new(), None)), Some(error)),
        }
        if self.halt.now() {
            resolved.effect.withdraw(&context).await;
            return (None, None);
        }
        let (skipped, error) = match self.execute(&context, &resolved, failed).await {
            Ok(skipped) => (skipped, None),
            Err(error) => (None, Some(error)),
        };
        (Some(self.applied(resolved, skipped)), error)
    }

    fn mark(&self, mark: Progress) {
        self.marks.send_modify(|marks| {
            marks.insert((mark, self.fault.id));
        });
    }

    async fn until(&self, wanted: &BTreeSet<(Progress, u32)>) {
        let mut marks = self.marks.subscribe();
        // This task holds the sender, so waiting cannot fail.
        let _ = marks.wait_for(|marks| marks.is_superset(wanted)).await;
    }

    /// Waits for the start time and for earlier faults. Returns false if the run ends first.
    async fn due(&mut self) -> bool {
        let at = self.start + Duration::from_millis(self.fault.at_ms);
        loop {
            let postponement = self.postponement();
            if !self.halt.sleep_until(at + postponement).await {
                return false;
            }
            self.until(&self.order.begins_when).await;
            if self.postponement() == postponement {
                return !self.halt.now();
            }
        }
    }

    /// The time that earlier faults have waited for an application. Without adding it, the later
    /// faults would all be overdue, and lose their distances.
    fn postponement(&self) -> Duration {
        let clients = self.context.clients.as_ref();
        let application = clients.and_then(|clients| clients.application());
        application.map_or(Duration::ZERO, ApplicationControl::time_awaited)
    }

    async fn resolve(&mut self, context: &Context) -> Option<Resolved> {
        let deadline = Instant::now() + context.effect_timeout(RESOLVE_TIMEOUT);
        loop {
            if let Some(mut resolved) = self.fault.resolve(context, &self.tag).await {
                if !self.order.is_alone() {
                    // An overlapping fault may prevent what this one would require.
                    resolved.about.insert("requires".to_owned(), json!(NOTHING));
                }
                return Some(resolved);
            }
            let again = Instant::now() + RESOLVE_BACKOFF;
            if again > deadline || !self.halt.sleep_until(again).await {
                return None;
            }
        }
    }

    /// Runs the fault from taking its lease to releasing it. On return the fault has been healed,
    /// unless the error says otherwise. Returns the reason if there was nothing to act on.
    async fn execute(
        &mut self,
        context: &Context,
        resolved: &Resolved,
        failed: &watch::Sender<bool>,
    ) -> Result<Option<String>, NemesisError> {
        let Resolved {
            targets,
            about,
            effect,
            ..
        } = resolved;
        self.take_lease(resolved)?;
        self.report(StepKind::Asked, targets, about, None);
        let (applied, until) = if effect.waits_for_traffic() {
            self.apply_and_wait(context, effect.as_ref()).await
        } else {
            let applied = self
                .apply(context, effect.as_ref(), &resolved.changed)
                .await;
            (applied, self.end_time())
        };
        if let Ok(measured) = &applied {
            let mut hit = targets.clone();
            hit.retain(|node| !effect.has_spared(*node));
            let mut about = about.clone();
            about.extend(self.harshness(&hit).await);
            self.report(StepKind::Effective, &hit, &about, Some(measured));
            self.mark(Progress::Active);
            keep_active(effect.as_ref(), context, self.hold(until)).await;
            if effect.lingers() {
                // The outer faults end when they see this mark.
                self.mark(Progress::Healed);
                self.until(&self.order.outer).await;
                self.halt.unless(effect.linger(context)).await;
            }
        }
        match &applied {
            Ok(_) => {}
            Err(Failure::NoTarget(why)) => {
                let about = proof::skipped_step(&context.with_names(why), resolved);
                self.report(StepKind::Skipped, targets, &about, None);
            }
            // Healing may take long, and other faults must do nothing irreversible meanwhile. They
            // are woken only afterwards, so that they are not healed at the same time.
            Err(_) => {
                failed.send_if_modified(|has_failed| {
                    *has_failed = true;
                    false
                });
            }
        }
        effect.heal(context).await.map_err(|f| self.not_healed(f))?;
        self.report(StepKind::Healed, targets, about, None);
        self.mark(Progress::Healed);
        // A restarted broker need not respond while an outer fault cuts it off.
        self.until(&self.order.outer).await;
        self.finish(context, resolved).await?;
        match applied {
            Ok(_) => Ok(None),
            Err(Failure::NoTarget(why)) => Ok(Some(context.with_names(&why))),
            Err(failure) => Err(self.no_effect(failure)),
        }
    }

    /// Verifies that the healed fault is gone, and releases its lease.
    async fn finish(&mut self, context: &Context, resolved: &Resolved) -> Result<(), NemesisError> {
        let gone = self.verify_healed(context, resolved).await;
        if let Err(Failure::Unavailable(node, _)) = &gone
            && !context.is_service(*node)
        {
            self.measured.insert(UNAVAILABLE.to_owned(), json!(node));
        }
        let mut gone = gone.map_err(|failure| self.not_healed(failure))?;
        let concluded = resolved.effect.conclude(context, &mut gone).await;
        concluded.map_err(|failure| self.not_healed(failure))?;
        self.await_application(&mut gone).await;
        let mut about = resolved.about.clone();
        let is_proven_now = self.order.is_chained || resolved.effect.is_proven_when_healed();
        if is_proven_now && self.times_ms.contains_key(&StepKind::Effective) {
            let why = self.missed.take().or_else(|| resolved.effect.why_missed());
            self.missed = why.map(|why| context.with_names(&why));
        }
        if let Some(why) = &self.missed {
            about.insert("missed".to_owned(), json!(why));
            about.extend(proof::side_effects(resolved));
        }
        self.report(StepKind::Verified, &resolved.targets, &about, Some(&gone));
        let released = self.executor.journal.release(self.fault.id);
        released.map_err(|reason| self.unwritten(reason))
    }

    async fn verify_healed(&self, context: &Context, resolved: &Resolved) -> Measured {
        let effect = resolved.effect.as_ref();
        let is_of_links = self.fault.action.kind().is_of_links();
        let may_have_lost_a_service = match is_of_links {
            true => !context.service_nodes().is_empty(),
            false => resolved.changed.iter().any(|it| context.is_service(*it)),
        };
        // Beside other faults, a broker that is down is theirs to report.
        let is_alone = self.order.is_alone() && !self.order.is_chained;
        let is_exit_known = is_alone && context.cluster.watches_exits();
        let mut exited = Vec::new();
        // A link is measured by connecting to the brokers at its ends.
        if is_of_links && (may_have_lost_a_service || is_exit_known) {
            exited = restart_exited(context).await?;
        }
        let mut gone = if self.order.outer.is_empty() && !self.order.is_chained {
            context.until_healed(effect).await?
        } else {
            context.until_healed_nested(effect).await?
        };
        if may_have_lost_a_service {
            exited.extend(restart_exited(context).await?);
        }
        if !exited.is_empty() {
            gone = json!({"gone": gone, "brokers-started-again": exited});
        }
        Ok(gone)
    }

    /// A network fault must meet a packet of the cluster's own on one of the `busy` nodes.
    async fn apply(&mut self, context: &Context, effect: &dyn Effect, busy: &[NodeId]) -> Measured {
        effect.apply(context).await?;
        self.await_traffic(busy).await?;
        let measured = effect.verify_active(context).await;
        match measured {
            // Retry once, because packets that were already in flight may have spoiled the
            // measurement.
            Err(Failure::Measured(_)) => effect.verify_active(context).await,
            measured => measured,
        }
    }

    fn take_lease(&self, resolved: &Resolved) -> Result<(), NemesisError> {
        let lasting = self.fault.for_ms + LEASE_MARGIN.as_millis() as u64;
        let lease = Lease {
            fault: self.fault.id,
            kind: self.kind().to_owned(),
            nodes: resolved.changed.clone(),
            tag: self.tag.clone(),
            deadline_ms: unix_ms() + lasting,
        };
        let written = self.executor.journal.lease(&lease);
        written.map_err(|reason| self.unwritten(reason))
    }
}

#[cfg(test)]
#[path = "executor_test.rs"]
mod tests;
