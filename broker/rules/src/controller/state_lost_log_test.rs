//! Tests of brokers that return with a new disk.

use proptest::prelude::*;

use super::*;

impl World {
    /// Three upgraded brokers, which all hold the partition.
    fn upgraded_with(min_isr: i32) -> Self {
        let mut world = World::new(3);
        world.ok(Command::RequireVersion {
            version: METADATA_VERSION,
            voters: Vec::new(),
        });
        world.topic(3, min_isr);
        world
    }
}

#[test]
fn another_replica_compares_the_logs_when_the_last_leader_has_lost_its_own() {
    let unclean = |id| (id, LogClaim::Unclean);
    let lost = (1, LogClaim::Lost);
    let orders = [
        vec![unclean(2), unclean(3), lost],
        vec![unclean(2), unclean(3), unclean(1), lost],
    ];
    for order in orders {
        let mut world = World::upgraded_with(2);
        for (id, claim) in order {
            world.register(id, claim);
        }
        let partition = world.partition();
        assert_eq!(partition.last_known_elr, [BrokerId(3)]);
        assert_eq!(partition.recovered_by(), Some(BrokerId(3)));
    }
}

#[test]
fn a_partition_that_was_created_on_one_broker_survives_its_lost_disk() {
    let mut world = World::upgraded_with(2);
    world.fence(2);
    world.fence(3);
    world.ok(Command::CreatePartitions {
        topic: TOPIC,
        count: 2,
        replicas: Some(vec![[1, 2, 3].map(BrokerId).to_vec()]),
    });
    world.register(1, LogClaim::Lost);
    world.unfence(2);
    let image = world.state.image();
    assert_eq!(image.topics[&TOPIC].partitions[1].leader, Some(BrokerId(2)));
}

#[test]
fn an_eligible_replica_that_restarts_later_compares_the_logs() {
    let mut world = World::upgraded_with(2);
    world.fence(2);
    world.fence(3);
    world.start(1, LogClaim::Lost);
    assert_eq!(world.shape(), "-//3");
    world.register(3, LogClaim::Unclean);
    assert_eq!(world.partition().recovered_by(), Some(BrokerId(3)));
    world.start(3, LogClaim::Lost);
    assert_eq!(world.partition().recovered_by(), None, "2 may have records");
}

#[test]
fn format_8_waits_until_no_last_known_elr_can_have_a_lost_log() {
    let require = |version| Command::RequireVersion {
        version,
        voters: Vec::new(),
    };
    let mut world = World::new(3);
    world.ok(require(7));
    world.topic(3, 2);
    world.fence(3);
    world.start(2, LogClaim::Lost);
    assert_eq!(world.partition().last_known_elr, [BrokerId(2)]);
    world.ok(require(8));
    assert_eq!(world.state.image().metadata_version, Some(7));
    world.alter(&[1, 2]).expect("2 has caught up");
    world.ok(require(8));
    assert_eq!(world.state.image().metadata_version, Some(8));
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Fence,
    Unfence,
    Register(LogClaim),
}

fn event() -> impl Strategy<Value = Event> {
    prop::sample::select(vec![
        Event::Fence,
        Event::Unfence,
        Event::Register(LogClaim::Recovered),
        Event::Register(LogClaim::Unclean),
        Event::Register(LogClaim::Lost),
    ])
}

proptest! {
    #[test]
    fn a_new_log_gains_no_claim_with_any_minimum_and_in_any_order(
        min_isr in 1..=3,
        events in prop::collection::vec((1..=3, event()), 12),
    ) {
        let mut world = World::upgraded_with(min_isr);
        let mut new_logs = Vec::new();
        for (id, event) in events {
            match event {
                Event::Fence => world.fence(id),
                Event::Unfence => world.unfence(id),
                Event::Register(claim) => {
                    world.register(id, claim);
                    new_logs.extend((claim == LogClaim::Lost).then_some(BrokerId(id)));
                }
            }
            let partition = world.partition();
            let sets = [&partition.isr, &partition.elr, &partition.last_known_elr];
            let mut claimants = sets.into_iter().flatten().chain(&partition.last_known_leader);
            prop_assert!(claimants.all(|id| !new_logs.contains(id)), "{:?}", partition);
            let has_logs_to_compare = !partition.last_known_elr.is_empty();
            prop_assert!(!has_logs_to_compare || partition.last_known_leader.is_some());
        }
    }
}
