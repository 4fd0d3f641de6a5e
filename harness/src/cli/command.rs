//! The subcommands and their flags.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use super::diff::DiffArgs;
use super::list::Listing;
use crate::args::RunArgs;
use crate::bench::BenchArgs;
use crate::matrix::MatrixArgs;
use crate::run::availability::cluster_flags;
use crate::run::{PowerLossArgs, ReplayArgs};
use harness_base::exit;
use harness_results::index::IndexArgs;
use harness_results::power::PowerArgs;

/// Drives a Kafka-compatible cluster while the nemesis is at work, checks everything that clients
/// saw, and reports. Without a command it does `run`.
#[derive(Debug, Parser)]
#[command(
    name = "harness",
    version,
    args_conflicts_with_subcommands = true,
    // `Command` is released and exhaustive, so it has no variants for these.
    subcommands = crate::search::commands(),
    after_help = exit::table(),
    after_long_help = exit::table()
)]
pub struct Cli {
    /// What to do (default: run).
    #[command(subcommand)]
    pub command: Option<Command>,
    /// Flags of `run`.
    #[command(flatten)]
    pub run: RunArgs,
}

/// What the harness can do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start a cluster, drive it, disturb it, check it, report (the default command).
    #[command(after_help = exit::table(), after_long_help = exit::table())]
    Run(Box<RunArgs>),
    /// Carry the schedule of a stored run out again: same settings, same seed, same faults.
    #[command(after_help = exit::table(), after_long_help = exit::table())]
    Replay(ReplayArgs),
    /// Measure how fast a cluster is, and how long it is gone when a leader dies.
    Bench(Box<BenchArgs>),
    /// Run every seeded bug many times, and say how often its alarm rings.
    #[command(arg = crate::matrix::hunts_flag())]
    Matrix(Box<MatrixArgs>),
    /// What survives when one, two or all brokers lose power at once, in both durability modes:
    /// simulated, as a table.
    PowerLoss(PowerLossArgs),
    /// What the stored runs support: how many of each sort were clean, and below which probability
    /// a failure lies then.
    Power(PowerArgs),
    /// Put all runs in a folder on one page, with trends and failures in groups, and into one
    /// junit.xml and summary.md.
    Index(IndexArgs),
    /// Lay two runs on one time axis, and say what differs.
    Diff(DiffArgs),
    /// Remove what a killed harness left: rules, containers, networks, namespaces; topics and
    /// groups on somebody else's cluster.
    Heal {
        /// Folder of the runs, with the journals of their faults.
        #[arg(long, default_value = "results", value_name = "DIR")]
        out: PathBuf,
        /// One JSON object on standard output.
        #[arg(long)]
        json: bool,
    },
    /// Say what this machine can do, what it cannot, and how to get the rest. With a cluster's
    /// flags, also which faults it can have.
    #[command(args = cluster_flags())]
    Doctor {
        /// One JSON object on standard output.
        #[arg(long)]
        json: bool,
    },
    /// Check a run's folder or a history again, with the exit code of its verdict.
    Check {
        /// A run's folder, or a history file.
        #[arg(value_name = "DIR")]
        path: PathBuf,
        /// One JSON object on standard output.
        #[arg(long)]
        json: bool,
        /// Which anomalies are allowed (`checker profiles` lists them) [default: as the run was
        /// judged, or what fits the history's settings].
        #[arg(long, value_name = "NAME")]
        profile: Option<String>,
    },
    /// Draw the report of a run again from what is stored.
    Report {
        /// A run's folder (`results/latest`).
        #[arg(value_name = "DIR")]
        dir: PathBuf,
        /// One JSON object on standard output.
        #[arg(long)]
        json: bool,
    },
    /// Show every setting, and whether it is a default or comes from a file, the environment or
    /// the command line.
    ///
    /// Settings are the flags of `run`, also as HARNESS_MESSAGES=5 in the environment, or as
    /// messages = 5 in ./harness.toml or ~/.config/harness/config.toml, where tables [bench],
    /// [matrix] and [power-loss] hold the flags of those commands. A flag wins over the
    /// environment, that over ./harness.toml, that over the user's own file; --overlap=false turns
    /// a switch off again.
    Config(Box<RunArgs>),
    /// Print a completion script: source it from your shell's start-up file.
    Completions {
        /// Which shell.
        shell: clap_complete::Shell,
    },
    /// Print the manual page of the harness, or of one of its commands.
    Man {
        /// Which command.
        command: Option<String>,
    },
    /// Write the manual pages and completion scripts of all programs into a folder.
    #[command(hide = true)]
    Pages {
        /// Which folder.
        dir: PathBuf,
    },
    /// Be one client of the workload, as the harness tells it on standard input.
    #[command(hide = true)]
    Client,
    /// List what can be asked for.
    #[command(args = cluster_flags())]
    List {
        /// Which list.
        what: Listing,
        /// One JSON object on standard output.
        #[arg(long)]
        json: bool,
    },
}
