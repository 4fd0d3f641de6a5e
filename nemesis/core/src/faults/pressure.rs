//! CPU and memory pressure next to a broker.
//!
//! The fault is active when the agent holds its threads and memory, and the broker's own counters
//! show a shortage of either. It is healed when the agent holds nothing.
//!
//! With Docker and Compose, a short-lived container joins the broker's process namespace for each
//! reading of the counters. The fault's time begins when the harness has seen the shortage, which
//! may be late if the harness shares it.

use std::sync::OnceLock;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Definition, InAll, Nesting, Runtimes};
use super::{Action, FaultKind, Pressure};
use crate::agent::counters::{ProcessCounters, times_between};
use crate::agent::{self, AgentCommand};
use crate::capability::Capability;
use crate::cluster::ClusterError;
use crate::effect::process::verify_responsive;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured};
use crate::fault_effect::FaultEffect;
use crate::node::{Listener, NodeId};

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
/// A broker that waits for less than this in all has only been woken up.
const MIN_WAIT: Duration = Duration::from_millis(1);
/// A broker has the fault's whole time to feel a pressure, within these bounds. A fault that is
/// healed by hand has no time of its own.
const PATIENCE_MIN: Duration = Duration::from_secs(4);
const PATIENCE_MAX: Duration = Duration::from_secs(30);
const SHORTAGE_POLL: Duration = Duration::from_millis(250);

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
            duration: resolution.duration,
            before: OnceLock::new(),
        }))
    }
}

struct PressureEffect {
    tag: String,
    node: NodeId,
    threads_per_cpu: u32,
    mib: u32,
    duration: Duration,
    /// The broker's counters when the pressure began, if its runtime has any.
    before: OnceLock<Option<ProcessCounters>>,
}

/// The evidence that a broker has waited for a CPU for at least half as long as it has run.
fn cpu_shortage(before: &ProcessCounters, now: &ProcessCounters) -> Option<Value> {
    let (mut ran, mut waited) = (Duration::ZERO, Duration::ZERO);
    for times in times_between(&before.threads, &now.threads) {
        ran += times.ran;
        waited += times.waited;
    }
    let is_short = waited >= MIN_WAIT && waited >= ran / 2;
    let micros = |time: Duration| time.as_micros() as u64;
    is_short.then(|| json!({"ran-us": micros(ran), "waited-us": micros(waited)}))
}

/// The evidence that the kernel has reclaimed memory, and that a broker has had to read its disk.
fn memory_shortage(before: &ProcessCounters, now: &ProcessCounters) -> Option<Value> {
    let major_faults = now.major_faults.saturating_sub(before.major_faults);
    let read_bytes = now.read_bytes.saturating_sub(before.read_bytes);
    let is_short = now.reclaims > before.reclaims && (major_faults > 0 || read_bytes > 0);
    is_short.then(|| json!({"major-faults": major_faults, "read-bytes": read_bytes}))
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

    /// Waits until the agent holds what the fault has asked for.
    async fn await_pressure(&self, context: &Context) -> Result<agent::Strain, Failure> {
        let began = Instant::now();
        loop {
            let strain = self.measure_pressure(context).await?;
            let busy =
                self.threads_per_cpu == 0 || (strain.threads > 0 && strain.stretch >= MIN_STRETCH);
            if busy && strain.mib >= u64::from(self.mib) {
                return Ok(strain);
            }
            if began.elapsed() > ALLOCATION_TIMEOUT {
                return Err(Failure::Measured(format!("{strain:?}")));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn read_counters(&self, context: &Context) -> Result<Option<ProcessCounters>, Failure> {
        let node = self.node;
        let port = context.endpoint(node, Listener::Client)?.port();
        let reading = context.cluster.process_counters(node, port);
        let why = match context.command(node, "reading counters", reading).await {
            Ok(Some(counters)) if counters.threads.is_empty() => {
                format!(
                    "nothing is seen to listen on port {port}; if it runs, the agent needs its \
                     process namespace and CAP_SYS_PTRACE"
                )
            }
            Err(Failure::Cluster(ClusterError::Refused { why, .. })) => why,
            other => return other,
        };
        Err(Failure::NoTarget(format!(
            "the process of {node:#} cannot be observed: {why}"
        )))
    }

    /// Waits until the broker's counters show the pressure, and returns what they show.
    async fn await_shortage(&self, context: &Context, before: &ProcessCounters) -> Measured {
        let patience = self.duration.clamp(PATIENCE_MIN, PATIENCE_MAX);
        let deadline = Instant::now() + context.effect_timeout(patience);
        loop {
            // An idle process needs neither CPU nor memory. Whether it responds does not matter.
            let _ = verify_responsive(context, self.node).await;
            let now = self.read_counters(context).await?.unwrap_or_default();
            let of_cpu = cpu_shortage(before, &now).filter(|_| self.threads_per_cpu > 0);
            let of_memory = memory_shortage(before, &now).filter(|_| self.mib > 0);
            if let Some(shortage) = of_memory.or(of_cpu) {
                return Ok(shortage);
            }
            if Instant::now() >= deadline {
                return Err(Failure::NoTarget(self.why_not_felt()));
            }
            context.skip_if_halted()?;
            sleep(SHORTAGE_POLL).await;
        }
    }

    fn why_not_felt(&self) -> String {
        let node = self.node;
        match self.mib {
            0 => format!(
                "{node:#} hardly waited for a CPU; it may have CPUs of its own, or a higher CPU \
                 weight than the agent"
            ),
            mib => format!(
                "{node:#} had enough memory although the agent held {mib} MiB; raise `mib` in a \
                 schedule, or give its machine less memory"
            ),
        }
    }
}

#[async_trait]
impl Effect for PressureEffect {
    /// Other nodes, and the clients, may share the machine.
    fn side_effect(&self) -> Option<FaultEffect> {
        let has_begun = self.before.get().is_some();
        has_begun.then_some(FaultEffect::Slowness)
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let counters = self.read_counters(context).await?;
        self.before.get_or_init(|| counters);
        let command = AgentCommand::Press(agent::Press {
            tag: self.tag.clone(),
            threads_per_cpu: self.threads_per_cpu,
            mib: self.mib,
        });
        context.agent(self.node, command).await.map(|_| ())
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let mut measured = json!(self.await_pressure(context).await?);
        if let Some(Some(before)) = self.before.get() {
            measured["broker"] = self.await_shortage(context, before).await?;
        }
        Ok(measured)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::counters::ThreadTimes;

    /// Each of the `threads` has an id, and the microseconds that it has run and waited.
    fn with_threads(threads: &[(i32, u64, u64)]) -> ProcessCounters {
        let mut counters = ProcessCounters::default();
        for &(id, ran, waited) in threads {
            let times = ThreadTimes::new(Duration::from_micros(ran), Duration::from_micros(waited));
            counters.threads.insert(id, times);
        }
        counters
    }

    #[test]
    fn a_broker_lacks_cpu_if_it_waits_half_as_long_as_it_runs() {
        let before = with_threads(&[(1, 5_000, 900_000), (2, 900_000, 0)]);
        let is_short = |ran: u64, waited: u64| {
            // The second thread has ended.
            let now = with_threads(&[(1, 5_000 + ran, 900_000 + waited)]);
            cpu_shortage(&before, &now).is_some()
        };
        assert!(is_short(10_000, 5_000));
        assert!(!is_short(10_000, 4_999));
        assert!(!is_short(10, 999));
        assert!(!is_short(0, 0));
    }

    #[test]
    fn a_broker_lacks_memory_if_it_reads_its_disk_while_pages_are_reclaimed() {
        let is_short = |reclaims, major_faults, read_bytes| {
            let mut now = ProcessCounters::default();
            now.reclaims = reclaims;
            now.major_faults = major_faults;
            now.read_bytes = read_bytes;
            memory_shortage(&ProcessCounters::default(), &now).is_some()
        };
        assert!(is_short(1, 1, 0));
        assert!(is_short(1, 0, 4_096));
        assert!(!is_short(1, 0, 0));
        assert!(!is_short(0, 1, 4_096));
    }
}
