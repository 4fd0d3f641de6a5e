//! The configuration of a run, with every default resolved. Its settings are stored in
//! `workload.flags`. Unless a comment says otherwise, a field is a view of the flag of that name.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use broker_base::seeded_bug::SeededBug;
use checker_history::conformance;
use harness_base::exit::Exit;
use harness_base::flag::{Flag, InHunts, Optional, Shrink};
use harness_base::source::SourceError;
use harness_cluster::runtime::RuntimeName;
use harness_cluster::runtime::docker::CopyOptions;
use harness_cluster::runtime::driver::pods::Selection;
use harness_cluster::runtime::sim::Ambush;
use harness_cluster::target::{DurabilityName, Setting, Target};
use harness_cluster::target_file::{TargetCluster, TargetFile};
use harness_kafka::kafka::TransactionVersion;
use harness_kafka::kafka::VersionLimits;
use harness_kafka::secure::{Access, concealed};
use harness_kafka::wire::odd::{Latency, Oddity};
use harness_workload::clients::{Acks, ClientIdentity, ClientOptions, ClientSettings, Library};
use harness_workload::workloads::WorkloadSpec;
use nemesis_core::{Chain, FaultKind};
use serde::{Deserialize, Serialize, Serializer};

use crate::allowances::ALLOW_OUTSIDE_ACCESS;
use crate::driver::OpenDriver;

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

/// Everything that decides a run, apart from its faults.
///
/// Its serialised form holds no secret: like a stored run, it names the file of the clients'
/// credentials.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Config {
    pub seed: u64,
    /// How the faults were chosen, for the history: `partition,kill`, `all` or `random`.
    pub nemesis: String,
    /// What must happen for the run to be valid.
    #[serde(skip)]
    pub asked: checker_history::note::Asked,
    pub cluster: ClusterConfig,
    /// The topic that the run creates. It is the default for a run on an existing topic.
    pub topic: TopicConfig,
    pub clients: ClientConfig,
    pub workload: WorkloadSpec,
    /// Which faults of the schedule wait for triggers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub chains: Vec<Chain>,
    pub ambush: Option<Ambush>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<Branch>,
    /// The simulation's flags as text, for the history.
    pub simulation: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted_cases: Vec<AcceptedCases>,
    /// The conformance cases of the run of `--baseline`.
    #[serde(skip)]
    pub baseline: Vec<conformance::CaseResult>,
    pub fail_fast: bool,
    /// Whether the faults end once the cluster has stalled, so that the next run begins sooner. The
    /// cluster still gets its whole recovery limit afterwards.
    #[serde(skip)]
    pub(crate) ends_faults_at_stall: bool,
    /// Which of `brokers`, `partitions`, `replication-factor`, `min-insync-replicas` and
    /// `durability` the user set. A default adapts to an external cluster, and an explicit value
    /// does not.
    pub explicit: BTreeSet<String>,
    pub keep: bool,
    pub out: PathBuf,
    /// The run's folder, if the caller has created it. Otherwise it is created in `out`.
    pub folder: Option<PathBuf>,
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

/// The cluster under test.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct ClusterConfig {
    pub runtime: RuntimeName,
    pub brokers: u32,
    pub target: Target,
    /// The file of `--target FILE`, which [`Target::Kafka`] then stands for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_file: Option<PathBuf>,
    pub image: Option<String>,
    pub broker_binary: Option<PathBuf>,
    /// `--broker-config`, and the settings that compaction or an application needs.
    #[serde(serialize_with = "without_secrets")]
    pub broker_config: Vec<Setting>,
    /// See [`TargetCluster::spellings`].
    #[serde(skip)]
    pub broker_config_spellings: BTreeMap<Setting, String>,
    pub durability: DurabilityName,
    #[serde(serialize_with = "by_name")]
    pub seeded_bug: Option<SeededBug>,
    pub odd: Vec<Oddity>,
    /// Makes the brokers of a simulation slow, to test the limits. It has no flag.
    #[serde(skip)]
    pub latency: Option<Latency>,
    pub bootstrap: Option<String>,
    pub driver: Option<PathBuf>,
    pub compose: Option<PathBuf>,
    pub compose_project: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubernetes: Option<Selection>,
    /// The faults that the driver or the compose project offers.
    pub driver_faults: Option<Vec<FaultKind>>,
    /// The driver, if the caller has opened it already.
    #[serde(skip)]
    pub open_driver: Option<OpenDriver>,
}

/// The run's topics.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct TopicConfig {
    pub partitions: i32,
    pub replication_factor: i16,
    pub min_insync_replicas: i32,
    /// `--topic-config`, and the settings that compaction needs.
    #[serde(serialize_with = "without_secrets")]
    pub settings: Vec<Setting>,
}

/// How clients connect to the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ClientConfig {
    /// What `--client-config-file` and `--client-config` resolve to.
    pub access: Access,
    pub secure: bool,
    pub prefix: String,
    /// A topic that is never deleted, even if a killed run created it.
    #[serde(default)]
    pub spared_topic: Option<String>,
    /// The options of the simulation's client.
    pub options: ClientOptions,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self {
            runtime: RuntimeName::Auto,
            brokers: 3,
            target: Target::Broker,
            target_file: None,
            image: None,
            broker_binary: None,
            broker_config: Vec::new(),
            broker_config_spellings: BTreeMap::new(),
            durability: DurabilityName::Fsync,
            seeded_bug: None,
            odd: Vec::new(),
            latency: None,
            bootstrap: None,
            driver: None,
            compose: None,
            compose_project: None,
            kubernetes: None,
            driver_faults: None,
            open_driver: None,
        }
    }
}

impl Default for TopicConfig {
    fn default() -> Self {
        Self {
            partitions: 6,
            replication_factor: 3,
            min_insync_replicas: 2,
            settings: Vec::new(),
        }
    }
}

impl TopicConfig {
    pub(crate) fn expires(&self) -> bool {
        harness_workload::workloads::has_retention(&self.settings)
    }
}

impl Config {
    /// Whether the cluster and its clients run in simulated time.
    pub fn is_simulated(&self) -> bool {
        self.cluster.runtime == RuntimeName::Sim
    }

    pub(crate) fn is_external(&self) -> bool {
        self.cluster.runtime == RuntimeName::External
    }

    pub(crate) fn is_reference_broker(&self) -> bool {
        self.cluster.target == Target::Broker && !self.is_external()
    }

    pub(crate) fn is_known_to_have_leaders(&self) -> bool {
        let mut oddities = self.cluster.odd.iter();
        self.is_reference_broker() && !oddities.any(|oddity| oddity.is_leaderless())
    }

    fn has_fault(&self, kind: FaultKind) -> bool {
        self.nemesis.split(',').any(|it| it == kind.name())
    }

    /// Whether a fault of the run may destroy writes that a broker has not synced.
    pub(crate) fn may_lose_unsynced(&self) -> bool {
        let leaves_kinds_open = matches!(self.nemesis.as_str(), "all" | "random");
        let is_named = |kind: FaultKind| kind.loses_unsynced() && self.has_fault(kind);
        leaves_kinds_open || FaultKind::every().any(is_named)
    }

    pub(crate) fn moves_replicas(&self) -> bool {
        self.has_fault(FaultKind::Reassign) || self.has_fault(FaultKind::AddBroker)
    }

    /// Reads the target file, unless the cluster is external or of the reference broker.
    pub fn target(&self) -> Result<Option<TargetCluster>, SourceError> {
        let file = match (self.cluster.target, &self.cluster.target_file) {
            _ if self.is_external() => return Ok(None),
            (Target::Broker, _) => return Ok(None),
            (Target::Kafka, None) => TargetFile::kafka()?,
            (Target::Kafka, Some(path)) => TargetFile::read(path)?,
        };
        let mut target = TargetCluster::new(file);
        target.durability = self.cluster.durability;
        target.spellings = self.cluster.broker_config_spellings.clone();
        target.min_insync_replicas = self.topic.min_insync_replicas.unsigned_abs();
        target.upgrade_image = self.workload.flags.get(&UPGRADE_IMAGE);
        target.upgrades = self.has_fault(FaultKind::Upgrade);
        target.adds_broker = self.has_fault(FaultKind::AddBroker);
        Ok(Some(target))
    }

    /// Opens the configured driver, if there is one. With `lock`, no other run can use its cluster
    /// until the last clone is dropped. An error comes with the exit code that it calls for.
    pub fn open_driver(&self, lock: bool) -> Result<Option<OpenDriver>, (Exit, String)> {
        if let Some(selection) = self.cluster.kubernetes.clone() {
            return OpenDriver::of_pods(selection, &self.clients.access, lock, &self.limits())
                .map(Some);
        }
        let (file, compose) = (&self.cluster.driver, &self.cluster.compose);
        let copy = CopyOptions {
            for_disks: FaultKind::every().any(|kind| kind.needs_data() && self.has_fault(kind)),
            may_reach_outside: self.workload.flags.get(&ALLOW_OUTSIDE_ACCESS),
        };
        OpenDriver::open(
            file.as_deref(),
            compose
                .as_deref()
                .map(|it| (it, self.cluster.compose_project.as_deref())),
            &self.clients.access,
            (lock, copy),
            &self.limits(),
        )
    }

    /// Asks the cluster at `--bootstrap` how many brokers it has; `None` if it does not respond.
    pub fn count_brokers(&self) -> Option<u32> {
        crate::driver::count_brokers(
            self.cluster.bootstrap.as_deref()?,
            &self.clients.access,
            &self.limits(),
        )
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
            acks: self.workload.acks,
            idempotence: self.workload.idempotence,
            delivery_timeout: self.workload.delivery_timeout,
            tuning,
            library: self.library(),
            options: self.clients.options.clone(),
            identity: ClientIdentity::default(),
        };
        settings.options.uses_any_broker = self.is_leaderless();
        settings.options.first_turn = std::sync::Arc::default();
        if self.workload.compacts() {
            let plans = self.workload.plan_spec(self.seed, self.topic.partitions);
            settings = settings.with_record_keys(plans.writers);
        }
        let of_topic = [&self.topic.settings[..], &self.cluster.broker_config].concat();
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
            Library::Own if !self.cluster.odd.is_empty() => Some(TransactionVersion::V1),
            Library::Own => self.is_simulated().then_some(TransactionVersion::V2),
        };
        let version = self.workload.transaction_version().or(usual);
        version.filter(|_| self.workload.transactions)
    }

    /// The checker's profile: the guarantees that these settings give.
    pub(crate) fn profile(&self) -> &'static str {
        // A sole replica that syncs cannot lose a write to another leader, unless it is moved.
        let sole_replica = self.topic.replication_factor == 1
            && self.cluster.durability == DurabilityName::Fsync
            && !self.is_external()
            && !self.moves_replicas();
        match self.workload.acks {
            _ if self.workload.transactions => "txn",
            Acks::Zero => "at-most-once",
            Acks::One if !sole_replica => "acks1",
            Acks::One | Acks::All => "safe",
        }
    }
}

fn without_secrets<S: Serializer>(settings: &[Setting], serializer: S) -> Result<S::Ok, S::Error> {
    let concealed = (settings.iter()).map(|(name, value)| (name, concealed::value(name, value)));
    serializer.collect_seq(concealed)
}

fn by_name<S: Serializer>(bug: &Option<SeededBug>, serializer: S) -> Result<S::Ok, S::Error> {
    bug.map(SeededBug::name).serialize(serializer)
}
