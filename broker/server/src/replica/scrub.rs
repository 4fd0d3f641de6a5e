//! The scrubber: continuously verifies the log on disk at a limited rate, to find corruption while
//! other replicas still have intact copies. Cached batches are verified after their eviction.

use std::sync::Arc;
use std::time::Duration;

use broker_base::types::{Offset, TopicPartition};
use tokio::sync::watch;

use crate::replica::manager::ReplicaManager;

/// Delay between two steps.
const PAUSE: Duration = Duration::from_millis(100);
/// Delay between two full scans.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until `ended`, reading at most `per_second` bytes a second; 0 disables scrubbing.
pub(super) async fn run(
    manager: Arc<ReplicaManager>,
    per_second: usize,
    mut ended: watch::Receiver<bool>,
) {
    if per_second == 0 {
        return;
    }
    tokio::select! {
        biased;
        _ = ended.wait_for(|ended| *ended) => {}
        () = scrub_forever(&manager, per_second.div_ceil(10)) => {}
    }
}

async fn scrub_forever(manager: &ReplicaManager, bytes: usize) {
    let mut at: Option<(TopicPartition, Offset)> = None;
    loop {
        tokio::time::sleep(PAUSE).await;
        let routing = manager.routing();
        let mut rest = routing.partitions_from(at.map(|(tp, _)| tp));
        let (first, second) = (rest.next(), rest.next());
        drop(rest);
        let Some(partition) = first else {
            at = None;
            drop(routing);
            tokio::time::sleep(SCAN_INTERVAL).await;
            continue;
        };
        let tp = partition.tp();
        let view = partition.view();
        let begin = match at {
            Some((known, offset)) if known == tp => offset,
            _ => view.log_start(),
        };
        let (next, damaged) = view.scrub(begin, bytes);
        if let Some(offset) = damaged {
            partition.damaged_at(offset);
        }
        at = match next < view.end() {
            true => Some((tp, next)),
            false => second.map(|later| (later.tp(), Offset::ZERO)),
        };
        if at.is_none() {
            drop(routing);
            tokio::time::sleep(SCAN_INTERVAL).await;
        }
    }
}
