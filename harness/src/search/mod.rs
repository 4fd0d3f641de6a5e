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
mod executor;
mod files;
mod findings;
mod hunt;
mod investigation;
mod record;
mod shrink;
mod survey;

use std::collections::BTreeMap;

use clap::{ArgMatches, FromArgMatches as _};
use harness_base::exit::Exit;

use crate::args::settings::Setting;
pub(crate) use args::{COMMANDS, HuntArgs, commands};
pub(crate) use files::{SHRUNK, ShrinkFile};
pub(crate) use hunt::hunt;
pub(crate) use shrink::shrink_run;

/// An error, with the exit code that it calls for.
type Refusal = (Exit, String);

fn infrastructure(error: anyhow::Error) -> Refusal {
    (Exit::Infrastructure, format!("{error:#}"))
}

/// Runs one of [`COMMANDS`]. `own` are its flags, and `of_run` the settings of `run` from files and
/// the environment.
pub(crate) fn main(
    name: &str,
    matches: &ArgMatches,
    own: BTreeMap<String, Setting>,
    of_run: BTreeMap<String, Setting>,
) -> Exit {
    let usage = |error: clap::Error| (Exit::Usage, error.to_string());
    let on_run = || args::OnRunArgs::from_arg_matches(matches).map_err(usage);
    let done = match name {
        "hunt" => (HuntArgs::from_arg_matches(matches).map_err(usage))
            .and_then(|args| hunt::main(&args, args::run_flags(own, of_run))),
        "shrink" => on_run().and_then(|args| shrink::main(&args)),
        _ => on_run().and_then(|args| cause::main(&args)),
    };
    done.unwrap_or_else(|(exit, why)| {
        to_stderr!("error: {}", why.trim_start_matches("error: ").trim_end());
        exit
    })
}
