//! Preferred leader election: the active controller moves leaderships back to preferred replicas,
//! so that a restarted broker takes its share of the load again.
//!
//! A partition must be unchanged across two consecutive checks, so that a flapping broker is not
//! given leaderships that it would lose again.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_rules::controller::command::{Command, MAX_ELECTIONS};
use broker_rules::controller::election;

use crate::raft::Core;

/// Checks for leader imbalance periodically. Runs until it is dropped.
pub async fn run(core: Arc<Core>) {
    if !core.config.auto_leader_rebalance {
        return;
    }
    let mut before = BTreeSet::new();
    loop {
        tokio::time::sleep(core.config.leader_imbalance_check_interval).await;
        let image = core.image();
        let partitions = image.topics.values().flat_map(|topic| topic.numbered());
        let now: BTreeSet<_> = partitions
            .filter(|(_, partition)| election::can_prefer(partition))
            .map(|(at, partition)| (at, partition.leader_epoch, partition.partition_epoch))
            .collect();
        if core.controller_term().is_some() && image.all_upgraded() {
            let steady = now.intersection(&before);
            let steady: Vec<_> = steady.map(|(at, epoch, _)| (*at, *epoch)).collect();
            for some in steady.chunks(MAX_ELECTIONS) {
                tracing::info!(partitions = some.len(), "electing preferred leaders");
                // The next check retries an undecided election.
                core.propose_here(Command::ElectPreferred(some.to_vec()))
                    .await;
            }
        }
        before = now;
    }
}
