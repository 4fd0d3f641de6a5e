//! The runtimes in which a cluster can run. Each has a module with its `Definition`, and a line in
//! the `runtimes!` list.
//!
//! A [`Runtime`] starts the brokers, implements [`nemesis_core::Cluster`], and tears all down.
//! With containers and namespaces, a node is a *pod*: a sidecar (the agent) owns the network
//! namespace and the broker joins it, so the address, ports and firewall rules survive a kill of
//! the broker. With plain processes, the harness owns them.
//!
//! A run calls [`heal`], [`select`], [`crate::artifacts::find`], [`enter`], [`up_in_run`] and
//! finally [`Runtime::down`].

mod changes;
mod commands;
mod data;
#[macro_use]
mod definition;
pub mod disks;
pub mod doctor;
mod driverless;
pub mod exits;
mod host;
mod hosted;
pub mod in_image;
mod layout;
mod node;
mod patience;
mod plan;
mod probing;
mod processes;
mod proxies;
mod rules;
mod startup;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use clap::ValueEnum;
use futures_util::future::join_all;
use harness_base::limits::Limits;
use harness_base::threads::lock;
use harness_kafka::security::Connector;
use nemesis_core::{Cluster, ClusterError, FaultKind, NodeId, Platform, journal};
use serde::{Deserialize, Serialize};

use self::definition::Definition;
use self::exits::Exits;
use self::layout::Layout;
use crate::artifacts::Artifacts;
use crate::target_file::{TargetCluster, TargetFile};
use harness_kafka::wire::odd::Odd;

pub use driverless::Driverless;
pub use plan::Program;
pub use startup::startup_failure;

/// The image that `targets/kafka/build-image.sh` builds by default.
pub const KAFKA_IMAGE: &str = "harness-kafka:4.3.1";

// `module: RuntimeName => RuntimeKind`, in the order of `--help` and of preference for `auto`.
runtimes! {
    docker: Docker => Docker;
    namespaces: Namespaces => Namespaces;
    local: Local => Local;
    sim: Sim;
    driver: External => External;
}

impl RuntimeName {
    /// The name on the command line.
    pub fn name(self) -> &'static str {
        self.definition().name
    }

    /// The platform whose faults it offers; for `auto`, those of namespaces.
    pub fn platform(self) -> Platform {
        self.definition().platform
    }
}

impl RuntimeKind {
    /// The runtime of a target file's cluster, given `--runtime` and `--image`.
    pub fn of_target(file: &TargetFile, runtime: RuntimeName, image: Option<&str>) -> Self {
        match runtime {
            RuntimeName::Namespaces => Self::Namespaces,
            _ if in_image::is_inside() => Self::Namespaces,
            RuntimeName::Auto if !file.has_image() && image.is_none() => Self::Namespaces,
            _ => Self::Docker,
        }
    }

    /// The name on the command line.
    pub fn name(self) -> &'static str {
        self.definition().name
    }

    /// Whether its cluster can outlive the harness (`--keep`).
    pub fn can_keep(self) -> bool {
        self.definition().can_keep
    }

    /// The platform whose faults it offers.
    pub fn platform(self) -> Platform {
        self.definition().platform
    }
}

/// The runtimes that [`select`] may choose from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RuntimeChoice {
    /// The first that works, of Docker, namespaces and local.
    #[default]
    Auto,
    /// This one or none.
    Only(RuntimeKind),
}

/// A runtime that works on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selected {
    pub kind: RuntimeKind,
    /// For the user: `"Docker 20.10.24 answers at unix:///var/run/docker.sock"`.
    pub why: String,
}

/// An infrastructure failure (exit code 5). It implies nothing about the broker under test.
#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    /// None of the candidate runtimes works on this machine.
    #[error(
        "the brokers cannot be started on this machine:\n{missing}\n\
         `harness doctor` shows which runtimes work, and how to set up the others"
    )]
    NoRuntime {
        /// What is missing, a line for each runtime.
        missing: String,
    },
    /// The engine or the kernel refused.
    #[error("{what}: {why}")]
    Failed { what: String, why: String },
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// A cluster failed to start, and so did its cleanup.
    #[error("{why}; and what had already started could not be removed: {left}")]
    Left { why: Box<Self>, left: Box<Self> },
}

impl RuntimeError {
    /// Combines a startup error with the result of the cleanup.
    pub(crate) fn after(self, taken_down: Result<(), Self>) -> Self {
        match taken_down {
            Ok(()) => self,
            Err(left) => Self::Left {
                why: Box::new(self),
                left: Box::new(left),
            },
        }
    }

    /// For `map_err`: adds the operation that failed.
    pub(crate) fn at<E: Display>(what: impl Into<String>) -> impl FnOnce(E) -> Self {
        let what = what.into();
        move |error| Self::failed(what, error)
    }

    fn failed(what: impl Into<String>, why: impl Display) -> Self {
        let (what, why) = (what.into(), why.to_string());
        Self::Failed { what, why }
    }
}

fn refused(what: impl Into<String>, node: NodeId, why: impl Display) -> ClusterError {
    ClusterError::refused(what, node, why)
}

/// The specification of a cluster.
#[derive(Clone, Debug, Default)]
pub struct ClusterSpec {
    /// Names the run in labels and in the journal: letters, digits, `-`.
    pub run_id: String,
    /// Number of brokers; ids are counted from 1.
    pub nodes: u32,
    /// The run's folder: logs go to `brokers/<id>.log` in it.
    pub dir: PathBuf,
    /// The run's open [`nemesis_core::Journal`], whose lock shows others that the run is alive.
    pub journal: PathBuf,
    pub program: Program,
    /// Replaces the broker's image in a target file.
    pub image: Option<String>,
    /// Whether data directories are on fault-injecting [`disks`].
    pub disks: bool,
    /// Whether clocks can be skewed. Needs [`RuntimeKind::Docker`] and an image with libfaketime.
    pub clocks: bool,
    /// Extra arguments for every broker (`--wal-roll-bytes=8388608`, ...).
    pub broker_args: Vec<String>,
    /// Whether clients connect through a Kafka proxy ([`harness_kafka::wire`]).
    pub wire: bool,
    /// The unusual broker behaviour that the proxy emulates, if any.
    pub odd: Option<Arc<Odd>>,
    /// The brokers' TLS and SASL settings, which the proxy uses on behalf of the clients.
    pub connector: Option<Arc<Connector>>,
    /// A directory with secrets, which every broker must see at the same path.
    pub private: Option<PathBuf>,
}

/// A running cluster. Dropping it does not tear it down: call [`Runtime::down`].
#[async_trait]
pub trait Runtime: Cluster {
    fn kind(&self) -> RuntimeKind;

    /// The run's id, as in its labels.
    fn run_id(&self) -> &str;

    /// The limits of the run that the cluster was started for.
    fn limits(&self) -> Limits;

    /// Describes each agent, disk or proxy of the harness that is dead or frozen, and so may have
    /// caused a stall or an exit. Call it before [`Runtime::detach`] and [`Runtime::down`].
    async fn own_failures(&self) -> Vec<String>;

    /// The exits of its brokers, if it watches them.
    fn exits(&self) -> Option<&Exits>;

    /// The clients' `bootstrap.servers`, which stays valid across kills and restarts.
    fn bootstrap(&self) -> String;

    /// The cluster's own proxies, to which clients connect instead of the brokers.
    fn proxies_in_front(&self) -> Vec<SocketAddr>;

    /// Runs the target file's `ready` for a node once, and returns whether it succeeded.
    async fn is_ready(&self, node: NodeId) -> Result<bool, ClusterError>;

    /// A node's advertised address.
    fn client_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError>;

    /// The address for the harness's own requests, which bypasses the Kafka proxy.
    fn direct_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError>;

    /// The address of a node's `/healthz` and `/metrics`.
    fn admin_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError>;

    /// The file with a broker's log, across all its restarts.
    fn log_file(&self, node: NodeId) -> Result<PathBuf, ClusterError>;

    /// The end of a node's log, as the last clause of a message.
    fn log_tail_of(&self, node: NodeId) -> String {
        let file = self.log_file(node);
        file.map_or_else(|error| error.to_string(), |file| data::log_tail(&file))
    }

    /// Copies a stopped broker's data directory to `to`, which must not exist. The copy may use
    /// hard links, so never write to it, and read it before the broker restarts.
    async fn copy_data(&self, node: NodeId, to: &Path) -> Result<(), ClusterError>;

    /// A stopped broker's data directory, if reading it in place is better than copying it. It is
    /// read-only, and exists until [`Runtime::down`].
    async fn data_in_place(&self, node: NodeId) -> Option<PathBuf>;

    /// Copies what a broker has stored to the new directory `to`, up to a limit. The
    /// broker may be running.
    async fn save_data(&self, node: NodeId, to: &Path) -> std::io::Result<()>;

    /// Whether brokers can be killed and started again.
    fn restarts(&self) -> bool;

    /// Whether data directories can be copied ([`Runtime::copy_data`]).
    fn copies_data(&self) -> bool {
        self.kind() != RuntimeKind::External
    }

    /// Sends SIGKILL to all brokers at once, then starts them. Returns when the processes exist.
    async fn restart_all(&self) -> Result<(), ClusterError> {
        let nodes = self.nodes();
        let killed = join_all(nodes.iter().map(|node| self.kill(*node))).await;
        // Start the others even if one could not be killed.
        let started = join_all(nodes.iter().map(|node| self.start(*node))).await;
        killed.into_iter().chain(started).collect()
    }

    /// Restarts the cluster without the disks, clocks and proxies that end with this process, if
    /// it has any. Call it before [`Runtime::keep`].
    async fn detach(&self) -> Result<(), RuntimeError>;

    /// Lets the cluster outlive this process, until `harness heal` removes it.
    fn keep(&self) -> Result<(), RuntimeError>;

    /// Removes everything that the runtime created: processes, containers, networks, volumes,
    /// namespaces and data. Idempotent; an error names what is left.
    async fn down(&self) -> Result<(), RuntimeError>;
}

/// The images or programs of a target file that this machine lacks, each with its fix.
pub async fn missing_programs(
    target: &TargetCluster,
    brokers: u32,
    in_container: bool,
    image: Option<&str>,
) -> BTreeSet<String> {
    let mut missing = BTreeSet::new();
    if in_image::is_inside() {
        return missing;
    }
    // Mistakes in its templates are reported elsewhere.
    for launch in target
        .rehearse(brokers, in_container, image, &[])
        .unwrap_or_default()
    {
        match &launch.image {
            Some(image) => missing.extend(docker::check_image(image).await.err()),
            None => missing.extend(commands::missing(&launch, &target.file.dir)),
        }
    }
    missing
}

/// What the brokers of a cluster run.
pub enum Build {
    /// The id of the image.
    Image(String),
    /// The program, and the files that its arguments name, such as scripts and jars.
    Files(Vec<PathBuf>),
}

pub async fn build_of(
    target: &TargetCluster,
    in_container: bool,
    image: Option<&str>,
) -> Option<Build> {
    let launches = target.rehearse(1, in_container, image, &[]).ok()?;
    let broker = launches.first()?;
    match broker.image.as_ref().filter(|_| in_container) {
        Some(image) => docker::check_image(image).await.ok().map(Build::Image),
        None => Some(Build::Files(commands::files_of(broker, &target.file.dir))),
    }
}

/// Chooses a runtime by probing. Inside the namespaces of [`enter`], it returns those.
pub async fn select(choice: RuntimeChoice) -> Result<Selected, RuntimeError> {
    select_for(choice, &[]).await
}

/// [`select`] for a run with these faults: Docker is skipped if it cannot provide disk faults.
pub async fn select_for(
    choice: RuntimeChoice,
    faults: &[FaultKind],
) -> Result<Selected, RuntimeError> {
    for &kind in RuntimeKind::ALL {
        if let Some(why) = (kind.definition().entered)() {
            return Ok(Selected { kind, why });
        }
    }
    let mut missing = Vec::new();
    for &kind in RuntimeKind::ALL {
        let wanted = match choice {
            RuntimeChoice::Auto => kind.definition().auto,
            RuntimeChoice::Only(only) => only == kind,
        };
        let Some(probe) = kind.definition().probe.filter(|_| wanted) else {
            continue;
        };
        match probe(faults).await {
            Ok(mut why) => {
                for no in missing {
                    why.push_str(&format!("; not {no}"));
                }
                return Ok(Selected { kind, why });
            }
            Err(why) => missing.push(format!("{}: {why}", kind.name())),
        }
    }
    let missing: Vec<String> = missing.iter().map(|no| format!("  {no}")).collect();
    let missing = missing.join("\n");
    Err(RuntimeError::NoRuntime { missing })
}

/// For [`RuntimeKind::Namespaces`], re-executes this process inside new namespaces, with the same
/// arguments, pid, terminal and exit code. Returns at once if already inside, or for other
/// runtimes.
///
/// Call it before opening anything that must not be opened twice.
pub fn enter(selected: &Selected, artifacts: &Artifacts) -> Result<(), RuntimeError> {
    (selected.kind.definition().enter)(selected, artifacts)
}

/// Starts a cluster. On return every broker's process exists, but it may not be serving yet. On
/// error nothing is left behind.
///
/// [`Program::Kafka`] runs the `target` file, whose services are started first, and which may
/// lengthen the start limit.
pub async fn up_in_run(
    kind: RuntimeKind,
    spec: &ClusterSpec,
    target: Option<TargetCluster>,
    artifacts: &Artifacts,
    limits: &Limits,
) -> Result<Arc<dyn Runtime>, RuntimeError> {
    let layout = Layout::new(spec, target)?.in_run(limits);
    let cluster = (kind.definition().up)(layout, artifacts).await?;
    if let Some(exits) = cluster.exits() {
        exits.restart_in(&cluster);
    }
    Ok(cluster)
}

/// The result of cleaning up after dead runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Healed {
    /// One line for each thing removed (`container harness-ab12-n1`, ...).
    pub removed: Vec<String>,
    /// One line for each run that was left alone because its harness is alive.
    pub alive: Vec<String>,
}

/// Cleans up after killed harnesses: the open journals in `journal_dir`, and labelled Docker
/// resources if an engine responds. Called at every start, and by `harness heal`.
///
/// The kernel has already removed everything of the `namespaces` runtime but its data. Surviving
/// processes of the `local` runtime are killed. The data of both is removed. Clusters marked by
/// `--keep` are removed only if `kept` is set.
pub async fn heal(journal_dir: &Path, kept: bool) -> Result<Healed, RuntimeError> {
    harness_kafka::secure::private::remove_abandoned();
    let mut healed = Healed::default();
    let reading = format!("reading the journals in {}", journal_dir.display());
    let found = journal::find(journal_dir).map_err(RuntimeError::at(reading))?;
    // The locks are held until the end, so that two cleanups do not overlap.
    let (alive, dead): (Vec<_>, Vec<_>) = found.into_iter().partition(journal::Found::alive);
    for kind in RuntimeKind::ALL {
        (kind.definition().sweep)(&dead, kept, &mut healed).await?;
    }
    for run in alive.iter().filter_map(|found| found.owner.as_ref()) {
        let run = &run.run;
        // A sweep may have reported this run already.
        if !healed.alive.iter().any(|line| line.contains(run.as_str())) {
            let line = format!("run {run}: its harness is running");
            healed.alive.push(line);
        }
    }
    for journal in dead {
        for kind in RuntimeKind::ALL {
            (kind.definition().heal)(&journal, &mut healed).await?;
        }
        if let Some(owner) = &journal.owner {
            data::remove(&owner.dir, &mut healed)?;
            let kinds = journal.open.iter().map(|lease| lease.kind.as_str());
            let open = Vec::from_iter(kinds.filter(|kind| *kind != driver::STARTED_KIND));
            let open = if open.is_empty() {
                String::new()
            } else {
                format!(", killed during {}", open.join(" and "))
            };
            healed.removed.push(format!("run {}{open}", owner.run));
        }
        let removing = format!("removing {}", journal.path.display());
        journal.close().map_err(RuntimeError::at(removing))?;
    }
    Ok(healed)
}
