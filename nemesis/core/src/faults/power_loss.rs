//! Power loss of one machine or several, which discards or tears their unsynced writes.
//!
//! The fault is active when the process is gone and its machine is unreachable. It is healed when
//! the restarted broker responds. The history records how much each disk lost.
//!
//! The machine's packets stop first, in both directions, so that no peer gets a FIN or a reset.
//! Then the process is killed, and then the disk drops what was not synced. The kernel caches file
//! names for 200 ms, so the harness waits that long until it has forgotten those that were lost.

use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use rand::Rng;
use serde_json::json;

use super::definition::{Behavior, Definition, InAll, Outage};
use super::disk::report;
use super::{Action, Blackout, FaultKind, PowerLoss};
use crate::capability::Capability;
use crate::cluster::DiskOrder;
use crate::effect::process::{start_all, verify_all_responsive, verify_stopped};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, with_timeout};
use crate::fault_effect::FaultEffect;
use crate::node::{NodeId, in_schedule};

pub(super) const LOSE_UNSYNCED: Definition = Definition {
    name: "lose-unsynced",
    about: "power loss on one machine: unsynced writes are lost",
    effects: &[FaultEffect::PowerLoss],
    outage: Outage::Machines,
    loses_unsynced: true,
    can_be_chained: true,
    in_all: InAll::Yes,
    draw: |draw| Action::PowerLoss {
        target: draw.target(),
        torn: false,
    },
    ..Definition::DISK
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
    needs: &[
        Capability::FaultyDisks,
        Capability::Agent,
        Capability::SyncedWrites,
    ],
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
        if self.torn {
            FaultKind::TornWrites
        } else {
            FaultKind::LoseUnsynced
        }
    }

    fn milder(&self) -> Option<Action> {
        let (target, torn) = (self.target.clone(), false);
        Some(if self.torn {
            Action::PowerLoss { target, torn }
        } else {
            Action::Kill { target }
        })
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let nodes = vec![resolution.node()];
        Some(Box::new(PowerLossEffect::new(nodes, self.torn)))
    }
}

#[async_trait]
impl Behavior for Blackout {
    fn describe(&self) -> String {
        let torn = if self.torn { ", writes torn" } else { "" };
        format!("{}{torn}", in_schedule(&self.nodes))
    }

    fn unclean_restarts(&self, _: u32) -> u32 {
        self.nodes.len() as u32
    }

    fn milder(&self) -> Option<Action> {
        let (nodes, torn) = (self.nodes.clone(), false);
        self.torn.then_some(Action::Blackout { nodes, torn })
    }

    fn nodes(&self) -> &[NodeId] {
        &self.nodes
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let nth = |node: &NodeId| resolution.context.nth(*node);
        resolution.targets = self.nodes.iter().map(nth).collect();
        let nodes = resolution.targets.clone();
        Some(Box::new(PowerLossEffect::new(nodes, self.torn)))
    }
}

struct PowerLossEffect {
    nodes: Vec<NodeId>,
    torn: bool,
    /// How many of the nodes have lost power. The others are spared if the run ends meanwhile.
    powered_off: AtomicUsize,
}

impl PowerLossEffect {
    fn new(nodes: Vec<NodeId>, torn: bool) -> Self {
        Self {
            nodes,
            torn,
            powered_off: AtomicUsize::new(0),
        }
    }

    fn powered_off(&self) -> &[NodeId] {
        &self.nodes[..self.powered_off.load(Ordering::Relaxed)]
    }
}

#[async_trait]
impl Effect for PowerLossEffect {
    fn has_spared(&self, node: NodeId) -> bool {
        !self.powered_off().contains(&node)
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let command = DiskOrder::LosePower { torn: self.torn };
        for (index, node) in self.nodes.iter().enumerate() {
            with_timeout(*node, "power loss", context.cluster.disk(*node, command)).await?;
            self.powered_off.store(index + 1, Ordering::Relaxed);
            if context.halt.now() {
                break;
            }
        }
        Ok(())
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        for node in self.powered_off() {
            verify_stopped(context, *node).await?;
            if context.is_service(*node) {
                continue;
            }
            if context.reach(*node).await?.is_some() {
                return Err(Failure::Measured(format!("{node:#} accepts connections")));
            }
        }
        let mut details = json!({"process": "gone", "torn": self.torn});
        for node in self.powered_off() {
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
