//! Observes a topic while the run goes on, before the cleaner or a truncation removes the evidence.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value as Json, json};
use tokio::time::sleep;

use super::logs::{FollowedTopic, Reading};
use super::{Inspector, WITHIN};
use crate::kafka::{Brokers, newest};

const INTERVAL: Duration = Duration::from_millis(500);
/// The number of leader epochs for which a replica is asked after an election.
const EPOCHS_ASKED: usize = 4;
/// A replica responds to a Fetch request from beyond its log with the end of the fetcher's last
/// epoch (KIP-595). Unlike OffsetForLeaderEpoch, that also works on a follower of Apache Kafka.
const BEYOND_ANY_LOG: i64 = 1 << 48;

impl Inspector {
    /// Reads the topic's logs again and again. After each election in a topic of the run, `note`
    /// gets the value of a `replica-epochs` observation. It may be cancelled at any time.
    pub async fn follow(all: &Brokers, topic: &mut FollowedTopic, note: impl Fn(Json)) {
        let inspector = Self {
            brokers: all.outside_run(&all.ids()),
            silent: Vec::new(),
        };
        let mut epochs = BTreeMap::new();
        loop {
            let views = inspector.brokers.views(Some(&topic.name), WITHIN).await;
            // Each request to another broker would wait for its timeout.
            let responds = |broker: &i32| views.contains_key(broker);
            let mut partitions = newest(&views);
            for view in partitions.values_mut() {
                view.leader = view.leader.filter(responds);
            }
            for (&number, view) in partitions.iter().filter(|_| !topic.is_internal()) {
                let known = epochs.entry(number).or_insert(view.epoch);
                if view.epoch <= *known || view.leader.is_none() || view.replicas.len() < 2 {
                    continue;
                }
                *known = view.epoch;
                let mut replicas = Vec::new();
                for broker in view.replicas.iter().copied().filter(responds) {
                    let ends = inspector.epoch_ends(broker, (&topic.name, number), view.epoch);
                    replicas.push((broker, ends.await));
                }
                replicas.retain(|(_, ends)| !ends.is_empty());
                note(json!({
                    "key": format!("{}-{number}", topic.name),
                    "leader": view.leader,
                    "epoch": view.epoch,
                    "replicas": replicas,
                }));
            }
            inspector.read(topic, &partitions, Reading::DuringRun).await;
            sleep(INTERVAL).await;
        }
    }

    /// A replica's latest leader epochs up to `epoch`, each with the offset at which it ends.
    async fn epoch_ends(
        &self,
        broker: i32,
        (topic, number): (&str, i32),
        mut epoch: i32,
    ) -> Vec<(i32, i64)> {
        let mut ends = Vec::new();
        for _ in 0..EPOCHS_ASKED {
            let partition = json!({
                "partition": number,
                "fetch_offset": BEYOND_ANY_LOG,
                "last_fetched_epoch": epoch,
            });
            let Some(response) = self.fetch(broker, topic, partition).await else {
                break;
            };
            // Apache Kafka tells nothing about an epoch after the replica's last.
            let end = response.diverging_epoch;
            if end.epoch >= 0 {
                ends.insert(0, (end.epoch, end.end_offset));
                epoch = end.epoch;
            }
            epoch -= 1;
            if epoch < 0 {
                break;
            }
        }
        ends
    }
}
