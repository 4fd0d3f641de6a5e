//! Records the followers' Fetch requests that the proxies between the brokers have seen. They are
//! evidence for incidents, and no finding rests on them.

use std::time::Duration;

use checker_history::observation::REPLICA_FETCHES;
use futures_util::future::join_all;
use harness_base::history::Recorder;
use nemesis_core::agent::fetches::{FetchPosition, Fetches, FollowerFetches};
use nemesis_core::{Cluster, NodeId};
use serde_json::json;

use super::Run;
use crate::coordinators;

const METADATA_WITHIN: Duration = Duration::from_secs(1);

impl Run<'_> {
    pub(super) async fn record_replica_fetches(&self) {
        let has_proxies = self.session.schedule.needs_peer_proxy() && !self.is_interrupted();
        let Some(cluster) = self.backend.cluster().filter(|_| has_proxies) else {
            return;
        };
        let own = self.topics.iter().map(|clients| &*clients.topic);
        let internal = coordinators::topics_of(&self.workload);
        let recorder = &self.session.recorder;
        for topic in own.chain(internal.iter().copied()) {
            let views = (self.testbed.direct).views(Some(topic), METADATA_WITHIN);
            let id = views.await.values().find_map(|view| view.topic_id);
            let mut names = vec![topic.to_owned()];
            names.extend(id.map(|id| id.to_string()));
            let request = Fetches::new(names);
            let nodes = cluster.nodes().into_iter();
            let of_leader = |leader| record(&*cluster, leader, (topic, &request), recorder);
            join_all(nodes.map(of_leader)).await;
        }
    }
}

async fn record(
    cluster: &dyn Cluster,
    leader: NodeId,
    (topic, request): (&str, &Fetches),
    recorder: &Recorder,
) {
    // A node that cannot tell leaves a gap in the evidence, and no more.
    let seen = cluster.fetches(leader, request).await.unwrap_or_default();
    let now = recorder.elapsed();
    let dated = |position: &FetchPosition| {
        let time = now.saturating_sub(Duration::from_millis(position.age));
        json!([time.as_nanos() as u64, position.offset, position.epoch])
    };
    for FollowerFetches {
        partition,
        follower,
        positions,
        ..
    } in seen
    {
        // Most partitions of the internal topics stay empty.
        let is_empty = positions.iter().all(|position| position.offset == 0);
        if is_empty && topic.starts_with("__") {
            continue;
        }
        let details = json!({
            "key": format!("{topic}-{partition}"),
            "leader": leader.0,
            "follower": follower,
            "positions": Vec::from_iter(positions.iter().map(dated)),
        });
        let message = format!("broker {follower} fetched from {leader:#}");
        recorder.observe_with(REPLICA_FETCHES, message, details);
    }
}
