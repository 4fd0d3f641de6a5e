//! Draws the faults of a plan, by its theme.

use nemesis::wire::{InjectedError, Request};
use nemesis::{Action, Chain, FaultKind, Trigger, WireFault};
use rand::Rng as _;
use rand::seq::SliceRandom as _;

use super::chains::Chains;
use super::{Dice, Offer, Speed, Theme};
use crate::{Facts, Plan, Step};

/// Some writes are acknowledged before the first fault.
const LEAD_IN_MS: u64 = 700;
/// The most request faults of one plan.
const REQUEST_FAULTS: usize = 8;
/// A cluster that needs this many times its usual failover is not going to make progress.
const FAILOVERS_ALLOWED: u64 = 4;
/// A real cluster has this many times its usual failover to recover after the faults.
const RECOVERY_FAILOVERS: u64 = 10;
/// Clients need this long to give up on a broker that does not respond, and to find the next.
const CLIENT_TIMEOUT_MS: u64 = 12_000;

pub(super) fn draw(
    mut plan: Plan,
    dice: Dice,
    (offer, facts): (&Offer, &Facts),
    theme: Theme,
    speed: Speed,
) -> Plan {
    let mut chains = Chains::new(dice, offer, facts, speed);
    let pace_ms = speed.failover_ms.max(speed.isr_shrink_ms);
    let push = |plan: &mut Plan, chains: &mut Chains<'_>, steps: Vec<Step>| {
        let chain = Chain::new(chains.partition, pace_ms * 3 / 2 + 1_500);
        plan.push_chain(plan.end_ms().max(LEAD_IN_MS) + 100, chain, steps);
        chains.next_chain();
    };
    let rounds = if offer.is_simulated { 4 } else { 2 };
    match theme {
        Theme::Calm => {}
        Theme::Replication => {
            for _ in 0..rounds {
                let steps = chains.around_replication();
                push(&mut plan, &mut chains, steps);
            }
        }
        Theme::Requests => {
            // Real clients take longer to reconnect, and a real run longer to start and to end.
            let steps = request_faults(&mut chains, if offer.is_simulated { 1 } else { 3 });
            push(&mut plan, &mut chains, steps.clone());
            if offer.is_simulated || chains.dice.percent(20) {
                // A retry that meets a new leader is the harder case.
                let during = steps
                    .into_iter()
                    .take(1)
                    .map(|it| it.until(Trigger::LastFault));
                let steps = during.chain(chains.failovers()).collect();
                push(&mut plan, &mut chains, steps);
            }
        }
        Theme::Mixed => {
            chains.kinds = chains.dice.some(&chains.offered, 1..=4);
            for kind in chains.kinds.clone() {
                alone(&mut plan, &mut chains, kind, speed);
            }
            for _ in 0..rounds {
                let steps = chains.random();
                push(&mut plan, &mut chains, steps);
            }
        }
        Theme::Outage => {
            let limit = (pace_ms * FAILOVERS_ALLOWED + CLIENT_TIMEOUT_MS).div_ceil(1_000);
            if !offer.fixed.iter().any(|it| it == "failover-limit") {
                plan.set("failover-limit", limit);
            }
            let steps = chains.outage(limit * 1_000 + 2_000);
            push(&mut plan, &mut chains, steps);
        }
    }
    if !offer.is_simulated && !offer.fixed.iter().any(|it| it == "recovery-limit") {
        // Chains leave more to repair than single faults do, and only a failure waits this long.
        plan.set(
            "recovery-limit",
            (pace_ms * RECOVERY_FAILOVERS / 1_000).max(60),
        );
    }
    plan.fit_time();
    if plan.faults.is_empty() {
        plan.time_ms = if offer.is_simulated { 30_000 } else { 8_000 };
    }
    plan
}

/// Adds a fault of a kind that cannot be part of a chain.
fn alone(plan: &mut Plan, chains: &mut Chains<'_>, kind: FaultKind, speed: Speed) {
    let action = chains.action(kind);
    if kind.can_be_chained() {
        return;
    }
    let mut longer = plan.clone();
    let for_ms = chains.dice.log_uniform(1_000, speed.failover_ms * 2);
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
    let kinds = chains.dice.some(&kinds, 3..=4);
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
            action.aim_at(request, &mut chains.dice.0);
            let list = if is_write(request) {
                &mut writes
            } else {
                &mut reads
            };
            list.extend(on_every_broker(action));
        }
    }
    writes.shuffle(&mut chains.dice.0);
    writes.truncate(REQUEST_FAULTS - 1);
    writes.extend(chains.dice.some(&reads, 1..=2));
    writes.shuffle(&mut chains.dice.0);
    let step = |action| {
        let for_ms = chains.dice.0.random_range(1_500..=3_500) * scale;
        let wait_ms = chains.dice.0.random_range(800..=1_600) * scale;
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
