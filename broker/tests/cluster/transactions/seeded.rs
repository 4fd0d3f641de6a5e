//! The seeded bugs of transactions that only whole brokers show.

use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_rules::controller::image::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use broker_server::coordinator::router::partition_of;
use kafka_protocol::ResponseError::UnstableOffsetCommit;

use super::start;
use crate::support::producer::{GROUP, Outcome, Producer, Protocol, TRANSACTION};
use crate::support::reader::{ALL, committed_fetch, consume, offset_fetch_request};
use crate::support::wait::wait_until;

/// Runs `scenario` without and with `bug`.
fn without_and_with<T>(bug: SeededBug, scenario: fn(BugSet) -> T) -> (T, T) {
    (scenario(BugSet::NONE), scenario(BugSet::NONE.with(bug)))
}

/// What a consumer gets from a fetch that has waited.
fn read_after_waiting(bugs: BugSet) -> Vec<String> {
    let (nodes, mut client) = start(1, move |config| config.bugs = bugs);
    client.create_topic("t", 1, 1);
    let mut producer = Producer::init(&client, "p", Protocol::V2);
    for (value, committed) in [("aborted", false), ("committed", true)] {
        producer.send("t", 0, value);
        producer.end(committed);
    }
    assert_eq!(
        client.read_committed("t", 0),
        ["committed"],
        "without waiting"
    );
    // A client cannot see when its fetch begins to wait, so this one asks for more than there is.
    let request = committed_fetch("t", 0, 0, ALL)
        .with_min_bytes(10_000)
        .with_max_wait_ms(500);
    let values = consume(&client.fetch_page(&request), &mut 0);
    nodes.stop();
    values
}

#[test]
fn m33_shows_a_waiting_consumer_aborted_records() {
    let (without, with) = without_and_with(SeededBug::WokenFetchOmitsAborted, read_after_waiting);
    assert_eq!(without, ["committed"]);
    assert_eq!(with, ["aborted", "committed"]);
}

/// Commits offset 7 in a transaction while the group coordinator cannot write. Returns the group's
/// offset, without and with `require_stable`, once the transaction is complete.
fn commit_while_offsets_are_unwritable(bugs: BugSet) -> [Outcome<i64>; 2] {
    // Five brokers, so that the controller and a transaction coordinator survive the loss of two.
    let (mut nodes, mut client) = start(5, move |config| {
        (config.bugs, config.groups.partitions) = (bugs, 1);
    });
    client.create_topic("t", 1, 5);
    wait_until("all brokers", || client.isr("t", 0).len() == 5);
    client.coordinator(TRANSACTION, "any");
    let leader = client.coordinator(GROUP, "g");
    wait_until("full ISRs", || {
        let mut of_transactions = (0..6).map(|index| (TRANSACTION_STATE_TOPIC, index));
        of_transactions.all(|(topic, index)| client.isr(topic, index).len() == 3)
            && client.isr(OFFSETS_TOPIC, 0).len() == 3
    });
    let mut followers = client.isr(OFFSETS_TOPIC, 0);
    followers.retain(|id| *id != leader);
    let id = (0..100).map(|number| format!("p{number}")).find(|id| {
        let replicas = client.isr(TRANSACTION_STATE_TOPIC, partition_of(id, 6) as i32);
        !followers.iter().all(|id| replicas.contains(id))
    });
    let mut producer = Producer::init(&client, &id.expect("a coordinator"), Protocol::V2);
    producer.send_offset("g", "t", 3);
    producer.end(true);
    wait_until("the first offset", || {
        client.committed_offset("g", "t", true) == Ok(3)
    });
    producer.send_offset("g", "t", 7);

    followers.iter().for_each(|id| nodes.kill(*id));
    wait_until("the ISR to shrink", || {
        client.isr(OFFSETS_TOPIC, 0) == [leader]
    });
    let fetch = offset_fetch_request("g", "t");
    assert_ne!(client.round_trip(leader, 7, &fetch).error_code, 0);
    assert_eq!(producer.decide(true), Ok(()));
    match bugs.is_empty() {
        true => assert_eq!(producer.state(), "PrepareCommit"),
        false => producer.wait_for("CompleteCommit"),
    }
    // This queues behind the marker, which has therefore failed before the followers return.
    assert_ne!(client.round_trip(leader, 7, &fetch).error_code, 0);

    followers.iter().for_each(|id| nodes.restart(*id));
    producer.wait_for("CompleteCommit");
    let offsets = [false, true].map(|stable| client.committed_offset("g", "t", stable));
    (1..=5).for_each(|id| nodes.kill(id));
    offsets
}

#[test]
fn m66_completes_a_transaction_without_its_offsets() {
    let bug = SeededBug::MarkerAckedBeforeOffsets;
    let (without, with) = without_and_with(bug, commit_while_offsets_are_unwritable);
    assert_eq!(without, [Ok(7), Ok(7)]);
    assert_eq!(with, [Ok(3), Err(UnstableOffsetCommit)]);
}
