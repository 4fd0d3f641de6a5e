//! Reads a broker's clock.
//!
//! Kafka has no API for that. But with `message.timestamp.type=LogAppendTime` the leader timestamps
//! each record by its own clock, and returns the time in the Produce response. So a topic has one
//! partition on each broker, and producing a record there reads that broker's clock.

use std::time::Duration;

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{BrokerId, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::admin::{create, topic_config};
use super::records::batch_of;
use super::{Conn, RequestError, produce};

const TOPIC: &str = "harness-clocks";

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
    let partition = partition_of(brokers, broker);
    match produce(conn, TOPIC, partition, batch_of(None), within).await? {
        time @ 0.. => Ok(time),
        _ => Err(conn.refused("Produce", 0, None)),
    }
}

fn topic() -> TopicName {
    TopicName(StrBytes::from_static_str(TOPIC))
}

fn partition_of(brokers: &[i32], broker: i32) -> i32 {
    let at = brokers.iter().position(|one| *one == broker);
    at.and_then(|at| i32::try_from(at).ok()).unwrap_or(-1)
}
