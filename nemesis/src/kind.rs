//! Queries about fault kinds: their names, their requirements, and the runtimes that support them.
//!
//! The facts come from the definitions in `faults/`. `harness list nemeses` prints them, command
//! lines are checked against them, and the harness's fault suite verifies them.

use std::fmt;
use std::str::FromStr;

use crate::cluster::ProcessCommand;
pub use crate::faults::FaultKind;
use crate::faults::{Category, InAll, Need, Nesting};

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
    #[must_use]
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
    /// them. The set is fixed, so that existing seeds keep their schedules.
    pub fn usual(platform: Platform) -> impl Iterator<Item = Self> {
        Self::offered(platform).filter(move |kind| match kind.definition().in_all {
            // An external cluster has further kinds only if its driver has agents.
            InAll::Yes | InAll::NotSimulated if platform == Platform::External => {
                let commands = kind.definition().commands;
                *kind == Self::Partition || kind.is_of_clients() || !commands.is_empty()
            }
            InAll::Yes => true,
            InAll::OnlySimulated => platform == Platform::Sim,
            InAll::NotSimulated => platform != Platform::Sim,
            InAll::No => false,
        })
    }

    /// Returns the name used on the command line and in histories.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.definition().name
    }

    /// Returns the name used in sentences, where `partition` alone means a topic's partition.
    #[must_use]
    pub fn title(self) -> &'static str {
        match self {
            Self::Partition => "network partition",
            Self::OneWay => "one-way network partition",
            Self::PortPartition => "single-port network partition",
            Self::ClientPartition => "client network partition",
            other => other.name(),
        }
    }

    /// Returns one line for `harness list` and `--help`.
    #[must_use]
    pub fn about(self) -> &'static str {
        self.definition().about
    }

    /// Describes how a runtime implements the fault, and how faithfully. `None` means unsupported.
    #[must_use]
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
    #[must_use]
    pub fn holds(self) -> bool {
        self.definition().nesting == Nesting::Outer
    }

    /// Whether it needs a fault-injecting disk.
    #[must_use]
    pub fn is_of_disks(self) -> bool {
        self.definition().category == Category::Disk
    }

    /// Whether it acts on the network between nodes, or between nodes and clients.
    #[must_use]
    pub fn is_of_links(self) -> bool {
        self.definition().category == Category::Network
    }

    /// Whether an agent on the nodes applies it. A power loss uses one to silence its node.
    #[must_use]
    pub fn needs_agent(self) -> bool {
        self.is_of_links() || self.is_of_disks() || matches!(self, Self::Cpu | Self::Memory)
    }

    /// Whether it acts on requests and responses, and so needs the Kafka proxy.
    #[must_use]
    pub fn is_of_the_wire(self) -> bool {
        self.definition().category == Category::Wire
    }

    /// Whether it acts on workload clients rather than on brokers.
    #[must_use]
    pub fn is_of_clients(self) -> bool {
        self.definition().category == Category::Client
    }

    /// Whether it acts on the user's application.
    #[must_use]
    pub fn is_of_application(self) -> bool {
        self.definition().category == Category::Application
    }

    /// Whether it needs control of the brokers, and not only of the programs on the harness's side.
    #[must_use]
    pub fn needs_brokers(self) -> bool {
        !self.is_of_clients() && !self.is_of_the_wire() && !self.is_of_application()
    }

    /// Whether it does nothing but make one broker unavailable for a while.
    #[must_use]
    pub fn is_of_one_process(self) -> bool {
        self.definition().category == Category::OneProcess
    }

    /// Whether it targets a single workload client, so each client needs a distinct id.
    #[must_use]
    pub fn needs_client_ids(self) -> bool {
        self.is_of_clients() || self.definition().needs.contains(&Need::ClientIds)
    }

    /// Whether it needs at least two brokers.
    #[must_use]
    pub fn needs_two_brokers(self) -> bool {
        self.is_of_links() || self.definition().needs.contains(&Need::TwoBrokers)
    }
}

impl ProcessCommand {
    /// Returns the commands that apply and heal a kind of fault. Empty if these commands cannot.
    #[must_use]
    pub fn needed(kind: FaultKind) -> &'static [Self] {
        kind.definition().commands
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

impl FaultKind {
    #[doc(hidden)]
    #[deprecated = "renamed to `needs_client_ids`"]
    #[must_use]
    pub fn needs_places(self) -> bool {
        self.needs_client_ids()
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
        }
    }

    #[test]
    fn a_kind_with_driver_commands_is_offered_on_external_clusters() {
        for kind in FaultKind::every().filter(|kind| !ProcessCommand::needed(*kind).is_empty()) {
            assert!(kind.fidelity(Platform::External).is_some(), "{kind}");
        }
    }

    /// One more kind would change the schedule of every seed.
    #[test]
    fn the_kinds_of_all_and_random_never_change() {
        let counts = Platform::ALL.map(|platform| FaultKind::usual(platform).count());
        assert_eq!(counts, [35, 35, 26, 8, 18]);
    }
}
