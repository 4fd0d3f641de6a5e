//! The parts of a fault kind. Its file provides three:
//!
//! * a [`Definition`]: the name, what it needs, and where and how a fault is drawn;
//! * a [`Behavior`] for its action: how a scheduled fault is described, validated, made milder
//!   and resolved;
//! * an [`Effect`]: how the resolved fault is applied, verified and healed.

use async_trait::async_trait;

use super::{Action, FaultKind};
use crate::capability::Capability;
use crate::draw::Draw;
use crate::effect::Effect;
use crate::effect::resolve::Resolution;
use crate::fault_effect::FaultEffect;
use crate::node::NodeId;
use crate::shape::Target;

/// The static description of a fault kind. It takes what it does not state from a base, such as
/// [`Definition::ONE_PROCESS`].
pub(crate) struct Definition {
    /// The name in `--nemesis` and in histories: the kind's variant in kebab case.
    pub name: &'static str,
    /// The name in sentences, if it differs.
    pub title: Option<&'static str>,
    /// One line for `harness list nemeses` and `--help`.
    pub about: &'static str,
    /// What it does to its targets, as the history records it.
    pub effects: &'static [FaultEffect],
    /// What it needs of a cluster. The first that a cluster lacks is reported.
    pub needs: &'static [Capability],
    pub outage: Outage,
    /// Whether its targets may lose writes that they have not synced.
    pub loses_unsynced: bool,
    pub nesting: Nesting,
    /// See [`FaultKind::can_be_chained`].
    pub can_be_chained: bool,
    pub in_all: InAll,
    pub in_hunts: InHunts,
    pub runtimes: Runtimes,
    /// Draws one fault. A seed's schedule depends on the order of the draws, including the order
    /// of the fields in a struct literal.
    pub draw: fn(&mut Draw) -> Action,
}

/// The bases. Each leaves a kind out of `--nemesis all`, and has it in default hunts.
impl Definition {
    /// A fault that needs nothing, and that chains leave out.
    pub const BASE: Self = Self {
        name: "",
        title: None,
        about: "",
        effects: &[],
        needs: &[],
        outage: Outage::None,
        loses_unsynced: false,
        nesting: Nesting::InnerOnRequest,
        can_be_chained: false,
        in_all: InAll::No,
        in_hunts: InHunts::Yes,
        runtimes: Runtimes::SIGNALS,
        draw: |_| unreachable!("each kind says how it is drawn"),
    };
    /// A fault that makes one process unavailable. It needs some [`Capability::Commands`].
    pub(crate) const ONE_PROCESS: Self = Self {
        outage: Outage::OneProcess,
        nesting: Nesting::Inner,
        can_be_chained: true,
        ..Self::BASE
    };
    /// A fault of network links.
    pub const NETWORK: Self = Self {
        effects: &[FaultEffect::Network],
        needs: &[Capability::Agent, Capability::Links],
        nesting: Nesting::Outer,
        can_be_chained: true,
        runtimes: Runtimes::NFQUEUE,
        ..Self::BASE
    };
    /// A fault of a disk.
    pub const DISK: Self = Self {
        needs: &[Capability::FaultyDisks, Capability::Agent],
        runtimes: Runtimes::DISKS,
        ..Self::BASE
    };
}

/// What is down or frozen for the whole duration of a fault.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outage {
    None,
    OneProcess,
    SeveralProcesses,
    /// One machine or several, which have no power.
    Machines,
}

/// How a fault combines with others under `--overlap` and `--nemesis random`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Nesting {
    /// It stays active while other faults start and end.
    Outer,
    /// It may run during an outer fault.
    Inner,
    /// It runs during an outer fault with `--overlap`, but alone with `random`.
    InnerOnRequest,
}

/// Whether `--nemesis all` and `random` include a kind.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum InAll {
    Yes,
    OnlySimulated,
    NotSimulated,
    /// For kinds that destroy acknowledged data, or that a user must ask for by name.
    No,
}

/// Whether a hunt draws a kind that the user did not name, provided that the cluster offers it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum InHunts {
    /// See [`FaultKind::is_hunted`].
    Yes,
    /// Only on clusters that the harness starts.
    OnOwnClusters,
    /// Only the reference broker promises to survive it.
    OnReferenceBroker,
    /// A correct broker may lose data under it, or it does not test the broker.
    No,
}

/// How each runtime implements a fault, and how faithfully. `None` means unsupported.
#[derive(Clone, Copy)]
pub(crate) struct Runtimes {
    pub docker: Option<&'static str>,
    pub namespaces: Option<&'static str>,
    /// Its links are TCP proxies, which accept every connection and acknowledge every write.
    pub local: Option<&'static str>,
    pub external: Option<&'static str>,
    pub sim: Option<&'static str>,
}

impl Runtimes {
    /// How an external cluster gets the faults that an agent applies.
    pub const AGENT: &str =
        "by an agent on each node: --compose, --kubernetes, or a --driver with `exec`";
    /// How an external cluster gets request faults.
    pub const PROXY: &str = "the clients go through the proxy, which rewrites broker addresses";
    /// Faults that send signals to brokers.
    pub const SIGNALS: Self = Self::isolated("exact: the signal itself")
        .local("exact: the signal itself")
        .external("by the commands of a --driver; verified over Kafka's protocol")
        .sim("the tasks of the simulated process are stopped or paused");
    /// Faults that queue packets in the agent.
    pub const NFQUEUE: Self =
        Self::isolated("exact: NFQUEUE holds each packet, so TCP sees the delay")
            .external(Self::AGENT);
    /// Faults that delay packets, or on `local` the bytes of a stream.
    pub const DELAY: Self = Self::NFQUEUE.local(
        "fair: the TCP proxy delays each chunk of the stream, but not TCP's acknowledgements",
    );
    /// Disk faults that are not simulated.
    pub const FUSE: Self = Self::isolated(
        "exact: a FUSE file system under the data directory, mounted only when needed",
    )
    .external("--compose only, on a private copy of the project");
    /// Disk faults that are also simulated.
    pub const DISKS: Self =
        Self::FUSE.sim("in-memory disks that lose writes, tear them and return errors");

    /// Supports the two runtimes that isolate nodes: `docker` and `namespaces`.
    pub const fn isolated(how: &'static str) -> Self {
        Self {
            docker: Some(how),
            namespaces: Some(how),
            local: None,
            external: None,
            sim: None,
        }
    }

    /// Supports the three runtimes that start real brokers, all in the same way.
    pub const fn managed(how: &'static str) -> Self {
        Self::isolated(how).local(how)
    }

    pub const fn local(mut self, how: &'static str) -> Self {
        self.local = Some(how);
        self
    }

    pub const fn external(mut self, how: &'static str) -> Self {
        self.external = Some(how);
        self
    }

    pub const fn sim(mut self, how: &'static str) -> Self {
        self.sim = Some(how);
        self
    }
}

/// What the list of kinds says about one variant of [`Action`].
pub(crate) trait Listed {
    /// The kind on whose line it is declared.
    fn listed_kind(&self) -> FaultKind;

    fn target(&self) -> Option<&Target>;
}

/// The methods of one variant of [`Action`], implemented on the struct of the same name. The
/// defaults are those of a fault on one node, which needs only `resolve`.
#[async_trait]
pub(crate) trait Behavior: Listed + Send + Sync {
    /// The kind, which depends on the parameters if several kinds share the action.
    fn kind(&self) -> FaultKind {
        self.listed_kind()
    }

    /// Describes the parameters, without the kind.
    fn describe(&self) -> String {
        self.target().map(Target::to_string).unwrap_or_default()
    }

    /// Whether a new leader must be elected if the target is a leader.
    fn forces_election(&self) -> bool {
        self.kind().definition().outage != Outage::None
    }

    /// See [`Action::unclean_restarts`]. A graceful shutdown counts, because it may time out.
    fn unclean_restarts(&self, _replicas: u32) -> u32 {
        let definition = self.kind().definition();
        u32::from(definition.outage != Outage::None || definition.loses_unsynced)
    }

    /// See [`Action::milder`].
    fn milder(&self) -> Option<Action> {
        None
    }

    /// Returns the partition that it names, other than in its target.
    fn partition(&self) -> Option<u32> {
        None
    }

    /// Returns the nodes that it names, other than in its target.
    fn nodes(&self) -> &[NodeId] {
        &[]
    }

    /// Returns a field of a schedule file whose value is out of range, and the error message.
    fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
        None
    }

    /// Checks that it fits a cluster of that size. Its nodes are known to exist and be distinct.
    fn validate(&self, _brokers: u32) -> Result<(), &'static str> {
        Ok(())
    }

    /// Builds the effect, after the target has been resolved. Returns `None` if there is nothing
    /// to apply it to yet; the executor then retries.
    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>>;
}
