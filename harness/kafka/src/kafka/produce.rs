//! Sends one batch that is not part of a history.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::admin::millis;
use super::{Conn, RequestError};

const VERSION_MAX: i16 = 9;
/// The leader's acknowledgement is enough.
const ACKS: i16 = 1;

/// Appends a batch to a partition that the broker of `conn` leads. Returns the log append time in
/// milliseconds, which is -1 unless the topic uses it.
pub async fn produce(
    conn: &mut Conn,
    topic: &str,
    partition: i32,
    batch: Bytes,
    within: Duration,
) -> Result<i64, RequestError> {
    let version = conn.version_of::<ProduceRequest>(VERSION_MAX)?;
    let data = PartitionProduceData::default()
        .with_index(partition)
        .with_records(Some(batch));
    let data = TopicProduceData::default()
        .with_name(TopicName(StrBytes::from_string(topic.to_owned())))
        .with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_acks(ACKS)
        .with_timeout_ms(millis(within))
        .with_topic_data(vec![data]);
    let response = conn.request(&request, version, within).await?;
    let topics = response.responses.into_iter();
    match topics.flat_map(|topic| topic.partition_responses).next() {
        Some(result) if result.error_code == 0 => Ok(result.log_append_time_ms),
        Some(result) => Err(conn.refused("Produce", result.error_code, result.error_message)),
        None => Err(conn.refused("Produce", 0, None)),
    }
}
