//! The commands for a run that has failed: `explain` and `bundle`.

use checker::CheckError;
use checker::cli::Explain;
use clap::{ArgMatches, Args as _, Command, FromArgMatches as _};
use harness_base::exit::Exit;

use crate::bundle::{self, BundleArgs};

pub const COMMANDS: [&str; 2] = ["explain", "bundle"];

pub fn commands() -> [Command; 2] {
    let explain = Explain::augment_args(Command::new("explain"))
        .about("Tell the incidents of a run, and explain a finding step by step")
        // Unlike `mut_arg`, this keeps the order of positional arguments.
        .mut_args(|arg| match arg.get_id() == "path" {
            true => (arg.required(false).value_name("RUN")).default_value("results/latest"),
            false => arg,
        });
    let bundle = BundleArgs::augment_args(Command::new("bundle"))
        .about("Pack a failed run into one small archive for a bug report");
    [explain, bundle]
}

/// Runs one of [`COMMANDS`].
pub fn main(name: &str, matches: &ArgMatches) -> Exit {
    let usage = |error: clap::Error| (Exit::Usage, error.to_string());
    let done = match name {
        "explain" => {
            (Explain::from_arg_matches(matches).map_err(usage)).and_then(|it| explain(&it))
        }
        _ => {
            (BundleArgs::from_arg_matches(matches).map_err(usage)).and_then(|it| bundle::main(&it))
        }
    };
    match done {
        Ok(()) => Exit::Valid,
        Err((exit, why)) => {
            to_stderr!("error: {why}");
            exit
        }
    }
}

fn explain(args: &Explain) -> Result<(), (Exit, String)> {
    let text = args.run().map_err(|error| {
        let exit = match error.downcast_ref() {
            Some(CheckError::Usage(_)) => Exit::Usage,
            _ => Exit::BadInput,
        };
        (exit, format!("{error:#}"))
    })?;
    to_stdout_raw!("{text}");
    Ok(())
}
