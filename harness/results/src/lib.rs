//! Stored runs: their index, confidence bounds, and output for build servers.

#[macro_use]
extern crate harness_base;

pub mod ci;
pub mod index;
pub mod power;
pub mod stored;
