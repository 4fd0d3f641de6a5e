//! Administers the run's own topic for the nemesis, over the Kafka protocol.

mod elections;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use harness_kafka::kafka::{Brokers, PartitionView, RequestError, is_permanent};
use harness_workload::traffic::{Clients, reread};
use nemesis_core::{Admin, AdminError, NodeId, PartitionState, TopicState};
use serde_json::Value as Json;

use crate::roles::{node, state_of};
pub(crate) use elections::Elections;

const METADATA_WITHIN: Duration = Duration::from_secs(1);
const WITHIN: Duration = Duration::from_secs(2);

pub(crate) struct TopicAdmin {
    brokers: Arc<Brokers>,
    clients: Clients,
    elections: Elections,
    replication_factor: usize,
    min_in_sync: usize,
    recovery_limit: Duration,
}

impl TopicAdmin {
    /// `settings` are those that the cluster reports.
    pub fn new(
        brokers: Arc<Brokers>,
        clients: Clients,
        elections: Elections,
        settings: &Json,
        recovery_limit: Duration,
    ) -> Self {
        let number = |name: &str| settings[name].as_u64().map(|it| it as usize);
        let replication_factor = number("replication-factor").unwrap_or(1);
        Self {
            brokers,
            clients,
            elections,
            replication_factor,
            recovery_limit,
            // Below an unknown minimum, writes would be refused through no fault of the brokers.
            min_in_sync: number("min-isr").unwrap_or(replication_factor),
        }
    }
}

fn classified(error: RequestError) -> AdminError {
    const FORBIDDEN: [&str; 3] = [
        "CLUSTER_AUTHORIZATION_FAILED",
        "TOPIC_AUTHORIZATION_FAILED",
        "POLICY_VIOLATION",
    ];
    let lacks_api = matches!(error, RequestError::Unsupported { .. });
    if lacks_api || FORBIDDEN.contains(&error.code()) {
        AdminError::Unsupported(error.to_string())
    } else if is_permanent(&error) {
        AdminError::Refused(error.to_string())
    } else {
        AdminError::Indeterminate(error.to_string())
    }
}

#[async_trait]
impl Admin for TopicAdmin {
    fn replication_factor(&self) -> usize {
        self.replication_factor
    }

    fn min_in_sync(&self) -> usize {
        self.min_in_sync
    }

    fn recovery_limit(&self) -> Duration {
        self.recovery_limit
    }

    async fn brokers(&self) -> Vec<NodeId> {
        let views = self.brokers.views(None, METADATA_WITHIN).await;
        let listed = views.values().flat_map(|it| &it.brokers);
        Vec::from_iter(BTreeSet::from_iter(listed.filter_map(|it| node(it.id))))
    }

    async fn state(&self, partition: u32) -> Option<PartitionState> {
        let topic = Some(&*self.clients.topic);
        let views = self.brokers.views(topic, METADATA_WITHIN).await;
        let all = Vec::from_iter(
            views
                .values()
                .filter_map(|it| it.partitions.get(&partition.cast_signed())),
        );
        // Not every change begins an epoch, and a broker that is cut off hears of none.
        let votes = |view: &PartitionView| all.iter().filter(|it| **it == view).count();
        let newest = all.iter().max_by_key(|it| (it.epoch, votes(it)))?;
        Some(state_of((*newest).clone()))
    }

    async fn is_reassigning(&self, partition: u32) -> Option<bool> {
        let (topic, partitions) = (&self.clients.topic, self.clients.partitions);
        match self.brokers.reassignments(topic, partitions, WITHIN).await {
            Ok(listed) => Some(listed.contains(&partition.cast_signed())),
            // Then Metadata alone must show the end.
            Err(error) => is_permanent(&error).then_some(false),
        }
    }

    async fn added_and_removed(&self, partition: u32) -> Vec<NodeId> {
        let topic = &self.clients.topic;
        let partitions = self.clients.partitions;
        let all = self.brokers.ids();
        let listed = (self.brokers).reassignments_through(topic, partitions, &all, WITHIN);
        let mut listed = listed.await.unwrap_or_default();
        let reassignment = listed.remove(&partition.cast_signed());
        let brokers = reassignment
            .into_iter()
            .flat_map(|one| one.added_and_removed);
        brokers.filter_map(node).collect()
    }

    async fn reassign(
        &self,
        partition: u32,
        replicas: Option<&[NodeId]>,
    ) -> Result<(), AdminError> {
        let ids = replicas.map(|all| all.iter().map(|it| it.0.cast_signed()).collect());
        let replicas = BTreeMap::from([(partition.cast_signed(), ids)]);
        let result = self
            .brokers
            .reassign(&self.clients.topic, &replicas, WITHIN);
        result.await.map_err(classified)
    }

    async fn elect_preferred(&self, partition: u32) -> Result<(), AdminError> {
        let (topic, partitions) = (&self.clients.topic, [partition.cast_signed()]);
        let result = self.brokers.elect_preferred(topic, &partitions, WITHIN);
        result.await.map_err(classified)
    }

    async fn electable_topics(&self, with_coordinators: bool) -> Vec<TopicState> {
        self.elections.topics(with_coordinators).await
    }

    async fn elect(
        &self,
        topic: &str,
        replicas: &BTreeMap<u32, Vec<NodeId>>,
    ) -> Result<(), AdminError> {
        self.elections
            .elect(topic, replicas)
            .await
            .map_err(classified)
    }

    async fn read(&self, partition: u32) -> u32 {
        let (clients, number) = (&self.clients, partition.cast_signed());
        let Some(leader) = self.state(partition).await.and_then(|it| it.leader) else {
            return 0;
        };
        let offsets = (self.brokers).offsets(
            leader.0.cast_signed(),
            &clients.topic,
            clients.partitions,
            WITHIN,
        );
        let start = offsets.await.ok().and_then(|it| it.get(&number)?.log_start);
        let end = clients.acknowledged_to().get(partition as usize).copied();
        let offsets = start.unwrap_or(0)..end.unwrap_or(0);
        reread::count(clients, number, offsets).await.0
    }
}
