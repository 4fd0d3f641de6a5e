//! Processors and memory taken beside a broker.
//!
//! It bites when the agent holds what it was told to take, and (for processors) a busy thread
//! there takes at least half as long again as it needs. It is gone when nothing is held.

use std::time::Duration;

use async_trait::async_trait;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Category, Definition, InAll, Nesting, Runtimes};
use super::{Action, FaultKind, Pressure};
use crate::agent::{self, AgentCommand};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured};
use crate::node::NodeId;

pub(super) const CPU: Definition = Definition {
    name: "cpu",
    about: "busy threads beside a broker take the processor",
    category: Category::Other,
    needs: &[],
    nesting: Nesting::Inner,
    in_all: InAll::Yes,
    runtimes: Runtimes::managed("rough: the machine's processors, which all nodes share"),
    commands: &[],
    draw: |draw| Action::Pressure {
        target: draw.target(),
        threads_per_cpu: 4,
        mib: 0,
    },
};

pub(super) const MEMORY: Definition = Definition {
    name: "memory",
    about: "memory is taken beside a broker, and held",
    nesting: Nesting::InnerOnRequest,
    runtimes: Runtimes::managed("rough: the machine's memory, which all nodes share"),
    draw: |draw| Action::Pressure {
        target: draw.target(),
        threads_per_cpu: 0,
        mib: 512,
    },
    ..CPU
};

/// Memory is written to once before it is there.
const TAKEN_LIMIT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(50);
/// In thousandths: what a busy thread takes, of what it needs.
const STRETCH_LEAST: u64 = 1_500;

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
            0 => format!("beside {target}: {threads} busy threads a processor"),
            mib => format!("beside {target}: {mib} MiB"),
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
    async fn strain(&self, context: &Context) -> Result<agent::Strain, Failure> {
        let reply = context.agent(self.node, &AgentCommand::Strain).await?;
        let none = || Failure::Measured(format!("the agent of {} measures nothing", self.node));
        reply.strain.ok_or_else(none)
    }
}

#[async_trait]
impl Effect for PressureEffect {
    fn nodes(&self) -> Vec<NodeId> {
        vec![self.node]
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let order = AgentCommand::Press(agent::Press {
            tag: self.tag.clone(),
            threads_per_cpu: self.threads_per_cpu,
            mib: self.mib,
        });
        context.agent(self.node, &order).await.map(|_| ())
    }

    async fn bites(&self, context: &Context) -> Measured {
        let began = Instant::now();
        loop {
            let strain = self.strain(context).await?;
            let busy = self.threads_per_cpu == 0
                || (strain.threads > 0 && strain.stretch >= STRETCH_LEAST);
            if busy && strain.mib >= u64::from(self.mib) {
                return Ok(json!(strain));
            }
            if began.elapsed() > TAKEN_LIMIT {
                return Err(Failure::Measured(format!("{strain:?}")));
            }
            sleep(PAUSE).await;
        }
    }

    async fn undo(&self, context: &Context) -> Result<(), Failure> {
        context.heal(self.node, &self.tag).await
    }

    async fn gone(&self, context: &Context) -> Measured {
        let strain = self.strain(context).await?;
        match (strain.threads, strain.mib) {
            (0, 0) => Ok(json!(strain)),
            _ => Err(Failure::Measured(format!("still taken: {strain:?}"))),
        }
    }
}
