//! Requests and answers between clients and brokers: lost, late, twice, or answered by others.
//!
//! It bites when at least one of them has been hit, which whoever stands between counts when it is
//! done. Where none came by that could be, there was nothing to be hit. It is gone when nothing of
//! it holds any more and the clients' port accepts.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{Context, Effect, Failure, Measured, SILENCE, within};
use crate::node::{Listener, NodeId};
use crate::wire::{WireFault, WireOrder, WireStatus};

/// Clients that have anything to do with a broker ask it within this time.
const TRAFFIC_LIMIT: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Wire {
    tag: String,
    nodes: Vec<NodeId>,
    fault: WireFault,
    /// What had been done when it was taken back.
    told: Mutex<Value>,
}

impl Wire {
    pub fn new(tag: &str, nodes: Vec<NodeId>, fault: WireFault) -> Self {
        Self {
            tag: tag.to_owned(),
            nodes,
            fault,
            told: Mutex::default(),
        }
    }

    async fn order(
        &self,
        context: &Context,
        node: NodeId,
        order: &WireOrder,
    ) -> Result<Vec<WireStatus>, Failure> {
        let mut status = within(node, "wire", context.cluster.wire(node, order)).await?;
        status.retain(|status| status.tag == self.tag);
        Ok(status)
    }

    /// What came by and what was hit, at all nodes together.
    async fn counts(&self, context: &Context) -> Result<WireStatus, Failure> {
        let mut sum = WireStatus::default();
        for node in &self.nodes {
            for status in self.order(context, *node, &WireOrder::Status).await? {
                sum.seen += status.seen;
                sum.hit += status.hit;
                sum.client = sum.client.or(status.client);
            }
        }
        Ok(sum)
    }
}

/// For the history.
fn to_json(counts: &WireStatus) -> Value {
    let mut told = json!({"seen": counts.seen, "hit": counts.hit});
    if let Some(client) = counts.client {
        told["client"] = json!(client.to_string());
    }
    told
}

#[async_trait]
impl Effect for Wire {
    fn nodes(&self) -> Vec<NodeId> {
        self.nodes.clone()
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        for node in &self.nodes {
            let (tag, fault) = (self.tag.clone(), self.fault);
            self.order(context, *node, &WireOrder::Begin { tag, fault })
                .await?;
        }
        Ok(())
    }

    async fn bites(&self, context: &Context) -> Measured {
        let began = Instant::now();
        loop {
            let counts = self.counts(context).await?;
            if counts.hit > 0 {
                return Ok(to_json(&counts));
            }
            if began.elapsed() > TRAFFIC_LIMIT {
                let (seen, seconds) = (counts.seen, TRAFFIC_LIMIT.as_secs());
                let why = format!("of {seen} that came by in {seconds} s none was hit");
                return Err(Failure::Moot(why));
            }
            sleep(PAUSE).await;
        }
    }

    async fn undo(&self, context: &Context) -> Result<(), Failure> {
        if let Ok(counts) = self.counts(context).await
            && counts.seen > 0
        {
            *self.told.lock().unwrap_or_else(PoisonError::into_inner) = to_json(&counts);
        }
        let tag = self.tag.clone();
        let order = WireOrder::End { tag };
        let each = self
            .nodes
            .iter()
            .map(|node| self.order(context, *node, &order));
        // One that does not obey must not keep the others ill.
        join_all(each)
            .await
            .into_iter()
            .try_for_each(|done| done.map(|_| ()))
    }

    async fn gone(&self, context: &Context) -> Measured {
        for node in &self.nodes {
            if !self
                .order(context, *node, &WireOrder::Status)
                .await?
                .is_empty()
            {
                return Err(Failure::Measured(format!("{node} still has it")));
            }
            let reach = context.cluster.reach(*node, Listener::Client, SILENCE);
            if within(*node, "reach", reach).await?.is_none() {
                let why = format!("a client cannot connect to {node}");
                return Err(Failure::Measured(why));
            }
        }
        let told = self.told.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(json!({"holds": false, "all-in-all": *told}))
    }
}
