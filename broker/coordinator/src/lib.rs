//! The group coordinator, which runs the state machines of `broker-group`. The [`router`] finds a
//! group's partition of `__consumer_offsets`. Its [`coordinator`] appends the records and responds
//! only once they are committed, so the next coordinator finds every acknowledged change in the
//! log.

pub mod coordinator;
mod journal;
pub mod router;
