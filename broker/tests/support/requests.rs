//! Requests for one partition. A test adjusts them with kafka-protocol's `with_` methods.

use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

/// With acks=all.
pub fn produce_request(topic: &str, index: i32, records: Bytes) -> ProduceRequest {
    let data = produce_request::PartitionProduceData::default()
        .with_index(index)
        .with_records(Some(records));
    let topic = produce_request::TopicProduceData::default()
        .with_name(topic_name(topic))
        .with_partition_data(vec![data]);
    ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![topic])
}

/// A consumer's `read_uncommitted` fetch that does not wait.
pub fn fetch_request(topic: &str, index: i32, from: i64, max_bytes: i32) -> FetchRequest {
    let partition = fetch_request::FetchPartition::default()
        .with_partition(index)
        .with_fetch_offset(from)
        .with_partition_max_bytes(max_bytes);
    let topic = fetch_request::FetchTopic::default()
        .with_topic(topic_name(topic))
        .with_partitions(vec![partition]);
    FetchRequest::default().with_topics(vec![topic])
}

/// A consumer's `read_uncommitted` ListOffsets.
pub fn list_offsets_request(topic: &str, index: i32, timestamp: i64) -> ListOffsetsRequest {
    let partition = list_offsets_request::ListOffsetsPartition::default()
        .with_partition_index(index)
        .with_timestamp(timestamp);
    let topic = list_offsets_request::ListOffsetsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(vec![topic])
}

pub fn delete_records_request(topic: &str, index: i32, offset: i64) -> DeleteRecordsRequest {
    let partition = delete_records_request::DeleteRecordsPartition::default()
        .with_partition_index(index)
        .with_offset(offset);
    let topic = delete_records_request::DeleteRecordsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    DeleteRecordsRequest::default().with_topics(vec![topic])
}
