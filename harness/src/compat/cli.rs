//! The command line as a type with a variant for each of the first commands.

use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{ArgMatches, Error};

pub use super::args::{
    Choice, CiArgs, DurabilityName, Form, OddList, RunArgs, RuntimeName, Setting, SimArgs, SubVia,
    Target, TargetArgs, Workload, settings,
};
pub use super::power::PowerArgs;
pub use crate::bench::BenchArgs;
use crate::commands;
pub use crate::commands::{DiffArgs, Listing, main, main_in};
pub use crate::matrix::MatrixArgs;
pub use crate::runs::{PowerLossArgs, ReplayArgs, ReplayTargets, ReplayTimes};
pub use harness_index::IndexArgs;

/// A parsed command line.
#[derive(Debug)]
pub struct Cli {
    /// `None` for the default command, and for one that [`Command`] has no variant for.
    pub command: Option<Command>,
    pub run: RunArgs,
}

#[derive(Debug)]
pub enum Command {
    Run(Box<RunArgs>),
    Replay(ReplayArgs),
    Bench(Box<BenchArgs>),
    Matrix(Box<MatrixArgs>),
    PowerLoss(PowerLossArgs),
    Power(PowerArgs),
    Index(IndexArgs),
    Diff(DiffArgs),
    Heal {
        out: PathBuf,
        json: bool,
    },
    Doctor {
        json: bool,
    },
    Check {
        path: PathBuf,
        json: bool,
        profile: Option<String>,
    },
    Report {
        dir: PathBuf,
        json: bool,
    },
    Config(Box<RunArgs>),
    Completions {
        shell: clap_complete::Shell,
    },
    Man {
        command: Option<String>,
    },
    Pages {
        dir: PathBuf,
    },
    Client,
    List {
        what: Listing,
        json: bool,
    },
}

impl Command {
    fn of(command: commands::Command) -> Result<Option<Self>, Error> {
        use commands::Command as New;
        Ok(Some(match command {
            // A caller that never saw these flags would do what the user has ruled out.
            New::Matrix { dry_run, .. }
            | New::PowerLoss { dry_run, .. }
            | New::Heal { dry_run, .. }
            | New::Doctor { dry_run, .. }
                if dry_run.form.is_some() =>
            {
                return Err(has_no_field("--dry-run"));
            }
            New::Replay { sparing, .. } if sparing.is_given() => {
                return Err(has_no_field("--no-restart and --compare-replicas"));
            }
            New::Replay { moved, .. } if moved.broker_config_file.is_some() => {
                return Err(has_no_field("--broker-config-file"));
            }
            New::Run(run) => Self::Run(Box::new(run_args(&run)?)),
            New::Replay { args, .. } => Self::Replay(args),
            New::Bench(args) => Self::Bench(args),
            New::Matrix { args, .. } => Self::Matrix(args),
            New::PowerLoss { args, .. } => Self::PowerLoss(args),
            New::Confidence(args) => Self::Power(args),
            New::Index(args) => Self::Index(args),
            New::Diff(args) => Self::Diff(args),
            New::Heal { out, json, .. } => Self::Heal { out, json },
            New::Doctor { json, .. } => Self::Doctor { json },
            New::Check {
                path,
                json,
                profile,
            } => Self::Check {
                path,
                json,
                profile,
            },
            New::Report { dir, json } => Self::Report { dir, json },
            New::Config { run, .. } => Self::Config(Box::new(run_args(&run)?)),
            New::Completions { shell } => Self::Completions { shell },
            New::Man { command } => Self::Man { command },
            New::Pages { dir } => Self::Pages { dir },
            New::Client => Self::Client,
            New::List { what, json, .. } => Self::List { what, json },
            _ => return Ok(None),
        }))
    }
}

fn has_no_field(flags: &str) -> Error {
    let why = format!("this variant of `Command` cannot hold {flags}; use `harness::cli::main`");
    Error::raw(ErrorKind::UnknownArgument, why)
}

fn run_args(options: &harness_options::RunOptions) -> Result<RunArgs, Error> {
    RunArgs::try_of(options).map_err(|why| Error::raw(ErrorKind::InvalidValue, why))
}

impl clap::Parser for Cli {}

impl clap::CommandFactory for Cli {
    fn command() -> clap::Command {
        commands::Cli::command()
    }

    fn command_for_update() -> clap::Command {
        commands::Cli::command_for_update()
    }
}

impl clap::Args for Cli {
    fn augment_args(command: clap::Command) -> clap::Command {
        commands::Cli::augment_args(command)
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        commands::Cli::augment_args_for_update(command)
    }
}

impl clap::FromArgMatches for Cli {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let commands::Cli { command, run } = commands::Cli::from_arg_matches(matches)?;
        let (command, run) = (command.map_or(Ok(None), Command::of)?, run_args(&run)?);
        Ok(Self { command, run })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}

impl clap::Subcommand for Command {
    fn augment_subcommands(command: clap::Command) -> clap::Command {
        commands::Command::augment_subcommands(command)
    }

    fn augment_subcommands_for_update(command: clap::Command) -> clap::Command {
        commands::Command::augment_subcommands_for_update(command)
    }

    fn has_subcommand(name: &str) -> bool {
        commands::Command::has_subcommand(name)
    }
}

impl clap::FromArgMatches for Command {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let why = "`Command` has no variant for this command; use `harness::cli::main`";
        let command = Self::of(commands::Command::from_arg_matches(matches)?)?;
        command.ok_or_else(|| Error::raw(ErrorKind::InvalidSubcommand, why))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}
