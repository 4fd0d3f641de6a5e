//! Queries about fault kinds: their names, their requirements, and the runtimes that support them.
//!
//! The facts come from the definitions in `faults/`. `harness list nemeses` prints them, command
//! lines are checked against them, and the harness's fault suite verifies them.

use std::fmt;
use std::str::FromStr;

use crate::capability::Capability;
use crate::fault_effect::FaultEffect;
pub use crate::faults::FaultKind;
use crate::faults::{InAll, InHunts, Nesting, Outage};
use crate::node::ProcessCommand;

/// A runtime in which faults are injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Platform {
    /// Containers.
    Docker,
    /// Network namespaces.
    Namespaces,
    /// Plain processes behind the harness's TCP proxies.
    Local,
    /// An external cluster.
    External,
    /// The simulation.
    Sim,
}

impl Platform {
    /// All runtimes.
    pub const ALL: [Self; 5] = [
        Self::Docker,
        Self::Namespaces,
        Self::Local,
        Self::External,
        Self::Sim,
    ];

    /// Returns the name used by `--runtime`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Namespaces => "namespaces",
            Self::Local => "local",
            Self::External => "external",
            Self::Sim => "sim",
        }
    }
}

/// Whose cluster a hunt runs on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HuntedCluster {
    /// The user runs it.
    External,
    /// The harness starts it, with another broker than the reference broker.
    OwnTarget,
    /// The harness starts or simulates the reference broker.
    Reference,
}

impl FaultKind {
    /// The four basic kinds, which every runtime that starts its own brokers supports.
    pub const BASIC: [Self; 4] = [
        Self::Partition,
        Self::Kill,
        Self::Pause,
        Self::DelayWatermark,
    ];

    /// Returns every kind that some runtime supports, in the order of the documentation.
    pub fn every() -> impl Iterator<Item = Self> {
        let kinds = Self::REGISTERED.iter().copied();
        kinds.filter(|kind| kind.platforms().next().is_some())
    }

    /// Returns the kinds that a runtime supports.
    pub fn offered(platform: Platform) -> impl Iterator<Item = Self> {
        Self::every().filter(move |kind| kind.fidelity(platform).is_some())
    }

    /// Returns the kinds that `all` and `random` stand for. A correct broker loses no data under
    /// them. The manual lists them, and users' jobs rely on that list.
    pub fn usual(platform: Platform) -> impl Iterator<Item = Self> {
        Self::offered(platform).filter(move |kind| match kind.definition().in_all {
            // An external cluster has further kinds only if its driver has agents.
            InAll::Yes | InAll::NotSimulated if platform == Platform::External => {
                kind.needs(Capability::Cuts) || kind.is_of_clients() || !kind.commands().is_empty()
            }
            InAll::Yes => true,
            InAll::OnlySimulated => platform == Platform::Sim,
            InAll::NotSimulated => platform != Platform::Sim,
            InAll::No => false,
        })
    }

    /// Whether a hunt draws it, if the cluster offers it and the user names no kinds. `is_in_all`
    /// says whether `--nemesis all` includes it on that cluster.
    pub fn is_hunted(self, cluster: HuntedCluster, is_in_all: bool) -> bool {
        let is_own = cluster != HuntedCluster::External;
        match self.definition().in_hunts {
            // These happen in the harness's own proxy, or to its own clients.
            InHunts::Yes if self.is_of_the_wire() || self.is_of_clients() => true,
            // The data of a user's cluster is touched only on request.
            InHunts::Yes if self.definition().in_all == InAll::No => is_own || !self.needs_data(),
            InHunts::Yes => is_in_all,
            InHunts::OnOwnClusters => is_own,
            InHunts::OnReferenceBroker => cluster == HuntedCluster::Reference,
            InHunts::No => false,
        }
    }

    /// Returns the name used on the command line and in histories.
    pub fn name(self) -> &'static str {
        self.definition().name
    }

    /// Returns the name used in sentences, where `partition` alone means a topic's partition.
    pub fn title(self) -> &'static str {
        self.definition().title.unwrap_or(self.name())
    }

    /// Returns one line for `harness list` and `--help`.
    pub fn about(self) -> &'static str {
        self.definition().about
    }

    /// Describes how a runtime implements the fault, and how faithfully. `None` means unsupported.
    pub fn fidelity(self, platform: Platform) -> Option<&'static str> {
        let runtimes = &self.definition().runtimes;
        match platform {
            Platform::Docker => runtimes.docker,
            Platform::Namespaces => runtimes.namespaces,
            Platform::Local => runtimes.local,
            Platform::External => runtimes.external,
            Platform::Sim => runtimes.sim,
        }
    }

    /// Returns the runtimes that support it.
    pub fn platforms(self) -> impl Iterator<Item = Platform> {
        let supports = move |platform: &Platform| self.fidelity(*platform).is_some();
        Platform::ALL.into_iter().filter(supports)
    }

    /// Whether other faults may start and end while it is active.
    pub fn holds(self) -> bool {
        self.definition().nesting == Nesting::Outer
    }

    /// Whether a chain can have it. The others take steps of their own, or depend on a measurement
    /// that an overlapping fault would spoil.
    pub fn can_be_chained(self) -> bool {
        self.definition().can_be_chained
    }

    /// Whether it takes its targets down, or freezes them, for its whole duration.
    pub fn stops_brokers(self) -> bool {
        self.definition().outage != Outage::None
    }

    /// Whether it ends the processes of its targets, which lose what they have only in memory.
    pub fn ends_processes(self) -> bool {
        self.stops_brokers() && self != Self::Pause
            || self.commands().contains(&ProcessCommand::Start)
            || self.needs(Capability::Rollouts)
    }

    /// Returns what it does to its targets.
    pub fn effects(self) -> &'static [FaultEffect] {
        self.definition().effects
    }

    /// Whether the machines of its targets lose power.
    pub fn is_power_loss(self) -> bool {
        self.definition().outage == Outage::Machines
    }

    /// Whether its targets may lose writes that they have not synced.
    pub fn loses_unsynced(self) -> bool {
        self.definition().loses_unsynced
    }

    /// Returns what it needs of a cluster.
    pub fn capabilities(self) -> &'static [Capability] {
        self.definition().needs
    }

    /// Whether it needs this of a cluster.
    pub fn needs(self, capability: Capability) -> bool {
        self.capabilities().contains(&capability)
    }

    /// Returns the reason for the first of its capabilities that a cluster `lacks`.
    pub fn why_not<T>(self, lacks: impl FnMut(Capability) -> Option<T>) -> Option<T> {
        self.capabilities().iter().copied().find_map(lacks)
    }

    /// Returns the commands that apply and heal it. Empty if these commands cannot.
    pub fn commands(self) -> &'static [ProcessCommand] {
        let commands = self.capabilities().iter().find_map(|it| match it {
            Capability::Commands(commands) => Some(*commands),
            _ => None,
        });
        commands.unwrap_or_default()
    }

    /// Whether it needs access to the brokers' data directories.
    pub fn needs_data(self) -> bool {
        self.is_of_disks() || self.needs(Capability::ReplaceableDisks)
    }

    /// Whether it needs a fault-injecting disk.
    pub fn is_of_disks(self) -> bool {
        self.needs(Capability::FaultyDisks)
    }

    /// Whether it acts when a thread reaches a point of its disk.
    pub fn is_at_points(self) -> bool {
        self.needs(Capability::DiskPoints)
    }

    /// Whether it holds one request or response between brokers.
    pub fn is_hold(self) -> bool {
        self.needs(Capability::Holds)
    }

    /// Whether it acts on the network between nodes, or between nodes and clients.
    pub fn is_of_links(self) -> bool {
        self.needs(Capability::Links)
    }

    /// Whether an agent on the nodes applies it. A power loss uses one to silence its node.
    pub fn needs_agent(self) -> bool {
        self.needs(Capability::Agent) || self.needs(Capability::Cuts)
    }

    /// Whether it acts on requests and responses, and so needs the Kafka proxy.
    pub fn is_of_the_wire(self) -> bool {
        self.needs(Capability::KafkaProxy)
    }

    /// Whether it acts on HTTP requests to a supporting service.
    pub fn is_of_http(self) -> bool {
        self.needs(Capability::HttpProxy)
    }

    /// Whether it acts on workload clients rather than on brokers.
    pub fn is_of_clients(self) -> bool {
        self.needs(Capability::ClientProcesses)
    }

    /// Whether it acts on the user's application.
    pub fn is_of_application(self) -> bool {
        self.needs(Capability::Application)
    }

    /// Whether it needs control of the brokers, and not only their API or the programs on the
    /// harness's side.
    pub fn needs_brokers(self) -> bool {
        let is_local = self.is_of_clients() || self.is_of_the_wire() || self.is_of_application();
        !is_local && !self.needs(Capability::Reassignments)
    }

    /// Whether it does nothing but make one broker unavailable for a while.
    pub fn is_of_one_process(self) -> bool {
        self.definition().outage == Outage::OneProcess
    }

    /// Whether it targets a single workload client, so each client needs a distinct id.
    pub fn needs_client_ids(self) -> bool {
        self.needs(Capability::ClientIds)
    }

    /// Whether it needs at least two brokers.
    pub fn needs_two_brokers(self) -> bool {
        self.is_between_nodes() || self.needs(Capability::TwoBrokers)
    }

    /// Whether it acts on links between nodes alone, and not on those of clients.
    pub(crate) fn is_between_nodes(self) -> bool {
        matches!(self, Self::Partition | Self::OneWay)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The error for a value of `--nemesis` that is not a fault kind.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown nemesis `{0}`; use a name from `harness list nemeses`, a list of names \
     (partition,kill), or none"
)]
pub struct UnknownFault(pub String);

impl FromStr for FaultKind {
    type Err = UnknownFault;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::every().find(|kind| kind.name() == text);
        found.ok_or_else(|| UnknownFault(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_one_name_on_the_command_line_and_in_json() {
        for kind in FaultKind::REGISTERED {
            assert_eq!(kind.name().parse(), Ok(*kind));
            assert_eq!(serde_json::json!(kind), kind.name());
            assert!(!kind.about().is_empty(), "{kind}");
        }
    }

    #[test]
    fn a_kind_with_driver_commands_is_offered_on_external_clusters() {
        for kind in FaultKind::every().filter(|kind| !kind.commands().is_empty()) {
            assert!(kind.fidelity(Platform::External).is_some(), "{kind}");
        }
    }

    #[test]
    fn hunts_draw_a_risky_kind_only_where_it_is_promised() {
        use HuntedCluster::{External, OwnTarget, Reference};
        let hunted = |kind: FaultKind, is_in_all| {
            [External, OwnTarget, Reference].map(|cluster| kind.is_hunted(cluster, is_in_all))
        };
        assert_eq!(hunted(FaultKind::Kill, true), [true; 3]);
        assert_eq!(hunted(FaultKind::Clock, false), [false; 3]);
        assert_eq!(hunted(FaultKind::ErrorCode, false), [true; 3]);
        assert_eq!(hunted(FaultKind::KillFollowers, false), [false, true, true]);
        assert_eq!(hunted(FaultKind::NewDisk, false), [false, false, true]);
        for kind in [
            FaultKind::BitFlip,
            FaultKind::Truncation,
            FaultKind::ApplicationStop,
        ] {
            assert_eq!(hunted(kind, false), [false; 3], "{kind}");
        }
    }

    #[test]
    fn making_a_fault_milder_comes_to_an_end() {
        let kinds = |action| {
            let steps = std::iter::successors(Some(action), crate::Action::milder).take(10);
            Vec::from_iter(steps.map(|action| action.kind().name()))
        };
        for kind in FaultKind::every() {
            for seed in 0..20 {
                assert!(kinds(kind.draw_action(seed, 3, 2)).len() < 10, "{kind}");
            }
        }
        let torn = FaultKind::TornWrites.draw_action(1, 3, 2);
        assert_eq!(kinds(torn), ["torn-writes", "lose-unsynced", "kill"]);
        let target = crate::Target::Controller;
        let with_clients = crate::Action::Partition {
            shape: crate::Shape::Isolate { target },
            spares: Vec::new(),
            only: Vec::new(),
            clients: true,
        };
        assert_eq!(
            kinds(with_clients),
            ["partition", "partition", "port-partition"]
        );
    }

    /// One more kind would change the schedule of every seed.
    #[test]
    fn the_kinds_of_all_and_random_never_change() {
        let counts = Platform::ALL.map(|platform| FaultKind::usual(platform).count());
        assert_eq!(counts, [35, 35, 26, 8, 18]);
    }
}
