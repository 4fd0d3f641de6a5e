//! Writes records, and reads them as a consumer does.

use std::collections::BTreeSet;

use bytes::Bytes;
use checker_history::conformance::{Defect, Harm};
use harness_base::record::Record;
use harness_kafka::kafka::{Batch, Codec, Sequence};
use kafka_protocol::messages::ApiKey::{Fetch, ListOffsets, Produce};
use serde_json::{Value as Json, json};

use super::message_set::{self, MAGIC_AT};
use super::problem::{Outcome, Problem};
use super::response::Response;
pub use super::topics::TIMEOUT_MS;
use super::{Client, Topic, eventually};

pub const READ_UNCOMMITTED: i8 = 0;
pub const READ_COMMITTED: i8 = 1;
/// The timestamps with which ListOffsets asks for the ends of a log.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
/// The one with which it asks for the record that has the latest time.
pub const MAX_TIMESTAMP: i64 = -3;
/// The values of [`Client::sample_topic`], in batches of four, and a second apart.
pub const SAMPLE: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
/// No case writes nearly as many records, so a read ends even if the log does not.
const RECORDS_MAX: usize = 20_000;

/// A record that was fetched.
#[derive(Clone, Debug)]
pub struct Fetched {
    pub offset: i64,
    pub timestamp: i64,
    pub record: Record<Bytes>,
}

impl Fetched {
    pub fn value(&self) -> String {
        String::from_utf8_lossy(self.record.value.as_deref().unwrap_or(b"null")).into_owned()
    }
}

/// Records, and the last response that they came from.
pub struct Log {
    pub records: Vec<Fetched>,
    /// Where a consumer would fetch next.
    pub end: i64,
    pub response: Response,
    from: i64,
    isolation: i8,
    /// Whether it was read to its end, and not taken from one response.
    is_whole: bool,
}

/// How many of the expected values a consumer must get.
#[derive(Clone, Copy)]
pub enum Extent {
    All,
    /// The first, and perhaps any others.
    First,
    /// The first, and otherwise only those that follow it.
    Start,
    /// The same, or none.
    StartOrNone,
}

impl Log {
    pub fn values(&self) -> Vec<String> {
        self.records.iter().map(Fetched::value).collect()
    }

    pub fn offsets(&self) -> Vec<i64> {
        self.records.iter().map(|it| it.offset).collect()
    }

    #[track_caller]
    pub fn expect(&self, values: &[&str]) -> Outcome {
        self.expect_extent(Extent::All, values)
    }

    /// Fails unless it has the first of these values, and otherwise only those that follow it.
    #[track_caller]
    pub(crate) fn expect_start_of(&self, values: &[&str]) -> Outcome {
        self.expect_extent(Extent::Start, values)
    }

    #[track_caller]
    pub(crate) fn expect_extent(&self, extent: Extent, values: &[&str]) -> Outcome {
        let mut got = self.values();
        let count = match extent {
            Extent::All => values.len(),
            Extent::First => {
                got.truncate(1);
                1
            }
            Extent::Start => got.len().clamp(1, values.len()),
            Extent::StartOrNone => got.len().min(values.len()),
        };
        let due = &values[..count];
        let checked = (self.response).equal("a consumer gets the values", got.clone(), due);
        let is_missing = |value: &&str| got.iter().all(|other| other != value);
        checked.map_err(|problem| Problem {
            symptom: match due.iter().any(is_missing) {
                true => "a consumer misses records".to_owned(),
                false if got.len() > due.len() => "a consumer gets further records".to_owned(),
                false => "a consumer gets records in another order or number".to_owned(),
            },
            ..problem.checked_by(self.rule(extent, values))
        })
    }

    /// What a script checks to find these values.
    pub fn rule(&self, extent: Extent, values: &[&str]) -> Json {
        let extent = match extent {
            Extent::All => "all",
            Extent::First => "first",
            Extent::Start => "start",
            Extent::StartOrNone => "start-or-none",
        };
        let values = Json::from_iter(values.iter().map(|value| value.trim_end()));
        json!({
            "rule": "values", "from": self.from, "isolation": self.isolation,
            "whole": self.is_whole, "extent": extent, "values": values,
        })
    }

    /// The timestamps that the producer gave.
    pub(crate) fn create_times(&self) -> Outcome<Vec<i64>> {
        let times: Option<_> = self.records.iter().map(|it| it.record.timestamp).collect();
        times.ok_or_else(|| Problem::unsupported("the cluster's topics have LogAppendTime"))
    }
}

pub fn now() -> i64 {
    broker_runtime::clock::unix_millis()
}

pub fn record(value: &str) -> Record {
    Record {
        value: Some(value.into()),
        ..Record::default()
    }
}

pub fn record_at(value: &str, timestamp: i64) -> Record {
    Record {
        timestamp: Some(timestamp),
        ..record(value)
    }
}

pub fn records(values: &[&str]) -> Vec<Record> {
    values.iter().copied().map(record).collect()
}

pub fn batch_of(records: &[Record], codec: Codec) -> Bytes {
    Batch::encode(records, (Sequence::NONE, false), codec, now())
}

pub fn batch(values: &[&str]) -> Bytes {
    batch_of(&records(values), Codec::None)
}

/// A batch after an edit, with its length and its checksum right again.
pub fn edited(batch: &[u8], edit: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut bytes = batch.to_vec();
    edit(&mut bytes);
    let (length, checksum) = (bytes.len() as u32 - 12, crc32c::crc32c(&bytes[21..]));
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    bytes[17..21].copy_from_slice(&checksum.to_be_bytes());
    bytes.into()
}

/// A Produce request with `acks=all`. Partitions of one topic must be adjacent.
pub fn produce_request(batches: &[(&Topic, Bytes)]) -> Json {
    let topics = batches.chunk_by(|a, b| a.0.name == b.0.name).map(|same| {
        let data = same.iter().map(|(it, batch)| json!({"index": it.partition, "records": hex::encode(batch)}));
        json!({"name": same[0].0.name, "topic_id": same[0].0.id, "partition_data": Json::from_iter(data)})
    });
    json!({"acks": -1, "timeout_ms": TIMEOUT_MS, "topic_data": Json::from_iter(topics)})
}

/// A Fetch request. `changes` has fields of the request, or of each partition.
pub fn fetch_request(partitions: &[&Topic], offset: i64, changes: Json) -> Json {
    let mut request = json!({"max_wait_ms": 500, "min_bytes": 1, "max_bytes": 50 << 20});
    let mut each =
        json!({"fetch_offset": offset, "partition_max_bytes": 1 << 20, "current_leader_epoch": -1});
    for (name, value) in changes.as_object().into_iter().flatten() {
        let owner = if each.get(name).is_some() {
            &mut each
        } else {
            &mut request
        };
        owner[name] = value.clone();
    }
    let topics = partitions.chunk_by(|a, b| a.name == b.name).map(|same| {
        let each = same
            .iter()
            .map(|it| super::with(each.clone(), json!({"partition": it.partition})));
        json!({"topic": same[0].name, "topic_id": same[0].id, "partitions": Json::from_iter(each)})
    });
    request["topics"] = topics.collect();
    request
}

/// The path of the only partition in a Produce response, and in a Fetch response.
pub const PRODUCED: &str = "responses/0/partition_responses/0";
pub const FETCHED: &str = "responses/0/partitions/0";

impl Response {
    /// The `records` of a partition in a Fetch response.
    pub fn bytes(&self) -> Bytes {
        hex::decode(self.text("records")).unwrap_or_default().into()
    }

    /// What a consumer at offset `from` takes from that partition.
    pub fn consume(&self, from: i64, isolation: i8) -> Outcome<Log> {
        self.succeeded()?;
        let of_records = Self {
            harm: Harm::WrongRecords,
            ..self.clone()
        };
        let newest_magic = (self.version / 2).min(2) as u8;
        let rule = json!({"rule": "readable", "newest_format": newest_magic});
        let corrupt = || {
            let what = "a batch has a wrong checksum, or cannot be decoded";
            let problem = of_records.failure(what, "sound batches");
            problem.checked_by(rule.clone())
        };
        let mut rest = self.bytes();
        let mut log = Log {
            records: Vec::new(),
            end: from,
            response: of_records.clone(),
            from,
            isolation,
            is_whole: false,
        };
        let magic = rest.get(MAGIC_AT).copied().unwrap_or(0);
        self.ensure(
            magic <= newest_magic,
            format!("the records have message format {magic}"),
            format!("format {newest_magic}, or an error"),
        )
        .map_err(|problem| problem.checked_by(rule.clone()))?;
        for (offset, value) in message_set::take(&mut rest).ok_or_else(corrupt)? {
            log.advance(Fetched {
                offset,
                timestamp: -1,
                record: Record {
                    value: Some(value),
                    ..Record::default()
                },
            });
        }
        let mut ahead = Vec::from_iter(
            self.each("aborted_transactions")
                .into_iter()
                .filter(|_| isolation == READ_COMMITTED),
        );
        let mut aborting = BTreeSet::new();
        while let Some(batch) = Batch::take(&mut rest) {
            let begun = ahead.extract_if(.., |it| it.number("first_offset") <= batch.last_offset());
            aborting.extend(begun.map(|it| it.number("producer_id")));
            let producer = batch.sequence().producer;
            let records = batch.records().ok_or_else(corrupt)?;
            if batch.is_control() {
                let is_abort = records.iter().any(|it| {
                    it.record
                        .key
                        .as_ref()
                        .is_some_and(|key| key.get(2..4) == Some(&[0, 0]))
                });
                aborting.retain(|it| !is_abort || *it != producer);
            } else if !(batch.is_transactional() && aborting.contains(&producer)) {
                records.into_iter().for_each(|it| {
                    log.advance(Fetched {
                        offset: it.offset,
                        timestamp: it.timestamp,
                        record: it.record,
                    })
                });
            }
            log.end = log.end.max(batch.last_offset().saturating_add(1));
        }
        // Cases calculate with these.
        let is_sane = log.end < 1 << 62
            && log
                .records
                .iter()
                .all(|it| it.timestamp.unsigned_abs() < 1 << 62);
        self.ensure(
            is_sane,
            "an offset or a timestamp is near 2^63",
            "those of the records",
        )
        .map(|()| log)
    }
}

impl Log {
    /// A consumer drops what lies below its position.
    fn advance(&mut self, record: Fetched) {
        if record.offset >= self.end && self.records.len() < RECORDS_MAX {
            self.end = record.offset.saturating_add(1);
            self.records.push(record);
        }
    }
}

impl Client {
    /// Sends a batch, and returns the partition's response, whatever its error.
    pub async fn produce(&self, topic: &Topic, batch: Bytes) -> Outcome<Response> {
        self.send(topic.leader(), Produce, produce_request(&[(topic, batch)]))
            .await?
            .at(PRODUCED)
    }

    /// The same for a batch that must be accepted.
    pub async fn append(&self, topic: &Topic, batch: Bytes) -> Outcome<Response> {
        self.call(topic.leader(), Produce, produce_request(&[(topic, batch)]))
            .await?
            .at(PRODUCED)
    }

    /// A new topic with one batch, which consumers can see.
    pub async fn topic_of(&self, values: &[&str]) -> Outcome<(Topic, Log)> {
        let topic = self.topic().await?;
        self.append(&topic, batch(values)).await?;
        self.expect_values(&topic, values)
            .await
            .map(|log| (topic, log))
    }

    /// A topic with the values of [`SAMPLE`], which all cases share.
    pub(crate) async fn sample_topic(&self) -> Outcome<Topic> {
        self.shared(&self.suite.sample_topic, async |client| {
            let (topic, start) = (client.topic().await?, now() - 60_000);
            let all = Vec::from_iter(
                (0..)
                    .zip(SAMPLE)
                    .map(|(at, value)| record_at(value, start + 1000 * at)),
            );
            for records in all.chunks(4) {
                client
                    .append(&topic, batch_of(records, Codec::None))
                    .await?;
            }
            Ok(topic)
        })
        .await
    }

    /// That topic with its records.
    pub async fn sample(&self) -> Outcome<(Topic, Log)> {
        let topic = self.sample_topic().await?;
        self.expect_values(&topic, &SAMPLE)
            .await
            .map(|log| (topic, log))
    }

    /// One Fetch. Returns the partition's response, whatever its error.
    pub async fn fetch(&self, topic: &Topic, offset: i64, changes: Json) -> Outcome<Response> {
        let body = fetch_request(&[topic], offset, changes);
        self.send(topic.leader(), Fetch, body).await?.at(FETCHED)
    }

    /// Reads from `from` to the end, and waits for at least `count` records.
    pub async fn read(
        &self,
        topic: &Topic,
        (from, isolation): (i64, i8),
        count: usize,
    ) -> Outcome<Log> {
        let (mut records, mut position) = (Vec::new(), from);
        let wait = self.patience().wait_for_change();
        loop {
            let request = fetch_request(&[topic], position, json!({"isolation_level": isolation}));
            let mut log = self
                .call(topic.leader(), Fetch, request)
                .await?
                .at(FETCHED)?
                .consume(position, isolation)?;
            records.append(&mut log.records);
            let end = log.response.number(if isolation == READ_COMMITTED {
                "last_stable_offset"
            } else {
                "high_watermark"
            });
            let is_complete = records.len() >= count && (log.end >= end || log.end == position);
            let is_done = is_complete || records.len() >= RECORDS_MAX;
            if !is_done && log.end == position && self.patience().pause(&wait).await.is_err() {
                log.response.expired = Some(wait.limit().named());
            }
            if is_done || log.response.expired.is_some() {
                return Ok(Log {
                    records,
                    from,
                    is_whole: true,
                    ..log
                });
            }
            position = log.end;
        }
    }

    /// Fails unless the log holds exactly these values.
    pub(crate) async fn expect_values(&self, topic: &Topic, values: &[&str]) -> Outcome<Log> {
        let log = self
            .read(topic, (0, READ_UNCOMMITTED), values.len())
            .await?;
        log.expect(values).map(|()| log)
    }

    /// The same at read_committed.
    pub(crate) async fn expect_committed(&self, topic: &Topic, values: &[&str]) -> Outcome {
        self.read(topic, (0, READ_COMMITTED), values.len())
            .await?
            .expect(values)
    }

    /// One ListOffsets request. Returns the partition's response, whatever its error.
    pub async fn list_offsets(
        &self,
        topic: &Topic,
        timestamp: i64,
        isolation: i8,
    ) -> Outcome<Response> {
        let topics = json!([{"name": topic.name, "partitions": [{"partition_index": topic.partition, "timestamp": timestamp}]}]);
        let body = json!({"replica_id": -1, "isolation_level": isolation, "topics": topics, "timeout_ms": TIMEOUT_MS});
        self.send(topic.leader(), ListOffsets, body)
            .await?
            .at("topics/0/partitions/0")
    }

    /// Fails unless ListOffsets comes to return this offset for the timestamp.
    pub(crate) async fn expect_offset(
        &self,
        topic: &Topic,
        timestamp: i64,
        offset: i64,
    ) -> Outcome<Response> {
        let what = match timestamp {
            LATEST => "the latest offset is",
            EARLIEST => "the earliest offset is",
            _ => "the search finds the offset",
        };
        eventually(self, async || {
            let response = self
                .list_offsets(topic, timestamp, READ_UNCOMMITTED)
                .await?;
            response.succeeded()?;
            let got = response.get("old_style_offsets")[0]
                .as_i64()
                .unwrap_or(response.number("offset"));
            let pattern = json!({"offset": offset, "old_style_offsets": [offset]});
            let checked = response.equal_number(what, got, offset);
            match checked.map_err(|problem| problem.unless_it_matches(pattern)) {
                Ok(()) => Ok(response),
                Err(problem) if timestamp == LATEST => {
                    Err(problem.showing(Defect::WrongLatestOffset))
                }
                Err(problem) => {
                    let search = (topic, timestamp, offset);
                    self.tolerate_search(search, &response, problem).await?;
                    Ok(response)
                }
            }
        })
        .await
    }
}
