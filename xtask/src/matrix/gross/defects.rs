//! Brokers that fail grossly, made by rewriting the responses of a healthy one: a test bed for
//! failures that the harness must not miss.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;

use bytes::{Bytes, BytesMut};
use harness_base::threads::lock;
use harness_kafka::kafka::Batch;
use harness_kafka::wire::shapes::{Shaped, decode, encode};
use harness_kafka::wire::{RequestHead, Rewriter, response};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    ApiKey, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataResponse,
    OffsetFetchResponse, ProduceRequest, ProduceResponse,
};

/// ListOffsets asks for the log start offset by this timestamp.
const EARLIEST: i64 = -2;
/// Where a record batch has its checksum, which covers everything behind it.
const CRC: std::ops::Range<usize> = 17..21;

/// What the broker does wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// Metadata says that no topic exists.
    MissingTopic,
    /// Metadata lacks each topic's last partition.
    MissingPartition,
    /// Produce is acknowledged, and never reaches the broker.
    DiscardedWrites,
    /// Fetch returns no records.
    EmptyFetches,
    /// The log starts at this offset.
    LogStartAt(i64),
    /// A byte of each record batch is changed.
    CorruptBatches,
    /// The same, under a correct checksum.
    CorruptRecords,
    /// OffsetFetch finds no offsets.
    ForgottenOffsets,
}

/// A defect, and when it is in effect.
pub struct Gross {
    defect: Defect,
    /// It is in effect once this file exists.
    trigger: PathBuf,
    /// The next offset of each partition, for writes that are discarded.
    next_offsets: Mutex<BTreeMap<i32, i64>>,
}

impl Gross {
    pub fn new(defect: Defect, trigger: PathBuf) -> Self {
        Self {
            defect,
            trigger,
            next_offsets: Mutex::default(),
        }
    }
}

impl Rewriter for Gross {
    fn instead(&self, head: RequestHead, request: &Bytes) -> Option<Bytes> {
        let is_hit = self.defect == Defect::DiscardedWrites && head.api() == Some(ApiKey::Produce);
        if !is_hit || !self.trigger.exists() {
            return None;
        }
        let request: ProduceRequest =
            decode(head.version, &request.slice(head.body_at(request)?..))?;
        let mut next_offsets = lock(&self.next_offsets);
        let mut response = ProduceResponse::default();
        for topic in request.topic_data {
            let mut acknowledged = TopicProduceResponse::default()
                .with_name(topic.name)
                .with_topic_id(topic.topic_id);
            for data in topic.partition_data {
                let next = next_offsets.entry(data.index).or_default();
                let partition = PartitionProduceResponse::default()
                    .with_index(data.index)
                    .with_base_offset(*next);
                acknowledged.partition_responses.push(partition);
                // A producer numbers each batch from 0.
                *next += Batch::take(&mut data.records?)?.last_offset() + 1;
            }
            response.responses.push(acknowledged);
        }
        response::whole(head, &response)
    }

    fn rewritten(&self, head: RequestHead, request: &Bytes, response: &Bytes) -> Option<Bytes> {
        if !self.trigger.exists() {
            return None;
        }
        let fetched = |change: &dyn Fn(&mut PartitionData)| {
            edited(head, response, |fetch: &mut FetchResponse| {
                let topics = fetch.responses.iter_mut();
                topics
                    .flat_map(|topic| &mut topic.partitions)
                    .for_each(change);
            })
        };
        match (self.defect, head.api()?) {
            (Defect::MissingTopic | Defect::MissingPartition, ApiKey::Metadata) => {
                edited(head, response, |metadata| self.hide(metadata))
            }
            (Defect::EmptyFetches, ApiKey::Fetch) => {
                fetched(&|one| one.records = Some(Bytes::new()))
            }
            (Defect::CorruptBatches | Defect::CorruptRecords, ApiKey::Fetch) => {
                fetched(&|one| one.records = one.records.take().map(|all| self.corrupted(all)))
            }
            (Defect::LogStartAt(start), ApiKey::Fetch) => fetched(&|one| cut_below(start, one)),
            (Defect::LogStartAt(start), ApiKey::ListOffsets) => {
                let body = request.slice(head.body_at(request)?..);
                let request: ListOffsetsRequest = decode(head.version, &body)?;
                let mut info = request.topics.iter().flat_map(|topic| &topic.partitions);
                info.find(|partition| partition.timestamp == EARLIEST)?;
                edited(head, response, |offsets: &mut ListOffsetsResponse| {
                    let all = offsets
                        .topics
                        .iter_mut()
                        .flat_map(|topic| &mut topic.partitions);
                    all.for_each(|partition| partition.offset = start);
                })
            }
            (Defect::ForgottenOffsets, ApiKey::OffsetFetch) => without_offsets(head, response),
            _ => None,
        }
    }
}

impl Gross {
    fn hide(&self, metadata: &mut MetadataResponse) {
        for topic in metadata
            .topics
            .iter_mut()
            .filter(|topic| !topic.is_internal)
        {
            topic.partitions.pop();
            if self.defect == Defect::MissingTopic {
                topic.partitions.clear();
                topic.error_code = ResponseError::UnknownTopicOrPartition.code();
            }
        }
    }

    fn corrupted(&self, mut records: Bytes) -> Bytes {
        let mut all = BytesMut::new();
        while let Some(batch) = Batch::take(&mut records) {
            let mut bytes = batch.bytes().to_vec();
            // The last byte of the last value; its count of headers follows.
            let at = bytes.len() - 2;
            bytes[at] ^= 1;
            if self.defect == Defect::CorruptRecords {
                let checksum = crc32c::crc32c(&bytes[CRC.end..]);
                bytes[CRC].copy_from_slice(&checksum.to_be_bytes());
            }
            all.extend_from_slice(&bytes);
        }
        all.freeze()
    }
}

/// Rejects a fetch whose first batch lies below the start of the log.
fn cut_below(start: i64, partition: &mut PartitionData) {
    partition.log_start_offset = start;
    let first = partition
        .records
        .clone()
        .and_then(|mut all| Batch::take(&mut all));
    if first.is_some_and(|batch| batch.last_offset() < start) {
        partition.error_code = ResponseError::OffsetOutOfRange.code();
        partition.records = Some(Bytes::new());
    }
}

fn without_offsets(head: RequestHead, response: &Bytes) -> Option<Bytes> {
    let at = head
        .response_header_len()
        .filter(|at| *at <= response.len())?;
    let mut fetched: OffsetFetchResponse = decode(head.version, &response.slice(at..))?;
    for partition in fetched
        .topics
        .iter_mut()
        .flat_map(|topic| &mut topic.partitions)
    {
        partition.committed_offset = -1;
    }
    let topics = fetched
        .groups
        .iter_mut()
        .flat_map(|group| &mut group.topics);
    for partition in topics.flat_map(|topic| &mut topic.partitions) {
        partition.committed_offset = -1;
    }
    encode(head.version, &response[..at], &fetched)
}

fn edited<M: Shaped>(
    head: RequestHead,
    response: &Bytes,
    edit: impl FnOnce(&mut M),
) -> Option<Bytes> {
    let at = head
        .response_header_len()
        .filter(|at| *at <= response.len())?;
    let mut message: M = decode(head.version, &response.slice(at..))?;
    edit(&mut message);
    encode(head.version, &response[..at], &message)
}
