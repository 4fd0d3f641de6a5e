//! The operator of a simulated cluster, who does what `docs/broker/guarantees.md` asks of one.
//!
//! With `min.insync.replicas=1`, a leader may commit alone. If it then loses its disk, the cluster
//! cannot know whether another replica is complete, and the partition waits for a forced election.
//! The fault `new-disk` knows, because it never destroys a last copy. So the longest log must have
//! every acknowledged record, and the checker excuses nothing.
//!
//! The operator leaves every other offline partition alone, since the cluster must recover it.

use std::sync::Arc;
use std::time::Duration;

use broker_base::types::{BrokerId, TopicPartition};
use broker_meta::handle::MetadataHandle;
use broker_rules::controller::command::Command;
use broker_rules::controller::image::{MetadataImage, PartitionImage, TopicImage};
use harness_base::history::{Event, Kind, Process, Recorder, Value};
use harness_cluster::runtime::sim::SimCluster;
use nemesis_core::NodeId;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::disks::offsets_on;
use crate::backend::Stop;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Forces the elections that are due, until it is stopped.
pub async fn run(cluster: Arc<SimCluster>, recorder: Recorder, mut stop: Stop) {
    let watch = async {
        loop {
            sleep(POLL_INTERVAL).await;
            if let Some(metadata) = cluster.newest_metadata() {
                force_elections(&cluster, &metadata, &recorder).await;
            }
        }
    };
    tokio::select! {
        biased;
        // An error means that the sender was dropped.
        _ = stop.wait_for(|stop| *stop) => {}
        () = watch => {}
    }
}

async fn force_elections(cluster: &SimCluster, metadata: &MetadataHandle, recorder: &Recorder) {
    let image = metadata.image();
    for topic in image.topics.values() {
        for (partition, state) in topic.numbered() {
            if !needs_operator(&image, topic, state) {
                continue;
            }
            let Some(leader) = longest_log(cluster, partition, &state.replicas) else {
                continue;
            };
            let election = metadata.propose(Command::ElectUnclean { partition, leader });
            if let Ok(Ok(_)) = timeout(ELECTION_TIMEOUT, election).await {
                let what = json!({
                    "topic": topic.name,
                    "partition": partition.partition,
                    "leader": leader.get(),
                });
                let value = Value::Json(what);
                let event = Event::new(Process::Nemesis, Kind::Info, "forced-election", value);
                recorder.record(event);
            }
        }
    }
}

/// Whether the partition has lost the only log that was known to be complete, and all its replicas
/// are back.
fn needs_operator(image: &MetadataImage, topic: &TopicImage, state: &PartitionImage) -> bool {
    let has_candidate = state.last_known_leader.is_some() || !state.elr.is_empty();
    let are_all_back = state.replicas.iter().all(|id| image.is_active(*id));
    topic.min_isr(state) == 1 && !has_candidate && are_all_back
}

/// The replica with the highest log end offset, provided that every log can be read.
fn longest_log(
    cluster: &SimCluster,
    partition: TopicPartition,
    replicas: &[BrokerId],
) -> Option<BrokerId> {
    let mut ends = Vec::new();
    for replica in replicas {
        let of_broker = offsets_on(cluster, NodeId(replica.get().unsigned_abs()))?;
        let end = of_broker.get(&partition).map(|log| log.end);
        ends.push((end, *replica));
    }
    let (_, longest) = ends.into_iter().max()?;
    Some(longest)
}
