//! Flags of `harness confidence`.

use std::path::PathBuf;

use clap::Args;

/// Which runs.
#[derive(Clone, Debug, Args)]
pub struct ConfidenceArgs {
    /// Folders of runs, or the folders of single runs.
    #[arg(value_name = "DIR", default_value = "results")]
    pub dirs: Vec<PathBuf>,
    /// Count runs from different builds of the harness and the broker as one setup. The bound then
    /// applies to those builds together.
    #[arg(long)]
    pub across_builds: bool,
    /// Print JSON on standard output.
    #[arg(long)]
    pub json: bool,
}
