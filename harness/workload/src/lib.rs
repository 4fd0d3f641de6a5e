//! Producers and consumers, and the workloads that drive them and record every operation.

#[macro_use]
extern crate harness_base;

pub mod clients;
pub mod sampler;
pub mod workload;
pub mod workloads;
