//! CPU and memory pressure next to a broker.
//!
//! The fault is active when the agent holds the requested memory and, for CPU pressure, a busy
//! thread takes at least 1.5 times its CPU time. It is healed when the agent holds nothing.

use std::time::Duration;

use async_trait::async_trait;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Definition, InAll, Nesting, Runtimes};
use super::{Action, FaultKind, Pressure};
use crate::agent::{self, AgentCommand};
use crate::capability::Capability;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured};
use crate::fault_effect::FaultEffect;
use crate::node::NodeId;

pub(super) const CPU: Definition = Definition {
    name: "cpu",
    about: "busy threads compete with a broker for the CPU",
    effects: &[FaultEffect::Slowness],
    needs: &[Capability::Agent],
    nesting: Nesting::Inner,
    in_all: InAll::Yes,
    runtimes: Runtimes::managed("rough: the machine's CPUs, which all nodes share")
        .external(Runtimes::AGENT),
    draw: |draw| Action::Pressure {
        target: draw.target(),
        threads_per_cpu: 4,
        mib: 0,
    },
    ..Definition::BASE
};

pub(super) const MEMORY: Definition = Definition {
    name: "memory",
    about: "another process takes and holds memory next to a broker",
    effects: &[FaultEffect::Slowness],
    nesting: Nesting::InnerOnRequest,
    runtimes: Runtimes::managed("rough: the machine's memory, which all nodes share")
        .external(Runtimes::AGENT),
    draw: |draw| Action::Pressure {
        target: draw.target(),
        threads_per_cpu: 0,
        mib: 512,
    },
    ..CPU
};

/// Memory counts only after it has been written once, which takes time.
const ALLOCATION_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A busy thread's elapsed time divided by its CPU time, in thousandths.
const MIN_STRETCH: u64 = 1_500;

#[async_trait]
impl Behavior for Pressure {
    fn kind(&self) -> FaultKind {
        match self.mib {
            0 => FaultKind::Cpu,
            _ => FaultKind::Memory,
        }
    }

    fn describe(&self) -> String {
        let (target, threads) = (&self.target, self.threads_per_cpu);
        match self.mib {
            0 => format!("next to {target}: {threads} busy threads per CPU"),
            mib => format!("next to {target}: {mib} MiB"),
        }
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        Some(Box::new(PressureEffect {
            tag: resolution.tag.to_owned(),
            node: resolution.node(),
            threads_per_cpu: self.threads_per_cpu,
            mib: self.mib,
        }))
    }
}

struct PressureEffect {
    tag: String,
    node: NodeId,
    threads_per_cpu: u32,
    mib: u32,
}

impl PressureEffect {
    async fn measure_pressure(&self, context: &Context) -> Result<agent::Strain, Failure> {
        let response = context.agent(self.node, AgentCommand::Strain).await?;
        let none = || {
            Failure::Measured(format!(
                "the agent of {:#} reported no measurement",
                self.node
            ))
        };
        response.strain.ok_or_else(none)
    }
}

#[async_trait]
impl Effect for PressureEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let command = AgentCommand::Press(agent::Press {
            tag: self.tag.clone(),
            threads_per_cpu: self.threads_per_cpu,
            mib: self.mib,
        });
        context.agent(self.node, command).await.map(|_| ())
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let began = Instant::now();
        loop {
            let strain = self.measure_pressure(context).await?;
            let busy =
                self.threads_per_cpu == 0 || (strain.threads > 0 && strain.stretch >= MIN_STRETCH);
            if busy && strain.mib >= u64::from(self.mib) {
                return Ok(json!(strain));
            }
            if began.elapsed() > ALLOCATION_TIMEOUT {
                return Err(Failure::Measured(format!("{strain:?}")));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        context.remove_rules(self.node, &self.tag).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        let strain = self.measure_pressure(context).await?;
        match (strain.threads, strain.mib) {
            (0, 0) => Ok(json!(strain)),
            _ => Err(Failure::Measured(format!(
                "the load is still there: {strain:?}"
            ))),
        }
    }
}
