//! Lays out faults in time: the order of the kinds, and when each fault starts and ends. Each kind
//! draws its own target and parameters.

use rand::Rng;

use super::{KindsByNesting, ScheduleSpec};
use crate::draw::{Deck, Draw};
use crate::fault::{Action, Fault, FaultKind, Target};
use crate::faults::Nesting;

/// The time before the first fault, in which leaders are elected and producers start.
pub(super) const LEAD_IN_MS: std::ops::RangeInclusive<u64> = 1_500..=2_500;
/// The gap between two faults, for verifying the healing and for recovery.
pub(super) const GAP_MS: std::ops::RangeInclusive<u64> = 3_500..=5_000;
/// The duration of a fault that forces no election.
const HOLD_MS: std::ops::RangeInclusive<u64> = 4_000..=7_000;
/// The duration of a fault that forces an election. The slowest case also takes down the Raft
/// leader: 1-2 s for the Raft election, then a fresh broker session timeout of 1.5 s.
pub(super) const HOLD_ELECTION_MS: std::ops::RangeInclusive<u64> = 5_500..=7_500;
/// A shorter fault proves little, so none starts when less time is left.
pub(super) const MIN_HOLD_MS: u64 = 2_500;
/// The duration of an outer fault.
pub(super) const HOLD_OUTER_MS: std::ops::RangeInclusive<u64> = 9_000..=12_000;
/// A shorter outer fault has no room for a nested one.
pub(super) const MIN_HOLD_OUTER_MS: u64 = 7_000;
/// The time from an outer fault's start to its first nested fault, and from the last to its end.
const MARGIN_MS: std::ops::RangeInclusive<u64> = 1_200..=2_500;
/// The duration of a nested fault, and the gap to the next one.
const HOLD_NESTED_MS: std::ops::RangeInclusive<u64> = 1_000..=2_500;
const GAP_NESTED_MS: std::ops::RangeInclusive<u64> = 800..=2_500;
/// The time without faults at the end of the main phase.
pub(super) const TAIL_MS: u64 = 1_000;
/// Far more than the cards of any deck, each of which has a suitable one.
const REDRAWS: u32 = 200;

fn push(faults: &mut Vec<Fault>, at_ms: u64, for_ms: u64, action: Action) {
    let id = faults.len() as u32 + 1;
    faults.push(Fault::new(id, at_ms, for_ms, action));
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
        draw.downgrades = spec.downgrade;
        Self { draw, spec }
    }

    /// A rolling upgrade leaves the deck after its last step.
    fn next_kind(&mut self, kinds: &mut Deck<FaultKind>) -> Option<FaultKind> {
        if self.draw.upgrade_steps >= self.spec.upgrade_steps() {
            kinds.retain(|kind| *kind != FaultKind::Upgrade);
        }
        kinds.draw(&mut self.draw.rng)
    }

    /// Generates faults one after another.
    pub(super) fn in_turn(&mut self) -> Vec<Fault> {
        let mut kinds = self.spec.kinds.clone();
        kinds.sort_unstable();
        kinds.dedup();
        let mut kinds = Deck::new(kinds);
        let mut faults = Vec::new();
        let mut at_ms = self.draw.rng.random_range(LEAD_IN_MS);
        while let Some(kind) = self.next_kind(&mut kinds) {
            let action = self.action(kind);
            let length = if action.requires().is_some() {
                HOLD_ELECTION_MS
            } else {
                HOLD_MS
            };
            let left = self.spec.main_ms.saturating_sub(TAIL_MS + at_ms);
            let for_ms = self.draw.rng.random_range(length).min(left);
            if for_ms < MIN_HOLD_MS {
                break;
            }
            push(&mut faults, at_ms, for_ms, action);
            at_ms += for_ms + self.draw.rng.random_range(GAP_MS);
        }
        faults
    }

    /// Generates outer faults, with others nested in them.
    pub(super) fn overlapping(&mut self) -> Vec<Fault> {
        let kinds = KindsByNesting::of(&self.spec.kinds);
        let mut around = Deck::new(kinds.outer);
        let mut inside = Deck::new(kinds.nested);
        let mut faults = Vec::new();
        let mut at_ms = self.draw.rng.random_range(LEAD_IN_MS);
        while let Some(kind) = around.draw(&mut self.draw.rng) {
            let action = self.action(kind);
            let left = self.spec.main_ms.saturating_sub(TAIL_MS + at_ms);
            let for_ms = self.draw.rng.random_range(HOLD_OUTER_MS).min(left);
            if for_ms < MIN_HOLD_OUTER_MS {
                break;
            }
            let outer_target = action.target().cloned();
            push(&mut faults, at_ms, for_ms, action);
            self.fill(
                &mut faults,
                (at_ms, for_ms),
                &mut inside,
                outer_target.as_ref(),
            );
            at_ms += for_ms + self.draw.rng.random_range(GAP_MS);
        }
        faults
    }

    /// With a probability of 1/2, retargets the action at the leader of the outer fault's
    /// partition.
    fn retarget(&mut self, mut action: Action, outer_target: Option<&Target>) -> Action {
        let retarget = self.draw.rng.random();
        if let Some(Target::Leader { partition } | Target::Follower { partition }) = outer_target
            && let Some(target) = action.target_mut()
            && retarget
        {
            *target = Target::Leader {
                partition: *partition,
            };
        }
        action
    }

    fn action(&mut self, kind: FaultKind) -> Action {
        let layout = self.spec.layout();
        let mut action = (kind.definition().draw)(&mut self.draw);
        // Not every draw suits a service, or a single broker's links. Nothing else is drawn again,
        // so that existing seeds keep their schedules.
        let may_not_suit = !layout.services.is_empty() || layout.brokers < 2 && kind.is_of_links();
        for _ in (0..REDRAWS).take_while(|_| may_not_suit) {
            let lacks_follower =
                layout.brokers < 2 && matches!(action.target(), Some(Target::Follower { .. }));
            if !lacks_follower && layout.check(&action, self.spec.partitions).is_ok() {
                break;
            }
            action = (kind.definition().draw)(&mut self.draw);
        }
        action
    }

    /// Generates a random combination for each period: no fault, one fault, or an outer fault with
    /// a sequence of nested ones.
    pub(super) fn by_period(&mut self) -> Vec<Fault> {
        let kinds = KindsByNesting::of(&self.spec.kinds);
        let mut around = Deck::new(kinds.outer);
        let nested = |kind: &FaultKind| kind.definition().nesting == Nesting::Inner;
        let (nested, alone): (Vec<_>, Vec<_>) = kinds.nested.into_iter().partition(nested);
        let mut nested = Deck::new(nested);
        let mut alone = Deck::new(alone);
        let mut faults = Vec::new();
        let mut at_ms = self.draw.rng.random_range(LEAD_IN_MS);
        let mut first = true;
        loop {
            let left = self.spec.main_ms.saturating_sub(TAIL_MS + at_ms);
            let for_ms = self.draw.rng.random_range(HOLD_OUTER_MS).min(left);
            if for_ms < MIN_HOLD_OUTER_MS {
                return faults;
            }
            // A run without faults proves nothing, so the first period always has one.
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
                let outer_target = action.target().cloned();
                push(&mut faults, at_ms, for_ms, action);
                if subset >= 5 && kind.holds() {
                    self.fill(
                        &mut faults,
                        (at_ms, for_ms),
                        &mut nested,
                        outer_target.as_ref(),
                    );
                }
            }
            at_ms += for_ms + self.draw.rng.random_range(GAP_MS);
        }
    }

    /// Nests faults in an outer fault with this start and duration.
    fn fill(
        &mut self,
        faults: &mut Vec<Fault>,
        (at_ms, for_ms): (u64, u64),
        inside: &mut Deck<FaultKind>,
        outer_target: Option<&Target>,
    ) {
        let end_ms = at_ms + for_ms - self.draw.rng.random_range(MARGIN_MS);
        let mut inner_ms = at_ms + self.draw.rng.random_range(MARGIN_MS);
        loop {
            let hold_ms = self.draw.rng.random_range(HOLD_NESTED_MS);
            if inner_ms + hold_ms > end_ms {
                break;
            }
            let Some(kind) = self.next_kind(inside) else {
                break;
            };
            let action = self.action(kind);
            if kind == FaultKind::Upgrade {
                // The next step waits until this broker is back in sync, after the outer fault.
                return push(faults, inner_ms, hold_ms, action);
            }
            let action = self.retarget(action, outer_target);
            push(faults, inner_ms, hold_ms, action);
            inner_ms += hold_ms + self.draw.rng.random_range(GAP_NESTED_MS);
        }
    }
}
