//! What producers and consumers see of transactions while no broker fails.

use kafka_protocol::ResponseError::*;

use super::start;
use crate::support::client::Client;
use crate::support::producer::Protocol::{V1, V2};
use crate::support::producer::{GROUP, Producer, Protocol};
use crate::support::reader::{
    ALL, ONE_BATCH, READ_COMMITTED, READ_UNCOMMITTED, aborted, committed_fetch, consume,
};
use crate::support::records::batch_at;

/// Three partitions, so that some markers and verifications are local and some cross brokers.
pub fn transactions_interleave(client: &mut Client) {
    const TOPIC: &str = "interleaved";
    client.create_topic(TOPIC, 3, 3);
    let mut one = Producer::init(client, "interleaved-1", V1);
    let mut two = Producer::init(client, "interleaved-2", V2);
    let send = |producer: &mut Producer, value: &str, offset: i64| {
        (0..3).for_each(|index| assert_eq!(producer.send(TOPIC, index, value), offset));
    };
    let send_plain = |client: &mut Client, value: &str| {
        for index in 0..3 {
            client.produce(TOPIC, index, -1, batch_at(&[value.to_owned()], 500));
        }
    };
    let expect = |client: &mut Client, lso_and_hw: (i64, i64), values: &[&str]| {
        for index in 0..3 {
            assert_eq!(client.lso_and_hw(TOPIC, index), lso_and_hw);
            assert_eq!(client.read_committed(TOPIC, index), values);
        }
    };

    send_plain(client, "before");
    send(&mut one, "a", 1);
    send(&mut two, "aborted", 2);
    send(&mut one, "b", 3);
    send_plain(client, "between");
    expect(client, (1, 5), &["before"]);
    // Only the transactional records are this recent.
    assert_eq!(client.list_offset(TOPIC, 0, READ_UNCOMMITTED, 1_000), 1);
    assert_eq!(client.list_offset(TOPIC, 0, READ_COMMITTED, 1_000), -1);

    one.end(true);
    expect(client, (2, 6), &["before", "a"]);
    assert_eq!(client.list_offset(TOPIC, 0, READ_COMMITTED, 1_000), 1);
    send(&mut two, "aborted", 6);
    two.end(false);
    expect(client, (8, 8), &["before", "a", "b", "between"]);

    send(&mut one, "aborted", 8);
    send(&mut two, "c", 9);
    send(&mut one, "aborted", 10);
    one.end(false);
    two.end(true);
    expect(client, (13, 13), &["before", "a", "b", "between", "c"]);
    assert_eq!((one.epoch, two.epoch), (0, 2));

    let (first, second) = ((two.producer_id, 2), (one.producer_id, 8));
    for (from, max_bytes, expected) in [
        (0, ALL, vec![first, second]),
        (0, ONE_BATCH, vec![]),
        (6, ALL, vec![first, second]),
        (6, ONE_BATCH, vec![first]),
        (10, ALL, vec![second]),
        (12, ALL, vec![]),
    ] {
        let data = client.fetch_page(&committed_fetch(TOPIC, 0, from, max_bytes));
        assert_eq!(aborted(&data), expected, "{max_bytes} bytes from {from}");
    }
    let request = committed_fetch(TOPIC, 0, 8, ALL).with_isolation_level(READ_UNCOMMITTED);
    let data = client.fetch_page(&request);
    assert_eq!(consume(&data, &mut 8), ["aborted", "c", "aborted"]);
}

pub fn a_successor_fences(client: &mut Client, protocol: Protocol) {
    let name = &format!("fenced-{protocol:?}");
    client.create_topic(name, 2, 3);
    let mut zombie = Producer::init(client, name, protocol);
    zombie.send(name, 0, "zombie");
    let mut successor = Producer::init(client, name, protocol);
    // One bump for the abort, and one for the successor.
    assert_eq!(successor.identity(), (zombie.producer_id, 2));
    assert_eq!(client.lso_and_hw(name, 0), (2, 2));

    // Partition 0 knows from the marker; partition 1 has to ask the coordinator.
    let version = if protocol == V1 { 11 } else { 12 };
    for index in 0..2 {
        let sent = zombie.produce(version, name, index, "zombie");
        assert_eq!(sent, Err(InvalidProducerEpoch));
    }
    assert_eq!(successor.send(name, 0, "successor"), 2);
    assert_eq!(zombie.decide(true), Err(ProducerFenced));
    assert_eq!(zombie.decide(false), Err(ProducerFenced));
    assert_eq!(zombie.bump(4), Err(ProducerFenced));
    successor.end(true);
    assert_eq!(client.read_committed(name, 0), ["successor"]);
    assert_eq!(client.lso_and_hw(name, 1), (0, 0));
}

pub fn errors_are_translated_for_older_clients(client: &mut Client) {
    const NAME: &str = "translated";
    client.create_topic(NAME, 1, 3);
    client.coordinator(GROUP, NAME);
    let mut zombie = Producer::init(client, NAME, V1);
    let mut current = Producer::init(client, NAME, V1);

    // PRODUCER_FENCED (KIP-588).
    let end = zombie.end_request(true);
    for (version, error) in [(1, InvalidProducerEpoch), (2, ProducerFenced)] {
        assert_eq!(zombie.add_partition(version, NAME, 0), Err(error));
        assert_eq!(zombie.add_offsets(version, NAME), Err(error));
        assert_eq!(client.ask(version, &end, |it| it.error_code), Err(error));
    }
    assert_eq!(zombie.bump(3), Err(InvalidProducerEpoch));
    assert_eq!(zombie.bump(4), Err(ProducerFenced));
    // No version of Produce and TxnOffsetCommit knows it.
    let offset = zombie.offset_request(NAME, NAME, 1);
    for (produce, commit) in [(7, 3), (12, 5)] {
        let sent = zombie.produce(produce, NAME, 0, "fenced");
        assert_eq!(sent, Err(InvalidProducerEpoch));
        assert_eq!(
            zombie.commit_offset(commit, &offset),
            Err(InvalidProducerEpoch)
        );
    }

    // TRANSACTION_ABORTABLE (KIP-890), for a partition that was not added.
    let offset = current.offset_request(NAME, NAME, 1);
    for (produce, commit, error) in [(10, 3, InvalidTxnState), (11, 4, TransactionAbortable)] {
        assert_eq!(current.produce(produce, NAME, 0, "not added"), Err(error));
        assert_eq!(current.commit_offset(commit, &offset), Err(error));
    }
    assert_eq!(client.lso_and_hw(NAME, 0), (0, 0));
    assert_eq!(client.committed_offset(NAME, NAME, true), Ok(-1));
}

/// KAFKA-17754: a delayed copy of a commit arrives during the producer's next transaction.
pub fn a_late_end_txn_harms_only_version_1(client: &mut Client) {
    const TOPIC: &str = "late";
    client.create_topic(TOPIC, 2, 3);
    let second_transaction = |client: &Client, protocol: Protocol, index: i32| {
        let mut producer = Producer::init(client, &format!("late-{protocol:?}"), protocol);
        producer.send(TOPIC, index, "first");
        let late = producer.end_request(true);
        producer.end(true);
        assert!(producer.deliver(&late).is_ok(), "a timely retry succeeds");
        producer.send(TOPIC, index, "second");
        (producer, late)
    };

    // Nothing in the request tells the two transactions apart.
    let (mut producer, late) = second_transaction(client, V1, 0);
    assert!(producer.deliver(&late).is_ok());
    producer.wait_for("CompleteCommit");
    assert_eq!(producer.decide(false), Err(InvalidTxnState));
    assert_eq!(client.read_committed(TOPIC, 0), ["first", "second"]);

    let (mut producer, late) = second_transaction(client, V2, 1);
    assert_eq!(producer.deliver(&late), Err(ProducerFenced));
    assert_eq!(producer.state(), "Ongoing");
    producer.end(false);
    assert_eq!(client.read_committed(TOPIC, 1), ["first"]);
}

/// Leaves a transaction open that will time out. Its topic is named like its transactional id.
pub fn abandon(client: &mut Client, protocol: Protocol) -> Producer {
    let name = &format!("timeout-{protocol:?}");
    client.create_topic(name, 1, 3);
    let mut producer = Producer::with_timeout(client, name, protocol, 3_000).expect("an id");
    producer.send(name, 0, "abandoned");
    producer
}

pub fn a_timeout_aborts_and_fences(client: &mut Client, mut producer: Producer) {
    let name = &producer.id.clone();
    producer.wait_for("CompleteAbort");
    assert_eq!(client.lso_and_hw(name, 0), (2, 2));
    // The rest of the transaction must not be committed on its own (KAFKA-6119).
    if producer.protocol == V1 {
        assert_eq!(producer.add_partition(3, name, 0), Err(ProducerFenced));
        assert_eq!(
            producer.produce(11, name, 0, "rest"),
            Err(InvalidProducerEpoch)
        );
        assert_eq!(producer.decide(true), Err(ProducerFenced));
        producer = Producer::init(client, name, V1);
    } else {
        assert_eq!(
            producer.produce(12, name, 0, "rest"),
            Err(InvalidProducerEpoch)
        );
        assert_eq!(producer.decide(true), Err(ProducerFenced));
        // Acknowledging the abort tells the producer its new epoch.
        producer.end(false);
        assert_eq!(producer.epoch, 1);
    }
    producer.send(name, 0, "next");
    producer.end(true);
    assert_eq!(client.read_committed(name, 0), ["next"]);
}

pub fn a_deleted_topic_is_skipped(client: &mut Client, protocol: Protocol) {
    let (kept, deleted) = (
        &format!("kept-{protocol:?}"),
        &format!("deleted-{protocol:?}"),
    );
    client.create_topic(kept, 1, 3);
    client.create_topic(deleted, 1, 3);
    let mut producer = Producer::init(client, deleted, protocol);
    producer.send(kept, 0, "kept");
    producer.send(deleted, 0, "deleted");
    assert_eq!(client.delete_topic(1, deleted), 0);
    for id in 1..=3 {
        client.until("the deletion to be known", |client, _| {
            client
                .describe(id, deleted)
                .partitions
                .is_empty()
                .then_some(())
        });
    }
    client.create_topic(deleted, 1, 3);
    producer.end(true);
    assert_eq!(client.read_committed(kept, 0), ["kept"]);
    assert_eq!(
        client.lso_and_hw(deleted, 0),
        (0, 0),
        "its namesake gets no marker"
    );
}

#[test]
fn a_producer_gets_a_new_id_after_the_highest_epoch() {
    const TOPIC: &str = "t";
    let (mut nodes, mut client) = start(1, |config| config.transactions.max_producer_epoch = 2);
    client.create_topic(TOPIC, 2, 1);

    // Version 2 uses up an epoch with each transaction.
    let mut producer = Producer::init(&client, "two", V2);
    let first_id = producer.producer_id;
    let mut last_end = producer.end_request(true);
    for (epoch, committed) in [(0, true), (1, false), (2, true)] {
        assert_eq!(producer.identity(), (first_id, epoch));
        producer.send(TOPIC, 0, &format!("epoch {epoch}"));
        last_end = producer.end_request(committed);
        producer.end(committed);
    }
    assert_ne!(producer.producer_id, first_id);
    assert_eq!(producer.epoch, 0);
    // A producer that missed the response learns its id from the next coordinator (KAFKA-20310).
    nodes.kill(1);
    nodes.restart(1);
    assert_eq!(producer.deliver(&last_end), Ok(producer.identity()));
    producer.send(TOPIC, 0, "new id");
    producer.end(true);
    assert_eq!(client.lso_and_hw(TOPIC, 0), (8, 8));
    assert_eq!(
        client.read_committed(TOPIC, 0),
        ["epoch 0", "epoch 2", "new id"]
    );

    // Version 1 does with each start. The marker must still have the old id.
    let [first, _, mut zombie] = [(); 3].map(|()| Producer::init(&client, "one", V1));
    assert_eq!(zombie.identity(), (first.producer_id, 2));
    zombie.send(TOPIC, 1, "zombie");
    let mut successor = Producer::init(&client, "one", V1);
    assert_ne!(successor.producer_id, first.producer_id);
    assert_eq!(
        zombie.produce(11, TOPIC, 1, "zombie"),
        Err(InvalidProducerEpoch)
    );
    assert_eq!(zombie.decide(true), Err(InvalidProducerIdMapping));
    successor.send(TOPIC, 1, "successor");
    successor.end(true);
    assert_eq!(client.lso_and_hw(TOPIC, 1), (4, 4));
    assert_eq!(client.read_committed(TOPIC, 1), ["successor"]);
    nodes.stop();
}
