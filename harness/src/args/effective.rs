//! The effective value of each setting whose default depends on other flags.

use clap::ValueEnum as _;
use harness_cluster::artifacts::lacks_groups;
use harness_cluster::runtime::disks;
use harness_kafka::wire::odd::Oddity;
use harness_run::MIN_ISR;
use harness_workload::clients::Acks;
use nemesis::{FaultKind, Platform};

use super::run_args::{BATCH, TRICKLES};
use super::target_args::setting_flags;
use super::{
    Choice, DurabilityName, NemesisList, RunArgs, RuntimeName, Setting, SubVia, Target, Workload,
};

/// Default number of group members: the fewest between which partitions can move.
const MEMBERS: u32 = 2;

impl RunArgs {
    /// Returns these flags with the defaults that suit the runtime and the broker binary.
    #[must_use]
    pub fn sized(&self) -> Self {
        match self.runtime() {
            RuntimeName::Sim => self.for_simulation(),
            _ => Self {
                brokers: (self.target_file().and_then(|file| file.brokers()))
                    .filter(|_| !self.is_given("brokers"))
                    .unwrap_or(self.brokers),
                groupless: self.broker_binary.as_deref().is_some_and(lacks_groups),
                ..self.clone()
            },
        }
    }

    #[must_use]
    pub fn nemesis(&self) -> NemesisList {
        let is_external = self.runtime() == RuntimeName::External;
        let bare = self.workload == Workload::LargeBatch || is_external;
        match &self.nemesis {
            Some(NemesisList(named, Choice::Named)) => NemesisList(named.clone(), Choice::Named),
            Some(NemesisList(_, choice)) => {
                // Omit disk faults where the harness cannot provide the disks.
                let disks =
                    self.platform() == Platform::Sim || disks::possible_on(self.platform()).is_ok();
                let (driven, target) = (self.driven.as_ref(), self.target_file());
                let layout = self.layout();
                let is_described = target.is_some() || !layout.services.is_empty();
                let possible = |kind: &FaultKind| {
                    (disks || !kind.is_of_disks())
                        && (self.bootstrap.is_none() || kind.is_of_clients())
                        && (self.has_places() || !kind.needs_client_ids())
                        && driven.is_none_or(|kinds| kinds.contains(kind))
                        && target.as_ref().is_none_or(|it| it.why_not(*kind).is_none())
                        && (!is_described || layout.rules_out(*kind).is_none())
                };
                // A driver with agents can offer what the isolating runtimes do.
                let platform = driven.map_or(self.platform(), |_| Platform::Namespaces);
                let kinds = FaultKind::usual(platform).filter(possible);
                NemesisList(kinds.collect(), *choice)
            }
            None if bare => NemesisList::default(),
            None => NemesisList(vec![FaultKind::Partition], Choice::Named),
        }
    }

    /// Number of group members, in addition to the consumers with assigned partitions.
    #[must_use]
    pub fn members(&self) -> u32 {
        // A schedule file sets `members` itself if its run had any.
        let usual = self.is_our_broker()
            && !self.groupless
            && self.sub_via == SubVia::Assign
            && self.workload != Workload::LargeBatch
            && self.schedule.is_none();
        self.members.unwrap_or(if usual { MEMBERS } else { 0 })
    }

    #[must_use]
    pub fn has_group(&self) -> bool {
        self.sub_via == SubVia::Subscribe || self.members() > 0
    }

    /// Whether this consumer is a group member. Those of `--members` are numbered last.
    #[must_use]
    pub fn is_member(&self, consumer: u32) -> bool {
        self.sub_via == SubVia::Subscribe || consumer >= self.consumers
    }

    /// Whether the broker under test is known to be the reference broker.
    #[must_use]
    pub fn is_our_broker(&self) -> bool {
        self.target.target == Target::Broker && self.runtime() != RuntimeName::External
    }

    #[must_use]
    pub fn odd(&self) -> &[Oddity] {
        self.odd.as_ref().map_or(&[], |list| &list.0)
    }

    /// The platform on which faults are injected. Docker and namespaces support the same faults; if
    /// `auto` resolves to another runtime, that is detected later.
    #[must_use]
    pub fn platform(&self) -> Platform {
        if let Some(platform) = self.target_platform() {
            return platform;
        }
        match self.runtime() {
            RuntimeName::Sim => Platform::Sim,
            name => name
                .kind()
                .map_or(Platform::Namespaces, |kind| kind.platform()),
        }
    }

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

    /// When the broker considers a write durable.
    #[must_use]
    pub fn durability(&self) -> DurabilityName {
        let usual = Self::usual_durability(self.target.target);
        self.configured_durability()
            .or(self.durability)
            .or_else(|| self.target_file()?.durability())
            .unwrap_or(usual)
    }

    /// The reference broker's durability, where `--broker-config` sets it.
    pub(super) fn configured_durability(&self) -> Option<DurabilityName> {
        let mut settings = self.target.broker_config.iter().rev();
        let (_, value) = settings.find(|(name, _)| name == "durability" && self.is_our_broker())?;
        DurabilityName::from_str(value, true).ok()
    }

    /// The default durability: the one the target ships with.
    #[must_use]
    pub fn usual_durability(target: Target) -> DurabilityName {
        match target {
            Target::Broker => DurabilityName::Fsync,
            Target::Kafka => DurabilityName::Replicated,
        }
    }

    /// The flags that select and configure the broker under test, to reproduce a run.
    pub fn target_flags(&self) -> impl Iterator<Item = String> {
        let topic = setting_flags("--topic-config", &self.topic_config);
        let mut flags = Vec::from_iter(self.target.flags());
        if let Some(path) = self.target_path() {
            flags[1] = path.display().to_string();
        }
        flags.into_iter().chain(topic)
    }

    /// Number of messages to be acknowledged.
    #[must_use]
    pub fn messages(&self) -> u64 {
        self.messages.unwrap_or(match self.workload {
            Workload::LargeBatch => 5000,
            _ => 100_000,
        })
    }

    #[must_use]
    pub fn partitions(&self) -> i32 {
        self.partitions.unwrap_or(match self.workload {
            Workload::LargeBatch => 3,
            _ => 6,
        })
    }

    /// Messages per second; 0 is unlimited.
    #[must_use]
    pub fn rate(&self) -> f64 {
        let needed = 1.25 * self.messages() as f64 / self.time.as_secs_f64().max(1.0);
        self.rate.unwrap_or(needed)
    }

    #[must_use]
    pub fn replication_factor(&self) -> i16 {
        let brokers = i16::try_from(self.brokers).unwrap_or(i16::MAX);
        self.replication_factor.unwrap_or(brokers.min(3))
    }

    /// Whether producers are idempotent, which librdkafka allows only with acks=all.
    #[must_use]
    pub fn idempotence(&self) -> bool {
        self.acks == Acks::All && !self.no_idempotence
    }

    /// Whether the harness can control the broker processes of an external cluster.
    #[must_use]
    pub fn is_driven(&self) -> bool {
        self.driver.is_some() || self.compose.is_some()
    }

    /// The runtime, taking `--bootstrap`, `--driver` and `--compose` into account.
    #[must_use]
    pub fn runtime(&self) -> RuntimeName {
        match self.bootstrap.is_some() || self.is_driven() {
            true => RuntimeName::External,
            false => self.runtime,
        }
    }

    /// Scales the defaults down for a simulation, where the number of seeds matters most.
    #[must_use]
    pub fn for_simulation(&self) -> Self {
        let mut args = self.clone();
        args.messages = self.messages.or(Some(3000));
        args.partitions = self.partitions.or(Some(3));
        if self.batch == BATCH && !self.is_given("batch") {
            args.batch = 8;
        }
        if self.trickles == TRICKLES && !self.is_given("trickles") {
            // Batches are already as small as a trickle producer's.
            args.trickles = 0;
        }
        if self.size == (100..=10_240) && !self.is_given("size") {
            args.size = 100..=1000;
        }
        args
    }
}
