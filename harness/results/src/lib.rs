//! Stored runs, their confidence bounds, and output for CI servers.

#[macro_use]
extern crate harness_base;

pub mod ci;
pub mod confidence;
pub mod stored;
