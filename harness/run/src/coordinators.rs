//! Follows the coordinators of groups and transactions, which are the leaders of two internal
//! topics. What it records is evidence for incidents, and no finding rests on it.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::flags;
use checker_history::observation::{COORDINATORS, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use harness_base::history::Recorder;
use harness_kafka::kafka::{Brokers, PartitionView, newest};
use harness_workload::workloads::WorkloadSpec;
use serde_json::json;
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_millis(500);
const WITHIN: Duration = Duration::from_secs(1);
/// After so many rounds without a topic, it is asked for only once in that many rounds. A cluster
/// may lack it, or log each denied request.
const MISSES_MAX: u64 = 20;
/// A run with more changes than this keeps only the first ones.
const CHANGES_MAX: usize = 50_000;

/// The internal topics that a workload may use.
pub(crate) fn topics_of(workload: &WorkloadSpec) -> Vec<&'static str> {
    let has_application = workload.command().is_some();
    let has_group = workload.has_group() || workload.processors() > 0 || has_application;
    let has_transactions = workload.get(&flags::TRANSACTIONS) || has_application;
    let offsets = has_group.then_some(OFFSETS_TOPIC);
    let transactions = has_transactions.then_some(TRANSACTIONS_TOPIC);
    offsets.into_iter().chain(transactions).collect()
}

/// Records each change of a partition's leader, leader epoch or ISR.
pub(crate) struct Changes {
    recorder: Recorder,
    known: BTreeMap<(&'static str, i32), PartitionView>,
    count: usize,
}

impl Changes {
    pub fn recorded_by(recorder: Recorder) -> Self {
        Self {
            recorder,
            known: BTreeMap::new(),
            count: 0,
        }
    }

    /// Takes in all partitions of a topic.
    pub fn note(&mut self, topic: &'static str, views: BTreeMap<i32, PartitionView>) {
        let partitions = views.len();
        let mut changes = Vec::new();
        for (number, view) in views {
            let known = self.known.get(&(topic, number));
            if known.is_some_and(|known| *known == view || view.epoch < known.epoch) {
                continue;
            }
            changes.push(json!([
                number,
                view.leader,
                view.epoch,
                view.isr,
                view.replicas
            ]));
            self.known.insert((topic, number), view);
        }
        if !changes.is_empty() && self.count < CHANGES_MAX {
            self.count += changes.len();
            let message = format!("the leaders or ISRs of {topic} have changed");
            let details = json!({"topic": topic, "partitions": partitions, "changes": changes});
            self.recorder.observe_with(COORDINATORS, message, details);
        }
    }

    /// Asks the brokers again and again.
    pub async fn follow(mut self, brokers: Brokers, topics: Vec<&'static str>) {
        let mut misses = BTreeMap::from_iter(topics.into_iter().map(|topic| (topic, 0_u64)));
        for round in 0_u64.. {
            for (&topic, misses) in &mut misses {
                if *misses >= MISSES_MAX && !round.is_multiple_of(MISSES_MAX) {
                    continue;
                }
                let views = brokers.views(Some(topic), WITHIN).await;
                let mut partitions = newest(&views);
                let is_missing = partitions.is_empty() && !views.is_empty();
                *misses = if is_missing { *misses + 1 } else { 0 };
                // Within one leader epoch, only the leader is sure to know the ISR.
                for (number, view) in &mut partitions {
                    let of_leader = view.leader.and_then(|leader| views.get(&leader));
                    let own = of_leader.and_then(|all| all.partitions.get(number));
                    if let Some(own) = own.filter(|own| own.epoch == view.epoch) {
                        view.clone_from(own);
                    }
                }
                self.note(topic, partitions);
            }
            sleep(INTERVAL).await;
        }
    }
}
