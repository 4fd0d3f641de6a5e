//! Dynamic configs take effect before the response is sent.

use broker_log::BatchHeader;
use broker_runtime::clock::unix_millis;
use kafka_protocol::messages::*;

use crate::support::admin::{SET, TOPIC};
use crate::support::client::Client;
use crate::support::nodes::Nodes;
use crate::support::records::{batch, batch_at, idempotent, numbered};
use crate::support::requests::{text, topic_name};
use crate::support::wait::wait_until;

const T: (i8, &str) = (TOPIC, "t");
const BROKER: (i8, &str) = (4, "1");
const CLUSTER: (i8, &str) = (4, "");
const GROUP: (i8, &str) = (32, "g");
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

fn start() -> (Nodes, Client) {
    let nodes = Nodes::start(1);
    let mut client = nodes.client();
    client.create_topic("t", 1, 1);
    (nodes, client)
}

#[test]
fn the_most_specific_config_wins() {
    let (nodes, mut client) = start();
    let records = batch(&["v".repeat(2000)]);
    for (resource, name, operation, value, reported, code) in [
        (CLUSTER, "message.max.bytes", SET, "1000", "1000 from 3", 10),
        (BROKER, "message.max.bytes", SET, "3000", "3000 from 2", 0),
        (T, "max.message.bytes", SET, "1500", "1500 from 1", 10),
        (T, "max.message.bytes", DELETE, "", "3000 from 2", 0),
        (BROKER, "message.max.bytes", DELETE, "", "1000 from 3", 10),
    ] {
        assert_eq!(client.alter(resource, name, operation, value), 0);
        assert_eq!(client.setting(T, "max.message.bytes"), reported);
        assert_eq!(
            client.offer(9, "t", records.clone()).error_code,
            code,
            "{reported}"
        );
    }
    // AlterConfigs replaces all, here with nothing.
    let all = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(CLUSTER.0)
        .with_resource_name(text(CLUSTER.1));
    let request = AlterConfigsRequest::default().with_resources(vec![all]);
    for (validate_only, reported) in [(true, "1000 from 3"), (false, "1048588 from 5")] {
        client.round_trip(1, 2, &request.clone().with_validate_only(validate_only));
        assert_eq!(client.setting(BROKER, "message.max.bytes"), reported);
    }
    let session = "consumer.session.timeout.ms";
    assert_eq!(client.setting(GROUP, session), "45000 from 5");
    for (resource, name, operation, value, code) in [
        (GROUP, session, SET, "50000", 0),
        (GROUP, session, SET, "1", 40),
        (T, "retention.ms", APPEND, "1", 40),
        (T, "retention.ms", 9, "1", 42),
        (T, "unclean.leader.election.enable", SET, "true", 40),
        ((TOPIC, "none"), "retention.ms", SET, "1", 3),
        (BROKER, "log.retention.hours", SET, "2", 40),
        (BROKER, "ssl.client.auth", SET, "required", 40),
        (BROKER, "plugin.password", SET, "secret", 0),
        (BROKER, "broker.id", SET, "2", 42),
        (BROKER, "min.insync.replicas", SET, "1", 40),
    ] {
        assert_eq!(
            client.alter(resource, name, operation, value),
            code,
            "{name}"
        );
    }
    assert_eq!(client.setting(GROUP, session), "50000 from 8");
    assert_eq!(client.setting(BROKER, "plugin.password"), "null from 2");
    nodes.stop();
}

#[test]
fn retention_reaches_old_topics_but_not_compacted_ones() {
    let (nodes, mut client) = start();
    client.create_topic("timeless", 1, 1);
    let values = numbered("a", 3);
    client.produce("t", 0, -1, batch(&values));
    client.produce("timeless", 0, -1, batch_at(&values, -1));
    assert_eq!(client.alter(T, "cleanup.policy", APPEND, "compact"), 0);
    assert_eq!(client.setting(T, "cleanup.policy"), "delete,compact from 1");
    assert_eq!(client.alter(T, "cleanup.policy", SUBTRACT, "delete"), 0);
    assert_eq!(client.alter(T, "max.compaction.lag.ms", SET, "1000"), 0);
    let keyless = client.offer(9, "t", batch(&values));
    assert_eq!((keyless.error_code, keyless.record_errors.len()), (87, 3));
    assert_eq!(client.delete_records("t", 0, -1).0, 44);
    assert_eq!(client.alter(CLUSTER, "log.retention.ms", SET, "200"), 0);
    wait_until("records without a time to go", || {
        client.offset("timeless", 0, -2) == 3
    });
    assert_eq!(client.offset("t", 0, -2), 0);
    assert_eq!(client.alter(T, "cleanup.policy", DELETE, ""), 0);
    wait_until("old records to go", || client.offset("t", 0, -2) == 3);
    nodes.stop();
}

#[test]
fn an_invalid_timestamp_is_rejected_or_replaced_and_a_retry_gets_the_same_response() {
    let (nodes, mut client) = start();
    let before = unix_millis();
    let micros = idempotent(&batch_at(&numbered("a", 2), before * 1000), 0);
    assert_eq!(client.offer(9, "t", micros.clone()).error_code, 32);
    assert_eq!(
        client.alter(T, "message.timestamp.type", SET, "LogAppendTime"),
        0
    );
    let first = client.offer(9, "t", micros.clone());
    assert!((before..=unix_millis()).contains(&first.log_append_time_ms));
    let stored = client
        .fetch(1, "t", 0, 0)
        .and_then(|data| data.records)
        .expect("records");
    let header = broker_base::records::batch::check(&stored).expect("a sound batch");
    assert!(header.is_log_append_time() && header.max_timestamp == first.log_append_time_ms);
    assert_eq!(client.offset("t", 0, first.log_append_time_ms + 1), -1);
    assert_eq!(client.offer(9, "t", micros.clone()), first);
    assert_eq!(client.alter(T, "message.timestamp.type", DELETE, ""), 0);
    let again = client.offer(9, "t", micros);
    assert_eq!(
        (again.error_code, again.base_offset),
        (0, 0),
        "it is in the log"
    );
    nodes.stop();
}

#[test]
fn zstd_is_neither_taken_from_nor_given_to_versions_that_lack_it() {
    let (nodes, mut client) = start();
    assert_eq!(client.alter(T, "compression.type", SET, "zstd"), 0);
    client.produce("t", 0, -1, batch(&numbered("a", 10)));
    let stored = client
        .fetch(1, "t", 0, 0)
        .and_then(|data| data.records)
        .expect("records");
    assert_eq!(
        BatchHeader::parse(&stored).expect("a batch").compression(),
        4
    );
    assert_eq!(
        [6, 7].map(|version| client.offer(version, "t", stored.clone()).error_code),
        [76, 0]
    );
    let topic = fetch_request::FetchTopic::default()
        .with_topic(topic_name("t"))
        .with_partitions(vec![Default::default()]);
    let fetch = FetchRequest::default().with_topics(vec![topic]);
    let fetched = [9, 10]
        .map(|version| client.round_trip(1, version, &fetch).responses[0].partitions[0].error_code);
    assert_eq!(fetched, [76, 0]);
    nodes.stop();
}

#[test]
fn records_are_deleted_without_a_timeout_and_all_that_is_left_is_local() {
    use delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
    use list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    let (nodes, mut client) = start();
    client.produce("t", 0, -1, batch(&numbered("a", 10)));
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![DeleteRecordsPartition::default().with_offset(4)]);
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(0);
    assert_eq!(
        client.round_trip(1, 2, &request).topics[0].partitions[0].low_watermark,
        4
    );
    for (version, time, expected) in [(8, -4, (0, 4)), (10, -5, (0, -1)), (7, -4, (35, -1))] {
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(time)]);
        let request = ListOffsetsRequest::default().with_topics(vec![topic]);
        let reported = client.round_trip(1, version, &request).topics[0]
            .partitions
            .remove(0);
        assert_eq!((reported.error_code, reported.offset), expected);
    }
    nodes.stop();
}
