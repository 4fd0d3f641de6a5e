//! The subcommands and their flags.

use std::path::PathBuf;

use checker::command_line::{Explain, Report};
use clap::{Arg, Parser, Subcommand};

use super::check::CheckArgs;
use super::conform::{self, ConformArgs};
use super::diff::DiffArgs;
use super::exec::ExecArgs;
use super::fault::FaultArgs;
use super::help;
use super::list::Listing;
use crate::bench::BenchArgs;
use crate::bundle::BundleArgs;
use crate::dry_run::DryRun;
use crate::hunt::{self, HuntArgs, HuntFlags, OnRunArgs, Repetition};
use crate::pods::{CollectArgs, ImageArgs, InsideCommand, PodArgs};
use crate::runs::replay::MovedFiles;
use crate::runs::{ReplayArgs, Sparing};
use harness_base::exit;
use harness_hunt::index::IndexArgs;
use harness_options::RunOptions;
use harness_options::availability::ClusterFlags;
use harness_options::settings::Listed;
use harness_run::results::confidence::ConfidenceArgs;

/// Tests a Kafka-compatible cluster under faults, and checks everything that its clients saw.
#[derive(Debug, Parser)]
#[command(
    name = "harness",
    version,
    args_conflicts_with_subcommands = true,
    mut_args = help::arrange,
    help_template = help::TEMPLATE,
    before_help = help::examples(),
    after_help = help::FOOTER,
    after_long_help = exit::table()
)]
pub struct Cli {
    /// What to do (default: run).
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    /// Flags of `run`.
    #[command(flatten)]
    pub run: RunOptions,
}

/// What the harness can do.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Start a cluster, inject faults, check the history and report (the default).
    #[command(mut_args = help::arrange, after_help = help::FOOTER, after_long_help = exit::table())]
    Run(Box<RunOptions>),
    /// Check within a minute, without faults, that a broker follows Kafka's protocol.
    ///
    /// See docs/conformance.md.
    #[command(help_template = help::TEMPLATE, before_help = conform::EXAMPLES,
        after_help = conform::FOOTER, after_long_help = conform::EXIT_CODES)]
    Conform(Box<ConformArgs>),
    /// Search for failures: each run draws its own faults and settings.
    ///
    /// Failures are grouped, and the first of each group is stored and shrunk. The hunt goes on
    /// until its time is up. See docs/hunting.md.
    #[command(help_template = help::TEMPLATE, before_help = hunt::help::EXAMPLES,
        after_help = hunt::help::FOOTER, after_long_help = hunt::help::EXIT_CODES)]
    Hunt {
        #[command(flatten)]
        args: HuntArgs,
        #[command(flatten)]
        flags: HuntFlags,
        #[command(flatten)]
        pods: Box<PodArgs>,
        /// An application to search for faults that break it, as in `harness exec`.
        #[arg(last = true, conflicts_with = harness_options::flags::EXEC.name)]
        command: Vec<String>,
    },
    /// Follow a Kubernetes Job whose launcher has died, and collect its results.
    ///
    /// It waits until the Job's pods have finished, and then removes the Job. It prints the same
    /// result, and has the same exit code, as the command that started it. See
    /// docs/ci.md#hunt-in-many-pods.
    Collect(CollectArgs),
    /// What the harness does inside the pods of its Jobs.
    #[command(hide = true, subcommand)]
    Pod(InsideCommand),
    /// Run your own application against a cluster under faults.
    #[command(mut_args = super::exec::arrange)]
    Exec(Box<ExecArgs>),
    /// Inject or heal a fault now, from a test that `harness exec` runs.
    Fault(FaultArgs),
    /// Tell the incidents of a run, and explain a finding step by step.
    #[command(mut_args = latest_by_default)]
    Explain(Explain),
    /// Turn a finding into a test that fails as quickly as possible.
    Shrink(OnRunArgs),
    /// Run regression tests, each as often as its failure rate requires.
    ///
    /// See docs/regression-tests.md.
    #[command(after_long_help = hunt::regression::EXIT_CODES)]
    Test(Box<hunt::regression::TestArgs>),
    /// Find which faults and settings a failure needs, and when it became certain.
    Cause(OnRunArgs),
    /// Pack a failed run into one small archive for a bug report.
    Bundle(BundleArgs),
    /// Repeat a stored run with the same settings, seed and faults.
    ///
    /// If the run had failed, it says whether the same finding showed again. See
    /// docs/failures.md#replay-a-finding.
    #[command(after_help = exit::table(), after_long_help = exit::table())]
    Replay {
        #[command(flatten)]
        args: Box<ReplayArgs>,
        #[command(flatten)]
        repetition: Repetition,
        #[command(flatten)]
        moved: MovedFiles,
        #[command(flatten)]
        sparing: Sparing,
    },
    /// Measure throughput, latency and failover time.
    Bench(Box<BenchArgs>),
    /// Count the clean runs of each setup, and bound its failure probability.
    ///
    /// Runs have the same setup if they differ only in their seed. A bound needs ten clean runs.
    Confidence(ConfidenceArgs),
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
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Show what this machine supports, and how to get the rest.
    ///
    /// With a cluster's flags, it also shows which faults that cluster supports.
    Doctor {
        /// Print JSON on standard output.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        dry_run: DryRun,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
    /// Build the container image of this harness, which --kubernetes needs.
    ///
    /// It holds this program, its libraries and kubectl, and has no base image. Push it to a
    /// registry from which your nodes can pull, and name it with --harness-image.
    Image(ImageArgs),
    /// Check a stored run or a history again, and exit with its verdict's code.
    Check(CheckArgs),
    /// Render the report of a stored run again.
    Report(Report),
    /// Show every setting, and where its value comes from.
    ///
    /// Settings are the flags of `run`. They can also be set in the environment
    /// (HARNESS_MESSAGES=5), or in ./harness.toml or ~/.config/harness/config.toml (messages = 5),
    /// where the table [bench] holds the flags of that command. Flags
    /// override the environment, which overrides ./harness.toml, which overrides the user's file.
    /// --overlap=false turns a switch off.
    #[command(mut_args = help::arrange)]
    Config {
        #[command(flatten)]
        run: Box<RunOptions>,
        #[arg(skip)]
        listed: Listed,
    },
    /// Print a shell completion script.
    Completions {
        /// Which shell.
        shell: clap_complete::Shell,
    },
    /// Run one client of the workload, controlled through standard input.
    #[command(hide = true)]
    Client,
    /// Own one cluster of a hunt. Only the harness itself runs this.
    #[command(hide = true)]
    Job,
    /// List the faults, workloads, anomalies, seeded bugs or oddities.
    List {
        /// Which list.
        what: Listing,
        /// Print JSON on standard output.
        #[arg(long)]
        json: bool,
        /// With `nemeses`: how each runtime injects each fault, and how faithfully.
        #[arg(long)]
        details: bool,
        #[command(flatten)]
        cluster: ClusterFlags,
    },
}

/// Unlike `mut_arg`, `mut_args` keeps the order of positional arguments.
fn latest_by_default(arg: Arg) -> Arg {
    if arg.get_id() != "path" {
        return arg;
    }
    (arg.required(false).value_name("RUN")).default_value("results/latest")
}
