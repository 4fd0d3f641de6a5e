//! Runs the rules of `broker-group`. The [`router`] finds a group's partition of
//! `__consumer_offsets`. Its [`coordinator`] appends the records, and lets no answer go before they
//! are committed: whatever a client was told, the next coordinator finds in the log.

pub mod coordinator;
mod journal;
pub mod router;
