//! Fits a partition to the running cluster: which links to services it cuts, and which of its port
//! filters the cluster's ports allow.
//!
//! A supporting service counts as part of the controller. So a broker that is cut off from the
//! controller's port is cut off from the services too, and one that is spared keeps them.

use super::Partition;
use crate::effect::Context;
use crate::node::{Listener, NodeId};
use crate::shape::Shape;

/// A probe uses the first of these listeners that is cut.
pub(super) const PROBED: [Listener; 3] = [
    Listener::Replication,
    Listener::Controller,
    Listener::Client,
];

/// The links and ports that a partition cuts.
pub(super) struct Plan {
    /// (from, to): `to` drops the packets of `from`.
    pub links: Vec<(NodeId, NodeId)>,
    pub spares: Vec<Listener>,
    /// If not empty, only these listeners are cut.
    pub only: Vec<Listener>,
}

impl Plan {
    /// `shape` is the partition's shape with the ids of this cluster's brokers. The error says why
    /// the partition cannot be made in this cluster.
    pub fn new(
        context: &Context,
        partition: &Partition,
        shape: &Shape,
        target: Option<NodeId>,
    ) -> Result<Self, &'static str> {
        let (brokers, services) = (context.cluster.nodes(), context.service_nodes());
        let mut plan = Self {
            links: shape.cut_links(&brokers, target),
            spares: partition.spares.clone(),
            only: partition.only.clone(),
        };
        let shares = |listener, others: &[Listener]| {
            let mut brokers = brokers.iter();
            brokers.any(|node| context.shares_port(*node, listener, others))
        };
        let cuts_controller = plan.is_cut(Listener::Controller);
        let has_one_port = shares(Listener::Controller, &[Listener::Replication]);
        if has_one_port && !plan.only.is_empty() {
            match (plan.is_cut(Listener::Replication), cuts_controller) {
                (true, false) | (false, true) if services.is_empty() => {
                    return Err("replication and the controller share one port");
                }
                // The services are all that can be cut without cutting replication.
                (false, true) => plan.links.clear(),
                _ => {}
            }
        }
        if plan.links.is_empty() && cuts_controller && !services.is_empty() {
            (plan.spares, plan.only) = (Vec::new(), Vec::new());
        }
        // Sparing a listener must not spare the port that the partition is meant to cut.
        if let Some(probed) = plan.probed() {
            plan.spares.retain(|spared| !shares(*spared, &[probed]));
        }
        // A firewall's commands are written for links between brokers.
        let is_possible = context.cluster.firewall().is_none()
            || target.is_some_and(|node| context.is_service(node));
        if cuts_controller && is_possible {
            plan.add_services(context, shape, target);
        }
        Ok(plan)
    }

    fn add_services(&mut self, context: &Context, shape: &Shape, target: Option<NodeId>) {
        // A ring and a bridge order the brokers only.
        if matches!(shape, Shape::Ring { .. } | Shape::Bridge { .. }) {
            return;
        }
        let mut all = context.cluster.nodes();
        let spared = context.ports(&all, &self.spares).unwrap_or_default();
        let services = context.cluster.services().into_iter();
        // The port filters apply to these links too.
        let passes_filters = |port: Option<u16>| match port {
            Some(port) => !spared.contains(&port),
            None => self.only.is_empty(),
        };
        all.extend(
            services
                .filter(|it| passes_filters(it.port))
                .map(|it| it.node),
        );
        let links = shape.cut_links(&all, target).into_iter();
        self.links
            .extend(links.filter(|link| !is_between_brokers(context, *link)));
    }

    pub fn is_cut(&self, listener: Listener) -> bool {
        let hit = self.only.is_empty() || self.only.contains(&listener);
        hit && !self.spares.contains(&listener)
    }

    pub fn probed(&self) -> Option<Listener> {
        PROBED.into_iter().find(|listener| self.is_cut(*listener))
    }
}

pub(super) fn is_between_brokers(context: &Context, (from, to): (NodeId, NodeId)) -> bool {
    !context.is_service(from) && !context.is_service(to)
}
