//! Compaction on three brokers: every replica cleans, and tombstones wait for one that is away.

use std::time::Duration;

use crate::support::client::Client;
use crate::support::nodes::Nodes;
use crate::support::records::keyed_batch;
use crate::support::wait::wait_until;

const TOPIC: &str = "table";

/// Kills and restarts leaders until `wanted` leads.
fn make_leader(nodes: &mut Nodes, client: &mut Client, wanted: i32) {
    let others = || (1..=3).filter(move |id| *id != wanted);
    for id in others().chain(others()) {
        if client.leader(TOPIC, 0) == Some(id) {
            nodes.kill(id);
            wait_until("another leader", || {
                client.leader(TOPIC, 0).is_some_and(|leader| leader != id)
            });
            nodes.restart(id);
            wait_until("a full ISR", || client.isr(TOPIC, 0) == [1, 2, 3]);
        }
    }
    assert_eq!(client.leader(TOPIC, 0), Some(wanted));
}

#[test]
fn a_tombstone_stays_while_a_replica_is_away_and_the_key_never_returns() {
    let mut nodes = Nodes::start_with(3, |config| {
        config.cleaner.backoff = Duration::from_millis(20);
    });
    let mut client = nodes.client();
    let settings = [
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "1"),
        ("delete.retention.ms", "0"),
    ];
    client.create_topic_with(TOPIC, 1, 3, &settings);
    let write = |client: &mut Client, key, value| {
        client.produce(TOPIC, 0, -1, keyed_batch(&[(Some(key), value)], 1_000));
    };
    let wait_for = |client: &mut Client, what, offsets: &[i64]| {
        wait_until(what, || client.record_offsets(TOPIC, 0) == offsets);
    };
    write(&mut client, "deleted", Some("old"));
    write(&mut client, "kept", Some("1"));
    // The preferred leader, which is the first in line once it is back.
    let away = client.leader(TOPIC, 0).expect("a leader");
    nodes.kill(away);
    write(&mut client, "deleted", None);
    // Each round is a pass in which the tombstone would have expired.
    for (offset, value) in [(3, "2"), (4, "3"), (5, "4")] {
        write(&mut client, "kept", Some(value));
        wait_for(&mut client, "the old values to go", &[2, offset]);
    }
    nodes.restart(away);
    wait_for(&mut client, "the tombstone to expire", &[5]);
    wait_until("a full ISR", || client.isr(TOPIC, 0) == [1, 2, 3]);
    make_leader(&mut nodes, &mut client, away);
    assert!(!client.record_offsets(TOPIC, 0).contains(&0));
    wait_for(&mut client, "the tombstone to expire there", &[5]);
    nodes.stop();
}
