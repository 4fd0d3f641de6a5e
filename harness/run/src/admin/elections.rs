//! The topics whose leaders the nemesis may change, and the requests that change them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use harness_base::threads::lock;
use harness_kafka::kafka::{Brokers, ClusterView, RequestError, newest};
use nemesis_core::{NodeId, TopicState};
use tokio::time::timeout;

use super::WITHIN;
use crate::roles::state_of;

/// A broker that takes longer is left out of a round of elections.
const METADATA_WITHIN: Duration = Duration::from_millis(500);
const INTERNAL_TOPICS: [&str; 2] = ["__consumer_offsets", "__transaction_state"];

/// Changes leaders over connections of its own, so that no sampler waits for it.
pub(crate) struct Elections {
    brokers: Brokers,
    /// The run's own topic, and then those that share its faults.
    topics: Vec<Arc<str>>,
    /// Whether a fault may reassign partitions. A new order would undo its move.
    has_moves: bool,
    /// The brokers that responded to the last Metadata request.
    responsive: Mutex<Vec<i32>>,
}

impl Elections {
    /// The harness has created `own` and `others`, except for the internal topics among those.
    pub fn new(
        brokers: Brokers,
        own: Arc<str>,
        others: BTreeSet<Arc<str>>,
        has_moves: bool,
    ) -> Self {
        let others = others.into_iter().filter(|topic| *topic != own);
        Self {
            brokers,
            topics: std::iter::once(own.clone()).chain(others).collect(),
            has_moves,
            responsive: Mutex::default(),
        }
    }

    pub async fn topics(&self, with_coordinators: bool) -> Vec<TopicState> {
        let mut names = Vec::from_iter(self.topics.iter().map(|topic| &**topic));
        names.retain(|name| with_coordinators || !INTERNAL_TOPICS.contains(name));
        let views = self.views(&names).await;
        *lock(&self.responsive) = views[0].keys().copied().collect();

        let mut topics = Vec::new();
        for (name, views) in names.into_iter().zip(&views) {
            let partitions = newest(views).into_iter();
            let partitions =
                partitions.map(|(number, view)| (number.cast_unsigned(), state_of(view)));
            let mut topic = TopicState::new(name.to_owned(), partitions.collect());
            topic.is_internal = INTERNAL_TOPICS.contains(&name);
            self.leave_out_moves(&mut topic).await;
            topics.push(topic);
        }
        topics
    }

    /// For each topic, what each responsive broker says about it.
    async fn views(&self, topics: &[&str]) -> Vec<BTreeMap<i32, ClusterView>> {
        let ask = async |broker: i32| {
            let mut views = Vec::new();
            for topic in topics {
                let view = self.brokers.view(broker, Some(topic), METADATA_WITHIN);
                let within = self.brokers.limits().probe_timeout(METADATA_WITHIN);
                match timeout(within, view).await {
                    Ok(Ok(view)) => views.push(view),
                    _ => break,
                }
            }
            (broker, views)
        };
        let mut by_topic = vec![BTreeMap::new(); topics.len()];
        for (broker, views) in join_all(self.brokers.ids().into_iter().map(ask)).await {
            for (of_topic, view) in by_topic.iter_mut().zip(views) {
                of_topic.insert(broker, view);
            }
        }
        by_topic
    }

    async fn leave_out_moves(&self, topic: &mut TopicState) {
        if !self.has_moves {
            return;
        }
        let through = lock(&self.responsive).clone();
        let partitions = topic.partitions.len() as i32;
        let moving =
            (self.brokers).reassignments_through(&topic.name, partitions, &through, WITHIN);
        let moving = moving.await;
        let stays = |number: u32| {
            moving
                .as_ref()
                .is_ok_and(|all| !all.contains_key(&number.cast_signed()))
        };
        topic.partitions.retain(|&number, _| stays(number));
    }

    pub async fn elect(
        &self,
        topic: &str,
        replicas: &BTreeMap<u32, Vec<NodeId>>,
    ) -> Result<(), RequestError> {
        let ids = |order: &Vec<NodeId>| order.iter().map(|node| node.0.cast_signed()).collect();
        let replicas = replicas
            .iter()
            .map(|(number, order)| (number.cast_signed(), ids(order)));
        let through = lock(&self.responsive).clone();
        (self.brokers)
            .reorder_and_elect(topic, &replicas.collect(), &through, WITHIN)
            .await
    }
}
