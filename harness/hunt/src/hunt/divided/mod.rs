//! A hunt that is divided among workers, such as the pods of `--pods`.
//!
//! Each worker hunts from a seed of its own, and sends [`Report`]s to one launcher. There a
//! [`Merger`] counts each seed once, and groups the failures of all workers. A worker shrinks only
//! what the launcher gives it. Nothing here knows how reports travel.

mod counts;
mod merger;
#[cfg(test)]
mod merger_test;
mod report;
mod worker;

pub use merger::Merger;
pub use report::{PlanReport, Report};
pub use worker::{Launcher, Worker};
