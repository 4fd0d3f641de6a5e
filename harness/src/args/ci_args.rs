//! Flags for CI jobs.

use clap::Args;

use harness_results::ci::{FailOn, ShardFlag};

/// Flags of `run` that are about the job and not about the run.
#[derive(Clone, Debug, Default, Args)]
pub struct CiArgs {
    /// Which results exit with their code and so fail a CI job: verdicts (invalid,stalled) or their
    /// codes, anomalies (lost-write), any, or none. Other results exit with 0.
    #[arg(long, value_name = "LIST")]
    pub fail_on: Option<FailOn>,
    /// Run the K-th of every N seeds of --seeds, counted from 1 (3/16). `auto` takes K and N from
    /// the build server, and `auto/16` takes only K, as from an indexed Kubernetes job. Needs
    /// --seed.
    #[arg(long, value_name = "K/N")]
    pub shard: Option<ShardFlag>,
}
