//! Reads the leaders' logs batch by batch, as a dump would show them.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, FetchRequest};
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::{Inspector, WITHIN, by_leader, successes};
use crate::kafka::Batch;
use crate::kafka::conn::decode_body;

pub(super) const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const CONSUMER: i32 = -1;
/// With this replica id, Apache Kafka tells the log end offset, also of a follower.
pub(super) const DEBUGGING_REPLICA: i32 = -2;
/// Later versions name a topic by its id.
const FETCH_VERSION_MAX: i16 = 12;
const FETCH_BYTES: i32 = 8 << 20;
/// The reading of one topic ends after this time.
const TOPIC_WITHIN: Duration = Duration::from_secs(5);
/// The most batches that are kept of one topic. Its partitions get equal shares.
const BATCHES_MAX: usize = 30_000;

/// The committed part of one leader's log.
pub(super) struct Log<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub leader: i32,
    pub offsets: Range<i64>,
    deadline: Instant,
}

impl Log<'_> {
    pub fn key(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }
}

impl Inspector {
    /// The value of a `log-batches` observation for each partition that has records.
    pub async fn batches(&self, topic: &str) -> Vec<Json> {
        let logs = self.logs(topic).await;
        let mut values = Vec::new();
        for log in &logs {
            let mut rows = Vec::new();
            let keep = |batch: &Batch| {
                if rows.len() >= BATCHES_MAX / logs.len() {
                    return ControlFlow::Break(());
                }
                rows.extend(row_of(batch));
                ControlFlow::Continue(())
            };
            let is_read_to_end = self.read(log, keep).await;
            values.push(json!({
                "key": log.key(),
                "broker": log.leader,
                "log-start": log.offsets.start,
                "read-to-end": is_read_to_end,
                "batches": rows,
            }));
        }
        values
    }

    /// The logs of a topic that are not empty.
    pub(super) async fn logs<'a>(&self, topic: &'a str) -> Vec<Log<'a>> {
        let deadline = Instant::now() + TOPIC_WITHIN;
        let mut logs = Vec::new();
        for (leader, numbers) in by_leader(&self.partitions(topic).await) {
            let partitions = (topic, &numbers[..]);
            let starts = self.offsets(leader, partitions, CONSUMER, EARLIEST).await;
            let ends = self.offsets(leader, partitions, CONSUMER, LATEST).await;
            for (partition, start) in starts {
                let end = ends.get(&partition).filter(|end| **end > start);
                logs.extend(end.map(|end| Log {
                    topic,
                    partition,
                    leader,
                    offsets: start..*end,
                    deadline,
                }));
            }
        }
        logs
    }

    /// By partition, what one broker responds to ListOffsets.
    pub(super) async fn offsets(
        &self,
        broker: i32,
        (topic, numbers): (&str, &[i32]),
        replica_id: i32,
        timestamp: i64,
    ) -> BTreeMap<i32, i64> {
        let asked = |number| json!({"partition_index": number, "timestamp": timestamp});
        let partitions = Vec::from_iter(numbers.iter().map(asked));
        let request = json!({
            "replica_id": replica_id,
            "topics": [{"name": topic, "partitions": partitions}],
            "timeout_ms": WITHIN.as_millis() as i64,
        });
        let response = self.query(broker, ApiKey::ListOffsets, &request).await;
        let told = |partition: &Json| {
            let number = i32::try_from(partition["partition_index"].as_i64()?).ok()?;
            Some((number, partition["offset"].as_i64().filter(|it| *it >= 0)?))
        };
        let partitions = successes(&response["topics"][0]["partitions"]);
        partitions.filter_map(told).collect()
    }

    /// Shows `take` each batch, including aborted ones. Returns whether it has come to the end.
    pub(super) async fn read(
        &self,
        log: &Log<'_>,
        mut take: impl FnMut(&Batch) -> ControlFlow<()>,
    ) -> bool {
        let mut next = log.offsets.start;
        while next < log.offsets.end && Instant::now() < log.deadline {
            let mut records = self.fetch(log, next).await.unwrap_or_default();
            let before = next;
            while let Some(batch) = Batch::take(&mut records) {
                if batch.last_offset() < next {
                    continue;
                }
                if take(&batch).is_break() {
                    return false;
                }
                next = batch.last_offset().saturating_add(1);
            }
            if next == before {
                break;
            }
        }
        next >= log.offsets.end
    }

    async fn fetch(&self, log: &Log<'_>, offset: i64) -> Option<Bytes> {
        let partition = json!({
            "partition": log.partition,
            "fetch_offset": offset,
            "partition_max_bytes": FETCH_BYTES,
        });
        let request = json!({
            "max_wait_ms": 500,
            "min_bytes": 1,
            "max_bytes": FETCH_BYTES,
            "topics": [{"topic": log.topic, "partitions": [partition]}],
        });
        let exchange = self.exchange(log.leader, ApiKey::Fetch, FETCH_VERSION_MAX, &request);
        let (version, mut body) = exchange.await?;
        let mut response = decode_body::<FetchRequest>(&mut body, version).ok()?;
        response.responses.pop()?.partitions.pop()?.records
    }
}

/// A batch without a producer id has no row.
fn row_of(batch: &Batch) -> Option<Json> {
    let sequence = Some(batch.sequence()).filter(|sequence| sequence.producer >= 0)?;
    let kind = match (batch.is_control(), batch.is_transactional()) {
        (true, _) => kind_of_marker(batch).unwrap_or("control"),
        (false, true) => "transactional",
        (false, false) => "idempotent",
    };
    let offsets = [batch.base_offset(), batch.last_offset()];
    let producer = json!([sequence.producer, sequence.epoch]);
    Some(json!([
        offsets,
        batch.leader_epoch(),
        producer,
        sequence.first,
        kind
    ]))
}

/// A control record's key has a version, and then a type. Compaction may have removed the record.
fn kind_of_marker(batch: &Batch) -> Option<&'static str> {
    let key = batch.records()?.pop()?.record.key?;
    match key.get(2..4)? {
        [0, 0] => Some("abort"),
        [0, 1] => Some("commit"),
        _ => None,
    }
}
