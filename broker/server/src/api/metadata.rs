//! Metadata (3): the live brokers, the topics, and their partitions' leaders.
//!
//! Version notes: v0 an empty list of topics means all, v1+ null means all and an empty list none;
//! v1 controller id and racks, v2 cluster id, v4 auto-creation can be declined, v5 offline
//! replicas, v7 leader epochs, v9 flexible, v10 topic ids, v12 lookup by topic id.
//!
//! A fenced broker stays listed only briefly. A partition whose leader is fenced or unknown gets
//! LEADER_NOT_AVAILABLE. Duplicate topics appear once, so the response's size is bounded by the
//! cluster, not by the request.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use broker_base::types::{BrokerId, TopicId};
use broker_rules::controller::image::{
    BrokerImage, MetadataImage, PartitionImage, TopicImage, is_internal,
};
use broker_rules::group::turn::text;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::api::{Context, Pending, create_topics, encode, live_controller, operations};

/// Timeout for auto-creating topics.
const AUTO_CREATE_TIMEOUT: Duration = Duration::from_secs(5);

/// The requested topics.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Wanted {
    All,
    /// In order of first mention.
    These(Vec<Topic>),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Topic {
    Name(TopicName),
    Id(TopicId),
}

/// Auto-creates unknown topics if allowed, then responds from the latest metadata image.
pub fn handle(ctx: &Arc<Context>, version: i16, request: MetadataRequest) -> Pending {
    let may_create =
        ctx.config.auto_create_topics && (version < 4 || request.allow_auto_topic_creation);
    let on_cluster = operations::if_asked(
        request.include_cluster_authorized_operations,
        operations::CLUSTER,
    );
    let on_topics = operations::if_asked(
        request.include_topic_authorized_operations,
        operations::TOPIC,
    );
    let wanted = wanted(version, request);
    let missing = match &wanted {
        Wanted::These(topics) if may_create => missing(&ctx.meta.image(), topics),
        _ => Vec::new(),
    };
    let ctx = ctx.clone();
    Box::pin(async move {
        let has_missing = !missing.is_empty();
        let before = (has_missing && !ctx.config.report_auto_created_topics)
            .then(|| current(&ctx, version, wanted.clone()));
        if has_missing {
            create_topics::create_with_defaults(&ctx, missing, AUTO_CREATE_TIMEOUT).await;
        }
        let mut response = before.unwrap_or_else(|| current(&ctx, version, wanted));
        response.cluster_authorized_operations = on_cluster;
        for topic in &mut response.topics {
            topic.topic_authorized_operations = on_topics;
        }
        encode(&response, version)
    })
}

fn wanted(version: i16, request: MetadataRequest) -> Wanted {
    let Some(topics) = request.topics else {
        return Wanted::All;
    };
    if version == 0 && topics.is_empty() {
        return Wanted::All;
    }
    let mut seen = BTreeSet::new();
    let requested = topics.into_iter().map(|topic| match topic.name {
        // Java clients send an empty name with an id.
        Some(name) if !name.is_empty() || topic.topic_id.is_nil() => Topic::Name(name),
        Some(_) | None => Topic::Id(TopicId(topic.topic_id)),
    });
    Wanted::These(
        requested
            .filter(|topic| seen.insert(topic.clone()))
            .collect(),
    )
}

fn missing(image: &MetadataImage, topics: &[Topic]) -> Vec<String> {
    let unknown = |topic: &Topic| match topic {
        Topic::Name(name) if image.topic_by_name(name).is_none() => Some(name.to_string()),
        _ => None,
    };
    topics.iter().filter_map(unknown).collect()
}

fn current(ctx: &Context, version: i16, wanted: Wanted) -> MetadataResponse {
    let image = ctx.meta.image();
    let named = image.brokers.values();
    let named = named.filter(|broker| ctx.named.is_listed(broker));
    response(
        &image,
        (live_controller(ctx, &image), named),
        version,
        wanted,
    )
}

fn response<'i>(
    image: &'i MetadataImage,
    (controller, named): (i32, impl Iterator<Item = &'i Arc<BrokerImage>>),
    version: i16,
    wanted: Wanted,
) -> MetadataResponse {
    let brokers = named.map(|broker| {
        MetadataResponseBroker::default()
            .with_node_id(broker.id.get().into())
            .with_host(StrBytes::from_string(broker.client.host.clone()))
            .with_port(i32::from(broker.client.port))
            .with_rack(image.rack(broker.id).map(text))
    });
    let topics = match wanted {
        Wanted::All => {
            let all = image.topic_ids.values();
            let known = all.filter_map(|id| image.topics.get(id));
            known
                .map(|topic| known_topic(image, version, topic))
                .collect()
        }
        Wanted::These(topics) => {
            let topics = topics.into_iter();
            topics
                .map(|topic| one_topic(image, version, topic))
                .collect()
        }
    };
    MetadataResponse::default()
        .with_brokers(brokers.collect())
        .with_cluster_id(Some(StrBytes::from_string(image.cluster_id.clone())))
        .with_controller_id(controller.into())
        .with_topics(topics)
}

fn one_topic(image: &MetadataImage, version: i16, wanted: Topic) -> MetadataResponseTopic {
    let entry = MetadataResponseTopic::default();
    match wanted {
        Topic::Name(name) => match image.topic_by_name(&name) {
            Some(topic) => known_topic(image, version, topic),
            None => entry
                .with_error_code(unknown(&name).code())
                .with_name(Some(name)),
        },
        Topic::Id(id) => match image.topics.get(&id) {
            Some(topic) if version >= 12 => known_topic(image, version, topic),
            _ => {
                // Null names exist from v12; v10 and v11 have ids but no lookup by id.
                let name = (version < 12).then(TopicName::default);
                let (error, id) = match version {
                    12.. => (ResponseError::UnknownTopicId, id.0),
                    _ => (ResponseError::InvalidRequest, Uuid::nil()),
                };
                entry
                    .with_error_code(error.code())
                    .with_name(name)
                    .with_topic_id(id)
            }
        },
    }
}

/// Returns the error for a topic name that does not exist.
pub(super) fn unknown(name: &str) -> ResponseError {
    match create_topics::check_name(name) {
        Ok(()) => ResponseError::UnknownTopicOrPartition,
        Err(_) => ResponseError::InvalidTopicException,
    }
}

fn known_topic(image: &MetadataImage, version: i16, topic: &TopicImage) -> MetadataResponseTopic {
    let numbered = topic.partitions.iter().enumerate();
    let partitions = numbered.map(|(index, partition)| one_partition(image, index, partition));
    let id = if version >= 10 {
        topic.id.0
    } else {
        Uuid::nil()
    };
    MetadataResponseTopic::default()
        .with_name(Some(StrBytes::from_string(topic.name.clone()).into()))
        .with_topic_id(id)
        .with_is_internal(is_internal(&topic.name))
        .with_partitions(partitions.collect())
}

pub(super) fn one_partition(
    image: &MetadataImage,
    index: usize,
    partition: &PartitionImage,
) -> MetadataResponsePartition {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.get().into()).collect();
    let leader = partition.leader;
    let leader = leader.filter(|id| image.live_broker(*id).is_some());
    let error = match leader {
        Some(_) => 0,
        None => ResponseError::LeaderNotAvailable.code(),
    };
    let offline: Vec<_> = partition
        .replicas
        .iter()
        .copied()
        .filter(|id| image.live_broker(*id).is_none())
        .collect();
    MetadataResponsePartition::default()
        .with_error_code(error)
        .with_partition_index(i32::try_from(index).expect("partitions are numbered by i32"))
        .with_leader_id(leader.map_or(-1, BrokerId::get).into())
        .with_leader_epoch(partition.leader_epoch.get())
        .with_replica_nodes(ids(&partition.replicas))
        .with_isr_nodes(ids(&partition.isr))
        .with_offline_replicas(ids(&offline))
}

#[cfg(test)]
#[path = "metadata_test.rs"]
mod tests;
