//! Resolves a fault's target from a role to a node, at the moment when the fault starts.

use std::time::Duration;

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::Context;
use crate::node::NodeId;
use crate::shape::Target;

/// The inputs from which a fault builds its effect, and what it records for the history.
pub(crate) struct Resolution<'a> {
    pub context: &'a Context,
    /// Identifies the rules that this fault installs.
    pub tag: &'a str,
    /// How long the fault is scheduled to last.
    pub duration: Duration,
    /// The node that has the target role, if the action has a target.
    pub target: Option<NodeId>,
    /// The nodes that the history lists as targets. Initially `target`.
    pub targets: Vec<NodeId>,
    /// Further fields for the history: role, partition, epoch, ...
    pub about: Map<String, Value>,
}

impl Resolution<'_> {
    /// Returns the target node of an action that always has one.
    pub fn node(&self) -> NodeId {
        self.target.expect("an action on one node has a target")
    }

    /// Adds a field to the fault's events in the history.
    pub fn record(&mut self, key: &str, value: impl Serialize) {
        self.about.insert(key.to_owned(), json!(value));
    }
}

impl Context {
    /// Returns the node that has the role now, and records the role in `about`.
    pub(crate) async fn resolve_target(
        &self,
        fault_id: u32,
        target: &Target,
        about: &mut Map<String, Value>,
    ) -> Option<NodeId> {
        let mut record_role = |role: &str| about.insert("role".to_owned(), json!(role));
        let known = self.cluster.nodes();
        let node = match target {
            Target::Leader { partition } => {
                record_role("leader");
                let leader = self.roles.leader(*partition).await?;
                let name = self.roles.partition_name(*partition);
                about.insert("partition".to_owned(), json!(name));
                about.insert("epoch".to_owned(), json!(leader.epoch));
                leader.node
            }
            Target::Follower { partition } => {
                record_role("follower");
                let leader = self.roles.leader(*partition).await?;
                let mut followers = self.roles.in_sync(*partition).await?;
                followers.retain(|node| *node != leader.node);
                followers.sort_unstable();
                let name = self.roles.partition_name(*partition);
                about.insert("partition".to_owned(), json!(name));
                // Chosen by the fault's id, so that a replay makes the same choice.
                let pick = fault_id as usize % followers.len().max(1);
                *followers.get(pick)?
            }
            Target::InSync { partition } => {
                record_role("in-sync");
                let mut members = self.roles.in_sync(*partition).await?;
                members.sort_unstable();
                let name = self.roles.partition_name(*partition);
                about.insert("partition".to_owned(), json!(name));
                let pick = fault_id as usize % members.len().max(1);
                *members.get(pick)?
            }
            Target::Replica { which } => {
                about.insert("role".to_owned(), json!(which));
                self.roles.replica(*which)?
            }
            Target::Controller => {
                record_role("controller");
                self.roles.controller().await?
            }
            Target::GroupCoordinator => {
                record_role("group-coordinator");
                self.roles.group_coordinator().await?
            }
            Target::TransactionCoordinator => {
                record_role("transaction-coordinator");
                self.roles.transaction_coordinator().await?
            }
            Target::Node { node } => {
                record_role("node");
                self.nth(*node)
            }
            Target::Broker { id } => {
                record_role("node");
                NodeId(*id)
            }
            Target::Service { name, instance } => {
                record_role("service");
                let mut instances = self.cluster.services();
                instances.retain(|service| service.name == *name);
                let pick = match instance {
                    Some(number) => (*number as usize).checked_sub(1)?,
                    None => fault_id as usize % instances.len().max(1),
                };
                instances.get(pick)?.node
            }
        };
        // The controller may be a service too.
        if let Some(service) = self.service(node) {
            about.insert("service".to_owned(), json!(service.name));
            return Some(node);
        }
        known.contains(&node).then_some(node)
    }

    /// Maps a schedule's node number, counted from 1, to a node id. They differ only in external
    /// clusters.
    pub fn nth(&self, number: NodeId) -> NodeId {
        let nodes = self.cluster.nodes();
        let at = (number.0 as usize).checked_sub(1);
        at.and_then(|at| nodes.get(at)).copied().unwrap_or(number)
    }
}
