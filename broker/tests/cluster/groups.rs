//! Committed offsets while coordinators fail.

use broker_base::invariants::{Invariant, tripped};
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_rules::group::turn::text;
use broker_server::coordinator::router::{OFFSETS_TOPIC, partition_of};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest};

use crate::support::client::Client;
use crate::support::nodes::Nodes;
use crate::support::wait::wait_until;

fn try_commit(client: &mut Client, broker: i32, partition: i32, offset: i64) -> Option<()> {
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(partition)
        .with_committed_offset(offset)
        .with_committed_metadata(Some("m".repeat(4000).into()));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(text("t").into())
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(text("g").into())
        .with_topics(vec![topic]);
    (client.call(broker, 8, &request)?.topics[0].partitions[0].error_code == 0).then_some(())
}

/// Commits an offset, and returns the coordinator's id.
fn commit(client: &mut Client, partition: i32, offset: i64) -> i32 {
    client.until("a commit", |client, id| {
        try_commit(client, id, partition, offset).map(|()| id)
    })
}

fn try_fetch(client: &mut Client, broker: i32) -> Option<Vec<i64>> {
    let request = OffsetFetchRequest::default()
        .with_group_id(text("g").into())
        .with_topics(None);
    let response = client.call(broker, 7, &request)?;
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    (response.error_code == 0).then(|| partitions.map(|one| one.committed_offset).collect())
}

fn start(count: i16, bugs: BugSet) -> (Nodes, Client) {
    let nodes = Nodes::start_with_bugs(count.into(), bugs);
    let mut client = nodes.client();
    client.create_topic("t", 2, count);
    let request = FindCoordinatorRequest::default().with_key(text("g"));
    client.until("a coordinator", |client, id| {
        client
            .call(id, 2, &request)
            .filter(|found| found.error_code == 0)
    });
    (nodes, client)
}

#[test]
fn offsets_outlive_their_coordinator_a_disk_and_the_death_of_all() {
    let (mut nodes, mut client) = start(3, BugSet::NONE);
    let place = partition_of("g", 6) as i32;
    commit(&mut client, 0, 7);
    for offset in 0..200 {
        commit(&mut client, 1, offset);
    }
    wait_until("compaction", || {
        client.offset(OFFSETS_TOPIC, place, -2) > 100
    });
    let mut old_disks = Vec::new();
    for offset in [200, 201] {
        wait_until("a full ISR", || {
            client.isr(OFFSETS_TOPIC, place) == [1, 2, 3]
        });
        let coordinator = commit(&mut client, 1, offset);
        nodes.kill(coordinator);
        assert_eq!(client.until("offsets", try_fetch), [7, offset]);
        old_disks.push(nodes.replace_disk(coordinator));
        nodes.restart(coordinator);
    }
    wait_until("a full ISR", || {
        client.isr(OFFSETS_TOPIC, place) == [1, 2, 3]
    });
    commit(&mut client, 1, 202);
    (1..=3).for_each(|id| nodes.kill(id));
    (1..=3).for_each(|id| nodes.restart(id));
    assert_eq!(client.until("offsets", try_fetch), [7, 202]);
    nodes.stop();
}

/// An isolated coordinator cannot know whether a new one was elected.
#[test]
fn m38_answers_what_no_follower_has() {
    for bugs in [
        BugSet::NONE,
        BugSet::NONE.with(SeededBug::OffsetCommitUnreplicated),
    ] {
        let (mut nodes, mut client) = start(3, bugs);
        let coordinator = commit(&mut client, 0, 7);
        (1..=3)
            .filter(|id| *id != coordinator)
            .for_each(|id| nodes.kill(id));
        assert_eq!(
            try_fetch(&mut client, coordinator).is_none(),
            bugs.is_empty()
        );
        assert_eq!(
            try_commit(&mut client, coordinator, 0, 8).is_none(),
            bugs.is_empty()
        );
        nodes.kill(coordinator);
    }
}

#[test]
fn m40_knows_no_offset_after_a_restart() {
    let (mut nodes, mut client) = start(1, BugSet::NONE.with(SeededBug::ServeWhileLoading));
    commit(&mut client, 0, 7);
    nodes.kill(1);
    // The record of tripped invariants belongs to this thread, and only the restart is to count.
    let _before_the_restart = tripped();
    nodes.restart(1);
    assert!(client.until("offsets", try_fetch).is_empty());
    assert!(tripped().contains(&Invariant::CoordinatorLoaded));
    nodes.stop();
}
