//! Cuts links with the agents' packet filters, which drop packets at the receiver.
//!
//! The fault is active when connections over each cut link time out from both ends, the rules have
//! counted dropped packets, and spared listeners are still reachable. It is healed when no rule is
//! left and every link responds again.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use async_trait::async_trait;
use futures_util::future::{join_all, try_join_all};
use serde_json::{Value, json};

use super::plan::{PROBED, Plan, is_between_brokers};
use crate::agent::{self, AgentCommand, RuleStatus};
use crate::effect::{Context, Effect, Failure, Measured, PROBE_TIMEOUT, path_is_cut, path_is_open};
use crate::node::{Listener, NodeId};

/// The number of times to probe the links until every rule has dropped a packet.
const TRIES: usize = 3;

pub(super) struct Cut {
    tag: String,
    plan: Plan,
    /// Nodes that also drop the clients' packets.
    clients_of: Vec<NodeId>,
}

/// A probe's source node, destination node and destination listener.
type Pair = (NodeId, NodeId, Listener);

impl Cut {
    pub fn new(tag: &str, plan: Plan, clients_of: Vec<NodeId>) -> Self {
        Self {
            tag: tag.to_owned(),
            plan,
            clients_of,
        }
    }

    /// Returns one command for each node that drops packets.
    fn commands(&self, context: &Context) -> Result<Vec<(NodeId, AgentCommand)>, Failure> {
        let mut commands = Vec::new();
        for node in self.nodes() {
            let links = self.plan.links.iter().filter(|(_, to)| *to == node);
            let mut ends: Vec<NodeId> = links.map(|(from, _)| *from).collect();
            let from = ends.iter().map(|sender| context.cluster.address(*sender));
            let mut from: Vec<Ipv4Addr> = from.collect::<Result<_, _>>()?;
            if self.clients_of.contains(&node) {
                from.extend(context.cluster.client_addresses());
            }
            // A connection has the listener's port at either end, and nodes may differ in it.
            ends.push(node);
            let only = context.ports(&ends, &self.plan.only)?;
            ends.retain(|end| !context.is_service(*end));
            let cut = agent::Cut {
                tag: self.tag.clone(),
                from,
                spare: context.ports(&ends, &self.plan.spares)?,
                only,
            };
            commands.push((node, AgentCommand::Cut(cut)));
        }
        Ok(commands)
    }

    /// Both ends of each cut link, for one listener.
    fn pairs(&self, listener: Listener) -> Vec<Pair> {
        let ends = |(from, to): &(NodeId, NodeId)| [(*from, *to, listener), (*to, *from, listener)];
        let mut pairs: Vec<Pair> = self.plan.links.iter().flat_map(ends).collect();
        pairs.sort_unstable();
        pairs.dedup();
        pairs
    }

    /// The pairs on which a listener that is not cut must still be reachable.
    fn spared_pairs(&self, context: &Context, listener: Listener) -> Vec<Pair> {
        let mut pairs = self.pairs(listener);
        pairs.retain(|&(from, to, _)| {
            is_between_brokers(context, (from, to))
                && !context.shares_port(to, listener, &self.plan.only)
        });
        pairs
    }

    /// Probes all pairs concurrently. Fails unless `wanted` accepts every result.
    async fn probe_pairs(
        &self,
        context: &Context,
        pairs: Vec<Pair>,
        wanted: fn(&agent::ProbeResult) -> bool,
    ) -> Result<Vec<Value>, Failure> {
        let mut by_prober: BTreeMap<NodeId, Vec<(NodeId, Listener)>> = BTreeMap::new();
        for (from, to, listener) in pairs {
            by_prober.entry(from).or_default().push((to, listener));
        }
        let probes = by_prober
            .iter()
            .map(|(from, to)| context.probe(*from, to, PROBE_TIMEOUT, None));
        let results = try_join_all(probes).await?;
        let mut details = Vec::new();
        for ((from, to), results) in by_prober.iter().zip(results) {
            for ((node, listener), result) in to.iter().zip(results) {
                let seen = seen(&result);
                if !wanted(&result) {
                    return Err(Failure::Measured(format!(
                        "a connection from {from:#} to the {listener} port of {node:#}: {seen}"
                    )));
                }
                let port = if context.is_service(*node) {
                    json!(result.to.port())
                } else {
                    json!(listener)
                };
                let (from, to) = (context.label(*from), context.label(*node));
                details.push(json!({"from": from, "to": to, "port": port, "seen": seen}));
            }
        }
        Ok(details)
    }

    /// Reads this fault's current rules from each affected node.
    async fn rules(&self, context: &Context) -> Result<Vec<(NodeId, Vec<RuleStatus>)>, Failure> {
        let nodes = self.nodes();
        let asked = nodes
            .iter()
            .map(|node| context.agent(*node, AgentCommand::Status));
        let responses = try_join_all(asked).await?;
        let own = |mut response: agent::AgentReply| {
            response.rules.retain(|rule| rule.tag == self.tag);
            response.rules
        };
        Ok(nodes
            .into_iter()
            .zip(responses.into_iter().map(own))
            .collect())
    }

    async fn reached_by_clients(&self, context: &Context) -> Result<Option<NodeId>, Failure> {
        let mut first = None;
        for node in (self.clients_of.iter()).filter(|node| !context.is_service(**node)) {
            let reached = context.reach(*node).await?;
            first = first.or(reached.map(|_| *node));
        }
        Ok(first)
    }

    /// Verifies that nothing gets through and that each rule has dropped packets, and returns their
    /// number. It retries, because on a loaded machine a probe may time out before its first packet
    /// is sent.
    async fn cut(
        &self,
        context: &Context,
        listener: Listener,
    ) -> Result<(Vec<Value>, u64), Failure> {
        let mut tried = 0;
        loop {
            tried += 1;
            let cut = self
                .probe_pairs(context, self.pairs(listener), path_is_cut)
                .await?;
            match self.dropped(context).await {
                Err(_) if tried < TRIES => {}
                dropped => return dropped.map(|dropped| (cut, dropped)),
            }
        }
    }

    /// Returns the number of dropped packets. Fails if a rule has dropped none.
    async fn dropped(&self, context: &Context) -> Result<u64, Failure> {
        let mut dropped = 0;
        for (node, rules) in self.rules(context).await? {
            // One of a port's two rules matches nothing if the other end drops the packets first.
            let some = rules.iter().any(|rule| rule.packets > 0);
            let excused = self.clients_of.contains(&node) || (some && !self.plan.only.is_empty());
            for rule in rules {
                if rule.packets == 0 && !excused {
                    let why = format!("{node:#}: the rule `{}` has dropped nothing", rule.what);
                    return Err(Failure::Measured(why));
                }
                dropped += rule.packets;
            }
        }
        Ok(dropped)
    }

    /// The nodes on which the cut is installed.
    fn nodes(&self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.plan.links.iter().map(|(_, to)| *to).collect();
        nodes.extend(&self.clients_of);
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }
}

fn seen(result: &agent::ProbeResult) -> String {
    match (result.connect_us, &result.error) {
        (Some(us), _) => format!("connected in {us} us"),
        (None, Some(error)) => error.clone(),
        (None, None) => "nothing".to_owned(),
    }
}

#[async_trait]
impl Effect for Cut {
    fn changed_nodes(&self, _: &[NodeId]) -> Vec<NodeId> {
        self.nodes()
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let commands = self.commands(context)?;
        let commands = commands
            .into_iter()
            .map(|(node, command)| context.agent(node, command));
        try_join_all(commands).await.map(|_| ())
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let listener = self
            .plan
            .probed()
            .ok_or_else(|| Failure::Measured("every listener is spared".to_owned()))?;
        let (cut, dropped) = self.cut(context, listener).await?;
        let mut spared = Vec::new();
        for listener in PROBED.into_iter().filter(|l| !self.plan.is_cut(*l)) {
            let pairs = self.spared_pairs(context, listener);
            spared.extend(self.probe_pairs(context, pairs, path_is_open).await?);
        }
        if let Some(node) = self.reached_by_clients(context).await? {
            let why = format!("clients still reach {node:#}");
            return Err(Failure::Measured(why));
        }
        Ok(json!({"cut": cut, "spared": spared, "dropped-packets": dropped}))
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        let heal = |node| context.remove_rules(node, &self.tag);
        // A failure on one node must not prevent healing the others.
        let healed = join_all(self.nodes().into_iter().map(heal)).await;
        healed.into_iter().collect()
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        for (node, rules) in self.rules(context).await? {
            if let Some(rule) = rules.first() {
                let why = format!("{node:#} still has the rule `{}`", rule.what);
                return Err(Failure::Measured(why));
            }
        }
        let listener = self.plan.probed().unwrap_or(Listener::Client);
        let open = self
            .probe_pairs(context, self.pairs(listener), path_is_open)
            .await?;
        Ok(json!({"rules": 0, "open": open}))
    }
}
