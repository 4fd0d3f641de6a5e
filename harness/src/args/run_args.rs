//! The flags of `run`, and the files that they refer to.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use broker::chaos::seeded_bug::SeededBug;
use clap::{Args, ValueEnum};
use harness_kafka::secure::concealed;
use harness_workload::clients::Acks;
use nemesis::{Fault, FaultKind};

use super::client_args::read_broker_config;
use super::odd_list::ODDITIES;
use super::target_args::parse_setting;
use super::values::{BUGS, NEMESES, parse_rate, parse_seconds, parse_share, parse_size};
use super::{
    Choice, CiArgs, ClientArgs, DurabilityName, NemesisList, OddList, RuntimeName, Setting,
    SimArgs, SubVia, TargetArgs, Workload, settings,
};
use crate::schedule_file::ScheduleFile;

/// Default number of messages per batch.
pub(super) const BATCH: u32 = 5000;
/// Default number of small-batch producers.
pub(super) const TRICKLES: u32 = 6;

/// Flags of `run`.
#[derive(Clone, Debug, Args)]
#[command(args = super::flags::arguments())]
pub struct RunArgs {
    /// The faults to inject: one or more names from `harness list nemeses` (partition,kill); all
    /// (the runtime's faults in turn, which needs a long --time); random (a random subset in each
    /// period); or none [default: partition; none for large-batch and for an external cluster].
    #[arg(long, value_name = "LIST", value_parser = NEMESES, hide_possible_values = true)]
    pub nemesis: Option<NemesisList>,
    /// What the producers and consumers do.
    #[arg(long, value_enum, default_value_t = Workload::Batch)]
    pub workload: Workload,
    /// Where the cluster runs.
    #[arg(long, value_enum, default_value_t = RuntimeName::Auto)]
    pub runtime: RuntimeName,
    /// The seed of all random choices. It is printed and stored [default: a new one].
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Number of runs, with consecutive seeds starting at --seed.
    #[arg(long, default_value_t = 1, value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub seeds: u64,
    /// Continue with the remaining seeds after one has failed.
    #[arg(long)]
    pub keep_going: bool,
    /// Minimum number of acknowledged messages [default: 100000; large-batch: 5000].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub messages: Option<u64>,
    /// Messages per batch. A batch is one operation in the history.
    #[arg(long, default_value_t = BATCH, value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub batch: u32,
    /// Partitions of the topic [default: 6; large-batch: 3].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..=1000))]
    pub partitions: Option<i32>,
    /// Length of the main phase, in which faults are injected. It is extended until --messages are
    /// acknowledged.
    #[arg(long, default_value = "36", value_name = "SECONDS", value_parser = parse_seconds)]
    pub time: Duration,
    /// Messages per second, over all large batches; 0 is as fast as possible [default: 1.25 times
    /// the rate that reaches --messages in --time].
    #[arg(long, value_name = "N", value_parser = parse_rate)]
    pub rate: Option<f64>,
    /// The producers' acks: 0, 1 or all.
    #[arg(long, default_value = "all", value_parser = str::parse::<Acks>)]
    pub acks: Acks,
    /// The range of payload sizes in bytes; most payloads are small. The suffixes K and M are
    /// accepted.
    #[arg(long, default_value = "100..10240", value_name = "MIN..MAX", value_parser = parse_size)]
    pub size: RangeInclusive<usize>,
    /// Number of producers. Each has its own thread and librdkafka client.
    #[arg(long, default_value_t = 4, value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=256))]
    pub producers: u32,
    /// Extra producers that each send 20 messages to one partition ten times per second, so that
    /// writes are in flight between large batches too.
    #[arg(long, default_value_t = TRICKLES, value_name = "N",
        value_parser = clap::value_parser!(u32).range(0..=256))]
    pub trickles: u32,
    /// Number of consumers, which share the partitions.
    #[arg(long, default_value_t = 2, value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=256))]
    pub consumers: u32,
    /// Send each batch as a transaction, and abort one in ten on purpose.
    #[arg(long)]
    pub transactions: bool,
    /// How consumers get their partitions.
    #[arg(long, value_enum, default_value_t = SubVia::Assign)]
    pub sub_via: SubVia,
    /// Extra consumers that form a consumer group and commit their offsets, in addition to those of
    /// --sub-via assign [default: 2 on the reference broker; 0 on others, for large-batch and with
    /// --schedule].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=256))]
    pub members: Option<u32>,
    /// `--change-topics`.
    #[arg(from_global, id = "change-topics")]
    pub change_topics: bool,
    /// `--slow-consumers`.
    #[arg(from_global, id = "slow-consumers")]
    pub slow_consumers: u32,
    /// The fraction of the messages in large batches that goes to one partition, which the seed
    /// chooses.
    #[arg(long, default_value_t = 0.0, value_name = "SHARE", value_parser = parse_share)]
    pub hot: f64,
    /// Number of brokers.
    #[arg(long, default_value_t = 3, value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=9))]
    pub brokers: u32,
    /// The topic's replication factor [default: 3, or the number of brokers if that is lower].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..=9))]
    pub replication_factor: Option<i16>,
    /// The topic's min.insync.replicas [default: 2, or the replication factor if that is lower].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..=9))]
    pub min_insync_replicas: Option<i32>,
    /// The broker under test.
    #[command(flatten)]
    pub target: TargetArgs,
    /// A setting for every topic of the run, such as `retention.ms=600000`. May be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_setting)]
    pub topic_config: Vec<Setting>,
    /// When a replica counts a write as stored [default: fsync; replicated for --target kafka,
    /// where fsync sets `log.flush.interval.messages=1`].
    #[arg(long, value_enum)]
    pub durability: Option<DurabilityName>,
    /// Turn off producer idempotence. It is always off unless acks=all.
    #[arg(long)]
    pub no_idempotence: bool,
    /// Switch on a bug in the reference broker, to see it caught (`harness list seeded-bugs`).
    #[arg(long, value_name = "NAME", value_parser = BUGS, hide_possible_values = true)]
    pub seeded_bug: Option<SeededBug>,
    /// The reference broker's executable, from any build [default: `broker` next to this program if
    /// it is from the same build, otherwise this program itself].
    #[arg(long, value_name = "PATH")]
    pub broker_binary: Option<PathBuf>,
    /// Make the brokers respond in unusual but harmless ways, to test for false alarms: names from
    /// `harness list oddities`, or all.
    #[arg(long, value_name = "LIST", value_parser = ODDITIES, hide_possible_values = true)]
    pub odd: Option<OddList>,
    /// Network partitions also cut off clients, not only other brokers.
    #[arg(long)]
    pub cut_clients: bool,
    /// Inject the other faults of --nemesis during its long-lasting ones (such as partition,
    /// delay-watermark, one-way and slow-disk).
    #[arg(long)]
    pub overlap: bool,
    /// Repetitions of the large-batch workload, each on a new topic.
    #[arg(long, default_value_t = 1, value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub repeat: u32,
    /// Seconds after which a producer gives up on an unacknowledged message.
    #[arg(long, default_value = "30", value_name = "SECONDS", value_parser = parse_seconds)]
    pub delivery_timeout: Duration,
    /// Seconds that the cluster has to recover after the last fault.
    #[arg(long, default_value = "30", value_name = "SECONDS", value_parser = parse_seconds)]
    pub recovery_limit: Duration,
    /// Stop at the first alarm during the run: heal the faults, check the history, report, and exit
    /// with 1.
    #[arg(long)]
    pub fail_fast: bool,
    /// Take the faults from this file instead of --nemesis: the output of --dry-run=toml, or a
    /// run's schedule.toml. Its settings apply unless a flag overrides them.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["nemesis", "overlap"])]
    pub schedule: Option<PathBuf>,
    /// Print the schedule of faults, and what would be done to an external cluster, but run
    /// nothing. The TOML form can be edited and passed to --schedule.
    #[arg(long, value_enum, value_name = "FORM", num_args = 0..=1, require_equals = true,
        default_missing_value = "text")]
    pub dry_run: Option<Form>,
    /// Show the run full-screen: each partition's high watermark, unseen messages, faults and
    /// alarms. Needs a terminal on standard error.
    #[arg(long)]
    pub tui: bool,
    /// Print one JSON object on standard output, or one for each of several runs.
    #[arg(long)]
    pub json: bool,
    /// The folder for results. Each run gets a subfolder, and `latest` points to the newest.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub out: PathBuf,
    /// Leave the cluster running at the end (`harness heal` removes it). On an external cluster,
    /// keep the run's topics.
    #[arg(long)]
    pub keep: bool,
    /// Test the external cluster at these addresses (HOST:PORT,...). Implies --runtime external.
    #[arg(long, value_name = "ADDRESSES")]
    pub bootstrap: Option<String>,
    /// Test an external cluster whose brokers are started, stopped, killed and paused by the
    /// commands in this `driver.toml` (docs/drivers.md). Implies --runtime external.
    #[arg(long, value_name = "FILE", conflicts_with = "bootstrap")]
    pub driver: Option<PathBuf>,
    /// Test the running containers of this Compose file, which are killed, stopped, paused and
    /// started. Implies --runtime external.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["bootstrap", "driver"])]
    pub compose: Option<PathBuf>,
    /// How the clients get in.
    #[command(flatten)]
    pub clients: ClientArgs,
    /// What is about the job on a build server.
    #[command(flatten)]
    pub ci: CiArgs,
    /// What only simulations have.
    #[command(flatten)]
    pub sim: SimArgs,
    /// The program of --broker-binary was asked, and has no groups.
    #[arg(skip)]
    pub groupless: bool,
    /// What the driver can do, once it was read.
    #[arg(skip)]
    pub driven: Option<Vec<FaultKind>>,
    /// The faults of --schedule, once they are read.
    #[arg(skip)]
    pub faults: Option<Vec<Fault>>,
    /// The flags as they were given, each with its values: what repeats the run.
    #[arg(skip)]
    pub given: Vec<settings::Given>,
}

/// How a schedule is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Form {
    /// A table.
    Text,
    /// For editing, and for --schedule.
    Toml,
    /// As in schedule.json.
    Json,
}

#[derive(clap::Parser)]
struct Standalone {
    #[command(flatten)]
    args: RunArgs,
}

impl RunArgs {
    /// Parses `flags` alone, without files or environment. The error is clap's message.
    pub fn parsed(flags: impl IntoIterator<Item = String>) -> Result<Self, String> {
        use clap::{CommandFactory as _, FromArgMatches as _};
        let line = std::iter::once("run".to_owned()).chain(flags);
        let clap = Standalone::command();
        let said = |error: clap::Error| error.to_string();
        let matches = clap.clone().try_get_matches_from(line).map_err(said)?;
        let mut args = Standalone::from_arg_matches(&matches).map_err(said)?.args;
        args.given = settings::given(&clap, settings::RUN, &matches);
        Ok(args)
    }

    #[must_use]
    pub fn is_switch(flag: &str) -> bool {
        use clap::CommandFactory as _;
        settings::is_switch_of(&Standalone::command(), settings::RUN, flag)
    }

    /// Whether the flag was given, even if with its default value.
    pub(crate) fn is_given(&self, flag: &str) -> bool {
        self.given.iter().any(|(given, _)| given == flag)
    }

    /// Reads and validates the `--schedule` file, which then determines the fault kinds.
    pub fn read_schedule(&mut self) -> anyhow::Result<()> {
        let Some(path) = &self.schedule else {
            return Ok(());
        };
        let file = ScheduleFile::read(path)?;
        self.check_schedule(&file)?;
        self.set_faults(file.faults());
        self.set_chains(file.chains());
        Ok(())
    }

    /// Reads the client settings, and the secrets that are omitted from a stored run.
    pub fn read_secrets(&mut self) -> Result<(), String> {
        if self.runtime() == RuntimeName::Sim && self.clients.is_given() {
            return Err(
                "--runtime sim has neither TLS nor librdkafka; omit --secure, --client-config and \
                 --client-config-file"
                    .to_owned(),
            );
        }
        if self.keep && self.clients.secure {
            return Err(
                "--keep and --secure exclude each other: the certificate authority and the \
                 password are deleted when the harness exits"
                    .to_owned(),
            );
        }
        let of_reference = self.is_our_broker();
        read_broker_config(&mut self.target.broker_config, of_reference)?;
        concealed::recover(&mut self.topic_config)?;
        self.clients.read(self.runtime() == RuntimeName::External)?;
        if self.clients.access.tuning.is_empty() {
            return Ok(());
        }
        let settings = self.resolve(0).client_settings("", &self.clients.access);
        settings.try_out(self.transactions).map_err(|why| {
            let place = self.clients.client_config_file.as_ref();
            let place = place.map_or("--client-config".to_owned(), |it| it.display().to_string());
            format!("{place}: {why}")
        })
    }

    /// Uses these faults instead of drawing them from the seed.
    pub fn set_faults(&mut self, faults: Vec<Fault>) {
        let mut kinds: Vec<FaultKind> = faults.iter().map(|fault| fault.action.kind()).collect();
        kinds.sort_unstable();
        kinds.dedup();
        self.nemesis = Some(NemesisList(kinds, Choice::Named));
        self.faults = Some(faults);
    }
}
