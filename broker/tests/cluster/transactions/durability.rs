//! Committed, aborted and open transactions, with their offsets, while brokers and disks fail.

use broker_rules::controller::image::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use kafka_protocol::ResponseError::UnstableOffsetCommit;
use kafka_protocol::messages::ElectLeadersRequest;

use super::{PROTOCOLS, start, wait_for_full_isrs};
use crate::support::client::Client;
use crate::support::nodes::Nodes;
use crate::support::producer::Protocol::{V1, V2};
use crate::support::producer::{GROUP, Producer, TRANSACTION};
use crate::support::reader::{EARLIEST, READ_COMMITTED};
use crate::support::wait::wait_until;

/// Each broker is the preferred leader of one partition of every topic.
const PARTITIONS: std::ops::Range<i32> = 0..3;

/// Starts three brokers, of which one coordinates all transactions and one all groups.
fn start_three() -> (Nodes, Client) {
    let (nodes, mut client) = start(3, |config| {
        (config.transactions.partitions, config.groups.partitions) = (1, 1);
    });
    client.coordinator(TRANSACTION, "any");
    client.coordinator(GROUP, "any");
    (nodes, client)
}

/// Gives the brokers that have returned their partitions back, so that their state is what is read.
fn restore_leaders(client: &mut Client, topics: &[&str]) {
    let elect = ElectLeadersRequest::default().with_topic_partitions(None);
    for topic in [topics, &[TRANSACTION_STATE_TOPIC, OFFSETS_TOPIC]].concat() {
        wait_for_full_isrs(client, topic);
        client.until("the preferred leaders", |client, id| {
            client.call(id, 2, &elect)?;
            let mut all = (1..=3).flat_map(|id| client.describe(id, topic).partitions);
            all.all(|it| it.leader_id == it.replica_nodes[0])
                .then_some(())
        });
    }
}

fn kill_and_restart_all(nodes: &mut Nodes) {
    (1..=3).for_each(|id| nodes.kill(id));
    (1..=3).for_each(|id| nodes.restart(id));
}

/// A producer with a topic and a group of its name, and what consumers must see of it.
struct Application {
    producer: Producer,
    committed: Vec<String>,
    committed_offset: i64,
    open: Vec<String>,
    /// The log end offset of each partition. The producer also sends it as the group's offset.
    end: i64,
}

impl Application {
    fn send(&mut self) {
        let (name, value) = (&self.producer.id.clone(), format!("at {}", self.end));
        for index in PARTITIONS {
            assert_eq!(self.producer.send(name, index, &value), self.end);
        }
        self.open.push(value);
        self.end += 1;
        self.producer.send_offset(name, name, self.end);
    }

    fn end(&mut self, committed: bool) {
        self.producer.end(committed);
        if committed {
            self.committed.append(&mut self.open);
            self.committed_offset = self.end;
        }
        self.open.clear();
        self.end += 1;
    }

    fn check(&mut self, when: &str) {
        let (client, name) = (&mut self.producer.client, &self.producer.id);
        let lso = self.end - self.open.len() as i64;
        for index in PARTITIONS {
            let at = format!("{name}-{index} {when}");
            assert_eq!(client.lso_and_hw(name, index), (lso, self.end), "{at}");
            assert_eq!(client.read_committed(name, index), self.committed, "{at}");
        }
        let offset = Ok(self.committed_offset);
        let stable = if self.open.is_empty() {
            offset
        } else {
            Err(UnstableOffsetCommit)
        };
        let found = [false, true].map(|stable| client.committed_offset(name, name, stable));
        assert_eq!(found, [offset, stable], "{name} {when}");
    }
}

/// Runs `fault` while each application has an open transaction, and then ends those: one by a
/// commit and one by an abort, in turns.
fn survive(applications: &mut [Application; 2], what: &str, fault: impl FnOnce()) {
    applications.iter_mut().for_each(Application::send);
    fault();
    for (application, committed) in applications.iter_mut().zip([true, false]) {
        application.check(&format!("after {what}"));
        application.send();
        application.end(committed);
        application.check(&format!("after {what} and EndTxn"));
    }
    applications.reverse();
}

#[test]
fn transactions_outlive_their_coordinator_their_leaders_a_disk_and_the_death_of_all() {
    const TOPICS: [&str; 2] = ["V1", "V2"];
    let (mut nodes, mut client) = start_three();
    let mut applications = PROTOCOLS.map(|protocol| {
        let name = &format!("{protocol:?}");
        client.create_topic(name, 3, 3);
        Application {
            producer: Producer::init(&client, name, protocol),
            committed: Vec::new(),
            committed_offset: -1,
            open: Vec::new(),
            end: 0,
        }
    });
    restore_leaders(&mut client, &TOPICS);
    survive(&mut applications, "no fault", || ());
    survive(&mut applications, "no fault", || ());

    // Both also lead one partition of each topic.
    let coordinator = client.coordinator(TRANSACTION, "any");
    survive(&mut applications, "the coordinator's death", || {
        nodes.kill(coordinator)
    });
    let old_disk = nodes.replace_disk(coordinator);
    survive(&mut applications, "its return with an empty disk", || {
        nodes.restart(coordinator);
        restore_leaders(&mut client, &TOPICS);
    });
    let other = match client.coordinator(GROUP, "any") {
        id if id == coordinator => id % 3 + 1,
        id => id,
    };
    survive(&mut applications, "another leader's death", || {
        nodes.kill(other)
    });
    survive(&mut applications, "the death of all", || {
        nodes.restart(other);
        restore_leaders(&mut client, &TOPICS);
        kill_and_restart_all(&mut nodes);
    });
    nodes.stop();
    drop(old_disk);
}

/// No producer asks again, so only the stored decision can bring the markers.
#[test]
fn a_decided_transaction_is_completed_after_the_death_of_all() {
    const TOPIC: &str = "unreplicated";
    let (mut nodes, mut client) = start_three();
    client.create_topic_with(TOPIC, 3, 1, &[("min.insync.replicas", "1")]);
    restore_leaders(&mut client, &[TOPIC]);
    let mut producers =
        [(V1, true), (V1, false), (V2, true), (V2, false)].map(|(protocol, commit)| {
            let name = &format!("{protocol:?} {}", if commit { "commits" } else { "aborts" });
            let mut producer = Producer::init(&client, name, protocol);
            for index in PARTITIONS {
                producer.send(TOPIC, index, name);
            }
            producer.send_offset(name, TOPIC, 7);
            (producer, commit)
        });
    // While the only replica of a partition is dead, it cannot get its marker.
    let coordinator = client.coordinator(TRANSACTION, "any");
    let leaders = PARTITIONS.filter_map(|index| client.leader(TOPIC, index));
    let absent = leaders
        .filter(|id| *id != coordinator)
        .max()
        .expect("another leader");
    nodes.kill(absent);
    for (producer, commit) in &mut producers {
        assert_eq!(producer.decide(*commit), Ok(()));
        assert_eq!(
            producer.state(),
            if *commit {
                "PrepareCommit"
            } else {
                "PrepareAbort"
            }
        );
    }
    (1..=3)
        .filter(|id| *id != absent)
        .for_each(|id| nodes.kill(id));
    (1..=3).for_each(|id| nodes.restart(id));

    for (producer, commit) in &mut producers {
        producer.wait_for(if *commit {
            "CompleteCommit"
        } else {
            "CompleteAbort"
        });
        let offset = client.committed_offset(&producer.id, TOPIC, true);
        assert_eq!(offset, Ok(if *commit { 7 } else { -1 }));
    }
    for index in PARTITIONS {
        assert_eq!(
            client.lso_and_hw(TOPIC, index),
            (8, 8),
            "no marker is repeated"
        );
        assert_eq!(
            client.read_committed(TOPIC, index),
            ["V1 commits", "V2 commits"]
        );
    }
    nodes.stop();
}

#[test]
fn the_rest_of_a_transaction_stays_hidden_when_its_beginning_is_deleted() {
    const TOPICS: [&str; 3] = ["deleted", "retention", "open"];
    let (mut nodes, mut client) = start_three();
    client.create_topic("deleted", 3, 3);
    client.create_topic("open", 3, 3);
    // A batch of a little over 10,000 bytes fills a segment, so retention keeps three.
    let settings = [("segment.bytes", "20000"), ("retention.bytes", "30000")];
    client.create_topic_with("retention", 3, 3, &settings);
    restore_leaders(&mut client, &TOPICS);
    let mut ended = Producer::init(&client, "ended", V2);
    let mut open = Producer::init(&client, "open", V1);
    for index in PARTITIONS.cycle().take(3 * 5) {
        ended.send("deleted", index, "aborted");
        ended.send("retention", index, &"aborted".repeat(1430));
        open.send("open", index, "aborted later");
    }
    ended.end(false);
    for index in PARTITIONS {
        ended.send("deleted", index, "committed");
        ended.send("retention", index, "committed");
    }
    ended.end(true);
    for index in PARTITIONS {
        assert_eq!(client.delete_records("deleted", index, 2), (0, 2));
        assert_eq!(client.delete_records("open", index, 2), (0, 2));
    }
    let check = |client: &mut Client, when: &str| {
        for index in PARTITIONS {
            for topic in ["deleted", "retention"] {
                wait_until("the log to start within the transaction", || {
                    client.list_offset(topic, index, READ_COMMITTED, EARLIEST) == 2
                });
                assert_eq!(client.lso_and_hw(topic, index), (8, 8), "{topic} {when}");
                assert_eq!(
                    client.read_committed(topic, index),
                    ["committed"],
                    "{topic} {when}"
                );
            }
            assert_eq!(client.lso_and_hw("open", index), (2, 5), "{when}");
        }
    };
    check(&mut client, "at first");

    // This replica never sees the transactions' first records.
    nodes.kill(1);
    let old_disk = nodes.replace_disk(1);
    nodes.restart(1);
    restore_leaders(&mut client, &TOPICS);
    check(&mut client, "with a new disk");
    kill_and_restart_all(&mut nodes);
    check(&mut client, "after the death of all");

    for index in PARTITIONS {
        assert_eq!(open.send("open", index, "aborted later"), 5);
    }
    open.end(false);
    for index in PARTITIONS {
        assert_eq!(client.lso_and_hw("open", index), (7, 7));
        assert_eq!(client.read_committed("open", index), [""; 0]);
    }
    nodes.stop();
    drop(old_disk);
}
