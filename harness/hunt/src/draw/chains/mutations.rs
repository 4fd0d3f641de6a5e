//! Mutates a chain that a script has drawn. A script fixes most arguments of its faults and has
//! only a few kinds, so without this some legal values and combinations would never occur.

use std::ops::RangeInclusive;

use nemesis_core::Trigger::{LastFault, PreviousFault, PreviousHealed};
use nemesis_core::{Action, FaultKind, Impairment, Replica, Target, WireFault};
use rand::Rng as _;

use super::{Chains, collide, fits_any_chain};
use crate::Step;

/// A mutation is drawn up to this often, until the cluster must survive its result.
const ATTEMPTS: u32 = 4;
/// The share of a mutated chain's faults that get another name or list as an argument.
const VARIED_PERCENT: u32 = 20;
/// The nemesis cannot tell a shorter delay from the latency of a link.
const SHORTEST_MS: u64 = 10;
/// A schedule may park a thread no longer than this.
const PARKS_MS: RangeInclusive<u64> = SHORTEST_MS..=10_000;
/// The nemesis verifies these faults with a few connections, which cannot show other values.
const PACKET_DELAYS_MS: RangeInclusive<u64> = SHORTEST_MS..=1_000;
const PACKET_LOSSES_PERCENT: RangeInclusive<u64> = 10..=100;

/// What is changed at one position of a chain.
#[derive(Clone, Copy)]
enum Mutation {
    Overlap,
    Timing,
    Argument,
    Target,
    Fault,
}

const MUTATIONS: [(u32, Mutation); 5] = [
    (4, Mutation::Overlap),
    (2, Mutation::Timing),
    (2, Mutation::Argument),
    (1, Mutation::Target),
    (1, Mutation::Fault),
];

/// A numeric argument of a fault.
enum Argument<'a> {
    Percent(&'a mut u32),
    Milliseconds(&'a mut u32),
    Within(&'a mut u32, RangeInclusive<u64>),
}

impl Chains<'_> {
    pub fn mutated(&mut self, steps: Vec<Step>) -> Vec<Step> {
        let is_fixed = |step: &Step| !fits_any_chain(step.action.kind());
        if steps.is_empty() || steps.iter().any(is_fixed) {
            return steps;
        }
        let drawn_before = self.drawn.clone();
        for _ in 0..ATTEMPTS {
            let mut mutant = steps.clone();
            let position = self.rng.0.random_range(0..mutant.len());
            match self.rng.weighted(&MUTATIONS) {
                Mutation::Overlap => self.overlap_with_another(&mut mutant, position),
                Mutation::Timing => self.redraw_timing(&mut mutant, position),
                Mutation::Argument => self.redraw_argument(&mut mutant, position),
                Mutation::Target => self.redraw_target(&mut mutant, position),
                Mutation::Fault => self.redraw_fault(&mut mutant, position),
            }
            for step in &mut mutant {
                if self.rng.percent(VARIED_PERCENT) {
                    self.vary(&mut step.action);
                }
            }
            if self.is_legal(&mutant) {
                return mutant;
            }
            self.drawn.clone_from(&drawn_before);
        }
        steps
    }

    /// Whether the chain can run, and a correct cluster must survive it.
    fn is_legal(&self, steps: &[Step]) -> bool {
        let actions = steps.iter().map(|step| &step.action);
        let has = |is_meant: fn(FaultKind) -> bool| actions.clone().any(|one| is_meant(one.kind()));
        // An election trusts the ISR, which may still list a broker that has lost writes. It also
        // assigns the replicas that it has seen, which may undo a reassignment.
        let forbids_elections = has(|kind| kind.loses_unsynced() || kind == FaultKind::Reassign);
        let has_elections = has(|kind| kind == FaultKind::ElectLeaders);
        let mut targets = actions.clone().filter_map(Action::target);
        let same = Target::Replica {
            which: Replica::Same,
        };
        let lacks_first_role = targets.find(|target| target.is_role()) == Some(&same);
        let has_misfit = has(|kind| !fits_any_chain(kind)) || has_elections && forbids_elections;
        self.facts.survives(actions.clone()) && !has_misfit && !lacks_first_role
    }

    /// Starts the chain of another script while the fault at `position` is in effect.
    fn overlap_with_another(&mut self, steps: &mut Vec<Step>, position: usize) {
        let Some(script) = self.some_scripts(1).pop() else {
            return;
        };
        let mut other = script(self);
        other.retain(|new| !steps.iter().any(|old| collide(&old.action, &new.action)));
        let Some(first) = other.first_mut() else {
            return;
        };
        first.timing.when = PreviousFault;
        // A short fault would hardly meet the other chain. An outage of that length would stop it.
        let overlapped = &mut steps[position];
        let kind = overlapped.action.kind();
        let may_last = kind.is_of_the_wire() && !overlapped.action.is_between_brokers();
        if may_last {
            overlapped.timing.until = Some(LastFault);
        }
        // The event that the next fault waits for will have passed by the end of the other chain.
        if let Some(next) = steps.get_mut(position + 1) {
            next.timing.when = PreviousHealed;
        }
        steps.splice(position + 1..=position, other);
    }

    fn redraw_timing(&mut self, steps: &mut [Step], position: usize) {
        let follows_fault_of_peers =
            position > 0 && steps[position - 1].action.is_between_brokers();
        let step = &mut steps[position];
        // Such a fault ends with its point, and the next one waits for that.
        if step.action.kind().is_at_points() {
            return;
        }
        match self.rng.0.random_range(0..4) {
            0 if !follows_fault_of_peers => step.timing.when = self.any_start(position > 0),
            1 => step.timing.wait_ms = self.any_duration_ms(),
            2 if !step.action.is_between_brokers() => step.timing.until = self.any_end(),
            _ => step.set_duration(self.any_duration_ms()),
        }
    }

    fn redraw_argument(&mut self, steps: &mut [Step], position: usize) {
        let mut all = arguments_of(&mut steps[position].action);
        if all.is_empty() {
            return self.redraw_timing(steps, position);
        }
        match all.swap_remove(self.rng.0.random_range(0..all.len())) {
            Argument::Percent(percent) => *percent = self.rng.0.random_range(1..=100),
            Argument::Milliseconds(milliseconds) => {
                let longest_ms = self.speed.failover_ms * 2;
                *milliseconds = self.rng.log_uniform(SHORTEST_MS, longest_ms) as u32;
            }
            Argument::Within(value, range) => {
                *value = self.rng.log_uniform(*range.start(), *range.end()) as u32;
            }
        }
    }

    fn redraw_target(&mut self, steps: &mut [Step], position: usize) {
        let action = &mut steps[position].action;
        let kind = action.kind();
        // The target of a hold is the receiver of its request.
        match action.target_mut().filter(|target| target.is_role()) {
            Some(target) if !kind.is_hold() => *target = self.any_target(kind, position > 0),
            _ => self.redraw_argument(steps, position),
        }
    }

    /// Replaces a fault by one of any kind, at the same target.
    fn redraw_fault(&mut self, steps: &mut [Step], position: usize) {
        let mut kinds = self.offered.clone();
        kinds.retain(|kind| fits_any_chain(*kind));
        let Some(kind) = self.rng.some(&kinds, 1..=1).pop() else {
            return;
        };
        let target = match steps[position].action.target() {
            Some(Target::Service { .. }) | None => self.any_target(kind, position > 0),
            Some(target) => target.clone(),
        };
        let is_alone = |new: &Action| !steps.iter().any(|old| collide(&old.action, new));
        if let Some(action) = self.aimed(kind, &target).filter(is_alone) {
            steps[position].action = action;
        }
    }
}

fn arguments_of(action: &mut Action) -> Vec<Argument<'_>> {
    use Argument::{Milliseconds, Percent, Within};
    match action {
        Action::Wire { wire, .. } => match wire {
            WireFault::DropResponse {
                percent, linger_ms, ..
            } => vec![Percent(percent), Milliseconds(linger_ms)],
            WireFault::DelayResponse {
                percent, delay_ms, ..
            }
            | WireFault::DelayRequest {
                percent, delay_ms, ..
            } => vec![Percent(percent), Milliseconds(delay_ms)],
            WireFault::DuplicateRequest { percent, .. } | WireFault::ErrorCode { percent, .. } => {
                vec![Percent(percent)]
            }
            _ => Vec::new(),
        },
        Action::DelayWatermark {
            inbound_ms,
            outbound_ms,
            ..
        } => vec![Milliseconds(inbound_ms), Milliseconds(outbound_ms)],
        Action::SlowDisk { sync_ms, .. } => vec![Milliseconds(sync_ms)],
        Action::ElectLeaders { every_ms, .. } => vec![Milliseconds(every_ms)],
        Action::ParkAtPoint { park_ms, .. } => vec![Within(park_ms, PARKS_MS)],
        Action::Impair { impairment, .. } => match impairment {
            Impairment::Latency { delay_ms, .. } | Impairment::Reorder { delay_ms, .. } => {
                vec![Within(delay_ms, PACKET_DELAYS_MS)]
            }
            Impairment::Loss { percent } => vec![Within(percent, PACKET_LOSSES_PERCENT)],
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}
