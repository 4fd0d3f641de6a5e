//! A reference Kafka-compatible broker that never loses an acknowledged write.
//!
//! Each layer is a crate in a folder beside `src` (`docs/dev/broker.md` has the map). This crate
//! assembles them into a [`node`] and a [`process`].

pub mod admin;
pub mod build;
pub mod cli;
mod data_dir;
mod logging;
pub mod node;
pub mod process;
