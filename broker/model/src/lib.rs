//! A model of replication: the broker's own pure core (not a copy of it) under every order of
//! messages, elections and lost answers that the bounds allow.
//!
//! Three brokers, one partition, `min.insync.replicas` 2. The controller is the metadata state
//! machine itself (`controller.rs`); the network delays and reorders, and what is never delivered
//! is lost; processes die and come back, in replicated durability without a part of their logs.
//! Ghost variables (`ghost.rs`) hold what is true of the whole
//! cluster: the committed log and what was acknowledged.
//!
//! Each safety property carries the numbers of the invariants that it stands for; I2, I3, I10 to
//! I13 and I17 are also asserted inside the core and stop the model by a panic. `sometimes`
//! properties guard against a model in which nothing happens.

mod controller;
mod ghost;
pub mod kips;
pub mod properties;
mod replica;
mod state;
pub mod system;
