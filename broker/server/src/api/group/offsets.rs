//! Committed offsets: OffsetCommit (8), OffsetFetch (9) and OffsetDelete (47).

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_rules::group::Identity;
use broker_rules::group::offsets::{Named, Position};
use broker_rules::group::turn::text;
use futures_util::{StreamExt, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    OffsetFetchRequest, OffsetFetchResponse,
};

use super::{MAX_CONCURRENT, code, distinct};
use crate::api::{Context, Pending, Reply, encode};

/// The name is copied for each partition, so an overlong one is truncated to a length that is still
/// invalid.
pub(crate) fn named(topic: &str, partition: i32) -> Named {
    (topic.chars().take(256).collect(), partition)
}

pub(crate) fn position(offset: i64, leader_epoch: i32, metadata: Option<&str>) -> Position {
    Position {
        offset,
        leader_epoch,
        metadata: metadata.unwrap_or_default().to_owned(),
    }
}

/// OffsetCommit. The retention time of v2 to v4 is ignored; v6 adds leader epochs, v7 static
/// members, v9 member epochs.
pub fn commit(ctx: &Arc<Context>, version: i16, mut request: OffsetCommitRequest) -> Pending {
    let topics = std::mem::take(&mut request.topics);
    let positions = topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| {
            let metadata = one.committed_metadata.as_deref();
            let position = position(one.committed_offset, one.committed_leader_epoch, metadata);
            (named(&topic.name, one.partition_index), position)
        })
    });
    let positions: Vec<_> = positions.collect();
    let count = positions.len();
    let group_partition = ctx.groups.partition_for(&request.group_id);
    let outcomes = ctx.groups.submit(group_partition, move |groups, turn| {
        let identity = Identity {
            member: &request.member_id,
            instance: request.group_instance_id.as_deref(),
            generation: request.generation_id_or_member_epoch,
        };
        groups.commit(&request.group_id, identity, positions, turn)
    });
    Box::pin(async move {
        let outcomes = outcomes
            .await
            .unwrap_or_else(|error| vec![Err(error); count]);
        let mut codes = outcomes.iter().map(code);
        let topics = topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().zip(&mut codes).map(|(one, code)| {
                OffsetCommitResponsePartition::default()
                    .with_partition_index(one.partition_index)
                    .with_error_code(code)
            });
            OffsetCommitResponseTopic::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name)
        });
        let response = OffsetCommitResponse::default().with_topics(topics.collect());
        encode(&response, version)
    })
}

/// OffsetFetch. v2 can request all partitions and has a top-level error; v8 batches groups, v9 adds
/// member epochs. With `require_stable` (v7), an offset that an open transaction may change gets
/// UNSTABLE_OFFSET_COMMIT (KIP-447).
pub async fn fetch(ctx: Arc<Context>, version: i16, mut request: OffsetFetchRequest) -> Reply {
    let stable = request.require_stable;
    if version >= 8 {
        let mut seen = BTreeSet::new();
        request
            .groups
            .retain(|group| seen.insert(group.group_id.clone()));
        let groups =
            stream::iter(request.groups).map(|group| fetch_group(&ctx, version, stable, group));
        let groups = groups.buffered(MAX_CONCURRENT).collect().await;
        return encode(&OffsetFetchResponse::default().with_groups(groups), version);
    }
    let topics = request.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| {
            OffsetFetchRequestTopics::default()
                .with_name(topic.name)
                .with_partition_indexes(topic.partition_indexes)
        });
        topics.collect()
    });
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(request.group_id)
        .with_topics(topics);
    let group = fetch_group(&ctx, version, stable, group).await;
    let topics = group.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|one| {
            OffsetFetchResponsePartition::default()
                .with_partition_index(one.partition_index)
                .with_committed_offset(one.committed_offset)
                .with_committed_leader_epoch(one.committed_leader_epoch)
                .with_metadata(one.metadata)
                .with_error_code(one.error_code)
        });
        OffsetFetchResponseTopic::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    let response = OffsetFetchResponse::default()
        .with_topics(topics.collect())
        .with_error_code(group.error_code);
    encode(&response, version)
}

async fn fetch_group(
    ctx: &Context,
    version: i16,
    require_stable: bool,
    group: OffsetFetchRequestGroup,
) -> OffsetFetchResponseGroup {
    let wanted = group.topics.as_ref().map(|topics| {
        let all = topics.iter().flat_map(|topic| {
            topic
                .partition_indexes
                .iter()
                .map(|at| named(&topic.name, *at))
        });
        distinct(all.collect())
    });
    // v1 has only per-partition errors.
    let refused = wanted
        .as_ref()
        .filter(|_| version < 2)
        .cloned()
        .unwrap_or_default();
    let id = group.group_id.clone();
    let found = ctx
        .groups
        .submit(ctx.groups.partition_for(&id), move |groups, turn| {
            let identity = Identity {
                member: group.member_id.as_deref().unwrap_or_default(),
                instance: None,
                generation: group.member_epoch,
            };
            let found = groups.fetch(&group.group_id, identity, wanted, turn)?;
            let stable = found.into_iter().map(|(named, position)| {
                match require_stable && groups.is_unstable(&group.group_id, &named) {
                    true => (named, Err(ResponseError::UnstableOffsetCommit)),
                    false => (named, Ok(position)),
                }
            });
            Ok(stable.collect::<Vec<_>>())
        });
    let found = found.await.flatten();
    let response = OffsetFetchResponseGroup::default()
        .with_group_id(id)
        .with_error_code(code(&found));
    let found = found.unwrap_or_else(|error| {
        refused
            .into_iter()
            .map(|named| (named, Err(error)))
            .collect()
    });
    let topics = found
        .chunk_by(|((one, _), _), ((next, _), _)| one == next)
        .map(|topic| {
            let partitions = topic.iter().map(|((_, partition), position)| {
                let one = OffsetFetchResponsePartitions::default().with_partition_index(*partition);
                match position {
                    Ok(Some(position)) => one
                        .with_committed_offset(position.offset)
                        .with_committed_leader_epoch(position.leader_epoch)
                        .with_metadata(Some(text(&position.metadata))),
                    Ok(None) | Err(_) => one
                        .with_committed_offset(-1)
                        .with_error_code(code(position)),
                }
            });
            let ((name, _), _) = &topic[0];
            OffsetFetchResponseTopics::default()
                .with_name(text(name).into())
                .with_partitions(partitions.collect())
        });
    response.with_topics(topics.collect())
}

/// OffsetDelete.
pub fn delete(ctx: &Arc<Context>, version: i16, request: OffsetDeleteRequest) -> Pending {
    let OffsetDeleteRequest {
        group_id, topics, ..
    } = request;
    let partitions = topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|one| named(&topic.name, one.partition_index))
    });
    let partitions: Vec<_> = partitions.collect();
    let group_partition = ctx.groups.partition_for(&group_id);
    let outcomes = ctx.groups.submit(group_partition, move |groups, turn| {
        groups.delete_offsets(&group_id, &partitions, turn)
    });
    Box::pin(async move {
        let outcomes = outcomes.await.flatten();
        let mut codes = outcomes.iter().flatten().map(code);
        let topics = topics
            .into_iter()
            .filter(|_| outcomes.is_ok())
            .map(|topic| {
                let partitions = topic.partitions.iter().zip(&mut codes).map(|(one, code)| {
                    OffsetDeleteResponsePartition::default()
                        .with_partition_index(one.partition_index)
                        .with_error_code(code)
                });
                OffsetDeleteResponseTopic::default()
                    .with_partitions(partitions.collect())
                    .with_name(topic.name)
            });
        let response = OffsetDeleteResponse::default()
            .with_error_code(code(&outcomes))
            .with_topics(topics.collect());
        encode(&response, version)
    })
}
