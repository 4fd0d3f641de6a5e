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
    /// Faults: partition, kill, pause, delay-watermark and many more (`harness list nemeses`), a
    /// list of them (partition,kill); all (each that the runtime offers, in turn; give it --time);
    /// random (in each period some of them together, or none); or none [default: partition; none
    /// for large-batch and for somebody else's cluster].
    #[arg(long, value_name = "LIST", value_parser = NEMESES, hide_possible_values = true)]
    pub nemesis: Option<NemesisList>,
    /// What is sent and read.
    #[arg(long, value_enum, default_value_t = Workload::Batch)]
    pub workload: Workload,
    /// Where the cluster runs.
    #[arg(long, value_enum, default_value_t = RuntimeName::Auto)]
    pub runtime: RuntimeName,
    /// Everything random is drawn from it; printed and stored [default: a fresh one].
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// How many runs there are, one after the other, with seeds counted up from --seed.
    #[arg(long, default_value_t = 1, value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub seeds: u64,
    /// Go on with the remaining seeds also after one that failed.
    #[arg(long)]
    pub keep_going: bool,
    /// Messages to be acknowledged at least [default: 100000; large-batch: 5000].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub messages: Option<u64>,
    /// Messages of one batch, which is one operation of the history.
    #[arg(long, default_value_t = BATCH, value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub batch: u32,
    /// Partitions of the topic [default: 6; large-batch: 3].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..=1000))]
    pub partitions: Option<i32>,
    /// Seconds of the main phase, in which the faults are; it goes on until enough messages are
    /// acknowledged.
    #[arg(long, default_value = "36", value_name = "SECONDS", value_parser = parse_seconds)]
    pub time: Duration,
    /// Messages a second of all large batches together; 0: as fast as possible
    /// [default: 1.25 times what --messages in --time needs].
    #[arg(long, value_name = "N", value_parser = parse_rate)]
    pub rate: Option<f64>,
    /// What producers wait for: 0, 1 or all.
    #[arg(long, default_value = "all", value_parser = str::parse::<Acks>)]
    pub acks: Acks,
    /// Payload sizes in bytes, many small ones, some large; K and M are understood.
    #[arg(long, default_value = "100..10240", value_name = "MIN..MAX", value_parser = parse_size)]
    pub size: RangeInclusive<usize>,
    /// Producers, each a thread and a librdkafka client.
    #[arg(long, default_value_t = 4, value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=256))]
    pub producers: u32,
    /// Further producers that send 20 messages to one partition each, ten times a second: between
    /// two large batches there is no moment without a write at risk.
    #[arg(long, default_value_t = TRICKLES, value_name = "N",
        value_parser = clap::value_parser!(u32).range(0..=256))]
    pub trickles: u32,
    /// Consumers, each with its share of the partitions.
    #[arg(long, default_value_t = 2, value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=256))]
    pub consumers: u32,
    /// Batches are transactions, of which one in ten is aborted on purpose (needs a broker with
    /// transactions: --target kafka, --bootstrap, --driver or --compose).
    #[arg(long)]
    pub transactions: bool,
    /// How consumers come to their partitions: each has its share (assign), or a group decides
    /// (subscribe).
    #[arg(long, value_enum, default_value_t = SubVia::Assign)]
    pub sub_via: SubVia,
    /// Further consumers, members of one group that commit what they have read, beside those of
    /// --sub-via assign [default: 2 on our broker; 0 on others, for large-batch and --schedule].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=256))]
    pub members: Option<u32>,
    /// `--change-topics`.
    #[arg(from_global, id = "change-topics")]
    pub change_topics: bool,
    /// `--slow-consumers`.
    #[arg(from_global, id = "slow-consumers")]
    pub slow_consumers: u32,
    /// Share of the messages of large batches that goes to one partition, drawn from the seed.
    #[arg(long, default_value_t = 0.0, value_name = "SHARE", value_parser = parse_share)]
    pub hot: f64,
    /// Brokers of the cluster.
    #[arg(long, default_value_t = 3, value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=9))]
    pub brokers: u32,
    /// Replicas of each partition [default: 3, or the number of brokers].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..=9))]
    pub replication_factor: Option<i16>,
    /// Fewest in-sync replicas for a write with acks=all [default: 2, or the replicas that there
    /// are].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..=9))]
    pub min_insync_replicas: Option<i32>,
    /// The broker under test.
    #[command(flatten)]
    pub target: TargetArgs,
    /// A setting of every topic of the run, may be repeated (`retention.ms=600000`).
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_setting)]
    pub topic_config: Vec<Setting>,
    /// When the broker counts a write as held [default: fsync; replicated for --target kafka,
    /// where fsync sets `log.flush.interval.messages=1`].
    #[arg(long, value_enum)]
    pub durability: Option<DurabilityName>,
    /// Producers retry without idempotence (always so unless acks=all).
    #[arg(long)]
    pub no_idempotence: bool,
    /// A rule of the broker that is switched off, to see the alarm ring (`harness list
    /// seeded-bugs`).
    #[arg(long, value_name = "NAME", value_parser = BUGS, hide_possible_values = true)]
    pub seeded_bug: Option<SeededBug>,
    /// The program of the broker under test, of whatever build [default: `broker` beside this
    /// program, if it is of the same build, else this program itself].
    #[arg(long, value_name = "PATH")]
    pub broker_binary: Option<PathBuf>,
    /// The brokers answer as others may, and keep their promises all the same, so that whoever
    /// accuses them is wrong: a list of names (`harness list oddities`), or all.
    #[arg(long, value_name = "LIST", value_parser = ODDITIES, hide_possible_values = true)]
    pub odd: Option<OddList>,
    /// Partitions cut the clients off, too, not only brokers from each other.
    #[arg(long)]
    pub cut_clients: bool,
    /// Processes fail while the network does: faults of --nemesis that hold (partition,
    /// delay-watermark, one-way, slow-disk) have the others inside them.
    #[arg(long)]
    pub overlap: bool,
    /// Passes of the large-batch workload, each on a fresh topic.
    #[arg(long, default_value_t = 1, value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub repeat: u32,
    /// Seconds until a message that is not acknowledged is given up.
    #[arg(long, default_value = "30", value_name = "SECONDS", value_parser = parse_seconds)]
    pub delivery_timeout: Duration,
    /// Seconds that the cluster has to recover after the last fault.
    #[arg(long, default_value = "30", value_name = "SECONDS", value_parser = parse_seconds)]
    pub recovery_limit: Duration,
    /// Stop at the first violation that is seen while the run goes on: heal, check, report, exit 1.
    #[arg(long)]
    pub fail_fast: bool,
    /// Faults as that file tells them, instead of --nemesis: what --dry-run=toml prints, or a
    /// run's schedule.toml; its settings hold where no flag says otherwise.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["nemesis", "overlap"])]
    pub schedule: Option<PathBuf>,
    /// Print the schedule of faults, and what would be done to somebody else's cluster, and do
    /// nothing; as TOML the schedule can be edited and given to --schedule.
    #[arg(long, value_enum, value_name = "FORM", num_args = 0..=1, require_equals = true,
        default_missing_value = "text")]
    pub dry_run: Option<Form>,
    /// Show the run on the whole terminal while it goes on: watermarks by partition, unseen
    /// messages, faults, alarms. Needs a terminal on standard error.
    #[arg(long)]
    pub tui: bool,
    /// One JSON object on standard output, or one for each of several runs.
    #[arg(long)]
    pub json: bool,
    /// Folder of the runs; each run has its own in it, and `latest` points to the newest.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub out: PathBuf,
    /// Leave the cluster running at the end (`harness heal` removes it); on somebody else's
    /// cluster, leave the run's topics there.
    #[arg(long)]
    pub keep: bool,
    /// Addresses of somebody else's cluster (HOST:PORT,...); implies --runtime external.
    #[arg(long, value_name = "ADDRESSES")]
    pub bootstrap: Option<String>,
    /// Somebody else's cluster, and the commands that start, stop, kill and pause its brokers: a
    /// `driver.toml` (docs/drivers.md); implies --runtime external.
    #[arg(long, value_name = "FILE", conflicts_with = "bootstrap")]
    pub driver: Option<PathBuf>,
    /// Somebody else's cluster in the running containers of a compose file, which are killed,
    /// stopped, paused and started; implies --runtime external.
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
    /// For people.
    Text,
    /// To be edited, and given to --schedule.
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
            return Err("--runtime sim has neither TLS nor librdkafka: leave away --secure, --client-config and --client-config-file".to_owned());
        }
        if self.keep && self.clients.secure {
            return Err("--keep and --secure exclude each other: authority and password end with the harness".to_owned());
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
