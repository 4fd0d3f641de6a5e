//! ListPartitionReassignments (46): the reassignments in progress, as of the request's arrival.
//! Unknown topics and partitions are omitted, as in Kafka.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_base::types::BrokerId;
use broker_rules::controller::image::MetadataImage;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::api::{Context, Reply, encode, proposal};

/// Handles ListPartitionReassignments.
pub async fn handle(
    ctx: Arc<Context>,
    version: i16,
    request: ListPartitionReassignmentsRequest,
) -> Reply {
    // A stale image would show a reassignment that has just begun as complete.
    let current = match proposal::catch_up(&ctx, proposal::deadline(request.timeout_ms)).await {
        // A cluster that is not yet upgraded has none.
        Err((ResponseError::UnsupportedVersion, _)) => Ok(()),
        current => current,
    };
    let (code, message) = proposal::code_and_message(current);
    let mut response = ListPartitionReassignmentsResponse::default()
        .with_error_code(code)
        .with_error_message(message);
    if code == 0 {
        response.topics = ongoing(&ctx.meta.image(), &request);
    }
    encode(&response, version)
}

fn ongoing(
    image: &MetadataImage,
    request: &ListPartitionReassignmentsRequest,
) -> Vec<OngoingTopicReassignment> {
    let mut requested = BTreeSet::new();
    for topic in request.topics.iter().flatten() {
        let indexes = topic.partition_indexes.iter();
        requested.extend(indexes.map(|index| (topic.name.as_str(), *index)));
    }
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.get().into()).collect();
    let topics = image.topics.values().filter_map(|topic| {
        let moving = topic.numbered().filter(|(tp, partition)| {
            partition.reassignment.is_some()
                && (request.topics.is_none() || requested.contains(&(&topic.name, tp.partition)))
        });
        let partitions = Vec::from_iter(moving.map(|(tp, partition)| {
            OngoingPartitionReassignment::default()
                .with_partition_index(tp.partition)
                .with_replicas(ids(&partition.replicas))
                .with_adding_replicas(ids(&partition.adding_replicas()))
                .with_removing_replicas(ids(&partition.removing_replicas()))
        }));
        (!partitions.is_empty()).then(|| {
            OngoingTopicReassignment::default()
                .with_name(StrBytes::from_string(topic.name.clone()).into())
                .with_partitions(partitions)
        })
    });
    topics.collect()
}
