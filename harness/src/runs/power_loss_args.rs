//! Flags of `harness power-loss`.

use std::path::PathBuf;

use clap::Args;
use nemesis_core::FaultKind;

use harness_options::{Choice, DurabilityName, RunOptions, RuntimeName, flags};

/// How much is simulated for each row of the table.
#[derive(Clone, Debug, Args)]
pub struct PowerLossArgs {
    /// Number of runs for each row. A run has about four power losses.
    #[arg(long, default_value_t = 20, value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub seed: u64,
    /// The folder for results; the table goes to its `power-loss/`.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub out: PathBuf,
    /// Print JSON on standard output instead of the table.
    #[arg(long)]
    pub json: bool,
}

impl PowerLossArgs {
    /// The settings of the simulated runs of one row.
    pub(crate) fn options(&self, durability: DurabilityName, min_isr: i32) -> RunOptions {
        let mut run = RunOptions::default();
        run.set_nemesis(vec![FaultKind::Blackout], Choice::Named);
        run.derive(&flags::RUNTIME, RuntimeName::Sim);
        run.derive(&flags::DURABILITY, Some(durability));
        run.derive(&flags::MIN_INSYNC_REPLICAS, Some(min_isr));
        run.derive(&flags::OUT, self.out.clone());
        run.for_simulation()
    }
}
