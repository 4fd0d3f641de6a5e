//! What follows when a change to the cluster has failed: a move that does not finish is reported,
//! and an upgrade is taken back, so that the cluster is left as it was found.

use std::time::Duration;

use checker_history::observation::NOTE;
use harness_base::history::{self, Kind, Process, Value};
use nemesis_core::executor::ExecutedFault;
use nemesis_core::{
    Action, Cluster, ClusterChange, FaultKind, NemesisError, NodeId, NodeState, Step, StepKind,
};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::failures::NOT_RECOVERED;
use super::{Run, TICK};

const STOP_WITHIN: Duration = Duration::from_secs(25);
const WITHIN: Duration = Duration::from_secs(2);

/// Describes the reassignment of a fault that has been waited for in vain. A later fault may get it
/// going again, so the final recovery need not see it.
pub(super) fn unfinished_move(step: &Step) -> Option<String> {
    let (state, Action::Reassign { partition, .. }) = (&step.value["measured"], &step.fault.action)
    else {
        return None;
    };
    let (id, replicas, isr) = (step.fault.id, &state["replicas"], &state["isr"]);
    (state["listed"] == true).then(|| {
        format!(
            "the reassignment of partition {partition} (fault {id}) did not finish: replicas \
             {replicas}, ISR {isr}"
        )
    })
}

impl Run<'_> {
    /// Whether a command that adds or decommissions a broker has failed because the cluster does
    /// not finish a move. That is then recorded.
    pub(super) async fn is_blocked_by_a_move(&mut self, error: &NemesisError) -> bool {
        let NemesisError::Cluster { id, fault, .. } = error else {
            return false;
        };
        let (clients, began) = (self.topics[0].clone(), Instant::now());
        while fault == FaultKind::AddBroker.name() && !self.is_interrupted() {
            let listed =
                (self.testbed.direct).reassignments(&clients.topic, clients.partitions, WITHIN);
            let Some(partition) = listed.await.ok().and_then(|it| it.first().copied()) else {
                break;
            };
            if began.elapsed() >= self.config.workload.recovery_limit {
                self.session.recorder.observe(NOTE, error);
                let what = format!(
                    "the reassignment of partition {partition} (fault {id}) did not finish"
                );
                self.session.recorder.not_recovered(&what);
                self.summary.violated(NOT_RECOVERED, what);
                return true;
            }
            sleep(TICK * 5).await;
        }
        false
    }

    /// The user has chosen these replicas, so the report says why they were not assigned.
    pub(super) fn note_impossible_moves(&self, faults: &[ExecutedFault]) {
        for ExecutedFault { fault, skipped, .. } in faults {
            if let (Action::Reassign { replicas, .. }, Some(why)) = (&fault.action, skipped)
                && !replicas.is_empty()
            {
                let note = format!("Fault {} (reassignment) was skipped: {why}.", fault.id);
                self.session.recorder.observe(NOTE, note);
            }
        }
    }

    pub(super) async fn roll_back(&mut self, faults: &[ExecutedFault]) {
        let upgraded = upgraded(faults);
        let Some(cluster) = self.backend.cluster().filter(|_| !upgraded.is_empty()) else {
            return;
        };
        let note = if faults.iter().any(may_have_finished) {
            "The upgrade was not rolled back, because it may have been finished.".to_owned()
        } else if self.is_interrupted() && !self.config.is_external() {
            return;
        } else if let Err(why) = self.downgrade(&*cluster, &upgraded).await {
            format!("The upgrade could not be rolled back: {why:#}.")
        } else {
            self.unavailable = false;
            "The upgrade was rolled back: every broker runs the first release again.".to_owned()
        };
        notice!("{note}");
        self.session.recorder.observe(NOTE, note);
    }

    /// Each step is a fault in the history, since the checker must know of every restart.
    async fn downgrade(&self, cluster: &dyn Cluster, nodes: &[NodeId]) -> anyhow::Result<()> {
        let (mut down, mut running) = (Vec::new(), Vec::new());
        for &node in nodes.iter().rev() {
            match cluster.state(node).await {
                Ok(NodeState::Stopped { .. }) => down.push(node),
                _ => running.push(node),
            }
        }
        let ids = self.session.schedule.faults.len() + 1..;
        for (id, &node) in ids.zip(down.iter().chain(&running)) {
            let record = |step: StepKind| {
                let fault = FaultKind::Upgrade.name();
                let value = json!({
                    "fault": fault, "id": id, "step": step, "targets": [node], "back": true,
                    "requires": "nothing",
                });
                let event =
                    history::Event::new(Process::Nemesis, Kind::Info, fault, Value::Json(value));
                self.session.recorder.record(event);
            };
            record(StepKind::Asked);
            cluster.stop(node, STOP_WITHIN).await?;
            cluster.change(ClusterChange::Downgrade(node)).await?;
            record(StepKind::Effective);
            cluster.start(node).await?;
            record(StepKind::Healed);
            // The cluster cannot be whole before the last of those that are down has started.
            if !down.contains(&node) || down.last() == Some(&node) {
                self.testbed.ready(cluster.healing_limit()).await?;
                record(StepKind::Verified);
            }
        }
        Ok(())
    }
}

/// The first release may then refuse the brokers' data.
fn may_have_finished(executed: &ExecutedFault) -> bool {
    matches!(executed.fault.action, Action::Upgrade { finish: true, .. })
        && executed.effective_ms.and(executed.healed_ms).is_some()
        && executed.unavailable().is_none()
}

/// The brokers that may run the second release, in the order of their last steps.
fn upgraded(faults: &[ExecutedFault]) -> Vec<NodeId> {
    let mut nodes = Vec::new();
    for executed in faults {
        if let Action::Upgrade { back, .. } = executed.fault.action {
            nodes.retain(|it| !executed.targets.contains(it));
            if !back || executed.verified_ms.is_none() {
                nodes.extend(&executed.targets);
            }
        }
    }
    nodes
}
