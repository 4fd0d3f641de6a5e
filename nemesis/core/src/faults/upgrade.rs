//! One step of a rolling upgrade: shuts a broker down, and starts it with the other release. The
//! steps of a schedule go through all brokers, so its other faults meet a cluster of both releases.
//!
//! The fault is active when the process is gone and its release has been replaced. It is healed
//! when the broker responds and is back in every ISR, or has had ample time for that.

use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use serde_json::json;

use super::definition::{Behavior, Definition, InHunts, Runtimes};
use super::restart::StopEffect;
use super::{Action, Upgrade};
use crate::admin::ClusterChange;
use crate::capability::Capability;
use crate::cluster::ProcessCommand;
use crate::effect::process::until_in_sync;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured};
use crate::node::NodeId;
use crate::shape::Target;

pub(super) const UPGRADE: Definition = Definition {
    name: "upgrade",
    about: "restarts one broker after another with a second release, between the other faults",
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
            change: match self.back {
                true => ClusterChange::Downgrade(node),
                false => ClusterChange::Upgrade(node),
            },
            must_finish: AtomicBool::new(self.finish),
        }))
    }
}

struct UpgradeEffect {
    node: NodeId,
    stop: StopEffect,
    change: ClusterChange,
    must_finish: AtomicBool,
}

#[async_trait]
impl Effect for UpgradeEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let applied = async {
            self.stop.apply(context).await?;
            Ok(context.cluster.change(self.change).await?)
        };
        let applied = applied.await;
        self.must_finish
            .fetch_and(applied.is_ok(), Ordering::Relaxed);
        applied
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        self.stop.verify_active(context).await
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        self.stop.heal(context).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        let mut measured = until_in_sync(context, self.node).await?;
        if self.must_finish.load(Ordering::Relaxed) {
            context.cluster.change(ClusterChange::FinishUpgrade).await?;
            self.must_finish.store(false, Ordering::Relaxed);
            measured["finished"] = json!(true);
        }
        Ok(measured)
    }
}
