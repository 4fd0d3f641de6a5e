//! Retention and DeleteRecords remove the right records, and only those, from the leader and the
//! followers.

use broker_runtime::clock::unix_millis;

use super::disks::{OFFSET_OUT_OF_RANGE, start_at_the_next_leader};
use crate::support::nodes::Nodes;
use crate::support::reader::EARLIEST;
use crate::support::records::{batch, batch_at, numbered};
use crate::support::wait::wait_until;

const UNKNOWN_TOPIC: i16 = 3;

#[test]
fn segments_expire_by_their_newest_record() {
    let nodes = Nodes::start(3);
    let mut client = nodes.client();
    let settings = [("segment.ms", "1000"), ("retention.ms", "3600000")];
    client.create_topic_with("age", 1, 3, &settings);
    let now = unix_millis();
    for (at, age) in [7_200_000, 7_200_000, 3_700_000, 60_000, 0]
        .iter()
        .enumerate()
    {
        let values = numbered(&format!("{age}"), 10);
        let base = client.produce("age", 0, -1, batch_at(&values, now - age));
        assert_eq!(base, at as i64 * 10);
    }
    wait_until("what is older than an hour to go", || {
        client.offset("age", 0, EARLIEST) == 30
    });
    assert_eq!(client.read_from("age", 0, 30).len(), 20);
    nodes.stop();
}

#[test]
fn records_are_deleted_on_request_at_every_replica() {
    let mut nodes = Nodes::start(3);
    let mut client = nodes.client();
    client.create_topic("gone", 1, 3);
    for round in 0..10 {
        client.produce("gone", 0, -1, batch(&numbered(&format!("r{round}"), 10)));
    }
    assert_eq!(
        client.delete_records("gone", 0, 35),
        (0, 35),
        "inside a batch"
    );
    assert_eq!(client.offset("gone", 0, EARLIEST), 35);
    assert_eq!(client.fetch_error("gone", 0, 34), OFFSET_OUT_OF_RANGE);
    assert_eq!(
        client.delete_records("gone", 0, 20),
        (0, 35),
        "nothing comes back"
    );
    assert_eq!(client.delete_records("gone", 0, 101).0, OFFSET_OUT_OF_RANGE);
    assert_eq!(client.delete_records("gone", 0, -5).0, OFFSET_OUT_OF_RANGE);
    assert_eq!(client.read_from("gone", 0, 35).len(), 65);
    assert_eq!(
        start_at_the_next_leader(&mut nodes, &mut client, "gone"),
        35
    );

    // A dead broker is not waited for, and catches up when it returns.
    let leader = client.leader("gone", 0).expect("a leader");
    let absent = (1..=3).find(|id| *id != leader).expect("another");
    nodes.kill(absent);
    wait_until("it to be known", || client.isr("gone", 0).len() == 2);
    assert_eq!(
        client.delete_records("gone", 0, -1),
        (0, 100),
        "-1: the high watermark"
    );
    assert_eq!(client.offset("gone", 0, EARLIEST), 100);
    client.produce("gone", 0, -1, batch(&numbered("after", 10)));
    nodes.restart(absent);
    wait_until("a full ISR", || client.isr("gone", 0) == [1, 2, 3]);
    for other in (1..=3).filter(|id| *id != absent) {
        nodes.kill(other);
        nodes.restart(other);
        wait_until("a full ISR", || client.isr("gone", 0) == [1, 2, 3]);
    }
    assert_eq!(client.offset("gone", 0, EARLIEST), 100);
    assert_eq!(client.read_from("gone", 0, 100).len(), 10);
    assert_eq!(client.delete_records_of_nothing(), UNKNOWN_TOPIC);
    nodes.stop();
}

/// The follower's log ends before the leader's log start offset, which is inside a batch.
#[test]
fn a_replica_that_was_away_begins_within_a_batch() {
    let mut nodes = Nodes::start(3);
    let mut client = nodes.client();
    client.create_topic("within", 1, 3);
    client.produce("within", 0, -1, batch(&numbered("before", 10)));
    let leader = client.leader("within", 0).expect("a leader");
    let absent = (1..=3).find(|id| *id != leader).expect("another");
    nodes.kill(absent);
    wait_until("it to be known", || client.isr("within", 0).len() == 2);
    client.produce("within", 0, -1, batch(&numbered("cut", 10)));
    client.produce("within", 0, -1, batch(&numbered("after", 10)));
    assert_eq!(client.delete_records("within", 0, 15), (0, 15));
    nodes.restart(absent);
    wait_until("a full ISR", || client.isr("within", 0) == [1, 2, 3]);
    assert_eq!(client.read_from("within", 0, 15).len(), 15);
    nodes.stop();
}

/// A replica in the ELR may be elected with its old log when it returns (KIP-966).
#[test]
fn delete_records_waits_for_every_electable_replica() {
    const REQUEST_TIMED_OUT: i16 = 7;
    // Five brokers, so that the controller survives the loss of two replicas.
    let mut nodes = Nodes::start(5);
    let mut client = nodes.client();
    client.create_topic("elr", 1, 3);
    client.produce("elr", 0, -1, batch(&numbered("early", 10)));
    let replicas = client.isr("elr", 0);
    let leader = client.leader("elr", 0).expect("a leader");
    let others: Vec<i32> = replicas
        .iter()
        .copied()
        .filter(|id| *id != leader)
        .collect();
    for (left, id) in others.iter().enumerate() {
        nodes.kill(*id);
        wait_until("it to be known", || client.isr("elr", 0).len() == 2 - left);
    }
    assert_eq!(client.delete_records("elr", 0, 5).0, REQUEST_TIMED_OUT);
    others.iter().for_each(|id| nodes.restart(*id));
    wait_until("a full ISR", || client.isr("elr", 0) == replicas);
    assert_eq!(client.delete_records("elr", 0, 5), (0, 5));
    nodes.stop();
}
