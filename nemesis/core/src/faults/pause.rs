//! Freezes a broker's process, and resumes it later.
//!
//! The fault is active when the process is paused and does not respond, although its kernel still
//! accepts connections. It is healed when the broker responds.

use async_trait::async_trait;
use serde_json::json;

use super::definition::{Behavior, Definition, InAll, Runtimes};
use super::{Action, Pause};
use crate::capability::Capability;
use crate::cluster::{NodeState, ProcessCommand};
use crate::draw::Role;
use crate::effect::process::{state, verify_responsive};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, PROBE_TIMEOUT};
use crate::fault_effect::FaultEffect;
use crate::node::NodeId;

pub(super) const PAUSE: Definition = Definition {
    name: "pause",
    about: "pauses a broker's process; its connections stay open",
    effects: &[FaultEffect::Pause],
    needs: &[Capability::Commands(&[
        ProcessCommand::Pause,
        ProcessCommand::Resume,
    ])],
    in_all: InAll::Yes,
    runtimes: Runtimes {
        external: Runtimes::SIGNALS.external,
        sim: Runtimes::SIGNALS.sim,
        ..Runtimes::isolated("exact: SIGSTOP, or the container's freezer").local("exact: SIGSTOP")
    },
    draw: |draw| Action::Pause {
        target: draw.target_from("pause", &Role::FOR_OUTAGES),
    },
    ..Definition::ONE_PROCESS
};

#[async_trait]
impl Behavior for Pause {
    fn unclean_restarts(&self, _: u32) -> u32 {
        0
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let node = resolution.node();
        Some(Box::new(PauseEffect { node }))
    }
}

struct PauseEffect {
    node: NodeId,
}

#[async_trait]
impl Effect for PauseEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        context
            .command(self.node, "pause", context.cluster.pause(self.node))
            .await
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let state = state(context, self.node).await?;
        if state != NodeState::Paused {
            return Err(Failure::Measured(format!("{:#} is {state:?}", self.node)));
        }
        if context.is_service(self.node) {
            return Ok(json!({"process": "paused"}));
        }
        let (listener, question) = context.cluster.question();
        let to = [(self.node, listener)];
        let limit = context.probe_timeout(PROBE_TIMEOUT);
        let probe = &context.probe(self.node, &to, limit, Some(question)).await?[0];
        if let Some(us) = probe.answer_us {
            let why = format!("{:#} responded in {us} us while paused", self.node);
            return Err(Failure::Measured(why));
        }
        Ok(json!({
            "process": "paused",
            "accepts": probe.connect_us.is_some(),
            "answers": false,
        }))
    }

    async fn until_ended(&self, context: &Context) {
        context.cluster.until_outage_ends(self.node).await;
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        context
            .command(self.node, "resume", context.cluster.resume(self.node))
            .await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        verify_responsive(context, self.node).await
    }
}
