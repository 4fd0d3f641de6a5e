//! The effective value of each setting whose default depends on other flags.

use clap::ValueEnum as _;
use harness_base::flag::{Flag, Settings};
use harness_cluster::artifacts::lacks_groups;
use harness_cluster::runtime::doctor;
use harness_cluster::runtime::driver::pods::Selection;
use harness_kafka::wire::odd::Oddity;
use harness_run::MIN_ISR;
use harness_workload::clients::Acks;
use harness_workload::clients::Feature;
use nemesis_core::{FaultKind, Platform};

use super::{
    Choice, DurabilityName, NemesisList, RunOptions, RuntimeName, Setting, SubVia, Target,
    Workload, flags,
};

/// Default number of group members: the fewest between which partitions can move.
const MEMBERS: u32 = 2;

impl RunOptions {
    /// Returns these flags with the defaults that suit the runtime and the broker binary.
    pub fn sized(&self) -> Self {
        if self.runtime() == RuntimeName::Sim {
            return self.for_simulation();
        }
        let mut sized = self.clone();
        let described = self.target_file().and_then(|file| file.brokers());
        if let Some(brokers) = described.filter(|_| !self.is_given(&flags::BROKERS)) {
            sized.derive(&flags::BROKERS, brokers);
        }
        sized.adopt_differences();
        sized.groupless = self
            .get(&flags::BROKER_BINARY)
            .is_some_and(|path| self.is_our_broker() && lacks_groups(&path));
        sized.leave_time_for_faults();
        sized
    }

    /// Takes what the target file declares, unless a flag says otherwise.
    fn adopt_differences(&mut self) {
        let Some(differences) = self.target_file().map(|file| file.differences()) else {
            return;
        };
        if differences.is_leaderless && !self.is_given(&flags::LEADERLESS) {
            self.derive(&flags::LEADERLESS, true);
        }
        if differences.has_coordinators_on_disk && !self.is_given(&flags::COORDINATORS_ON_DISK) {
            self.derive(&flags::COORDINATORS_ON_DISK, true);
        }
        for (flag, bound) in [
            (&flags::VISIBILITY_DELAY, differences.visibility_delay),
            (&flags::SEARCH_TOLERANCE, differences.search_tolerance),
        ] {
            if let Some(bound) = bound.filter(|_| !self.is_given(flag)) {
                self.derive(flag, bound);
            }
        }
    }

    pub fn target(&self) -> Target {
        self.get(&flags::TARGET).target()
    }

    pub fn nemesis(&self) -> NemesisList {
        let is_external = self.runtime() == RuntimeName::External;
        let bare = self.get(&flags::WORKLOAD) == Workload::LargeBatch
            || is_external
            || self.is_given(&flags::CONFORM);
        match &self.get(&flags::NEMESIS) {
            Some(NemesisList(named, Choice::Named)) => NemesisList(named.clone(), Choice::Named),
            Some(NemesisList(_, choice)) => {
                // Omit disk faults where the harness cannot provide the disks.
                let disks = self.platform() == Platform::Sim
                    || doctor::disks_possible_on(self.platform()).is_ok();
                let (driven, target) = (self.driven.as_ref(), self.target_file());
                let layout = self.layout();
                let is_described = target.is_some() || !layout.services.is_empty();
                let facts = self.facts();
                let may_overlap = self.get(&flags::OVERLAP) || *choice == Choice::Random;
                let possible = |kind: &FaultKind| {
                    (disks || !kind.is_of_disks())
                        && facts.promises_kind(*kind, may_overlap)
                        && (self.get(&flags::BOOTSTRAP).is_none() || kind.is_of_clients())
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
            None => {
                let is_possible = |kind: &FaultKind| {
                    (self.get(&flags::BROKERS) > 1 || self.layout().rules_out(*kind).is_none())
                        && self.why_not_on_target(*kind).is_none()
                };
                let kinds = [FaultKind::Partition, FaultKind::Kill, FaultKind::Pause].into_iter();
                NemesisList(kinds.filter(is_possible).take(1).collect(), Choice::Named)
            }
        }
    }

    /// Number of group members, in addition to the consumers with assigned partitions.
    pub fn members(&self) -> u32 {
        // A schedule file sets `members` itself if its run had any.
        let is_only_role =
            self.adapter_lacks(Feature::Produce) && self.adapter_lacks(Feature::Assign);
        let usual = (self.is_our_broker() || is_only_role)
            && !self.adapter_lacks(Feature::Groups)
            && !self.groupless
            && self.get(&flags::SUB_VIA) == SubVia::Assign
            && self.get(&flags::WORKLOAD) != Workload::LargeBatch
            && self.get(&flags::SCHEDULE).is_none();
        self.get(&flags::MEMBERS)
            .unwrap_or(if usual { MEMBERS } else { 0 })
    }

    pub fn has_group(&self) -> bool {
        self.get(&flags::SUB_VIA) == SubVia::Subscribe || self.members() > 0
    }

    /// Whether the broker under test is known to be the reference broker.
    pub fn is_our_broker(&self) -> bool {
        self.target() == Target::Broker && self.runtime() != RuntimeName::External
    }

    pub fn odd(&self) -> Vec<Oddity> {
        self.get(&flags::ODD).unwrap_or_default().0
    }

    /// The platform on which faults are injected. Docker and namespaces support the same faults; if
    /// `auto` resolves to another runtime, that is detected later.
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

    pub fn min_insync_replicas(&self) -> i32 {
        let most = i32::from(self.replication_factor());
        let set = |settings: &[Setting]| {
            let mut all = settings.iter().rev();
            let (_, value) = all.find(|(name, _)| name.replace('-', ".") == MIN_ISR)?;
            value.parse().ok()
        };
        let own = self.runtime() != RuntimeName::External;
        let of_brokers = set(&self.get(&flags::BROKER_CONFIG)).filter(|_| own);
        let given = set(&self.get(&flags::TOPIC_CONFIG)).or(self.get(&flags::MIN_INSYNC_REPLICAS));
        given.or(of_brokers).unwrap_or(most.min(2))
    }

    /// When the broker considers a write durable.
    pub fn durability(&self) -> DurabilityName {
        // The default is the one that the target ships with.
        let usual = match self.target() {
            Target::Broker => DurabilityName::Fsync,
            Target::Kafka => DurabilityName::Replicated,
        };
        self.configured_durability()
            .or(self.get(&flags::DURABILITY))
            .or_else(|| self.target_file()?.durability())
            .unwrap_or(usual)
    }

    /// The durability that the user has declared for a cluster that is not ours to configure.
    pub(crate) fn declared_durability(&self) -> Option<DurabilityName> {
        let is_external = self.runtime() == RuntimeName::External;
        let given = self.get(&flags::DURABILITY);
        given.filter(|durability| is_external || *durability == DurabilityName::Shared)
    }

    /// Whether no broker's disk holds anything that must survive.
    pub fn has_shared_storage(&self) -> bool {
        self.durability() == DurabilityName::Shared
    }

    /// The reference broker's durability, where `--broker-config` sets it.
    pub(super) fn configured_durability(&self) -> Option<DurabilityName> {
        let mut settings = self.get(&flags::BROKER_CONFIG).into_iter().rev();
        let (_, value) = settings.find(|(name, _)| name == "durability" && self.is_our_broker())?;
        DurabilityName::from_str(&value, true).ok()
    }

    /// Number of messages to be acknowledged.
    pub fn messages(&self) -> u64 {
        self.get(&flags::MESSAGES)
            .unwrap_or(match self.get(&flags::WORKLOAD) {
                Workload::LargeBatch => 5000,
                _ => 100_000,
            })
    }

    pub fn partitions(&self) -> i32 {
        self.get(&flags::PARTITIONS)
            .unwrap_or(match self.get(&flags::WORKLOAD) {
                Workload::LargeBatch => 3,
                _ => 6,
            })
    }

    /// Messages per second; 0 is unlimited.
    pub fn rate(&self) -> f64 {
        let needed = 1.25 * self.messages() as f64 / self.get(&flags::TIME).as_secs_f64().max(1.0);
        self.get(&flags::RATE).unwrap_or(needed)
    }

    pub fn replication_factor(&self) -> i16 {
        let brokers = i16::try_from(self.get(&flags::BROKERS)).unwrap_or(i16::MAX);
        self.get(&flags::REPLICATION_FACTOR)
            .unwrap_or(brokers.min(3))
    }

    /// Whether producers are idempotent, which librdkafka allows only with acks=all.
    pub fn idempotence(&self) -> bool {
        self.get(&flags::ACKS) == Acks::All
            && !self.get(&flags::NO_IDEMPOTENCE)
            && !self.adapter_lacks_idempotence()
    }

    /// Whether the harness can control the broker processes of an external cluster.
    pub(crate) fn is_driven(&self) -> bool {
        self.get(&flags::DRIVER).is_some()
            || self.get(&flags::COMPOSE).is_some()
            || self.get(&flags::SELECTOR).is_some()
    }

    /// The cluster of `--kubernetes` and `--selector`.
    pub(crate) fn selected_pods(&self) -> Option<Selection> {
        harness_run::selected_pods(self, self.durability())
    }

    /// The runtime, taking `--bootstrap`, `--driver` and `--compose` into account.
    pub fn runtime(&self) -> RuntimeName {
        if self.get(&flags::BOOTSTRAP).is_some() || self.is_driven() {
            return RuntimeName::External;
        }
        self.get(&flags::RUNTIME)
    }

    /// Scales the defaults down for a simulation, where the number of seeds matters most.
    pub fn for_simulation(&self) -> Self {
        let mut args = self.clone();
        args.derive(&flags::MESSAGES, self.get(&flags::MESSAGES).or(Some(3000)));
        args.derive(&flags::PARTITIONS, self.get(&flags::PARTITIONS).or(Some(3)));
        args.derive_default(&flags::BATCH, 8);
        // Batches are already as small as a trickle producer's.
        args.derive_default(&flags::TRICKLES, 0);
        args.derive_default(&flags::SIZE, 100..=1000);
        args.leave_time_for_faults();
        args
    }

    /// Replaces the default of a flag that is not set.
    fn derive_default<T: Clone + PartialEq + Send + Sync>(
        &mut self,
        flag: &'static Flag<T>,
        value: T,
    ) {
        if !self.is_given(flag) && self.get(flag) == Settings::default().get(flag) {
            self.derive(flag, value);
        }
    }
}
