//! Impairs a node's link with latency, reordering, packet loss or a bandwidth limit.
//!
//! The effect is verified from another node: by the round-trip times of many concurrent
//! connections, by the packet queue's counters, or for a bandwidth limit by a timed transfer. The
//! fault is healed when no rule is left and the same measurement is fast again.

use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::try_join_all;
use rand::Rng;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::definition::{Behavior, Definition, InAll, Runtimes};
use super::register::Parameter;
use super::{Action, FaultKind, Impair};
use crate::agent::{self, AgentCommand, Flood, Manner};
use crate::draw::Draw;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, no_rule_left};
use crate::node::{Listener, NodeId};

pub(super) const LATENCY: Definition = Definition {
    name: "latency",
    about: "delays every packet of a node by a varying time (jitter)",
    in_all: InAll::Yes,
    runtimes: Runtimes::DELAY,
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
    ..Definition::NETWORK
};

pub(super) const REORDER: Definition = Definition {
    name: "reorder",
    about: "reorders some of a node's packets",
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
    about: "drops some of a node's packets",
    draw: |draw| {
        impair(draw, |draw| Impairment::Loss {
            percent: draw.rng.random_range(10..=30),
        })
    },
    ..REORDER
};

pub(super) const BANDWIDTH: Definition = Definition {
    name: "bandwidth",
    about: "limits the bandwidth of a node's link",
    runtimes: Runtimes::NFQUEUE
        .local("fair: the TCP proxy limits the rate; socket buffers take a few hundred KiB more"),
    draw: |draw| {
        impair(draw, |draw| Impairment::Rate {
            kib_per_second: draw.one_of(&RATES_KIB),
        })
    },
    ..LATENCY
};

pub(super) const TRICKLE: Definition = Definition {
    name: "trickle",
    about: "limits a node's link so severely that a large request takes very long",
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
/// The number of connections in one measurement.
const CONNECTIONS: usize = 40;
/// A lost SYN is retransmitted after one second, and is rarely lost twice.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// No connect takes longer on a healthy link, even on a busy machine.
const QUICK_US: u64 = 700_000;
/// The duration of the timed transfer at the configured rate. Its timeout is ten times this.
const FLOOD_MS: u64 = 600;
/// A transfer must span several packets, because the first passes immediately.
const MIN_FLOOD_BYTES: u64 = 6 << 10;
/// The agent sends no more, because brokers reject a larger request.
const MAX_FLOOD_BYTES: u64 = 900 << 10;

/// An impairment of a node's link. Percentages and rates apply to each direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "link", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Impairment {
    /// Packets are delayed but stay in order.
    Latency {
        /// The delay of every packet, in milliseconds.
        #[serde(rename = "delay-ms")]
        delay_ms: u32,
        /// The maximum additional delay, drawn for each packet, in milliseconds.
        #[serde(rename = "jitter-ms")]
        jitter_ms: u32,
    },
    /// Some packets are delayed, and later ones overtake them.
    Reorder {
        /// The percentage of packets to delay.
        percent: u32,
        /// Their delay, in milliseconds.
        #[serde(rename = "delay-ms")]
        delay_ms: u32,
    },
    /// Some packets are lost.
    Loss {
        /// The percentage of packets to drop.
        percent: u32,
    },
    /// The bandwidth is limited.
    Rate {
        /// The limit, in KiB per second.
        #[serde(rename = "kib-per-second")]
        kib_per_second: u32,
    },
}

/// A limit up to this, in KiB per second, counts as `trickle` rather than `bandwidth`.
pub(crate) const TRICKLE_KIB: u32 = 8;

impl Impairment {
    /// Returns the fault kind.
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
                format!("{percent} % delayed by {delay_ms} ms and reordered")
            }
            Self::Loss { percent } => format!("{percent} % lost each way"),
            Self::Rate { kib_per_second } => format!("{kib_per_second} KiB/s each way"),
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

    /// Returns the node that measures the link, and the broker that it connects to. A service may
    /// have no port, or may reject what a measurement sends, so it measures its own link.
    fn ends(&self, context: &Context) -> Option<(NodeId, NodeId)> {
        let neighbor = context.neighbor(self.node)?;
        Some(if context.is_service(self.node) {
            (self.node, neighbor)
        } else {
            (neighbor, self.node)
        })
    }

    /// The times of many connections in µs, in ascending order.
    async fn connects(&self, context: &Context) -> Result<Vec<u64>, Failure> {
        let times: Vec<Option<u64>> = match self.ends(context) {
            Some((from, to)) => {
                let to = [(to, Listener::Replication); CONNECTIONS];
                let probes = context.probe(from, &to, CONNECT_TIMEOUT, None).await?;
                probes.iter().map(|probe| probe.connect_us).collect()
            }
            None => {
                let reach =
                    |_| (context.cluster).reach(self.node, Listener::Client, CONNECT_TIMEOUT);
                let times = try_join_all((0..CONNECTIONS).map(reach)).await?;
                let micros = |time: Duration| time.as_micros() as u64;
                times.into_iter().map(|time| time.map(micros)).collect()
            }
        };
        let whole = CONNECT_TIMEOUT.as_micros() as u64;
        let mut took = Vec::from_iter(times.into_iter().map(|time| time.unwrap_or(whole)));
        took.sort_unstable();
        Ok(took)
    }

    /// Measures the throughput to the node in bytes per second. The result is an upper bound if the
    /// transfer times out, which can happen because the brokers also fill the link.
    async fn rate(
        &self,
        context: &Context,
        (from, to): (NodeId, NodeId),
        kib: u32,
    ) -> Result<u64, Failure> {
        let bytes = u64::from(kib) * 1024 * FLOOD_MS / 1_000;
        let bytes = bytes.clamp(MIN_FLOOD_BYTES, MAX_FLOOD_BYTES);
        let command = AgentCommand::Flood(Flood {
            to: context.endpoint(to, Listener::Replication)?,
            bytes: bytes as u32,
            timeout_ms: 10 * FLOOD_MS as u32,
        });
        let response = context.agent(from, command).await?;
        let probe = response.probes.first();
        let whole = 10 * FLOOD_MS * 1_000;
        match probe {
            Some(probe) if probe.answer_us.is_some() || probe.is_too_late() => {
                Ok(bytes * 1_000_000 / probe.answer_us.unwrap_or(whole).max(1))
            }
            probe => {
                let why = probe.and_then(|probe| probe.error.clone());
                let why = why.unwrap_or_else(|| "no result".to_owned());
                let why = format!("sending {bytes} bytes to {:#}: {why}", self.node);
                Err(Failure::Measured(why))
            }
        }
    }

    /// Returns the numbers of lost and of overtaken packets in the node's queues.
    async fn counts(&self, context: &Context) -> Result<(u64, u64), Failure> {
        let response = context.agent(self.node, AgentCommand::Status).await?;
        let own = response.lines.iter().filter(|line| line.tag == self.tag);
        Ok(own.fold((0, 0), |sum, line| {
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
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        // Health checks and metrics are spared, unless their port also carries the broker's work.
        let working = [
            Listener::Client,
            Listener::Replication,
            Listener::Controller,
        ];
        let spare = if context.shares_port(self.node, Listener::Admin, &working) {
            Vec::new()
        } else {
            context.ports(&[self.node], &[Listener::Admin])?
        };
        let command = AgentCommand::Impair(agent::Impair {
            tag: self.tag.clone(),
            peers: context.peers_of(self.node)?,
            spare,
            manner: self.manner(),
        });
        context.agent(self.node, command).await.map(|_| ())
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        if let Impairment::Rate { kib_per_second } = self.impairment
            && let Some(ends) = self.ends(context)
        {
            let rate = self.rate(context, ends, kib_per_second).await?;
            let most = u64::from(kib_per_second) * 1024;
            // The margin allows for bytes that are still in socket buffers.
            return if rate <= most * 3 / 2 {
                Ok(json!({"bytes-per-second": rate, "at-most": most}))
            } else {
                Err(Failure::Measured(format!(
                    "{rate} bytes per second get through, but the limit is {most}"
                )))
            };
        }
        let took = self.connects(context).await?;
        let (lost, overtaken) = self.counts(context).await?;
        let (least, most) = (took[0], took[took.len() - 1]);
        let (active, expected) = match self.impairment {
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
            Impairment::Rate { .. } => {
                // Only an agent can measure a rate, and no other node has one.
                let packets = context.packets(self.node, &self.tag).await?;
                (packets > 0, "packets passed the limit".to_owned())
            }
        };
        let mut details = summary(&took);
        details["lost"] = json!(lost);
        details["overtaken"] = json!(overtaken);
        if active {
            Ok(details)
        } else {
            Err(Failure::Measured(format!(
                "expected that {expected}, but measured {details}"
            )))
        }
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        context.remove_rules(self.node, &self.tag).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        no_rule_left(context, self.node, &self.tag).await?;
        if let Impairment::Rate { kib_per_second } = self.impairment
            && let Some(ends) = self.ends(context)
        {
            let rate = self.rate(context, ends, kib_per_second).await?;
            let most = u64::from(kib_per_second) * 1024;
            return if rate > most * 2 {
                Ok(json!({"rules": 0, "bytes-per-second": rate}))
            } else {
                Err(Failure::Measured(format!("still {rate} bytes a second")))
            };
        }
        let took = self.connects(context).await?;
        if took[took.len() - 1] < QUICK_US {
            Ok(json!({"rules": 0, "connects": summary(&took)}))
        } else {
            Err(Failure::Measured(format!(
                "a connection still took {} us",
                took[took.len() - 1]
            )))
        }
    }
}
