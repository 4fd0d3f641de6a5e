//! The events of a history on which evidence and reasons rest.

use checker_history::OpId;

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
