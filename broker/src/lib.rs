//! A reference Kafka-compatible broker that never loses an acknowledged write.
//!
//! Each layer is a crate in a folder beside `src` (ARCHITECTURE.md has the map). This crate
//! assembles them into a [`node`] and a [`process`], and re-exports their released items.

pub mod admin;
pub mod build;
pub mod chaos;
pub mod config;
mod data_dir;
pub mod invariants;
mod logging;
pub mod node;
pub mod process;
mod released;

#[cfg(feature = "simulation")]
pub use released::sim;
pub use released::{
    api, clock, exec, group, locks, log, meta, metrics, moments, net, producer, replica, storage,
    types, wire,
};
