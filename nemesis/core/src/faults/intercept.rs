//! The effect of faults of the requests that nodes send each other, in Kafka's protocol or in HTTP.
//! The agent of the receiving node passes its peers' connections through a proxy.
//!
//! A node whose listener cannot be intercepted, because it is down or does not speak the protocol
//! in plaintext, is left alone. The fault is skipped if that holds for all its nodes.
//!
//! The agent finds that out with ApiVersions, or with `HEAD /`. If a port speaks HTTP/1 and another
//! protocol, such as etcd's gRPC, the other passes unchanged after the reset. Peers are known by
//! their addresses, so requests from the receiver's own address are not affected.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Mutex;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::agent::AgentCommand;
use crate::agent::intercept::{HIT, Intercept, NOT_HTTP, RESET, SEEN};
use crate::cluster::ClusterError;
use crate::effect::{Context, Effect, Failure, Measured, lock};
use crate::fault_effect::FaultEffect;
use crate::node::{Listener, NodeId};
use crate::service::Service;
use crate::wire::WireStatus;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct InterceptEffect {
    tag: String,
    nodes: Vec<NodeId>,
    /// Where a node may receive the requests, in the order to try.
    listeners: Vec<Listener>,
    /// Their name in messages.
    request: String,
    /// In JSON.
    fault: String,
    /// The only sender whose connections need the proxy, if there is one.
    sender: Option<Ipv4Addr>,
    /// A hold concerns only the nodes that have held something.
    is_hold: bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The nodes that were left alone, and why.
    refused: BTreeMap<NodeId, String>,
    /// The last counters of each node. They outlive an agent that ends with its broker.
    counts: BTreeMap<NodeId, (u64, u64)>,
    /// A connection that had bypassed the proxy was reset.
    has_reset: bool,
}

impl InterceptEffect {
    pub fn new(
        tag: &str,
        (nodes, listeners): (Vec<NodeId>, Vec<Listener>),
        request: String,
        fault: &Value,
    ) -> Self {
        Self {
            tag: tag.to_owned(),
            nodes,
            listeners,
            request,
            fault: fault.to_string(),
            sender: None,
            is_hold: false,
            state: Mutex::default(),
        }
    }

    /// Makes it the effect of a hold, of the requests of one sender or of any.
    pub fn holding(self, sender: Option<Ipv4Addr>) -> Self {
        Self {
            sender,
            is_hold: true,
            ..self
        }
    }

    fn intercepted(&self) -> Vec<NodeId> {
        let (mut nodes, state) = (self.nodes.clone(), lock(&self.state));
        nodes.retain(|node| !state.refused.contains_key(node));
        nodes
    }

    fn addresses(&self, context: &Context, node: NodeId) -> Result<Vec<SocketAddrV4>, Failure> {
        let endpoints = self.listeners.iter().map(|it| context.endpoint(node, *it));
        let mut listeners = endpoints.collect::<Result<Vec<_>, _>>()?;
        listeners.dedup();
        listeners.retain(|listener| listener.port() != 0);
        Ok(listeners)
    }

    async fn intercept(&self, context: &Context, node: NodeId) -> Result<(), Failure> {
        let mut why = "it has no such listener".to_owned();
        for at in self.addresses(context, node)? {
            let mut peers = context.other_addresses(node)?;
            // The proxy's own connections come from the node's address.
            peers.retain(|peer| peer != at.ip());
            if self.sender.as_ref() == Some(at.ip()) {
                "it is itself the sender".clone_into(&mut why);
                break;
            }
            peers.retain(|peer| self.sender.is_none_or(|sender| sender == *peer));
            if peers.is_empty() {
                "no other node has an address of its own".clone_into(&mut why);
                break;
            }
            let command = Intercept::new(self.tag.clone(), at, peers, self.fault.clone());
            match context.agent(node, AgentCommand::Intercept(command)).await {
                Err(Failure::Cluster(ClusterError::Refused { why: error, .. })) => why = error,
                done => return done.map(drop),
            }
        }
        lock(&self.state).refused.insert(node, why);
        Ok(())
    }

    /// Sums the counters of all nodes.
    async fn counts(&self, context: &Context) -> WireStatus {
        let update = |node| async move {
            let Ok(response) = context.agent(node, AgentCommand::Status).await else {
                return;
            };
            let mut rules = response.rules.iter().filter(|rule| rule.tag == self.tag);
            let has_reset = rules.any(|rule| rule.what.starts_with(RESET) && rule.packets > 0);
            lock(&self.state).has_reset |= has_reset;
            let counter = |what: &str| {
                let mut own = response.rules.iter().filter(|rule| rule.tag == self.tag);
                own.find(|rule| rule.what == what).map(|rule| rule.packets)
            };
            if let Some(counts) = counter(SEEN).zip(counter(HIT)) {
                lock(&self.state).counts.insert(node, counts);
            }
        };
        join_all(self.intercepted().into_iter().map(update)).await;
        self.last_counts()
    }

    fn last_counts(&self) -> WireStatus {
        let mut sum = WireStatus::default();
        for (seen, hit) in lock(&self.state).counts.values() {
            sum.seen += seen;
            sum.hit += hit;
        }
        sum
    }
}

#[async_trait]
impl Effect for InterceptEffect {
    fn has_spared(&self, node: NodeId) -> bool {
        let state = lock(&self.state);
        // Such as etcd, whose port speaks HTTP, but whose clients do not.
        let is_idle = state.counts.get(&node).is_some_and(|(seen, _)| *seen == 0);
        let has_hit = state.counts.get(&node).is_some_and(|(_, hit)| *hit > 0);
        state.refused.contains_key(&node)
            || is_idle && node.0 >= Service::FIRST_NODE
            || self.is_hold && !has_hit
    }

    fn is_unsupported(&self) -> bool {
        let refused = &lock(&self.state).refused;
        let have_all_refused = !refused.is_empty() && refused.len() == self.nodes.len();
        have_all_refused && refused.values().all(|error| error.contains(NOT_HTTP))
    }

    fn side_effect(&self) -> Option<FaultEffect> {
        lock(&self.state).has_reset.then_some(FaultEffect::Network)
    }

    fn why_missed(&self) -> Option<String> {
        let has_missed = self.last_counts().hit == 0;
        has_missed.then(|| format!("no {} request was affected", self.request))
    }

    fn waits_for_traffic(&self) -> bool {
        true
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let each = self.nodes.iter().map(|node| self.intercept(context, *node));
        join_all(each)
            .await
            .into_iter()
            .collect::<Result<(), _>>()?;
        let state = lock(&self.state);
        if state.refused.is_empty() || state.refused.len() < self.nodes.len() {
            return Ok(());
        }
        let mut refused = Vec::from_iter(&state.refused);
        refused.dedup_by_key(|it| it.1);
        let reasons = refused.iter().map(|(node, why)| {
            format!(
                "{} requests to {node:#} cannot be intercepted: {why}",
                self.request
            )
        });
        Err(Failure::NoTarget(Vec::from_iter(reasons).join("; ")))
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let counts = self.counts(context).await;
        // A hold counts only the requests that meet its conditions.
        if self.is_hold && counts.seen == 0 {
            let why = format!("no {} request or response met its conditions", self.request);
            return Err(Failure::NoTarget(why));
        }
        affected(&counts, &self.request)
    }

    async fn until_held(&self, context: &Context) {
        while self.counts(context).await.hit == 0 {
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        self.counts(context).await;
        let nodes = self.intercepted().into_iter();
        // A failure on one node must not prevent healing the others.
        let healed = join_all(nodes.map(|node| context.remove_rules(node, &self.tag))).await;
        healed.into_iter().collect()
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        for node in self.intercepted() {
            let response = context.agent(node, AgentCommand::Status).await?;
            if response.rules.iter().any(|rule| rule.tag == self.tag) {
                return Err(Failure::Measured(format!(
                    "{node:#} still intercepts requests"
                )));
            }
        }
        Ok(json!({"holds": false, "all-in-all": to_json(&self.last_counts())}))
    }
}

/// Formats the counters for the history.
pub(super) fn to_json(counts: &WireStatus) -> Value {
    let mut details = json!({"seen": counts.seen, "hit": counts.hit});
    if let Some(client) = counts.client {
        details["client"] = json!(client.to_string());
    }
    details
}

/// The counters, or the reason to skip a fault that has affected no request.
pub(super) fn affected(counts: &WireStatus, request: impl Display) -> Measured {
    let why = match (counts.seen, counts.hit) {
        (0, _) => format!("no {request} request arrived"),
        (seen, 0) => format!("none of {seen} {request} requests was affected"),
        _ => return Ok(to_json(counts)),
    };
    Err(Failure::NoTarget(why))
}
