//! What an external cluster's driver must and may offer.
//!
//! Process control is required. Agents, supporting services and disks are optional, and each adds
//! fault kinds. Request faults and client faults need nothing from a driver.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use harness_base::limits::Limits;
use nemesis_core::agent::counters::ProcessCounters;
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::journal::Lease;
use nemesis_core::{ClusterChange, FaultKind, Firewall, NodeId, NodeState, Ports, Service};

use super::file::NodeEntry;
use super::{Holder, Survival};
use crate::runtime::host::DiskFault;
use crate::runtime::plan::Disks;
use crate::runtime::rules::Rules;

/// The run for which a driver is set up.
#[derive(Clone, Debug)]
pub struct DriverRun {
    /// Names the run in labels and in the journal: letters, digits, `-`.
    pub id: String,
    /// The run's folder.
    pub dir: PathBuf,
    /// The run's open journal, whose lock shows other processes that the run is alive.
    pub journal: PathBuf,
    /// The kinds of the scheduled faults.
    pub kinds: Vec<FaultKind>,
    /// The limits of the run.
    pub limits: Limits,
    /// The cluster's, which exists only after its driver has been set up.
    pub(crate) rules: Rules,
}

impl DriverRun {
    pub fn new(id: String, dir: &Path, journal: &Path, kinds: Vec<FaultKind>) -> Self {
        Self {
            id,
            dir: dir.to_owned(),
            journal: journal.to_owned(),
            kinds,
            limits: Limits::default(),
            rules: Rules::default(),
        }
    }

    /// Whether a scheduled fault damages or replaces a disk.
    pub fn needs_disks(&self) -> bool {
        self.kinds.iter().any(|kind| kind.needs_data())
    }

    /// Whether a scheduled fault needs an agent on the nodes.
    pub(crate) fn needs_agents(&self) -> bool {
        self.kinds.iter().any(|kind| kind.needs_agent())
    }
}

/// A node as the other nodes see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeNetwork {
    pub address: Ipv4Addr,
    /// The ports that it listens on. Roles may share a port, and 0 stands for none.
    pub ports: Ports,
}

impl NodeNetwork {
    pub fn new(address: Ipv4Addr, ports: Ports) -> Self {
        Self { address, ports }
    }
}

/// Something that has happened to a node, and that only its driver has seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeEvent {
    /// A sentence for the verdict.
    Note(String),
    /// A broker has failed by itself, and its platform has restarted it.
    Exit { node: NodeId, what: String },
    /// The platform has not brought a node back.
    TestbedFailure(String),
}

/// Lists an external cluster's brokers, and controls their processes.
#[async_trait]
pub trait Driver: Send + Sync {
    /// The name shown to the user (`driver.toml`).
    fn name(&self) -> String;

    /// Whether the operation is supported.
    fn has(&self, action: ProcessCommand) -> bool;

    /// Why a fault cannot be applied and healed, and what would enable it; `None` if it can. Not
    /// asked about request and client faults.
    fn why_not(&self, kind: FaultKind) -> Option<String>;

    /// Whether the data of `holder` survives the end of its processes.
    fn survival(&self, _holder: Holder<'_>) -> Survival {
        Survival::Unknown(format!("{} does not say", self.name()))
    }

    /// Whether a run acts on a copy of the cluster, which holds none of the user's data.
    fn uses_copy(&self) -> bool {
        false
    }

    /// Whether `--nemesis all` and `random` include an available kind. Request faults need
    /// agents, or else a proxy that the user has not asked for.
    fn is_in_all(&self, kind: FaultKind) -> bool {
        !kind.is_of_disks() && (self.has_agents() || !kind.is_of_the_wire())
    }

    /// Lines for `--dry-run`: the nodes, and what a run with these faults does to them.
    fn describe(&self, _kinds: &[FaultKind]) -> Vec<String> {
        Vec::new()
    }

    /// Prepares a run. [`Driver::nodes`] and [`Driver::stored`] are asked again afterwards.
    async fn set_up(&self, _run: &DriverRun) -> Result<(), String> {
        Ok(())
    }

    /// Undoes [`Driver::set_up`], even one that failed. Idempotent.
    async fn tear_down(&self) -> Result<(), String> {
        Ok(())
    }

    /// Removes what a killed run left, before its brokers are restored: agents, their rules, and
    /// anything else from [`Driver::set_up`]. Returns a line for each thing removed.
    async fn clean_up(&self, _dir: &Path, _open: &[Lease]) -> Result<Vec<String>, String> {
        Ok(Vec::new())
    }

    /// Whether [`Driver::set_up`] created the cluster, so that it is removed and not restored.
    fn is_disposable(&self) -> bool {
        false
    }

    /// The brokers, sorted by id.
    async fn nodes(&self) -> Result<Vec<NodeEntry>, String>;

    /// Performs an operation on a broker. Any output goes to a file in `dir`.
    async fn act(&self, node: &NodeEntry, action: ProcessCommand, dir: &Path)
    -> Result<(), String>;

    /// Makes a change to the cluster, or to the stopped broker `node`; `dir` as in [`Driver::act`].
    async fn change(
        &self,
        change: ClusterChange,
        _node: Option<&NodeEntry>,
        _dir: &Path,
    ) -> Result<(), String> {
        Err(format!(
            "{} has no command `{}`",
            self.name(),
            change.name()
        ))
    }

    /// See [`nemesis_core::Cluster::running_release`].
    async fn running_release(&self, _node: &NodeEntry) -> Result<Option<String>, String> {
        Ok(None)
    }

    /// A broker's whole log; `None` if the driver has no access to it.
    async fn log(&self, node: &NodeEntry) -> Result<Option<Vec<u8>>, String>;

    /// The broker that has a role; `None` to query the brokers instead.
    async fn role_of(&self, role: &str, partition: Option<(&str, u32)>) -> Option<NodeId>;

    /// The firewall between these brokers, if there is one; `dir` as in [`Driver::act`]. It is not
    /// used if there are agents.
    fn firewall(&self, _nodes: &[NodeEntry], _dir: &Path) -> Option<Box<dyn Firewall>> {
        None
    }

    /// Whether the driver knows that a broker's process is not running. Behind a proxy, such a
    /// broker can look as if it were paused.
    async fn is_stopped(&self, _node: &NodeEntry) -> bool {
        false
    }

    /// A broker's state, given the one that a probe of its advertised address implies.
    async fn state(&self, node: &NodeEntry, probed: NodeState) -> NodeState {
        match probed {
            NodeState::Paused if self.is_stopped(node).await => NodeState::Stopped { code: None },
            state => state,
        }
    }

    /// See [`nemesis_core::Cluster::scheduling_time`].
    fn scheduling_time(&self) -> Duration {
        Duration::ZERO
    }

    /// See [`nemesis_core::Cluster::until_outage_ends`].
    async fn until_outage_ends(&self, _node: NodeId) {
        std::future::pending().await
    }

    /// Waits for the nodes that their platform is restarting by itself, and returns what has
    /// happened since the last call.
    async fn settle(&self) -> Vec<NodeEvent> {
        Vec::new()
    }

    /// Whether `kill` is known to end the brokers themselves, and they are meant to come back with
    /// their data. If not, a restart proves nothing.
    fn reaches_brokers(&self) -> bool {
        true
    }

    /// Notes for the verdict on what this driver cannot reach.
    fn notes(&self) -> Vec<String> {
        Vec::new()
    }

    /// What [`super::heal`] needs to recreate the driver after this harness has died.
    fn stored(&self) -> serde_json::Value;

    /// Whether it can run an agent on each node.
    fn has_agents(&self) -> bool {
        false
    }

    /// Called after [`Driver::set_up`] when all brokers respond, for agents that need a running
    /// node. [`Driver::tear_down`] undoes it.
    async fn start_agents(&self, _run: &DriverRun) -> Result<(), String> {
        Ok(())
    }

    /// For `harness doctor`: tries whether agents work on the nodes, and leaves none there.
    async fn try_agents(&self) -> Result<(), String> {
        Ok(())
    }

    /// Runs a command of the agent in the network namespace of a broker or a service. A broker's
    /// health is probed from the harness, unless a fault has rules on its node.
    async fn agent(&self, _node: NodeId, _request: &AgentCommand) -> Result<AgentReply, String> {
        Err("there is no agent on the nodes of this cluster".to_owned())
    }

    /// Whether [`Self::process_counters`] starts nothing, so that it can be called all the time.
    fn has_resident_agents(&self) -> bool {
        self.has_agents()
    }

    /// See [`nemesis_core::Cluster::process_counters`]. It counts those that listen on the port.
    async fn process_counters(
        &self,
        _node: NodeId,
        _port: u16,
    ) -> Result<Option<ProcessCounters>, String> {
        Ok(None)
    }

    /// The current address and ports of a broker or a service; `None` if only a broker's
    /// advertised address is known.
    fn network(&self, _node: NodeId) -> Option<NodeNetwork> {
        None
    }

    /// The source addresses of client connections, as a node sees them.
    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        Vec::new()
    }

    /// The instances of supporting services.
    fn services(&self) -> Vec<Service> {
        Vec::new()
    }

    /// Performs an operation on a service. Idempotent.
    async fn act_on_service(&self, node: NodeId, _action: ProcessCommand) -> Result<(), String> {
        Err(format!("{node:#} is not a service"))
    }

    /// Measures the state of a service's process.
    async fn service_state(&self, node: NodeId) -> Result<NodeState, String> {
        Err(format!("{node:#} is not a service"))
    }

    /// The fault-injecting disks on which [`Driver::set_up`] has put the brokers.
    fn disks(&self) -> Disks {
        Disks::default()
    }

    /// Called before a fault of one of those disks.
    async fn expect(&self, _node: NodeId, _fault: DiskFault) {}
}
