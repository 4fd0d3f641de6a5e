//! Which other faults a fault waits for, so that faults overlap only if the schedule says so.

use std::collections::BTreeSet;

use crate::chain::Chain;
use crate::fault::Fault;

/// The progress of a fault, which other faults wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    /// It has taken effect, or never will.
    Active,
    /// It has been healed.
    Healed,
    /// Its healing has been verified.
    Done,
}

/// One fault's dependencies on others, by their ids.
#[derive(Default)]
pub(super) struct Order {
    /// The preconditions for starting: earlier faults have ended, and outer ones have taken effect.
    pub begins_when: BTreeSet<(Progress, u32)>,
    /// The outer faults, which must be healed before this one's healing can be verified.
    pub outer: BTreeSet<(Progress, u32)>,
    /// The nested faults, which are healed before this one.
    pub nested: BTreeSet<(Progress, u32)>,
    pub is_chained: bool,
}

pub(super) fn is_chained(fault: &Fault, chains: &[Chain]) -> bool {
    chains.iter().any(|chain| chain.timing(fault.id).is_some())
}

impl Order {
    pub fn of(fault: &Fault, all: &[Fault], chains: &[Chain]) -> Self {
        let earlier = all.iter().filter(|other| other.id < fault.id);
        let done = |other: &Fault| (Progress::Done, other.id);
        if is_chained(fault, chains) {
            // Only the first fault of a chain uses this; the others have triggers.
            return Self {
                begins_when: earlier.map(done).collect(),
                is_chained: true,
                ..Self::default()
            };
        }
        let timed = Vec::from_iter(all.iter().filter(|other| !is_chained(other, chains)));
        let (mut order, healed) = (Self::default(), |other: &Fault| {
            (Progress::Healed, other.id)
        });
        for other in &timed {
            let are_siblings =
                || (timed.iter()).any(|it| it.holds_around(fault) && it.holds_around(other));
            if other.holds_around(fault) {
                order.begins_when.insert((Progress::Active, other.id));
                order.outer.insert(healed(other));
            } else if fault.holds_around(other) {
                order.nested.insert(healed(other));
            } else if other.at_ms + other.for_ms <= fault.at_ms {
                let ended = if are_siblings() {
                    healed(other)
                } else {
                    done(other)
                };
                order.begins_when.insert(ended);
            }
        }
        // An earlier chain may itself be waiting for the outer fault of this one.
        if order.outer.is_empty() {
            let chained = earlier.filter(|other| is_chained(other, chains));
            order.begins_when.extend(chained.map(done));
        }
        order
    }

    pub fn is_alone(&self) -> bool {
        self.outer.is_empty() && self.nested.is_empty()
    }
}
