//! A conformance suite for Kafka's protocol. Apache Kafka passes every case.
//!
//! * `cases`: one function for each case, by area. **Start here**
//! * `client`: what they send requests and judge responses with
//! * `runner`: their order, and which of them depend on a broken API
//! * `survey`: the rights and the defaults that are checked first
//! * `alterations`: for each case, a change of the reference broker's responses that makes it fail

#[cfg(test)]
mod alterations;
mod cases;
mod client;
mod runner;
mod survey;

pub use cases::{Case, all, check_pattern, matches};
pub use client::Cluster;
pub use runner::{Listener, run};
pub use survey::Creation;
