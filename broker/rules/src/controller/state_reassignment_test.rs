//! Tests of reassignments, one per rule.

use super::*;
use crate::controller::image::Resource;

const AT: TopicPartition = TopicPartition {
    topic: TOPIC,
    partition: 0,
};

fn brokers(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

impl World {
    /// Five upgraded brokers, of which the first `replicas` hold the partition.
    fn movable(replicas: i16, min_isr: i32) -> Self {
        let mut world = World::new(5);
        let (version, voters) = (METADATA_VERSION, Vec::new());
        world.ok(Command::RequireVersion { version, voters });
        world.topic(replicas, min_isr);
        world
    }

    fn reassignment(&self, target: Option<&[i32]>) -> Command {
        Command::Reassign {
            partition: AT,
            partition_epoch: self.partition().partition_epoch,
            target: target.map(brokers),
        }
    }

    fn move_to(&mut self, target: &[i32]) {
        self.ok(self.reassignment(Some(target)));
    }

    fn cancel(&mut self) -> Result<Applied, Rejected> {
        self.apply(self.reassignment(None))
    }

    /// `replicas+adding-removing leader/isr/elr`.
    fn progress(&self) -> String {
        let p = self.partition();
        let lists = [&p.replicas, &p.adding_replicas(), &p.removing_replicas()];
        let [replicas, adding, removing] =
            lists.map(|ids| ids.iter().map(BrokerId::to_string).collect::<String>());
        format!("{replicas}+{adding}-{removing} {}", self.shape())
    }
}

#[test]
fn a_move_completes_in_the_entry_that_adds_its_last_replica_to_the_isr() {
    let mut world = World::movable(3, 2);
    world.move_to(&[4, 5, 3]);
    assert_eq!(world.progress(), "45312+45-12 1/312/");
    assert_eq!(world.partition().leader_epoch, LeaderEpoch(1));
    world.alter(&[1, 2, 3, 5]).unwrap();
    assert_eq!(world.progress(), "45312+45-12 1/5312/");
    let late = world.proposal(&[1, 2]);
    world.alter(&[1, 2, 3, 4, 5]).unwrap();
    assert_eq!(world.progress(), "453+- 4/453/");
    let partition = world.partition();
    assert_eq!(partition.last_known_leader, Some(BrokerId(4)));
    let current = LeaderEpoch(2);
    assert_eq!(
        world.apply(Command::AlterPartition(late)),
        Err(Rejected::FencedLeaderEpoch { current })
    );
}

#[test]
fn a_new_order_is_complete_at_once_and_begins_no_leader_epoch() {
    let mut world = World::movable(3, 2);
    world.move_to(&[3, 1, 2]);
    assert_eq!(world.progress(), "312+- 1/312/");
    assert_eq!(world.partition().leader_epoch, LeaderEpoch(0));
}

#[test]
fn the_minimum_isr_rises_only_when_the_replication_factor_has() {
    let mut world = World::movable(1, 2);
    let min_isr = |world: &World| world.state.image().topics[&TOPIC].min_isr(&world.partition());
    world.move_to(&[1, 2]);
    assert_eq!(min_isr(&world), 1);
    world.alter(&[1, 2]).unwrap();
    assert_eq!((&*world.progress(), min_isr(&world)), ("12+- 1/12/", 2));
}

#[test]
fn a_lower_replication_factor_waits_for_all_that_remain() {
    let mut world = World::movable(3, 1);
    world.alter(&[1, 3]).unwrap();
    world.move_to(&[1, 2]);
    assert_eq!(world.progress(), "123+-3 1/13/");
    world.alter(&[1, 2, 3]).unwrap();
    assert_eq!(world.progress(), "12+- 1/12/");
}

#[test]
fn a_lower_minimum_completes_a_move_and_empties_the_elr() {
    let mut world = World::movable(3, 3);
    world.fence(2);
    world.move_to(&[1, 2, 4]);
    world.fence(3);
    world.alter(&[1, 4]).unwrap();
    assert_eq!(world.progress(), "1243+4-3 1/14/23");
    world.ok(Command::SetConfigs {
        resource: Resource::Topic(TOPIC),
        seen: world.index,
        configs: BTreeMap::from([(MIN_INSYNC_REPLICAS.to_owned(), "2".to_owned())]),
    });
    assert_eq!(world.progress(), "124+- 1/14/");
}

#[test]
fn a_move_waits_for_the_minimum_isr_among_its_target() {
    let ignores = BugSet::NONE.with(SeededBug::MoveIgnoresMinIsr);
    for (bugs, expected) in [(BugSet::NONE, "321+3-1 1/31/"), (ignores, "32+- 3/3/")] {
        let mut world = World::movable(2, 2);
        world.state = world.state.clone().with_bugs(bugs);
        world.move_to(&[3, 2]);
        world.fence(2);
        world.alter(&[1, 3]).unwrap();
        assert_eq!(world.progress(), expected);
    }
}

#[test]
fn a_cancellation_restores_the_order_from_before_a_replaced_move() {
    let mut world = World::movable(2, 2);
    world.move_to(&[3, 4]);
    world.alter(&[1, 2, 3]).unwrap();
    world.move_to(&[5, 2]);
    assert_eq!(world.progress(), "52341+534-341 1/231/");
    world.cancel().unwrap();
    assert_eq!(world.progress(), "12+- 1/12/");
    assert!(world.partition().added_at.is_empty());
    assert!(matches!(world.cancel(), Err(Rejected::InvalidRequest(_))));
}

#[test]
fn a_cancellation_is_refused_while_too_few_original_replicas_are_complete() {
    let mut world = World::movable(2, 2);
    world.move_to(&[3, 4]);
    world.alter(&[1, 2, 3]).unwrap();
    for (gone, left) in [(1, "3412+34-12 3/32/"), (2, "3412+34-12 3/3/2")] {
        world.fence(gone);
        assert!(matches!(
            world.cancel(),
            Err(Rejected::InvalidAssignment(_))
        ));
        assert_eq!(world.progress(), left);
    }
    world.move_to(&[1, 2]);
    world.unfence(1);
    world.unfence(2);
    world.alter(&[1, 2, 3]).unwrap();
    assert_eq!(world.progress(), "12+- 1/12/");
}

#[test]
fn a_cancellation_takes_added_replicas_out_of_the_elr_and_keeps_the_others() {
    let mut world = World::movable(3, 3);
    world.move_to(&[1, 4, 5]);
    world.fence(2);
    world.fence(3);
    world.cancel().unwrap();
    assert_eq!(world.progress(), "123+- 1/1/23");
    world.move_to(&[1, 4, 5]);
    world.alter(&[1, 4]).unwrap();
    world.fence(4);
    assert_eq!(world.progress(), "14523+45-23 1/1/423");
    world.cancel().unwrap();
    assert_eq!(world.progress(), "123+- 1/1/23");
}

#[test]
fn a_replica_that_returns_has_another_assignment_epoch() {
    let mut world = World::movable(2, 1);
    let epoch = |world: &World| world.partition().assignment_epoch(BrokerId(2));
    assert_eq!(epoch(&world), Some(PartitionEpoch(0)));
    world.move_to(&[1]);
    assert_eq!(epoch(&world), None);
    world.move_to(&[1, 2]);
    let returned = Some(world.partition().partition_epoch);
    assert_eq!(epoch(&world), returned);
    let snapshot = world.state.encode();
    assert_eq!(snapshot[0], METADATA_VERSION);
    assert_eq!(MetadataState::decode(&snapshot).unwrap(), world.state);
    world.alter(&[1, 2]).unwrap();
    assert_eq!(epoch(&world), returned);
}

#[test]
fn impossible_late_and_premature_moves_change_nothing() {
    let mut world = World::movable(2, 2);
    let late = world.reassignment(Some(&[1, 3]));
    world.ok(late.clone());
    world.cancel().unwrap();
    let before = world.partition();
    let current = before.partition_epoch;
    assert_eq!(
        world.apply(late),
        Err(Rejected::InvalidUpdateVersion { current })
    );
    for wrong in [&[][..], &[1, 1], &[1, 9], &[-1]] {
        let refused = world.apply(world.reassignment(Some(wrong)));
        assert!(matches!(refused, Err(Rejected::InvalidAssignment(_))));
    }
    assert_eq!(world.partition(), before);

    let mut old = World::new(3);
    old.topic(2, 2);
    let premature = old.reassignment(Some(&[1, 3]));
    assert_eq!(old.apply(premature), Err(Rejected::NotUpgraded));
    let snapshot = String::from_utf8(old.state.encode()).unwrap();
    assert!(!snapshot.contains("reassignment") && !snapshot.contains("added_at"));
}

#[test]
fn partitions_that_are_added_during_a_move_get_the_old_replication_factor() {
    let mut world = World::movable(2, 2);
    world.move_to(&[3, 4]);
    world.ok(Command::CreatePartitions {
        topic: TOPIC,
        count: 2,
        replicas: None,
    });
    let added = &world.state.image().topics[&TOPIC].partitions[1];
    assert_eq!(added.replicas.len(), 2);
}
