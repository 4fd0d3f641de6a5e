//! Adds a broker to the cluster, and decommissions it later. How that is done differs by vendor, so
//! the commands come from a target file or a driver.
//!
//! The fault is active when Metadata lists a new broker. It is healed when that broker is listed no
//! more, and no partition of the run has a replica on it.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use futures_util::future::join_all;
use serde_json::json;

use super::definition::{Behavior, Definition, InHunts, Nesting, Runtimes};
use super::{Action, AddBroker};
use crate::admin::ClusterChange;
use crate::capability::Capability;
use crate::effect::process::until_in_sync;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured};
use crate::fault_effect::FaultEffect;
use crate::node::NodeId;

pub(super) const ADD_BROKER: Definition = Definition {
    name: "add-broker",
    about: "adds a broker and gives it replicas; later decommissions it",
    effects: &[FaultEffect::Move],
    needs: &[Capability::MembershipCommands],
    nesting: Nesting::Outer,
    // The commands move every topic of the cluster.
    in_hunts: InHunts::No,
    runtimes: Runtimes::isolated("exact: by the commands of a target file")
        .external("by the commands of a --driver"),
    draw: |_| Action::AddBroker {},
    ..Definition::BASE
};

#[async_trait]
impl Behavior for AddBroker {
    fn describe(&self) -> String {
        "a further broker".to_owned()
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        Some(Box::new(AddBrokerEffect {
            members: resolution.context.cluster.nodes(),
            was_asked: AtomicBool::new(false),
            added: OnceLock::new(),
        }))
    }
}

struct AddBrokerEffect {
    members: Vec<NodeId>,
    was_asked: AtomicBool,
    added: OnceLock<NodeId>,
}

impl AddBrokerEffect {
    async fn new_broker(&self, context: &Context) -> Option<NodeId> {
        let listed = context.roles.admin()?.brokers().await;
        listed.into_iter().find(|it| !self.members.contains(it))
    }
}

/// The number of the run's partitions that have a replica on a broker.
async fn replicas_on(context: &Context, node: NodeId) -> usize {
    let sets = context.roles.replica_sets().await.unwrap_or_default();
    sets.iter().filter(|it| it.replicas.contains(&node)).count()
}

#[async_trait]
impl Effect for AddBrokerEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        self.was_asked.store(true, Ordering::Relaxed);
        Ok(context.cluster.change(ClusterChange::AddBroker).await?)
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let measure = || async {
            let none = || Failure::Measured("Metadata lists no new broker".to_owned());
            let node = self.new_broker(context).await.ok_or_else(none)?;
            self.added.get_or_init(|| node);
            Ok(json!({"broker": node, "replicas": replicas_on(context, node).await}))
        };
        context.until_measured(measure).await
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        if !self.was_asked.swap(false, Ordering::Relaxed) {
            return Ok(());
        }
        // An operator would not remove a broker while another one recovers from a nested fault.
        let recovered = |node: &NodeId| {
            let node = *node;
            context.until_measured(move || until_in_sync(context, node))
        };
        join_all(self.members.iter().map(recovered)).await;
        let change = ClusterChange::DecommissionBroker;
        Ok(context.cluster.change(change).await?)
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        if let Some(node) = self.new_broker(context).await {
            return Err(Failure::Measured(format!("Metadata still lists {node:#}")));
        }
        let Some(&node) = self.added.get() else {
            return Ok(json!({}));
        };
        match replicas_on(context, node).await {
            0 => Ok(json!({"decommissioned": node})),
            count => Err(Failure::Measured(format!(
                "{count} partitions still have a replica on {node:#}"
            ))),
        }
    }
}
