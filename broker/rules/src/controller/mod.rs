//! The controller's state machine: a [`command`] is applied to the [`state`], which elects leaders
//! ([`controller`]) and publishes an immutable [`image`]. Pure: `broker-meta` runs it under Raft,
//! and the model runs it under every order of events.

pub mod codec;
pub mod command;
pub mod election;
pub mod image;
pub mod placement;
mod reassignment;
pub mod state;
pub mod users;
