//! Draws the faults of a plan, by its theme.

use harness_base::flag::{Speed, Theme};
use harness_base::rng::Rng;
use nemesis_core::wire::{InjectedError, Request};
use nemesis_core::{Action, Chain, FaultKind, Trigger, WireFault};
use rand::Rng as _;
use rand::seq::SliceRandom as _;

use super::chains::{Chains, fits_any_chain};
use super::{Capabilities, services};
use crate::{Facts, Plan, Step};

/// Some writes are acknowledged before the first fault.
const LEAD_IN_MS: u64 = 700;
/// The most request faults of one plan.
const REQUEST_FAULTS: usize = 8;

pub(super) fn draw(
    mut plan: Plan,
    rng: Rng,
    (capabilities, facts): (&Capabilities, &Facts),
    theme: Theme,
    speed: Speed,
) -> Plan {
    let mut chains = Chains::new(rng, capabilities, facts, speed);
    if theme != Theme::Reassignment {
        // Their topics have no broker to spare.
        chains.offered.retain(|kind| *kind != FaultKind::Reassign);
    }
    let pace_ms = speed.slowest_ms();
    let push = |plan: &mut Plan, chains: &mut Chains<'_>, mut steps: Vec<Step>| {
        if facts.brokers == 1 && !capabilities.is_simulated {
            steps.iter_mut().for_each(without_replication);
        }
        let chain = Chain::new(chains.partition, pace_ms * 3 / 2 + 1_500);
        plan.push_chain(plan.end_ms().max(LEAD_IN_MS) + 100, chain, steps);
        chains.next_chain();
    };
    let rounds = if capabilities.is_simulated { 4 } else { 2 };
    match theme {
        Theme::Calm => {}
        Theme::Replication => {
            for _ in 0..rounds {
                let steps = chains.around_replication();
                push(&mut plan, &mut chains, steps);
            }
        }
        Theme::Reassignment => {
            for _ in 0..rounds {
                let steps = chains.around_reassignment();
                push(&mut plan, &mut chains, steps);
            }
        }
        Theme::LostDisk => {
            for _ in 0..rounds {
                let steps = chains.around_lost_disk();
                push(&mut plan, &mut chains, steps);
            }
        }
        Theme::Requests => {
            // Real clients take longer to reconnect, and a real run longer to start and to end.
            let steps = request_faults(&mut chains, if capabilities.is_simulated { 1 } else { 3 });
            push(&mut plan, &mut chains, steps.clone());
            if capabilities.is_simulated || chains.rng.percent(20) {
                // A retry that meets a new leader is the harder case.
                let during = steps
                    .into_iter()
                    .take(1)
                    .map(|it| it.until(Trigger::LastFault));
                let steps = during.chain(chains.failovers()).collect();
                push(&mut plan, &mut chains, steps);
                if chains.has_coordinator() {
                    let steps = chains.coordination();
                    push(&mut plan, &mut chains, steps);
                }
            }
        }
        Theme::Mixed => {
            chains.kinds = chains.rng.some(&chains.offered, 1..=4);
            for kind in chains.kinds.clone() {
                alone(&mut plan, &mut chains, kind, speed);
            }
            for _ in 0..rounds {
                let steps = chains.random();
                push(&mut plan, &mut chains, steps);
            }
        }
        Theme::Services => {
            services::draw(
                &mut plan,
                &mut chains,
                &capabilities.services,
                &capabilities.kinds,
            );
        }
        Theme::Outage => {
            let steps = chains.outage(speed.failover_limit() * 1_000 + 2_000);
            push(&mut plan, &mut chains, steps);
        }
    }
    plan.fit_time();
    if plan.faults.is_empty() {
        plan.time_ms = if capabilities.is_simulated {
            30_000
        } else {
            8_000
        };
    }
    plan
}

/// A single broker has no election and no change of its ISR, so waiting for one wastes real time.
fn without_replication(step: &mut Step) {
    use Trigger::{IsrExpanded, IsrShrunk, LeaderAlone, NewController, NewLeader};
    let never = |it: &Trigger| {
        matches!(
            it,
            NewLeader | NewController | IsrShrunk | IsrExpanded | LeaderAlone
        )
    };
    step.timing.until.take_if(|it| never(it));
    if never(&step.timing.when) {
        step.timing.when = Trigger::PreviousHealed;
    }
}

/// Adds a fault of a kind that random chains leave out.
fn alone(plan: &mut Plan, chains: &mut Chains<'_>, kind: FaultKind, speed: Speed) {
    let action = chains.action(kind);
    if fits_any_chain(kind) {
        return;
    }
    let mut longer = plan.clone();
    let for_ms = chains.rng.log_uniform(1_000, speed.failover_ms * 2);
    longer.push(plan.end_ms() + speed.isr_shrink_ms, for_ms, action);
    if chains.facts.promises(&longer) {
        *plan = longer;
    }
}

/// Overlapping faults of a few kinds. Requests that change something come first, since only those
/// can do damage when they are lost, late or repeated.
fn request_faults(chains: &mut Chains<'_>, scale: u64) -> Vec<Step> {
    let mut kinds = chains.offered.clone();
    kinds.retain(|kind| kind.is_of_the_wire() && kind.can_affect(Request::Produce));
    let kinds = chains.rng.some(&kinds, 3..=4);
    let (mut writes, mut reads) = (Vec::new(), Vec::new());
    for kind in kinds {
        for request in chains
            .facts
            .requests
            .iter()
            .copied()
            .filter(|it| kind.can_affect(*it))
        {
            let mut action = chains.action(kind);
            action.aim_at(request, &mut chains.rng.0);
            let list = if is_write(request) {
                &mut writes
            } else {
                &mut reads
            };
            list.extend(on_every_broker(action));
        }
    }
    writes.shuffle(&mut chains.rng.0);
    writes.truncate(REQUEST_FAULTS - 1);
    writes.extend(chains.rng.some(&reads, 1..=2));
    writes.shuffle(&mut chains.rng.0);
    let step = |action| {
        let for_ms = chains.rng.0.random_range(1_500..=3_500) * scale;
        let wait_ms = chains.rng.0.random_range(800..=1_600) * scale;
        Step::new(action, for_ms).when(Trigger::PreviousFault, wait_ms)
    };
    writes.into_iter().map(step).collect()
}

fn is_write(request: Request) -> bool {
    use Request::{AlterPartition, EndTxn, OffsetCommit, Produce, TxnOffsetCommit};
    let commits = matches!(request, EndTxn | OffsetCommit | TxnOffsetCommit);
    commits || matches!(request, Produce | AlterPartition)
}

/// The fault without a target. An error code comes once before the broker sees the request, and
/// once as it was drawn.
fn on_every_broker(action: Action) -> Vec<Action> {
    let Action::Wire { wire, .. } = action else {
        return Vec::new();
    };
    let mut refusal = wire;
    if let WireFault::ErrorCode { lie, partition, .. } = &mut refusal {
        (*lie, *partition) = (InjectedError::NotLeader, None);
    }
    let mut faults = vec![wire, refusal];
    faults.dedup();
    let action = |wire| Action::Wire { target: None, wire };
    faults.into_iter().map(action).collect()
}
