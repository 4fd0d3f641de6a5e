//! From a fault of a schedule to its effect: who has the role now, and what is done to them.

use std::time::Duration;

use serde_json::{Map, Value, json};

use super::{
    Context, Effect, NOTHING, clients, clock, delay, disk, firewall, impair, links, ports, press,
    process, restart, wire,
};
use crate::clients::{Blow, Client};
use crate::fault::{Action, Fault, Shape, Target};
use crate::node::{Listener, NodeId};

/// A fault whose roles are known.
pub(crate) struct Resolved {
    /// Who had the role, or (for a cut with no target) who is named.
    pub targets: Vec<NodeId>,
    /// For the history: role, partition, epoch, ...
    pub about: Map<String, Value>,
    /// What is to be done.
    pub effect: Box<dyn Effect>,
}

impl Context {
    /// Finds who has the role now. `None`: nobody.
    pub async fn resolve(&self, fault: &Fault, tag: &str) -> Option<Resolved> {
        let mut about = Map::new();
        let target = match fault.action.target() {
            Some(target) => Some(self.who(fault, target, &mut about).await?),
            None => None,
        };
        // Said also when it is nothing: a checker that is told nothing guesses.
        let requires = fault.action.requires().map_or(NOTHING, |r| r.name());
        about.insert("requires".to_owned(), json!(requires));
        let (targets, effect) = self.effect(&fault.action, tag, target, &mut about).await?;
        Some(Resolved {
            targets,
            about,
            effect,
        })
    }

    /// Whom the action hits, and how; `target` has the role that it is aimed at.
    async fn effect(
        &self,
        action: &Action,
        tag: &str,
        target: Option<NodeId>,
        about: &mut Map<String, Value>,
    ) -> Option<(Vec<NodeId>, Box<dyn Effect>)> {
        let node = || target.expect("an action on one node has a target");
        let mut targets: Vec<NodeId> = target.into_iter().collect();
        let mut note = |key: &str, value| about.insert(key.to_owned(), value);
        let ports = |listeners: &[Listener]| ports::Ports {
            tag: tag.to_owned(),
            node: node(),
            listeners: listeners.to_vec(),
        };
        let strike = |blow, client: &Client, after_ms: &u32| clients::Strike {
            tag: tag.to_owned(),
            client: *client,
            blow,
            after_ms: *after_ms,
        };
        let effect: Box<dyn Effect> = match action {
            Action::Partition {
                shape,
                spares,
                only,
                clients,
            } => {
                let all = self.cluster.nodes();
                let links = shape.deaf(&all, target);
                targets = named(shape, target, &all);
                note("shape", json!(shape.name()));
                note("spares", json!(spares));
                if !only.is_empty() {
                    note("only", json!(only));
                }
                note("clients", json!(clients));
                let of_clients = matches!(shape, Shape::Clients { .. } | Shape::AllClients);
                let cut_off = match *clients || of_clients {
                    true => targets.clone(),
                    false => Vec::new(),
                };
                if self.cluster.firewall().is_some() && only.is_empty() && cut_off.is_empty() {
                    let cut = firewall::Cut::new(&links, spares);
                    note("links", json!(cut.links));
                    Box::new(cut)
                } else {
                    note("links", json!(links));
                    Box::new(links::Cut::new(tag, links, (spares, only), cut_off))
                }
            }
            Action::DelayWatermark {
                inbound_ms,
                outbound_ms,
                ..
            } => {
                note("inbound-ms", json!(inbound_ms));
                note("outbound-ms", json!(outbound_ms));
                let (port, delays) = (Listener::Replication, (*inbound_ms, *outbound_ms));
                Box::new(delay::PortDelay::new(tag, node(), port, delays))
            }
            Action::Impair { impairment, .. } => {
                note("impairment", json!(impairment));
                Box::new(impair::Link {
                    tag: tag.to_owned(),
                    node: node(),
                    impairment: *impairment,
                })
            }
            Action::Reset { listeners, .. } => {
                note("only", json!(listeners));
                Box::new(ports::Reset(ports(listeners)))
            }
            Action::HalfOpen { listeners, .. } => {
                note("only", json!(listeners));
                Box::new(ports::HalfOpen(ports(listeners)))
            }
            Action::Kill { .. } => Box::new(process::Kill { node: node() }),
            Action::KillFollowers { partition } => {
                let nodes = self.followers(*partition, about).await?;
                targets.clone_from(&nodes);
                Box::new(process::KillAll { nodes })
            }
            Action::Pause { .. } => Box::new(process::Pause { node: node() }),
            Action::Stop { .. } => Box::new(restart::Stop::new(node())),
            Action::RollingRestart { order, down_ms } => {
                let down = Duration::from_millis((*down_ms).into());
                targets = order.iter().map(|node| self.nth(*node)).collect();
                Box::new(restart::Rolling::new(targets.clone(), down))
            }
            Action::Chase { target, times } => {
                note("times", json!(times));
                let all = self.cluster.nodes();
                Box::new(restart::Chase::new(node(), target.clone(), *times, all))
            }
            Action::Pressure {
                threads_per_cpu,
                mib,
                ..
            } => Box::new(press::Pressure {
                tag: tag.to_owned(),
                node: node(),
                threads_per_cpu: *threads_per_cpu,
                mib: *mib,
            }),
            Action::PowerLoss { torn, .. } => Box::new(disk::PowerLoss {
                nodes: vec![node()],
                torn: *torn,
            }),
            Action::Blackout { nodes, torn } => {
                targets.clone_from(nodes);
                Box::new(disk::PowerLoss {
                    nodes: nodes.clone(),
                    torn: *torn,
                })
            }
            Action::DiskFull { .. } => Box::new(disk::Full { node: node() }),
            Action::SyncError { .. } => Box::new(disk::SyncError { node: node() }),
            Action::ReadError { .. } => Box::new(disk::ReadError { node: node() }),
            Action::BitFlip { .. } => Box::new(disk::BitFlip { node: node() }),
            Action::Truncation { .. } => Box::new(disk::Truncation { node: node() }),
            Action::SlowDisk { sync_ms, .. } => {
                note("sync-ms", json!(sync_ms));
                let sync = Duration::from_millis(u64::from(*sync_ms));
                Box::new(disk::Slow { node: node(), sync })
            }
            Action::Wire { wire, .. } => {
                note("wire", json!(wire));
                if target.is_none() {
                    targets = self.cluster.nodes();
                }
                Box::new(wire::Wire::new(tag, targets.clone(), *wire))
            }
            Action::ClientCrash { client, after_ms } => {
                note("client", json!(client));
                Box::new(strike(Blow::Crash, client, after_ms))
            }
            Action::ZombieClient { client, after_ms } => {
                note("client", json!(client));
                Box::new(strike(Blow::Freeze, client, after_ms))
            }
            Action::Clock { skew, .. } => clock::effect(node(), *skew, about),
        };
        Some((targets, effect))
    }

    /// Every in-sync follower of a partition. `None`: there is none now.
    async fn followers(
        &self,
        partition: u32,
        about: &mut Map<String, Value>,
    ) -> Option<Vec<NodeId>> {
        let leader = self.roles.leader(partition).await?;
        let mut nodes = self.roles.in_sync(partition).await?;
        nodes.retain(|node| *node != leader.node);
        nodes.sort_unstable();
        let name = self.roles.partition_name(partition);
        about.insert("role".to_owned(), json!("followers"));
        about.insert("partition".to_owned(), json!(name));
        about.insert("epoch".to_owned(), json!(leader.epoch));
        (!nodes.is_empty()).then_some(nodes)
    }

    async fn who(
        &self,
        fault: &Fault,
        target: &Target,
        about: &mut Map<String, Value>,
    ) -> Option<NodeId> {
        let mut tell = |role: &str| about.insert("role".to_owned(), json!(role));
        let known = self.cluster.nodes();
        let node = match target {
            Target::Leader { partition } => {
                tell("leader");
                let leader = self.roles.leader(*partition).await?;
                let name = self.roles.partition_name(*partition);
                about.insert("partition".to_owned(), json!(name));
                about.insert("epoch".to_owned(), json!(leader.epoch));
                leader.node
            }
            Target::Follower { partition } => {
                tell("follower");
                let leader = self.roles.leader(*partition).await?;
                let mut followers = self.roles.in_sync(*partition).await?;
                followers.retain(|node| *node != leader.node);
                followers.sort_unstable();
                let name = self.roles.partition_name(*partition);
                about.insert("partition".to_owned(), json!(name));
                // By the fault's number, so that a replay picks alike.
                let pick = fault.id as usize % followers.len().max(1);
                *followers.get(pick)?
            }
            Target::InSync { partition } => {
                tell("in-sync");
                let mut members = self.roles.in_sync(*partition).await?;
                members.sort_unstable();
                let name = self.roles.partition_name(*partition);
                about.insert("partition".to_owned(), json!(name));
                let pick = fault.id as usize % members.len().max(1);
                *members.get(pick)?
            }
            Target::Controller => {
                tell("controller");
                self.roles.controller().await?
            }
            Target::GroupCoordinator => {
                tell("group-coordinator");
                self.roles.group_coordinator().await?
            }
            Target::TransactionCoordinator => {
                tell("transaction-coordinator");
                self.roles.transaction_coordinator().await?
            }
            Target::Node { node } => {
                tell("node");
                self.nth(*node)
            }
        };
        known.contains(&node).then_some(node)
    }

    /// A node that the schedule names by its number, counted from 1: in our own clusters that is
    /// its id, in somebody else's the ids are theirs.
    fn nth(&self, number: NodeId) -> NodeId {
        let nodes = self.cluster.nodes();
        let at = (number.0 as usize).checked_sub(1);
        at.and_then(|at| nodes.get(at)).copied().unwrap_or(number)
    }
}

/// The nodes that a partition names: whom it isolates, the smaller side, the ends of a bridge.
fn named(shape: &Shape, isolated: Option<NodeId>, all: &[NodeId]) -> Vec<NodeId> {
    match shape {
        Shape::Isolate { .. } | Shape::OneWay { .. } | Shape::Clients { .. } => {
            isolated.into_iter().collect()
        }
        Shape::AllClients => all.to_vec(),
        Shape::Halves { side } => side.clone(),
        Shape::Bridge { order } => order[..order.len() / 2].to_vec(),
        Shape::Ring { order } => order.clone(),
    }
}
