//! Administrative requests about partitions: adding them, deleting records, and moving leadership.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, DeleteRecordsRequest, ElectLeadersRequest,
    TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::{Conn, RequestError};

const DELETE_VERSION_MAX: i16 = 2;
const REASSIGN_VERSION_MAX: i16 = 0;
const ELECT_VERSION_MAX: i16 = 2;

pub(super) fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}

/// The broker's timeout, which leaves time for its response.
pub(super) fn timeout_ms(within: Duration) -> i32 {
    i32::try_from(within.as_millis() * 3 / 4).unwrap_or(i32::MAX)
}

impl Conn {
    /// Deletes the records below the offset `before`, and returns the low watermark.
    pub async fn delete_records(
        &mut self,
        (topic, partition): (&str, i32),
        before: i64,
        within: Duration,
    ) -> Result<i64, RequestError> {
        let version = self.version_up_to::<DeleteRecordsRequest>(DELETE_VERSION_MAX)?;
        let one = DeleteRecordsPartition::default()
            .with_partition_index(partition)
            .with_offset(before);
        let topic = DeleteRecordsTopic::default()
            .with_name(name(topic))
            .with_partitions(vec![one]);
        let request = DeleteRecordsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(timeout_ms(within));
        let response = self.request(&request, version, within).await?;
        match response.topics.iter().flat_map(|it| &it.partitions).next() {
            Some(one) if one.error_code == 0 => Ok(one.low_watermark),
            Some(one) => Err(self.refused("DeleteRecords", one.error_code, None)),
            None => Err(self.malformed(format!("the response lacks partition {partition}"))),
        }
    }

    /// Sets the replicas of these partitions; `None` cancels a reassignment. The first replica is
    /// the preferred leader.
    pub async fn reassign(
        &mut self,
        topic: &str,
        replicas: &BTreeMap<i32, Option<Vec<i32>>>,
        within: Duration,
    ) -> Result<(), RequestError> {
        let what = "AlterPartitionReassignments";
        let version =
            self.version_up_to::<AlterPartitionReassignmentsRequest>(REASSIGN_VERSION_MAX)?;
        let partitions = replicas.iter().map(|(partition, replicas)| {
            let ids = |ids: &Vec<i32>| ids.iter().copied().map(BrokerId).collect();
            ReassignablePartition::default()
                .with_partition_index(*partition)
                .with_replicas(replicas.as_ref().map(ids))
        });
        let topic = ReassignableTopic::default()
            .with_name(name(topic))
            .with_partitions(partitions.collect());
        let request = AlterPartitionReassignmentsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(timeout_ms(within));
        let response = self.request(&request, version, within).await?;
        let partitions = response.responses.into_iter().flat_map(|it| it.partitions);
        let results = partitions.map(|one| (one.error_code, one.error_message));
        let mut results = [(response.error_code, response.error_message)]
            .into_iter()
            .chain(results);
        match results.find(|(code, _)| *code != 0) {
            Some((code, message)) => Err(self.refused(what, code, message)),
            None => Ok(()),
        }
    }

    /// Elects the preferred leaders of these partitions. Such an election is never unclean.
    pub async fn elect_preferred(
        &mut self,
        topic: &str,
        partitions: &[i32],
        within: Duration,
    ) -> Result<(), RequestError> {
        let version = self.version_up_to::<ElectLeadersRequest>(ELECT_VERSION_MAX)?;
        let topic = TopicPartitions::default()
            .with_topic(name(topic))
            .with_partitions(partitions.to_vec());
        let request = ElectLeadersRequest::default()
            .with_topic_partitions(Some(vec![topic]))
            .with_timeout_ms(timeout_ms(within));
        let response = self.request(&request, version, within).await?;
        let topics = response.replica_election_results.into_iter();
        let partitions = topics.flat_map(|it| it.partition_result);
        let results = partitions.map(|one| (one.error_code, one.error_message));
        let mut results = [(response.error_code, None)].into_iter().chain(results);
        let successes = [0, ResponseError::ElectionNotNeeded.code()];
        match results.find(|(code, _)| !successes.contains(code)) {
            Some((code, message)) => Err(self.refused("ElectLeaders", code, message)),
            None => Ok(()),
        }
    }
}
