//! Starts, stops and cleans up clusters: containers, namespaces, local processes, drivers and
//! simulations.

#[macro_use]
extern crate harness_base;

pub mod artifacts;
pub mod kubernetes;
pub mod runtime;
pub mod target;
pub mod target_file;
