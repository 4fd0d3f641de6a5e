//! ListOffsets (key 2): versions 1 to 10.
//!
//! Version notes: 2 adds the isolation level, 4 leader epochs in request and response, 5 the error
//! OFFSET_NOT_AVAILABLE, 7 the offset of the largest timestamp (KIP-734). Timestamps: -1 latest, -2
//! earliest, -3 largest timestamp, else the first record of that time (ms since 1970) or later. 8
//! adds -4, the earliest local offset, and 9 adds -5, the latest in tiered storage: all records are
//! local, and none is tiered. 10 adds a timeout for that storage.
//!
//! A new leader does not know the latest offset until its high watermark reaches the start of its
//! epoch, because an earlier leader may have reported a higher one. It returns error 78 (5 before
//! version 5) rather than let the latest offset go backwards.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::replica::routing::Routing;
use crate::replica::view::{Isolation, PartitionView};
use broker_base::types::{LeaderEpoch, Offset};
use broker_log::TimestampOffset;
use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};

use crate::api::{Context, Pending, encode};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

/// Handles ListOffsets.
pub fn handle(ctx: &Arc<Context>, version: i16, request: ListOffsetsRequest) -> Pending {
    let isolation = match request.isolation_level {
        0 => Isolation::ReadUncommitted,
        _ => Isolation::ReadCommitted,
    };
    let ctx = Arc::clone(ctx);
    Box::pin(async move {
        let routing = ctx.replicas.routing();
        let twice = duplicates(&request);
        let mut response = ListOffsetsResponse::default();
        for topic in request.topics {
            let mut parts = Vec::with_capacity(topic.partitions.len());
            for requested in &topic.partitions {
                let found = match twice.contains(&(topic.name.clone(), requested.partition_index)) {
                    true => Err(ResponseError::InvalidRequest),
                    false => look_up(&routing, version, isolation, &topic.name, requested),
                };
                parts.push(respond(version, requested.partition_index, found));
                if requested.timestamp != LATEST && requested.timestamp != EARLIEST {
                    // This may have searched the log, so yield before the next lookup.
                    tokio::task::yield_now().await;
                }
            }
            let entry = ListOffsetsTopicResponse::default().with_name(topic.name);
            response.topics.push(entry.with_partitions(parts));
        }
        encode(&response, version)
    })
}

/// Returns the duplicated partitions. Kafka rejects them too, and so the number of partitions
/// bounds a request's cost.
fn duplicates(request: &ListOffsetsRequest) -> BTreeSet<(TopicName, i32)> {
    let mut seen = BTreeSet::new();
    let mut twice = BTreeSet::new();
    for topic in &request.topics {
        for requested in &topic.partitions {
            if !seen.insert((&topic.name, requested.partition_index)) {
                twice.insert((topic.name.clone(), requested.partition_index));
            }
        }
    }
    twice
}

/// A lookup's result: timestamp (-1 if not applicable), offset and leader epoch (-1 if unknown).
struct FoundOffset {
    timestamp: i64,
    offset: Offset,
    epoch: LeaderEpoch,
}

fn look_up(
    routing: &Routing,
    version: i16,
    isolation: Isolation,
    topic: &str,
    requested: &ListOffsetsPartition,
) -> Result<Option<FoundOffset>, ResponseError> {
    let partition = routing.by_name(topic, requested.partition_index).here()?;
    let view = partition.view();
    let known_epoch = if version >= 4 {
        requested.current_leader_epoch
    } else {
        -1
    };
    view.check_leader(known_epoch)?;
    // The report makes the partition try again to rebuild its producer state.
    view.check_isolation(isolation)
        .inspect_err(|_| partition.damaged_at(view.end()))?;
    find(&view, version, isolation, requested.timestamp)
}

fn find(
    view: &PartitionView,
    version: i16,
    isolation: Isolation,
    timestamp: i64,
) -> Result<Option<FoundOffset>, ResponseError> {
    let bound = view.bound(isolation);
    let stale = || match view.is_hw_stale() {
        false => view.check_isolation_at(isolation, view.end()),
        true if version >= 5 => Err(ResponseError::OffsetNotAvailable),
        true => Err(ResponseError::LeaderNotAvailable),
    };
    let at = |found: TimestampOffset| FoundOffset {
        timestamp: found.timestamp,
        offset: found.offset,
        epoch: found.leader_epoch,
    };
    let unreadable = |error: broker_log::ReadError| {
        tracing::error!(partition = %view.tp, %error, "records cannot be read");
        error
            .code()
            .err()
            .unwrap_or(ResponseError::UnknownServerError)
    };
    match timestamp {
        LATEST => {
            stale()?;
            Ok(Some(FoundOffset {
                timestamp: -1,
                offset: bound.up_to(),
                epoch: view.epoch,
            }))
        }
        EARLIEST => Ok(Some(FoundOffset {
            timestamp: -1,
            offset: view.log_start(),
            epoch: view.log_start_epoch(),
        })),
        MAX_TIMESTAMP if version >= 7 => {
            stale()?;
            let found = bound.max_timestamp().map_err(unreadable)?;
            Ok(found.map(at))
        }
        EARLIEST_LOCAL if version >= 8 => find(view, version, isolation, EARLIEST),
        LATEST_TIERED if version >= 9 => Ok(None),
        ..0 => Err(ResponseError::UnsupportedVersion),
        timestamp => {
            let found = bound.find_timestamp(timestamp).map_err(unreadable)?;
            if found.is_none() {
                stale()?;
            }
            Ok(found.map(at))
        }
    }
}

fn respond(
    version: i16,
    index: i32,
    found: Result<Option<FoundOffset>, ResponseError>,
) -> ListOffsetsPartitionResponse {
    let response = ListOffsetsPartitionResponse::default()
        .with_partition_index(index)
        .with_timestamp(-1)
        .with_offset(-1);
    match found {
        Err(error) => response.with_error_code(error.code()),
        Ok(None) => response,
        Ok(Some(found)) => {
            let response = response
                .with_timestamp(found.timestamp)
                .with_offset(found.offset.get());
            if version >= 4 {
                response.with_leader_epoch(found.epoch.get())
            } else {
                response
            }
        }
    }
}
