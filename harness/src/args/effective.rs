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

/// Members of the group beside the consumers: the fewest among whom partitions can move.
const MEMBERS: u32 = 2;

impl RunArgs {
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
                        && (self.has_places() || !kind.needs_client_ids())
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
            name => name
                .kind()
                .map_or(Platform::Namespaces, |kind| kind.platform()),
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
