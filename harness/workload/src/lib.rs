//! Producers and consumers, and the workloads that drive them and record every operation.
//!
//! * [`clients`]: librdkafka's clients and our own, behind one interface
//! * [`traffic`]: what they send and read, and when; [`workloads`]: the named presets
//! * [`sampler`]: samples brokers' offsets and metrics during a run

#[macro_use]
extern crate harness_base;

pub mod clients;
pub mod sampler;
pub mod traffic;
pub mod workloads;
