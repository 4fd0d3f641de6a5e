//! The ambushes that need no view into a broker, as chains of faults.

use std::ops::RangeInclusive;

use harness_base::seed;
use nemesis_core::Trigger::{
    LastFault, LeaderAlone, NewLeader, NextFault, PreviousFault, PreviousHealed,
};
use nemesis_core::{Action, Chain, Fault, Listener, NodeId, Shape, Target};
use rand::Rng;

use super::{Ambush, Plan, RunOptions, Step, flags};

const FIRST_MS: u64 = 2_000;
/// An ambush is repeated this often, and not when less than this is left of the main phase.
const PERIOD_MS: u64 = 7_000;
const TRIGGER_TIMEOUT_MS: u64 = 4_000;

/// Adds the faults of `--ambush` to `faults`, and returns their chains.
pub(super) fn add(args: &RunOptions, seed: u64, faults: &mut Vec<Fault>) -> Vec<Chain> {
    // Each is about three replicas that differ.
    let is_possible = |it: &Ambush| !it.watches_brokers() && args.replication_factor() >= 3;
    let Some(ambush) = args.get(&flags::AMBUSH).filter(is_possible) else {
        return Vec::new();
    };
    let (mut plan, mut rng) = (Plan::default(), seed::plan_stream(seed, 2));
    plan.faults = std::mem::take(faults);
    let last_ms = (args.get(&flags::TIME).as_millis() as u64).saturating_sub(PERIOD_MS);
    for at_ms in (FIRST_MS..last_ms).step_by(PERIOD_MS as usize) {
        let partition = rng.random_range(0..args.partitions().unsigned_abs());
        let steps = steps(ambush, args.get(&flags::BROKERS), partition, &mut rng);
        plan.push_chain(at_ms, Chain::new(partition, TRIGGER_TIMEOUT_MS), steps);
    }
    *faults = plan.faults;
    plan.chains
}

fn steps(ambush: Ambush, brokers: u32, partition: u32, rng: &mut impl Rng) -> Vec<Step> {
    let mut ms = |range: RangeInclusive<u64>| rng.random_range(range);
    let target = || Target::Leader { partition };
    let cut_replication = |shape| Action::Partition {
        shape,
        spares: Vec::new(),
        only: vec![Listener::Replication],
        clients: false,
    };
    let slow_disk = |sync_ms| Action::SlowDisk {
        target: target(),
        sync_ms,
    };
    let power_loss = |torn| Action::PowerLoss {
        target: target(),
        torn,
    };
    match ambush {
        Ambush::Blips => {
            let order = (1..=brokers).map(NodeId).collect();
            let ring = Step::new(cut_replication(Shape::Ring { order }), ms(60..=350));
            let mut steps = vec![ring.until(LastFault)];
            for when in [PreviousFault, NewLeader, NewLeader]
                .into_iter()
                .take(ms(2..=3) as usize)
            {
                let restart = Step::new(Action::Kill { target: target() }, ms(10..=150));
                steps.push(restart.when(when, ms(100..=800)));
            }
            steps
        }
        Ambush::Torn => vec![
            Step::new(slow_disk(600), 1).until(NextFault),
            Step::new(power_loss(true), ms(20..=300)).when(PreviousFault, ms(700..=1_400)),
        ],
        Ambush::LastStanding => {
            let alone = cut_replication(Shape::Isolate { target: target() });
            vec![
                Step::new(slow_disk(8_000), 1).until(LastFault),
                Step::new(alone, 1)
                    .when(PreviousFault, ms(300..=800))
                    .until(LastFault),
                Step::new(power_loss(false), ms(50..=1_500)).when(LeaderAlone, ms(100..=1_000)),
            ]
        }
        _ => {
            let pauses = 0..ms(2..=4);
            let pause = |_| {
                let step = Step::new(Action::Pause { target: target() }, ms(300..=1_100));
                step.when(PreviousHealed, ms(400..=900))
            };
            pauses.map(pause).collect()
        }
    }
}
