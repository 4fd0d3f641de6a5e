//! Restarts of brokers: a graceful shutdown, a rolling restart, and killing each new leader in
//! turn.
//!
//! Each fault is healed when every broker that it took down responds again. Once the run is ending,
//! no further broker is taken down.

use std::sync::Mutex;
use std::time::Duration;

use async_trait::async_trait;
use rand::Rng;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Definition, InAll};
use super::{Action, Chase, RollingRestart, Stop};
use crate::capability::Capability;
use crate::cluster::{NodeState, ProcessCommand};
use crate::draw::Role;
use crate::effect::process::{
    has_exited, kill, may_be_starting, start, start_all, state, verify_all_responsive, verify_gone,
    verify_responsive, verify_stopped, with_start_limit,
};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, lock};
use crate::fault_effect::FaultEffect;
use crate::node::{NodeId, in_schedule};
use crate::shape::Target;

pub(super) const STOP: Definition = Definition {
    name: "stop",
    about: "graceful shutdown of a broker (SIGTERM), which is restarted later",
    effects: &[FaultEffect::Shutdown],
    needs: &[Capability::Commands(&[
        ProcessCommand::Stop,
        ProcessCommand::Start,
    ])],
    in_all: InAll::Yes,
    draw: |draw| Action::Stop {
        target: draw.target(),
    },
    ..Definition::ONE_PROCESS
};

pub(super) const ROLLING_RESTART: Definition = Definition {
    name: "rolling-restart",
    about: "restarts the brokers one after another",
    effects: &[FaultEffect::Shutdown],
    needs: STOP.needs,
    in_all: InAll::Yes,
    draw: |draw| {
        draw.skip_target();
        let down_ms = draw.rng.random_range(200..=1_500);
        let order = draw.shuffled_nodes();
        Action::RollingRestart { order, down_ms }
    },
    ..Definition::BASE
};

pub(super) const CHASE: Definition = Definition {
    name: "chase",
    about: "kills a leader, and the next one as soon as it is elected",
    effects: &[FaultEffect::Kill, FaultEffect::Election],
    needs: &[
        Capability::Commands(&[ProcessCommand::Kill, ProcessCommand::Start]),
        Capability::TwoBrokers,
    ],
    draw: |draw| {
        draw.skip_target();
        let target = draw.target_with(Role::Leader);
        let times = draw.rng.random_range(2..=3);
        Action::Chase { target, times }
    },
    ..ROLLING_RESTART
};

/// The longest wait for a graceful shutdown, unless a broker has a longer stop limit.
const MAX_GRACE: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The exit code of a process that SIGTERM terminated.
const TERMINATED: i32 = 128 + 15;

/// Shuts a broker down gracefully, and returns its exit code.
async fn stop(context: &Context, node: NodeId) -> Result<Option<i32>, Failure> {
    let limit = context.cluster.time_limits().stop;
    let mut grace = context.cluster.healing_limit().min(MAX_GRACE);
    if !context.is_service(node) {
        grace = grace.max(limit.time);
    }
    let began = Instant::now();
    context
        .long_command(node, "stop", limit.time, context.cluster.stop(node, grace))
        .await?;
    match state(context, node).await? {
        NodeState::Stopped { code: Some(0) } => Ok(Some(0)),
        NodeState::Stopped { code } if code.is_none_or(|code| code == TERMINATED) => Ok(code),
        NodeState::Stopped { code } if !context.is_reference(node) => Ok(code),
        other => {
            let why = format!("{node:#} did not shut down gracefully: it is {other:?}");
            Err(Failure::Measured(limit.explain(why, began.elapsed())))
        }
    }
}

async fn until_responsive(context: &Context, node: NodeId) -> Result<(), Failure> {
    let began = Instant::now();
    let limit = context.cluster.healing_limit();
    while let Err(failure) = verify_responsive(&context.waiting_since(began), node).await {
        let is_late = began.elapsed() > limit && !may_be_starting(context, &failure, began).await;
        if is_late || has_exited(context, &failure).await {
            return Err(with_start_limit(context, failure, began));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

#[async_trait]
impl Behavior for Stop {
    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        Some(Box::new(StopEffect::new(resolution.node())))
    }
}

pub(super) struct StopEffect {
    node: NodeId,
    /// Its exit code, once it ended.
    code: Mutex<Option<i32>>,
}

impl StopEffect {
    pub(super) fn new(node: NodeId) -> Self {
        let code = Mutex::new(None);
        Self { node, code }
    }
}

#[async_trait]
impl Effect for StopEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let code = stop(context, self.node).await?;
        *lock(&self.code) = code;
        Ok(())
    }

    fn exit_code(&self) -> Option<i32> {
        *lock(&self.code)
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        match context.is_reference(self.node) {
            true => verify_stopped(context, self.node).await?,
            false => _ = verify_gone(context, self.node).await?,
        }
        Ok(json!({"process": "ended", "exit-code": self.exit_code()}))
    }

    async fn until_ended(&self, context: &Context) {
        context.cluster.until_outage_ends(self.node).await;
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        start(context, self.node).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        verify_responsive(context, self.node).await
    }
}

#[async_trait]
impl Behavior for RollingRestart {
    fn describe(&self) -> String {
        let order = in_schedule(&self.order);
        format!("{order} in turn, each down for {} ms", self.down_ms)
    }

    fn nodes(&self) -> &[NodeId] {
        &self.order
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let nth = |node: &NodeId| resolution.context.nth(*node);
        let order: Vec<NodeId> = self.order.iter().map(nth).collect();
        resolution.targets.clone_from(&order);
        Some(Box::new(RollingEffect {
            order,
            down: Duration::from_millis(self.down_ms.into()),
            rounds: Mutex::default(),
        }))
    }
}

struct RollingEffect {
    order: Vec<NodeId>,
    down: Duration,
    rounds: Mutex<Vec<Value>>,
}

#[async_trait]
impl Effect for RollingEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        for node in &self.order {
            let began = Instant::now();
            let code = stop(context, *node).await?;
            sleep(self.down).await;
            start(context, *node).await?;
            until_responsive(context, *node).await?;
            let took = began.elapsed().as_millis() as u64;
            let round = json!({"node": node, "exit-code": code, "ms": took});
            lock(&self.rounds).push(round);
            if context.halt.now() {
                break;
            }
        }
        Ok(())
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let rounds = lock(&self.rounds);
        if rounds.len() >= self.order.len() || context.halt.now() {
            Ok(json!({"restarted": *rounds}))
        } else {
            Err(Failure::Measured(format!("only {rounds:?} restarted")))
        }
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        start_all(context, &self.order).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        verify_all_responsive(context, &self.order).await
    }
}

#[async_trait]
impl Behavior for Chase {
    fn describe(&self) -> String {
        format!("{}, {} times", self.target, self.times)
    }

    fn forces_election(&self) -> bool {
        true
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        resolution.record("times", self.times);
        Some(Box::new(ChaseEffect {
            first: resolution.node(),
            target: self.target.clone(),
            times: self.times,
            all: resolution.context.cluster.nodes(),
            hit: Mutex::default(),
        }))
    }
}

struct ChaseEffect {
    first: NodeId,
    /// Names the partition.
    target: Target,
    times: u32,
    /// The nodes that may be killed.
    all: Vec<NodeId>,
    hit: Mutex<Vec<NodeId>>,
}

impl ChaseEffect {
    /// Waits for the leader after `old`. That is `old` itself if it was the only in-sync replica,
    /// because then no leader is elected until it is back.
    async fn next_leader(&self, context: &Context, old: NodeId) -> Result<NodeId, Failure> {
        let partition = match self.target {
            Target::Leader { partition } => partition,
            _ => 0,
        };
        let limit = context.cluster.healing_limit();
        let (began, deadline) = (Instant::now(), Instant::now() + limit);
        let recovery = context.cluster.time_limits().recovery;
        let mut recovering_since = began;
        let mut is_back = false;
        loop {
            let leader = context.roles.leader(partition).await;
            if let Some(leader) = leader.filter(|leader| is_back || leader.node != old) {
                return Ok(leader.node);
            }
            if !is_back && began.elapsed() > limit / 4 {
                start(context, old).await?;
                until_responsive(context, old).await?;
                is_back = true;
                recovering_since = Instant::now();
            }
            let waited = recovering_since.elapsed();
            if Instant::now() > deadline && waited >= recovery.time {
                let why = format!("no new leader was elected after {old:#} was killed");
                return Err(Failure::Measured(recovery.explain(why, waited)));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

#[async_trait]
impl Effect for ChaseEffect {
    fn changed_nodes(&self, _: &[NodeId]) -> Vec<NodeId> {
        self.all.clone()
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let mut node = self.first;
        for round in 1..=self.times {
            kill(context, node).await?;
            lock(&self.hit).push(node);
            if round < self.times {
                let next = self.next_leader(context, node).await?;
                // Restart it before its successor is killed, so that two brokers are never down for
                // long.
                start(context, node).await?;
                if context.halt.now() {
                    break;
                }
                node = next;
            }
        }
        Ok(())
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let hit = lock(&self.hit).clone();
        let last = hit.last().copied().unwrap_or(self.first);
        let state = state(context, last).await?;
        let is_complete =
            matches!(state, NodeState::Stopped { .. }) && hit.len() as u32 >= self.times;
        if is_complete || context.halt.now() {
            return Ok(json!({"killed": hit}));
        }
        let why = format!(
            "{} leaders were killed, and {last:#} is {state:?}",
            hit.len()
        );
        Err(Failure::Measured(why))
    }

    async fn until_ended(&self, context: &Context) {
        let last = lock(&self.hit).last().copied().unwrap_or(self.first);
        context.cluster.until_outage_ends(last).await;
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        start_all(context, &self.all).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        verify_all_responsive(context, &self.all).await
    }
}
