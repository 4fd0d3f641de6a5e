//! Faults without a schedule: the caller injects each one, and says when to heal them.

use serde_json::json;
use tokio::sync::watch;
use tokio::time::Instant;

use super::{ExecutedFault, Executor, FaultTask, NemesisError, RESOLVE_TIMEOUT, StepKind};
use crate::effect::NOTHING;
use crate::fault::{Action, Fault, Resolved};
use crate::halt::Halt;
use crate::node::NodeId;

/// Nobody knows how long such a fault lasts. This is the length of its lease.
const LONGEST_MS: u64 = 86_400_000;

/// Faults that last until [`ManualFaults::heal`]. Their steps have the field `"manual": true`.
pub struct ManualFaults {
    executor: Executor,
    start: Instant,
    foreign: bool,
    /// Each with the reason if it had no effect.
    active: Vec<(FaultTask, Resolved, Option<String>)>,
    healed: Vec<ExecutedFault>,
    last_id: u32,
    /// True while the others are healed after one could not be.
    failed: watch::Sender<bool>,
}

impl ManualFaults {
    /// `start` and `foreign` are as in [`Executor::run_chains`].
    pub fn new(executor: Executor, start: Instant, foreign: bool) -> Self {
        Self {
            executor,
            start,
            foreign,
            active: Vec::new(),
            healed: Vec::new(),
            last_id: 0,
            failed: watch::Sender::new(false),
        }
    }

    /// Applies a fault, and returns its id and its targets once its effect was measured. A fault of
    /// requests returns once it is installed, since the caller has yet to send those requests.
    ///
    /// # Errors
    /// Why it had no effect. Whatever was applied of it stays until [`ManualFaults::heal`].
    pub async fn inject(
        &mut self,
        action: Action,
        topic: Option<String>,
    ) -> Result<(u32, Vec<NodeId>), String> {
        self.inject_with(self.executor.clone(), action, topic).await
    }

    /// Like [`ManualFaults::inject`], for a fault whose target is the coordinator of this group.
    ///
    /// # Errors
    /// As for [`ManualFaults::inject`].
    pub async fn inject_for_group(
        &mut self,
        action: Action,
        group: &str,
    ) -> Result<(u32, Vec<NodeId>), String> {
        let mut executor = self.executor.clone();
        let roles = executor.roles.of_group(group);
        executor.roles = roles.ok_or("this cluster cannot look up the coordinator of a group")?;
        self.inject_with(executor, action, None).await
    }

    async fn inject_with(
        &mut self,
        executor: Executor,
        action: Action,
        topic: Option<String>,
    ) -> Result<(u32, Vec<NodeId>), String> {
        let (id, at_ms) = (self.last_id + 1, self.start.elapsed().as_millis() as u64);
        let fault = Fault {
            topic,
            ..Fault::new(id, at_ms, LONGEST_MS, action)
        };
        let (_, never) = watch::channel(false);
        let halt = Halt {
            asked: never,
            failed: self.failed.subscribe(),
            is_interrupted: self.executor.is_interrupted.clone(),
        };
        let mut task = executor.task(&fault, (self.start, halt), self.foreign);
        let context = task.context.clone();
        let resolved = task.resolve(&context).await;
        if task.halt.now() {
            return Err("the run was interrupted, and injects no more faults".to_owned());
        }
        let Some(mut resolved) = resolved else {
            let what = fault.describe();
            let seconds = context.effect_timeout(RESOLVE_TIMEOUT).as_secs();
            return Err(format!(
                "no broker had this role within {seconds} s ({what}); check that it exists"
            ));
        };
        let missed = task.await_moment(&context, &mut resolved).await;
        if let Some(why) = missed.map_err(|error| error.to_string())? {
            // The history has this id now.
            self.last_id = id;
            return Err(why);
        }
        for (other, its, _) in &self.active {
            let shared = its.changed.iter().find(|it| resolved.changed.contains(it));
            if let Some(node) = shared.filter(|_| fault.action.excludes(&other.fault.action)) {
                resolved.effect.withdraw(&context).await;
                let id = other.fault.id;
                return Err(format!("{node:#} still has fault {id}; heal it first"));
            }
        }
        // The caller may heal it before it has caused anything.
        resolved.about.insert("requires".to_owned(), json!(NOTHING));
        resolved.about.insert("manual".to_owned(), json!(true));
        task.take_lease(&resolved).map_err(|it| it.to_string())?;
        self.last_id = id;
        let (targets, about) = (resolved.targets.clone(), &resolved.about);
        task.report(StepKind::Asked, &targets, about, None);
        let effect = resolved.effect.as_ref();
        let applied = match fault.action.kind().is_of_the_wire() {
            true => effect
                .apply(&context)
                .await
                .map(|()| json!({"installed": true})),
            // The caller may cause its traffic only afterwards.
            false => task.apply(&context, effect, &[]).await,
        };
        let why = match applied {
            Ok(measured) => {
                task.report(StepKind::Effective, &targets, about, Some(&measured));
                None
            }
            Err(failure) => {
                let why = task.no_effect(failure).to_string();
                let mut about = about.clone();
                about.insert("why".to_owned(), json!(why));
                task.report(StepKind::Skipped, &targets, &about, None);
                Some(why)
            }
        };
        self.active.push((task, resolved, why.clone()));
        why.map_or(Ok((id, targets)), Err)
    }

    /// Heals all faults, the last one first, and returns their ids once that was measured.
    ///
    /// # Errors
    /// The first fault that could not be healed. The others are healed all the same.
    pub async fn heal(&mut self) -> Result<Vec<u32>, NemesisError> {
        let (mut active, mut error) = (std::mem::take(&mut self.active), None);
        for (task, resolved, _) in active.iter_mut().rev() {
            match resolved.effect.heal(&task.context).await {
                Ok(()) => task.report(StepKind::Healed, &resolved.targets, &resolved.about, None),
                Err(failure) => _ = error.get_or_insert(task.not_healed(failure)),
            }
        }
        // A restarted broker need not respond while another fault cuts it off, and a link cannot be
        // probed while its broker is starting.
        active.sort_by_key(|(task, ..)| task.fault.action.kind().is_of_links());
        let mut ids = Vec::new();
        for (mut task, resolved, why) in active {
            let context = task.context.clone();
            self.failed.send_replace(error.is_some());
            error = error.or(task.finish(&context, &resolved).await.err());
            ids.push(task.fault.id);
            self.healed.push(task.executed(resolved.targets, why));
        }
        self.failed.send_replace(false);
        ids.sort_unstable();
        error.map_or(Ok(ids), Err)
    }

    /// The faults that have been healed.
    pub fn executed(&self) -> Vec<ExecutedFault> {
        let mut all = self.healed.clone();
        all.sort_by_key(|it| it.fault.id);
        all
    }
}
