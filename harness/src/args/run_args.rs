//! The flags of `run`, and what they come to together.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use broker::chaos::seeded_bug::SeededBug;
use clap::{Args, ValueEnum};
use nemesis::{Fault, FaultKind, Platform};

use super::Setting;
use super::Target;
use super::Workload;
use super::ci_args::CiArgs;
use super::client_args::{ClientArgs, read_broker_config};
use super::names::Names;
use super::odd_list::{ODDITIES, OddList};
use super::sim_args::SimArgs;
use super::target_args::{TargetArgs, parse_setting, setting_flags};
use super::{DurabilityName, RuntimeName, SubVia, settings};
use crate::schedule_file::ScheduleFile;
use checker::suggest::nearest;
use harness_base::payload::MIN_BYTES;
use harness_cluster::artifacts::lacks_groups;
use harness_cluster::runtime::disks;
use harness_kafka::secure::{Access, concealed};
use harness_kafka::wire::odd::Oddity;
use harness_workload::clients::{Acks, ClientSettings, Library, Manners, Who};

const NEMESES: Names<NemesisList> = Names {
    parse: parse_nemesis,
    all: || {
        let kinds = FaultKind::every().map(FaultKind::name);
        kinds.chain(["all", "random", "none"]).collect()
    },
};

/// Names of seeded bugs.
pub(crate) const BUGS: Names<SeededBug> = Names {
    parse: parse_bug,
    all: || SeededBug::ALL.iter().map(|bug| bug.name()).collect(),
};

/// Kafka's name for `--min-insync-replicas`.
pub(crate) const MIN_ISR: &str = "min.insync.replicas";

/// Messages of a batch.
const BATCH: u32 = 5000;
/// Producers of small batches.
const TRICKLES: u32 = 6;

/// Members of the group beside the consumers: the fewest among whom partitions can move.
const MEMBERS: u32 = 2;

/// Flags of `run`.
#[derive(Clone, Debug, Args)]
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
    /// Further topics are made, changed and deleted during the faults; every broker must know that
    /// afterwards, and after its restart.
    #[arg(long)]
    pub change_topics: bool,
    /// How many of the consumers pause for half a second after each poll.
    #[arg(long, default_value_t = 0, value_name = "N",
        value_parser = clap::value_parser!(u32).range(0..=256))]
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
    /// `driver.toml` (docs/bring-your-own-broker.md); implies --runtime external.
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

/// The faults of `--nemesis`; empty is `none`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NemesisList(pub Vec<FaultKind>, pub Choice);

/// How the kinds of faults were chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Choice {
    /// By name.
    #[default]
    Named,
    /// `all`: what the runtime offers, in turn.
    All,
    /// `random`: subsets of what the runtime offers, by period.
    Random,
}

impl std::fmt::Display for NemesisList {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.1 {
            Choice::Named => {}
            Choice::All => return f.write_str("all"),
            Choice::Random => return f.write_str("random"),
        }
        if self.0.is_empty() {
            return f.write_str("none");
        }
        let names: Vec<&str> = self.0.iter().map(|kind| kind.name()).collect();
        f.write_str(&names.join(","))
    }
}

#[derive(clap::Parser)]
struct Alone {
    #[command(flatten)]
    args: RunArgs,
}

impl RunArgs {
    /// From flags alone.
    ///
    /// # Errors
    /// What the command line would say.
    pub fn parsed(flags: impl IntoIterator<Item = String>) -> Result<Self, String> {
        use clap::{CommandFactory as _, FromArgMatches as _};
        let line = std::iter::once("run".to_owned()).chain(flags);
        let clap = Alone::command();
        let said = |error: clap::Error| error.to_string();
        let matches = clap.clone().try_get_matches_from(line).map_err(said)?;
        let mut args = Alone::from_arg_matches(&matches).map_err(said)?.args;
        args.given = settings::given(&clap, settings::RUN, &matches);
        Ok(args)
    }

    /// Whether that flag of a run takes no value.
    #[must_use]
    pub fn is_switch(flag: &str) -> bool {
        use clap::CommandFactory as _;
        settings::is_switch_of(&Alone::command(), settings::RUN, flag)
    }

    /// Whether that flag was given, even if with its default value.
    pub(crate) fn is_given(&self, flag: &str) -> bool {
        self.given.iter().any(|(given, _)| given == flag)
    }

    /// The settings of librdkafka's clients.
    pub(crate) fn client_settings(&self, bootstrap: &str, access: &Access) -> ClientSettings {
        ClientSettings {
            bootstrap: bootstrap.to_owned(),
            acks: self.acks,
            idempotence: self.idempotence(),
            delivery_timeout: self.delivery_timeout,
            tuning: access.for_librdkafka(),
            library: Library::Librdkafka,
            manners: Manners::default(),
            who: Who::default(),
        }
    }

    /// Reads the file of --schedule. From then on it says which kinds of faults there are.
    ///
    /// # Errors
    /// What is wrong with it, at which line.
    pub fn read_schedule(&mut self) -> anyhow::Result<()> {
        let Some(path) = &self.schedule else {
            return Ok(());
        };
        let file = ScheduleFile::read(path)?;
        file.check(&self.limits())?;
        self.set_faults(file.faults());
        Ok(())
    }

    /// Reads the clients' settings, and the secrets that a stored run lacks.
    ///
    /// # Errors
    /// What is wrong or missing.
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
        let settings = self.client_settings("", &self.clients.access);
        settings.try_out(self.transactions).map_err(|why| {
            let place = self.clients.client_config_file.as_ref();
            let place = place.map_or("--client-config".to_owned(), |it| it.display().to_string());
            format!("{place}: {why}")
        })
    }

    /// Faults from elsewhere than a seed.
    pub fn set_faults(&mut self, faults: Vec<Fault>) {
        let mut kinds: Vec<FaultKind> = faults.iter().map(|fault| fault.action.kind()).collect();
        kinds.sort_unstable();
        kinds.dedup();
        self.nemesis = Some(NemesisList(kinds, Choice::Named));
        self.faults = Some(faults);
    }

    /// The size that suits the runtime and the broker.
    #[must_use]
    pub fn sized(&self) -> Self {
        match self.runtime() {
            RuntimeName::Sim => self.for_simulation(),
            _ => Self {
                groupless: self.broker_binary.as_deref().is_some_and(lacks_groups),
                ..self.clone()
            },
        }
    }

    /// The faults.
    #[must_use]
    pub fn nemesis(&self) -> NemesisList {
        let theirs = self.runtime() == RuntimeName::External;
        let bare = self.workload == Workload::LargeBatch || theirs;
        match &self.nemesis {
            Some(NemesisList(named, Choice::Named)) => NemesisList(named.clone(), Choice::Named),
            Some(NemesisList(_, choice)) => {
                // Where there can be no disks of ours, what needs them is left out.
                let disks =
                    self.platform() == Platform::Sim || disks::possible_on(self.platform()).is_ok();
                let driven = self.driven.as_ref();
                let possible = |kind: &FaultKind| {
                    (disks || !kind.is_of_disks())
                        && (self.bootstrap.is_none() || kind.is_of_clients())
                        && (self.has_places() || !kind.needs_places())
                        && driven.is_none_or(|kinds| kinds.contains(kind))
                };
                let kinds = FaultKind::usual(self.platform()).filter(possible);
                NemesisList(kinds.collect(), *choice)
            }
            None if bare => NemesisList::default(),
            None => NemesisList(vec![FaultKind::Partition], Choice::Named),
        }
    }

    /// Members of a group beside the consumers that are assigned their partitions.
    #[must_use]
    pub fn members(&self) -> u32 {
        // A schedule names the members of its run, if that had any.
        let usual = self.is_our_broker()
            && !self.groupless
            && self.sub_via == SubVia::Assign
            && self.workload != Workload::LargeBatch
            && self.schedule.is_none();
        self.members.unwrap_or(if usual { MEMBERS } else { 0 })
    }

    /// Whether any consumer is a member of a group.
    #[must_use]
    pub fn has_group(&self) -> bool {
        self.sub_via == SubVia::Subscribe || self.members() > 0
    }

    /// Whether the consumer of that number is; those of --members come last.
    #[must_use]
    pub fn is_member(&self, consumer: u32) -> bool {
        self.sub_via == SubVia::Subscribe || consumer >= self.consumers
    }

    /// Whether the broker under test is known to be the reference broker.
    #[must_use]
    pub fn is_our_broker(&self) -> bool {
        self.target.target == Target::Broker && self.runtime() != RuntimeName::External
    }

    /// In which ways the brokers are odd.
    #[must_use]
    pub fn odd(&self) -> &[Oddity] {
        self.odd.as_ref().map_or(&[], |list| &list.0)
    }

    /// Where the faults are done. Docker and namespaces offer the same; where `auto` comes to
    /// something else, that is found out later.
    #[must_use]
    pub fn platform(&self) -> Platform {
        match self.runtime() {
            _ if self.target.target == Target::Kafka => Platform::Docker,
            RuntimeName::Sim => Platform::Sim,
            RuntimeName::External => Platform::External,
            RuntimeName::Docker => Platform::Docker,
            RuntimeName::Local => Platform::Local,
            RuntimeName::Auto | RuntimeName::Namespaces => Platform::Namespaces,
        }
    }

    /// Fewest in-sync replicas for a write with acks=all.
    #[must_use]
    pub fn min_insync_replicas(&self) -> i32 {
        let most = i32::from(self.replication_factor());
        let set = |settings: &[Setting]| {
            let mut all = settings.iter().rev();
            let (_, value) = all.find(|(name, _)| name.replace('-', ".") == MIN_ISR)?;
            value.parse().ok()
        };
        let own = self.runtime() != RuntimeName::External;
        let of_brokers = set(&self.target.broker_config).filter(|_| own);
        let given = set(&self.topic_config).or(self.min_insync_replicas);
        given.or(of_brokers).unwrap_or(most.min(2))
    }

    /// When the broker counts a write as held.
    #[must_use]
    pub fn durability(&self) -> DurabilityName {
        let usual = Self::usual_durability(self.target.target);
        self.configured_durability()
            .or(self.durability)
            .unwrap_or(usual)
    }

    /// The reference broker's durability, where `--broker-config` sets it.
    pub(super) fn configured_durability(&self) -> Option<DurabilityName> {
        let mut settings = self.target.broker_config.iter().rev();
        let (_, value) = settings.find(|(name, _)| name == "durability" && self.is_our_broker())?;
        DurabilityName::from_str(value, true).ok()
    }

    /// What is taken where nothing is asked for: what the broker's authors ship.
    #[must_use]
    pub fn usual_durability(target: Target) -> DurabilityName {
        match target {
            Target::Broker => DurabilityName::Fsync,
            Target::Kafka => DurabilityName::Replicated,
        }
    }

    /// The flags that choose the broker under test and set it up, for a command that repeats a
    /// run.
    pub fn target_flags(&self) -> impl Iterator<Item = String> {
        let topic = setting_flags("--topic-config", &self.topic_config);
        self.target.flags().chain(topic)
    }

    /// Messages to be acknowledged.
    #[must_use]
    pub fn messages(&self) -> u64 {
        self.messages.unwrap_or(match self.workload {
            Workload::LargeBatch => 5000,
            _ => 100_000,
        })
    }

    /// Partitions of a topic.
    #[must_use]
    pub fn partitions(&self) -> i32 {
        self.partitions.unwrap_or(match self.workload {
            Workload::LargeBatch => 3,
            _ => 6,
        })
    }

    /// Messages a second, 0 for as fast as possible.
    #[must_use]
    pub fn rate(&self) -> f64 {
        let needed = 1.25 * self.messages() as f64 / self.time.as_secs_f64().max(1.0);
        self.rate.unwrap_or(needed)
    }

    /// Replicas of each partition.
    #[must_use]
    pub fn replication_factor(&self) -> i16 {
        let brokers = i16::try_from(self.brokers).unwrap_or(i16::MAX);
        self.replication_factor.unwrap_or(brokers.min(3))
    }

    /// Whether producers are idempotent; librdkafka allows it with acks=all alone.
    #[must_use]
    pub fn idempotence(&self) -> bool {
        self.acks == Acks::All && !self.no_idempotence
    }

    /// Whether somebody else's processes can be worked.
    #[must_use]
    pub fn is_driven(&self) -> bool {
        self.driver.is_some() || self.compose.is_some()
    }

    /// The runtime, `--bootstrap` and `--driver` taken into account.
    #[must_use]
    pub fn runtime(&self) -> RuntimeName {
        match self.bootstrap.is_some() || self.is_driven() {
            true => RuntimeName::External,
            false => self.runtime,
        }
    }

    /// The same run in a size that suits a simulation, where nothing else was asked for: its
    /// point is the number of seeds.
    #[must_use]
    pub fn for_simulation(&self) -> Self {
        let mut args = self.clone();
        args.messages = self.messages.or(Some(3000));
        args.partitions = self.partitions.or(Some(3));
        if self.batch == BATCH && !self.is_given("batch") {
            args.batch = 8;
        }
        if self.trickles == TRICKLES && !self.is_given("trickles") {
            // Batches are as small as a trickle's.
            args.trickles = 0;
        }
        if self.size == (100..=10_240) && !self.is_given("size") {
            args.size = 100..=1000;
        }
        args
    }
}

fn parse_nemesis(text: &str) -> Result<NemesisList, String> {
    if text == "none" {
        return Ok(NemesisList::default());
    }
    for (word, choice) in [("all", Choice::All), ("random", Choice::Random)] {
        if text == word {
            return Ok(NemesisList(Vec::new(), choice));
        }
    }
    let alone = |name: &&str| ["none", "all", "random"].contains(name);
    if let Some(word) = text.split(',').map(str::trim).find(alone) {
        return Err(format!("`{word}` stands alone"));
    }
    let mut kinds = Vec::new();
    for name in text.split(',').map(str::trim) {
        let kind: FaultKind = name.parse().map_err(|error| {
            let names = FaultKind::every().map(FaultKind::name);
            match nearest(name, names.chain(["none", "all", "random"])) {
                Some(near) => format!("unknown nemesis `{name}`; did you mean `{near}`?"),
                None => format!("{error}"),
            }
        })?;
        if !kinds.contains(&kind) {
            kinds.push(kind);
        }
    }
    Ok(NemesisList(kinds, Choice::Named))
}

fn parse_bug(text: &str) -> Result<SeededBug, String> {
    SeededBug::by_name(text).ok_or_else(|| {
        let names = SeededBug::ALL.iter().map(|bug| bug.name());
        match nearest(text, names) {
            Some(near) => format!("unknown seeded bug `{text}`; did you mean `{near}`?"),
            None => format!("unknown seeded bug `{text}`; `harness list seeded-bugs` has them"),
        }
    })
}

pub(crate) fn parse_seconds(text: &str) -> Result<Duration, String> {
    let number = text.strip_suffix('s').unwrap_or(text);
    match number.parse::<f64>() {
        Ok(seconds) if (1.0..=86_400.0).contains(&seconds) => Ok(Duration::from_secs_f64(seconds)),
        _ => Err(format!("`{text}` is no number of seconds from 1 to 86400")),
    }
}

fn parse_rate(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(rate) if (0.0..=1e9).contains(&rate) => Ok(rate),
        _ => Err(format!("`{text}` is no number of messages a second")),
    }
}

fn parse_share(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(share) if (0.0..=1.0).contains(&share) => Ok(share),
        _ => Err(format!("`{text}` is no share from 0 to 1")),
    }
}

fn parse_size(text: &str) -> Result<RangeInclusive<usize>, String> {
    let (min, max) = text.split_once("..").unwrap_or((text, text));
    let max = max.strip_prefix('=').unwrap_or(max);
    let (min, max) = (parse_bytes(min)?, parse_bytes(max)?);
    if min < MIN_BYTES || min > max || max > 900_000 {
        return Err(format!(
            "sizes go from {MIN_BYTES} to 900000 bytes, the smaller one first; `{text}` does not"
        ));
    }
    Ok(min..=max)
}

fn parse_bytes(text: &str) -> Result<usize, String> {
    let text = text.trim();
    let upper = text.to_ascii_uppercase();
    let (digits, factor) = match (upper.strip_suffix('K'), upper.strip_suffix('M')) {
        (Some(digits), _) => (digits, 1024),
        (_, Some(digits)) => (digits, 1024 * 1024),
        _ => (upper.as_str(), 1),
    };
    let number: usize = digits
        .parse()
        .map_err(|_| format!("`{text}` is no number of bytes"))?;
    Ok(number.saturating_mul(factor))
}
