//! Resets the connections to a node's listeners, or leaves them half-open.
//!
//! A reset is active when the process runs but connections from another node are refused. Half-open
//! is active when the rules have dropped packets of connections that were established before the
//! fault, while new connections succeed.

use std::time::Duration;

use async_trait::async_trait;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Definition, InAll, Runtimes};
use super::{Action, HalfOpen, Reset};
use crate::agent::{AgentCommand, PortsOf};
use crate::cluster::NodeState;
use crate::effect::process::state;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, PROBE_TIMEOUT, no_rule_left};
use crate::node::{Listener, NodeId, join};
use crate::shape::Target;

pub(super) const RESET: Definition = Definition {
    name: "reset",
    about: "resets a node's connections (RST), and refuses new ones",
    in_all: InAll::Yes,
    runtimes: Runtimes::isolated("exact: nftables responds to each packet with a TCP reset")
        .local(
            "fair: the TCP proxy resets established connections, and new ones after accepting them",
        )
        .external(Runtimes::AGENT),
    draw: |draw| Action::Reset {
        target: draw.target(),
        listeners: DATA_LISTENERS.to_vec(),
    },
    ..Definition::NETWORK
};

pub(super) const HALF_OPEN: Definition = Definition {
    name: "half-open",
    about: "established connections silently stop delivering data; new ones work",
    runtimes: Runtimes::isolated(
        "exact: packets of established connections are dropped; new connections pass",
    )
    .local(
        "fair: the TCP proxy holds the data of established connections, but TCP still acknowledges \
         it",
    )
    .external(Runtimes::AGENT),
    draw: |draw| Action::HalfOpen {
        target: draw.target(),
        listeners: DATA_LISTENERS.to_vec(),
    },
    ..RESET
};

/// The listeners that carry records.
const DATA_LISTENERS: [Listener; 2] = [Listener::Client, Listener::Replication];
/// A connection in use carries a packet within this time.
const TRAFFIC_TIMEOUT: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// After this long without a packet, the blocked connections may already have been abandoned, so
/// the current ones are blocked instead.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

fn or_default(listeners: &[Listener]) -> &[Listener] {
    match listeners {
        [] => &DATA_LISTENERS,
        named => named,
    }
}

fn describe(target: &Target, listeners: &[Listener]) -> String {
    match target {
        Target::Service { .. } => format!("the port of {target}"),
        _ => format!("the {} port of {target}", join(or_default(listeners), ", ")),
    }
}

/// The listeners of one node.
struct Ports {
    tag: String,
    node: NodeId,
    listeners: Vec<Listener>,
    /// Whether the clients' connections are affected, and whether those of other nodes are. Where
    /// the client port also serves other listeners, only the peer's address tells them apart.
    of_clients: bool,
    of_nodes: bool,
}

impl Ports {
    fn new(resolution: &mut Resolution<'_>, listeners: &[Listener]) -> Self {
        let (context, node) = (resolution.context, resolution.node());
        let mut ports = Self {
            tag: resolution.tag.to_owned(),
            node,
            listeners: vec![Listener::Client],
            of_clients: true,
            of_nodes: true,
        };
        if !context.is_service(node) {
            let listeners = or_default(listeners);
            resolution.record("only", listeners);
            let internal = [Listener::Replication, Listener::Controller];
            ports.of_clients = listeners.contains(&Listener::Client)
                || !context.shares_port(node, Listener::Client, listeners);
            ports.of_nodes = listeners != [Listener::Client]
                || !context.shares_port(node, Listener::Client, &internal);
            ports.listeners = listeners.to_vec();
        }
        ports
    }

    fn command(&self, context: &Context) -> Result<PortsOf, Failure> {
        let node = self.node;
        if context.service(node).is_some_and(|it| it.port.is_none()) {
            return Err(Failure::NoTarget(format!("no port of {node:#} is known")));
        }
        let peers = match (self.of_clients, self.of_nodes) {
            (true, true) => context.peers_of(node)?,
            (true, false) => context.cluster.client_addresses(),
            (false, _) => context.other_addresses(node)?,
        };
        Ok(PortsOf {
            tag: self.tag.clone(),
            ports: context.ports(&[node], &self.listeners)?,
            peers,
        })
    }

    /// Connects to each listener as an affected peer. Returns each connect time or error.
    async fn connects(&self, context: &Context) -> Result<Vec<Result<u64, String>>, Failure> {
        let Some(peer) = context.neighbor(self.node).filter(|_| self.of_nodes) else {
            let took = context.reach(self.node).await?;
            let took = took.map(|took| took.as_micros() as u64);
            return Ok(vec![took.ok_or_else(|| "refused".to_owned())]);
        };
        let to: Vec<_> = self.listeners.iter().map(|l| (self.node, *l)).collect();
        let probes = context.probe(peer, &to, PROBE_TIMEOUT, None).await?;
        let results = |probe: crate::agent::ProbeResult| {
            let why = probe.error.unwrap_or_else(|| "no response".to_owned());
            probe.connect_us.ok_or(why)
        };
        Ok(probes.into_iter().map(results).collect())
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        no_rule_left(context, self.node, &self.tag).await?;
        if context
            .service(self.node)
            .is_some_and(|it| it.port.is_none())
        {
            return Ok(json!({"rules": 0}));
        }
        Ok(json!({"rules": 0, "connect-us": self.open(context).await?}))
    }

    async fn open(&self, context: &Context) -> Measured {
        let times: Result<Vec<u64>, String> = self.connects(context).await?.into_iter().collect();
        let times = times.map_err(|why| {
            let node = self.node;
            Failure::Measured(format!("a new connection to {node:#}: {why}"))
        })?;
        Ok(json!(times))
    }
}

#[async_trait]
impl Behavior for Reset {
    fn describe(&self) -> String {
        describe(&self.target, &self.listeners)
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let ports = Ports::new(resolution, &self.listeners);
        Some(Box::new(ResetEffect(ports)))
    }
}

struct ResetEffect(Ports);

#[async_trait]
impl Effect for ResetEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let command = AgentCommand::Reset(self.0.command(context)?);
        context.agent(self.0.node, command).await.map(|_| ())
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let state = state(context, self.0.node).await?;
        let results = self.0.connects(context).await?;
        // nftables resets before a connection is established, and the local runtime's proxy after
        // it.
        let refused = |results: &Result<u64, String>| {
            results
                .as_ref()
                .is_err_and(|why| why == "refused" || why == "reset")
        };
        if state != NodeState::Running || !results.iter().all(refused) {
            return Err(Failure::Measured(format!(
                "{:#} is {state:?}, and connection attempts gave {results:?}",
                self.0.node
            )));
        }
        let packets = context.packets(self.0.node, &self.0.tag).await?;
        Ok(json!({"process": "running", "connect": "refused", "reset-packets": packets}))
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        context.remove_rules(self.0.node, &self.0.tag).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        self.0.verify_healed(context).await
    }
}

#[async_trait]
impl Behavior for HalfOpen {
    fn describe(&self) -> String {
        describe(&self.target, &self.listeners)
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let ports = Ports::new(resolution, &self.listeners);
        Some(Box::new(HalfOpenEffect(ports)))
    }
}

struct HalfOpenEffect(Ports);

#[async_trait]
impl Effect for HalfOpenEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let command = AgentCommand::Strand(self.0.command(context)?);
        let began = Instant::now();
        // A peer that was just cut off or reset needs a moment to reconnect.
        while context
            .agent(self.0.node, command.clone())
            .await?
            .rules
            .is_empty()
        {
            if began.elapsed() > context.effect_timeout(TRAFFIC_TIMEOUT) {
                let node = self.0.node;
                return Err(Failure::NoTarget(format!(
                    "{node:#} has no connection there"
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let began = Instant::now();
        let mut blocked_at = began;
        let mut packets = 0;
        while packets == 0 {
            if began.elapsed() > context.effect_timeout(TRAFFIC_TIMEOUT) {
                let why = "no packet arrived on the established connections".to_owned();
                // The reference broker's connections are never idle.
                return Err(if context.is_reference(self.0.node) {
                    Failure::Measured(why)
                } else {
                    Failure::NoTarget(why)
                });
            }
            if blocked_at.elapsed() > IDLE_TIMEOUT {
                self.heal(context).await?;
                self.apply(context).await?;
                blocked_at = Instant::now();
            }
            packets = context.packets(self.0.node, &self.0.tag).await?;
            sleep(POLL_INTERVAL).await;
        }
        let response = context.agent(self.0.node, AgentCommand::Status).await?;
        let own = response.rules.iter().filter(|rule| rule.tag == self.0.tag);
        let new = self.0.open(context).await?;
        Ok(json!({
            "connections": own.count(), "dropped-packets": packets, "new-connect-us": new,
        }))
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        context.remove_rules(self.0.node, &self.0.tag).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        self.0.verify_healed(context).await
    }
}
