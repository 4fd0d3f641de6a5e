//! Replicas move between brokers with their records, producers, transactions and coordinators.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::time::Duration;

use broker::chaos::seeded_bug::{BugSet, SeededBug};
use broker::log::dump::{Found, scan_log};
use broker::meta::image::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use broker::types::Durability;
use kafka_protocol::ResponseError::*;
use kafka_protocol::messages::*;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

use crate::support::admin::reassignment;
use crate::support::client::Client;
use crate::support::nodes::Nodes;
use crate::support::producer::{GROUP, Outcome, Producer, Protocol, TRANSACTION, outcome};
use crate::support::records::{batch, idempotent, keyed_batch, numbered};
use crate::support::wait::wait_until;

const TOPIC: &str = "t";

/// Asks broker 1, which these tests never kill.
fn send(
    client: &mut Client,
    version: i16,
    request: &AlterPartitionReassignmentsRequest,
) -> Outcome {
    let response = client.round_trip(1, version, request);
    outcome(response.error_code)?;
    outcome(response.responses[0].partitions[0].error_code)
}

fn reassign(client: &mut Client, to: Option<&[i32]>) -> Outcome {
    send(client, 0, &reassignment(TOPIC, 0, to))
}

fn plain(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}

/// The replicas, adding replicas and removing replicas of each reassignment.
fn ongoing(client: &mut Client) -> Vec<[Vec<i32>; 3]> {
    let all = ListPartitionReassignmentsRequest::default().with_topics(None);
    let response = client.round_trip(1, 0, &all);
    assert_eq!(response.error_code, 0);
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let lists = partitions.map(|it| [&it.replicas, &it.adding_replicas, &it.removing_replicas]);
    lists.map(|lists| lists.map(|ids| plain(ids))).collect()
}

fn replicas(client: &mut Client) -> Vec<i32> {
    plain(&client.describe(1, TOPIC).partitions[0].replica_nodes)
}

/// Moves every partition of `topic`, and waits until that is complete.
fn move_topic(client: &mut Client, topic: &str, to: &[i32]) {
    wait_until("the topic", || client.describe(1, topic).error_code == 0);
    for partition in client.describe(1, topic).partitions {
        let request = reassignment(topic, partition.partition_index, Some(to));
        assert_eq!(send(client, 0, &request), Ok(()));
    }
    wait_until("the move", || ongoing(client).is_empty());
    for partition in client.describe(1, topic).partitions {
        assert_eq!(plain(&partition.replica_nodes), to);
    }
}

/// The partitions in the log of a broker that is running; `None` if it changed during the scan.
fn stored_partitions(nodes: &Nodes, id: i32) -> Option<usize> {
    let mut count = 0;
    let mut note =
        |found: Found<'_>| count += usize::from(matches!(found, Found::Partition { .. }));
    scan_log(&nodes.config(id).data_dir, &mut note).ok()?;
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

/// Starts, replaces or cancels a move, restarts a broker, or deletes records.
fn disturb(nodes: &mut Nodes, client: &mut Client, rng: &mut ChaCha8Rng, acknowledged: i32) {
    const TARGETS: [&[i32]; 7] = [&[1], &[2], &[3], &[1, 2], &[2, 3], &[3, 1], &[1, 2, 3]];
    let mut below = |limit: usize| rng.next_u32() as usize % limit;
    // Any of these may be refused, or time out.
    let _ = reassign(client, Some(TARGETS[below(TARGETS.len())]));
    match below(6) {
        0 => drop(reassign(client, None)),
        1 => drop(client.delete_records(TOPIC, 0, i64::from(acknowledged / 2))),
        2 => {
            let id = [1, 2, 3][below(3)];
            nodes.kill(id);
            nodes.restart(id);
        }
        3 => wait_until("the move", || ongoing(client).is_empty()),
        _ => {}
    }
}

#[test]
fn a_producer_gets_consecutive_offsets_while_replicas_move_and_brokers_die() {
    for (seed, durability) in [(1, Durability::Fsync), (2, Durability::Replicated)] {
        let mut nodes = Nodes::start_with(3, move |config| config.durability = durability);
        let (mut client, mut writer) = (nodes.client(), nodes.client());
        client.create_topic(TOPIC, 1, 2);
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let (next, is_over) = (
            Arc::new(AtomicI32::new(0)),
            Arc::new(AtomicBool::new(false)),
        );
        let (written, stops) = (Arc::clone(&next), Arc::clone(&is_over));
        let load = std::thread::spawn(move || {
            while !stops.load(Ordering::Relaxed) {
                let sequence = written.load(Ordering::Relaxed);
                let records = idempotent(&batch(&[sequence.to_string()]), sequence);
                assert_eq!(writer.produce(TOPIC, 0, -1, records), i64::from(sequence));
                written.store(sequence + 1, Ordering::Relaxed);
            }
        });
        for _ in 0..25 {
            let before = next.load(Ordering::Relaxed);
            disturb(&mut nodes, &mut client, &mut rng, before);
            wait_until("a write", || {
                next.load(Ordering::Relaxed) > before || load.is_finished()
            });
        }
        is_over.store(true, Ordering::Relaxed);
        load.join().expect("no offset is skipped or given twice");
        move_topic(&mut client, TOPIC, &[1, 2, 3]);
        let end = i64::from(next.load(Ordering::Relaxed));
        let expected = Vec::from_iter((end / 2..end).map(|at| (at, at.to_string())));
        for id in [2, 3, 1] {
            move_topic(&mut client, TOPIC, &[id]);
            wait_until("every record", || {
                client.read_from(TOPIC, 0, end / 2) == expected
            });
        }
        nodes.stop();
    }
}
