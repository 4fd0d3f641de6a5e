//! The less common ways to create, grow and delete a topic: with chosen replicas, as a trial, and
//! by its id.

use std::time::Duration;

use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{
    BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
};

use super::admin::{creatable, delete_topic, describe_cluster, send_creation, send_deletion};
use super::partitions::{name, timeout_ms};
use super::{Conn, CreateTopic, RequestError};

const CREATE_PARTITIONS_VERSION_MAX: i16 = 3;
/// The version of DeleteTopics that takes ids.
const DELETE_BY_ID: i16 = 6;

/// Where new partitions go. By default the controller decides.
#[derive(Clone, Debug, Default)]
pub struct Placement {
    /// The brokers of each new partition.
    pub replicas: Option<Vec<Vec<i32>>>,
    /// The request only asks whether it would be accepted.
    pub is_trial: bool,
}

fn broker_ids(replicas: &[i32]) -> Vec<BrokerId> {
    replicas.iter().copied().map(BrokerId).collect()
}

impl Conn {
    /// Like [`super::create_topic`].
    pub async fn create_placed_topic(
        &mut self,
        topic: &CreateTopic<'_>,
        placement: &Placement,
        within: Duration,
    ) -> Result<(), RequestError> {
        let mut creatable = creatable(topic);
        if let Some(replicas) = &placement.replicas {
            let assignments = (0..).zip(replicas).map(|(partition, replicas)| {
                CreatableReplicaAssignment::default()
                    .with_partition_index(partition)
                    .with_broker_ids(broker_ids(replicas))
            });
            // The assignments say both, and Kafka refuses a request that repeats them.
            creatable = creatable
                .with_num_partitions(-1)
                .with_replication_factor(-1)
                .with_assignments(assignments.collect());
        }
        let request = CreateTopicsRequest::default()
            .with_topics(vec![creatable])
            .with_validate_only(placement.is_trial);
        send_creation(self, request, &["NONE"], within).await
    }

    /// Raises the number of a topic's partitions to `count`, and says where the new ones go.
    pub async fn add_partitions(
        &mut self,
        topic: &str,
        count: i32,
        placement: &Placement,
        within: Duration,
    ) -> Result<(), RequestError> {
        let what = "CreatePartitions";
        let version =
            self.version_up_to::<CreatePartitionsRequest>(CREATE_PARTITIONS_VERSION_MAX)?;
        let assignment = |replicas: &Vec<i32>| {
            CreatePartitionsAssignment::default().with_broker_ids(broker_ids(replicas))
        };
        let replicas = placement.replicas.as_ref();
        let grown = CreatePartitionsTopic::default()
            .with_name(name(topic))
            .with_count(count)
            .with_assignments(replicas.map(|all| all.iter().map(assignment).collect()));
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![grown])
            .with_timeout_ms(timeout_ms(within))
            .with_validate_only(placement.is_trial);
        let mut response = self.request(&request, version, within).await?;
        match response.results.pop() {
            Some(result) if result.error_code == 0 => Ok(()),
            Some(result) => Err(self.refused(what, result.error_code, result.error_message)),
            None => Err(self.malformed(format!("the response lacks topic {topic}"))),
        }
    }

    /// Like [`delete_topic`], by the topic's id if the broker has ids (KIP-516).
    pub async fn delete_topic_by_id(
        &mut self,
        topic: &str,
        within: Duration,
    ) -> Result<(), RequestError> {
        let version = self.version_of::<DeleteTopicsRequest>(DELETE_BY_ID)?;
        let view = describe_cluster(self, Some(topic), within).await?;
        let Some(id) = view.topic_id.filter(|_| version == DELETE_BY_ID) else {
            return delete_topic(self, topic, within).await;
        };
        let by_id = DeleteTopicState::default()
            .with_name(None)
            .with_topic_id(id);
        let request = DeleteTopicsRequest::default().with_topics(vec![by_id]);
        send_deletion(self, (request, version), &["NONE"], within).await
    }
}
