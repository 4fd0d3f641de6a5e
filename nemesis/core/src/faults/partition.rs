//! Network partitions: between brokers, in one direction, on one port, or from the clients.
//!
//! The agents' packet filters cut the links ([`rules`]), unless the cluster has its own
//! [`firewall`]. [`plan`] decides which links and ports those are.

mod firewall;
mod plan;
mod rules;

use async_trait::async_trait;
use rand::Rng;

use super::definition::{Behavior, Definition, InAll, Runtimes};
use super::{Action, FaultKind, Partition};
use crate::capability::Capability;
use crate::draw::{Draw, Role};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Inapplicable, NOTHING};
use crate::fault_effect::FaultEffect;
use crate::node::{Listener, NodeId, join};
use crate::shape::{Shape, Target};
use plan::{Plan, is_between_brokers};

const SEGMENTS: &str = "simulated TCP segments are dropped, and retransmitted after healing";
const DROPPED: Runtimes = Runtimes::isolated("exact: nftables drops packets at the receiver")
    .local(
        "fair: the TCP proxy holds all data; connecting appears to succeed, and held data arrives \
         at once after healing",
    )
    .external(Runtimes::AGENT)
    .sim(SEGMENTS);

pub(super) const PARTITION: Definition = Definition {
    name: "partition",
    about: "a network partition between brokers: isolates a leader or a node, or forms halves, a \
            ring or a bridge",
    effects: &[FaultEffect::Partition],
    title: Some("network partition"),
    needs: &[Capability::Cuts, Capability::Links],
    in_all: InAll::Yes,
    runtimes: DROPPED.external(
        "by an agent on each node (--compose, or a --driver with `exec`), or in both directions by \
         a --driver's `cut`",
    ),
    draw: draw_partition,
    ..Definition::NETWORK
};

pub(super) const ONE_WAY: Definition = Definition {
    name: "one-way",
    about: "a one-way network partition: drops a node's inbound or its outbound packets",
    effects: &[FaultEffect::PartialPartition],
    title: Some("one-way network partition"),
    in_all: InAll::Yes,
    runtimes: DROPPED,
    draw: |draw| Action::Partition {
        shape: Shape::OneWay {
            target: draw.target(),
            deaf: draw.rng.random(),
        },
        spares: controller_if(draw.rng.random_ratio(1, 4)),
        only: Vec::new(),
        clients: false,
    },
    ..Definition::NETWORK
};

pub(super) const PORT_PARTITION: Definition = Definition {
    name: "port-partition",
    about: "cuts off one port of a node: only replication, or only the controller",
    effects: &[FaultEffect::PartialPartition],
    title: Some("single-port network partition"),
    needs: &[
        Capability::Agent,
        Capability::Links,
        Capability::TwoBrokers,
        Capability::ReplicationPort,
        Capability::SeparatePorts,
    ],
    draw: |draw| {
        let target = draw.target();
        Action::Partition {
            shape: match draw.rng.random_range(0..4) {
                0 => Shape::OneWay {
                    target,
                    deaf: draw.rng.random(),
                },
                _ => Shape::Isolate { target },
            },
            spares: Vec::new(),
            only: vec![draw.one_of(&[Listener::Replication, Listener::Controller])],
            clients: false,
        }
    },
    ..ONE_WAY
};

pub(super) const CLIENT_PARTITION: Definition = Definition {
    name: "client-partition",
    about: "cuts clients off from one broker or from all; brokers still reach each other",
    effects: &[FaultEffect::Network, FaultEffect::Clients],
    title: Some("client network partition"),
    needs: &[
        Capability::Agent,
        Capability::ClientAddresses,
        Capability::Links,
    ],
    runtimes: Runtimes::isolated(
        "exact, but for all clients of a broker at once, because they share one address",
    )
    .local(
        "fair: the TCP proxy holds the data of all clients at once; connecting appears to succeed",
    )
    .external(Runtimes::AGENT)
    .sim(SEGMENTS),
    draw: |draw| {
        let target = draw.target();
        Action::Partition {
            shape: match draw.rng.random_range(0..4) {
                0 => Shape::AllClients,
                _ => Shape::Clients { target },
            },
            spares: Vec::new(),
            only: Vec::new(),
            clients: false,
        }
    },
    ..ONE_WAY
};

/// The variants that `partition` cycles through.
#[derive(Clone, Copy)]
enum Variant {
    Isolate(Role),
    LeaderSparingController,
    Controller,
    Halves,
    Ring,
    Bridge,
}

fn draw_partition(draw: &mut Draw) -> Action {
    let mut variants = vec![
        Variant::Isolate(Role::Leader),
        Variant::LeaderSparingController,
        Variant::Controller,
        Variant::Isolate(Role::AnyNode),
        Variant::Halves,
    ];
    // With two nodes, a ring cuts nothing and a bridge has no middle.
    if draw.nodes >= 3 {
        variants.extend([Variant::Ring, Variant::Bridge]);
    }
    let coordinators = (0..draw.coordinators.len()).map(Role::Coordinator);
    variants.extend(coordinators.map(Variant::Isolate));
    let variant = draw.card("partition", &variants);
    let isolate = |target| Shape::Isolate { target };
    let shape = match variant {
        Variant::Isolate(role) => isolate(draw.target_with(role)),
        Variant::LeaderSparingController => isolate(draw.target_with(Role::Leader)),
        Variant::Controller => isolate(Target::Controller),
        Variant::Halves => {
            let mut side = draw.shuffled_nodes();
            side.truncate((draw.nodes as usize / 2).max(1));
            side.sort_unstable();
            Shape::Halves { side }
        }
        Variant::Ring => Shape::Ring {
            order: draw.shuffled_nodes(),
        },
        Variant::Bridge => Shape::Bridge {
            order: draw.shuffled_nodes(),
        },
    };
    let spares_controller = match variant {
        Variant::LeaderSparingController => true,
        Variant::Isolate(Role::AnyNode) | Variant::Halves | Variant::Ring | Variant::Bridge => {
            draw.rng.random_ratio(1, 4)
        }
        Variant::Isolate(_) | Variant::Controller => false,
    };
    Action::Partition {
        shape,
        spares: controller_if(spares_controller),
        only: Vec::new(),
        clients: draw.cut_clients,
    }
}

fn controller_if(included: bool) -> Vec<Listener> {
    Vec::from_iter(included.then_some(Listener::Controller))
}

#[async_trait]
impl Behavior for Partition {
    fn kind(&self) -> FaultKind {
        match self.shape {
            Shape::OneWay { .. } => FaultKind::OneWay,
            Shape::Clients { .. } | Shape::AllClients => FaultKind::ClientPartition,
            _ if !self.only.is_empty() => FaultKind::PortPartition,
            _ => FaultKind::Partition,
        }
    }

    fn describe(&self) -> String {
        let mut text = self.shape.to_string();
        if !self.spares.is_empty() {
            text += &format!("; except the {} port", join(&self.spares, ", "));
        }
        if !self.only.is_empty() {
            text += &format!("; only the {} port", join(&self.only, ", "));
        }
        if self.clients {
            text += "; clients too";
        }
        text
    }

    /// A leader that still reaches the controller keeps its session. Its followers then leave the
    /// ISR, and it remains the leader.
    fn forces_election(&self) -> bool {
        match self.kind() {
            FaultKind::Partition => !self.spares.contains(&Listener::Controller),
            FaultKind::PortPartition => self.only.contains(&Listener::Controller),
            _ => false,
        }
    }

    /// First the clients stay connected, and then an isolated node loses only its replication.
    fn milder(&self) -> Option<Action> {
        let mut only = self.only.clone();
        if !self.clients {
            let cuts_all_ports = only.is_empty() && self.spares.is_empty();
            if !cuts_all_ports || !matches!(self.shape, Shape::Isolate { .. }) {
                return None;
            }
            only.push(Listener::Replication);
        }
        Some(Action::Partition {
            shape: self.shape.clone(),
            spares: self.spares.clone(),
            only,
            clients: false,
        })
    }

    fn nodes(&self) -> &[NodeId] {
        match &self.shape {
            Shape::Halves { side } => side,
            Shape::Ring { order } | Shape::Bridge { order } => order,
            _ => &[],
        }
    }

    fn validate(&self, brokers: u32) -> Result<(), &'static str> {
        let names_all = self.nodes().len() == brokers as usize;
        match &self.shape {
            Shape::Halves { side } if side.is_empty() || names_all => {
                Err("a side must have at least one node, and not all of them")
            }
            Shape::Ring { .. } | Shape::Bridge { .. } if !names_all => {
                Err("the order must list all nodes")
            }
            _ => Ok(()),
        }
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let context = resolution.context;
        let shape = with_broker_ids(&self.shape, context);
        resolution.targets = targets(&shape, resolution.target, &context.cluster.nodes());
        resolution.record("shape", self.shape.name());
        let plan = match Plan::new(context, self, &shape, resolution.target) {
            Ok(plan) => plan,
            Err(why) => return Some(Box::new(Inapplicable(why.to_owned()))),
        };
        // A listener on the port that is cut is spared only if services stand for it.
        let keeps_services = !context.service_nodes().is_empty();
        let (spared, not_spared): (Vec<Listener>, Vec<Listener>) =
            self.spares.iter().partition(|listener| {
                plan.spares.contains(listener)
                    || (keeps_services && **listener == Listener::Controller)
            });
        resolution.record("spares", spared);
        if !not_spared.is_empty() {
            resolution.record("not-spared", not_spared);
        }
        if !self.only.is_empty() {
            resolution.record("only", &self.only);
        }
        resolution.record("clients", self.clients);
        let without_clients = if self.clients || self.kind() == FaultKind::ClientPartition {
            resolution.targets.clone()
        } else {
            Vec::new()
        };
        if plan.links.is_empty() && without_clients.is_empty() {
            let why = "the cluster has no link for this network partition to cut";
            return Some(Box::new(Inapplicable(why.to_owned())));
        }
        if !(plan.links.iter()).any(|link| is_between_brokers(context, *link)) {
            // Nothing says that a leader's session depends on a service.
            resolution.record("requires", NOTHING);
        }
        let labeled = |&(from, to): &(NodeId, NodeId)| [context.label(from), context.label(to)];
        let has_firewall = context.cluster.firewall().is_some();
        if has_firewall && self.only.is_empty() && without_clients.is_empty() {
            let cut = firewall::Cut::new(&plan.links, &plan.spares);
            resolution.record("links", Vec::from_iter(cut.links.iter().map(labeled)));
            return Some(Box::new(cut));
        }
        resolution.record("links", Vec::from_iter(plan.links.iter().map(labeled)));
        let cut = rules::Cut::new(resolution.tag, plan, without_clients);
        Some(Box::new(cut))
    }
}

/// A schedule names brokers by their positions, which differ from their ids in external clusters.
fn with_broker_ids(shape: &Shape, context: &Context) -> Shape {
    let ids = |positions: &[NodeId]| {
        Vec::from_iter(positions.iter().map(|position| context.nth(*position)))
    };
    match shape {
        Shape::Halves { side } => Shape::Halves { side: ids(side) },
        Shape::Bridge { order } => Shape::Bridge { order: ids(order) },
        Shape::Ring { order } => Shape::Ring { order: ids(order) },
        by_role => by_role.clone(),
    }
}

/// Returns the nodes that the history lists as targets: the isolated node, the smaller side, or one
/// end of a bridge.
fn targets(shape: &Shape, isolated: Option<NodeId>, all: &[NodeId]) -> Vec<NodeId> {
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
