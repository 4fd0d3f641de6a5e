//! Reads a broker's clock.
//!
//! Kafka has no API for that. But with `message.timestamp.type=LogAppendTime` the leader timestamps
//! each record by its own clock, and returns the time in the Produce response. So a topic has one
//! partition on each broker, and producing a record there reads that broker's clock.

use std::time::Duration;

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{BrokerId, ProduceRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::admin::{create, millis, topic_config};
use super::records::batch_of;
use super::{Conn, RequestError};

const TOPIC: &str = "harness-clocks";
const PRODUCE_VERSION_MAX: i16 = 9;
/// The leader's acknowledgement is enough.
const ACKS: i16 = 1;

/// Creates the topic unless it exists. The only replica of partition N is `brokers[N]`.
pub async fn create_clocks(
    conn: &mut Conn,
    brokers: &[i32],
    within: Duration,
) -> Result<(), RequestError> {
    let on = |broker: &i32| {
        CreatableReplicaAssignment::default()
            .with_partition_index(partition_of(brokers, *broker))
            .with_broker_ids(vec![BrokerId(*broker)])
    };
    let topic = CreatableTopic::default()
        .with_name(topic())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(brokers.iter().map(on).collect())
        .with_configs(vec![
            topic_config("message.timestamp.type", "LogAppendTime"),
            topic_config("min.insync.replicas", "1"),
        ]);
    create(conn, topic, &["NONE", "TOPIC_ALREADY_EXISTS"], within).await
}

/// Returns the Unix time in milliseconds of `broker`, to which `conn` is connected. Fails until the
/// broker knows the topic from [`create_clocks`].
pub async fn time_of_day(
    conn: &mut Conn,
    brokers: &[i32],
    broker: i32,
    within: Duration,
) -> Result<i64, RequestError> {
    let version = conn.version_of::<ProduceRequest>(PRODUCE_VERSION_MAX)?;
    let data = PartitionProduceData::default()
        .with_index(partition_of(brokers, broker))
        .with_records(Some(batch_of(None)));
    let data = TopicProduceData::default()
        .with_name(topic())
        .with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_acks(ACKS)
        .with_timeout_ms(millis(within))
        .with_topic_data(vec![data]);
    let response = conn.request("Produce", &request, version, within).await?;
    let topics = response.responses.into_iter();
    let result = topics.flat_map(|topic| topic.partition_responses).next();
    let result = result.unwrap_or_default();
    match result.log_append_time_ms {
        time if result.error_code == 0 && time >= 0 => Ok(time),
        _ => Err(conn.refused("Produce", result.error_code, result.error_message)),
    }
}

fn topic() -> TopicName {
    TopicName(StrBytes::from_static_str(TOPIC))
}

fn partition_of(brokers: &[i32], broker: i32) -> i32 {
    let at = brokers.iter().position(|one| *one == broker);
    at.and_then(|at| i32::try_from(at).ok()).unwrap_or(-1)
}
