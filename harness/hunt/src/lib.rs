//! The search for failures. It reports [`Event`]s, and only its [`index`] prints.
//!
//! * [`hunt`]: the loop that draws plans, runs them and keeps what fails. **Start here**
//! * [`draw`]: a [`Plan`] as a function of a seed and of what the cluster offers
//! * [`ledger`]: the points of the brokers' disks that it has seen and tried
//! * [`Subject`], `executor`: the cluster under test, and how a plan becomes a run on it
//! * [`groups`]: which failures probably have one cause; [`Accepted`]: those that a user knows
//! * [`investigation`]: runs a failed plan again, for a replay and for the next two
//! * `shrink`: a plan that has the same failure sooner
//! * [`cause`]: which parts of a plan matter, and when its failure became certain
//! * [`regression`]: the test that shrinking leaves, and how a folder of those is run
//! * [`comparison`]: whether a failure is a regression, or the baseline has it too
//! * [`situations`]: the states of a partition that a run's faults reached
//! * [`index`]: the index of a folder of runs, and a command's exit code
//!
//! Nothing here knows a seeded bug or a release of a broker. The caller may give a list of known
//! bugs, which only labels findings.
//!
//! # One hunt, from its flags to a finding
//!
//! 1. `harness/src/hunt/setup.rs` checks the flags and finds the cluster. A dry run ends there.
//! 2. `hunt/mod.rs` starts the cluster. `hunt/survey.rs` turns its features and the user's flags
//!    into `Capabilities`, which say what may be drawn. A flag that is given is not drawn.
//! 3. On a real cluster the conformance cases run first, and later plans avoid the features whose
//!    cases fail. A calibration run with a light load then measures how long a failover takes.
//! 4. `draw/mod.rs` draws a plan from the next seed: its theme and density, then a value for each
//!    flag, and then faults that a correct cluster with those settings must survive.
//! 5. `subject.rs` turns the plan into the flags and the schedule of an ordinary run, which
//!    `executor.rs` runs, on as many clusters at once as the machine carries.
//! 6. `hunt/results.rs` takes in the verdict, and sets aside the incidents that are accepted or
//!    explained. If the others are like no earlier failure, the run is stored as a new finding. The
//!    first run with each further symptom, and with each suspicion, is stored too.
//! 7. `investigation/shrinking.rs` runs the smaller plans that `shrink.rs` proposes, and
//!    `investigation/finding.rs` decides whether a run has shown the same finding.
//! 8. The loop returns to step 4 until its time is up and it has run at least one drawn plan.
//!    `hunt/summary.rs` says how it has ended. `harness/run/src/results/ci/fail_on.rs` judges that
//!    and the runs, and `index/publisher.rs` gives the exit code and the index.
//!
//! `harness/src/hunt/progress.rs` puts the events into words. With `--pods`, `harness/src/pods/`
//! starts a Kubernetes Job in which every pod runs this loop. Each pod appends its results to a
//! journal, which the user's harness reads with `kubectl exec`.

#[macro_use]
extern crate harness_base;

mod accepted;
pub mod cause;
mod circumstances;
pub mod comparison;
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
pub mod regression;
pub mod runner;
mod service;
mod shrink;
pub mod situations;
pub mod statistics;
mod subject;
mod testbed;
mod timetable;

use checker_verdict::Conclusion;
use harness_base::exit::Exit;

pub use accepted::{Acceptance, Accepted, Exposure, name_of_bug};
pub use event::{Estimate, Event, Observer, Progress};
pub use executor::job::serve as serve_as_job;
pub use experiment::{Attempt, Experiments, Trial};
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
