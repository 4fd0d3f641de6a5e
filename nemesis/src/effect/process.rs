//! Operations on broker processes, shared by several fault kinds.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use serde_json::json;

use super::{Context, Failure, Measured, with_timeout};
use crate::cluster::NodeState;
use crate::node::NodeId;

/// A healthy broker responds within this time, even on a busy machine.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn state(context: &Context, node: NodeId) -> Result<NodeState, Failure> {
    with_timeout(node, "state", context.cluster.state(node)).await
}

pub(crate) async fn verify_responsive(context: &Context, node: NodeId) -> Measured {
    let state = state(context, node).await?;
    if state != NodeState::Running {
        let why = match state {
            NodeState::Stopped { code: Some(code) } => {
                format!("the broker of {node} ended again, with exit code {code}; see its log")
            }
            NodeState::Stopped { code: None } => format!("{node} is still down"),
            _ => format!("{node} accepts connections and does not respond"),
        };
        return Err(Failure::Unavailable(node, why));
    }
    let (listener, question) = context.cluster.question();
    let to = [(node, listener)];
    let probe = &context
        .probe(node, &to, RESPONSE_TIMEOUT, Some(question))
        .await?[0];
    match probe.answer_us {
        Some(us) => Ok(json!({"process": "running", "answer-us": us})),
        None => Err(Failure::Unavailable(
            node,
            format!(
                "{node} runs, but its {listener} port does not answer: {}",
                probe.error.as_deref().unwrap_or("no answer")
            ),
        )),
    }
}

pub(crate) async fn start(context: &Context, node: NodeId) -> Result<(), Failure> {
    with_timeout(node, "start", context.cluster.start(node)).await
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
