//! Tests of AlterPartition's compare-and-swap.

use super::*;

#[test]
fn alter_partition_is_compare_and_swap() {
    let mut world = World::new(3);
    world.topic(3, 2);
    let proposal = world.proposal(&[1, 2]);
    assert_eq!(
        world.ok(Command::AlterPartition(proposal.clone())),
        Applied::PartitionAltered {
            partition_epoch: PartitionEpoch(1),
            isr: vec![BrokerId(1), BrokerId(2)],
        }
    );
    let current = PartitionEpoch(1);
    assert_eq!(
        world.apply(Command::AlterPartition(proposal)),
        Err(Rejected::InvalidUpdateVersion { current }),
        "a second copy"
    );
    assert_eq!(world.shape(), "1/12/");
}

#[test]
fn alter_partition_refuses_what_is_wrong_and_changes_nothing() {
    let mut world = World::new(4);
    world.topic(3, 2);
    let right = world.proposal(&[1, 2]);
    let before = world.partition();
    let refused = |world: &mut World, edit: &dyn Fn(&mut AlterPartition)| {
        let mut proposal = right.clone();
        edit(&mut proposal);
        let refusal = world.apply(Command::AlterPartition(proposal));
        refusal.expect_err("refused")
    };
    let w = &mut world;
    assert!(matches!(
        refused(w, &|p| p.leader_broker_epoch = BrokerEpoch(0)),
        Rejected::StaleBrokerEpoch { .. }
    ));
    assert!(matches!(
        refused(w, &|p| p.leader = BrokerId(8)),
        Rejected::UnknownBroker(BrokerId(8))
    ));
    assert_eq!(
        refused(w, &|p| p.partition.partition = 1),
        Rejected::UnknownPartition
    );
    assert_eq!(
        refused(w, &|p| p.partition.partition = -1),
        Rejected::UnknownPartition
    );
    assert_eq!(
        refused(w, &|p| p.partition.topic = TopicId::default()),
        Rejected::UnknownPartition
    );
    for epoch in [-1, 1] {
        let current = LeaderEpoch(0);
        assert_eq!(
            refused(w, &|p| p.leader_epoch = LeaderEpoch(epoch)),
            Rejected::FencedLeaderEpoch { current }
        );
        let current = PartitionEpoch(0);
        assert_eq!(
            refused(w, &|p| p.partition_epoch = PartitionEpoch(epoch)),
            Rejected::InvalidUpdateVersion { current }
        );
    }
    let two = (BrokerId(2), w.epoch(2));
    let stranger = (BrokerId(4), w.epoch(4));
    for isr in [vec![], vec![two], vec![right.new_isr[0], stranger]] {
        assert!(matches!(
            refused(w, &|p| p.new_isr = isr.clone()),
            Rejected::InvalidRequest(_)
        ));
    }
    assert!(matches!(
        refused(w, &|p| p.new_isr.push(two)),
        Rejected::InvalidRequest(_)
    ));
    let by_another = world.epoch(2);
    assert!(matches!(
        refused(&mut world, &|p| {
            p.leader = BrokerId(2);
            p.leader_broker_epoch = by_another;
        }),
        Rejected::InvalidRequest(_)
    ));
    assert_eq!(world.partition(), before);
}

#[test]
fn a_joiner_must_be_live_and_of_the_incarnation_that_fetched() {
    let mut world = World::new(3);
    world.topic(3, 2);
    world.fence(3);
    let refusal = Err(Rejected::IneligibleReplica(BrokerId(3)));
    assert_eq!(world.alter(&[1, 2, 3]), refusal, "fenced");
    world.unfence(3);
    let before = world.proposal(&[1, 2, 3]);
    world.start(3, LogClaim::Recovered);
    assert_eq!(
        world.apply(Command::AlterPartition(before)),
        refusal,
        "KIP-903: an earlier life"
    );
    world.alter(&[1, 2, 3]).expect("its present life");
}

#[test]
fn a_refusal_that_lets_the_leader_take_back_also_voids_every_other_copy() {
    let mut world = World::new(3);
    world.topic(3, 2);
    world.fence(3);
    let proposal = world.proposal(&[1, 2, 3]);
    assert!(
        world
            .apply(Command::AlterPartition(proposal.clone()))
            .is_err()
    );
    // The leader has rolled back, and 3 becomes eligible again. Then a delayed copy arrives.
    world.unfence(3);
    assert!(matches!(
        world.apply(Command::AlterPartition(proposal)),
        Err(Rejected::InvalidUpdateVersion { .. })
    ));
    assert_eq!(world.shape(), "1/12/");
}
