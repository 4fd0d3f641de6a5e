//! DeleteRecords (21): advances a partition's log start offset. Versions 0 to 2; 2 is flexible.
//!
//! The offset may be at most the high watermark, for which -1 stands. The leader advances its log
//! start offset at once, and responds when every live replica has done so, with the lowest of them
//! (the low watermark). From then on, no leader change can bring the deleted records back. A fenced
//! replica is not waited for unless it is electable (in the ELR, KIP-966); it catches up when it
//! returns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::replica::partition::Partition;
use crate::replica::view::PartitionView;
use broker_base::types::Offset;
use broker_rules::config::in_force::EffectiveConfig;
use futures_util::future::join_all;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse, TopicName};
use tokio::time::Instant;

use crate::api::{Context, Pending, encode, proposal};

/// Interval for polling the replicas' log start offsets.
const POLL: Duration = Duration::from_millis(5);
/// The offset that requests deletion of all committed records.
const HIGH_WATERMARK: i64 = -1;

/// The low watermark, or why the records were not deleted everywhere.
type Outcome = Result<Offset, ResponseError>;

/// Deletes the records and waits for the replicas.
pub fn handle(ctx: &Arc<Context>, version: i16, request: DeleteRecordsRequest) -> Pending {
    let deadline = proposal::deadline(request.timeout_ms);
    // Deduplicate, so that the number of partitions bounds the cost. The last entry wins.
    let mut requested: BTreeMap<(TopicName, i32), i64> = BTreeMap::new();
    for topic in request.topics {
        for partition in topic.partitions {
            let key = (topic.name.clone(), partition.partition_index);
            requested.insert(key, partition.offset);
        }
    }
    let ctx = Arc::clone(ctx);
    Box::pin(async move {
        let each = requested.iter().map(|((topic, index), offset)| {
            let ctx = &ctx;
            async move { delete(ctx, topic, *index, *offset, deadline).await }
        });
        let outcomes = join_all(each).await;
        let mut topics: Vec<DeleteRecordsTopicResult> = Vec::new();
        for ((name, index), outcome) in requested.into_keys().zip(outcomes) {
            let result = partition_result(index, outcome);
            match topics.last_mut() {
                Some(topic) if topic.name == name => topic.partitions.push(result),
                _ => topics.push(
                    DeleteRecordsTopicResult::default()
                        .with_name(name)
                        .with_partitions(vec![result]),
                ),
            }
        }
        let response = DeleteRecordsResponse::default().with_topics(topics);
        encode(&response, version)
    })
}

fn partition_result(index: i32, outcome: Outcome) -> DeleteRecordsPartitionResult {
    let result = DeleteRecordsPartitionResult::default().with_partition_index(index);
    match outcome {
        Ok(low) => result.with_low_watermark(low.get()),
        Err(error) => result.with_low_watermark(-1).with_error_code(error.code()),
    }
}

async fn delete(ctx: &Context, topic: &str, index: i32, offset: i64, deadline: Instant) -> Outcome {
    proposal::not_internal(topic).map_err(|(error, _)| error)?;
    if is_only_compacted(ctx, topic) {
        return Err(ResponseError::PolicyViolation);
    }
    let routing = ctx.replicas.routing();
    let partition = Arc::clone(routing.by_name(topic, index).here()?);
    drop(routing);
    let before = (offset != HIGH_WATERMARK).then_some(Offset(offset));
    let epoch = partition.view().epoch;
    let deleted = partition.delete_records(before).await;
    let target = deleted.unwrap_or(Err(ResponseError::NotLeaderOrFollower))?;
    loop {
        let view = partition.view();
        // The view of a removed replica no longer changes.
        let image = ctx.meta.image();
        let is_deposed = (image.partition(view.tp)).is_some_and(|it| it.leader_epoch != epoch);
        if !view.is_leader() || view.epoch != epoch || is_deposed {
            return Err(ResponseError::NotLeaderOrFollower);
        }
        match low_watermark(ctx, &partition, &view) {
            Some(low) if low >= target => return Ok(low),
            _ if Instant::now() >= deadline => return Err(ResponseError::RequestTimedOut),
            _ => tokio::time::sleep(POLL).await,
        }
    }
}

/// A compact-only topic promises to keep the latest record of each key.
fn is_only_compacted(ctx: &Context, topic: &str) -> bool {
    let image = ctx.meta.image();
    image.topic_by_name(topic).is_some_and(|topic| {
        let settings = EffectiveConfig::new(&ctx.config, &image, &topic.configs);
        settings.has_policy("compact") && !settings.has_policy("delete")
    })
}

/// Returns the lowest durable log start offset among live or electable replicas, so a crash cannot
/// lower it. `None` until each has reported one.
fn low_watermark(ctx: &Context, partition: &Partition, view: &PartitionView) -> Option<Offset> {
    let image = ctx.meta.image();
    let known = image.partition(partition.tp())?;
    let leadership = view.leadership.as_ref()?;
    let followers = leadership.followers.iter();
    let waited_for = followers
        .filter(|follower| known.replicas.contains(&follower.id))
        .filter(|follower| {
            known.elr.contains(&follower.id) || image.live_broker(follower.id).is_some()
        });
    waited_for
        .map(|follower| follower.log_start)
        .try_fold(leadership.log_start, |low, start| Some(low.min(start?)))
}
