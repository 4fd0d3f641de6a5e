//! The flags of `hunt`, `shrink` and `cause`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Command};

use crate::args::RunArgs;
use crate::args::settings::Setting;

pub const COMMANDS: [&str; 3] = ["hunt", "shrink", "cause"];

/// The flags of `run` that say which cluster is tested, and how it is reached.
pub const CLUSTER_FLAGS: [&str; 14] = [
    "runtime",
    "target",
    "image",
    "broker-binary",
    "seeded-bug",
    "odd",
    "bootstrap",
    "driver",
    "compose",
    "client-config-file",
    "client-config",
    "secure",
    "prefix",
    "topic",
];
/// Those about the job rather than a run.
pub const JOB_FLAGS: [&str; 5] = ["seed", "shard", "fail-on", "out", "json"];
/// Those that fix what a hunt would otherwise draw.
const FIXING_FLAGS: [&str; 16] = [
    "nemesis",
    "brokers",
    "partitions",
    "replication-factor",
    "min-insync-replicas",
    "acks",
    "durability",
    "members",
    "transactions",
    "transaction-version",
    "transaction-kinds",
    "processors",
    "compaction",
    "broker-config",
    "topic-config",
    "recovery-limit",
];

/// Those of them that a cluster may need in order to work at all.
const CLUSTER_SETTINGS: [&str; 5] = [
    "brokers",
    "durability",
    "broker-config",
    "topic-config",
    "recovery-limit",
];

/// Search for failures: each run draws its own faults and settings.
///
/// Failures are grouped, and the first of each group is stored and shrunk. The hunt goes on until
/// its time is up. See docs/hunting.md.
#[derive(Clone, Debug, Default, Args)]
pub struct HuntArgs {
    /// How long to search and shrink: 90s, 10m or 2h. A run that has begun is finished.
    #[arg(long = "for", value_name = "TIME", default_value = "10m", value_parser = parse_time)]
    pub time: Duration,
    /// Stop after this many runs, if there is time left.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub runs: Option<u64>,
    /// A TOML file of findings that are known, and do not fail the hunt.
    #[arg(long, value_name = "FILE")]
    pub accepted: Option<PathBuf>,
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
}

pub fn commands() -> [Command; 3] {
    let run = RunArgs::augment_args(Command::new("run"));
    let borrowed = |names: &[&str], heading: &'static str| {
        let is_named = |arg: &&clap::Arg| arg.get_long().is_some_and(|it| names.contains(&it));
        let flags = run.get_arguments().filter(is_named);
        Vec::from_iter(flags.map(|arg| arg.clone().help_heading(heading)))
    };
    let hunt = HuntArgs::augment_args(Command::new("hunt"))
        .args(borrowed(&JOB_FLAGS, "The job"))
        .args(borrowed(&CLUSTER_FLAGS, "The cluster"))
        .args(borrowed(
            &FIXING_FLAGS,
            "Settings that are drawn unless given",
        ))
        .mut_arg("seed", |it| {
            it.help("The seed of the first run [default: a fresh one]")
        })
        .mut_arg("shard", |it| {
            it.help("Run the K-th of every N seeds (3/16, auto or auto/16); needs --seed")
        })
        .mut_arg("nemesis", |it| {
            it.help("The fault kinds to draw from [default: all that the cluster must survive]")
        })
        .mut_arg("json", |it| it.help("One JSON object on standard output"));
    let on_run = |name, about| {
        let command = OnRunArgs::augment_args(Command::new(name));
        command.about(about).long_about(None)
    };
    [
        hunt,
        on_run(
            "shrink",
            "Find a smaller schedule with the same anomaly, and measure how often it fails",
        ),
        on_run(
            "cause",
            "Find which faults and settings a failure needs, and when it became certain",
        ),
    ]
}

/// A hunt's flags of `run`. Of files and the environment only the cluster and the job count, since
/// their other settings are meant for single runs.
pub fn run_flags(own: BTreeMap<String, Setting>, of_run: BTreeMap<String, Setting>) -> Vec<String> {
    let is_general = |flag: &str| CLUSTER_FLAGS.contains(&flag) || ["out", "json"].contains(&flag);
    let is_own =
        |flag: &str| is_general(flag) || JOB_FLAGS.contains(&flag) || FIXING_FLAGS.contains(&flag);
    let mut all = of_run;
    all.retain(|flag, _| is_general(flag) || CLUSTER_SETTINGS.contains(&flag.as_str()));
    all.extend(own.into_iter().filter(|(flag, _)| is_own(flag)));
    all.iter().flat_map(|(flag, it)| it.words(flag)).collect()
}

/// The flag's name in `--name` or `--name=value`.
pub fn name_of(word: &str) -> &str {
    let flag = word.trim_start_matches("--");
    flag.split_once('=').map_or(flag, |(name, _)| name)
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
