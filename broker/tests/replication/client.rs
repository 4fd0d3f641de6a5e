//! A client that calls the broker's handlers directly, and decodes their responses.

use std::sync::Arc;

use broker_server::api::{Context, Pending, Reply, fetch, list_offsets, produce};
use bytes::Bytes;
use kafka_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, ProduceResponse};
use kafka_protocol::messages::{ListOffsetsResponse, ProduceRequest};
use kafka_protocol::protocol::Decodable;

use crate::support::records::values;
use crate::support::requests::{self, fetch_request, list_offsets_request};

pub const TOPIC: &str = "story";

pub async fn body(pending: Pending) -> Bytes {
    match pending.await {
        Reply::Body(body) => body.into_bytes(),
        other => panic!("no answer: {other:?}"),
    }
}

/// A Produce request with one batch for one partition.
pub fn produce_request(
    partition: i32,
    acks: i16,
    timeout_ms: i32,
    records: Bytes,
) -> ProduceRequest {
    requests::produce_request(TOPIC, partition, records)
        .with_acks(acks)
        .with_timeout_ms(timeout_ms)
}

/// Awaits and decodes the response to such a request.
pub async fn produced(pending: Pending) -> PartitionProduceResponse {
    let mut body = body(pending).await;
    let mut response = ProduceResponse::decode(&mut body, 9).expect("a Produce response");
    let mut topic = response.responses.remove(0);
    topic.partition_responses.remove(0)
}

/// Produces one batch and waits.
pub async fn produce(
    ctx: &Arc<Context>,
    partition: i32,
    acks: i16,
    records: Bytes,
) -> PartitionProduceResponse {
    let request = produce_request(partition, acks, 5_000, records);
    produced(produce::handle(ctx, 9, request)).await
}

/// A consumer's fetch of one partition.
pub struct Read {
    pub partition: i32,
    pub offset: i64,
    pub max_wait_ms: i32,
    pub max_bytes: i32,
}

/// One Fetch of version 12.
pub async fn read(ctx: &Arc<Context>, read: Read) -> PartitionData {
    let request = fetch_request(TOPIC, read.partition, read.offset, read.max_bytes)
        .with_max_wait_ms(read.max_wait_ms)
        .with_min_bytes(1)
        .with_max_bytes(read.max_bytes);
    let mut body = body(fetch::handle(ctx, 12, request)).await;
    let mut response = FetchResponse::decode(&mut body, 12).expect("a Fetch response");
    response.responses.remove(0).partitions.remove(0)
}

/// Everything from `offset` to the high watermark, `max_bytes` at a time.
pub async fn read_all(ctx: &Arc<Context>, partition: i32, max_bytes: i32) -> Vec<(i64, String)> {
    let mut all: Vec<(i64, String)> = Vec::new();
    loop {
        let offset = all.last().map_or(0, |(offset, _)| offset + 1);
        let data = read(
            ctx,
            Read {
                partition,
                offset,
                max_wait_ms: 0,
                max_bytes,
            },
        )
        .await;
        assert_eq!(data.error_code, 0, "reading at {offset}");
        let page = values(&data);
        if page.is_empty() {
            return all;
        }
        all.extend(page.into_iter().filter(|(at, _)| *at >= offset));
    }
}

/// ListOffsets: error code and offset.
pub async fn list_offsets(
    ctx: &Arc<Context>,
    version: i16,
    partition: i32,
    timestamp: i64,
) -> (i16, i64) {
    let request = list_offsets_request(TOPIC, partition, timestamp);
    let mut body = body(list_offsets::handle(ctx, version, request)).await;
    let mut response =
        ListOffsetsResponse::decode(&mut body, version).expect("a ListOffsets response");
    let found = response.topics.remove(0).partitions.remove(0);
    (found.error_code, found.offset)
}
