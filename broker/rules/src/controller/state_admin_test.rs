//! Tests of commands for topics, configs and preferred leaders, including late duplicates.

use broker_base::invariants::tripped;

use super::*;
use crate::controller::image::{Profile, Resource};

const FIRST: TopicPartition = TopicPartition {
    topic: TOPIC,
    partition: 0,
};

impl World {
    fn upgrade(&mut self, min_isrs: [usize; 3]) {
        let profiles = (1..).zip(min_isrs).map(|(id, min_insync_replicas)| {
            let profile = Profile {
                rack: None,
                min_insync_replicas,
            };
            (BrokerId(id), self.epoch(id), profile)
        });
        self.ok(Command::SetProfiles(profiles.collect()));
    }

    fn setting(&self, resource: Resource, min_isr: Option<usize>) -> Command {
        let configs = min_isr.map(|min| (MIN_INSYNC_REPLICAS.to_owned(), min.to_string()));
        Command::SetConfigs {
            resource,
            seen: self.index,
            configs: configs.into_iter().collect(),
        }
    }

    fn min_isr(&self) -> usize {
        self.state.image().topics[&TOPIC].min_isr(&self.partition())
    }
}

#[test]
fn a_broker_that_is_away_is_given_replicas_only_once_all_decide_so() {
    let mut world = World::new(3);
    world.fence(1);
    assert!(world.apply(creation("t", TOPIC, 1, 3, 2)).is_err());
    assert_eq!(world.state.encode()[0], 1);
    world.upgrade([2; 3]);
    world.topic(3, 2);
    assert_eq!(world.shape(), "2/23/");
    let snapshot = world.state.encode();
    assert_eq!(snapshot[0], 2);
    assert_eq!(MetadataState::decode(&snapshot), Ok(world.state));
}

#[test]
fn late_copies_neither_bring_a_topic_back_nor_delete_its_successor() {
    let mut world = World::new(3);
    world.topic(3, 2);
    world.ok(Command::DeleteTopic(TOPIC));
    world.topic(3, 2);
    assert!(world.state.image().topics.is_empty());
    let next = TopicId(uuid::Uuid::from_u128(78));
    world.ok(creation("t", next, 1, 3, 2));
    world.ok(Command::DeleteTopic(TOPIC));
    assert_eq!(world.state.image().topic_ids["t"], next);
}

#[test]
fn a_late_copy_does_not_undo_a_newer_setting() {
    for resource in [Resource::Topic(TOPIC), Resource::Cluster] {
        let mut world = World::new(3);
        world.topic(3, 2);
        let first = world.setting(resource.clone(), Some(1));
        world.ok(first.clone());
        world.ok(world.setting(resource, None));
        assert_eq!(world.apply(first), Err(Rejected::ConfigsChanged));
    }
}

#[test]
fn a_topic_without_a_minimum_follows_the_cluster_then_the_strictest_broker() {
    let mut world = World::new(3);
    world.upgrade([1, 2, 1]);
    world.topic(3, 3);
    assert_eq!(world.min_isr(), 3);
    world.ok(world.setting(Resource::Topic(TOPIC), None));
    assert_eq!(world.min_isr(), 2);
    world.upgrade([1; 3]);
    assert_eq!(world.min_isr(), 1);
    world.ok(world.setting(Resource::Cluster, Some(3)));
    assert_eq!(world.min_isr(), 3);
}

#[test]
fn another_minimum_voids_proposals_and_the_claims_that_rested_on_the_old_one() {
    let mut world = World::new(3);
    world.topic(3, 1);
    let unaware = Command::AlterPartition(world.proposal(&[1]));
    world.ok(world.setting(Resource::Topic(TOPIC), Some(3)));
    assert!(world.apply(unaware).is_err());
    world.alter(&[1]).unwrap();
    world.ok(world.setting(Resource::Topic(TOPIC), Some(2)));
    assert_eq!(world.shape(), "1/1/23", "the watermark still stands");
    world.ok(world.setting(Resource::Topic(TOPIC), Some(1)));
    assert_eq!(world.shape(), "1/1/");
}

#[test]
fn the_preferred_replica_is_elected_when_it_is_in_sync() {
    let mut world = World::new(3);
    world.topic(3, 2);
    world.fence(1);
    world.unfence(1);
    let elect = |epoch| Command::ElectPreferred(vec![(FIRST, LeaderEpoch(epoch))]);
    world.ok(elect(1));
    assert_eq!(world.shape(), "2/23/");
    world.alter(&[1, 2, 3]).unwrap();
    world.ok(elect(0));
    assert_eq!(world.shape(), "2/123/", "about another leadership");
    world.ok(elect(1));
    assert_eq!(world.shape(), "1/123/");
    let longest = (
        TopicPartition {
            partition: MAX_PARTITIONS,
            ..FIRST
        },
        LeaderEpoch(i32::MAX),
    );
    let most = vec![longest; crate::controller::command::MAX_ELECTIONS];
    assert_eq!(Command::ElectPreferred(most).check_size(), Ok(()));
}

#[test]
fn m57_and_m58_trip_the_rule_that_decisions_last() {
    let mut world = World::new(3);
    world.topic(3, 2);
    for (bug, command) in [
        (SeededBug::DeletedTopicReturns, Command::DeleteTopic(TOPIC)),
        (
            SeededBug::SettingsForgotten,
            world.setting(Resource::Topic(TOPIC), Some(3)),
        ),
    ] {
        for bugs in [BugSet::NONE, BugSet::NONE.with(bug)] {
            let mut state = world.state.clone().with_bugs(bugs);
            state.replay(world.index + 1, command.clone()).unwrap();
            let broken = tripped().contains(&Invariant::DecisionsLast);
            assert_eq!(broken, !bugs.is_empty(), "{bug:?}");
        }
    }
}
