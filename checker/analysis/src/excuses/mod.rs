//! The one place that decides whether Kafka's rules allow what a check has seen.
//!
//! A check reports what it sees, whatever the settings are. This layer then looks for a [`Reason`]:
//! the events of the history that one [`Excuse`] needs, on the right brokers, partitions and span
//! of time. Its [`Ruling`] is that reason, or what the history [lacks](Lack) to decide, or that the
//! finding stands.
//!
//! Ordinary behaviour, such as retention, is excused under every profile, and is no anomaly at all.
//! [`Excuses`] puts such a ruling into the finding's [`About`](crate::About). An excuse that harms
//! users counts only if the [profile](crate::profile) accepts it for that type of anomaly.

mod confirm;
mod definitions;
mod describe;
pub(crate) mod fencing;
mod lack;
pub(crate) mod late_commits;
pub(crate) mod late_end_txn;
mod leaders;
mod messages;
mod producers;
pub(crate) mod removal;
pub(crate) mod replication;
mod skips;

use std::sync::OnceLock;

use checker_history::OpId;

pub(crate) use confirm::confirm;
pub use definitions::{Definition, Excuse};
pub use describe::Description;
pub use lack::Lack;

use crate::evidence::watermarks::Watermarks;
use crate::facts::Facts;
use removal::Deletions;
use replication::Timeline;

/// An event of the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Op(OpId),
    /// The operation whose invocation is this event.
    Invocation(u32),
    /// A fault, by the position of its first step in the history's list.
    Fault(u32),
    /// A phase, by its position in the history's list.
    Phase(u32),
}

impl From<OpId> for Event {
    fn from(op: OpId) -> Event {
        Event::Op(op)
    }
}

/// An excuse, and the events on which it rests in one case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reason {
    /// The excuse.
    pub excuse: Excuse,
    /// One for each of the definition's `events`, if the history has it.
    events: [Option<Event>; 3],
}

impl Excuse {
    /// A reason with these events, in the order of the definition's.
    pub(crate) fn because<const N: usize>(self, given: [Option<Event>; N]) -> Reason {
        let mut events = [None; 3];
        events[..N].copy_from_slice(&given);
        Reason {
            excuse: self,
            events,
        }
    }
}

/// What is decided about a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ruling {
    /// It violates the profile.
    Forbidden,
    /// The profile promises nothing against it.
    Allowed,
    /// A rule of Kafka allows it.
    Excused(Reason),
    /// The history does not show whether one does.
    NotJudged(Lack),
}

/// Looks for reasons in one history. It computes nothing until a check has seen something.
pub(crate) struct Excuses<'h> {
    facts: &'h Facts<'h>,
    watermarks: &'h Watermarks,
    /// In ns.
    recovery_limit: i64,
    has_late_invocations: bool,
    timeline: OnceLock<Timeline>,
    deletions: OnceLock<Deletions>,
}

impl<'h> Excuses<'h> {
    pub fn new(facts: &'h Facts<'h>, watermarks: &'h Watermarks, recovery_limit: i64) -> Self {
        Self {
            facts,
            watermarks,
            recovery_limit,
            has_late_invocations: facts.history.has_late_invocations(),
            timeline: OnceLock::new(),
            deletions: OnceLock::new(),
        }
    }

    pub fn recovery_limit(&self) -> i64 {
        self.recovery_limit
    }

    /// The run's faults and elections.
    pub fn timeline(&self) -> &Timeline {
        let derive = || Timeline::of(self.facts.history, self.watermarks, self.recovery_limit);
        self.timeline.get_or_init(derive)
    }
}
