//! What follows when a change to the cluster has failed: a move that does not finish is reported,
//! and an upgrade is taken back, so that the cluster is left as it was found.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use checker_history::observation::ADDED_AND_REMOVED;
use harness_base::history::{self, Kind, Process, Recorder, Stall, Value};
use harness_base::interrupt::{self, Leftover, Reminder};
use harness_base::limits::{Limit, Unmet, Wait};
use harness_base::note::{self, Note};
use harness_base::threads::lock;
use nemesis_core::executor::ExecutedFault;
use nemesis_core::{
    Action, Cluster, ClusterChange, FaultKind, NemesisError, NodeId, NodeState, Step, StepKind,
};
use serde_json::json;
use tokio::time::sleep;

use super::{Run, TICK};

const WITHIN: Duration = Duration::from_secs(2);

/// Records a stall if the nemesis has waited in vain for a reassignment. A later fault may get it
/// going again, so the final recovery need not see it.
#[derive(Default)]
pub(super) struct MoveWatch {
    by_fault: Mutex<BTreeMap<u32, Wait<'static>>>,
}

impl MoveWatch {
    pub fn step(&self, step: &Step, limit: Limit, recorder: &Recorder) {
        let Action::Reassign { partition, .. } = &step.fault.action else {
            return;
        };
        let id = step.fault.id;
        let mut waits = lock(&self.by_fault);
        let wait = waits.entry(id).or_insert_with(|| limit.wait(&|| false));
        let state = &step.value["measured"];
        if state["listed"] != true {
            return;
        }
        let missing = format!(
            "the reassignment of partition {partition} (fault {id}) did not finish: replicas {}, \
             ISR {}",
            state["replicas"], state["isr"]
        );
        let mut details = json!({});
        if let Some(brokers) = state.get(ADDED_AND_REMOVED) {
            details[ADDED_AND_REMOVED] = brokers.clone();
        }
        if let Err(Unmet::Expired(expired)) = wait.check(missing) {
            recorder.stall(Stall::Recovery, expired, details);
        }
    }
}

/// Tells the user which brokers have the second release, should the harness end before it has taken
/// them back. `harness heal` does not do that: by then the user may have finished the upgrade.
#[derive(Clone)]
pub(super) struct UpgradeReminders {
    /// A cluster that the harness has started is removed as a whole.
    is_external: bool,
    by_broker: Arc<Mutex<BTreeMap<NodeId, Reminder>>>,
}

impl UpgradeReminders {
    pub fn new(is_external: bool) -> Self {
        let by_broker = Arc::default();
        Self {
            is_external,
            by_broker,
        }
    }

    pub fn step(&self, step: &Step) {
        let Action::Upgrade { back, .. } = step.fault.action else {
            return;
        };
        for &node in step.targets.iter().filter(|_| self.is_external) {
            match step.kind {
                StepKind::Asked if !back => {
                    let what = format!(
                        "{node:#} may have the second release; unless `finish-upgrade` has run, \
                         stop it, run `downgrade`, and start it"
                    );
                    let reminder = interrupt::remind_of(Leftover::ForTheUser(what));
                    lock(&self.by_broker).insert(node, reminder);
                }
                StepKind::Effective if back => self.remove(node),
                StepKind::Verified if step.value["measured"]["finished"] == true => self.clear(),
                _ => {}
            }
        }
    }

    fn remove(&self, node: NodeId) {
        lock(&self.by_broker).remove(&node);
    }

    fn keep_only(&self, nodes: &[NodeId]) {
        lock(&self.by_broker).retain(|node, _| nodes.contains(node));
    }

    pub fn clear(&self) {
        self.keep_only(&[]);
    }

    /// Keeps the remaining ones after the run, for the last message of the process.
    fn keep_until_exit(&self) {
        std::mem::forget(std::mem::take(&mut *lock(&self.by_broker)));
    }
}

impl Run<'_> {
    /// Whether a command that adds or decommissions a broker has failed because the cluster does
    /// not finish a move. That is then recorded.
    pub(super) async fn is_blocked_by_a_move(&mut self, error: &NemesisError) -> bool {
        let NemesisError::Cluster { id, fault, .. } = error else {
            return false;
        };
        let clients = self.topics[0].clone();
        let wait = self.wait(self.limits().recovery());
        while fault == FaultKind::AddBroker.name() && !self.is_interrupted() {
            let listed =
                (self.testbed.direct).reassignments(&clients.topic, clients.partitions, WITHIN);
            let Some(partition) = listed.await.ok().and_then(|it| it.first().copied()) else {
                break;
            };
            let what =
                format!("the reassignment of partition {partition} (fault {id}) did not finish");
            if let Err(Unmet::Expired(expired)) = wait.check(what) {
                self.record_note(note::Kind::FailureDetail, error);
                self.not_recovered(expired.into());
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
                self.record_note(note::Kind::FaultCutShort, note);
            }
        }
    }

    /// The brokers keep the second release, so that the final recovery judges the one that has not
    /// rejoined.
    pub(super) fn note_unfinished_upgrade(&self, faults: &[ExecutedFault]) {
        let mut reasons = faults
            .iter()
            .filter_map(ExecutedFault::why_upgrade_is_unfinished);
        if let Some(why) = reasons.next_back() {
            let note = format!("The upgrade was neither finished nor rolled back: {why}.");
            self.note_upgrade_not_shown(&note);
        }
    }

    fn note_upgrade_not_shown(&self, text: &str) {
        notice!("{text}");
        let note = Note::new(note::Kind::UpgradeNotShown, text).of_flag_named("nemesis");
        self.session.recorder.note(note);
    }

    /// A verdict claims only what was checked.
    pub(super) fn note_unknown_release(&self, faults: &[ExecutedFault]) {
        if faults.iter().any(ExecutedFault::is_release_unknown) {
            let note = "The upgrade has restarted brokers, but nothing shows that their release \
                        has changed. Give the driver a command `release` that prints it.";
            self.note_upgrade_not_shown(note);
        }
    }

    pub(super) async fn roll_back(&mut self, faults: &[ExecutedFault]) {
        let upgraded = upgraded(faults);
        self.upgrades.keep_only(&upgraded);
        let Some(cluster) = self.backend.cluster().filter(|_| !upgraded.is_empty()) else {
            return;
        };
        let note = if faults.iter().any(may_have_finished) {
            self.upgrades.clear();
            "The upgrade was not rolled back, because it may have been finished.".to_owned()
        } else if self.is_interrupted() && !self.config.is_external() {
            return;
        } else if let Err(why) = self.downgrade(&*cluster, &upgraded).await {
            self.upgrades.keep_until_exit();
            format!("The upgrade could not be rolled back: {why:#}.")
        } else {
            self.unavailable = false;
            "The upgrade was rolled back: every broker runs the first release again.".to_owned()
        };
        notice!("{note}");
        self.record_note(note::Kind::FailureDetail, note);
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
            // The harness would end while this broker is down.
            anyhow::ensure!(!self.is_aborted(), "the run was aborted");
            record(StepKind::Asked);
            let restart = async {
                cluster.stop(node, self.limits().stop().time()).await?;
                if let Err(error) = cluster.change(ClusterChange::Downgrade(node)).await {
                    // A broker of the second release is better than none.
                    cluster.start(node).await?;
                    return Err(error);
                }
                self.upgrades.remove(node);
                record(StepKind::Effective);
                cluster.start(node).await
            };
            self.restarting(vec![node], restart).await??;
            record(StepKind::Healed);
            // The cluster cannot be whole before the last of those that are down has started.
            if !down.contains(&node) || down.last() == Some(&node) {
                let wait = self.wait_unless_aborted(self.limits().start());
                self.testbed.ready(wait).await?;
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
        && executed.why_upgrade_is_unfinished().is_none()
}

/// The brokers that may run the second release, in the order of their last steps.
fn upgraded(faults: &[ExecutedFault]) -> Vec<NodeId> {
    let mut nodes = Vec::new();
    for executed in faults {
        if let Action::Upgrade { back, .. } = executed.fault.action
            && !executed.has_left_release_unchanged()
        {
            nodes.retain(|node| !executed.targets.contains(node));
            if !back || executed.verified_ms.is_none() {
                nodes.extend(&executed.targets);
            }
        }
    }
    nodes
}
