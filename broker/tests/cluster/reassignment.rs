//! Replicas move between brokers with their records, producers, transactions and coordinators.

use std::time::Duration;

use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_log::dump::{Found, scan_log_on};
use broker_rules::controller::image::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use kafka_protocol::ResponseError::*;
use kafka_protocol::messages::*;

use super::moves::{TOPIC, move_topic, ongoing, plain, reassign, send};
use crate::support::admin::reassignment;
use crate::support::client::Client;
use crate::support::nodes::Nodes;
use crate::support::producer::{GROUP, Producer, Protocol, TRANSACTION};
use crate::support::records::{batch, idempotent, keyed_batch, numbered};
use crate::support::wait::wait_until;

fn replicas(client: &mut Client) -> Vec<i32> {
    plain(&client.describe(1, TOPIC).partitions[0].replica_nodes)
}

/// The partitions in the log of a broker that is running; `None` if it changed during the scan.
fn stored_partitions(nodes: &Nodes, id: i32) -> Option<usize> {
    let mut count = 0;
    let mut note =
        |found: Found<'_>| count += usize::from(matches!(found, Found::Partition { .. }));
    let disk = nodes.disk(id);
    scan_log_on(&disk.storage(), &disk.path().join("log"), &mut note).ok()?;
    Some(count)
}

#[test]
fn a_move_is_listed_until_it_is_cancelled_or_its_new_replica_has_every_record() {
    let mut nodes = Nodes::start(3);
    let mut client = nodes.client();
    client.create_topic(TOPIC, 1, 2);
    move_topic(&mut client, TOPIC, &[1, 2]);
    let values = numbered("a", 50);
    client.produce(TOPIC, 0, -1, batch(&values[..25]));
    for wrong in [&[][..], &[1, 1], &[1, 9]] {
        assert_eq!(
            reassign(&mut client, Some(wrong)),
            Err(InvalidReplicaAssignment)
        );
    }
    for (topic, index) in [("none", 0), (TOPIC, 1)] {
        let unknown = reassignment(topic, index, Some(&[1]));
        assert_eq!(send(&mut client, 0, &unknown), Err(UnknownTopicOrPartition));
    }
    let fixed = reassignment(TOPIC, 0, Some(&[1])).with_allow_replication_factor_change(false);
    assert_eq!(send(&mut client, 1, &fixed), Err(InvalidReplicationFactor));
    assert_eq!(reassign(&mut client, None), Err(NoReassignmentInProgress));

    nodes.kill(3);
    assert_eq!(reassign(&mut client, Some(&[3, 1])), Ok(()));
    assert_eq!(ongoing(&mut client), [[vec![3, 1, 2], vec![3], vec![2]]]);
    assert_eq!(replicas(&mut client), [3, 1, 2]);
    assert_eq!(reassign(&mut client, None), Ok(()));
    assert_eq!(
        (ongoing(&mut client), replicas(&mut client)),
        (vec![], vec![1, 2])
    );

    assert_eq!(reassign(&mut client, Some(&[3])), Ok(()));
    client.produce(TOPIC, 0, -1, batch(&values[25..]));
    nodes.restart(3);
    wait_until("the move", || ongoing(&mut client).is_empty());
    wait_until("the old logs to go", || {
        [1, 2].map(|id| stored_partitions(&nodes, id)) == [Some(0); 2]
    });
    nodes.kill(3);
    nodes.restart(3);
    let expected = Vec::from_iter((0..).zip(values));
    wait_until("every record", || client.read_all(TOPIC, 0) == expected);
    assert_eq!(client.leader(TOPIC, 0), Some(3));
    nodes.stop();
}

/// Broker 3 is down while it is removed, a key is deleted, and it is added again. Returns the
/// offsets that it then serves.
fn offsets_after_a_return(bugs: BugSet) -> Vec<i64> {
    let mut nodes = Nodes::start_with(3, move |config| {
        config.cleaner.backoff = Duration::from_millis(20);
        config.bugs = bugs;
    });
    let mut client = nodes.client();
    let settings = [
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "1"),
        ("delete.retention.ms", "0"),
    ];
    client.create_topic_with(TOPIC, 1, 3, &settings);
    wait_until("a full ISR", || client.isr(TOPIC, 0) == [1, 2, 3]);
    let write = |client: &mut Client, key, value| {
        client.produce(TOPIC, 0, -1, keyed_batch(&[(Some(key), value)], 1_000));
    };
    write(&mut client, "deleted", Some("old"));
    nodes.kill(3);
    wait_until("it to be known", || client.isr(TOPIC, 0) == [1, 2]);
    move_topic(&mut client, TOPIC, &[1, 2]);
    write(&mut client, "deleted", None);
    write(&mut client, "kept", Some("1"));
    wait_until("the tombstone to expire", || {
        client.record_offsets(TOPIC, 0) == [2]
    });
    assert_eq!(reassign(&mut client, Some(&[3])), Ok(()));
    nodes.restart(3);
    wait_until("the move", || ongoing(&mut client).is_empty());
    wait_until("its high watermark", || {
        (client.fetch(3, TOPIC, 0, 0)).is_some_and(|it| it.high_watermark == 3)
    });
    let offsets = client.record_offsets(TOPIC, 0);
    nodes.stop();
    offsets
}

#[test]
fn a_replica_that_left_and_returned_while_it_was_down_brings_back_no_deleted_key() {
    assert!(!offsets_after_a_return(BugSet::NONE).contains(&0));
}

#[test]
fn m78_brings_back_a_deleted_key() {
    assert!(offsets_after_a_return(BugSet::NONE.with(SeededBug::ReusedLog)).contains(&0));
}

/// Returns the offset that a new replica gives to the retry of a deleted batch at offset 0.
fn offset_of_a_retry(bugs: BugSet) -> i64 {
    let mut nodes = Nodes::start_with_bugs(3, bugs);
    let mut client = nodes.client();
    client.create_topic(TOPIC, 1, 1);
    move_topic(&mut client, TOPIC, &[1]);
    let retried = idempotent(&batch(&numbered("a", 5)), 0);
    assert_eq!(client.produce(TOPIC, 0, -1, retried.clone()), 0);
    assert_eq!(client.delete_records(TOPIC, 0, 5), (0, 5));
    move_topic(&mut client, TOPIC, &[2]);
    // The state is durable, and is passed on again.
    nodes.kill(2);
    nodes.restart(2);
    move_topic(&mut client, TOPIC, &[3]);
    let offset = client.produce(TOPIC, 0, -1, retried);
    nodes.stop();
    offset
}

#[test]
fn a_new_replica_recognises_the_retry_of_a_batch_that_it_never_had() {
    assert_eq!(offset_of_a_retry(BugSet::NONE), 0);
}

#[test]
fn m80_stores_the_retry_again() {
    let bugs = BugSet::NONE.with(SeededBug::NewReplicaForgetsProducers);
    assert_eq!(offset_of_a_retry(bugs), 5);
}

#[test]
fn an_expired_producer_goes_on_after_its_compacted_partition_has_moved() {
    let nodes = Nodes::start_with(3, |config| {
        config.producer_id_expiration = Duration::from_millis(100);
        config.cleaner.backoff = Duration::from_millis(20);
    });
    let mut client = nodes.client();
    let settings = [
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "1"),
    ];
    client.create_topic_with(TOPIC, 1, 1, &settings);
    move_topic(&mut client, TOPIC, &[1]);
    let record = keyed_batch(&[(Some("k"), Some("v"))], 1_000);
    client.produce(TOPIC, 0, -1, idempotent(&record, 0));
    let partition = describe_producers_request::TopicRequest::default()
        .with_name(TopicName(TOPIC.into()))
        .with_partition_indexes(vec![0]);
    let describe = DescribeProducersRequest::default().with_topics(vec![partition]);
    wait_until("the producer to expire", || {
        let response = client.round_trip(1, 0, &describe);
        response.topics[0].partitions[0].active_producers.is_empty()
    });
    client.produce(TOPIC, 0, -1, record.clone());
    wait_until("its record to be replaced", || {
        client.record_offsets(TOPIC, 0) == [1]
    });
    move_topic(&mut client, TOPIC, &[2]);
    assert_eq!(client.produce(TOPIC, 0, -1, idempotent(&record, 1)), 2);
    nodes.stop();
}

#[test]
fn one_request_moves_many_partitions_and_its_last_entry_for_each_counts() {
    const PARTITIONS: i32 = 150;
    let nodes = Nodes::start(3);
    let mut client = nodes.client();
    client.create_topic(TOPIC, PARTITIONS, 1);
    let entry = |partition, to| reassignment(TOPIC, partition, Some(&[to])).topics.remove(0);
    let all = (0..PARTITIONS).map(|partition| entry(partition, 2));
    let unknown = entry(PARTITIONS, 2);
    let twice = vec![entry(0, 1), entry(0, 3)];
    for topics in [all.chain([unknown]).collect(), twice] {
        let request = reassignment(TOPIC, 0, None).with_topics(topics);
        let response = client.round_trip(1, 0, &request);
        assert_eq!(response.responses.len(), request.topics.len());
        for result in response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions)
        {
            let exists = result.partition_index < PARTITIONS;
            assert_eq!(result.error_code == 0, exists, "{result:?}");
        }
    }
    wait_until("the moves", || ongoing(&mut client).is_empty());
    for partition in client.describe(1, TOPIC).partitions {
        let target = if partition.partition_index == 0 { 3 } else { 2 };
        assert_eq!(plain(&partition.replica_nodes), [target]);
    }
    nodes.stop();
}

#[test]
fn an_open_transaction_moves_with_its_partition_and_both_coordinators() {
    let nodes = Nodes::start(3);
    let mut client = nodes.client();
    client.create_topic(TOPIC, 1, 2);
    client.coordinator(GROUP, "g");
    client.coordinator(TRANSACTION, "p");
    let mut producer = Producer::init(&client, "p", Protocol::V2);
    producer.send(TOPIC, 0, "aborted");
    producer.end(false);
    for (to, value) in [(1, "a"), (2, "b"), (1, "c")] {
        let offset = producer.send(TOPIC, 0, value);
        producer.send_offset("g", TOPIC, offset);
        for topic in [TOPIC, OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC] {
            move_topic(&mut client, topic, &[to]);
        }
        assert_eq!(client.lso_and_hw(TOPIC, 0).0, offset);
        producer.end(true);
        wait_until("the commit", || {
            client.committed_offset("g", TOPIC, true) == Ok(offset)
                && client.lso_and_hw(TOPIC, 0) == (offset + 2, offset + 2)
        });
    }
    assert_eq!(client.read_committed(TOPIC, 0), ["a", "b", "c"]);
    nodes.stop();
}
