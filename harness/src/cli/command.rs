//! The subcommands and their flags.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use super::diff::DiffArgs;
use super::help;
use super::list::{Listing, details_flag};
use crate::args::RunArgs;
use crate::bench::BenchArgs;
use crate::matrix::MatrixArgs;
use crate::run::availability::cluster_flags;
use crate::run::{PowerLossArgs, ReplayArgs};
use harness_base::exit;
use harness_results::index::IndexArgs;
use harness_results::power::PowerArgs;

/// Tests a Kafka-compatible cluster under faults, and checks everything that its clients saw.
#[derive(Debug, Parser)]
#[command(
    name = "harness",
    version,
    args_conflicts_with_subcommands = true,
    // `Command` is released and exhaustive, so it has no variants for these.
    subcommands = crate::search::commands(),
    subcommands = super::failure::commands(),
    subcommands = [super::exec::command()],
    mut_subcommands = help::order,
    mut_args = help::arrange,
    help_template = help::TEMPLATE,
    before_help = help::examples(),
    after_help = help::FOOTER,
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
    /// Start a cluster, inject faults, check the history and report (the default).
    #[command(mut_args = help::arrange, after_help = help::FOOTER, after_long_help = exit::table())]
    Run(Box<RunArgs>),
    /// Repeat a stored run with the same settings, seed and faults.
    #[command(after_help = exit::table(), after_long_help = exit::table())]
    Replay(ReplayArgs),
    /// Measure throughput, latency and failover time.
    Bench(Box<BenchArgs>),
    /// Run every seeded bug many times, and count how often it is caught.
    #[command(arg = crate::matrix::hunts_flag())]
    Matrix(Box<MatrixArgs>),
    /// Simulate power loss on one, two or all brokers, and show what survives.
    PowerLoss(PowerLossArgs),
    /// Count the clean runs of each setup, and bound its failure probability.
    ///
    /// Runs have the same setup if they differ only in their seed. A bound needs ten clean runs.
    /// `harness power` is another name for this command.
    #[command(name = "confidence", alias = "power")]
    Power(PowerArgs),
    /// Summarize a folder of runs: one page with trends, junit.xml and summary.md.
    Index(IndexArgs),
    /// Compare two runs on one time axis.
    Diff(DiffArgs),
    /// Remove what a killed harness left behind.
    ///
    /// That is firewall rules, containers, networks and namespaces, and topics and groups on an
    /// external cluster.
    Heal {
        /// The folder of the runs, which holds their fault journals.
        #[arg(long, default_value = "results", value_name = "DIR")]
        out: PathBuf,
        /// Print JSON on standard output.
        #[arg(long)]
        json: bool,
    },
    /// Show what this machine supports, and how to get the rest.
    ///
    /// With a cluster's flags, it also shows which faults that cluster supports.
    #[command(args = cluster_flags())]
    Doctor {
        /// Print JSON on standard output.
        #[arg(long)]
        json: bool,
    },
    /// Check a stored run or a history again, and exit with its verdict's code.
    Check {
        /// A run's folder, or a history file.
        #[arg(value_name = "DIR")]
        path: PathBuf,
        /// Print JSON on standard output.
        #[arg(long)]
        json: bool,
        /// Which anomalies are allowed (`checker profiles` lists them) [default: the run's profile,
        /// or the one that fits the history's settings].
        #[arg(long, value_name = "NAME")]
        profile: Option<String>,
    },
    /// Render the report of a stored run again.
    Report {
        /// A run's folder (`results/latest`).
        #[arg(value_name = "DIR")]
        dir: PathBuf,
        /// Print JSON on standard output.
        #[arg(long)]
        json: bool,
    },
    /// Show every setting, and where its value comes from.
    ///
    /// Settings are the flags of `run`. They can also be set in the environment
    /// (HARNESS_MESSAGES=5), or in ./harness.toml or ~/.config/harness/config.toml (messages = 5),
    /// where the tables [bench], [matrix] and [power-loss] hold the flags of those commands. Flags
    /// override the environment, which overrides ./harness.toml, which overrides the user's file.
    /// --overlap=false turns a switch off.
    #[command(mut_args = help::arrange)]
    Config(Box<RunArgs>),
    /// Print a shell completion script.
    Completions {
        /// Which shell.
        shell: clap_complete::Shell,
    },
    /// Print the man page of the harness, or of one command.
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
    /// Run one client of the workload, controlled through standard input.
    #[command(hide = true)]
    Client,
    /// List the faults, workloads, anomalies, seeded bugs or oddities.
    #[command(arg = details_flag(), args = cluster_flags())]
    List {
        /// Which list.
        what: Listing,
        /// Print JSON on standard output.
        #[arg(long)]
        json: bool,
    },
}
