//! The search for failures. It reports [`Event`]s, and only its [`index`] prints.
//!
//! * [`hunt`]: the loop that draws plans, runs them and keeps what fails. **Start here**
//! * [`draw`]: a [`Plan`] as a function of a seed and of what the cluster offers
//! * [`ledger`]: the points of the brokers' disks that it has seen and tried
//! * [`Subject`], `executor`: the cluster under test, and how a plan becomes a run on it
//! * [`groups`]: which failures probably have one cause; [`Accepted`]: those that a user knows
//! * [`investigation`]: runs a failed plan again, for a replay and for the next two
//! * [`shrink`]: a smaller plan with the same failure
//! * [`cause`]: which parts of a plan matter, and when its failure became certain
//! * [`situations`]: the states of a partition that a run's faults reached
//! * [`index`]: the index of a folder of runs, and a command's exit code
//!
//! Nothing here knows a seeded bug or a release of a broker. The caller may give a list of known
//! bugs, which only labels findings.

#[macro_use]
extern crate harness_base;

mod accepted;
pub mod cause;
mod circumstances;
pub mod draw;
mod event;
mod executor;
mod experiment;
#[cfg(test)]
mod fixtures;
pub mod groups;
pub mod hunt;
pub mod index;
pub mod investigation;
pub mod ledger;
pub mod runner;
mod service;
pub mod shrink;
pub mod situations;
pub mod statistics;
mod subject;
mod timetable;

use checker_verdict::Conclusion;
use harness_base::exit::Exit;

pub use accepted::Accepted;
pub use event::{Estimate, Event, Observer, Progress};
pub use experiment::{Experiments, Trial};
pub use harness_options::Facts;
pub use harness_options::{Plan, Step};
pub use service::Service;
pub use subject::{Ran, Subject};

/// Why a command cannot go on, with the exit code that this calls for.
pub type Refusal = (Exit, String);

/// Whether a verdict blames the cluster or the application.
fn is_failure(verdict: Conclusion) -> bool {
    matches!(verdict, Conclusion::Invalid | Conclusion::Stalled)
}

fn usage(why: impl std::fmt::Display) -> Refusal {
    (Exit::Usage, format!("{why:#}"))
}

fn bad_input(why: impl std::fmt::Display) -> Refusal {
    (Exit::BadInput, format!("{why:#}"))
}

fn infrastructure(error: anyhow::Error) -> Refusal {
    (Exit::Infrastructure, format!("{error:#}"))
}
