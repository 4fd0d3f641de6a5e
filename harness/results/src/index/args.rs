//! Flags of `harness index`.

use std::path::PathBuf;

use clap::Args;

use crate::ci::FailOn;

/// Flags of `harness index`.
#[derive(Clone, Debug, Args)]
pub struct IndexArgs {
    /// A folder with runs in it or in folders below it, such as one for each shard.
    #[arg(value_name = "DIR", default_value = "results")]
    pub dir: PathBuf,
    /// End with the code of the worst run of these, as `run --fail-on` does; seeds that are missing
    /// count as unknown [default: none].
    #[arg(long, value_name = "LIST")]
    pub fail_on: Option<FailOn>,
    /// A small file with the figures of nights whose runs are gone: they are shown, too, and those
    /// of DIR are added to it.
    #[arg(long, value_name = "FILE")]
    pub trends: Option<PathBuf>,
    /// One JSON object on standard output.
    #[arg(long)]
    pub json: bool,
}
