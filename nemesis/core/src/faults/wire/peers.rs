//! Faults of the requests that brokers send each other. The agent of the receiving node passes its
//! peers' connections through the Kafka proxy.
//!
//! A node whose listener cannot be intercepted, because it is down or does not speak Kafka's
//! protocol in plaintext, is left alone. The fault is skipped if that holds for all its nodes.

use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use std::sync::{Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use futures_util::future::join_all;
use serde_json::json;

use super::to_json;
use crate::agent::AgentCommand;
use crate::agent::intercept::{HIT, Intercept, SEEN};
use crate::cluster::ClusterError;
use crate::effect::{Context, Effect, Failure, Measured};
use crate::node::{Listener, NodeId};
use crate::wire::{Request, WireFault, WireStatus};

/// The nodes that may receive a request: the brokers, or the controllers if they are a service.
pub(super) async fn receivers(context: &Context, request: Request) -> Vec<NodeId> {
    let services = context.cluster.services();
    if request.listener() == Listener::Controller && !services.is_empty() {
        let leader = context.roles.controller().await;
        if let Some(leader) = services.iter().find(|it| Some(it.node) == leader) {
            let controllers = services.iter().filter(|it| it.name == leader.name);
            return controllers.map(|it| it.node).collect();
        }
    }
    context.cluster.nodes()
}

pub(super) struct PeerEffect {
    tag: String,
    nodes: Vec<NodeId>,
    request: Request,
    fault: WireFault,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The nodes that were left alone, and why.
    refused: BTreeMap<NodeId, String>,
    /// The last counters of each node. They outlive an agent that ends with its broker.
    counts: BTreeMap<NodeId, (u64, u64)>,
}

impl PeerEffect {
    pub fn new(tag: &str, nodes: Vec<NodeId>, request: Request, fault: WireFault) -> Self {
        Self {
            tag: tag.to_owned(),
            nodes,
            request,
            fault,
            state: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn intercepted(&self) -> Vec<NodeId> {
        let (mut nodes, state) = (self.nodes.clone(), self.state());
        nodes.retain(|node| !state.refused.contains_key(node));
        nodes
    }

    /// The addresses at which a node may receive the request, in the order to try.
    fn listeners(&self, context: &Context, node: NodeId) -> Result<Vec<SocketAddrV4>, Failure> {
        let mut listeners = vec![context.endpoint(node, self.request.listener())?];
        // With ZooKeeper, the controller is a broker and has no port of its own.
        if matches!(
            self.request,
            Request::AlterPartition | Request::AllocateProducerIds
        ) {
            listeners.push(context.endpoint(node, Listener::Replication)?);
        }
        listeners.dedup();
        listeners.retain(|listener| listener.port() != 0);
        Ok(listeners)
    }

    async fn intercept(&self, context: &Context, node: NodeId) -> Result<(), Failure> {
        let mut why = "it has no such listener".to_owned();
        for at in self.listeners(context, node)? {
            let mut peers = context.other_addresses(node)?;
            // The proxy's own connections come from the node's address.
            peers.retain(|peer| peer != at.ip());
            if peers.is_empty() {
                "no other node has an address of its own".clone_into(&mut why);
                break;
            }
            let command =
                Intercept::new(self.tag.clone(), at, peers, json!(self.fault).to_string());
            match context.agent(node, AgentCommand::Intercept(command)).await {
                Err(Failure::Cluster(ClusterError::Refused { why: error, .. })) => why = error,
                done => return done.map(drop),
            }
        }
        self.state().refused.insert(node, why);
        Ok(())
    }

    /// Sums the counters of all nodes.
    async fn counts(&self, context: &Context) -> WireStatus {
        let update = |node| async move {
            let Ok(response) = context.agent(node, AgentCommand::Status).await else {
                return;
            };
            let counter = |what: &str| {
                let mut own = response.rules.iter().filter(|rule| rule.tag == self.tag);
                own.find(|rule| rule.what == what).map(|rule| rule.packets)
            };
            if let Some(counts) = counter(SEEN).zip(counter(HIT)) {
                self.state().counts.insert(node, counts);
            }
        };
        join_all(self.intercepted().into_iter().map(update)).await;
        self.last_counts()
    }

    fn last_counts(&self) -> WireStatus {
        let mut sum = WireStatus::default();
        for (seen, hit) in self.state().counts.values() {
            sum.seen += seen;
            sum.hit += hit;
        }
        sum
    }
}

#[async_trait]
impl Effect for PeerEffect {
    fn waits_for_traffic(&self) -> bool {
        true
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let each = self.nodes.iter().map(|node| self.intercept(context, *node));
        join_all(each)
            .await
            .into_iter()
            .collect::<Result<(), _>>()?;
        let state = self.state();
        match state.refused.first_key_value() {
            Some((node, why)) if state.refused.len() == self.nodes.len() => {
                Err(Failure::NoTarget(format!(
                    "{} requests to {node:#} cannot be intercepted: {why}",
                    self.request
                )))
            }
            _ => Ok(()),
        }
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        super::affected(&self.counts(context).await, self.request)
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
