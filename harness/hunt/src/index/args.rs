//! Flags of `harness index`.

use std::path::PathBuf;

use clap::Args;

use harness_run::results::ci::FailOn;

/// Flags of `harness index`.
#[derive(Clone, Debug, Args)]
pub struct IndexArgs {
    /// A folder of runs. Subfolders, such as one for each shard, are searched too.
    #[arg(value_name = "DIR", default_value = "results")]
    pub dir: PathBuf,
    /// Which results fail the job, as for `run`. Missing results always do [default: those that
    /// fail a run or a hunt].
    #[arg(long, value_name = "LIST")]
    pub fail_on: Option<FailOn>,
    /// A TOML file of findings that are known, and do not fail the job.
    #[arg(long, value_name = "FILE")]
    pub accepted: Option<PathBuf>,
    /// A small file that keeps the figures of earlier nights after their runs are deleted. They are
    /// shown too, and the figures of DIR are added to it.
    #[arg(long, value_name = "FILE")]
    pub trends: Option<PathBuf>,
    /// Print JSON on standard output.
    #[arg(long)]
    pub json: bool,
}
