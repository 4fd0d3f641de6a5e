//! A conformance suite for Kafka's protocol. Apache Kafka passes every case.
//!
//! * `cases`: one function for each case, by area. **Start here**
//! * `client`: what they send requests and judge responses with
//! * `runner`: their order, and which of them depend on a broken API
//! * `survey`: the rights and the defaults that are checked first
//! * `tests`: for each case, a change of the reference broker's responses that makes it fail
//!
//! # One run, to a failed case
//!
//! 1. `harness/src/commands/conform.rs` turns the command into a run, so that its result is stored,
//!    checked and indexed like any other. That run has no workload and no faults, and its only
//!    phase is `harness/run/src/phases/cases.rs`.
//! 2. After the survey, the runner finds the versions that work. The other cases use the newest of
//!    those, so that one broken version does not fail them all.
//! 3. `client/response.rs` compares each response with what Kafka returns, and `client/script.rs`
//!    reduces a failed case's requests to the steps of a script.
//! 4. The run compares the result with the user's baseline and accepted failures, masks secrets,
//!    and records it as an observation.
//! 5. `checker/analysis/src/anomalies/nonconformance.rs` reports each failure that is not accepted,
//!    and `checker/verdict/src/conformance.rs` gives the verdict. The checker takes a case's result
//!    on trust, because it does not judge responses itself.
//! 6. `checker/report/src/conformance.rs` writes the report, with a Python script that shows the
//!    failure without the harness.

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
