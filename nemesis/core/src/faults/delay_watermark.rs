//! Delays the inbound traffic of the replication port, its outbound traffic, or both.
//!
//! The fault is active when connecting from another node takes at least the sum of both delays,
//! because a handshake crosses once in each direction. It is healed when no rule is left and
//! connecting takes at most half of that sum.

use std::time::Duration;

use async_trait::async_trait;
use rand::Rng;
use serde_json::json;

use super::definition::{Behavior, Definition, InAll, Runtimes};
use super::{Action, DelayWatermark};
use crate::agent::{self, AgentCommand};
use crate::capability::Capability;
use crate::draw::{Draw, Role};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, no_rule_left};
use crate::node::{Listener, NodeId};

pub(super) const DELAY_WATERMARK: Definition = Definition {
    name: "delay-watermark",
    about: "delays replication traffic in each direction, so that the high watermark lags",
    needs: &[
        Capability::Agent,
        Capability::Links,
        Capability::TwoBrokers,
        Capability::ReplicationPort,
    ],
    in_all: InAll::Yes,
    runtimes: Runtimes::DELAY.sim("simulated TCP segments arrive late"),
    draw,
    ..Definition::NETWORK
};

/// How long a probe waits beyond the delay, so that a busy machine does not look like a cut.
const MARGIN: Duration = Duration::from_secs(3);

/// At least one of the two delays is above zero.
fn draw(draw: &mut Draw) -> Action {
    let target = draw.target_from("delay-watermark", &Role::DEFAULT);
    let (inbound_ms, outbound_ms) = (draw.delay_ms(), draw.delay_ms());
    let (inbound_ms, outbound_ms) = match draw.rng.random_range(0..3) {
        0 => (inbound_ms, 0),
        1 => (0, outbound_ms),
        _ => (inbound_ms, outbound_ms),
    };
    Action::DelayWatermark {
        target,
        inbound_ms,
        outbound_ms,
    }
}

#[async_trait]
impl Behavior for DelayWatermark {
    fn describe(&self) -> String {
        format!(
            "replication port of {}: {} ms inbound, {} ms outbound",
            self.target, self.inbound_ms, self.outbound_ms
        )
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        resolution.record("inbound-ms", self.inbound_ms);
        resolution.record("outbound-ms", self.outbound_ms);
        Some(Box::new(PortDelay {
            tag: resolution.tag.to_owned(),
            node: resolution.node(),
            listener: Listener::Replication,
            inbound_ms: self.inbound_ms,
            outbound_ms: self.outbound_ms,
        }))
    }
}

struct PortDelay {
    tag: String,
    node: NodeId,
    listener: Listener,
    inbound_ms: u32,
    outbound_ms: u32,
}

impl PortDelay {
    fn both(&self) -> Duration {
        Duration::from_millis(u64::from(self.inbound_ms) + u64::from(self.outbound_ms))
    }

    /// Time to connect to the port from another node.
    async fn round_trip(&self, context: &Context) -> Result<Duration, Failure> {
        let none = || Failure::NoTarget("there is no other broker".to_owned());
        let peer = context.neighbor(self.node).ok_or_else(none)?;
        let to = [(self.node, self.listener)];
        let probe = &context.probe(peer, &to, self.both() + MARGIN, None).await?[0];
        let failed = || {
            let error = probe.error.as_deref().unwrap_or("no response");
            let (node, listener) = (self.node, self.listener);
            let why =
                format!("connecting from {peer:#} to the {listener} port of {node:#}: {error}");
            Failure::Measured(why)
        };
        probe
            .connect_us
            .map(Duration::from_micros)
            .ok_or_else(failed)
    }
}

#[async_trait]
impl Effect for PortDelay {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        // On a shared port, only the sender's address shows that traffic is not a client's.
        let others = [Listener::Client, Listener::Admin];
        let peers = if context.shares_port(self.node, self.listener, &others) {
            context.other_addresses(self.node)?
        } else {
            Vec::new()
        };
        let command = AgentCommand::Delay(agent::Delay {
            tag: self.tag.clone(),
            ports: context.ports(&[self.node], &[self.listener])?,
            peers,
            inbound_ms: self.inbound_ms,
            outbound_ms: self.outbound_ms,
        });
        context.agent(self.node, command).await.map(|_| ())
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let took = self.round_trip(context).await?;
        if took < self.both() {
            return Err(Failure::Measured(format!(
                "connecting took {} us, the delays add up to {} ms",
                took.as_micros(),
                self.both().as_millis()
            )));
        }
        let packets = context.packets(self.node, &self.tag).await?;
        Ok(json!({
            "connect-us": took.as_micros() as u64,
            "expected-us": self.both().as_micros() as u64,
            "delayed-packets": packets,
        }))
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        context.remove_rules(self.node, &self.tag).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        let response = no_rule_left(context, self.node, &self.tag).await?;
        // A delay that is still in effect slows every attempt, and a busy machine only some.
        let mut took = Duration::MAX;
        for _ in 0..5 {
            took = self.round_trip(context).await?;
            if took * 2 < self.both() {
                break;
            }
        }
        if took * 2 > self.both() {
            return Err(Failure::Measured(format!(
                "connecting still takes {} us",
                took.as_micros()
            )));
        }
        Ok(json!({
            "rules": 0,
            "held": response.held,
            "connect-us": took.as_micros() as u64,
        }))
    }
}
