//! A node's link made bad: latency, reordering, loss, a rate.
//!
//! What bites is measured from another node by many connections at once (each shows how long one
//! packet took there and back), by the line's own counts, and for a rate by sending so many bytes
//! that the rate has to show. It is gone when no rule is left and the same measurement is quick.

use std::time::Duration;

use async_trait::async_trait;
use rand::Rng;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::definition::{Behavior, Category, Definition, InAll, Nesting, Runtimes};
use super::register::Parameter;
use super::{Action, FaultKind, Impair};
use crate::agent::{self, AgentCommand, Flood, Manner};
use crate::draw::Draw;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, no_rule_left};
use crate::node::{Listener, NodeId};

pub(super) const LATENCY: Definition = Definition {
    name: "latency",
    about: "every packet of a node takes longer, by a varying time (jitter)",
    category: Category::Network,
    needs: &[],
    nesting: Nesting::Outer,
    in_all: InAll::Yes,
    runtimes: Runtimes::DELAY,
    commands: &[],
    draw: |draw| {
        impair(draw, |draw| {
            let delay_ms = draw.one_of(&LATENCIES_MS);
            let jitter_ms = draw.rng.random_range(0..=delay_ms);
            Impairment::Latency {
                delay_ms,
                jitter_ms,
            }
        })
    },
};

pub(super) const REORDER: Definition = Definition {
    name: "reorder",
    about: "some packets of a node are overtaken by later ones",
    runtimes: Runtimes::NFQUEUE,
    draw: |draw| {
        impair(draw, |draw| Impairment::Reorder {
            percent: draw.rng.random_range(10..=40),
            delay_ms: draw.rng.random_range(20..=80),
        })
    },
    ..LATENCY
};

pub(super) const LOSS: Definition = Definition {
    name: "loss",
    about: "some packets of a node are lost",
    draw: |draw| {
        impair(draw, |draw| Impairment::Loss {
            percent: draw.rng.random_range(10..=30),
        })
    },
    ..REORDER
};

pub(super) const BANDWIDTH: Definition = Definition {
    name: "bandwidth",
    about: "a node's link carries few bytes a second",
    runtimes: Runtimes::NFQUEUE.local(
        "fair: our link carries so many bytes a second; some hundred KiB more fit into the buffers \
         of sockets",
    ),
    draw: |draw| {
        impair(draw, |draw| Impairment::Rate {
            kib_per_second: draw.one_of(&RATES_KIB),
        })
    },
    ..LATENCY
};

pub(super) const TRICKLE: Definition = Definition {
    name: "trickle",
    about: "a node's link carries next to nothing: a large request takes very long",
    draw: |draw| {
        impair(draw, |draw| Impairment::Rate {
            kib_per_second: draw.rng.random_range(2..=TRICKLE_KIB),
        })
    },
    ..BANDWIDTH
};

/// One-way latencies. Every round trip, including a heartbeat, grows by twice as much.
const LATENCIES_MS: [u32; 4] = [20, 50, 100, 150];
/// Bandwidth limits, all below the throughput of the default workload.
const RATES_KIB: [u32; 4] = [64, 256, 1_024, 4_096];
/// Connections of one measurement.
const CONNECTIONS: usize = 40;
/// A lost packet is sent again after one second; twice is rare.
const WITHIN: Duration = Duration::from_secs(4);
/// Nothing of ours is held up for longer on a link that is well, even on a busy machine.
const QUICK_US: u64 = 700_000;
/// A flood takes so long at the rate that is asked for, and several times as long is waited for it.
const FLOOD_MS: u64 = 600;
/// No flood is less: it is several packets, of which the first passes at once.
const FLOOD_BYTES_LEAST: u64 = 6 << 10;

/// What is wrong with a node's link. Percentages and rates hold for each direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "link", rename_all = "kebab-case")]
pub enum Impairment {
    /// Packets take longer; their order stays.
    Latency {
        /// Every packet, in milliseconds.
        #[serde(rename = "delay-ms")]
        delay_ms: u32,
        /// Up to so much more, drawn for each packet, in milliseconds.
        #[serde(rename = "jitter-ms")]
        jitter_ms: u32,
    },
    /// Some packets wait, and later ones overtake them.
    Reorder {
        /// How many of a hundred.
        percent: u32,
        /// How long they wait, in milliseconds.
        #[serde(rename = "delay-ms")]
        delay_ms: u32,
    },
    /// Some packets are lost.
    Loss {
        /// How many of a hundred.
        percent: u32,
    },
    /// So many bytes a second pass.
    Rate {
        /// KiB a second.
        #[serde(rename = "kib-per-second")]
        kib_per_second: u32,
    },
}

/// A rate up to this, in KiB a second, is a trickle.
pub const TRICKLE_KIB: u32 = 8;

impl Impairment {
    /// Its kind of fault.
    #[must_use]
    pub fn kind(self) -> FaultKind {
        match self {
            Self::Latency { .. } => FaultKind::Latency,
            Self::Reorder { .. } => FaultKind::Reorder,
            Self::Loss { .. } => FaultKind::Loss,
            Self::Rate { kib_per_second } if kib_per_second <= TRICKLE_KIB => FaultKind::Trickle,
            Self::Rate { .. } => FaultKind::Bandwidth,
        }
    }

    fn describe(self) -> String {
        match self {
            Self::Latency {
                delay_ms,
                jitter_ms,
            } => format!("{delay_ms} to {} ms each way", delay_ms + jitter_ms),
            Self::Reorder { percent, delay_ms } => {
                format!("{percent} % wait {delay_ms} ms and are overtaken")
            }
            Self::Loss { percent } => format!("{percent} % lost each way"),
            Self::Rate { kib_per_second } => format!("{kib_per_second} KiB a second each way"),
        }
    }
}

impl Parameter for Impairment {}

fn impair(draw: &mut Draw, impairment: fn(&mut Draw) -> Impairment) -> Action {
    Action::Impair {
        target: draw.target(),
        impairment: impairment(draw),
    }
}

#[async_trait]
impl Behavior for Impair {
    fn kind(&self) -> FaultKind {
        self.impairment.kind()
    }

    fn describe(&self) -> String {
        format!("link of {}: {}", self.target, self.impairment.describe())
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        resolution.record("impairment", self.impairment);
        Some(Box::new(Link {
            tag: resolution.tag.to_owned(),
            node: resolution.node(),
            impairment: self.impairment,
        }))
    }
}

struct Link {
    tag: String,
    node: NodeId,
    impairment: Impairment,
}

impl Link {
    fn manner(&self) -> Manner {
        let mut manner = Manner::default();
        match self.impairment {
            Impairment::Latency {
                delay_ms,
                jitter_ms,
            } => (manner.delay_ms, manner.jitter_ms) = (delay_ms, jitter_ms),
            Impairment::Reorder { percent, delay_ms } => {
                (manner.reorder_percent, manner.reorder_ms) = (percent, delay_ms);
            }
            Impairment::Loss { percent } => manner.loss_percent = percent,
            Impairment::Rate { kib_per_second } => {
                manner.bytes_per_second = kib_per_second.saturating_mul(1024);
            }
        }
        manner
    }

    fn peer(&self, context: &Context) -> Result<NodeId, Failure> {
        let nodes = context.cluster.nodes();
        let peer = nodes.into_iter().find(|node| *node != self.node);
        peer.ok_or_else(|| Failure::Measured("there is no other node".to_owned()))
    }

    /// How long each of many connections took, in microseconds; what did not come about counts
    /// as the whole time waited for it.
    async fn connects(&self, context: &Context) -> Result<Vec<u64>, Failure> {
        let to = [(self.node, Listener::Replication); CONNECTIONS];
        let peer = self.peer(context)?;
        let probes = context.probe(peer, &to, WITHIN, None).await?;
        let whole = WITHIN.as_micros() as u64;
        let mut took: Vec<u64> = probes
            .iter()
            .map(|probe| probe.connect_us.unwrap_or(whole))
            .collect();
        took.sort_unstable();
        Ok(took)
    }

    /// Bytes a second that get through to the node; no more than that when they did not all get
    /// through in the time that they had (the link is the brokers' as well, and they fill it).
    async fn rate(&self, context: &Context, kib: u32) -> Result<u64, Failure> {
        let bytes = (u64::from(kib) * 1024 * FLOOD_MS / 1_000).max(FLOOD_BYTES_LEAST);
        let ip = context.cluster.address(self.node)?;
        let port = context.cluster.ports().of(Listener::Replication);
        let order = AgentCommand::Flood(Flood {
            to: std::net::SocketAddrV4::new(ip, port),
            bytes: bytes as u32,
            timeout_ms: 10 * FLOOD_MS as u32,
        });
        let reply = context.agent(self.peer(context)?, &order).await?;
        let probe = reply.probes.first();
        let whole = 10 * FLOOD_MS * 1_000;
        match probe {
            Some(probe) if probe.answer_us.is_some() || probe.is_too_late() => {
                Ok(bytes * 1_000_000 / probe.answer_us.unwrap_or(whole).max(1))
            }
            probe => {
                let why = probe.and_then(|probe| probe.error.clone());
                let why = why.unwrap_or_else(|| "no result".to_owned());
                let why = format!("sending {bytes} bytes to {}: {why}", self.node);
                Err(Failure::Measured(why))
            }
        }
    }

    /// (lost, overtaken) as the node's lines count.
    async fn counts(&self, context: &Context) -> Result<(u64, u64), Failure> {
        let reply = context.agent(self.node, &AgentCommand::Status).await?;
        let mine = reply.lines.iter().filter(|line| line.tag == self.tag);
        Ok(mine.fold((0, 0), |sum, line| {
            (sum.0 + line.lost, sum.1 + line.overtaken)
        }))
    }
}

fn summary(took: &[u64]) -> Value {
    let at = |share: usize| took.get(took.len() * share / 100).copied();
    json!({"least-us": took.first(), "median-us": at(50), "most-us": took.last()})
}

#[async_trait]
impl Effect for Link {
    fn nodes(&self) -> Vec<NodeId> {
        vec![self.node]
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let ports = context.cluster.ports();
        let order = AgentCommand::Impair(agent::Impair {
            tag: self.tag.clone(),
            peers: context.everybody_but(self.node)?,
            // Health is asked over it, by the nemesis itself.
            spare: vec![ports.of(Listener::Admin)],
            manner: self.manner(),
        });
        context.agent(self.node, &order).await.map(|_| ())
    }

    async fn bites(&self, context: &Context) -> Measured {
        if let Impairment::Rate { kib_per_second } = self.impairment {
            let rate = self.rate(context, kib_per_second).await?;
            let most = u64::from(kib_per_second) * 1024;
            // What the socket's buffers take is not on the link yet.
            return match rate <= most * 3 / 2 {
                true => Ok(json!({"bytes-per-second": rate, "at-most": most})),
                false => Err(Failure::Measured(format!(
                    "{rate} bytes a second get through, {most} should"
                ))),
            };
        }
        let took = self.connects(context).await?;
        let (lost, overtaken) = self.counts(context).await?;
        let (least, most) = (took[0], took[took.len() - 1]);
        let (bites, expected) = match self.impairment {
            Impairment::Latency { delay_ms, .. } => {
                let both = 2_000 * u64::from(delay_ms);
                (least >= both, format!("none took less than {both} us"))
            }
            Impairment::Reorder { delay_ms, .. } => {
                let late = 1_000 * u64::from(delay_ms);
                let some = overtaken > 0 && most >= late;
                (some, format!("some took {late} us and were overtaken"))
            }
            Impairment::Loss { .. } => (lost > 0, "some packets were lost".to_owned()),
            Impairment::Rate { .. } => unreachable!("a rate is measured above"),
        };
        let mut told = summary(&took);
        told["lost"] = json!(lost);
        told["overtaken"] = json!(overtaken);
        match bites {
            true => Ok(told),
            false => Err(Failure::Measured(format!("not so that {expected}: {told}"))),
        }
    }

    async fn undo(&self, context: &Context) -> Result<(), Failure> {
        context.heal(self.node, &self.tag).await
    }

    async fn gone(&self, context: &Context) -> Measured {
        no_rule_left(context, self.node, &self.tag).await?;
        if let Impairment::Rate { kib_per_second } = self.impairment {
            let rate = self.rate(context, kib_per_second).await?;
            let most = u64::from(kib_per_second) * 1024;
            return match rate > most * 2 {
                true => Ok(json!({"rules": 0, "bytes-per-second": rate})),
                false => Err(Failure::Measured(format!("still {rate} bytes a second"))),
            };
        }
        let took = self.connects(context).await?;
        match took[took.len() - 1] < QUICK_US {
            true => Ok(json!({"rules": 0, "connects": summary(&took)})),
            false => Err(Failure::Measured(format!(
                "a connection still took {} us",
                took[took.len() - 1]
            ))),
        }
    }
}
