//! Observations, common to several kinds, that a fault has reached the system under test. That its
//! commands succeeded does not show this, and neither do the harness's own probes.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use super::FaultTask;
use crate::agent::AgentCommand;
use crate::agent::disk::UsageRequest;
use crate::cluster::NodeState;
use crate::effect::process::state;
use crate::effect::{Context, Failure};
use crate::fault::Resolved;
use crate::kind::FaultKind;
use crate::node::NodeId;

const TRAFFIC_POLL: Duration = Duration::from_millis(100);
/// Brokers that are idle still exchange heartbeats within this time.
const TRAFFIC_WITHIN: Duration = Duration::from_secs(4);

pub(super) const NO_TRAFFIC: &str = "no packet of the cluster met its rules";

impl FaultTask {
    /// The packets that the rules of a network fault have matched, if any node counts them.
    pub(super) async fn packets(&self, nodes: &[NodeId]) -> Option<u64> {
        let context = &self.context;
        if !self.fault.action.kind().is_of_links() || context.cluster.firewall().is_some() {
            return None;
        }
        let each = nodes
            .iter()
            .map(|node| context.agent(*node, AgentCommand::Status));
        let replies = join_all(each).await.into_iter().flatten();
        let rules = replies.flat_map(|reply| reply.rules);
        let own = rules.filter(|rule| rule.tag == self.tag);
        own.map(|rule| rule.packets).reduce(u64::saturating_add)
    }

    /// Waits for a packet of the cluster's own, before any probe adds to the count. Only a user's
    /// description of a cluster can name ports or addresses that it does not use.
    pub(super) async fn await_traffic(&mut self, nodes: &[NodeId]) -> Result<(), Failure> {
        // A half-open fault waits for packets by itself.
        if !self.context.foreign || self.fault.action.kind() == FaultKind::HalfOpen {
            return Ok(());
        }
        let patience = self.context.effect_timeout(TRAFFIC_WITHIN);
        let deadline = self.end_time().max(Instant::now() + patience);
        while self.packets(nodes).await == Some(0) {
            let again = Instant::now() + TRAFFIC_POLL;
            if again > deadline || !self.halt.sleep_until(again).await {
                return Err(Failure::NoTarget(format!(
                    "{NO_TRAFFIC}; that link is idle, or the nodes use other `ports` or addresses \
                     than the harness was told"
                )));
            }
        }
        Ok(())
    }

    /// The files that a power loss has left in a state that is rare on ext4 and XFS, as a field of
    /// the fault's step.
    pub(super) async fn harshness(&self, nodes: &[NodeId]) -> Option<(String, Value)> {
        let context = &self.context;
        if !self.fault.action.kind().is_power_loss() {
            return None;
        }
        let mut found = Vec::new();
        for &node in nodes {
            let usage = context.disk_usage(node, UsageRequest::Report).await;
            for (what, path) in usage.into_iter().flat_map(|usage| usage.harsher) {
                let path = path.to_string_lossy();
                found.push(json!({"target": context.label(node), "what": what, "path": path}));
            }
        }
        (!found.is_empty()).then(|| ("harsher-than-ext4".to_owned(), Value::Array(found)))
    }
}

/// Looks once at a chained fault that was just applied, and returns why it shows no effect.
pub(super) async fn why_missed(
    context: &Context,
    kind: FaultKind,
    resolved: &Resolved,
) -> Option<String> {
    // A firewall counts no packets, and looking at a client takes no time.
    if kind.is_of_links() && context.cluster.firewall().is_some() || kind.is_of_clients() {
        return match resolved.effect.verify_active(context).await {
            Err(Failure::Measured(why) | Failure::NoTarget(why)) => Some(why),
            Ok(_) | Err(Failure::Cluster(_) | Failure::Unavailable(..)) => None,
        };
    }
    // A disk has seen the broker reach a point.
    if !kind.stops_brokers() || kind.is_at_points() {
        return None;
    }
    for &node in &resolved.changed {
        if let Ok(NodeState::Running) = state(context, node).await {
            return Some(format!("{node:#} kept running"));
        }
    }
    None
}

/// The fields of the step that reports a fault as skipped, although it may have been begun.
pub(super) fn skipped_step(why: &str, resolved: &Resolved) -> Map<String, Value> {
    let mut fields = Map::from_iter([("why".to_owned(), json!(why))]);
    fields.extend(side_effects(resolved));
    fields
}

/// The field that says what a fault has done although it does not count.
pub(super) fn side_effects(resolved: &Resolved) -> Option<(String, Value)> {
    let effect = resolved.effect.side_effect()?;
    Some(("side-effects".to_owned(), json!([effect])))
}
