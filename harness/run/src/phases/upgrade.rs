//! Takes a rolling upgrade back when one of its steps has failed, so that the cluster is left as
//! it was found, and the final reads can show whether it lost anything.

use std::time::Duration;

use checker_history::observation::NOTE;
use nemesis_core::executor::ExecutedFault;
use nemesis_core::{Action, Cluster, ClusterChange, NodeId};

use super::Run;

const STOP_WITHIN: Duration = Duration::from_secs(25);

impl Run<'_> {
    pub(super) async fn roll_back(&mut self, faults: &[ExecutedFault]) {
        let Some(cluster) = self.backend.cluster() else {
            return;
        };
        let upgraded = upgraded(faults);
        let note = match self.downgrade(&*cluster, &upgraded).await {
            Ok(()) => {
                self.unavailable = false;
                "The upgrade was rolled back: every broker runs the first release again.".to_owned()
            }
            Err(why) => format!("The upgrade could not be rolled back: {why:#}."),
        };
        notice!("{note}");
        self.session.recorder.observe(NOTE, note);
    }

    async fn downgrade(&self, cluster: &dyn Cluster, nodes: &[NodeId]) -> anyhow::Result<()> {
        for &node in nodes.iter().rev() {
            cluster.stop(node, STOP_WITHIN).await?;
            cluster.change(ClusterChange::Downgrade(node)).await?;
            cluster.start(node).await?;
            self.testbed.ready(cluster.healing_limit()).await?;
        }
        Ok(())
    }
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
