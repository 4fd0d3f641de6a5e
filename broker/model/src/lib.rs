//! A model checker for replication. It runs the broker's real pure core under every order of
//! messages, elections and lost responses within given bounds.
//!
//! There are three brokers and one partition, with `min.insync.replicas` 2. The controller is the
//! real metadata state machine (`controller.rs`). The network delays, reorders and loses messages.
//! Processes crash and restart, in replicated mode without part of their logs. Replicas are
//! reassigned, and discard their logs. Ghost variables (`ghost.rs`) track the committed log and the
//! acknowledged records.
//!
//! Each safety property names the invariants that it checks. I2, I3, I10 to I13 and I17 are also
//! asserted inside the core, where a violation panics. `sometimes` properties guard against a
//! vacuous model.

mod controller;
mod ghost;
pub mod kips;
pub mod properties;
mod replica;
pub mod shared;
mod state;
pub mod system;
