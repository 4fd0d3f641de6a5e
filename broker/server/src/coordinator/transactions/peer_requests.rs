//! The two requests about transactions that brokers send each other: AddPartitionsToTxn 4 and
//! WriteTxnMarkers 1.
//!
//! Each entry has one partition, and gets one result, in order. Tagged fields carry what Kafka's
//! schemas lack: topic ids, and transaction numbers.

use std::collections::BTreeMap;

use broker_base::records::marker::Marker;
use broker_base::types::{
    LeaderEpoch, ProducerIdAndEpoch, TopicId, TopicPartition, TransactionNumber,
};
use broker_rules::txn::Outcome;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use kafka_protocol::protocol::{Request, StrBytes};
use uuid::Uuid;

/// A tag that Kafka does not use.
const TAG: i32 = 10_000;

type Tags = BTreeMap<i32, Bytes>;

fn tagged(value: &[u8]) -> Tags {
    [(TAG, Bytes::copy_from_slice(value))].into()
}

fn number_in(tags: &Tags) -> Option<TransactionNumber> {
    let bytes = tags.get(&TAG)?.as_ref().try_into().ok()?;
    Some(TransactionNumber(i64::from_be_bytes(bytes)))
}

fn partition_in(tags: &Tags, partitions: &[i32]) -> Option<TopicPartition> {
    Some(TopicPartition {
        topic: TopicId(Uuid::from_slice(tags.get(&TAG)?).ok()?),
        partition: *partitions.first()?,
    })
}

/// One entry of a request to another broker.
pub(super) trait PeerRequest: Send + Sync + Sized + 'static {
    const VERSION: i16;
    type Request: Request<Response = Self::Response> + Send + Sync;
    type Response: Send;
    type Output: Send;

    fn encode(entries: &[Self]) -> Self::Request;

    fn outcomes(response: Self::Response) -> Vec<Outcome<Self::Output>>;
}

/// A leader's question whether a partition is in a producer's ongoing transaction (KIP-890).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verification {
    pub(super) id: String,
    pub(super) producer: ProducerIdAndEpoch,
    pub(super) partition: TopicPartition,
    pub(super) adds: bool,
}

impl Verification {
    /// Creates the question. With `adds`, for transaction version 2, the coordinator adds the
    /// partition if it is missing.
    pub fn new(
        id: &str,
        producer: ProducerIdAndEpoch,
        partition: TopicPartition,
        adds: bool,
    ) -> Self {
        Self {
            id: id.to_owned(),
            producer,
            partition,
            adds,
        }
    }

    /// Parses an entry of a request; `None` if no broker of this kind has sent it.
    pub fn decode(entry: &AddPartitionsToTxnTransaction) -> Option<Self> {
        let topic = entry.topics.first()?;
        Some(Self::new(
            &entry.transactional_id,
            ProducerIdAndEpoch::new(entry.producer_id.0, entry.producer_epoch),
            partition_in(&topic.unknown_tagged_fields, &topic.partitions)?,
            !entry.verify_only,
        ))
    }

    /// Encodes the result of an entry.
    pub fn result(outcome: Outcome<TransactionNumber>) -> AddPartitionsToTxnResult {
        let result = AddPartitionsToTxnPartitionResult::default();
        let result = match outcome {
            Ok(number) => result.with_unknown_tagged_fields(tagged(&number.get().to_be_bytes())),
            Err(error) => result.with_partition_error_code(error.code()),
        };
        let topic =
            AddPartitionsToTxnTopicResult::default().with_results_by_partition(vec![result]);
        AddPartitionsToTxnResult::default().with_topic_results(vec![topic])
    }
}

impl PeerRequest for Verification {
    const VERSION: i16 = 4;
    type Request = AddPartitionsToTxnRequest;
    type Response = AddPartitionsToTxnResponse;
    type Output = TransactionNumber;

    fn encode(entries: &[Self]) -> Self::Request {
        let entry = |entry: &Self| {
            let topic = AddPartitionsToTxnTopic::default()
                .with_partitions(vec![entry.partition.partition])
                .with_unknown_tagged_fields(tagged(entry.partition.topic.0.as_bytes()));
            AddPartitionsToTxnTransaction::default()
                .with_transactional_id(StrBytes::from_string(entry.id.clone()).into())
                .with_producer_id(entry.producer.id.get().into())
                .with_producer_epoch(entry.producer.epoch.get())
                .with_verify_only(!entry.adds)
                .with_topics(vec![topic])
        };
        AddPartitionsToTxnRequest::default().with_transactions(entries.iter().map(entry).collect())
    }

    fn outcomes(response: Self::Response) -> Vec<Outcome<TransactionNumber>> {
        let entries = response.results_by_transaction.iter();
        let topics = entries.flat_map(|entry| &entry.topic_results);
        let outcome = |result: &AddPartitionsToTxnPartitionResult| {
            let error = result.partition_error_code.err();
            number_in(&result.unknown_tagged_fields)
                .ok_or(error.unwrap_or(ResponseError::UnknownServerError))
        };
        topics
            .flat_map(|topic| &topic.results_by_partition)
            .map(outcome)
            .collect()
    }
}

/// A coordinator's marker for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionMarker {
    /// The partition.
    pub partition: TopicPartition,
    /// The marker.
    pub marker: Marker,
}

impl PartitionMarker {
    /// Parses an entry of a request; `None` if no broker of this kind has sent it.
    pub fn decode(entry: &WritableTxnMarker) -> Option<Self> {
        let topic = entry.topics.first()?;
        Some(Self {
            partition: partition_in(&topic.unknown_tagged_fields, &topic.partition_indexes)?,
            marker: Marker::new(
                ProducerIdAndEpoch::new(entry.producer_id.0, entry.producer_epoch),
                entry.transaction_result,
                LeaderEpoch(entry.coordinator_epoch),
                Some(number_in(&entry.unknown_tagged_fields)?),
            ),
        })
    }
}

impl PeerRequest for PartitionMarker {
    const VERSION: i16 = 1;
    type Request = WriteTxnMarkersRequest;
    type Response = WriteTxnMarkersResponse;
    type Output = ();

    fn encode(entries: &[Self]) -> Self::Request {
        let entry = |Self { partition, marker }: &Self| {
            let topic = WritableTxnMarkerTopic::default()
                .with_partition_indexes(vec![partition.partition])
                .with_unknown_tagged_fields(tagged(partition.topic.0.as_bytes()));
            let number = marker
                .number
                .map(|number| tagged(&number.get().to_be_bytes()));
            WritableTxnMarker::default()
                .with_producer_id(marker.producer.id.get().into())
                .with_producer_epoch(marker.producer.epoch.get())
                .with_transaction_result(marker.committed)
                .with_coordinator_epoch(marker.coordinator_epoch.get())
                .with_topics(vec![topic])
                .with_unknown_tagged_fields(number.unwrap_or_default())
        };
        WriteTxnMarkersRequest::default().with_markers(entries.iter().map(entry).collect())
    }

    fn outcomes(response: Self::Response) -> Vec<Outcome> {
        let topics = response.markers.iter().flat_map(|entry| &entry.topics);
        let partitions = topics.flat_map(|topic| &topic.partitions);
        partitions
            .map(|result| result.error_code.err().map_or(Ok(()), Err))
            .collect()
    }
}
