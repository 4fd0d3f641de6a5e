//! The configuration of a run: its settings, and what has been read from the files and the cluster
//! that they name.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;

use checker_history::conformance;
use checker_history::conformance::CaseResult;
use harness_base::exit::Exit;
use harness_base::flag::{Flag, InHunts, Optional, Settings, Shrink};
use harness_base::source::SourceError;
use harness_cluster::runtime::RuntimeName;
use harness_cluster::runtime::docker::CopyOptions;
use harness_cluster::runtime::driver::pods::{Purpose, Selection};
use harness_cluster::target::{DurabilityName, Setting, Target};
use harness_cluster::target_file::{TargetCluster, TargetFile};
use harness_kafka::kafka::TransactionVersion;
use harness_kafka::kafka::VersionLimits;
use harness_kafka::secure::Access;
use harness_kafka::wire::odd::{Latency, Oddity};
use harness_workload::clients::{Acks, ClientIdentity, ClientSettings, Library};
use harness_workload::workloads::WorkloadSpec;
use nemesis_core::{Chain, FaultKind};
use serde::{Deserialize, Serialize};

use crate::allowances::ALLOW_OUTSIDE_ACCESS;
use crate::driver::OpenDriver;
use crate::flags::{self, Broker, Choice, NemesisList};

/// Kafka's name for `--min-insync-replicas`.
pub const MIN_ISR: &str = "min.insync.replicas";

harness_base::flags! {
    Results;

    /// Skip the restart of all brokers at the end, and the second final read.
    NO_RESTART: Flag<bool> = Flag::switch("no-restart")
        .in_hunts(InHunts::Anywhere)
        .shrunk(Shrink::Keep)
        // On a real cluster they take longer than the faults do.
        .drawn("on or off", |draw, rng| {
            draw.switch(&NO_RESTART, !draw.is_simulated && rng.percent(85));
        });
}

harness_base::flags! {
    Faults;

    /// The image to which --nemesis upgrade changes each broker, instead of the image under
    /// [upgrade] in the target file.
    UPGRADE_IMAGE: Optional<String> = Flag::parsed("upgrade-image", "NAME");
}

harness_base::flags! {
    Workload;

    /// Instead of a workload, run these conformance cases, or all. `harness conform` sets it.
    CONFORM: Optional<String> = Flag::text(conformance::SETTING, "CASE,..", parse_cases)
        .shown(String::clone)
        .shrunk(Shrink::Keep);

    /// Keep clients from using newer versions of some APIs, such as Produce=8,Fetch=12.
    MAX_VERSIONS: Optional<VersionLimits> = Flag::text("max-versions", "API=N,..", str::parse)
        .in_hunts(InHunts::CommandLine)
        .shrunk(Shrink::Keep);

    /// Do not record the offsets that Produce responses name, to test a broker that gets them
    /// wrong. Consumers must still agree on each message's offset.
    IGNORE_ACKED_OFFSETS: Flag<bool> =
        Flag::switch("ignore-acked-offsets").in_hunts(InHunts::CommandLine).shrunk(Shrink::Keep);
}

/// Turns `SASL_SSL://host:9092,...` into `host:9092,...`. Like Kafka's clients, it takes the
/// protocol from `security.protocol` alone.
pub(crate) fn without_protocols(bootstrap: &str) -> String {
    let each = bootstrap.split(',');
    let each = each.map(|one| one.split_once("://").map_or(one, |(_, address)| address));
    Vec::from_iter(each).join(",")
}

fn parse_cases(list: &str) -> Result<String, String> {
    list.split(',')
        .try_for_each(harness_conform::check_pattern)
        .map(|()| list.to_owned())
}

/// Conformance cases whose failures the user knows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct AcceptedCases {
    pub patterns: Vec<String>,
    /// A text that the failure must contain.
    pub signature: String,
    pub reason: String,
}

impl AcceptedCases {
    pub fn has(&self, case: &CaseResult) -> bool {
        let is_named = |pattern: &String| harness_conform::matches(pattern, &case.name);
        let text = format!("{} {}", case.name, case.explanation());
        case.is_failure() && text.contains(&self.signature) && self.patterns.iter().any(is_named)
    }
}

/// Everything that decides a run, apart from its faults. It dereferences to its settings, so a flag
/// has no field here.
#[derive(Clone, Debug, Default)]
pub struct Config {
    pub workload: WorkloadSpec,
    pub seed: u64,
    /// The kinds of faults, and how they were chosen.
    pub nemesis: NemesisList,
    /// What must happen for the run to be valid.
    pub asked: checker_history::note::Asked,
    /// What `--client-config-file` and `--client-config` resolve to.
    pub access: Access,
    /// Which faults of the schedule wait for triggers.
    pub chains: Vec<Chain>,
    pub branch: Option<Branch>,
    /// The simulation's flags as text, for the history.
    pub simulation: String,
    pub accepted_cases: Vec<AcceptedCases>,
    /// The conformance cases of the run of `--baseline`.
    pub baseline: Vec<conformance::CaseResult>,
    /// Whether the run ends soon after the cluster has stalled, so that the next one begins sooner.
    /// The cluster still gets its whole recovery limit once, and each topic is read once.
    pub(crate) ends_at_stall: bool,
    /// Which of `brokers`, `partitions`, `replication-factor`, `min-insync-replicas` and
    /// `durability` the user set. A default adapts to an external cluster, and an explicit value
    /// does not.
    pub explicit: BTreeSet<String>,
    /// The run's folder, if the caller has created it. Otherwise it is created in `--out`.
    pub folder: Option<PathBuf>,
    /// See [`TargetCluster::spellings`].
    pub broker_config_spellings: BTreeMap<Setting, String>,
    /// Makes the brokers of a simulation slow, to test the limits. It has no flag.
    pub latency: Option<Latency>,
    /// The faults that the driver or the Compose project offers.
    pub driver_faults: Option<Vec<FaultKind>>,
    /// The driver, if the caller has opened it already.
    pub open_driver: Option<OpenDriver>,
}

impl Deref for Config {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.workload.flags
    }
}

impl DerefMut for Config {
    fn deref_mut(&mut self) -> &mut Settings {
        &mut self.workload.flags
    }
}

/// The point at which a simulation stops following its seed.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Branch {
    /// The time in the main phase, in milliseconds.
    pub at_ms: u64,
    /// The seed of the network and the disks from then on.
    pub seed: u64,
    /// Whether all faults end then.
    pub heals: bool,
}

/// How clients connect to the cluster, in a run or a benchmark.
#[derive(Clone, Debug, Default)]
pub struct ClientConfig {
    /// What `--client-config-file` and `--client-config` resolve to.
    pub access: Access,
    pub secure: bool,
    pub prefix: String,
    /// A topic that is never deleted, even if a killed run created it.
    pub spared_topic: Option<String>,
}

/// The cluster of `--kubernetes` and `--selector`.
pub fn selected_pods(settings: &Settings, durability: DurabilityName) -> Option<Selection> {
    let namespace = settings.get(&flags::KUBERNETES)?;
    let selector = settings.get(&flags::SELECTOR)?;
    let mut selection = Selection::new(namespace, selector, settings.get(&flags::HARNESS_IMAGE));
    selection.pod_patch = settings.get(&flags::POD_PATCH);
    selection.scheduling_timeout = settings.get(&flags::SCHEDULING_TIMEOUT);
    selection.is_leaderless = settings.get(&flags::LEADERLESS);
    selection.has_shared_storage = durability == DurabilityName::Shared;
    if settings.get(&CONFORM).is_some() {
        selection.purpose = Purpose::Requests;
    }
    Some(selection)
}

impl Config {
    pub(crate) fn is_leaderless(&self) -> bool {
        self.get(&flags::LEADERLESS)
    }

    pub(crate) fn has_shared_storage(&self) -> bool {
        self.resolved(&flags::DURABILITY) == DurabilityName::Shared
    }

    pub fn selected_pods(&self) -> Option<Selection> {
        selected_pods(self, self.resolved(&flags::DURABILITY))
    }

    pub(crate) fn clients(&self) -> ClientConfig {
        ClientConfig {
            access: self.access.clone(),
            secure: self.get(&flags::SECURE),
            prefix: self.get(&flags::PREFIX),
            spared_topic: self.workload.existing_topic().map(str::to_owned),
        }
    }

    pub fn broker(&self) -> Target {
        self.get(&flags::TARGET).target()
    }

    pub fn oddities(&self) -> Vec<Oddity> {
        self.get(&flags::ODD).unwrap_or_default().0
    }

    pub(crate) fn topic_expires(&self) -> bool {
        flags::has_retention(&self.get(&flags::TOPIC_CONFIG))
    }

    /// Whether the cluster and its clients run in simulated time.
    pub fn is_simulated(&self) -> bool {
        self.get(&flags::RUNTIME) == RuntimeName::Sim
    }

    pub(crate) fn is_external(&self) -> bool {
        self.get(&flags::RUNTIME) == RuntimeName::External
    }

    pub(crate) fn is_reference_broker(&self) -> bool {
        self.broker() == Target::Broker && !self.is_external()
    }

    pub(crate) fn is_known_to_have_leaders(&self) -> bool {
        let mut oddities = self.oddities().into_iter();
        self.is_reference_broker() && !oddities.any(|oddity| oddity.is_leaderless())
    }

    fn has_fault(&self, kind: FaultKind) -> bool {
        let NemesisList(kinds, choice) = &self.nemesis;
        *choice == Choice::Named && kinds.contains(&kind)
    }

    /// Whether a fault of the run may destroy writes that a broker has not synced.
    pub(crate) fn may_lose_unsynced(&self) -> bool {
        let leaves_kinds_open = self.nemesis.1 != Choice::Named;
        let is_named = |kind: FaultKind| kind.loses_unsynced() && self.has_fault(kind);
        leaves_kinds_open || FaultKind::every().any(is_named)
    }

    pub(crate) fn moves_replicas(&self) -> bool {
        self.has_fault(FaultKind::Reassign) || self.has_fault(FaultKind::AddBroker)
    }

    /// Reads the target file, unless the cluster is external or of the reference broker.
    pub fn target(&self) -> Result<Option<TargetCluster>, SourceError> {
        let file = match self.get(&flags::TARGET) {
            _ if self.is_external() => return Ok(None),
            Broker::Named(Target::Broker) => return Ok(None),
            Broker::Named(Target::Kafka) => TargetFile::kafka()?,
            Broker::File(path) => TargetFile::read(&path)?,
        };
        let mut target = TargetCluster::new(file);
        target.durability = self.resolved(&flags::DURABILITY);
        target.spellings = self.broker_config_spellings.clone();
        target.min_insync_replicas = self.resolved(&flags::MIN_INSYNC_REPLICAS).unsigned_abs();
        let program = self.get(&flags::BROKER_BINARY);
        // A node's command begins in the folder of the target file.
        let program = program.map(|path| std::path::absolute(&path).unwrap_or(path));
        target.program = program.map(|path| path.display().to_string());
        target.upgrade_image = self.workload.get(&UPGRADE_IMAGE);
        target.upgrades = self.has_fault(FaultKind::Upgrade);
        target.adds_broker = self.has_fault(FaultKind::AddBroker);
        Ok(Some(target))
    }

    /// Opens the configured driver, if there is one. With `lock`, no other run can use its cluster
    /// until the last clone is dropped. An error comes with the exit code that it calls for.
    pub fn open_driver(&self, lock: bool) -> Result<Option<OpenDriver>, (Exit, String)> {
        if let Some(selection) = self.selected_pods() {
            return OpenDriver::of_pods(selection, &self.access, lock, &self.limits()).map(Some);
        }
        let file = self.get(&flags::DRIVER);
        let compose = self.get(&flags::COMPOSE);
        let copy = CopyOptions {
            for_disks: FaultKind::every().any(|kind| kind.needs_data() && self.has_fault(kind)),
            may_reach_outside: self.workload.get(&ALLOW_OUTSIDE_ACCESS),
        };
        OpenDriver::open(
            file.as_deref(),
            compose
                .as_deref()
                .map(|path| (path, self.text(&flags::COMPOSE_PROJECT))),
            &self.access,
            (lock, copy),
            &self.limits(),
        )
    }

    /// Asks the cluster at `--bootstrap` how many brokers it has; `None` if it does not respond.
    pub fn count_brokers(&self) -> Option<u32> {
        crate::driver::count_brokers(self.text(&flags::BOOTSTRAP)?, &self.access, &self.limits())
    }

    /// The settings of the workload's clients.
    pub fn client_settings(&self, bootstrap: &str, access: &Access) -> ClientSettings {
        let mut tuning = access.for_librdkafka();
        if self.workload.existing_topic().is_some() {
            let level = self.workload.isolation_level();
            tuning.push(("isolation.level".to_owned(), level.to_owned()));
        }
        let mut settings = ClientSettings {
            bootstrap: bootstrap.to_owned(),
            acks: self.workload.get(&flags::ACKS),
            idempotence: self.workload.is_idempotent(),
            delivery_timeout: self.workload.get(&flags::DELIVERY_TIMEOUT),
            tuning,
            library: self.library(),
            options: self.workload.client_options(),
            identity: ClientIdentity::default(),
        };
        settings.options.uses_any_broker = self.is_leaderless();
        settings.options.first_turn = std::sync::Arc::default();
        if self.workload.compacts() {
            let plans = self
                .workload
                .plan_spec(self.seed, self.resolved(&flags::PARTITIONS));
            settings = settings.with_record_keys(plans.writers);
        }
        let of_topic = [
            self.get(&flags::TOPIC_CONFIG),
            self.get(&flags::BROKER_CONFIG),
        ]
        .concat();
        self.workload
            .set_formats(&mut settings, self.seed, &of_topic);
        match self.is_simulated() {
            true => settings,
            false => settings.for_real_cluster(),
        }
    }

    fn library(&self) -> Library {
        match self.is_simulated() || self.workload.asks_for_own_client() {
            true => Library::Own,
            false => Library::Librdkafka,
        }
    }

    /// The version of the run's transactions, unless the cluster decides it.
    pub fn transaction_version(&self) -> Option<TransactionVersion> {
        let usual = match self.library() {
            Library::Librdkafka => Some(TransactionVersion::V1),
            // Oddities may hide the newest versions of requests.
            Library::Own if !self.oddities().is_empty() => Some(TransactionVersion::V1),
            Library::Own => self.is_simulated().then_some(TransactionVersion::V2),
        };
        let version = self.workload.transaction_version().or(usual);
        version.filter(|_| self.workload.get(&flags::TRANSACTIONS))
    }

    /// The checker's profile: the guarantees that these settings give.
    pub(crate) fn profile(&self) -> &'static str {
        // A sole replica that syncs cannot lose a write to another leader, unless it is moved.
        let sole_replica = self.resolved(&flags::REPLICATION_FACTOR) == 1
            && self.resolved(&flags::DURABILITY) == DurabilityName::Fsync
            && !self.is_external()
            && !self.moves_replicas();
        match self.workload.get(&flags::ACKS) {
            _ if self.workload.get(&flags::TRANSACTIONS) => "txn",
            Acks::Zero => "at-most-once",
            Acks::One if !sole_replica => "acks1",
            Acks::One | Acks::All => "safe",
        }
    }
}

#[cfg(test)]
impl Config {
    /// Three brokers, and a topic that is replicated on all of them.
    pub(crate) fn usual() -> Self {
        let mut config = Self::default();
        config.derive(&flags::DURABILITY, Some(DurabilityName::Fsync));
        config.derive(&flags::PARTITIONS, Some(6));
        config.derive(&flags::REPLICATION_FACTOR, Some(3));
        config.derive(&flags::MIN_INSYNC_REPLICAS, Some(2));
        config.derive(&flags::MESSAGES, Some(1));
        config.derive(&flags::RATE, Some(1.0));
        config.derive(&flags::MEMBERS, Some(0));
        config
    }
}
