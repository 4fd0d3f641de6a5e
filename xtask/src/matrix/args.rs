//! Flags of `cargo xtask matrix`.

use std::path::PathBuf;

use broker_base::seeded_bug::SeededBug;
use clap::Args;

use super::gross::{self, CASES, Case};
use harness_kafka::wire::odd::Oddity;
use harness_options::{BUGS, ODDITIES, OddList, RuntimeName};

/// Which bugs, where, how often.
#[derive(Clone, Debug, Args)]
pub struct MatrixArgs {
    /// Where the clusters run: sim, docker, namespaces or local.
    #[arg(long, value_enum, default_value_t = RuntimeName::Sim)]
    pub runtime: RuntimeName,
    /// Only these bugs [default: all that are implemented].
    #[arg(long, value_delimiter = ',', value_name = "NAME,..", value_parser = BUGS,
        hide_possible_values = true)]
    pub bugs: Vec<SeededBug>,
    /// Only these oddities (`cargo xtask scenarios`, or all), and no bugs except those of --bugs
    /// [default: all, in addition to the bugs].
    #[arg(long, value_name = "LIST", value_parser = ODDITIES, hide_possible_values = true)]
    pub odd: Option<OddList>,
    /// Only these gross failures (docs/seeded-bugs.md lists them), or all. Each runs once, in
    /// processes on the loopback interface [default: all, in addition to the bugs].
    #[arg(long, value_delimiter = ',', value_name = "NAME,..", value_parser = gross::parse_name)]
    pub gross: Vec<String>,
    /// Number of runs for each bug, each control and each oddity.
    #[arg(long, default_value_t = 20, value_name = "N",
        value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..=1_000_000))]
    pub seeds: usize,
    /// The first seed.
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub seed: u64,
    /// Number of simulations at a time [default: one per core; other runtimes always use one].
    #[arg(long, value_name = "N",
        value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..=256))]
    pub jobs: Option<usize>,
    /// Blind hunts of 30 s for each bug, in simulation; the first failure is shrunk.
    #[arg(long, default_value_t = 0, value_name = "N",
        value_parser = clap::value_parser!(u64).range(0..=1_000))]
    pub hunts: u64,
    /// Do not shrink what the blind hunts find.
    #[arg(long, requires = "hunts")]
    pub no_shrink: bool,
    /// Skip the control runs, which have no bug.
    #[arg(long)]
    pub no_controls: bool,
    /// The folder for results, which go to its `matrix/`.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub out: PathBuf,
    /// Print JSON on standard output.
    #[arg(long)]
    pub json: bool,
}

impl MatrixArgs {
    /// Number of concurrent runs. Real clusters run one at a time, or they would interfere.
    pub fn jobs(&self) -> usize {
        match self.runtime {
            RuntimeName::Sim => self.jobs.unwrap_or_else(harness_base::pool::cores),
            _ => 1,
        }
    }

    pub fn odd(&self) -> &[Oddity] {
        match &self.odd {
            Some(list) => &list.0,
            None if self.is_whole() => &Oddity::ALL,
            None => &[],
        }
    }

    pub fn wants(&self, bug: SeededBug) -> bool {
        match self.bugs.as_slice() {
            [] => self.is_whole(),
            some => some.contains(&bug),
        }
    }

    /// Whether the full matrix runs, with no filter.
    pub fn is_whole(&self) -> bool {
        self.bugs.is_empty() && self.odd.is_none() && self.gross.is_empty()
    }

    pub(super) fn gross(&self) -> Vec<&'static Case> {
        let named = |name: &str| self.gross.iter().any(|given| given == name);
        let wanted = |case: &&Case| self.is_whole() || named("all") || named(case.name);
        CASES.iter().filter(wanted).collect()
    }

    /// Returns a command that repeats this measurement.
    pub fn command(&self) -> String {
        let mut command = format!(
            "cargo run --release -p xtask -- matrix --runtime {} --seeds {} --seed {}",
            self.runtime.name(),
            self.seeds,
            self.seed
        );
        if !self.bugs.is_empty() {
            let names: Vec<_> = self.bugs.iter().map(|bug| bug.name()).collect();
            command.push_str(&format!(" --bugs {}", names.join(",")));
        }
        if let Some(OddList(odd)) = &self.odd {
            let names: Vec<_> = odd.iter().map(|odd| odd.name()).collect();
            command.push_str(&format!(" --odd {}", names.join(",")));
        }
        if !self.gross.is_empty() {
            command.push_str(&format!(" --gross {}", self.gross.join(",")));
        }
        command
    }
}
