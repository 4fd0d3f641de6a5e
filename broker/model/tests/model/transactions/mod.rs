//! The shipped transaction rules in both protocol versions: exhaustive search for two transactions
//! and two faults, and random walks for more of both.

mod partition;
mod producer;
mod world;

use broker_base::invariants::{Invariant, tripped};
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_rules::txn::transaction::TransactionVersion::{self, V1, V2};
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use stateright::{Checker, Model, Property};

use self::world::{Event, World};

struct TwoFaults;

impl Model for TwoFaults {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        [V1, V2]
            .map(|version| World::new(version, 2, 2, BugSet::NONE))
            .into()
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        events.extend(world.steps());
        if world.faults < 2 {
            events.extend(world.possible_faults());
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut next = world.clone();
        next.happen(event);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("promises are kept", |_, world: &World| {
                world.violation().is_none()
            }),
            Property::sometimes("both commit despite two faults", |_, world: &World| {
                world.faults == 2 && world.producer.committed.len() == 2
            }),
            Property::sometimes("a producer is fenced", |_, world: &World| {
                world.producer.fenced
            }),
        ]
    }
}

#[test]
fn two_transactions_keep_every_promise_in_every_order() {
    let checker = TwoFaults.checker().spawn_bfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

/// Walks until the world has settled. Messages differ in speed, so that some arrive very late.
fn walk(seed: u64, mut world: World) -> Result<(), String> {
    let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(seed);
    let (mut events, mut slow) = (Vec::new(), Vec::new());
    let max_faults = random.random_range(1..8);
    loop {
        let mut steps = world.steps();
        if steps.is_empty() {
            return Ok(());
        }
        slow.extend(
            steps
                .choose(&mut random)
                .filter(|_| random.random_bool(0.2)),
        );
        if random.random_bool(0.9) && steps.iter().any(|step| !slow.contains(step)) {
            steps.retain(|step| !slow.contains(step));
        }
        if world.faults < max_faults && random.random_bool(0.1) {
            steps = world.possible_faults();
        }
        let event = *steps.choose(&mut random).unwrap();
        events.push(event);
        world.happen(event);
        let endless = (events.len() > 10_000).then_some("never settles");
        if let Some(violation) = world.violation().or(endless) {
            return Err(format!("seed {seed}: {violation} after {events:?}"));
        }
    }
}

/// `TRANSACTION_WALKS` sets the number of walks.
#[test]
fn random_walks_keep_every_promise_and_settle() {
    let walks = std::env::var("TRANSACTION_WALKS").map_or(1000, |count| count.parse().unwrap());
    for (seed, version) in (0..walks).flat_map(|seed| [(seed, V1), (seed, V2)]) {
        let world = World::new(version, 3, 5, BugSet::NONE);
        walk(seed, world).unwrap_or_else(|story| panic!("{version:?}, {story}"));
    }
}

fn is_found(world: &World, violation: &str) -> bool {
    (0..5000).any(|seed| walk(seed, world.clone()).is_err_and(|story| story.contains(violation)))
}

/// KAFKA-17754. Version 2 has late EndTxn requests in the two tests above.
#[test]
fn a_late_end_txn_tears_a_transaction_of_version_1() {
    let mut world = World::new(V1, 3, 3, BugSet::NONE);
    world.late_end = true;
    assert!(is_found(&world, "aborted read") || is_found(&world, "torn transaction"));
}

#[test]
fn seeded_bugs_break_a_promise() {
    let cases: [(SeededBug, TransactionVersion, &str); 11] = [
        (SeededBug::OngoingNotStored, V2, "hanging transaction"),
        (SeededBug::PrepareNotResumed, V2, "never completes"),
        (SeededBug::MarkerUnfenced, V1, "aborted read"),
        (SeededBug::TxnOffsetsEarly, V2, "aborted read"),
        (SeededBug::TimeoutKeepsEpoch, V1, "torn transaction"),
        (SeededBug::FirstBatchUnverified, V1, "hanging transaction"),
        (
            SeededBug::LateVerificationAccepted,
            V1,
            "hanging transaction",
        ),
        (SeededBug::EndKeepsEpoch, V2, "aborted read"),
        (SeededBug::RepeatedMarkerRefused, V2, "never completes"),
        (SeededBug::PreviousProducerNotStored, V2, "wrongly fenced"),
        (SeededBug::PendingOffsetsNeedGroup, V2, "torn transaction"),
    ];
    for (bug, version, violation) in cases {
        let world = World::new(version, 3, 2, BugSet::NONE.with(bug));
        assert!(
            is_found(&world, violation),
            "{}: no {violation}",
            bug.name()
        );
    }
    assert!(tripped().contains(&Invariant::TransactionsAtomic));
}
