//! Both replicas of a partition are killed, and the last leader returns with an empty disk.

use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{BrokerId, Durability, TopicPartition};
use kafka_protocol::messages::ElectLeadersRequest;

use crate::support::nodes::Nodes;
use crate::support::records::{batch, numbered};
use crate::support::wait::wait_until;

const TOPIC: &str = "orders";
const RECORDS: usize = 100;

struct Outage {
    nodes: Nodes,
    partition: TopicPartition,
    /// The broker with the new disk, and one that has kept its own.
    emptied: i32,
    survivor: i32,
}

fn outage(durability: Durability, min_isr: &str, bugs: BugSet) -> Outage {
    let mut nodes = Nodes::start_with(3, move |config| {
        config.durability = durability;
        config.bugs = bugs;
    });
    let mut client = nodes.client();
    client.create_topic_with(TOPIC, 1, 2, &[("min.insync.replicas", min_isr)]);
    wait_until("a full ISR", || client.isr(TOPIC, 0).len() == 2);
    client.produce(TOPIC, 0, -1, batch(&numbered("a", RECORDS)));
    let emptied = client.leader(TOPIC, 0).expect("a leader");
    let image = || nodes.metadata(emptied).image();
    wait_until("the newest format", || image().removes_wal_files_early());
    let topic = image().topic_ids[TOPIC];
    let partition = TopicPartition {
        topic,
        partition: 0,
    };
    let mut isr = client.isr(TOPIC, 0).into_iter();
    let survivor = isr.find(|id| *id != emptied).expect("a follower");
    nodes.kill(survivor);
    wait_until("the leader to be alone", || {
        client.isr(TOPIC, 0) == [emptied]
    });
    nodes.kill(emptied);
    nodes.restart(survivor);
    let is_back = |nodes: &Nodes, id: i32| {
        let image = nodes.metadata(survivor).image();
        let live_epoch = image.live_broker(BrokerId(id)).map(|broker| broker.epoch);
        live_epoch.is_some() && live_epoch == nodes.metadata(id).broker_epoch()
    };
    wait_until("the follower", || is_back(&nodes, survivor));
    nodes.replace_disk(emptied);
    nodes.restart(emptied);
    wait_until("the new disk", || is_back(&nodes, emptied));
    Outage {
        nodes,
        partition,
        emptied,
        survivor,
    }
}

impl Outage {
    fn leader(&self) -> Option<BrokerId> {
        let image = self.nodes.metadata(self.survivor).image();
        image.partition(self.partition).expect("it exists").leader
    }

    fn assert_nothing_is_lost(self) {
        let mut client = self.nodes.client();
        wait_until("a full ISR", || client.isr(TOPIC, 0).len() == 2);
        wait_until("every record", || {
            client.read_all(TOPIC, 0).len() == RECORDS
        });
        self.nodes.stop();
    }
}

#[test]
fn with_a_minimum_of_one_the_partition_waits_for_an_operator() {
    for durability in [Durability::Replicated, Durability::Fsync] {
        let outage = outage(durability, "1", BugSet::NONE);
        assert_eq!(outage.leader(), None);
        outage
            .nodes
            .elect_unclean(outage.partition, outage.survivor);
        outage.assert_nothing_is_lost();
    }
}

#[test]
fn an_unclean_election_that_names_no_broker_passes_over_the_new_log() {
    let outage = outage(Durability::Replicated, "1", BugSet::NONE);
    let all_offline = ElectLeadersRequest::default()
        .with_election_type(1)
        .with_topic_partitions(None);
    let mut client = outage.nodes.client();
    let response = client.round_trip(outage.survivor, 2, &all_offline);
    assert_eq!(response.error_code, 0);
    assert_eq!(outage.leader(), Some(BrokerId(outage.survivor)));
    outage.assert_nothing_is_lost();
}

#[test]
fn with_a_higher_minimum_the_other_replica_recovers() {
    for durability in [Durability::Replicated, Durability::Fsync] {
        outage(durability, "2", BugSet::NONE).assert_nothing_is_lost();
    }
}

#[test]
fn m81_elects_the_empty_log() {
    let bugs = BugSet::NONE.with(SeededBug::NewLogElected);
    let outage = outage(Durability::Replicated, "1", bugs);
    assert_eq!(outage.leader(), Some(BrokerId(outage.emptied)));
}
