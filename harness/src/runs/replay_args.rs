//! Flags of `harness replay`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use harness_options::{Form, RuntimeName};
use harness_run::results::ci::FailOn;

/// Whom the faults of a replay hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ReplayTargets {
    /// The broker that has the role now.
    Role,
    /// The broker that had the role in the stored run.
    Recorded,
}

/// When the faults of a replay are due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ReplayTimes {
    /// As scheduled.
    Scheduled,
    /// When they were injected and healed in the stored run, which is later on a slow machine.
    Executed,
}

/// Which run, and what is to be different.
#[derive(Clone, Debug, Args)]
pub struct ReplayArgs {
    /// A run's folder (`results/latest`). The faults and settings in its schedule.toml may have
    /// been edited.
    #[arg(value_name = "DIR")]
    pub dir: PathBuf,
    /// Where the cluster runs [default: where it ran].
    #[arg(long, value_enum)]
    pub runtime: Option<RuntimeName>,
    /// Which brokers the faults target.
    #[arg(long, value_enum, default_value_t = ReplayTargets::Role)]
    pub targets: ReplayTargets,
    /// When the faults begin and end.
    #[arg(long, value_enum, default_value_t = ReplayTimes::Scheduled)]
    pub times: ReplayTimes,
    /// Another seed for everything except the faults [default: the run's seed].
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// The clients' settings [default: the file that the run had].
    #[arg(long, value_name = "FILE")]
    pub client_config_file: Option<PathBuf>,
    /// Print the schedule of faults, and say what would be done to the cluster, but run nothing.
    #[arg(long, value_enum, value_name = "FORM", num_args = 0..=1, require_equals = true,
        default_missing_value = "text")]
    pub dry_run: Option<Form>,
    /// Which results exit with their code, as for `run`. Other results exit with 0.
    #[arg(long, value_name = "LIST")]
    pub fail_on: Option<FailOn>,
    /// A TOML file of findings that are known, and do not fail the job.
    #[arg(long, value_name = "FILE")]
    pub accepted: Option<PathBuf>,
    /// Print JSON on standard output.
    #[arg(long)]
    pub json: bool,
    /// The folder for the new run's results.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub out: PathBuf,
}
