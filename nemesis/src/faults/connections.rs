//! Connections to a node's ports: reset, or stranded half-open.
//!
//! A reset bites when the process runs and connecting from another node is refused. A half-open
//! connection is one that stood when the fault began: its packets no longer arrive, which the
//! rules count, while new connections come about.

use std::time::Duration;

use async_trait::async_trait;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Category, Definition, InAll, Nesting, Runtimes};
use super::{Action, FaultKind, HalfOpen, Reset};
use crate::agent::{AgentCommand, PortsOf};
use crate::cluster::NodeState;
use crate::effect::process::state;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, SILENCE, no_rule_left};
use crate::node::{Listener, NodeId, join};
use crate::shape::Target;

pub(super) const RESET: Definition = Definition {
    name: "reset",
    about: "connections to a node are reset (RST), and new ones refused",
    category: Category::Network,
    needs: &[],
    nesting: Nesting::Outer,
    in_all: InAll::Yes,
    runtimes: Runtimes::isolated("exact: nftables answers each packet with a TCP reset").local(
        "fair: our link resets connections that stand, and new ones after they were accepted",
    ),
    commands: &[],
    draw: |draw| Action::Reset {
        target: draw.target(),
        listeners: DATA_LISTENERS.to_vec(),
    },
};

pub(super) const HALF_OPEN: Definition = Definition {
    name: "half-open",
    about: "connections that stand go silent, and nobody is told; new ones work",
    runtimes: Runtimes::isolated(
        "exact: packets of connections that stood are dropped; new ones pass",
    )
    .local(
        "fair: our link holds what arrives over connections that stood; their senders are \
         acknowledged",
    ),
    draw: |draw| Action::HalfOpen {
        target: draw.target(),
        listeners: DATA_LISTENERS.to_vec(),
    },
    ..RESET
};

/// The listeners that carry records.
const DATA_LISTENERS: [Listener; 2] = [Listener::Client, Listener::Replication];
/// A connection in use has a packet within this time.
const TRAFFIC_LIMIT: Duration = Duration::from_secs(4);
const TRAFFIC_PAUSE: Duration = Duration::from_millis(50);

/// Silence after which the connections that were stranded may have been given up before, and those
/// that stand now are stranded instead.
const GIVEN_UP: Duration = Duration::from_secs(1);

fn describe(target: &Target, listeners: &[Listener]) -> String {
    format!("the port of {} of {target}", join(listeners, ", "))
}

/// Which ports of whom.
struct Ports {
    tag: String,
    node: NodeId,
    listeners: Vec<Listener>,
}

impl Ports {
    fn new(resolution: &mut Resolution<'_>, listeners: &[Listener]) -> Self {
        resolution.record("only", listeners);
        Self {
            tag: resolution.tag.to_owned(),
            node: resolution.node(),
            listeners: listeners.to_vec(),
        }
    }

    fn order(&self, context: &Context) -> Result<PortsOf, Failure> {
        let ports = context.cluster.ports();
        Ok(PortsOf {
            tag: self.tag.clone(),
            ports: self.listeners.iter().map(|l| ports.of(*l)).collect(),
            peers: context.everybody_but(self.node)?,
        })
    }

    /// How connecting to each listener from another node goes: in how long, or why not.
    async fn connects(&self, context: &Context) -> Result<Vec<Result<u64, String>>, Failure> {
        let nodes = context.cluster.nodes();
        let peer = nodes.into_iter().find(|node| *node != self.node);
        let peer = peer.ok_or_else(|| Failure::Measured("there is no other node".to_owned()))?;
        let to: Vec<_> = self.listeners.iter().map(|l| (self.node, *l)).collect();
        let probes = context.probe(peer, &to, SILENCE, None).await?;
        let went = |probe: crate::agent::ProbeResult| {
            let why = probe.error.unwrap_or_else(|| "no answer".to_owned());
            probe.connect_us.ok_or(why)
        };
        Ok(probes.into_iter().map(went).collect())
    }

    async fn open(&self, context: &Context) -> Measured {
        let times: Result<Vec<u64>, String> = self.connects(context).await?.into_iter().collect();
        let times = times.map_err(|why| {
            let node = self.node;
            Failure::Measured(format!("a new connection to {node}: {why}"))
        })?;
        Ok(json!(times))
    }
}

#[async_trait]
impl Behavior for Reset {
    fn kind(&self) -> FaultKind {
        FaultKind::Reset
    }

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
    fn nodes(&self) -> Vec<NodeId> {
        vec![self.0.node]
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let order = AgentCommand::Reset(self.0.order(context)?);
        context.agent(self.0.node, &order).await.map(|_| ())
    }

    async fn bites(&self, context: &Context) -> Measured {
        let state = state(context, self.0.node).await?;
        let went = self.0.connects(context).await?;
        // A packet is answered with a reset before there is a connection, a stream after it.
        let refused = |went: &Result<u64, String>| {
            went.as_ref()
                .is_err_and(|why| why == "refused" || why == "reset")
        };
        if state != NodeState::Running || !went.iter().all(refused) {
            return Err(Failure::Measured(format!(
                "{} is {state:?}, and connecting went {went:?}",
                self.0.node
            )));
        }
        let packets = context.packets(self.0.node, &self.0.tag).await?;
        Ok(json!({"process": "running", "connect": "refused", "reset-packets": packets}))
    }

    async fn undo(&self, context: &Context) -> Result<(), Failure> {
        context.heal(self.0.node, &self.0.tag).await
    }

    async fn gone(&self, context: &Context) -> Measured {
        no_rule_left(context, self.0.node, &self.0.tag).await?;
        Ok(json!({"rules": 0, "connect-us": self.0.open(context).await?}))
    }
}

#[async_trait]
impl Behavior for HalfOpen {
    fn kind(&self) -> FaultKind {
        FaultKind::HalfOpen
    }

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
    fn nodes(&self) -> Vec<NodeId> {
        vec![self.0.node]
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let order = AgentCommand::Strand(self.0.order(context)?);
        let began = Instant::now();
        // Whoever was just cut off or reset needs a moment to come back.
        while context.agent(self.0.node, &order).await?.rules.is_empty() {
            if began.elapsed() > TRAFFIC_LIMIT {
                let node = self.0.node;
                return Err(Failure::Moot(format!("{node} has no connection there")));
            }
            sleep(TRAFFIC_PAUSE).await;
        }
        Ok(())
    }

    async fn bites(&self, context: &Context) -> Measured {
        let began = Instant::now();
        let mut stranded = began;
        let mut packets = 0;
        while packets == 0 {
            if began.elapsed() > TRAFFIC_LIMIT {
                let why = "nothing came over the connections that stood";
                return Err(Failure::Measured(why.to_owned()));
            }
            if stranded.elapsed() > GIVEN_UP {
                self.undo(context).await?;
                self.apply(context).await?;
                stranded = Instant::now();
            }
            packets = context.packets(self.0.node, &self.0.tag).await?;
            sleep(TRAFFIC_PAUSE).await;
        }
        let reply = context.agent(self.0.node, &AgentCommand::Status).await?;
        let mine = reply.rules.iter().filter(|rule| rule.tag == self.0.tag);
        let new = self.0.open(context).await?;
        Ok(json!({
            "connections": mine.count(), "dropped-packets": packets, "new-connect-us": new,
        }))
    }

    async fn undo(&self, context: &Context) -> Result<(), Failure> {
        context.heal(self.0.node, &self.0.tag).await
    }

    async fn gone(&self, context: &Context) -> Measured {
        no_rule_left(context, self.0.node, &self.0.tag).await?;
        Ok(json!({"rules": 0, "connect-us": self.0.open(context).await?}))
    }
}
