//! Cut links: packets from some nodes (and clients) are dropped where they arrive.
//!
//! It bites when a connection over each cut link stays without an answer from both ends, the
//! rules have counted what they dropped, and connections to spared listeners still come about. It
//! is gone when no rule is left and every link answers again.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use async_trait::async_trait;
use futures_util::future::{join_all, try_join_all};
use serde_json::{Value, json};

use crate::agent::{self, AgentCommand, RuleStatus};
use crate::effect::{
    Context, Effect, Failure, Measured, SILENCE, path_is_cut, path_is_open, within,
};
use crate::node::{Listener, NodeId};

/// How often links are probed until every rule has dropped something.
const TRIES: usize = 3;

/// Listeners that a probe tries, the first that is not spared.
const PROBED: [Listener; 3] = [
    Listener::Replication,
    Listener::Controller,
    Listener::Client,
];

pub(super) struct Cut {
    tag: String,
    /// (from, to): `to` no longer hears `from`.
    links: Vec<(NodeId, NodeId)>,
    spares: Vec<Listener>,
    /// If not empty: all that is cut.
    only: Vec<Listener>,
    /// Nodes that no longer hear the clients either.
    clients_of: Vec<NodeId>,
}

/// A link as a probe sees it: from whom to which listener of whom.
type Pair = (NodeId, NodeId, Listener);

impl Cut {
    pub fn new(
        tag: &str,
        links: Vec<(NodeId, NodeId)>,
        (spares, only): (&[Listener], &[Listener]),
        clients_of: Vec<NodeId>,
    ) -> Self {
        Self {
            tag: tag.to_owned(),
            links,
            spares: spares.to_vec(),
            only: only.to_vec(),
            clients_of,
        }
    }

    /// One order for each node that turns deaf.
    fn orders(&self, context: &Context) -> Result<Vec<(NodeId, AgentCommand)>, Failure> {
        let mut deaf: BTreeMap<NodeId, Vec<Ipv4Addr>> = BTreeMap::new();
        for (from, to) in &self.links {
            let ip = context.cluster.address(*from)?;
            deaf.entry(*to).or_default().push(ip);
        }
        for node in &self.clients_of {
            let clients = context.cluster.client_addresses();
            deaf.entry(*node).or_default().extend(clients);
        }
        let ports = context.cluster.ports();
        let of = |listeners: &[Listener]| -> Vec<u16> {
            listeners.iter().map(|l| ports.of(*l)).collect()
        };
        let (spare, only) = (of(&self.spares), of(&self.only));
        let order = |(node, from)| {
            let cut = agent::Cut {
                tag: self.tag.clone(),
                from,
                spare: spare.clone(),
                only: only.clone(),
            };
            (node, AgentCommand::Cut(cut))
        };
        Ok(deaf.into_iter().map(order).collect())
    }

    /// Both ends of each cut link, for one listener.
    fn pairs(&self, listener: Listener) -> Vec<Pair> {
        let ends = |(from, to): &(NodeId, NodeId)| [(*from, *to, listener), (*to, *from, listener)];
        let mut pairs: Vec<Pair> = self.links.iter().flat_map(ends).collect();
        pairs.sort_unstable();
        pairs.dedup();
        pairs
    }

    fn probed(&self) -> Option<Listener> {
        PROBED.into_iter().find(|l| self.is_cut(*l))
    }

    fn is_cut(&self, listener: Listener) -> bool {
        let hit = self.only.is_empty() || self.only.contains(&listener);
        hit && !self.spares.contains(&listener)
    }

    /// Probes all pairs, all nodes at once; `wanted` judges each result.
    async fn judge(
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
            .map(|(from, to)| context.probe(*from, to, SILENCE, None));
        let results = try_join_all(probes).await?;
        let mut told = Vec::new();
        for ((from, to), results) in by_prober.iter().zip(results) {
            for ((node, listener), result) in to.iter().zip(results) {
                let seen = seen(&result);
                if !wanted(&result) {
                    return Err(Failure::Measured(format!(
                        "a connection from {from} to the {listener} port of {node}: {seen}"
                    )));
                }
                told.push(json!({"from": from, "to": node, "port": listener, "seen": seen}));
            }
        }
        Ok(told)
    }

    /// The rules of this cut as they stand, on each node that has any to have.
    async fn rules(&self, context: &Context) -> Result<Vec<(NodeId, Vec<RuleStatus>)>, Failure> {
        let nodes = self.nodes();
        let asked = nodes
            .iter()
            .map(|node| context.agent(*node, &AgentCommand::Status));
        let replies = try_join_all(asked).await?;
        let mine = |mut reply: agent::AgentReply| {
            reply.rules.retain(|rule| rule.tag == self.tag);
            reply.rules
        };
        Ok(nodes
            .into_iter()
            .zip(replies.into_iter().map(mine))
            .collect())
    }

    async fn clients_hear(&self, context: &Context) -> Result<Vec<(NodeId, bool)>, Failure> {
        let mut heard = Vec::new();
        for node in &self.clients_of {
            let reach = context.cluster.reach(*node, Listener::Client, SILENCE);
            let reached = within(*node, "reach", reach).await?;
            heard.push((*node, reached.is_some()));
        }
        Ok(heard)
    }

    /// Nothing gets through, and each rule has dropped something; with how many packets that were.
    /// A machine under load may not have sent a probe's first packet before the probe gave up, so
    /// the links are tried again.
    async fn cut(
        &self,
        context: &Context,
        listener: Listener,
    ) -> Result<(Vec<Value>, u64), Failure> {
        let mut tried = 0;
        loop {
            tried += 1;
            let cut = self
                .judge(context, self.pairs(listener), path_is_cut)
                .await?;
            match self.dropped(context).await {
                Err(_) if tried < TRIES => {}
                dropped => return dropped.map(|dropped| (cut, dropped)),
            }
        }
    }

    /// How many packets were dropped, by every rule some.
    async fn dropped(&self, context: &Context) -> Result<u64, Failure> {
        let mut dropped = 0;
        for (node, rules) in self.rules(context).await? {
            // Of a port's two rules one sees nothing where the other end drops first.
            let some = rules.iter().any(|rule| rule.packets > 0);
            let excused = self.clients_of.contains(&node) || (some && !self.only.is_empty());
            for rule in rules {
                if rule.packets == 0 && !excused {
                    let why = format!("{node}: the rule `{}` has dropped nothing", rule.what);
                    return Err(Failure::Measured(why));
                }
                dropped += rule.packets;
            }
        }
        Ok(dropped)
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
    fn nodes(&self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.links.iter().map(|(_, to)| *to).collect();
        nodes.extend(&self.clients_of);
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let orders = self.orders(context)?;
        let orders = orders
            .iter()
            .map(|(node, order)| context.agent(*node, order));
        try_join_all(orders).await.map(|_| ())
    }

    async fn bites(&self, context: &Context) -> Measured {
        let listener = self
            .probed()
            .ok_or_else(|| Failure::Measured("every listener is spared".to_owned()))?;
        let (cut, dropped) = self.cut(context, listener).await?;
        let mut spared = Vec::new();
        for listener in PROBED.into_iter().filter(|l| !self.is_cut(*l)) {
            let pairs = self.pairs(listener);
            spared.extend(self.judge(context, pairs, path_is_open).await?);
        }
        if let Some((node, _)) = self
            .clients_hear(context)
            .await?
            .iter()
            .find(|(_, heard)| *heard)
        {
            let why = format!("clients still reach {node}");
            return Err(Failure::Measured(why));
        }
        Ok(json!({"cut": cut, "spared": spared, "dropped-packets": dropped}))
    }

    async fn undo(&self, context: &Context) -> Result<(), Failure> {
        let tag = Some(self.tag.clone());
        let order = AgentCommand::Heal { tag };
        let nodes = self.nodes();
        // One node that cannot be healed must not keep the others ill.
        let healed = join_all(nodes.iter().map(|node| context.agent(*node, &order))).await;
        healed.into_iter().try_for_each(|done| done.map(|_| ()))
    }

    async fn gone(&self, context: &Context) -> Measured {
        for (node, rules) in self.rules(context).await? {
            if let Some(rule) = rules.first() {
                let why = format!("{node} still has the rule `{}`", rule.what);
                return Err(Failure::Measured(why));
            }
        }
        let listener = self.probed().unwrap_or(Listener::Client);
        let open = self
            .judge(context, self.pairs(listener), path_is_open)
            .await?;
        Ok(json!({"rules": 0, "open": open}))
    }
}
