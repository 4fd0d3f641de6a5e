//! The shipped group logic with consumers of every protocol: exhaustive search for two members and
//! one fault, and random walks for more of both.

mod cases;
mod consumer;
pub mod coordinator;
mod world;

use broker_base::invariants::{Invariant, tripped};
use broker_base::seeded_bug::{BugSet, SeededBug};
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use stateright::{Checker, Model, Property};

use self::consumer::Protocol::{self, Cooperative, Eager, Kip848};
use self::world::{Event, World};

/// Excludes cooperative static members: one that misses a generation returns with claims that only
/// its assignor can resolve, so the coordinator guarantees nothing for it.
const KINDS: [(Protocol, bool); 5] = [
    (Eager, false),
    (Cooperative, false),
    (Kip848, false),
    (Eager, true),
    (Kip848, true),
];

fn faults(world: &World) -> Vec<Event> {
    let mut events = vec![Event::Pass(30), Event::Pass(45), Event::FailOver];
    for (at, consumer) in world.consumers.iter().enumerate() {
        events.push(Event::LoseResponse(at));
        for (protocol, _) in KINDS
            .iter()
            .filter(|kind| kind.1 == consumer.instance.is_some())
        {
            events.extend([Event::Crash(at, *protocol), Event::Restart(at, *protocol)]);
        }
    }
    events
}

struct Pairs;

impl Model for Pairs {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        let pairs =
            (0..KINDS.len()).flat_map(|one| (0..=one).map(move |other| [KINDS[one], KINDS[other]]));
        pairs.map(|pair| World::new(&pair, BugSet::NONE)).collect()
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        events.extend([Event::Step(0), Event::Step(1)]);
        if world.faults == 0 {
            events.extend(faults(world));
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let mut next = world.clone();
        next.happen(event);
        Some(next)
    }

    fn within_boundary(&self, world: &World) -> bool {
        world.consumers.iter().all(|one| one.generation < 8)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("promises are kept", |_, world: &World| {
                world.violation().is_none()
            }),
            Property::sometimes("both protocols consume side by side", |_, world: &World| {
                let consumes = |protocol| {
                    world
                        .consumers
                        .iter()
                        .any(|one| one.protocol == protocol && one.owned.len() == 1)
                };
                consumes(Cooperative) && consumes(Kip848)
            }),
        ]
    }
}

#[test]
fn two_members_keep_every_promise_in_every_order() {
    let checker = Pairs.checker().spawn_bfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

fn walk(seed: u64, bugs: BugSet) -> Result<(), String> {
    let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(seed);
    let kinds: Vec<_> = (0..random.random_range(2..5))
        .map(|_| *KINDS.choose(&mut random).unwrap())
        .collect();
    let mut world = World::new(&kinds, bugs);
    world.coordinator.partitions = random.random_range(2..6);
    let mut events = Vec::new();
    for _ in 0..300 {
        let at = random.random_range(0..kinds.len());
        let event = match random.random_range(0..50) {
            0..3 => *faults(&world).choose(&mut random).unwrap(),
            3 => Event::FailOver,
            4 => Event::Pass(20),
            5..8 => Event::Commit(at),
            _ => Event::Step(at),
        };
        events.push(event);
        world.happen(event);
        if let Some(violation) = world.violation() {
            return Err(format!(
                "seed {seed}: {violation} after {events:?}\n{world:?}"
            ));
        }
    }
    match !bugs.is_empty() || world.settles() {
        true => Ok(()),
        false => Err(format!(
            "seed {seed} does not settle after {events:?}\n{world:?}"
        )),
    }
}

/// `GROUP_WALKS` sets the number of walks.
#[test]
fn random_walks_keep_every_promise_and_settle() {
    let walks = std::env::var("GROUP_WALKS").map_or(1000, |count| count.parse().unwrap());
    for seed in 0..walks {
        walk(seed, BugSet::NONE).unwrap_or_else(|story| panic!("{story}"));
    }
}

fn assert_two_owners(bug: SeededBug) {
    let story = (0..500).find_map(|seed| walk(seed, BugSet::NONE.with(bug)).err());
    assert!(story.is_some_and(|story| story.contains("two owners")));
}

#[test]
fn m39_takes_the_commit_of_a_former_owner() {
    assert_two_owners(SeededBug::GenerationUnfenced);
    assert!(tripped().contains(&Invariant::OffsetsCommitted));
}

#[test]
fn m41_gives_a_partition_two_owners() {
    assert_two_owners(SeededBug::DualOwner);
    assert!(tripped().contains(&Invariant::OneOwner));
}
