//! Fetch (key 1) for consumers: versions 4 to 12, by topic name.
//!
//! Version notes: 5 adds log start offsets, 7 fetch sessions (KIP-227; we keep none and respond
//! with session id 0), 9 the consumer's current leader epoch, 12 its last fetched epoch and
//! diverging epochs (KIP-320). Only followers fetch by topic id (13 and higher), on the replication
//! listener: see `replica_fetch`. `isolation_level` 1 reads below the last stable offset, and gets
//! the aborted transactions among the records, which the consumer skips.
//!
//! An offset between the high watermark and the log end offset gets no records and no error: the
//! high watermark may be stale after a failover, while the consumer's position is valid.

use std::sync::Arc;
use std::time::Duration;

use crate::replica::routing::Routing;
use crate::replica::view::Isolation;
use broker_base::records::batch;
use broker_base::records::codec::Codec;
use broker_base::types::{LeaderEpoch, Offset};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest};
use kafka_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch,
    PartitionData,
};
use tokio::time::Instant;

use crate::api::fetch_wait::{FetchResult, Fetcher, Limits, PartitionFetch};
use crate::api::{Context, Pending, Reply, encode, encode_sharing, fetch_wait, ready};

/// Maximum bytes per response (the broker's `fetch.max.bytes`).
const MAX_BYTES: usize = 55 << 20;

/// The first version whose clients can read zstd (KIP-110).
const ZSTD_SINCE: i16 = 10;

/// Upper limit on a request's `max_wait_ms`.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(60);

/// One partition of the request, with its error if the lookup failed.
struct Part {
    topic: usize,
    index: i32,
    refused: Option<ResponseError>,
}

/// Handles a consumer's Fetch.
pub fn handle(ctx: &Arc<Context>, version: i16, request: FetchRequest) -> Pending {
    if request.replica_id.0 >= 0 {
        return refuse(version, ResponseError::InvalidRequest);
    }
    // These two epochs ask for a full fetch, whatever the session id.
    if ![-1, 0].contains(&request.session_epoch) {
        // This process never issued a session id. The client falls back to full fetches.
        return refuse(version, ResponseError::FetchSessionIdNotFound);
    }
    let isolation = match request.isolation_level {
        0 => Isolation::ReadUncommitted,
        _ => Isolation::ReadCommitted,
    };
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let mut deadline = Instant::now() + wait.min(WAIT_MAX);
    let routing = ctx.replicas.routing();
    let mut fetches = Vec::new();
    let mut parts = Vec::new();
    let mut names = Vec::new();
    for topic in request.topics {
        for fetch in &topic.partitions {
            let resolved = resolve(&routing, &topic.topic, fetch, isolation);
            parts.push(Part {
                topic: names.len(),
                index: fetch.partition,
                refused: resolved.as_ref().err().copied(),
            });
            fetches.extend(resolved);
        }
        names.push(topic.topic);
    }
    if parts.iter().any(|part| part.refused.is_some()) {
        deadline = Instant::now();
    }
    let limits = Limits {
        min_bytes: usize::try_from(request.min_bytes).unwrap_or(0),
        deadline,
        max_bytes: usize::try_from(request.max_bytes)
            .unwrap_or(0)
            .min(MAX_BYTES),
        budget: ctx.answers.clone(),
        bugs: ctx.config.bugs,
    };
    let ctx = Arc::clone(ctx);
    Box::pin(async move {
        let results = fetch_wait::wait_and_read(&fetches, &limits).await;
        respond(&ctx, version, isolation, &names, &parts, results)
    })
}

fn resolve(
    routing: &Routing,
    topic: &str,
    fetch: &FetchPartition,
    isolation: Isolation,
) -> Result<PartitionFetch, ResponseError> {
    let partition = Arc::clone(routing.by_name(topic, fetch.partition).here()?);
    let last = fetch.last_fetched_epoch;
    Ok(PartitionFetch {
        partition,
        offset: Offset(fetch.fetch_offset),
        max_bytes: usize::try_from(fetch.partition_max_bytes).unwrap_or(0),
        fetcher: Fetcher::Consumer {
            epoch: fetch.current_leader_epoch,
            last_epoch: (last >= 0).then_some(LeaderEpoch(last)),
            isolation,
        },
    })
}

fn respond(
    ctx: &Context,
    version: i16,
    isolation: Isolation,
    names: &[TopicName],
    parts: &[Part],
    results: Vec<FetchResult>,
) -> Reply {
    let mut results = results.into_iter();
    let mut shared = Vec::new();
    let mut topics: Vec<_> = names
        .iter()
        .map(|name| FetchableTopicResponse::default().with_topic(name.clone()))
        .collect();
    for part in parts {
        let mut result = match part.refused {
            Some(error) => FetchResult::refused(error),
            None => results.next().expect("one answer for each ask"),
        };
        if version < ZSTD_SINCE && has_zstd(&result.records) {
            result.error = Some(ResponseError::UnsupportedCompressionType);
            result.records.clear();
        }
        shared.push(result.records.clone());
        let aborted = std::mem::take(&mut result.aborted)
            .into_iter()
            .map(|aborted| {
                AbortedTransaction::default()
                    .with_producer_id(aborted.producer_id.get().into())
                    .with_first_offset(aborted.first_offset.get())
            });
        let mut data = partition_data(part.index, version, result);
        if isolation == Isolation::ReadCommitted {
            data.aborted_transactions = Some(aborted.collect());
        }
        if version >= 12 && is_leader_error(data.error_code) {
            data.current_leader = current_leader(ctx, &names[part.topic], part.index);
        }
        topics[part.topic].partitions.push(data);
    }
    let response = FetchResponse::default().with_responses(topics);
    encode_sharing(&response, version, &shared)
}

fn has_zstd(records: &[u8]) -> bool {
    batch::headers(records)
        .flatten()
        .any(|header| header.compression() == Codec::Zstd as i16)
}

/// Builds one partition's entry in the response.
pub(super) fn partition_data(index: i32, version: i16, result: FetchResult) -> PartitionData {
    let mut data = PartitionData::default()
        .with_partition_index(index)
        .with_high_watermark(result.hw.get())
        .with_last_stable_offset(result.lso.get())
        .with_aborted_transactions(None)
        .with_records(Some(result.records));
    if version >= 5 {
        data.log_start_offset = result.log_start.get();
    }
    if let Some(error) = result.error {
        data.error_code = error.code();
    }
    if let Some(end) = result.diverging {
        data.diverging_epoch = EpochEndOffset::default()
            .with_epoch(end.epoch.get())
            .with_end_offset(end.end.get());
    }
    data
}

fn is_leader_error(code: i16) -> bool {
    [
        ResponseError::NotLeaderOrFollower,
        ResponseError::FencedLeaderEpoch,
        ResponseError::UnknownLeaderEpoch,
    ]
    .iter()
    .any(|error| error.code() == code)
}

/// Returns the current leader, which saves the client a Metadata request (KIP-951).
fn current_leader(ctx: &Context, topic: &str, index: i32) -> LeaderIdAndEpoch {
    let image = ctx.meta.image();
    let partition = usize::try_from(index)
        .ok()
        .and_then(|index| image.topic_by_name(topic)?.partitions.get(index));
    match partition.and_then(|partition| Some((partition.leader?, partition.leader_epoch))) {
        Some((leader, epoch)) => LeaderIdAndEpoch::default()
            .with_leader_id(leader.get().into())
            .with_leader_epoch(epoch.get()),
        None => LeaderIdAndEpoch::default(),
    }
}

/// Fails the whole request.
pub(super) fn refuse(version: i16, error: ResponseError) -> Pending {
    if version < 7 {
        // These versions have no top-level error code.
        return ready(Reply::Close(format!("Fetch refused: {error}")));
    }
    let response = FetchResponse::default().with_error_code(error.code());
    ready(encode(&response, version))
}
