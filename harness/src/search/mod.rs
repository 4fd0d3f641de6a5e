//! The commands `hunt`, `shrink` and `cause`. The algorithms are in [`harness_search`].
//!
//! * `args`: their flags; `hunt`, `shrink`, `cause`: the commands
//! * `executor`: turns plans into runs; `survey`: what a cluster offers, and how fast it is
//! * `findings`, `accepted`: groups of failures; `record`: what the index reads
//! * `investigation`: the runs that shrinking and the search for a cause ask for
//! * `broker_logs`: the logs of a simulated run; `files`: what they add to a run's folder

mod accepted;
mod args;
mod broker_logs;
mod cause;
#[cfg(test)]
mod draw_test;
mod executor;
mod files;
mod findings;
mod hunt;
mod investigation;
mod record;
mod shrink;
mod survey;

use harness_base::exit::Exit;

pub(crate) use accepted::Accepted;
pub use args::{HuntArgs, HuntFlags, OnRunArgs};
pub(crate) use files::{SHRUNK, ShrinkFile};
pub(crate) use {
    cause::main as cause, hunt::main as hunt_command, hunt::quiet_hunt, shrink::main as shrink,
    shrink::shrink_run,
};

/// An error, with the exit code that it calls for.
type Refusal = (Exit, String);

fn infrastructure(error: anyhow::Error) -> Refusal {
    (Exit::Infrastructure, format!("{error:#}"))
}
