//! Reads a broker's clock.
//!
//! Kafka has no API for that. But with `message.timestamp.type=LogAppendTime` the leader timestamps
//! each record by its own clock, and returns the time in the Produce response. So a topic has one
//! partition on each broker, and producing a record there reads that broker's clock.

use std::time::Duration;

use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, ProduceRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::record::batch_of;
use super::{Conn, RequestError, name_of};

const TOPIC: &str = "harness-clocks";
const CREATE_VERSION_MAX: i16 = 7;
const PRODUCE_VERSION_MAX: i16 = 9;
/// The leader's acknowledgement is enough.
const ACKS: i16 = 1;

/// Creates the topic unless it exists. The only replica of partition N is `brokers[N]`.
pub async fn create_clocks(
    conn: &mut Conn,
    brokers: &[i32],
    within: Duration,
) -> Result<(), RequestError> {
    let version = conn.version_of::<CreateTopicsRequest>(CREATE_VERSION_MAX)?;
    let on = |broker: &i32| {
        CreatableReplicaAssignment::default()
            .with_partition_index(partition_of(brokers, *broker))
            .with_broker_ids(vec![BrokerId(*broker)])
    };
    let config = |name, value| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str(name))
            .with_value(Some(StrBytes::from_static_str(value)))
    };
    let topic = CreatableTopic::default()
        .with_name(topic())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(brokers.iter().map(on).collect())
        .with_configs(vec![
            config("message.timestamp.type", "LogAppendTime"),
            config("min.insync.replicas", "1"),
        ]);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(millis(within));
    let response = conn
        .request("CreateTopics", &request, version, within)
        .await?;
    let result = response.topics.into_iter().next().unwrap_or_default();
    let message = result.error_message.unwrap_or_default();
    match name_of(result.error_code) {
        _ if result.error_code == 0 => Ok(()),
        code if code == "TOPIC_ALREADY_EXISTS" => Ok(()),
        code => Err(refused(conn, "CreateTopics", code, &message)),
    }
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
        _ => {
            let message = result.error_message.unwrap_or_default();
            Err(refused(
                conn,
                "Produce",
                name_of(result.error_code),
                &message,
            ))
        }
    }
}

fn topic() -> TopicName {
    TopicName(StrBytes::from_static_str(TOPIC))
}

fn partition_of(brokers: &[i32], broker: i32) -> i32 {
    let at = brokers.iter().position(|one| *one == broker);
    at.and_then(|at| i32::try_from(at).ok()).unwrap_or(-1)
}

fn millis(within: Duration) -> i32 {
    i32::try_from(within.as_millis()).unwrap_or(i32::MAX)
}

fn refused(conn: &Conn, what: &'static str, code: String, message: &str) -> RequestError {
    RequestError::Refused {
        address: conn.address().to_owned(),
        what,
        code,
        message: message.to_owned(),
    }
}
