//! Records the followers' Fetch requests that the proxies between the brokers have seen. They are
//! evidence for incidents, and no finding rests on them.

use std::time::Duration;

use checker_history::observation::REPLICA_FETCHES;
use futures_util::future::join_all;
use harness_workload::traffic::Clients;
use nemesis_core::agent::fetches::{FetchPosition, Fetches, FollowerFetches};
use nemesis_core::{Cluster, NodeId};
use serde_json::json;

use super::Run;

const METADATA_WITHIN: Duration = Duration::from_secs(1);

impl Run<'_> {
    pub(super) async fn record_replica_fetches(&self) {
        let has_proxies = self.session.schedule.needs_peer_proxy() && !self.is_interrupted();
        let Some(cluster) = self.backend.cluster().filter(|_| has_proxies) else {
            return;
        };
        for clients in &self.topics {
            let views = (self.testbed.direct).views(Some(&clients.topic), METADATA_WITHIN);
            let id = views.await.values().find_map(|view| view.topic_id);
            let mut names = vec![clients.topic.to_string()];
            names.extend(id.map(|id| id.to_string()));
            let request = Fetches::new(names);
            let nodes = cluster.nodes().into_iter();
            join_all(nodes.map(|leader| record(&*cluster, leader, &request, clients))).await;
        }
    }
}

async fn record(cluster: &dyn Cluster, leader: NodeId, request: &Fetches, clients: &Clients) {
    // A node that cannot tell leaves a gap in the evidence, and no more.
    let seen = cluster.fetches(leader, request).await.unwrap_or_default();
    let now = clients.recorder.elapsed();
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
        let details = json!({
            "key": clients.key(partition),
            "leader": leader.0,
            "follower": follower,
            "positions": Vec::from_iter(positions.iter().map(dated)),
        });
        let message = format!("broker {follower} fetched from {leader:#}");
        (clients.recorder).observe_with(REPLICA_FETCHES, message, details);
    }
}
