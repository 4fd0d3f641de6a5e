//! Today's broker opens what each release has stored. `data/README.md` describes the archives.

mod archive;
mod consumer;
mod scram;

use std::collections::BTreeMap;

use broker_base::types::Durability;
use broker_rules::config::security::Mechanism;
use broker_rules::controller::users::ScramHash;
use broker_runtime::clock::unix_millis;
use kafka_protocol::ResponseError::MessageTooLarge;
use kafka_protocol::messages::InitProducerIdRequest;

use self::consumer::{key, read_as, read_partition, read_topic, value, whole};
use crate::support::client::Client;
use crate::support::producer::{Producer, Protocol};
use crate::support::reader::{ALL, committed_fetch, consume, offset_fetch_request};
use crate::support::records::{batch, from_producer, keyed_batch};
use crate::support::requests::produce_request;
use crate::support::wait::wait_until;

/// Returns the values `TRANSACTION.RECORD` of these transactions, each of which has `size` records.
fn values_of(transactions: impl IntoIterator<Item = u32>, size: u32) -> Vec<String> {
    let values = |transaction| (0..size).map(move |record| format!("{transaction}.{record}"));
    transactions.into_iter().flat_map(values).collect()
}

/// Counts the records of `orders` that the group has yet to read.
fn unread_orders(client: &mut Client, group: &str) -> usize {
    let mut request = offset_fetch_request(group, "orders");
    request.topics.as_mut().expect("a topic")[0].partition_indexes = vec![0, 1, 2];
    let response = client.ask(7, &request, |response| response.error_code);
    let mut unread = 0;
    for partition in &response.expect("offsets").topics[0].partitions {
        assert_eq!(partition.error_code, 0);
        let mut records = read_partition(client, "orders", partition.partition_index);
        records.retain(|record| record.offset >= partition.committed_offset);
        unread += records.len();
    }
    unread
}

#[test]
fn a_stopped_broker_of_format_1_keeps_its_values_keys_and_headers() {
    let nodes = archive::start("4ce238e-one-broker-stopped", |config| {
        config.min_insync_replicas = 1;
    });
    let mut client = nodes.ready_client();
    let orders = Vec::from_iter((1..=2000).map(|number| format!("orders-{number}")));
    assert_eq!(read_as(&mut client, "orders", value), orders);
    let mut keyed = Vec::new();
    for key in 1..=3 {
        keyed.extend((1..=300).map(|number| format!("k{key}=v{key}-{number} source=release")));
    }
    assert_eq!(read_as(&mut client, "keyed", whole), keyed);
    assert!(nodes.stop(), "the shutdown is clean");
}

#[test]
fn killed_brokers_of_format_1_keep_every_record_at_its_offset() {
    let nodes = archive::start("4ce238e-three-brokers-killed", |_| ());
    let mut client = nodes.ready_client();
    // The producer chose partitions at random, so a checksum stands for the expected records.
    for (topic, count, checksum) in [("orders", 3000, 0x6abf_81a3), ("small", 500, 0x6883_fd2c)] {
        let lines = read_topic(&mut client, topic);
        assert_eq!(lines.len(), count, "{topic}");
        let listing = lines.join("\n");
        assert_eq!(crc32c::crc32c(listing.as_bytes()), checksum, "{listing}");
    }
}

/// Checks an archive whose brokers start from a snapshot of the metadata.
fn topics_are_kept_and_take_new_records(archive: &str) {
    let nodes = archive::start(archive, |_| ());
    let mut client = nodes.ready_client();
    for topic in ["early", "late"] {
        client.produce(topic, 0, -1, batch(&[format!("{topic} 20")]));
        let expected = Vec::from_iter((0..=20).map(|number| format!("{topic} {number}")));
        assert_eq!(read_as(&mut client, topic, value), expected);
    }
    for number in 0..6 {
        let topic = client.describe(1, &format!("empty-{number}"));
        assert_eq!(topic.partitions[0].replica_nodes.len(), 3);
    }
}

#[test]
fn brokers_of_format_2_start_from_their_snapshot() {
    topics_are_kept_and_take_new_records("ab06fc4-snapshot-killed");
}

#[test]
fn brokers_of_format_4_start_from_their_snapshot() {
    topics_are_kept_and_take_new_records("3addfa5-snapshot-killed");
}

#[test]
fn brokers_of_format_6_start_from_their_snapshot() {
    topics_are_kept_and_take_new_records("f81f5da8-snapshot-killed");
}

#[test]
fn brokers_of_format_3_keep_their_user_their_groups_and_their_altered_topics() {
    let nodes = archive::start("821a160-secured-groups-killed", |config| {
        config.security.mechanisms = vec![Mechanism::Scram(ScramHash::Sha512)];
    });
    let mut client = nodes.client();
    for id in 1..=3 {
        scram::log_in(&mut client, id, "app", "open-sesame");
    }

    // The third partition was added later.
    let early = (0..300).map(|number| format!("{} {} order {number}", number % 2, number / 2));
    let late = (0..20).map(|number| format!("2 {number} late {number}"));
    let mut orders = Vec::from_iter(early.chain(late));
    orders.sort();
    assert_eq!(read_topic(&mut client, "orders"), orders);

    let recreated = Vec::from_iter((0..5).map(|number| format!("0 {number} new {number}")));
    assert_eq!(read_topic(&mut client, "again"), recreated);

    let updates = read_as(&mut client, "table", |record| (key(record), value(record)));
    let table = BTreeMap::from_iter(updates);
    let mut newest = Vec::from_iter(table.into_values());
    newest.sort();
    let expected = Vec::from_iter((50..60).map(|number| format!("v{number}")));
    assert_eq!(newest, expected);

    for group in ["classic", "modern"] {
        assert_eq!(unread_orders(&mut client, group), 65, "{group}");
    }

    let oversized = produce_request("orders", 0, batch(&["x".repeat(6000)]));
    let refused = client.ask(9, &oversized, |response| {
        response.responses[0].partition_responses[0].error_code
    });
    assert_eq!(refused, Err(MessageTooLarge), "max.message.bytes is kept");
}

#[test]
fn brokers_of_format_5_keep_their_transactions_and_their_cleaned_topic() {
    let nodes = archive::start("3bad4d7-transactions-compacted-killed", |_| ());
    let mut client = nodes.ready_client();
    // This transactional id had a transaction open when the brokers were killed.
    let mut teller = Producer::init(&client, "teller", Protocol::V1);
    teller.send("ledger", 0, "next");
    teller.end(true);

    let mut written = values_of(0..20, 5);
    written.extend(["open", "next"].map(String::from));
    assert_eq!(read_as(&mut client, "ledger", value), written);
    let mut committed = values_of((0..20).step_by(2), 5);
    committed.push("next".to_owned());
    assert_eq!(client.read_committed("ledger", 0), committed);

    let stored = client.committed_offset("auditor", "ledger", true);
    let mut position = stored.expect("a stable offset");
    let page = client.fetch_page(&committed_fetch("ledger", 0, position, ALL));
    let unread = consume(&page, &mut position);
    assert_eq!(unread, ["18.0", "18.1", "18.2", "18.3", "18.4", "next"]);

    let table = read_as(&mut client, "table", whole);
    assert_eq!(table[..4], ["k1=v18", "k2=v18", "k3=v18", "k4=v18"]);
}

#[test]
fn brokers_of_format_7_remember_one_move_and_finish_another() {
    let nodes = archive::start("7e09bee-reassignments-killed", |config| {
        config.min_insync_replicas = 1;
    });
    let mut client = nodes.ready_client();
    for (topic, replicas) in [("moved", [3, 2]), ("moving", [2, 3])] {
        wait_until(&format!("{topic} to be in sync on {replicas:?}"), || {
            let partition = client.describe(1, topic).partitions.remove(0);
            partition.replica_nodes == replicas && partition.isr_nodes.len() == 2
        });
        assert_eq!(client.read_committed(topic, 0), values_of([0, 2, 4], 3));
    }
}

#[test]
fn brokers_of_format_8_go_on_after_a_new_disk_and_expired_producers() {
    let nodes = archive::start("16bfaa7-new-disk-killed", |config| {
        config.durability = Durability::Replicated;
        config.min_insync_replicas = 1;
    });
    let mut client = nodes.ready_client();
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let response = client.ask(4, &request, |response| response.error_code);
    let producer = response.expect("a producer id");
    let identity = (producer.producer_id.0, producer.producer_epoch);
    let record = keyed_batch(&[(Some("401"), Some("x"))], unix_millis());
    client.produce("events", 0, -1, from_producer(&record, identity, 0));
    let keys = Vec::from_iter((1..=401).map(|number| number.to_string()));
    assert_eq!(read_as(&mut client, "events", key), keys);
}
