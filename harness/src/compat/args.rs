//! The flags of a run as structs with public fields.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use broker::chaos::seeded_bug::SeededBug;
use harness_base::flag::{AnyFlag, Settings};
use harness_kafka::secure::concealed;
use harness_kafka::wire::odd::Oddity;
use harness_results::ci::{FailOn, ShardFlag};
use harness_workload::clients::{Acks, ClientOptions, OffsetReset};
use nemesis::schedule::SpecError;
use nemesis::{Fault, FaultKind, Layout, Platform, Schedule, ScheduleSpec};

use super::{current, frozen, released};
use crate::bench::BenchArgs;
use crate::runs::PowerLossArgs;
use harness_options::flags::{self, clap_args};
use harness_options::schedules::Limits;
use harness_options::{self as options, Broker, RunOptions};
pub use harness_options::{
    Ambush, Choice, ClientArgs, DurabilityName, Form, OddList, RuntimeName, Setting, SubVia,
    Target, Workload,
};

/// Settings from the environment and from files.
pub mod settings {
    use clap::parser::ValueSource;
    use clap::{ArgAction, ArgMatches, Command};

    use harness_options::settings::without_secrets;
    pub use harness_options::settings::{
        COMMANDS, Layer, Listed, NONE, Origin, RUN, Setting, SettingError, Surroundings, flags,
        layers, list, refusal_of_secret, resolve, schedule_layer, without_switches, workload_layer,
        workload_of,
    };

    /// A flag without its dashes, and its values; `true` for a switch.
    pub type Given = (String, Vec<String>);

    /// The flags on the command line, with secrets masked.
    #[must_use]
    pub fn given(clap: &Command, command: &str, matches: &ArgMatches) -> Vec<Given> {
        let given = flags(clap, command).filter_map(|arg| {
            let id = arg.get_id().as_str();
            let raw = matches
                .get_raw(id)?
                .map(|it| it.to_string_lossy().into_owned());
            let values = without_secrets(arg, &Vec::from_iter(raw));
            let is_given = matches.value_source(id) == Some(ValueSource::CommandLine);
            Some((arg.get_long()?.to_owned(), values)).filter(|_| is_given)
        });
        given.collect()
    }

    #[must_use]
    pub fn is_switch_of(clap: &Command, command: &str, name: &str) -> bool {
        let flag = flags(clap, command).find(|arg| arg.get_long() == Some(name));
        flag.is_some_and(|arg| matches!(arg.get_action(), ArgAction::SetTrue))
    }

    /// Prints what `harness config` does.
    pub fn show(clap: &Command, matches: &ArgMatches, off: &[String], layers: &[Layer]) {
        list(clap, matches, off, layers).print(matches.get_flag("json"));
    }
}

/// The faults of `--nemesis`; empty is `none`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NemesisList(pub Vec<FaultKind>, pub Choice);

impl NemesisList {
    fn of(list: options::NemesisList) -> Self {
        Self(frozen(&list.0), list.1)
    }

    fn current(&self) -> options::NemesisList {
        options::NemesisList(current(&self.0), self.1)
    }
}

impl std::fmt::Display for NemesisList {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.current().fmt(f)
    }
}

/// The entry of [`RunArgs::given`] that holds the chains of a schedule file, as JSON.
const CHAINS: &str = "chains";

/// Declares a struct with a field for each of some flags, and then further fields, each with the
/// expression that computes it from `$options`.
macro_rules! fields {
    ($(#[$meta:meta])* $name:ident($options:ident) { $($field:ident: $type:ty = $flag:ident,)* }
        $($more:ident: $more_type:ty = $value:expr,)*) => {
        $(#[$meta])*
        pub struct $name {
            $(pub $field: $type,)*
            $(pub $more: $more_type,)*
        }

        impl $name {
            fn of($options: &RunOptions) -> Self {
                Self { $($field: $options.get(&flags::$flag),)* $($more: $value,)* }
            }

            fn write(&self, settings: &mut Settings) {
                $(settings.derive(&flags::$flag, Clone::clone(&self.$field));)*
            }
        }
    };
}

fields! {
    /// Flags of `run`. Those without a field are in `given`.
    #[derive(Clone, Debug)]
    RunArgs(options) {
        workload: Workload = WORKLOAD,
        runtime: RuntimeName = RUNTIME,
        seed: Option<u64> = SEED,
        seeds: u64 = SEEDS,
        keep_going: bool = KEEP_GOING,
        messages: Option<u64> = MESSAGES,
        batch: u32 = BATCH,
        partitions: Option<i32> = PARTITIONS,
        time: Duration = TIME,
        rate: Option<f64> = RATE,
        acks: Acks = ACKS,
        size: RangeInclusive<usize> = SIZE,
        producers: u32 = PRODUCERS,
        trickles: u32 = TRICKLES,
        consumers: u32 = CONSUMERS,
        transactions: bool = TRANSACTIONS,
        sub_via: SubVia = SUB_VIA,
        members: Option<u32> = MEMBERS,
        change_topics: bool = CHANGE_TOPICS,
        slow_consumers: u32 = SLOW_CONSUMERS,
        hot: f64 = HOT,
        brokers: u32 = BROKERS,
        replication_factor: Option<i16> = REPLICATION_FACTOR,
        min_insync_replicas: Option<i32> = MIN_INSYNC_REPLICAS,
        topic_config: Vec<Setting> = TOPIC_CONFIG,
        durability: Option<DurabilityName> = DURABILITY,
        no_idempotence: bool = NO_IDEMPOTENCE,
        seeded_bug: Option<SeededBug> = SEEDED_BUG,
        broker_binary: Option<PathBuf> = BROKER_BINARY,
        odd: Option<OddList> = ODD,
        cut_clients: bool = CUT_CLIENTS,
        overlap: bool = OVERLAP,
        repeat: u32 = REPEAT,
        delivery_timeout: Duration = DELIVERY_TIMEOUT,
        recovery_limit: Duration = RECOVERY_LIMIT,
        fail_fast: bool = FAIL_FAST,
        schedule: Option<PathBuf> = SCHEDULE,
        dry_run: Option<Form> = DRY_RUN,
        tui: bool = TUI,
        json: bool = JSON,
        out: PathBuf = OUT,
        keep: bool = KEEP,
        bootstrap: Option<String> = BOOTSTRAP,
        driver: Option<PathBuf> = DRIVER,
        compose: Option<PathBuf> = COMPOSE,
    }
    nemesis: Option<NemesisList> = options.get(&flags::NEMESIS).map(NemesisList::of),
    target: TargetArgs = TargetArgs::of(options),
    clients: ClientArgs = options.clients(),
    ci: CiArgs = CiArgs::of(options),
    sim: SimArgs = SimArgs::of(options),
    groupless: bool = options.groupless,
    driven: Option<Vec<FaultKind>> = options.driven.as_deref().map(frozen),
    faults: Option<Vec<Fault>> = options.faults.as_deref().map(frozen),
    given: Vec<settings::Given> = given(options),
}

fields! {
    /// Flags about the broker under test.
    #[derive(Clone, Debug, Default)]
    TargetArgs(options) {
        image: Option<String> = IMAGE,
        broker_config: Vec<Setting> = BROKER_CONFIG,
    }
    target: Target = options.target(),
}

fields! {
    /// Flags of `run` that are about the job and not about the run.
    #[derive(Clone, Debug, Default)]
    CiArgs(options) {
        fail_on: Option<FailOn> = FAIL_ON,
        shard: Option<ShardFlag> = SHARD,
    }
}

fields! {
    /// Flags of `run --runtime sim`.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    SimArgs(options) {
        ambush: Option<Ambush> = AMBUSH,
        pipeline: Option<u16> = PIPELINE,
        offset_reset: Option<OffsetReset> = OFFSET_RESET,
        seek_by_time: bool = SEEK_BY_TIME,
        zombies: bool = ZOMBIES,
    }
    request_timeout: Option<u64> = options.get(&flags::REQUEST_TIMEOUT).map(milliseconds),
    fetch_wait: Option<u64> = options.get(&flags::FETCH_WAIT).map(milliseconds),
}

fn milliseconds(duration: Duration) -> u64 {
    duration.as_millis() as u64
}

impl SimArgs {
    fn write_with_durations(&self, settings: &mut Settings) {
        self.write(settings);
        let request_timeout = self.request_timeout.map(Duration::from_millis);
        settings.derive(&flags::REQUEST_TIMEOUT, request_timeout);
        let fetch_wait = self.fetch_wait.map(Duration::from_millis);
        settings.derive(&flags::FETCH_WAIT, fetch_wait);
    }
}

/// The flags with these names.
fn named(names: &'static str) -> impl Iterator<Item = &'static dyn AnyFlag> {
    names.split(' ').filter_map(flags::named)
}

const OF_SIMULATIONS: &str =
    "ambush request-timeout pipeline offset-reset fetch-wait seek-by-time zombies";

macro_rules! parsed_from {
    ($($type:ty = $flags:expr;)+) => {
        $(clap_args!($type, $flags, |_, arg| arg, |it| Ok(Self::of(&RunOptions::new(it))));)+
    };
}

parsed_from! {
    TargetArgs = named("target image broker-config");
    CiArgs = named("fail-on shard");
    SimArgs = named(OF_SIMULATIONS);
}

clap_args!(RunArgs, flags::ALL.iter().copied(), |_, arg| arg, |it| {
    Self::try_of(&RunOptions::new(it))
});

fn given(options: &RunOptions) -> Vec<settings::Given> {
    let of_flags = flags::ALL.iter().map(|flag| {
        let texts = options
            .iter()
            .filter(|it| it.is(flag))
            .map(|it| it.text.clone());
        let texts = options::settings::without_secrets(&flag.arg(), &Vec::from_iter(texts));
        (flag.name.to_owned(), texts)
    });
    let chains = options
        .chains
        .iter()
        .map(|it| serde_json::json!(it).to_string());
    let all = of_flags.chain([(CHAINS.to_owned(), chains.collect())]);
    all.filter(|(_, texts)| !texts.is_empty()).collect()
}

/// Declares methods that ask [`RunOptions`].
macro_rules! delegate {
    ($($name:ident($($argument:ident: $type:ty)?) -> $result:ty;)+) => {$(
        #[must_use]
        pub fn $name(&self $(, $argument: $type)?) -> $result {
            self.options().$name($($argument)?)
        }
    )+};
}

impl RunArgs {
    /// Fails rather than leave out a fault, a role or an option of the schedule.
    pub(super) fn try_of(options: &RunOptions) -> Result<Self, String> {
        let kinds = options.get(&flags::NEMESIS).unwrap_or_default().0;
        let of_kinds = kinds.iter().map(|it| FaultKind::try_from(it).map(drop));
        let faults = options.faults.iter().flatten();
        let mut all = of_kinds.chain(faults.map(|it| Fault::try_from(it).map(drop)));
        all.try_for_each(|it| it)
            .and_then(|()| ScheduleSpec::try_from(options::schedule_spec(options)).map(drop))
            .map_err(|error| error.to_string())?;
        Ok(Self::of(options))
    }

    /// The product's settings, and the first entry of `given` that cannot be parsed.
    fn convert(&self) -> (RunOptions, Result<(), String>) {
        let (mut options, mut result) = (RunOptions::default(), Ok(()));
        for (name, texts) in &self.given {
            for text in texts {
                let added = match flags::named(name) {
                    Some(flag) => flag.setting(text).map(|it| options.insert(it)),
                    None if name == CHAINS => (serde_json::from_str(text))
                        .map(|chain| options.chains.push(chain))
                        .map_err(|error| error.to_string()),
                    None => Ok(()),
                };
                result = result.and(added.map_err(|why| format!("--{name}: {why}")));
            }
        }
        let is_file = matches!(options.get(&flags::TARGET), Broker::File(_));
        if !is_file || self.target.target == Target::Broker {
            options.derive(&flags::TARGET, Broker::Named(self.target.target));
        }
        self.write(&mut options);
        self.target.write(&mut options);
        self.ci.write(&mut options);
        self.sim.write_with_durations(&mut options);
        let clients = self.clients.clone();
        options.derive(&flags::CLIENT_CONFIG_FILE, clients.client_config_file);
        options.derive(&flags::CLIENT_CONFIG, clients.client_config);
        options.derive(&flags::SECURE, clients.secure);
        options.derive(&flags::PREFIX, clients.prefix);
        (options.access, options.groupless) = (clients.access, self.groupless);
        options.derive(
            &flags::NEMESIS,
            self.nemesis.as_ref().map(NemesisList::current),
        );
        options.driven = self.driven.as_deref().map(current);
        options.faults = self.faults.as_deref().map(current);
        (options, result)
    }

    pub(super) fn options(&self) -> RunOptions {
        self.convert().0
    }

    pub(super) fn checked(&self) -> Result<RunOptions, String> {
        let (options, result) = self.convert();
        result.map(|()| options)
    }

    delegate! {
        durability() -> DurabilityName;
        has_group() -> bool;
        idempotence() -> bool;
        is_driven() -> bool;
        is_our_broker() -> bool;
        limits() -> Limits;
        members() -> u32;
        messages() -> u64;
        min_insync_replicas() -> i32;
        partitions() -> i32;
        platform() -> Platform;
        rate() -> f64;
        replication_factor() -> i16;
        resolve(seed: u64) -> harness_run::Config;
        runtime() -> RuntimeName;
        services() -> Vec<String>;
    }

    /// Parses `flags` alone, without files or environment. The error is clap's message.
    pub fn parsed(flags: impl IntoIterator<Item = String>) -> Result<Self, String> {
        Self::try_of(&RunOptions::parsed(flags)?)
    }

    #[must_use]
    pub fn is_switch(flag: &str) -> bool {
        flags::named(flag).is_some_and(|flag| flag.is_switch())
    }

    #[must_use]
    pub fn sized(&self) -> Self {
        Self::of(&self.options().sized())
    }

    #[must_use]
    pub fn for_simulation(&self) -> Self {
        Self::of(&self.options().for_simulation())
    }

    pub fn validate(&self) -> Result<(), String> {
        self.checked()?.validate()
    }

    pub fn read_schedule(&mut self) -> anyhow::Result<()> {
        let mut options = self.options();
        options.read_schedule()?;
        *self = Self::try_of(&options).map_err(anyhow::Error::msg)?;
        Ok(())
    }

    pub fn read_secrets(&mut self) -> Result<(), String> {
        let mut options = self.options();
        options.read_secrets().map(|()| *self = Self::of(&options))
    }

    pub fn set_faults(&mut self, faults: Vec<Fault>) {
        let mut options = self.options();
        options.set_faults(current(&faults));
        *self = Self::of(&options);
    }

    #[must_use]
    pub fn coordinators(&self) -> Vec<nemesis::Target> {
        frozen(&self.options().coordinators())
    }

    #[must_use]
    pub fn layout(&self) -> Layout {
        released(self.options().layout())
    }

    #[must_use]
    pub fn nemesis(&self) -> NemesisList {
        NemesisList::of(self.options().nemesis())
    }

    /// Whether this consumer is a group member. Those of `--members` are numbered last.
    #[must_use]
    pub fn is_member(&self, consumer: u32) -> bool {
        self.sub_via == SubVia::Subscribe || consumer >= self.consumers
    }

    #[must_use]
    pub fn odd(&self) -> &[Oddity] {
        self.odd.as_ref().map_or(&[], |list| &list.0)
    }

    #[must_use]
    pub fn usual_durability(target: Target) -> DurabilityName {
        RunOptions::usual_durability(target)
    }

    /// The flags that select and configure the broker under test, to reproduce a run.
    pub fn target_flags(&self) -> impl Iterator<Item = String> {
        let mut flags = Vec::from_iter(self.target.flags());
        if let Some(path) = self.options().target_path() {
            flags[1] = path.display().to_string();
        }
        (flags.into_iter()).chain(setting_flags("--topic-config", &self.topic_config))
    }
}

impl TargetArgs {
    /// The settings as command-line arguments of the broker process.
    #[must_use]
    pub fn broker_settings(&self) -> Vec<String> {
        self.target.arguments(&self.broker_config)
    }

    /// These flags, for a command that reproduces the run.
    pub fn flags(&self) -> impl Iterator<Item = String> {
        let target = (self.target != Target::Broker)
            .then(|| ["--target".to_owned(), self.target.name().to_owned()]);
        let image = self.image.clone().map(|name| ["--image".to_owned(), name]);
        let settings = setting_flags("--broker-config", &self.broker_config);
        target.into_iter().chain(image).flatten().chain(settings)
    }

    pub fn validate(&self) -> Result<(), String> {
        options::check_image(self.target, self.image.is_some())
    }

    pub fn validate_clock(
        &self,
        platform: Platform,
        wanted: &[FaultKind],
        _keep: bool,
    ) -> Result<(), String> {
        options::check_clock(self.target, platform, &current(wanted))
    }
}

fn setting_flags(flag: &str, settings: &[Setting]) -> Vec<String> {
    let words =
        |(key, value): &Setting| [flag.to_owned(), concealed::word(&format!("{key}={value}"))];
    settings.iter().flat_map(words).collect()
}

impl SimArgs {
    fn options(&self) -> RunOptions {
        let mut options = RunOptions::default();
        self.write_with_durations(&mut options);
        options
    }

    /// The options of the simulated clients.
    #[must_use]
    pub fn manners(&self) -> ClientOptions {
        self.options().client_options()
    }

    /// These flags, each after a space, for a command that reproduces the run.
    #[must_use]
    pub fn flags(&self) -> String {
        let flags = format!(" {}", self.options().simulation_flags());
        flags.trim_end().to_owned()
    }
}

impl BenchArgs {
    #[must_use]
    pub fn target_args(&self, target: Target) -> TargetArgs {
        TargetArgs {
            target,
            image: self.image_of(target),
            broker_config: self.broker_config.clone(),
        }
    }

    pub fn as_run_args(&self) -> anyhow::Result<RunArgs> {
        self.options().map(|options| RunArgs::of(&options))
    }
}

impl PowerLossArgs {
    pub fn as_run_args(&self, durability: DurabilityName, min_isr: i32) -> anyhow::Result<RunArgs> {
        Ok(RunArgs::of(&self.options(durability, min_isr)))
    }
}

#[must_use]
pub fn schedule_spec(args: &RunArgs) -> ScheduleSpec {
    released(options::schedule_spec(&args.options()))
}

pub fn schedule_of(args: &RunArgs, seed: u64) -> Result<Schedule, SpecError> {
    let schedule = options::schedule_of(&args.options(), seed);
    schedule.map(released).map_err(released)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> RunArgs {
        RunArgs::parsed(line.split(' ').map(str::to_owned)).unwrap()
    }

    #[test]
    fn changed_fields_and_flags_without_a_field_both_reach_the_run() {
        let mut args = parse("--transactions --processors 2 --producers 9 --zombies");
        (args.producers, args.change_topics) = (1, true);
        let workload = args.sized().resolve(1).workload;
        assert_eq!((workload.producers, workload.processors()), (1, 2));
        assert!(workload.flags.get(&flags::CHANGE_TOPICS));
        assert_eq!(args.sim.flags(), " --zombies");
        args.given
            .push(("processors".to_owned(), vec!["many".to_owned()]));
        assert!(args.validate().unwrap_err().starts_with("--processors: "));
    }

    #[test]
    fn only_a_process_that_loads_a_library_is_told_another_time() {
        let clock = [FaultKind::Clock];
        let of = |target, platform, wanted: &[FaultKind], keep| {
            let args = TargetArgs {
                target,
                ..TargetArgs::default()
            };
            args.validate_clock(platform, wanted, keep)
        };
        let why = of(Target::Broker, Platform::Docker, &clock, false).unwrap_err();
        assert!(why.contains("libfaketime") && why.contains("--target kafka"));
        assert_eq!(of(Target::Broker, Platform::Sim, &clock, false), Ok(()));
        assert_eq!(of(Target::Broker, Platform::Docker, &[], true), Ok(()));
        assert_eq!(of(Target::Kafka, Platform::Docker, &clock, false), Ok(()));
        assert!(of(Target::Kafka, Platform::Namespaces, &clock, false).is_err());
    }

    #[test]
    fn each_target_is_told_in_its_own_way() {
        let mut args = TargetArgs {
            broker_config: vec![("a".to_owned(), "1".to_owned())],
            ..TargetArgs::default()
        };
        assert_eq!(args.broker_settings(), ["--a=1"]);
        args.target = Target::Kafka;
        assert_eq!(args.broker_settings(), ["a=1"]);
        let flags: Vec<String> = args.flags().collect();
        assert_eq!(flags, ["--target", "kafka", "--broker-config", "a=1"]);
    }
}
