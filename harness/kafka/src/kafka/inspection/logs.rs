//! Reads the leaders' logs batch by batch, as a dump would show them. Each read continues the last.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{ApiKey, FetchRequest};
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::coordinator_records::CoordinatorRecords;
use super::tail::{Contents, Tail};
use super::{Inspector, WITHIN, by_leader, successes};
use crate::kafka::conn::decode_body;
use crate::kafka::{Batch, PartitionView};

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
/// The most rows that are kept of one partition of an internal topic.
const RECORDS_MAX: usize = 10_000;

/// What has been read of one topic's logs.
pub struct FollowedTopic {
    pub(super) name: String,
    /// `None` for a topic of the run, whose rows are the headers of its batches.
    records: Option<CoordinatorRecords>,
    tails: BTreeMap<i32, Tail>,
}

impl FollowedTopic {
    pub fn of_run(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            records: None,
            tails: BTreeMap::new(),
        }
    }

    pub fn of_coordinators(name: &str, records: CoordinatorRecords) -> Self {
        Self {
            records: Some(records),
            ..Self::of_run(name)
        }
    }

    pub fn is_internal(&self) -> bool {
        self.records.is_some()
    }

    /// The values of the `log-batches` or `coordinator-records` observations of its partitions.
    pub fn observations(&self) -> Vec<Json> {
        let mut values = Vec::new();
        for (partition, tail) in &self.tails {
            let rows = tail.rows(true);
            let key = format!("{}-{partition}", self.name);
            let mut value = json!({"key": key, "broker": tail.leader});
            if !self.is_internal() {
                value["log-start"] = json!(tail.start);
                value["read-to-end"] = json!(tail.is_at_end());
                value["batches"] = json!(rows);
            } else if rows.is_empty() && tail.truncated.is_empty() {
                continue;
            } else {
                let has_lost_nothing = !tail.has_gap && tail.truncated.is_empty();
                value["complete"] = json!(tail.is_at_end() && has_lost_nothing);
                value["records"] = json!(rows);
            }
            let earlier = ("earlier", tail.rows(false));
            let truncated = ("truncated", tail.truncated.iter().collect());
            for (field, rows) in [earlier, truncated] {
                if !rows.is_empty() {
                    value[field] = json!(rows);
                }
            }
            values.push(value);
        }
        values
    }
}

/// Whether a read is the last one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reading {
    /// A high watermark below what was read may be that of a deposed leader, or of a new one.
    DuringRun,
    Last,
}

/// The committed part of one leader's log.
struct Log {
    partition: i32,
    leader: i32,
    offsets: Range<i64>,
}

impl Inspector {
    pub async fn read_to_end(&self, topic: &mut FollowedTopic) {
        // What is left of a long run's log says more than its beginning.
        topic.tails.retain(|_, tail| !tail.is_full());
        // A record that is lost may still be stored. A coordinator's record counts in any case.
        if !topic.is_internal() {
            topic.tails.values_mut().for_each(Tail::compare_all);
        }
        let partitions = self.partitions(&topic.name).await;
        self.read(topic, &partitions, Reading::Last).await;
    }

    pub(super) async fn read(
        &self,
        topic: &mut FollowedTopic,
        partitions: &BTreeMap<i32, PartitionView>,
        reading: Reading,
    ) {
        let deadline = Instant::now() + TOPIC_WITHIN;
        let most_rows = match topic.records {
            Some(_) => RECORDS_MAX,
            None => BATCHES_MAX / partitions.len().max(1),
        };
        let contents_of = |batch: &Batch| match &topic.records {
            Some(records) => records.of(&topic.name, batch),
            None => Contents {
                rows: row_of(batch).into_iter().collect(),
                lacks_records: batch.is_empty(),
                is_older_than_run: false,
            },
        };
        topic.tails.values_mut().for_each(Tail::forget_end);
        for log in self.logs(&topic.name, partitions).await {
            let is_known = topic.tails.contains_key(&log.partition);
            if !is_known && log.offsets.is_empty() {
                continue;
            }
            let tail = topic.tails.entry(log.partition);
            let tail = tail.or_insert_with(|| Tail::new(most_rows));
            if reading == Reading::DuringRun && log.offsets.end <= tail.next {
                continue;
            }
            tail.leader = log.leader;
            tail.resume(log.offsets.clone());
            while let Some(offset) = tail.wanted().filter(|_| Instant::now() < deadline) {
                let fetched = self.fetch(log.leader, &topic.name, wanted(&log, offset));
                let records = fetched.await.and_then(|partition| partition.records);
                if !tail.take(records.unwrap_or_default(), contents_of) {
                    break;
                }
            }
        }
    }

    async fn logs(&self, topic: &str, partitions: &BTreeMap<i32, PartitionView>) -> Vec<Log> {
        let mut logs = Vec::new();
        for (leader, numbers) in by_leader(partitions) {
            let partitions = (topic, &numbers[..]);
            let starts = self.offsets(leader, partitions, CONSUMER, EARLIEST).await;
            let ends = self.offsets(leader, partitions, CONSUMER, LATEST).await;
            for (partition, start) in starts.into_iter().filter(|(it, _)| numbers.contains(it)) {
                logs.extend(ends.get(&partition).map(|&end| Log {
                    partition,
                    leader,
                    offsets: start..end,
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

    /// What a broker responds to a Fetch request for one partition.
    pub(super) async fn fetch(
        &self,
        broker: i32,
        topic: &str,
        partition: Json,
    ) -> Option<PartitionData> {
        let request = json!({
            "max_wait_ms": 500,
            "min_bytes": 1,
            "max_bytes": FETCH_BYTES,
            "topics": [{"topic": topic, "partitions": [partition]}],
        });
        let exchange = self.exchange(broker, ApiKey::Fetch, FETCH_VERSION_MAX, &request);
        let (version, mut body) = exchange.await?;
        let mut response = decode_body::<FetchRequest>(&mut body, version).ok()?;
        response.responses.pop()?.partitions.pop()
    }
}

fn wanted(log: &Log, offset: i64) -> Json {
    json!({
        "partition": log.partition,
        "fetch_offset": offset,
        "partition_max_bytes": FETCH_BYTES,
    })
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
