//! What is decided about a finding, and on which events that rests.

use super::definitions::Excuse;
use super::lack::Lack;
use crate::timeline::event::Event;

/// An excuse, and the events on which it rests in one case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reason {
    /// The excuse.
    pub excuse: Excuse,
    /// One for each of the definition's `events`, if the history has it.
    pub(super) events: [Option<Event>; 3],
}

impl Reason {
    /// The position of the first step of the fault on which it rests, if it rests on one.
    pub fn fault(&self) -> Option<u32> {
        self.events.iter().find_map(|event| match event {
            Some(Event::Fault(position)) => Some(*position),
            _ => None,
        })
    }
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
