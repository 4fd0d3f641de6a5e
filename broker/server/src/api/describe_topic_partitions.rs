//! DescribeTopicPartitions (75): topics sorted by name, with paginated partitions and their
//! eligible leader replicas (KIP-966). An empty list of topics means all.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_rules::controller::image::{MetadataImage, PartitionImage, is_internal};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::{Context, Reply, encode, metadata, operations};

/// Maximum partitions per response (`max.request.partition.size.limit`).
const PAGE_MAX: usize = 2_000;

/// Responds from the latest metadata image.
pub async fn handle(
    ctx: Arc<Context>,
    version: i16,
    request: DescribeTopicPartitionsRequest,
) -> Reply {
    encode(&page(&ctx.meta.image(), &request), version)
}

fn page(
    image: &MetadataImage,
    request: &DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let mut response = DescribeTopicPartitionsResponse::default();
    let mut names: BTreeSet<&str> = request
        .topics
        .iter()
        .map(|topic| topic.name.as_str())
        .collect();
    let cursor = request.cursor.as_ref();
    let (first, skipped) =
        cursor.map_or(("", 0), |at| (at.topic_name.as_str(), at.partition_index));
    let bad_cursor = cursor.is_some() && !names.is_empty() && !names.contains(first);
    let (Ok(skipped), false) = (usize::try_from(skipped), bad_cursor) else {
        let refused = |name| named(name).with_error_code(ResponseError::InvalidRequest.code());
        return response.with_topics(names.into_iter().map(refused).collect());
    };
    if names.is_empty() {
        names.extend(image.topic_ids.keys().map(String::as_str));
    }
    let mut room = usize::try_from(request.response_partition_limit)
        .unwrap_or(0)
        .clamp(1, PAGE_MAX);
    for name in names.into_iter().filter(|name| *name >= first) {
        let Some(topic) = image.topic_by_name(name) else {
            response
                .topics
                .push(named(name).with_error_code(metadata::unknown(name).code()));
            continue;
        };
        let from = if name == first { skipped } else { 0 };
        let mut left = topic.partitions.iter().enumerate().skip(from);
        if room > 0 {
            let taken = left.by_ref().take(room);
            let taken: Vec<_> = taken
                .map(|(index, known)| partition(image, index, known))
                .collect();
            room -= taken.len();
            response
                .topics
                .push(named(name).with_topic_id(topic.id.0).with_partitions(taken));
        }
        if let Some((next, _)) = left.next() {
            let cursor = Cursor::default()
                .with_topic_name(StrBytes::from_string(name.to_owned()).into())
                .with_partition_index(i32::try_from(next).expect("partitions are numbered by i32"));
            return response.with_next_cursor(Some(cursor));
        }
    }
    response
}

fn named(name: &str) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(StrBytes::from_string(name.to_owned()).into()))
        .with_is_internal(is_internal(name))
        .with_topic_authorized_operations(operations::TOPIC)
}

fn partition(
    image: &MetadataImage,
    index: usize,
    known: &PartitionImage,
) -> DescribeTopicPartitionsResponsePartition {
    let metadata_partition = metadata::one_partition(image, index, known);
    let last = known.last_known_leader.filter(|_| known.leader.is_none());
    let others = known
        .last_known_elr
        .iter()
        .filter(|id| Some(**id) != last && !known.isr.contains(id));
    DescribeTopicPartitionsResponsePartition::default()
        .with_partition_index(metadata_partition.partition_index)
        .with_leader_id(metadata_partition.leader_id)
        .with_leader_epoch(metadata_partition.leader_epoch)
        .with_replica_nodes(metadata_partition.replica_nodes)
        .with_isr_nodes(metadata_partition.isr_nodes)
        .with_offline_replicas(metadata_partition.offline_replicas)
        .with_eligible_leader_replicas(Some(known.elr.iter().map(|id| id.get().into()).collect()))
        .with_last_known_elr(Some(
            last.iter()
                .chain(others)
                .map(|id| id.get().into())
                .collect(),
        ))
}
