//! A conformance suite for Kafka's protocol. Apache Kafka passes every case.
//!
//! * `cases`: one function for each case, by area. **Start here**
//! * `client`: what they send requests and judge responses with
//! * `runner`: their order, and which of them depend on a broken API
//! * `survey`: the rights and the defaults that are checked first
//! * `tests`: for each case, a change of the reference broker's responses that makes it fail

mod cases;
mod client;
mod listener;
mod runner;
mod survey;
#[cfg(test)]
mod tests;

pub use cases::{Case, all, check_pattern, matches};
pub use client::Cluster;
pub use listener::{Creation, Listener};
pub use runner::run;
