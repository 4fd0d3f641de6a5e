//! OffsetForLeaderEpoch (key 23): versions 2 to 4, for consumers that validate their position after
//! a leader change (KIP-320). Followers detect divergence from Fetch responses.
//!
//! Version notes: 3 adds the replica id (followers are rejected here), 4 is flexible.

use std::sync::Arc;

use crate::replica::routing::Routing;
use crate::replica::view::PartitionView;
use broker_base::types::{EpochEnd, LeaderEpoch};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition,
};
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};

use crate::api::{Context, Pending, Reply, encode, ready};

/// A consumer's replica id: "consumer" is -1, "debugging consumer" -2.
const CONSUMERS: std::ops::RangeInclusive<i32> = -2..=-1;

/// Handles OffsetForLeaderEpoch.
pub fn handle(ctx: &Arc<Context>, version: i16, request: OffsetForLeaderEpochRequest) -> Pending {
    if version >= 3 && !CONSUMERS.contains(&request.replica_id.0) {
        let why = "OffsetForLeaderEpoch of a follower: it has to fetch instead";
        return ready(Reply::Close(why.to_owned()));
    }
    let ctx = Arc::clone(ctx);
    // Deferred, so that responses do not pile up for a client that does not read.
    Box::pin(async move { respond(&ctx, version, request) })
}

fn respond(ctx: &Context, version: i16, request: OffsetForLeaderEpochRequest) -> Reply {
    let routing = ctx.replicas.routing();
    let topics = request.topics.into_iter().map(|topic| {
        let parts = topic.partitions.iter().map(|requested| {
            let response = EpochEndOffset::default().with_partition(requested.partition);
            match look_up(&routing, &topic.topic, requested) {
                Err(error) => response
                    .with_error_code(error.code())
                    .with_leader_epoch(-1)
                    .with_end_offset(-1),
                Ok(None) => response.with_leader_epoch(-1).with_end_offset(-1),
                Ok(Some(end)) => response
                    .with_leader_epoch(end.epoch.get())
                    .with_end_offset(end.end.get()),
            }
        });
        let parts = parts.collect();
        OffsetForLeaderTopicResult::default()
            .with_topic(topic.topic)
            .with_partitions(parts)
    });
    let response = OffsetForLeaderEpochResponse::default().with_topics(topics.collect());
    encode(&response, version)
}

fn look_up(
    routing: &Routing,
    topic: &str,
    requested: &OffsetForLeaderPartition,
) -> Result<Option<EpochEnd>, ResponseError> {
    let partition = routing.by_name(topic, requested.partition).here()?;
    let view = partition.view();
    view.check_leader(requested.current_leader_epoch)?;
    Ok(epoch_end(&view, LeaderEpoch(requested.leader_epoch)))
}

/// Like Kafka's `LeaderEpochFileCache.endOffsetFor`: `None` for an epoch above all known ones. The
/// current epoch is known even if it has no records yet.
fn epoch_end(view: &PartitionView, epoch: LeaderEpoch) -> Option<EpochEnd> {
    if epoch.get() < 0 || epoch > view.epoch {
        return None;
    }
    if epoch == view.epoch {
        let end = view.end();
        return Some(EpochEnd { epoch, end });
    }
    Some(view.end_offset_for(epoch))
}
