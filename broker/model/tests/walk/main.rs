//! Random walks through a three-broker cluster of the real replica and controller cores, in both
//! durability modes, with lost, late and reordered messages, fencing and power losses.
//!
//! The model (`tests/model`) is exhaustive within narrow bounds; a walk goes deep. Each seed is one
//! walk, and the seeded bugs show how many seeds it takes to detect a bug.

mod cluster;
mod controller;
mod log;
mod oracle;

use std::collections::BTreeSet;
use std::time::Duration;

use broker_base::invariants::{Invariant, tripped};
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{Acks, BrokerId, Durability};
use cluster::{Cluster, LAG_MAX};
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

const STEPS: usize = 400;

/// The outcome of a walk.
struct Walked {
    broken: Option<String>,
    tripped: BTreeSet<Invariant>,
    acknowledged: usize,
    epochs: i32,
    crashes: usize,
    discarded: usize,
}

/// Operations that run in addition to faults.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Besides {
    Nothing,
    /// Leaders occasionally advance their log start offset.
    Deletions,
    /// Preferred leaders are elected, and `min.insync.replicas` is altered.
    Administration,
    /// Replicas are moved, added and removed. All of the above happens too.
    Reassignments,
}

/// Takes one step, and returns whether it was a crash.
fn step(cluster: &mut Cluster, rng: &mut ChaCha8Rng) -> bool {
    cluster.pass(Duration::from_millis(rng.random_range(0..60)));
    let up = cluster.ids(true);
    let Some(id) = up.choose(rng).copied() else {
        cluster.restart(cluster.ids(false)[0]);
        return false;
    };
    match rng.random_range(0..100) {
        0..14 if cluster.leads(id) => {
            let acks = if rng.random_bool(0.8) {
                Acks::All
            } else {
                Acks::One
            };
            cluster.produce(id, acks);
        }
        0..34 => {
            if !cluster.leads(id) && cluster.send_fetch(id) && rng.random_bool(0.8) {
                // Usually deliver the request and its response immediately.
                for _ in 0..2 {
                    let sent = cluster.network.pop();
                    sent.into_iter().for_each(|sent| cluster.deliver(sent));
                }
            }
        }
        34..58 => {
            if !cluster.network.is_empty() {
                let at = rng.random_range(0..cluster.network.len());
                let sent = cluster.network.remove(at);
                if rng.random_bool(0.12) {
                    cluster.lose(sent, rng.random());
                } else {
                    cluster.deliver(sent);
                }
            }
        }
        58..72 => cluster.adopt(id, rng.random()),
        72..84 => cluster.sync(id),
        84..90 => {
            if rng.random_bool(0.3) {
                cluster.pass(LAG_MAX);
            }
            cluster.tick(id);
        }
        90..92 if !cluster.controller.is_fenced(id) => cluster.controller.fence(id),
        90..95 if cluster.controller.is_fenced(id) => cluster.controller.unfence(id),
        95..97 => {
            cluster.crash(id, rng);
            return true;
        }
        _ => {
            if let Some(down) = cluster.ids(false).choose(rng) {
                cluster.restart(*down);
            }
        }
    }
    false
}

/// Walks, heals all faults, and checks that the cluster recovers.
fn walk(seed: u64, durability: Durability, bugs: BugSet) -> Walked {
    walk_and(Besides::Nothing, seed, durability, bugs)
}

fn walk_and(besides: Besides, seed: u64, durability: Durability, bugs: BugSet) -> Walked {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut cluster = Cluster::new(durability, bugs);
    let mut crashes = 0;
    tripped();
    let mut sound = true;
    let is_administered = matches!(besides, Besides::Administration | Besides::Reassignments);
    for _ in 0..STEPS {
        crashes += usize::from(step(&mut cluster, &mut rng));
        if matches!(besides, Besides::Deletions | Besides::Reassignments) && rng.random_bool(0.04) {
            let leaders: Vec<_> = cluster.ids(true);
            let mut leaders = leaders.into_iter().filter(|id| cluster.leads(*id));
            if let Some(id) = leaders.next() {
                cluster.delete(id, &mut rng);
            }
        }
        // A single unsynced copy does not survive a power loss.
        let least = 1 + usize::from(durability == Durability::Replicated);
        if besides == Besides::Reassignments && rng.random_bool(0.03) {
            let mut target = Vec::from_iter((1..=3).map(BrokerId));
            target.shuffle(&mut rng);
            target.truncate(rng.random_range(least..=3));
            let cancels = rng.random_bool(0.25);
            cluster.controller.reassign((!cancels).then_some(target));
        }
        if is_administered {
            match rng.random_range(0..100) {
                0 => cluster.controller.prefer_next(),
                1..4 => cluster.controller.set_min_isr(rng.random_range(least..=3)),
                _ => {}
            }
        }
        sound = cluster.check();
        if !sound {
            break;
        }
    }
    if besides == Besides::Reassignments {
        let all = (1..=3).map(BrokerId).collect();
        cluster.controller.reassign(Some(all));
    }
    if is_administered {
        // The final checks expect writes to continue with one of three brokers down.
        cluster.controller.set_min_isr(2);
    }
    if sound {
        heal(&mut cluster, bugs);
    }
    Walked {
        broken: cluster.oracle.take().and_then(|oracle| oracle.broken),
        tripped: tripped(),
        acknowledged: cluster.acknowledged_count,
        epochs: cluster.controller.partition().leader_epoch.get(),
        crashes,
        discarded: cluster.discarded,
    }
}

fn heal(cluster: &mut Cluster, bugs: BugSet) {
    for id in cluster.ids(false) {
        cluster.restart(id);
    }
    for id in cluster.ids(true) {
        cluster.controller.unfence(id);
    }
    cluster.settle_down(30);
    if cluster.check() {
        let mut oracle = cluster.oracle.take().expect("put back");
        cluster.oracle = Some(oracle.successor());
        oracle.check_after_healing(cluster, bugs);
        cluster.oracle = Some(oracle);
    }
}

/// Runs many seeds without a bug, and checks that the walks are not vacuous.
fn clean(besides: Besides, seeds: std::ops::Range<u64>, durability: Durability) {
    let (mut acknowledged, mut epochs, mut crashes) = (0, 0, 0);
    let count = seeds.end - seeds.start;
    for seed in seeds {
        let walked = walk_and(besides, seed, durability, BugSet::NONE);
        assert_eq!(walked.broken, None, "seed {seed}, {durability:?}");
        acknowledged += walked.acknowledged;
        epochs += walked.epochs;
        crashes += walked.crashes;
    }
    println!(
        "{durability:?}: {count} walks, {acknowledged} acknowledged, {epochs} elections, \
         {crashes} power losses"
    );
    let count = usize::try_from(count).expect("small");
    assert!(acknowledged > count * 2 && crashes > count);
}

#[test]
fn a_clean_cluster_breaks_no_invariant() {
    clean(Besides::Nothing, 0..400, Durability::Replicated);
}

#[test]
fn a_clean_cluster_recovers_once_it_is_healed() {
    clean(Besides::Nothing, 10_000..10_400, Durability::Fsync);
}

/// Deleted records are compared too, because a broker keeps their producer state.
#[test]
fn a_clean_cluster_that_deletes_records_breaks_no_invariant() {
    clean(Besides::Deletions, 0..600, Durability::Fsync);
    clean(Besides::Deletions, 0..600, Durability::Replicated);
}

/// Returns how many walks it takes to detect `bug`. Prints the violation and the tripped
/// assertions.
fn walks_until_found(
    besides: Besides,
    bug: SeededBug,
    durability: Durability,
    within: u64,
) -> Option<u64> {
    let mut all = BTreeSet::new();
    for seed in 0..within {
        let walked = walk_and(besides, seed, durability, BugSet::NONE.with(bug));
        all.extend(walked.tripped);
        if let Some(broken) = walked.broken {
            let (id, name) = (bug.id(), bug.name());
            println!(
                "{id} {name}: {broken}; {} seeds, {durability:?}; tripped {all:?}",
                seed + 1
            );
            return Some(seed + 1);
        }
    }
    println!(
        "{} {}: escapes {within} walks; tripped {all:?}",
        bug.id(),
        bug.name()
    );
    None
}

/// Each bug, the mode that exposes it soonest, and a sufficient number of walks. M11 is absent: it
/// needs a fetch that is two epochs late (the model finds it; 4,000 walks do not).
const FOUND: &[(SeededBug, Durability, u64)] = &[
    (SeededBug::HwFromMetadata, Durability::Fsync, 400),
    (SeededBug::HwAtLocalFsync, Durability::Fsync, 400),
    (SeededBug::AcksAllAs1, Durability::Fsync, 400),
    (SeededBug::QuorumFallback1, Durability::Fsync, 400),
    (SeededBug::TruncateToHw, Durability::Fsync, 400),
    (SeededBug::NoTruncate, Durability::Fsync, 400),
    (SeededBug::EpochEndOffByOne, Durability::Fsync, 400),
    (SeededBug::ZombieSelfIsr, Durability::Fsync, 400),
    (SeededBug::ShrinkBeforeCommit, Durability::Fsync, 400),
    (SeededBug::ExpandAfterCommit, Durability::Fsync, 400),
    (SeededBug::ExpandWithoutLeso, Durability::Replicated, 4000),
    (SeededBug::StaleBrokerEpoch, Durability::Replicated, 4000),
    (SeededBug::MinIsrOnlyAtAppend, Durability::Replicated, 400),
    (SeededBug::HwMovesUnderMinIsr, Durability::Replicated, 400),
    (SeededBug::UncleanElection, Durability::Fsync, 400),
    (SeededBug::LastReplicaStanding, Durability::Replicated, 400),
    (SeededBug::WaitersOutliveEpoch, Durability::Fsync, 400),
    (SeededBug::SameEpochResume, Durability::Replicated, 400),
    (SeededBug::RollbackOnUnknown, Durability::Replicated, 1000),
    (SeededBug::HardcodedAssignment, Durability::Fsync, 400),
    (SeededBug::IsrNeverShrinks, Durability::Fsync, 400),
];

/// The same for the bugs that need reassignments.
const FOUND_IN_REASSIGNMENTS: &[(SeededBug, Durability, u64)] = &[
    (SeededBug::MoveCompletesEarly, Durability::Fsync, 400),
    (
        SeededBug::RemovedReplicaStaysEligible,
        Durability::Fsync,
        400,
    ),
    (SeededBug::MoveIgnoresMinIsr, Durability::Replicated, 4000),
];

#[test]
fn seeded_bugs_are_found() {
    let mut escaped = Vec::new();
    let plain = FOUND.iter().map(|bug| (Besides::Nothing, bug));
    let moving = FOUND_IN_REASSIGNMENTS
        .iter()
        .map(|bug| (Besides::Reassignments, bug));
    for (besides, (bug, durability, within)) in plain.chain(moving) {
        if walks_until_found(besides, *bug, *durability, *within).is_none() {
            escaped.push(bug.name());
        }
    }
    assert!(escaped.is_empty(), "{escaped:?} escaped");
}

/// The invariant that each bug violates, as detected by a broker assertion or by the oracle.
const TRIPS: &[(&str, SeededBug, Durability)] = &[
    ("I1", SeededBug::SameEpochResume, Durability::Replicated),
    ("I6", SeededBug::HwFromMetadata, Durability::Fsync),
    ("I7", SeededBug::LastReplicaStanding, Durability::Replicated),
    ("I8", SeededBug::NoTruncate, Durability::Fsync),
    ("I9", SeededBug::ExpandAfterCommit, Durability::Fsync),
    ("I11", SeededBug::UncleanElection, Durability::Fsync),
    ("I12", SeededBug::ExpandWithoutLeso, Durability::Replicated),
    ("I13", SeededBug::ShrinkBeforeCommit, Durability::Fsync),
    ("I14", SeededBug::SameEpochResume, Durability::Replicated),
    ("I16", SeededBug::SameEpochResume, Durability::Replicated),
    ("L1", SeededBug::HardcodedAssignment, Durability::Fsync),
    ("L2", SeededBug::EpochEndOffByOne, Durability::Fsync),
    ("L3", SeededBug::IsrNeverShrinks, Durability::Fsync),
];

#[test]
fn each_bug_violates_the_invariant_listed_for_it() {
    let mut quiet = Vec::new();
    for (id, bug, durability) in TRIPS {
        let breaks = |seed| {
            let walked = walk(seed, *durability, BugSet::NONE.with(*bug));
            let broken = walked.broken.unwrap_or_default();
            let mut tripped = walked.tripped.iter();
            broken.starts_with(&format!("{id}:"))
                || tripped.any(|which| format!("I{}", *which as u8) == *id)
        };
        if !(0..400).any(breaks) {
            quiet.push((id, bug.name()));
        }
    }
    assert!(quiet.is_empty(), "{quiet:?}");
}

#[test]
fn nothing_is_lost_while_leaders_are_preferred_and_the_minimum_is_altered() {
    let mut acknowledged = 0;
    for seed in 0..1000 {
        for durability in [Durability::Fsync, Durability::Replicated] {
            let walked = walk_and(Besides::Administration, seed, durability, BugSet::NONE);
            assert_eq!(walked.broken, None, "seed {seed}, {durability:?}");
            acknowledged += walked.acknowledged;
        }
    }
    assert!(acknowledged > 2000, "{acknowledged}");
}

#[test]
fn nothing_is_lost_while_replicas_are_reassigned() {
    let (mut acknowledged, mut discarded) = (0, 0);
    for seed in 0..1000 {
        for durability in [Durability::Fsync, Durability::Replicated] {
            let walked = walk_and(Besides::Reassignments, seed, durability, BugSet::NONE);
            assert_eq!(walked.broken, None, "seed {seed}, {durability:?}");
            acknowledged += walked.acknowledged;
            discarded += walked.discarded;
        }
    }
    println!("{acknowledged} acknowledged, {discarded} logs discarded");
    assert!(acknowledged > 2000 && discarded > 500);
}
