//! One step of a rolling upgrade: shuts a broker down, and starts it with the other release. The
//! steps of a schedule go through all brokers, so its other faults meet a cluster of both releases.
//!
//! The fault is active when the process is gone and its release has been replaced. It is healed
//! when the broker responds and is back in every ISR, or has had ample time for that. It does not
//! count if the broker then runs the same release as before.
//!
//! Finishing the upgrade cannot be undone. The last step does it only if the run is not ending, and
//! every broker has rejoined the cluster. A release may also convert the data when it first starts,
//! so a broker does not get the second release once the run is ending.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};

use async_trait::async_trait;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Definition, InHunts, Runtimes};
use super::restart::StopEffect;
use super::{Action, Upgrade};
use crate::admin::ClusterChange;
use crate::capability::Capability;
use crate::cluster::ProcessCommand;
use crate::effect::process::{POLL_INTERVAL, SETTLE, until_in_sync, verify_responsive};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, HEALING_BACKOFF, Measured, lock};
use crate::executor::ExecutedFault;
use crate::fault_effect::FaultEffect;
use crate::node::NodeId;
use crate::shape::Target;

pub(super) const UPGRADE: Definition = Definition {
    name: "upgrade",
    about: "restarts one broker after another with a second release, between the other faults",
    effects: &[FaultEffect::Shutdown],
    needs: &[
        Capability::SecondRelease,
        Capability::Commands(&[ProcessCommand::Stop, ProcessCommand::Start]),
    ],
    can_be_chained: false,
    in_hunts: InHunts::No,
    runtimes: Runtimes::isolated("exact: the second image or command of a target file")
        .external("by the commands of a --driver"),
    draw: |draw| {
        let (step, nodes) = (draw.upgrade_steps, draw.nodes);
        draw.upgrade_steps += 1;
        let node = NodeId(step % nodes + 1);
        Action::Upgrade {
            target: Target::Node { node },
            back: step >= nodes,
            finish: step + 1 == nodes && !draw.downgrades,
        }
    },
    ..Definition::ONE_PROCESS
};

#[async_trait]
impl Behavior for Upgrade {
    fn describe(&self) -> String {
        let how = match (self.back, self.finish) {
            (true, _) => ", back to the first release",
            (_, true) => ", and finish the upgrade",
            _ => "",
        };
        format!("{}{how}", self.target)
    }

    fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
        let why = "a step `back` cannot `finish` the upgrade";
        (self.back && self.finish).then_some(("finish", why))
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let node = resolution.node();
        resolution.record("back", self.back);
        Some(Box::new(UpgradeEffect {
            node,
            stop: StopEffect::new(node),
            back: self.back,
            finish: self.finish,
            stage: Mutex::new(Stage::Unchanged),
            earlier_release: OnceLock::new(),
            has_stopped: AtomicBool::new(false),
            missed_because: OnceLock::new(),
        }))
    }
}

/// The fields that a step adds to the measurement of its healing.
const FINISHED: &str = "finished";
const NOT_FINISHED_BECAUSE: &str = "not-finished-because";
const RELEASE_UNCHANGED: &str = "release-unchanged";
const RELEASE_UNKNOWN: &str = "release-unknown";

impl ExecutedFault {
    /// Returns the reason why the last step of an upgrade did not try to finish it, if it did not.
    pub fn why_upgrade_is_unfinished(&self) -> Option<&str> {
        self.measured["verified"][NOT_FINISHED_BECAUSE].as_str()
    }

    /// Whether a step of an upgrade has observed only a restart, because the cluster does not
    /// report releases.
    pub fn is_release_unknown(&self) -> bool {
        self.measured["verified"][RELEASE_UNKNOWN] == true
    }

    /// Whether a step of an upgrade has left its broker with the release that it had before.
    pub fn has_left_release_unchanged(&self) -> bool {
        self.measured["verified"][RELEASE_UNCHANGED] == true
    }
}

/// How far a step has come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The broker has the release that it had before.
    Unchanged,
    /// The command that replaces the release has not succeeded, or its effect was not verified.
    Unverified,
    /// The broker is down, and its release has been replaced.
    Replaced,
    /// The broker has been started with that release.
    Started,
}

struct UpgradeEffect {
    node: NodeId,
    stop: StopEffect,
    back: bool,
    finish: bool,
    stage: Mutex<Stage>,
    /// The release that the broker ran before this step, if the cluster reports releases.
    earlier_release: OnceLock<Option<String>>,
    has_stopped: AtomicBool,
    missed_because: OnceLock<String>,
}

impl UpgradeEffect {
    async fn read_release(&self, context: &Context) -> Result<Option<String>, String> {
        let release = context.cluster.running_release(self.node).await;
        release.map_err(|error| error.to_string())
    }

    /// Compares the release of the restarted broker with its earlier one.
    async fn compare_releases(&self, context: &Context, verified: &mut Value) {
        let earlier = self.earlier_release.get().cloned().flatten();
        let why = match (earlier, self.read_release(context).await) {
            (_, Err(why)) => why,
            (None, _) | (_, Ok(None)) => {
                verified[RELEASE_UNKNOWN] = json!(true);
                return;
            }
            (Some(earlier), Ok(Some(now))) if earlier != now => return,
            (Some(_), Ok(Some(_))) => format!(
                "{:#} runs the same release as before; check the second image or command, or the \
                 driver's `upgrade`, `downgrade` and `release`",
                self.node
            ),
        };
        self.missed_because.get_or_init(|| why);
    }

    /// Waits until the upgrade may be finished. The error is the reason why it may not.
    async fn until_finishable(&self, context: &Context) -> Result<(), String> {
        let has_succeeded = *lock(&self.stage) == Stage::Started;
        let deadline = Instant::now() + 2 * context.cluster.healing_limit();
        let mut whole_since = None;
        loop {
            let missing = missing_broker(context).await;
            if context.halt.now() {
                return Err("the run was ending".to_owned());
            }
            if !has_succeeded {
                return Err("its last step failed".to_owned());
            }
            if let Some(why) = self.why_missed() {
                return Err(why);
            }
            match missing {
                Some(why) if Instant::now() >= deadline => return Err(why),
                Some(_) => whole_since = None,
                None => {
                    let since = whole_since.get_or_insert_with(Instant::now);
                    if since.elapsed() >= SETTLE {
                        return Ok(());
                    }
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Finishes the upgrade. A cluster may refuse that until it has noticed every new release, so
    /// the command is repeated. Each attempt has the conditions of the first.
    async fn finish(&self, context: &Context) -> Result<(), Failure> {
        let deadline = Instant::now() + context.cluster.healing_limit();
        loop {
            let Err(error) = context.cluster.change(ClusterChange::FinishUpgrade).await else {
                return Ok(());
            };
            if Instant::now() >= deadline {
                return Err(error.into());
            }
            sleep(HEALING_BACKOFF).await;
            if self.until_finishable(context).await.is_err() {
                return Err(error.into());
            }
        }
    }
}

/// Describes a broker that has not rejoined the cluster, if there is one.
async fn missing_broker(context: &Context) -> Option<String> {
    let nodes = context.cluster.nodes();
    for &node in &nodes {
        if verify_responsive(context, node).await.is_err() {
            return Some(format!("{node:#} does not respond"));
        }
    }
    let Some(sets) = context.roles.replica_sets().await else {
        return Some("the cluster does not report its in-sync replicas".to_owned());
    };
    for set in &sets {
        let mut replicas = set.replicas.iter();
        if let Some(node) = replicas.find(|node| !set.in_sync.contains(node)) {
            return Some(format!("{node:#} is not in the ISR of {}", set.partition));
        }
    }
    // A broker without a replica shows only in Metadata, and a standby not even there.
    if context.cluster.standbys() > 0 {
        return None;
    }
    let mut members = context.roles.admin()?.brokers().await;
    members.extend(sets.iter().flat_map(|set| &set.in_sync));
    let unlisted = nodes.iter().find(|node| !members.contains(node))?;
    Some(format!("Metadata does not list {unlisted:#}"))
}

#[async_trait]
impl Effect for UpgradeEffect {
    fn is_proven_when_healed(&self) -> bool {
        true
    }

    fn why_missed(&self) -> Option<String> {
        self.missed_because.get().cloned()
    }

    fn side_effect(&self) -> Option<FaultEffect> {
        let has_stopped = self.has_stopped.load(Ordering::Relaxed);
        has_stopped.then_some(FaultEffect::Shutdown)
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let release = self.read_release(context).await;
        let release = release.map_err(Failure::NoTarget)?;
        self.earlier_release.get_or_init(|| release);
        context.skip_if_halted()?;
        self.has_stopped.store(true, Ordering::Relaxed);
        self.stop.apply(context).await?;
        let change = if self.back {
            ClusterChange::Downgrade(self.node)
        } else {
            context.skip_if_halted()?;
            ClusterChange::Upgrade(self.node)
        };
        *lock(&self.stage) = Stage::Unverified;
        Ok(context.cluster.change(change).await?)
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let measured = self.stop.verify_active(context).await?;
        *lock(&self.stage) = Stage::Replaced;
        Ok(measured)
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        let is_replaced = *lock(&self.stage) == Stage::Replaced;
        if is_replaced && !self.back && context.halt.now() {
            let downgrade = ClusterChange::Downgrade(self.node);
            // After an error the broker is started all the same: a later rollback tries again.
            let stage = match context.cluster.change(downgrade).await {
                Ok(()) => Stage::Unchanged,
                Err(_) => Stage::Unverified,
            };
            *lock(&self.stage) = stage;
        } else if is_replaced {
            *lock(&self.stage) = Stage::Started;
        }
        self.stop.heal(context).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        until_in_sync(context, self.node).await
    }

    async fn conclude(&self, context: &Context, verified: &mut Value) -> Result<(), Failure> {
        let stage = *lock(&self.stage);
        match stage {
            Stage::Unchanged => verified[RELEASE_UNCHANGED] = json!(true),
            Stage::Started => self.compare_releases(context, verified).await,
            Stage::Unverified | Stage::Replaced => {}
        }
        if !self.finish {
            return Ok(());
        }
        if let Err(why) = self.until_finishable(context).await {
            verified[FINISHED] = json!(false);
            verified[NOT_FINISHED_BECAUSE] = json!(context.with_names(&why));
            return Ok(());
        }
        self.finish(context).await?;
        verified[FINISHED] = json!(true);
        Ok(())
    }
}
