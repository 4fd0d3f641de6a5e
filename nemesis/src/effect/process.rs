//! Faults of the process: killed and started again, frozen and let go.
//!
//! A kill bites when the process is gone and nobody accepts on its port; it is healed when the
//! process runs and accepts. A pause bites when the process is measured to stand still and
//! answers nothing (its kernel still accepts); it is healed when it answers.

use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::{join_all, try_join_all};
use serde_json::json;

use super::{Context, Effect, Failure, Measured, SILENCE, within};
use crate::cluster::NodeState;
use crate::node::{Listener, NodeId};

/// A broker that is well answers within this, even on a busy machine.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

pub(super) struct Kill {
    pub node: NodeId,
}

#[async_trait]
impl Effect for Kill {
    fn nodes(&self) -> Vec<NodeId> {
        vec![self.node]
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        within(self.node, "kill", context.cluster.kill(self.node)).await
    }

    async fn bites(&self, context: &Context) -> Measured {
        let state = state(context, self.node).await?;
        if !matches!(state, NodeState::Stopped { .. }) {
            return Err(Failure::Measured(format!("{} is {state:?}", self.node)));
        }
        // From the node itself: whatever the network does, its own kernel answers.
        let to = [(self.node, Listener::Client)];
        let probe = &context.probe(self.node, &to, SILENCE, None).await?[0];
        match &probe.error {
            Some(error) if probe.connect_us.is_none() => {
                Ok(json!({"process": "gone", "client-port": error}))
            }
            _ => Err(Failure::Measured(format!(
                "somebody still accepts on the client port of {}",
                self.node
            ))),
        }
    }

    async fn undo(&self, context: &Context) -> Result<(), Failure> {
        within(self.node, "start", context.cluster.start(self.node)).await
    }

    async fn gone(&self, context: &Context) -> Measured {
        runs_and_answers(context, self.node).await
    }
}

pub(super) struct KillAll {
    pub nodes: Vec<NodeId>,
}

impl KillAll {
    fn each(&self) -> impl Iterator<Item = Kill> {
        self.nodes.iter().map(|&node| Kill { node })
    }
}

#[async_trait]
impl Effect for KillAll {
    fn nodes(&self) -> Vec<NodeId> {
        self.nodes.clone()
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let killed = self
            .each()
            .map(|kill| async move { kill.apply(context).await });
        try_join_all(killed).await.map(|_| ())
    }

    async fn bites(&self, context: &Context) -> Measured {
        let seen = self
            .each()
            .map(|kill| async move { kill.bites(context).await });
        Ok(json!({"killed": self.nodes, "each": try_join_all(seen).await?}))
    }

    async fn undo(&self, context: &Context) -> Result<(), Failure> {
        // One that does not start must not keep the others down.
        let started = self
            .each()
            .map(|kill| async move { kill.undo(context).await });
        join_all(started).await.into_iter().collect()
    }

    async fn gone(&self, context: &Context) -> Measured {
        let seen = self
            .each()
            .map(|kill| async move { kill.gone(context).await });
        Ok(json!({"each": try_join_all(seen).await?}))
    }
}

pub(super) struct Pause {
    pub node: NodeId,
}

#[async_trait]
impl Effect for Pause {
    fn nodes(&self) -> Vec<NodeId> {
        vec![self.node]
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        within(self.node, "pause", context.cluster.pause(self.node)).await
    }

    async fn bites(&self, context: &Context) -> Measured {
        let state = state(context, self.node).await?;
        if state != NodeState::Paused {
            return Err(Failure::Measured(format!("{} is {state:?}", self.node)));
        }
        let (listener, question) = context.cluster.question();
        let to = [(self.node, listener)];
        let probe = &context
            .probe(self.node, &to, SILENCE, Some(question))
            .await?[0];
        if let Some(us) = probe.answer_us {
            let why = format!("{} answered in {us} us while paused", self.node);
            return Err(Failure::Measured(why));
        }
        Ok(json!({
            "process": "paused",
            "accepts": probe.connect_us.is_some(),
            "answers": false,
        }))
    }

    async fn undo(&self, context: &Context) -> Result<(), Failure> {
        within(self.node, "resume", context.cluster.resume(self.node)).await
    }

    async fn gone(&self, context: &Context) -> Measured {
        runs_and_answers(context, self.node).await
    }
}

pub(super) async fn state(context: &Context, node: NodeId) -> Result<NodeState, Failure> {
    within(node, "state", context.cluster.state(node)).await
}

pub(super) async fn runs_and_answers(context: &Context, node: NodeId) -> Measured {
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
        .probe(node, &to, ANSWER_LIMIT, Some(question))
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
