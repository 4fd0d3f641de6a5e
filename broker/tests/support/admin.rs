//! Admin requests, each sent to one broker and returning the raw response.

use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;

use super::client::Client;
use super::requests::{produce_request, text, topic_name};

/// A resource's type and name.
pub type Resource<'a> = (i8, &'a str);

pub const TOPIC: i8 = 2;
pub const SET: i8 = 0;

/// Moves one partition, or cancels its move.
pub fn reassignment(
    topic: &str,
    index: i32,
    to: Option<&[i32]>,
) -> AlterPartitionReassignmentsRequest {
    use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    let partition = ReassignablePartition::default()
        .with_partition_index(index)
        .with_replicas(to.map(|ids| ids.iter().copied().map(BrokerId).collect()));
    let topic = ReassignableTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])
}

impl Client {
    /// Retries the request on broker `id` until it responds.
    pub fn round_trip<R: Request>(&mut self, id: i32, version: i16, request: &R) -> R::Response {
        let what = format!("an answer to API {} in version {version}", R::KEY);
        self.until(&what, |client, _| client.call(id, version, request))
    }

    pub fn describe(&mut self, id: i32, topic: &str) -> metadata_response::MetadataResponseTopic {
        let topic =
            metadata_request::MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_include_topic_authorized_operations(true);
        self.round_trip(id, 12, &request).topics.remove(0)
    }

    pub fn delete_topic(&mut self, id: i32, topic: &str) -> i16 {
        let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(topic)]);
        self.round_trip(id, 5, &request).responses[0].error_code
    }

    /// Alters one config through broker 1.
    pub fn alter(&mut self, resource: Resource<'_>, name: &str, operation: i8, value: &str) -> i16 {
        use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
        let change = AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(operation)
            .with_value(Some(text(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(resource.0)
            .with_resource_name(text(resource.1))
            .with_configs(vec![change]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        self.round_trip(1, 1, &request).responses[0].error_code
    }

    /// Returns `VALUE from SOURCE` from broker 1. It sends an empty list of keys, which means all.
    pub fn setting(&mut self, resource: Resource<'_>, name: &str) -> String {
        let resource = describe_configs_request::DescribeConfigsResource::default()
            .with_resource_type(resource.0)
            .with_resource_name(text(resource.1))
            .with_configuration_keys(Some(Vec::new()));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let all = self.round_trip(1, 4, &request).results.remove(0).configs;
        let found = all
            .iter()
            .find(|one| one.name.as_str() == name)
            .expect(name);
        let value = found.value.as_deref().unwrap_or("null");
        format!("{value} from {}", found.config_source)
    }

    /// Produces one batch to partition 0 on broker 1.
    pub fn offer(
        &mut self,
        version: i16,
        topic: &str,
        records: Bytes,
    ) -> produce_response::PartitionProduceResponse {
        let mut response = self.round_trip(1, version, &produce_request(topic, 0, records));
        response.responses[0].partition_responses.remove(0)
    }
}
