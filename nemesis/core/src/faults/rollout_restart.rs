//! Has the controller of a Kubernetes workload replace all its pods in turn, as for an upgrade.
//! The controller decides the order and the pace, so its readiness probes are tested too.
//!
//! The fault is active until every pod is new and ready. It is healed when every broker responds.

use async_trait::async_trait;
use serde_json::json;
use tokio::time::sleep;

use super::definition::{Behavior, Definition, InHunts, Nesting, Runtimes};
use super::{Action, RolloutRestart};
use crate::admin::ClusterChange;
use crate::capability::Capability;
use crate::effect::process::{POLL_INTERVAL, start_all, verify_all_responsive};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured};
use crate::fault_effect::FaultEffect;

pub(super) const ROLLOUT_RESTART: Definition = Definition {
    name: "rollout-restart",
    about: "has a StatefulSet or Strimzi replace all pods in turn, as for an upgrade",
    effects: &[FaultEffect::Shutdown],
    needs: &[Capability::Rollouts],
    // Inside a network partition, a new pod might never become ready.
    nesting: Nesting::Outer,
    // It takes minutes, and changes an annotation of the user's workload.
    in_hunts: InHunts::No,
    runtimes: Runtimes {
        docker: None,
        namespaces: None,
        local: None,
        external: Some("--kubernetes only, by the workload's own controller"),
        sim: None,
    },
    draw: |_| Action::RolloutRestart {},
    ..Definition::BASE
};

#[async_trait]
impl Behavior for RolloutRestart {
    fn describe(&self) -> String {
        "all pods in turn".to_owned()
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        resolution.targets = resolution.context.cluster.nodes();
        Some(Box::new(RolloutEffect))
    }
}

struct RolloutEffect;

#[async_trait]
impl Effect for RolloutEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let mut rollout = context.cluster.change(ClusterChange::RolloutRestart);
        loop {
            tokio::select! {
                done = &mut rollout => return Ok(done?),
                () = sleep(POLL_INTERVAL) => {}
            }
            // A rollout cannot be taken back, and its controller finishes it alone.
            if context.halt.now() {
                return Ok(());
            }
        }
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        Ok(json!({"all-pods-replaced": !context.halt.now()}))
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        start_all(context, &context.cluster.nodes()).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        verify_all_responsive(context, &context.cluster.nodes()).await
    }
}
