//! The parts of a fault kind. Its file provides three:
//!
//! * a [`Definition`]: the name, the requirements, and how a fault is drawn from a seed;
//! * a [`Behavior`] for its action: how a scheduled fault is described, validated and resolved;
//! * an [`Effect`]: how the resolved fault is applied, verified and healed.

use async_trait::async_trait;

use super::{Action, FaultKind};
use crate::cluster::ProcessCommand;
use crate::draw::Draw;
use crate::effect::Effect;
use crate::effect::resolve::Resolution;
use crate::node::NodeId;

/// The static description of a fault kind.
pub(crate) struct Definition {
    /// The name in `--nemesis` and in histories: the kind's variant in kebab case.
    pub name: &'static str,
    /// One line for `harness list nemeses` and `--help`.
    pub about: &'static str,
    pub category: Category,
    /// Requirements beyond those that the category implies.
    pub needs: &'static [Need],
    pub nesting: Nesting,
    pub in_all: InAll,
    pub runtimes: Runtimes,
    /// The commands of a `--driver` file that apply and heal the fault.
    pub commands: &'static [ProcessCommand],
    /// Draws one fault. A seed's schedule depends on the order of the draws, including the order
    /// of the fields in a struct literal.
    pub draw: fn(&mut Draw) -> Action,
}

/// What a fault acts on. The harness sets up the cluster accordingly.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Category {
    /// Network links. It needs two brokers, or a broker and a supporting service.
    Network,
    /// A disk. It needs the fault-injecting file system.
    Disk,
    /// Requests and responses. It needs the Kafka proxy.
    Wire,
    /// A workload client. It needs clients that run as processes and have distinct ids.
    Client,
    /// The user's application. It needs a run that has one.
    Application,
    /// A wall clock. It needs a broker whose clock can be set.
    Clock,
    /// One broker process, which is unavailable for the duration of the fault.
    OneProcess,
    /// Anything else, such as several processes. It needs no setup.
    Other,
}

/// A requirement of a fault kind.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    TwoBrokers,
    /// Each workload client has a distinct id.
    ClientIds,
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
    /// For kinds that destroy acknowledged data, and for every new kind: including it would change
    /// the schedules of existing seeds.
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
    pub const AGENT: &str = "by an agent on each node: --compose, or a --driver with `exec`";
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

/// The methods of one variant of [`Action`], implemented on the struct of the same name.
#[async_trait]
pub(crate) trait Behavior: Send + Sync {
    fn kind(&self) -> FaultKind;

    /// Describes the parameters, without the kind.
    fn describe(&self) -> String;

    /// Whether a new leader must be elected if the target is a leader.
    fn forces_election(&self) -> bool {
        false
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
