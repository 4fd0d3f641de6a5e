//! Operations on the processes of brokers and services, shared by several fault kinds.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{Context, Failure, Measured, PROBE_TIMEOUT};
use crate::agent::ProbeResult;
use crate::cluster::NodeState;
use crate::node::{Listener, NodeId};
use crate::roles::ReplicaSet;

/// The least time that a broker gets for its response to a probe.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a broker must stay in every ISR. Just after its restart, the metadata may still list it
/// on the strength of its previous process.
pub(crate) const SETTLE: Duration = Duration::from_secs(2);
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn state(context: &Context, node: NodeId) -> Result<NodeState, Failure> {
    context
        .command(node, "state", context.cluster.state(node))
        .await
}

pub(crate) async fn kill(context: &Context, node: NodeId) -> Result<(), Failure> {
    let kill = context.cluster.kill(node);
    context.command(node, "kill", kill).await
}

pub(crate) async fn verify_stopped(context: &Context, node: NodeId) -> Result<(), Failure> {
    match state(context, node).await? {
        NodeState::Stopped { .. } => Ok(()),
        other => Err(Failure::Measured(format!("{node:#} is {other:?}"))),
    }
}

/// Verifies that a process has ended, and has left nothing that serves its port.
pub(crate) async fn verify_gone(context: &Context, node: NodeId) -> Measured {
    verify_stopped(context, node).await?;
    if context.service(node).is_some_and(|it| it.port.is_none()) {
        return Ok(json!({"process": "gone"}));
    }
    // From the node itself: whatever the network does, its own kernel answers.
    let to = [(node, Listener::Client)];
    let probe = &context.probe(node, &to, PROBE_TIMEOUT, None).await?[0];
    match &probe.error {
        Some(error) if probe.connect_us.is_none() => {
            Ok(json!({"process": "gone", "client-port": error}))
        }
        _ => Err(Failure::Measured(format!(
            "the port of {node:#} still accepts connections; the process that was ended may only \
             have launched the server"
        ))),
    }
}

pub(crate) async fn verify_responsive(context: &Context, node: NodeId) -> Measured {
    let state = state(context, node).await?;
    if state != NodeState::Running && !is_only_slow(context, node, state).await? {
        let why = match state {
            NodeState::Stopped { code: Some(code) } => {
                format!("{node:#} exited again, with exit code {code}; see its log")
            }
            NodeState::Stopped { code: None } => format!("{node:#} is still down"),
            _ => format!("{node:#} accepts connections and does not respond"),
        };
        return Err(Failure::Unavailable(node, why));
    }
    if let Some(service) = context.service(node) {
        return verify_listening(context, node, service.port).await;
    }
    let (listener, _) = context.cluster.question();
    let probe = ask(context, node).await?;
    match probe.answer_us {
        Some(us) => Ok(json!({"process": "running", "answer-us": us})),
        None if is_standby(context).await? => Ok(json!({"process": "running", "standby": true})),
        None => Err(Failure::Unavailable(
            node,
            format!(
                "{node:#} is running, but its {listener} port does not respond: {}",
                probe.error.as_deref().unwrap_or("no response")
            ),
        )),
    }
}

/// Sends the cluster's health check to a broker, from its own node.
async fn ask(context: &Context, node: NodeId) -> Result<ProbeResult, Failure> {
    let (listener, question) = context.cluster.question();
    let to = [(node, listener)];
    let limit = context.probe_timeout(RESPONSE_TIMEOUT);
    let mut probes = context.probe(node, &to, limit, Some(question)).await?;
    Ok(probes.remove(0))
}

/// A runtime that cannot see a broker's process calls it paused if it misses a short probe.
async fn is_only_slow(context: &Context, node: NodeId, state: NodeState) -> Result<bool, Failure> {
    let is_lengthened = context.lengthened_timeout > RESPONSE_TIMEOUT;
    if state != NodeState::Paused || !is_lengthened || context.is_service(node) {
        return Ok(false);
    }
    Ok(ask(context, node).await?.answer_us.is_some())
}

/// Whether a process that has been awaited since `began` may yet respond within the start limit.
pub(crate) async fn may_be_starting(context: &Context, failure: &Failure, began: Instant) -> bool {
    let Failure::Unavailable(node, _) = failure else {
        return false;
    };
    let limit = context.cluster.time_limits().start.time;
    if began.elapsed() >= limit || (context.halt.is_interrupted)() {
        return false;
    }
    let state = state(context, *node).await;
    !matches!(state, Ok(NodeState::Stopped { code: Some(_) }))
}

/// Names the start limit, if a process has been unavailable for all of it.
pub(crate) fn with_start_limit(context: &Context, failure: Failure, began: Instant) -> Failure {
    let Failure::Unavailable(node, why) = failure else {
        return failure;
    };
    let limit = context.cluster.time_limits().start;
    Failure::Unavailable(node, limit.explain(why, began.elapsed()))
}

/// Waits until a broker that responds is in the ISR of each of its partitions, or has had ample
/// time for that. A replica that never catches up is for the checker to judge.
pub(crate) async fn until_in_sync(context: &Context, node: NodeId) -> Measured {
    let began = Instant::now();
    let mut behind_at = began;
    let has_it = |set: &ReplicaSet| set.in_sync.contains(&node) || !set.replicas.contains(&node);
    loop {
        let mut measured = verify_responsive(context, node).await?;
        let sets = context.roles.replica_sets().await;
        if !sets.is_some_and(|sets| sets.iter().all(has_it)) {
            behind_at = Instant::now();
        }
        let in_sync = behind_at.elapsed() >= SETTLE;
        if in_sync || began.elapsed() >= 2 * context.cluster.healing_limit() {
            measured["in-sync"] = json!(in_sync);
            measured["catch-up-ms"] = json!((behind_at - began).as_millis() as u64);
            return Ok(measured);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether so many brokers respond that the silent ones can all be standbys.
async fn is_standby(context: &Context) -> Result<bool, Failure> {
    let (standbys, mut silent) = (context.cluster.standbys(), 0);
    for node in context.cluster.nodes().into_iter().filter(|_| standbys > 0) {
        silent += usize::from(ask(context, node).await?.answer_us.is_none());
    }
    Ok((1..=standbys).contains(&silent))
}

/// Whether a node is unavailable because its process has failed by itself, and not by a signal.
pub(crate) async fn has_exited(context: &Context, failure: &Failure) -> bool {
    let Failure::Unavailable(node, _) = failure else {
        return false;
    };
    has_failed_by_itself(context, *node).await
}

/// Whether the process of any broker has failed by itself.
pub(crate) async fn has_any_exited(context: &Context) -> bool {
    let nodes = context.cluster.nodes().into_iter();
    let each = nodes.map(|node| has_failed_by_itself(context, node));
    join_all(each).await.contains(&true)
}

async fn has_failed_by_itself(context: &Context, node: NodeId) -> bool {
    let has_failed = matches!(
        state(context, node).await,
        Ok(NodeState::Stopped { code: Some(1..128) })
    );
    has_failed && !context.cluster.is_being_restarted(node).await
}

/// A service does not speak Kafka's protocol, so it counts as up when its port is open.
async fn verify_listening(context: &Context, node: NodeId, port: Option<u16>) -> Measured {
    let Some(port) = port else {
        return Ok(json!({"process": "running"}));
    };
    let to = [(node, Listener::Client)];
    match context.probe(node, &to, RESPONSE_TIMEOUT, None).await?[0].connect_us {
        Some(us) => Ok(json!({"process": "running", "connect-us": us})),
        None => {
            let why =
                format!("{node:#} is running, but does not accept connections on port {port}");
            Err(Failure::Unavailable(node, why))
        }
    }
}

/// Starts the brokers that have exited, and returns them once they respond. A broker may exit when
/// it loses a service that it depends on.
pub(crate) async fn restart_exited(context: &Context) -> Result<Vec<NodeId>, Failure> {
    let mut exited = Vec::new();
    for node in context.cluster.nodes() {
        if matches!(state(context, node).await?, NodeState::Stopped { .. }) {
            exited.push(node);
        }
    }
    start_all(context, &exited).await?;
    let respond = || verify_all_responsive(context, &exited);
    context.until_measured(respond).await?;
    Ok(exited)
}

pub(crate) async fn start(context: &Context, node: NodeId) -> Result<(), Failure> {
    let limit = context.cluster.time_limits().start.time;
    context
        .long_command(node, "start", limit, context.cluster.start(node))
        .await
}

pub(crate) async fn start_all(context: &Context, nodes: &[NodeId]) -> Result<(), Failure> {
    // A broker that fails to start must not keep the others down.
    let started = join_all(nodes.iter().map(|node| start(context, *node))).await;
    started.into_iter().collect()
}

pub(crate) async fn verify_all_responsive(context: &Context, nodes: &[NodeId]) -> Measured {
    let each = nodes.iter().map(|node| verify_responsive(context, *node));
    Ok(json!(try_join_all(each).await?))
}
