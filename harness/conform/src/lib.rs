//! A conformance suite for Kafka's protocol. Apache Kafka passes every case.
//!
//! * `cases`: one function for each case, by area. **Start here**
//! * `client`: what they send requests and judge responses with
//! * `runner`: their order, and which of them depend on a broken API

mod cases;
mod client;
mod runner;

pub use cases::{Case, all, check_pattern, matches};
pub use client::Cluster;
pub use runner::{Listener, run};
