//! Fault targets, and the shapes of network partitions.
//!
//! A target is a role, such as "the leader of partition 3". It is resolved to a node only when the
//! fault starts, so that a schedule does not depend on the cluster that it runs against.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::node::{NodeId, in_schedule};
use crate::replica::Replica;

/// The target of a fault. A role is resolved to a node when the fault starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "role", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Target {
    /// The leader of a partition.
    Leader {
        /// The partition, numbered from 0.
        partition: u32,
    },
    /// An in-sync follower of a partition.
    Follower {
        /// The partition.
        partition: u32,
    },
    /// Any member of a partition's ISR, including the leader.
    InSync {
        /// The partition.
        partition: u32,
    },
    /// The leader of the metadata quorum.
    Controller,
    /// The coordinator of the consumer group.
    GroupCoordinator,
    /// The transaction coordinator of the first producer.
    TransactionCoordinator,
    /// A fixed node, regardless of its roles.
    Node {
        /// The node.
        node: NodeId,
    },
    /// A supporting service, such as ZooKeeper.
    Service {
        /// Its name in the target file, Compose file or driver.
        name: String,
        /// The instance, counted from 1. Without it, the fault's id chooses one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        instance: Option<u32>,
    },
    /// A replica of a chain's partition. Outside a chain nobody has this role.
    Replica {
        /// Which one.
        which: Replica,
    },
    /// The broker with this id. [`Self::Node`] counts from 1 instead, whatever the ids are.
    Broker {
        /// Its id, as in Metadata responses.
        id: u32,
    },
}

impl Target {
    /// Whether it stands for whichever broker has a role, and not for a fixed node or a service.
    pub fn is_role(&self) -> bool {
        !matches!(
            self,
            Self::Node { .. } | Self::Broker { .. } | Self::Service { .. }
        )
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader { partition } => write!(f, "leader of partition {partition}"),
            Self::Follower { partition } => write!(f, "a follower of partition {partition}"),
            Self::InSync { partition } => write!(f, "an ISR member of partition {partition}"),
            Self::Replica { which } => which.fmt(f),
            Self::Controller => f.write_str("controller"),
            Self::GroupCoordinator => f.write_str("group coordinator"),
            Self::TransactionCoordinator => f.write_str("transaction coordinator"),
            Self::Node { node } => write!(f, "node {}", node.0),
            Self::Broker { id } => write!(f, "broker {id}"),
            Self::Service { name, instance } => match instance {
                Some(instance) => write!(f, "instance {instance} of service {name}"),
                None => write!(f, "service {name}"),
            },
        }
    }
}

/// The links that a network partition cuts. All shapes but `OneWay` and `Ring` cut both directions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "shape", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Shape {
    /// Cuts one node off from every other broker.
    Isolate {
        /// The node.
        target: Target,
    },
    /// Cuts the nodes of `side` off from all the others.
    Halves {
        /// The smaller side.
        side: Vec<NodeId>,
    },
    /// Cuts the first half of `order` off from the last half. The node in the middle is the bridge,
    /// and reaches both.
    Bridge {
        /// All nodes, the bridge in the middle.
        order: Vec<NodeId>,
    },
    /// Cuts one direction of the links between one node and every other broker.
    OneWay {
        /// The node.
        target: Target,
        /// If true its inbound packets are dropped, otherwise its outbound packets.
        deaf: bool,
    },
    /// Jepsen's majorities ring. Each node receives from itself and its successors in the ring,
    /// which make a majority, and no two nodes have the same majority. The cuts are one-way, so TCP
    /// works only between nodes that receive from each other. With three nodes there are none.
    Ring {
        /// All nodes, in ring order.
        order: Vec<NodeId>,
    },
    /// Cuts the clients off from one node. Links between brokers stay up.
    Clients {
        /// The node.
        target: Target,
    },
    /// Cuts the clients off from all nodes. Links between brokers stay up.
    AllClients,
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Isolate { target } => write!(f, "isolate {target}"),
            Self::OneWay { target, deaf: true } => write!(f, "drop packets to {target}"),
            Self::OneWay { target, .. } => write!(f, "drop packets from {target}"),
            Self::Halves { side } => write!(f, "split {} from the others", in_schedule(side)),
            Self::Bridge { order } => write!(f, "bridge of {}", in_schedule(order)),
            Self::Ring { order } => write!(f, "majorities ring of {}", in_schedule(order)),
            Self::Clients { target } => write!(f, "cut clients off from {target}"),
            Self::AllClients => f.write_str("cut clients off from all brokers"),
        }
    }
}

impl Shape {
    /// Its name in the history and in schedules.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Isolate { .. } => "isolate",
            Self::OneWay { .. } => "one-way",
            Self::Halves { .. } => "halves",
            Self::Bridge { .. } => "bridge",
            Self::Ring { .. } => "ring",
            Self::Clients { .. } => "clients",
            Self::AllClients => "all-clients",
        }
    }

    /// Returns the role that it targets, if any.
    pub fn target(&self) -> Option<&Target> {
        match self {
            Self::Isolate { target } | Self::OneWay { target, .. } | Self::Clients { target } => {
                Some(target)
            }
            Self::AllClients | Self::Halves { .. } | Self::Bridge { .. } | Self::Ring { .. } => {
                None
            }
        }
    }

    /// Like [`Shape::target`], for changing the target.
    pub fn target_mut(&mut self) -> Option<&mut Target> {
        match self {
            Self::Isolate { target } | Self::OneWay { target, .. } | Self::Clients { target } => {
                Some(target)
            }
            Self::AllClients | Self::Halves { .. } | Self::Bridge { .. } | Self::Ring { .. } => {
                None
            }
        }
    }

    /// Returns the cut links as (from, to), where `to` drops the packets of `from`. `isolated` is
    /// the node that the shape's target resolved to.
    pub fn cut_links(&self, nodes: &[NodeId], isolated: Option<NodeId>) -> Vec<(NodeId, NodeId)> {
        let cut = |from: NodeId, to: NodeId| match self {
            Self::Isolate { .. } => (Some(from) == isolated) != (Some(to) == isolated),
            Self::OneWay { deaf, .. } => {
                let (it, other) = if *deaf { (to, from) } else { (from, to) };
                Some(it) == isolated && Some(other) != isolated
            }
            Self::Halves { side } => side.contains(&from) != side.contains(&to),
            Self::Bridge { order } => {
                let middle = order.len() / 2;
                let place = |node| order.iter().position(|n| *n == node);
                match (place(from), place(to)) {
                    (Some(a), Some(b)) => (a < middle && b > middle) || (b < middle && a > middle),
                    _ => false,
                }
            }
            Self::Ring { order } => {
                let count = order.len();
                let place = |node| order.iter().position(|n| *n == node);
                match (place(from), place(to)) {
                    // `to` receives from its next `count / 2` successors.
                    (Some(a), Some(b)) => (a + count - b) % count > count / 2,
                    _ => false,
                }
            }
            Self::Clients { .. } | Self::AllClients => false,
        };
        let mut links = Vec::new();
        for from in nodes {
            let others = nodes.iter().filter(|to| *to != from && cut(*from, **to));
            links.extend(others.map(|to| (*from, *to)));
        }
        links
    }
}
