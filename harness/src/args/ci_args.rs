//! Flags for CI jobs.

use clap::Args;

use harness_results::ci::{FailOn, ShardFlag};

/// Flags of `run` that are about the job and not about the run.
#[derive(Clone, Debug, Default, Args)]
pub struct CiArgs {
    /// What ends with its exit code and so turns a job red; other verdicts end with 0: verdicts
    /// (invalid,stalled) or their codes, anomalies (lost-write), any, or none.
    #[arg(long, value_name = "LIST")]
    pub fail_on: Option<FailOn>,
    /// Run the K-th of every N seeds of --seeds, counted from 1 (3/16); auto takes K and N from the
    /// build server, auto/16 takes K alone, as from an indexed job of Kubernetes. Needs --seed.
    #[arg(long, value_name = "K/N")]
    pub shard: Option<ShardFlag>,
}
