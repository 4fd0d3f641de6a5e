//! The flags of `hunt`, `shrink` and `cause`, and some of `replay`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use checker_base::duration::Limits;
use clap::Args;
use harness_base::flag::Settings;
use harness_hunt::comparison::baseline::Choice;
use harness_options::flags;

use super::help;
use crate::dry_run::DryRun;
use crate::runs::Sparing;
use crate::runs::replay::MovedFiles;

const DAY_SECONDS: u64 = 86_400;
/// The values of `--for`.
pub(crate) const DURATIONS: Limits =
    Limits::seconds(0, 31 * DAY_SECONDS).plausible_up_to_seconds(DAY_SECONDS);

/// The flags that only `hunt` has.
#[derive(Clone, Debug, Default, Args)]
pub struct HuntArgs {
    /// How long to search and shrink, such as 90s, 10m or 2h.
    ///
    /// On a real cluster, a run is stopped if the hunt would otherwise take a tenth longer. The
    /// first drawn plan is always finished. A bare number counts seconds.
    #[arg(id = "for", long = "for", value_name = "DURATION", default_value = "10m",
        value_parser = parse_time)]
    pub time: Duration,
    /// Stop after this many drawn plans, if there is time left.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..),
        hide_short_help = true)]
    pub runs: Option<u64>,
    /// How many topics, each with its own drawn settings and clients, share the faults of a run on
    /// a real cluster. A run with faults at disk points has one topic [default: 3; 1 on clusters
    /// that fail over in about a second and can run side by side].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=16),
        hide_short_help = true)]
    pub workloads_per_run: Option<u64>,
    /// Fail only for a regression against last-green, image=NAME or target=FILE.
    ///
    /// `last-green` is the build of the last hunt with this --state that had no regression. Any
    /// other baseline has the flags of the tested cluster, except for those that you name here, one
    /// with each --baseline. An empty value leaves a flag out. The flags are target, image,
    /// broker-binary, seeded-bug, odd, label, broker-config, broker-config-file, topic-config,
    /// brokers, durability, replication-factor and min-insync-replicas.
    #[arg(long, value_name = "BUILD")]
    pub baseline: Vec<Choice>,
    /// Keep what the comparison has measured in this folder, and continue from it.
    #[arg(
        long,
        value_name = "DIR",
        requires = "baseline",
        hide_short_help = true
    )]
    pub state: Option<PathBuf>,

    /// Store the first run with each accepted finding in `accepted-runs`, to replay or shrink it.
    #[arg(long, hide_short_help = true)]
    pub keep_accepted: bool,
    /// Continue this ledger of the disk points that were seen and tried, or begin it [default: a
    /// new ledger in --out].
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    pub ledger: Option<PathBuf>,
    /// Do not run the cases of `harness conform`.
    #[arg(long, hide_short_help = true)]
    pub no_conform: bool,
    /// Stop at the first failure that fails the hunt.
    #[arg(long)]
    pub fail_fast: bool,
    /// Store failures as they were found; `harness shrink` can shrink them later.
    #[arg(long, hide_short_help = true)]
    pub no_shrink: bool,
}

/// The flags with which `replay` looks for the stored finding.
#[derive(Clone, Debug, Args)]
pub struct Repetition {
    /// Repeat the run until its finding shows again, for at most this long: 90s, 10m or 2h. A
    /// bare number counts seconds [default: run it once].
    #[arg(id = "for", long = "for", value_name = "DURATION", value_parser = parse_time)]
    pub time: Option<Duration>,
    /// The anomaly of the finding [default: the one that a hunt reported, or the most severe one].
    #[arg(long, value_name = "NAME")]
    pub anomaly: Option<String>,
    /// Run only the stored schedule and workload, on a new cluster. Otherwise a failure on a real
    /// cluster gets its other workloads, a warm cluster, and the faults as they were executed.
    #[arg(long)]
    pub plain: bool,
    /// Exit as `git bisect run` expects: with 1 if this finding shows, with 0 after as many runs
    /// without it as its rate requires, and with 125 if the build cannot be judged.
    #[arg(long, conflicts_with_all = ["for", "keep", "dry_run", "fail_on", "accepted"])]
    pub bisect: bool,
    #[command(flatten)]
    pub jobs: Jobs,
}

/// `--jobs`, for the commands that repeat a stored run.
#[derive(Clone, Debug, Default)]
pub struct Jobs(pub Option<usize>);

flags::clap_args!(
    Jobs,
    flags::named(flags::JOBS.name).into_iter(),
    |_, arg| arg,
    |settings| Ok(Self(settings.get(&flags::JOBS)))
);

/// The flags of `shrink` and `cause`.
#[derive(Clone, Debug, Default, Args)]
pub struct OnRunArgs {
    /// The folder of a run that failed (`results/latest`).
    #[arg(value_name = "RUN")]
    pub dir: PathBuf,
    /// The time limit: 90s, 10m or 2h. A bare number counts seconds [default: 30m; in simulation 1m
    /// for `shrink` and 3m for `cause`].
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_time)]
    pub time: Option<Duration>,
    /// The anomaly to keep [default: the one that a hunt reported, or the most severe one].
    #[arg(long, value_name = "NAME")]
    pub anomaly: Option<String>,
    /// One JSON object on standard output.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub jobs: Jobs,
    #[command(flatten)]
    pub moved: MovedFiles,
    #[command(flatten)]
    pub dry_run: DryRun,
    #[command(flatten)]
    pub sparing: Sparing,
}

impl OnRunArgs {
    /// The flags of a command that has only a run and `--for`.
    pub fn of(dir: &Path, time: Duration) -> Self {
        Self {
            dir: dir.to_owned(),
            time: Some(time),
            ..Self::default()
        }
    }
}

/// The flags of `run`. A hunt refuses some of them, and says why.
#[derive(Debug)]
pub struct HuntFlags(pub Settings);

// A hunt has its own `--fail-fast`.
flags::clap_args!(
    HuntFlags,
    (flags::ALL.iter().copied()).filter(|flag| flag.name != flags::FAIL_FAST.name),
    help::arrange,
    |settings| Ok(Self(settings))
);

fn parse_time(text: &str) -> Result<Duration, String> {
    let time = DURATIONS.parse(text)?;
    match time.is_zero() {
        true => Err("give a duration above zero, such as 90s, 10m or 1h30m".to_owned()),
        false => Ok(time),
    }
}
