//! The interface between the executor and a running fault ([`Effect`]), and the cluster operations
//! and measurements that fault kinds share.

pub(crate) mod process;
pub(crate) mod resolve;
mod topology;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Map, Value, json};
use tokio::time::{Instant, sleep, timeout};

use crate::agent::disk::{DiskUsage, UsageRequest};
use crate::agent::{AgentCommand, AgentReply, Probe, ProbeResult};
use crate::clients::ClientControl;
use crate::cluster::{Cluster, ClusterError, NodeState};
use crate::fault_effect::FaultEffect;
use crate::halt::Halt;
use crate::node::{Listener, NodeId};
use crate::roles::Roles;

/// No single runtime command takes longer on a healthy machine.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// Links are local, so a packet without a response after this time was dropped.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_millis(300);
/// A probe may take this fraction of the time for which healing has been awaited. So a probe that
/// gets lost delays little.
const LENGTHENING: u32 = 4;
/// The `requires` value of a fault that has no requirement.
pub(crate) const NOTHING: &str = "nothing";
pub(crate) const HEALING_BACKOFF: Duration = Duration::from_millis(100);

/// The result of a measurement, as recorded in the history.
pub(crate) type Measured = Result<Value, Failure>;

/// The reason why a step of a fault failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// A runtime command failed.
    Cluster(ClusterError),
    /// The measurement does not show the expected state.
    Measured(String),
    /// This node's broker is down or does not respond.
    Unavailable(NodeId, String),
    /// There was nothing for the fault to act on, such as no request or no fsync. It is skipped.
    NoTarget(String),
}

impl From<ClusterError> for Failure {
    fn from(error: ClusterError) -> Self {
        Self::Cluster(error)
    }
}

/// The end of a fault's wait for its moment.
pub(crate) enum Moment {
    /// The fault waits for nothing.
    Any,
    /// It has come on this node, which is now the only target. The fields are for the history.
    Reached(NodeId, Map<String, Value>),
    /// It has not come, for this reason, and the fault is skipped.
    Missed(String, Map<String, Value>),
}

/// A fault that has been resolved to nodes, and can be applied.
#[async_trait]
pub(crate) trait Effect: Send + Sync {
    /// Returns the nodes that it changes, given the fault's targets.
    fn changed_nodes(&self, targets: &[NodeId]) -> Vec<NodeId> {
        targets.to_vec()
    }

    /// Whether applying it has left one of the fault's targets alone.
    fn has_spared(&self, _: NodeId) -> bool {
        false
    }

    /// Whether applying it has shown that its targets can never have a fault of this kind.
    fn is_unsupported(&self) -> bool {
        false
    }

    /// What applying it has done, if it then misses its target.
    fn side_effect(&self) -> Option<FaultEffect> {
        None
    }

    /// Whether its effect shows only after it has been healed, as that of a chained fault does.
    fn is_proven_when_healed(&self) -> bool {
        false
    }

    /// For such a fault, once its healing has been verified: why it has had no effect, if its own
    /// measurements show none.
    fn why_missed(&self) -> Option<String> {
        None
    }

    /// Whether it shows only in traffic that may be rare, or caused by a nested fault. It then
    /// lasts for its full time before it is skipped, and [`Effect::verify_active`] must not wait.
    fn waits_for_traffic(&self) -> bool {
        false
    }

    /// How much longer than the cluster's healing limit the fault may take to wear off.
    fn extra_healing_time(&self, _: &Context) -> Duration {
        Duration::ZERO
    }

    /// Waits for the moment at which the fault must be applied. It ends early if the run does.
    /// The history names no target before this, so that the wait excuses nothing.
    async fn await_moment(&self, _: &Context) -> Result<Moment, Failure> {
        Ok(Moment::Any)
    }

    /// Takes back what that wait has prepared, if the fault is not applied after all.
    async fn withdraw(&self, _: &Context) {}

    /// Applies the fault. It must be idempotent.
    async fn apply(&self, context: &Context) -> Result<(), Failure>;

    /// The exit code of the process that applying it has shut down.
    fn exit_code(&self) -> Option<i32> {
        None
    }

    /// Verifies by measurement that the fault has taken effect.
    async fn verify_active(&self, context: &Context) -> Measured;

    /// Does what the fault repeats while it is active. It is cancelled at the fault's end.
    async fn repeat(&self, _: &Context) {}

    /// Returns when the active fault has held a request or parked a thread, and else never.
    async fn until_held(&self, _: &Context) {
        std::future::pending().await
    }

    /// Returns when something else has ended the active fault, and else never.
    async fn until_ended(&self, _: &Context) {
        std::future::pending().await
    }

    /// Whether it stays active after its time and after the faults around it, for as long as
    /// [`Effect::linger`] takes.
    fn lingers(&self) -> bool {
        false
    }

    /// Returns when such a fault can be healed. It is cancelled if the run ends.
    async fn linger(&self, _: &Context) {}

    /// Reverts the fault. It must be idempotent, and work even if the fault was never applied.
    async fn heal(&self, context: &Context) -> Result<(), Failure>;

    /// Verifies by one measurement that the fault is gone. The executor retries it.
    async fn verify_healed(&self, context: &Context) -> Measured;

    /// Takes a last step after healing was verified, and may add to that measurement.
    async fn conclude(&self, _: &Context, _verified: &mut Value) -> Result<(), Failure> {
        Ok(())
    }
}

/// Keeps a fault active until `end`.
pub(crate) async fn keep_active(
    effect: &dyn Effect,
    context: &Context,
    end: impl Future<Output = ()>,
) {
    let repeat = async {
        effect.repeat(context).await;
        std::future::pending().await
    };
    tokio::select! {
        biased;
        () = end => {}
        () = effect.until_ended(context) => {}
        () = repeat => {}
    }
}

/// A fault that makes no sense for its target, and is skipped for this reason.
pub(crate) struct Inapplicable(pub String);

#[async_trait]
impl Effect for Inapplicable {
    fn changed_nodes(&self, _: &[NodeId]) -> Vec<NodeId> {
        Vec::new()
    }

    async fn apply(&self, _: &Context) -> Result<(), Failure> {
        Err(Failure::NoTarget(self.0.clone()))
    }

    async fn verify_active(&self, _: &Context) -> Measured {
        Err(Failure::NoTarget(self.0.clone()))
    }

    async fn heal(&self, _: &Context) -> Result<(), Failure> {
        Ok(())
    }

    async fn verify_healed(&self, _: &Context) -> Measured {
        Ok(json!({}))
    }
}

/// The cluster and clients that faults act on.
#[derive(Clone)]
pub(crate) struct Context {
    pub cluster: Arc<dyn Cluster>,
    pub roles: Arc<dyn Roles>,
    pub clients: Option<Arc<dyn ClientControl>>,
    /// The brokers are not the reference broker, so nothing is assumed about when they exit.
    pub foreign: bool,
    pub halt: Halt,
    /// The least timeout of a probe, which grows while healing is awaited.
    pub lengthened_timeout: Duration,
}

impl Context {
    /// The context for the next measurement of a wait for healing.
    pub(crate) fn waiting_since(&self, began: Instant) -> Self {
        let longest = self.cluster.time_limits().response;
        Self {
            lengthened_timeout: longest.min(began.elapsed() / LENGTHENING),
            ..self.clone()
        }
    }

    /// The timeout of a probe that a broker must respond to: `short`, or more on a slow cluster.
    pub fn probe_timeout(&self, short: Duration) -> Duration {
        let usual = self.cluster.time_limits().probe;
        short.max(usual).max(self.lengthened_timeout)
    }

    /// How long a fault waits for its target or its effect: `short`, or more on a slow cluster.
    pub(crate) fn effect_timeout(&self, short: Duration) -> Duration {
        short.max(self.cluster.time_limits().effect)
    }

    /// The time that a client takes to reach a broker; `None` if it cannot.
    pub async fn reach(&self, node: NodeId) -> Result<Option<Duration>, Failure> {
        let limit = self.probe_timeout(PROBE_TIMEOUT);
        let reach = self.cluster.reach(node, Listener::Client, limit);
        self.command(node, "reach", reach).await
    }

    /// Skips the rest of a fault if the run is ending. Call it before a step that cannot be undone,
    /// with nothing to await in between. The executor does so before [`Effect::apply`].
    pub(crate) fn skip_if_halted(&self) -> Result<(), Failure> {
        if self.halt.now() {
            return Err(Failure::NoTarget("the run is ending".to_owned()));
        }
        Ok(())
    }

    /// Like [`with_timeout`], for a command that may have to wait until its node is scheduled.
    pub async fn command<T>(
        &self,
        node: NodeId,
        what: &str,
        command: impl Future<Output = Result<T, ClusterError>>,
    ) -> Result<T, Failure> {
        self.long_command(node, what, Duration::ZERO, command).await
    }

    /// Like [`Context::command`], for one that may also wait for the node's process for `time`.
    pub(crate) async fn long_command<T>(
        &self,
        node: NodeId,
        what: &str,
        time: Duration,
        command: impl Future<Output = Result<T, ClusterError>>,
    ) -> Result<T, Failure> {
        // A runtime may probe the broker before and after the command.
        let probes = self.probe_timeout(Duration::ZERO) * 2;
        let limit = COMMAND_TIMEOUT + self.cluster.scheduling_time() + probes + time;
        within(limit, node, what, command).await
    }

    /// A disk that does not respond is reported by the next command to it, or by the run.
    pub async fn disk_usage(&self, node: NodeId, request: UsageRequest) -> Option<DiskUsage> {
        let usage = self.cluster.disk_usage(node, request);
        with_timeout(node, "the disk's usage", usage).await.ok()?
    }

    /// Removes whatever a node's agent installed for one fault.
    pub async fn remove_rules(&self, node: NodeId, tag: &str) -> Result<(), Failure> {
        let tag = Some(tag.to_owned());
        let command = AgentCommand::Heal { tag };
        self.agent(node, command).await.map(|_| ())
    }

    /// Counts the packets that one fault's rules have matched on a node.
    pub async fn packets(&self, node: NodeId, tag: &str) -> Result<u64, Failure> {
        let response = self.agent(node, AgentCommand::Status).await?;
        let own = response.rules.iter().filter(|rule| rule.tag == tag);
        Ok(own.map(|rule| rule.packets).sum())
    }

    /// Sends a command to a node's agent.
    pub async fn agent(&self, node: NodeId, request: AgentCommand) -> Result<AgentReply, Failure> {
        let sent = self.cluster.agent(node, &request);
        let response = self.command(node, request.name(), sent).await?;
        if response.ok {
            return Ok(response);
        }
        let what = format!("the agent's `{}`", request.name());
        let why = response.error.as_deref().unwrap_or("it gave no reason");
        Err(ClusterError::refused(what, node, why).into())
    }

    /// Connects from one node to listeners of others, and optionally sends a request.
    pub async fn probe(
        &self,
        from: NodeId,
        to: &[(NodeId, Listener)],
        limit: Duration,
        say: Option<String>,
    ) -> Result<Vec<ProbeResult>, Failure> {
        let mut addresses = Vec::with_capacity(to.len());
        for (node, listener) in to {
            addresses.push(self.endpoint(*node, *listener)?);
        }
        let command = AgentCommand::Probe(Probe {
            to: addresses,
            timeout_ms: limit.as_millis() as u32,
            say,
        });
        let response = self.agent(from, command).await?;
        if response.probes.len() == to.len() {
            return Ok(response.probes);
        }
        Err(Failure::Measured(format!(
            "the agent of {from:#} probed {} of {} addresses",
            response.probes.len(),
            to.len()
        )))
    }

    /// Like [`Context::until_healed`], for a fault that was healed during another one. The outer
    /// fault may have made a restarted broker exit, as Kafka does without ZooKeeper, so it is
    /// started once more.
    pub(crate) async fn until_healed_nested(&self, effect: &dyn Effect) -> Measured {
        let began = Instant::now();
        // Without an exit code, a broker that is down looks like one that is starting.
        let surely_down = began + self.cluster.healing_limit() / 2;
        loop {
            let failure = match effect.verify_healed(&self.waiting_since(began)).await {
                Ok(measured) => return Ok(measured),
                Err(failure) => failure,
            };
            let late = Instant::now() >= surely_down
                && !process::may_be_starting(self, &failure, began).await;
            if let Failure::Unavailable(node, _) = failure
                && let NodeState::Stopped { code } = process::state(self, node).await?
                && (code.is_some() || late)
            {
                effect.heal(self).await?;
                let mut measured = self.until_healed(effect).await?;
                measured["started-again"] = self.label(node);
                return Ok(measured);
            }
            if late {
                return self.until_healed(effect).await;
            }
            sleep(HEALING_BACKOFF).await;
        }
    }

    /// Repeats the measurement until the fault is gone or the healing limit has passed.
    pub(crate) async fn until_healed(&self, effect: &dyn Effect) -> Measured {
        let limit = self.cluster.healing_limit() + effect.extra_healing_time(self);
        let began = Instant::now();
        let measure = || async move {
            let context = self.waiting_since(began);
            effect.verify_healed(&context).await
        };
        retry(self, limit, measure).await
    }

    /// Repeats a measurement until it succeeds or the healing limit has passed.
    pub(crate) async fn until_measured<F>(&self, measure: impl Fn() -> F) -> Measured
    where
        F: Future<Output = Measured>,
    {
        retry(self, self.cluster.healing_limit(), measure).await
    }
}

/// A process that has exited, and that nothing has started for this long, is not coming back.
pub(crate) const EXITED_FOR: Duration = Duration::from_secs(5);

/// A process that does not respond yet gets the start limit, if that is longer than `limit`.
async fn retry<F>(context: &Context, limit: Duration, measure: impl Fn() -> F) -> Measured
where
    F: Future<Output = Measured>,
{
    let began = Instant::now();
    let mut seen_running = began;
    loop {
        let failure = match measure().await {
            Ok(measured) => return Ok(measured),
            Err(failure) => failure,
        };
        if !process::has_exited(context, &failure).await {
            seen_running = Instant::now();
        }
        let is_late =
            began.elapsed() >= limit && !process::may_be_starting(context, &failure, began).await;
        if is_late || seen_running.elapsed() >= EXITED_FOR {
            return Err(match failure {
                // The caller of the nemesis judges a broker, and names the limit itself.
                Failure::Unavailable(node, _) if !context.is_service(node) => failure,
                _ => process::with_start_limit(context, failure, began),
            });
        }
        sleep(HEALING_BACKOFF).await;
    }
}

/// Verifies that none of a fault's rules is left on a node.
pub(crate) async fn no_rule_left(
    context: &Context,
    node: NodeId,
    tag: &str,
) -> Result<AgentReply, Failure> {
    let response = context.agent(node, AgentCommand::Status).await?;
    match response.rules.iter().find(|rule| rule.tag == tag) {
        None => Ok(response),
        Some(rule) => Err(Failure::Measured(format!(
            "{node:#} still has the rule `{}`",
            rule.what
        ))),
    }
}

/// Runs a runtime command with the standard timeout.
pub(crate) async fn with_timeout<T>(
    node: NodeId,
    what: &str,
    command: impl Future<Output = Result<T, ClusterError>>,
) -> Result<T, Failure> {
    within(COMMAND_TIMEOUT, node, what, command).await
}

async fn within<T>(
    limit: Duration,
    node: NodeId,
    what: &str,
    command: impl Future<Output = Result<T, ClusterError>>,
) -> Result<T, Failure> {
    let Ok(done) = timeout(limit, command).await else {
        let what = what.to_owned();
        return Err(ClusterError::TimedOut { what, node, limit }.into());
    };
    Ok(done?)
}

/// Whether packets passed both ways: the connection was accepted or refused.
pub(crate) fn path_is_open(probe: &ProbeResult) -> bool {
    probe.connect_us.is_some() || probe.error.as_deref() == Some("refused")
}

/// Whether the probe timed out without any response.
pub(crate) fn path_is_cut(probe: &ProbeResult) -> bool {
    probe.connect_us.is_none() && probe.error.as_deref() == Some("timeout")
}

/// Locks the state of an effect, which must be healed even after a panic.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
