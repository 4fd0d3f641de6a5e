//! Where a cluster runs: containers, network namespaces without any privilege, or plain processes
//! behind links of ours.
//!
//! A [`Runtime`] brings brokers up, offers the nemesis its [`nemesis::Cluster`], and takes
//! everything down. In the first two a node is a *pod*: a holder (our agent) that owns the
//! network namespace with its address, and the broker inside it, so that a kill of the broker
//! keeps address, port and the rules of the nemesis; in the third, this process has them.
//!
//! The order of a run: [`heal`] what others left, [`select`], [`crate::artifacts::find`],
//! [`enter`], then [`up`], and [`Runtime::down`] at the end.

mod data;
#[macro_use]
mod definition;
pub mod disks;
pub mod doctor;
mod kafka;
mod node;
mod plan;
mod probing;
mod processes;
mod untouched;

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use clap::ValueEnum;
use futures_util::future::try_join_all;
use harness_security::Connector;
use nemesis::{Cluster, ClusterError, FaultKind, NodeId, Platform, journal};
use serde::{Deserialize, Serialize};

use self::definition::Definition;
use crate::artifacts::Artifacts;
use harness_kafka::wire::odd::Odd;

pub use kafka::IMAGE as KAFKA_IMAGE;
pub use plan::Program;
pub use untouched::Untouched;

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
    #[must_use]
    pub fn name(self) -> &'static str {
        self.definition().name
    }

    /// The platform whose faults it offers; for `auto`, those of namespaces.
    pub fn platform(self) -> Platform {
        self.definition().platform
    }
}

impl RuntimeKind {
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

/// What `--runtime` asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RuntimeChoice {
    /// Docker where its engine answers, else namespaces where the kernel allows them, else local.
    #[default]
    Auto,
    /// This one or none.
    Only(RuntimeKind),
}

/// A runtime that works here, and why it was taken, in words for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selected {
    /// Which.
    pub kind: RuntimeKind,
    /// `"Docker 20.10.24 answers at unix:///var/run/docker.sock"`.
    pub why: String,
}

/// What could not be done. All of them are infrastructure (exit 5), none says anything about the
/// broker under test.
#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    /// Neither the runtime asked for, nor any, works on this machine.
    #[error("no runtime works here:\n{missing}\n`harness doctor` says how to get one")]
    NoRuntime {
        /// What is missing, a line for each runtime.
        missing: String,
    },
    /// The engine or the kernel refused.
    #[error("{what}: {why}")]
    Failed {
        /// What was tried.
        what: String,
        /// The answer.
        why: String,
    },
    /// About one node.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// A cluster did not come up, and something of it is still there.
    #[error("{why}; what had come up is not taken down: {left}")]
    Left {
        /// Why it did not come up.
        why: Box<Self>,
        /// Why something is left.
        left: Box<Self>,
    },
}

impl RuntimeError {
    /// Why a cluster did not come up, once it was tried to take it down.
    pub(crate) fn after(self, taken_down: Result<(), Self>) -> Self {
        match taken_down {
            Ok(()) => self,
            Err(left) => Self::Left {
                why: Box::new(self),
                left: Box::new(left),
            },
        }
    }

    /// For `map_err`: what was tried when this error came.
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
    let (what, why) = (what.into(), why.to_string());
    ClusterError::Refused { what, node, why }
}

/// Locks a mutex, ignoring poisoning.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What a cluster is to be.
#[derive(Clone, Debug)]
pub struct ClusterSpec {
    /// Names the run in labels and in the journal: letters, digits, `-`.
    pub run_id: String,
    /// Number of brokers; ids are counted from 1.
    pub nodes: u32,
    /// The run's folder: logs go to `brokers/<id>.log` in it.
    pub dir: PathBuf,
    /// The file of this run's open [`nemesis::Journal`]: whoever finds something of this run later
    /// sees by its lock whether the run is alive.
    pub journal: PathBuf,
    /// What plays the broker.
    pub program: Program,
    /// The image of a program that is not built here; [`KAFKA_IMAGE`] where none is named.
    pub image: Option<String>,
    /// Data directories are on disks that do as they are told ([`disks`]).
    pub disks: bool,
    /// Clocks can be made wrong, where the runtime is [`RuntimeKind::Docker`] and the program's
    /// image has libfaketime.
    pub clocks: bool,
    /// Further arguments of every broker's command line (`--wal-roll-bytes=8388608`, ...).
    pub broker_args: Vec<String>,
    /// Whether clients come through a proxy that understands their requests ([`harness_kafka::wire`]).
    pub wire: bool,
    /// How that proxy makes the brokers odd, if it does.
    pub odd: Option<Arc<Odd>>,
    /// The TLS and SASL that the brokers want, which that proxy speaks for the clients.
    pub connector: Option<Arc<Connector>>,
    /// A directory with secrets, which every broker is to find at this same path.
    pub private: Option<PathBuf>,
}

/// A cluster that is up. Dropping it does not take it down: call [`Runtime::down`].
#[async_trait]
pub trait Runtime: Cluster {
    /// Which runtime this is.
    fn kind(&self) -> RuntimeKind;

    /// The run's id, as in its labels.
    fn run_id(&self) -> &str;

    /// What clients use as `bootstrap.servers`. Valid for as long as the cluster is up, across
    /// kills and restarts.
    fn bootstrap(&self) -> String {
        let nodes = self.nodes().into_iter();
        let addresses = nodes.filter_map(|node| self.client_address(node).ok());
        addresses
            .map(|at| at.to_string())
            .collect::<Vec<_>>()
            .join(",")
    }

    /// Where clients reach one node; equal to what the broker advertises.
    fn client_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError>;

    /// Where the harness itself asks one node, past whatever stands between it and its clients.
    fn direct_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        self.client_address(node)
    }

    /// Where `/healthz` and `/metrics` of one node are reached from here.
    fn admin_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError>;

    /// Where the log of one node's broker is written, from its first start on.
    fn log_file(&self, node: NodeId) -> Result<PathBuf, ClusterError>;

    /// Copies the data directory of a stopped broker to `to`, which must not exist yet. Refused
    /// while the broker runs. The copy may share its bytes with the original, so it is to be read
    /// before the broker is started again, and not to be written to.
    async fn copy_data(&self, node: NodeId, to: &Path) -> Result<(), ClusterError>;

    /// The data directory of a stopped broker, where it is better read in place than copied. It is
    /// there until [`Runtime::down`], and is not to be written to.
    async fn data_in_place(&self, _node: NodeId) -> Option<PathBuf> {
        None
    }

    /// Whether brokers can be killed and started again.
    fn restarts(&self) -> bool {
        true
    }

    /// Whether data directories can be copied ([`Runtime::copy_data`]).
    fn copies_data(&self) -> bool {
        true
    }

    /// SIGKILL to every broker at once, then starts them all. Returns when the processes exist.
    async fn restart_all(&self) -> Result<(), ClusterError> {
        let nodes = self.nodes();
        try_join_all(nodes.iter().map(|node| self.kill(*node))).await?;
        try_join_all(nodes.iter().map(|node| self.start(*node))).await?;
        Ok(())
    }

    /// From now on the cluster outlives this process: only `harness heal` removes it.
    fn keep(&self) -> Result<(), RuntimeError>;

    /// Removes everything that this runtime made: processes, containers, networks, volumes,
    /// namespaces, data. Can be called again; an error says what is left.
    async fn down(&self) -> Result<(), RuntimeError>;
}

/// Decides where to run, by asking what works. Inside namespaces that [`enter`] made the answer
/// is those namespaces.
pub async fn select(choice: RuntimeChoice) -> Result<Selected, RuntimeError> {
    select_for(choice, &[]).await
}

/// The same for a run with these faults: containers are passed over where their disks could not be
/// made to fail.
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

/// For [`RuntimeKind::Namespaces`]: replaces this process by itself inside fresh namespaces, with
/// the same arguments, and does not return; inside, returns at once. For Docker: returns at once.
///
/// Call it before anything is opened that should not be opened twice. The process keeps its id, its
/// terminal and its exit code.
pub fn enter(selected: &Selected, artifacts: &Artifacts) -> Result<(), RuntimeError> {
    (selected.kind.definition().enter)(selected, artifacts)
}

/// Brings a cluster up: every broker's process exists when this returns (whether the cluster
/// serves, the caller finds out over the protocol). On error nothing is left.
pub async fn up(
    kind: RuntimeKind,
    spec: &ClusterSpec,
    artifacts: &Artifacts,
) -> Result<Arc<dyn Runtime>, RuntimeError> {
    if spec.nodes == 0 || spec.nodes > plan::NODES_MAX {
        let what = format!("a cluster of {} brokers", spec.nodes);
        let why = format!("between 1 and {} are possible", plan::NODES_MAX);
        return Err(RuntimeError::failed(what, why));
    }
    (kind.definition().up)(spec, artifacts).await
}

/// What was found of runs whose harness is dead, and removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Healed {
    /// One line for each thing removed (`container harness-ab12-n1`, ...).
    pub removed: Vec<String>,
    /// One line for each run that was left alone because its harness is alive.
    pub alive: Vec<String>,
}

/// Heals what killed harnesses left: open journals in `journal_dir`, and labelled containers,
/// networks and volumes of the Docker engine, if one answers. Called at every start and by
/// `harness heal`.
///
/// Processes and namespaces of the `namespaces` runtime need no healing: the kernel ended them
/// with their harness. Processes of the `local` runtime that it did not end are ended here. The
/// data of both is removed.
///
/// Clusters that were to be kept (`--keep`) go only where `kept` says so.
pub async fn heal(journal_dir: &Path, kept: bool) -> Result<Healed, RuntimeError> {
    harness_kafka::secure::private::remove_abandoned();
    let mut healed = Healed::default();
    let reading = format!("reading the journals in {}", journal_dir.display());
    let found = journal::find(journal_dir).map_err(RuntimeError::at(reading))?;
    // Held until everything is gone: two cleaners do not meet.
    let (alive, dead): (Vec<_>, Vec<_>) = found.into_iter().partition(journal::Found::alive);
    for kind in RuntimeKind::ALL {
        (kind.definition().sweep)(&dead, kept, &mut healed).await?;
    }
    for run in alive.iter().filter_map(|found| found.owner.as_ref()) {
        let run = &run.run;
        // The engine tells of its own.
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
            let open: Vec<String> = journal.open.iter().map(|l| l.kind.clone()).collect();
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
