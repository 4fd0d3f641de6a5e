//! Power loss of one machine or several, which discards or tears their unsynced writes.
//!
//! The fault is active when the process is gone and its machine is unreachable. It is healed when
//! the restarted broker responds. The history records how much each disk lost.

use async_trait::async_trait;
use rand::Rng;
use serde_json::json;

use super::definition::{Behavior, Category, Definition, InAll, Nesting, Runtimes};
use super::disk::report;
use super::{Action, Blackout, FaultKind, PowerLoss};
use crate::cluster::{DiskOrder, NodeState};
use crate::effect::process::{start_all, state, verify_all_responsive};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, PROBE_TIMEOUT, with_timeout};
use crate::node::{Listener, NodeId, in_schedule};

pub(super) const LOSE_UNSYNCED: Definition = Definition {
    name: "lose-unsynced",
    about: "power loss on one machine: unsynced writes are lost",
    category: Category::Disk,
    needs: &[],
    nesting: Nesting::InnerOnRequest,
    in_all: InAll::Yes,
    runtimes: Runtimes::DISKS,
    commands: &[],
    draw: |draw| Action::PowerLoss {
        target: draw.target(),
        torn: false,
    },
};

pub(super) const TORN_WRITES: Definition = Definition {
    name: "torn-writes",
    about: "power loss on one machine: unsynced writes survive only in part",
    draw: |draw| Action::PowerLoss {
        target: draw.target(),
        torn: true,
    },
    ..LOSE_UNSYNCED
};

pub(super) const BLACKOUT: Definition = Definition {
    name: "blackout",
    about: "power loss on several machines at once",
    draw: |draw| {
        let mut nodes = draw.shuffled_nodes();
        let majority = (nodes.len() / 2 + 1).min(nodes.len());
        nodes.truncate(draw.rng.random_range(majority..=nodes.len()));
        nodes.sort_unstable();
        let torn = draw.rng.random();
        Action::Blackout { nodes, torn }
    },
    ..LOSE_UNSYNCED
};

#[async_trait]
impl Behavior for PowerLoss {
    fn kind(&self) -> FaultKind {
        match self.torn {
            true => FaultKind::TornWrites,
            false => FaultKind::LoseUnsynced,
        }
    }

    fn describe(&self) -> String {
        self.target.to_string()
    }

    fn forces_election(&self) -> bool {
        true
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let (nodes, torn) = (vec![resolution.node()], self.torn);
        Some(Box::new(PowerLossEffect { nodes, torn }))
    }
}

#[async_trait]
impl Behavior for Blackout {
    fn kind(&self) -> FaultKind {
        FaultKind::Blackout
    }

    fn describe(&self) -> String {
        let torn = if self.torn { ", writes torn" } else { "" };
        format!("{}{torn}", in_schedule(&self.nodes))
    }

    fn nodes(&self) -> &[NodeId] {
        &self.nodes
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        resolution.targets.clone_from(&self.nodes);
        let (nodes, torn) = (self.nodes.clone(), self.torn);
        Some(Box::new(PowerLossEffect { nodes, torn }))
    }
}

struct PowerLossEffect {
    nodes: Vec<NodeId>,
    torn: bool,
}

#[async_trait]
impl Effect for PowerLossEffect {
    fn nodes(&self) -> Vec<NodeId> {
        self.nodes.clone()
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let command = DiskOrder::LosePower { torn: self.torn };
        for node in &self.nodes {
            with_timeout(*node, "power loss", context.cluster.disk(*node, command)).await?;
        }
        Ok(())
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        for node in &self.nodes {
            let state = state(context, *node).await?;
            if !matches!(state, NodeState::Stopped { .. }) {
                return Err(Failure::Measured(format!("{node:#} is {state:?}")));
            }
            if context.is_service(*node) {
                continue;
            }
            let reach = context
                .cluster
                .reach(*node, Listener::Client, PROBE_TIMEOUT);
            if with_timeout(*node, "reach", reach).await?.is_some() {
                return Err(Failure::Measured(format!("{node:#} accepts connections")));
            }
        }
        let mut details = json!({"process": "gone", "torn": self.torn});
        for node in &self.nodes {
            if let Some(report) = report(context, *node).await? {
                details[context.with_names(&node.to_string())] = json!({
                    "lost-writes": report.lost_writes,
                    "lost-bytes": report.lost_bytes,
                    "kept-bytes": report.kept_bytes,
                    "lost-names": report.lost_names,
                });
            }
        }
        Ok(details)
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        start_all(context, &self.nodes).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        verify_all_responsive(context, &self.nodes).await
    }
}
