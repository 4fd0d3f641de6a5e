//! Follows the coordinators of a simulation by looking into its brokers. A request or a timer would
//! change the history of every seed.

use std::future::poll_fn;
use std::pin::pin;

use broker_base::types::BrokerId;
use broker_rules::controller::image::PartitionImage;
use checker_history::observation::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use harness_base::history::Recorder;
use harness_cluster::runtime::sim::SimCluster;
use harness_kafka::kafka::PartitionView;

use crate::coordinators::Changes;

/// Awaits `work`, and records the changes whenever that wakes up.
pub(super) async fn followed_during<T>(
    cluster: &SimCluster,
    recorder: Recorder,
    work: impl Future<Output = T>,
) -> T {
    let mut changes = Changes::recorded_by(recorder);
    let mut known_index = 0;
    let mut work = pin!(work);
    poll_fn(|context| {
        let image = cluster.newest_metadata().map(|handle| handle.image());
        if let Some(image) = image.filter(|image| image.index > known_index) {
            known_index = image.index;
            for name in [OFFSETS_TOPIC, TRANSACTIONS_TOPIC] {
                let topic = image.topic_by_name(name).into_iter();
                let partitions = topic.flat_map(|topic| &topic.partitions);
                let views = partitions.map(|partition| view_of(partition));
                changes.note(name, (0..).zip(views).collect());
            }
        }
        work.as_mut().poll(context)
    })
    .await
}

fn view_of(partition: &PartitionImage) -> PartitionView {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.get()).collect();
    PartitionView {
        leader: partition.leader.map(|id| id.get()),
        epoch: partition.leader_epoch.get(),
        replicas: ids(&partition.replicas),
        isr: ids(&partition.isr),
    }
}
