//! The flags of `hunt`, `shrink` and `cause`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Arg, Args};
use harness_base::flag::{Definition, InHunts, Scope, Section, Settings};

use crate::dry_run::{self, DryRun};
use crate::options::flags;
use crate::runs::Sparing;
use crate::runs::replay::MovedFiles;

/// The flags that only `hunt` has.
#[derive(Clone, Debug, Default, Args)]
pub struct HuntArgs {
    /// How long to search and shrink: 90s, 10m or 2h. A run that has begun is finished.
    #[arg(id = "for", long = "for", value_name = "TIME", default_value = "10m",
        value_parser = parse_time)]
    pub time: Duration,
    /// Stop after this many runs, if there is time left.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub runs: Option<u64>,
    /// How many topics, each with its own drawn settings and clients, share the faults of a run on
    /// a real cluster [default: 3].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=16))]
    pub workloads_per_run: Option<u64>,

    /// A TOML file of findings that are known, and do not fail the hunt.
    #[arg(long, value_name = "FILE")]
    pub accepted: Option<PathBuf>,
    /// Do not run the cases of `harness conform`.
    #[arg(long)]
    pub no_conform: bool,
    /// Stop at the first failure that is not accepted.
    #[arg(long)]
    pub fail_fast: bool,
    /// Store failures as they were found; `harness shrink` can shrink them later.
    #[arg(long)]
    pub no_shrink: bool,
}

/// The flags of `shrink` and `cause`.
#[derive(Clone, Debug, Args)]
pub struct OnRunArgs {
    /// The folder of a run that failed (`results/latest`).
    #[arg(value_name = "RUN")]
    pub dir: PathBuf,
    /// The time that it may take: 90s, 10m or 2h [default: 30m; in simulation 1m for `shrink` and
    /// 3m for `cause`].
    #[arg(long = "for", value_name = "TIME", value_parser = parse_time)]
    pub time: Option<Duration>,
    /// The anomaly to keep [default: the run's most severe one].
    #[arg(long, value_name = "NAME")]
    pub anomaly: Option<String>,
    /// One JSON object on standard output.
    #[arg(long)]
    pub json: bool,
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
            anomaly: None,
            json: false,
            moved: MovedFiles::default(),
            dry_run: DryRun { form: None },
            sparing: Sparing::default(),
        }
    }
}

/// The flags of `run` that `hunt` has too.
#[derive(Debug)]
pub struct HuntFlags(pub Settings);

flags::clap_args!(
    HuntFlags,
    (flags::ALL.iter().copied()).filter(|flag| flag.in_hunts != InHunts::Nowhere),
    arrange,
    |it| Ok(Self(it))
);

fn arrange(flag: &Definition, arg: Arg) -> Arg {
    let arg = arg.help_heading(match flag.scope {
        Scope::Invocation => "The job",
        Scope::Cluster => "The cluster",
        Scope::Run if flag.section == Section::Application => "An application, after --",
        Scope::Run => "Settings that are drawn unless given",
    });
    let help = match flag.name {
        "seed" => "The seed of the first run [default: a fresh one]",
        "shard" => "Run the K-th of every N seeds (3/16, auto or auto/16); needs --seed",
        "nemesis" => "The fault kinds to draw from [default: all that the cluster must survive]",
        "json" => "One JSON object on standard output",
        "dry-run" => dry_run::HELP,
        "exec" => return arg.hide(true),
        _ => return arg,
    };
    arg.help(help)
}

fn parse_time(text: &str) -> Result<Duration, String> {
    let seconds = text
        .parse::<u32>()
        .map(|it| jiff::SignedDuration::from_secs(it.into()));
    let time = seconds
        .or_else(|_| text.parse::<jiff::SignedDuration>())
        .ok();
    let time = time.and_then(|it| Duration::try_from(it).ok());
    let month = Duration::from_secs(31 * 86_400);
    time.filter(|it| !it.is_zero() && *it <= month)
        .ok_or_else(|| "expected a time such as 90s, 10m or 1h30m, up to 744h".to_owned())
}

/// `90 s`, `12 min` or `2.5 h`.
pub fn shown_time(time: Duration) -> String {
    match time.as_secs_f64() {
        seconds @ ..10.0 => format!("{seconds:.1} s"),
        seconds @ ..120.0 => format!("{seconds:.0} s"),
        seconds @ ..7_200.0 => format!("{:.0} min", seconds / 60.0),
        seconds => format!("{:.1} h", seconds / 3_600.0),
    }
}
