//! SIGKILL to one broker, or to all in-sync followers of a partition.
//!
//! The fault is active when the process is gone and its client port refuses connections. It is
//! healed when the restarted broker responds.

use async_trait::async_trait;
use futures_util::future::{select_all, try_join_all};
use rand::Rng;
use serde_json::json;

use super::definition::{Behavior, Definition, InAll, InHunts, Outage};
use super::{Action, Kill, KillFollowers};
use crate::capability::Capability;
use crate::cluster::ProcessCommand;
use crate::draw::Role;
use crate::effect::process::{
    kill, start, start_all, verify_all_responsive, verify_gone, verify_responsive,
};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured};
use crate::fault_effect::FaultEffect;
use crate::node::NodeId;

pub(super) const KILL: Definition = Definition {
    name: "kill",
    about: "kill -9 of a broker, which is restarted a few seconds later",
    effects: &[FaultEffect::Kill],
    needs: &[Capability::Commands(&[
        ProcessCommand::Kill,
        ProcessCommand::Start,
    ])],
    in_all: InAll::Yes,
    draw: |draw| Action::Kill {
        target: draw.target_from("kill", &Role::FOR_OUTAGES),
    },
    ..Definition::ONE_PROCESS
};

pub(super) const KILL_FOLLOWERS: Definition = Definition {
    name: "kill-followers",
    about: "kill -9 of all in-sync followers of a partition at once; the leader keeps running",
    effects: &[FaultEffect::Kill],
    needs: KILL.needs,
    outage: Outage::SeveralProcesses,
    can_be_chained: true,
    in_hunts: InHunts::OnOwnClusters,
    draw: |draw| {
        draw.skip_target();
        let partition = draw.rng.random_range(0..draw.partitions);
        Action::KillFollowers { partition }
    },
    ..Definition::BASE
};

#[async_trait]
impl Behavior for Kill {
    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let node = resolution.node();
        Some(Box::new(KillEffect { node }))
    }
}

struct KillEffect {
    node: NodeId,
}

#[async_trait]
impl Effect for KillEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        kill(context, self.node).await
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        verify_gone(context, self.node).await
    }

    async fn until_ended(&self, context: &Context) {
        context.cluster.until_outage_ends(self.node).await;
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        start(context, self.node).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        verify_responsive(context, self.node).await
    }
}

#[async_trait]
impl Behavior for KillFollowers {
    fn describe(&self) -> String {
        format!("all followers of partition {}", self.partition)
    }

    fn unclean_restarts(&self, replicas: u32) -> u32 {
        replicas.saturating_sub(1)
    }

    fn partition(&self) -> Option<u32> {
        Some(self.partition)
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let roles = &resolution.context.roles;
        let leader = roles.leader(self.partition).await?;
        let mut nodes = roles.in_sync(self.partition).await?;
        nodes.retain(|node| *node != leader.node);
        nodes.sort_unstable();
        if nodes.is_empty() {
            return None;
        }
        resolution.record("role", "followers");
        resolution.record("partition", roles.partition_name(self.partition));
        resolution.record("epoch", leader.epoch);
        resolution.targets.clone_from(&nodes);
        Some(Box::new(KillAllEffect { nodes }))
    }
}

struct KillAllEffect {
    nodes: Vec<NodeId>,
}

#[async_trait]
impl Effect for KillAllEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let killed = self.nodes.iter().map(|node| kill(context, *node));
        try_join_all(killed).await.map(|_| ())
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let seen = self.nodes.iter().map(|node| verify_gone(context, *node));
        Ok(json!({"killed": self.nodes, "each": try_join_all(seen).await?}))
    }

    async fn until_ended(&self, context: &Context) {
        let ends = |node: &NodeId| context.cluster.until_outage_ends(*node);
        select_all(self.nodes.iter().map(ends)).await;
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        start_all(context, &self.nodes).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        Ok(json!({"each": verify_all_responsive(context, &self.nodes).await?}))
    }
}
