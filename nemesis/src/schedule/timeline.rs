//! Lays out faults in time: the order of the kinds, and when each fault starts and ends. Each kind
//! draws its own target and parameters.

use rand::Rng;

use super::{ScheduleSpec, Sorts};
use crate::draw::{Deck, Draw};
use crate::fault::{Action, Fault, FaultKind, Target};
use crate::faults::Nesting;

/// Quiet before the first fault, so that leaders are in office and producers are under way.
pub(super) const LEAD_IN_MS: std::ops::RangeInclusive<u64> = 1_500..=2_500;
/// Between the end of a fault and the next: measuring that it is gone, and recovery.
pub(super) const GAP_MS: std::ops::RangeInclusive<u64> = 3_500..=5_000;
/// A fault that leaves leaders in office.
const HOLD_MS: std::ops::RangeInclusive<u64> = 4_000..=7_000;
/// A fault that must bring about an election. The slowest takes the Raft leader too: 1-2 s for an
/// election there, then a broker session of 1.5 s begun anew.
const HOLD_ELECTION_MS: std::ops::RangeInclusive<u64> = 5_500..=7_500;
/// A fault shorter than this proves little: none is begun when less is left.
pub(super) const HOLD_LEAST_MS: u64 = 2_500;
/// A fault that holds while others come and go inside it.
const HOLD_AROUND_MS: std::ops::RangeInclusive<u64> = 9_000..=12_000;
/// Around less than this there is no room for another.
pub(super) const HOLD_AROUND_LEAST_MS: u64 = 7_000;
/// From the beginning of a fault to the first inside it, and from the last one to its end.
const MARGIN_MS: std::ops::RangeInclusive<u64> = 1_200..=2_500;
/// A fault inside another, and the time to the next one inside.
const HOLD_INSIDE_MS: std::ops::RangeInclusive<u64> = 1_000..=2_500;
const GAP_INSIDE_MS: std::ops::RangeInclusive<u64> = 800..=2_500;
/// Quiet after the last fault.
pub(super) const TAIL_MS: u64 = 1_000;

fn push(faults: &mut Vec<Fault>, at_ms: u64, for_ms: u64, action: Action) {
    let id = faults.len() as u32 + 1;
    faults.push(Fault {
        id,
        at_ms,
        for_ms,
        action,
    });
}

/// Generates the faults of one schedule.
pub(super) struct Timeline<'a> {
    draw: Draw,
    spec: &'a ScheduleSpec,
}

impl<'a> Timeline<'a> {
    pub(super) fn new(seed: u64, spec: &'a ScheduleSpec) -> Self {
        let mut draw = Draw::new(seed, spec.nodes, spec.partitions);
        draw.cut_clients = spec.clients;
        draw.coordinators.clone_from(&spec.coordinators);
        Self { draw, spec }
    }

    /// Faults that follow each other.
    pub(super) fn in_turn(&mut self) -> Vec<Fault> {
        let mut kinds = self.spec.kinds.clone();
        kinds.sort_unstable();
        kinds.dedup();
        let mut kinds = Deck::new(kinds);
        let mut faults = Vec::new();
        let mut at_ms = self.draw.rng.random_range(LEAD_IN_MS);
        while let Some(kind) = kinds.draw(&mut self.draw.rng) {
            let action = self.action(kind);
            let length = if action.requires().is_some() {
                HOLD_ELECTION_MS
            } else {
                HOLD_MS
            };
            let left = self.spec.main_ms.saturating_sub(TAIL_MS + at_ms);
            let for_ms = self.draw.rng.random_range(length).min(left);
            if for_ms < HOLD_LEAST_MS {
                break;
            }
            push(&mut faults, at_ms, for_ms, action);
            at_ms += for_ms + self.draw.rng.random_range(GAP_MS);
        }
        faults
    }

    /// Faults that hold, with others inside them.
    pub(super) fn overlapping(&mut self) -> Vec<Fault> {
        let sorts = Sorts::of(&self.spec.kinds);
        let mut around = Deck::new(sorts.around);
        let mut inside = Deck::new(sorts.inside);
        let mut faults = Vec::new();
        let mut at_ms = self.draw.rng.random_range(LEAD_IN_MS);
        while let Some(kind) = around.draw(&mut self.draw.rng) {
            let action = self.action(kind);
            let left = self.spec.main_ms.saturating_sub(TAIL_MS + at_ms);
            let for_ms = self.draw.rng.random_range(HOLD_AROUND_MS).min(left);
            if for_ms < HOLD_AROUND_LEAST_MS {
                break;
            }
            let whom = action.target().cloned();
            push(&mut faults, at_ms, for_ms, action);
            self.fill(&mut faults, (at_ms, for_ms), &mut inside, whom.as_ref());
            at_ms += for_ms + self.draw.rng.random_range(GAP_MS);
        }
        faults
    }

    /// In half of the cases, an action aimed at the leader of the partition that the fault around
    /// it is aimed at.
    fn near(&mut self, mut action: Action, whom: Option<&Target>) -> Action {
        let near = self.draw.rng.random();
        if let Some(Target::Leader { partition } | Target::Follower { partition }) = whom
            && let Some(target) = action.target_mut()
            && near
        {
            *target = Target::Leader {
                partition: *partition,
            };
        }
        action
    }

    fn action(&mut self, kind: FaultKind) -> Action {
        (kind.definition().draw)(&mut self.draw)
    }

    /// In each period a random subset of the kinds, none included: of those that hold, at most
    /// one; beside it, or inside it, one after the other, of the others.
    pub(super) fn by_period(&mut self) -> Vec<Fault> {
        let sorts = Sorts::of(&self.spec.kinds);
        let mut around = Deck::new(sorts.around);
        let nested = |kind: &FaultKind| kind.definition().nesting == Nesting::Inner;
        let (nested, alone): (Vec<_>, Vec<_>) = sorts.inside.into_iter().partition(nested);
        let mut nested = Deck::new(nested);
        let mut alone = Deck::new(alone);
        let mut faults = Vec::new();
        let mut at_ms = self.draw.rng.random_range(LEAD_IN_MS);
        let mut first = true;
        loop {
            let left = self.spec.main_ms.saturating_sub(TAIL_MS + at_ms);
            let for_ms = self.draw.rng.random_range(HOLD_AROUND_MS).min(left);
            if for_ms < HOLD_AROUND_LEAST_MS {
                return faults;
            }
            // A run without any fault proves nothing: the first period has one.
            let subset = self.draw.rng.random_range(u32::from(first)..8);
            first = false;
            let outer = match subset {
                0 => None,
                1..=2 => nested.draw(&mut self.draw.rng),
                3 => alone.draw(&mut self.draw.rng),
                _ => around.draw(&mut self.draw.rng),
            };
            let outer = outer.or_else(|| match subset {
                0 => None,
                _ => {
                    let some = around.draw(&mut self.draw.rng);
                    let some = some.or_else(|| nested.draw(&mut self.draw.rng));
                    some.or_else(|| alone.draw(&mut self.draw.rng))
                }
            });
            if let Some(kind) = outer {
                let action = self.action(kind);
                let whom = action.target().cloned();
                push(&mut faults, at_ms, for_ms, action);
                if subset >= 5 && kind.holds() {
                    self.fill(&mut faults, (at_ms, for_ms), &mut nested, whom.as_ref());
                }
            }
            at_ms += for_ms + self.draw.rng.random_range(GAP_MS);
        }
    }

    /// Puts faults inside one that holds for so long from then on.
    fn fill(
        &mut self,
        faults: &mut Vec<Fault>,
        (at_ms, for_ms): (u64, u64),
        inside: &mut Deck<FaultKind>,
        whom: Option<&Target>,
    ) {
        let end_ms = at_ms + for_ms - self.draw.rng.random_range(MARGIN_MS);
        let mut inner_ms = at_ms + self.draw.rng.random_range(MARGIN_MS);
        loop {
            let hold_ms = self.draw.rng.random_range(HOLD_INSIDE_MS);
            if inner_ms + hold_ms > end_ms {
                break;
            }
            let Some(kind) = inside.draw(&mut self.draw.rng) else {
                break;
            };
            let action = self.action(kind);
            let action = self.near(action, whom);
            push(faults, inner_ms, hold_ms, action);
            inner_ms += hold_ms + self.draw.rng.random_range(GAP_INSIDE_MS);
        }
    }
}
