//! Drives an external cluster in Kubernetes (`--kubernetes` and `--selector`).
//!
//! `listeners` finds the brokers without changing anything. `containers` then adds agents to the
//! pods, and `survey` learns from them what the pods are and which faults they can have. During a
//! run, `attached` follows the pods and applies the faults.

mod attached;
mod containers;
mod listeners;
mod objects;
mod obstacles;
mod rollout;
mod selection;
mod survey;
mod volumes;

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use harness_kafka::security::Connector;
use nemesis_core::agent::counters::ProcessCounters;
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::journal::Lease;
use nemesis_core::{ClusterChange, FaultKind, NodeId, NodeState, Service};
use serde_json::{Value as Json, json};

use self::attached::{Attached, SCHEDULING_TIME};
use self::containers::Launcher;
use self::listeners::Outline;
use self::objects::Pod;
use self::obstacles::Obstacles;
use self::survey::{Node, Topology};
use super::file::NodeEntry;
use super::{Driver, DriverRun, Holder, NodeEvent, NodeNetwork, Survival};
use crate::runtime::lock;
use crate::runtime::rules::Rules;

pub use selection::{Purpose, RIGHTS, Selection};

/// The value of `driver` in [`Driver::stored`].
pub(super) const STORED_NAME: &str = "kubernetes";

/// From where a cluster's advertised addresses respond.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reach {
    FromHere,
    /// They do not respond from here, but may from a pod.
    OnlyFromPod {
        addresses: Vec<String>,
    },
}

impl Reach {
    /// Finds the brokers, and tries their addresses.
    pub async fn of(selection: &Selection, connector: Option<&Connector>) -> Result<Self, String> {
        let outline = Outline::find(selection, connector).await?;
        if outline.reachable(connector).await?.is_some() {
            return Ok(Self::FromHere);
        }
        let brokers = outline.listeners[0].brokers.iter();
        let addresses = brokers.map(|broker| broker.address.clone()).collect();
        Ok(Self::OnlyFromPod { addresses })
    }
}

/// Undoes what a killed run has left, given its [`Driver::stored`]. Its agents have ended their
/// faults already, unless they were killed too. New agents remove the rules of those.
pub(super) async fn heal(stored: &Json, open: &[Lease]) -> Result<Vec<String>, String> {
    let topology: Option<Topology> =
        serde_json::from_value(stored["topology"].clone()).map_err(|error| error.to_string())?;
    let Some(topology) = topology.filter(|_| !open.is_empty()) else {
        return Ok(Vec::new());
    };
    let selection = &topology.launcher.selection;
    if selection.pods().await?.is_empty() {
        return Ok(Vec::new());
    }
    notice!("waiting until the pods of {selection} have recovered from a killed run");
    let attached = Attached::to(&topology, Rules::default()).await?;
    let recovered = attached.recover().await;
    attached.close().await;
    recovered?;
    let was_hit = |node: &&Node| open.iter().any(|lease| lease.nodes.contains(&node.id));
    let hit = topology.nodes.iter().filter(was_hit);
    Ok(hit
        .map(|node| format!("a fault on pod {}", node.pod))
        .collect())
}

/// The pods that a selector matches.
pub struct PodDriver {
    selection: Selection,
    outline: Outline,
    brokers: Vec<NodeEntry>,
    /// Only for [`Purpose::Faults`].
    topology: Option<Topology>,
    obstacles: Obstacles,
    attached: Mutex<Option<Arc<Attached>>>,
}

impl PodDriver {
    /// Finds the cluster, and tries what its purpose needs. The error includes a remedy.
    pub async fn open(selection: Selection, connector: Option<&Connector>) -> Result<Self, String> {
        let outline = Outline::find(&selection, connector).await?;
        let listener = match outline.reachable(connector).await? {
            Some(listener) => listener,
            None if selection.purpose == Purpose::Description => outline.listeners[0].clone(),
            None => {
                return Err(format!(
                    "the brokers of {selection} advertise addresses such as {}, which do not \
                     respond from here; check their advertised.listeners and the NetworkPolicies",
                    outline.listeners[0].brokers[0].address
                ));
            }
        };
        let mut obstacles = Obstacles::default();
        if selection.purpose != Purpose::Requests {
            obstacles.survival = volumes::examine(&selection, &outline).await;
        }
        let mut topology = None;
        if selection.purpose == Purpose::Faults {
            let missing = &outline.missing_rights;
            let launcher = Launcher::tried(&selection, &outline.pods, missing).await?;
            let found =
                survey::survey(launcher, &outline, &listener, connector, &mut obstacles).await?;
            let mut pods = outline.pods.clone();
            pods.retain(|pod| found.nodes.iter().any(|node| node.runs_in(pod)));
            let checked = rollout::check(&selection.kubectl(), pods, missing).await;
            obstacles.rollout.extend(checked.err());
            topology = Some(found);
        }
        let brokers = listener.brokers.into_iter().map(|broker| NodeEntry {
            id: broker.id.cast_unsigned(),
            address: broker.address,
        });
        Ok(Self {
            selection,
            outline,
            brokers: brokers.collect(),
            topology,
            obstacles,
            attached: Mutex::default(),
        })
    }

    fn attached(&self) -> Result<Arc<Attached>, String> {
        let attached = lock(&self.attached).clone();
        attached.ok_or_else(|| format!("the pods of {} have no agents", self.selection))
    }

    fn all_nodes(&self) -> impl Iterator<Item = &Node> {
        self.topology.iter().flat_map(|topology| &topology.nodes)
    }

    fn role(&self, pod: &Pod) -> String {
        let Some(node) = self.all_nodes().find(|node| node.runs_in(pod)) else {
            let role = match self.topology {
                Some(_) => "no fault targets it",
                None if self.outline.broker_pods.contains(pod.name()) => "a broker",
                None if !pod.has_state() => "no fault targets it",
                None => "faults target it if it is a controller, or a broker is connected to it",
            };
            return role.to_owned();
        };
        let (container, ports) = (&node.container, node.ports());
        if let Some(service) = &node.service {
            return format!(
                "service {service} in container {container}, port {}",
                ports.client
            );
        }
        let shown = |port: u16, is_known: bool| match is_known {
            true => port.to_string(),
            false => "unknown".to_owned(),
        };
        format!(
            "{:#} in container {container}; ports: client {}, replication {}, controller {}",
            node.id,
            ports.client,
            shown(
                ports.replication,
                self.obstacles.replication_port.is_empty()
            ),
            shown(ports.controller, ports.controller != 0)
        )
    }
}

#[async_trait]
impl Driver for PodDriver {
    fn name(&self) -> String {
        self.selection.to_string()
    }

    fn has(&self, action: ProcessCommand) -> bool {
        self.topology.is_some() && self.obstacles.against_command(action).is_none()
    }

    fn why_not(&self, kind: FaultKind) -> Option<String> {
        self.obstacles.against(kind)
    }

    fn survival(&self, holder: Holder<'_>) -> Survival {
        let is_of_holder = |pod: &&Pod| {
            let is_broker = self.outline.broker_pods.contains(pod.name());
            (!is_broker).then(|| pod.group()) == holder.service()
        };
        let answer = |pod: &Pod| {
            let unknown = || Survival::Unknown(format!("pod {} was not examined", pod.name()));
            let known = self.obstacles.survival.get(pod.name());
            known.cloned().unwrap_or_else(unknown)
        };
        Survival::worst(self.outline.pods.iter().filter(is_of_holder).map(answer))
    }

    fn describe(&self, _kinds: &[FaultKind]) -> Vec<String> {
        let mut lines = vec!["The selector matches these pods:".to_owned()];
        let pods = self.outline.pods.iter();
        lines.extend(pods.map(|pod| format!("  {}: {}", pod.name(), self.role(pod))));
        if self.topology.is_none() {
            lines.push(format!(
                "`conform` only sends them requests. `run` and `hunt` try the image {} in a pod, \
                 add ephemeral containers of it, and DELETE PODS to restart them. `doctor` shows \
                 which faults they will refuse.",
                self.selection.image
            ));
        }
        lines
    }

    async fn set_up(&self, run: &DriverRun) -> Result<(), String> {
        let Some(topology) = &self.topology else {
            return Ok(());
        };
        let attached = Attached::to(topology, run.rules.clone()).await?;
        *lock(&self.attached) = Some(attached.clone());
        attached.until_complete().await
    }

    async fn tear_down(&self) -> Result<(), String> {
        // It stays, because the logs may be fetched afterwards.
        if let Ok(attached) = self.attached() {
            attached.close().await;
        }
        Ok(())
    }

    async fn nodes(&self) -> Result<Vec<NodeEntry>, String> {
        Ok(self.brokers.clone())
    }

    async fn act(
        &self,
        node: &NodeEntry,
        action: ProcessCommand,
        _dir: &Path,
    ) -> Result<(), String> {
        self.act_on_service(NodeId(node.id), action).await
    }

    async fn change(
        &self,
        change: ClusterChange,
        _node: Option<&NodeEntry>,
        _dir: &Path,
    ) -> Result<(), String> {
        if change != ClusterChange::RolloutRestart {
            return Err("it needs the commands of a --driver".to_owned());
        }
        self.why_not(FaultKind::RolloutRestart)
            .map_or(Ok(()), Err)?;
        self.attached()?.roll_out().await
    }

    async fn log(&self, node: &NodeEntry) -> Result<Option<Vec<u8>>, String> {
        match self.attached() {
            Ok(attached) => attached.log(NodeId(node.id)).await.map(Some),
            Err(_) => Ok(None),
        }
    }

    async fn role_of(&self, _role: &str, _partition: Option<(&str, u32)>) -> Option<NodeId> {
        None
    }

    async fn is_stopped(&self, node: &NodeEntry) -> bool {
        self.attached()
            .is_ok_and(|attached| attached.is_down(NodeId(node.id)))
    }

    async fn state(&self, node: &NodeEntry, probed: NodeState) -> NodeState {
        self.attached().map_or(probed, |attached| {
            attached.broker_state(NodeId(node.id), probed)
        })
    }

    fn scheduling_time(&self) -> Duration {
        SCHEDULING_TIME
    }

    async fn until_outage_ends(&self, node: NodeId) {
        match self.attached() {
            Ok(attached) => attached.until_outage_ends(node).await,
            Err(_) => std::future::pending().await,
        }
    }

    async fn settle(&self) -> Vec<NodeEvent> {
        match self.attached() {
            Ok(attached) => attached.settle().await,
            Err(_) => Vec::new(),
        }
    }

    fn reaches_brokers(&self) -> bool {
        self.selection.purpose != Purpose::Requests
    }

    fn notes(&self) -> Vec<String> {
        let restarts = self.obstacles.against_command(ProcessCommand::Kill);
        let restarts = restarts.map(|why| format!("No broker is killed or restarted: {why}."));
        let network = self.obstacles.against(FaultKind::Partition);
        let network = network.map(|why| format!("There are no network faults: {why}."));
        restarts.into_iter().chain(network).collect()
    }

    fn stored(&self) -> Json {
        json!({"driver": STORED_NAME, "topology": self.topology})
    }

    fn has_agents(&self) -> bool {
        true
    }

    async fn agent(&self, node: NodeId, request: &AgentCommand) -> Result<AgentReply, String> {
        self.attached()?.execute(node, request).await
    }

    async fn process_counters(
        &self,
        node: NodeId,
        port: u16,
    ) -> Result<Option<ProcessCounters>, String> {
        self.attached()?.counters(node, port).await.map(Some)
    }

    fn network(&self, id: NodeId) -> Option<NodeNetwork> {
        let node = self.all_nodes().find(|node| node.id == id)?;
        Some(NodeNetwork::new(node.address, node.ports()))
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        self.topology
            .iter()
            .flat_map(|topology| topology.clients.clone())
            .collect()
    }

    fn services(&self) -> Vec<Service> {
        if self.selection.purpose == Purpose::Description {
            // Without agents, this is the best guess at what a run will find.
            let likely =
                self.outline.pods.iter().filter(|pod| {
                    !self.outline.broker_pods.contains(pod.name()) && pod.has_state()
                });
            let numbered = likely.zip(Service::FIRST_NODE..);
            return numbered
                .map(|(pod, id)| Service::new(pod.group(), NodeId(id), None))
                .collect();
        }
        let service = |node: &Node| {
            Some(Service::new(
                node.service.as_ref()?,
                node.id,
                Some(node.process.port),
            ))
        };
        self.all_nodes().filter_map(service).collect()
    }

    async fn act_on_service(&self, node: NodeId, action: ProcessCommand) -> Result<(), String> {
        if let Some(why) = self.obstacles.against_command(action) {
            return Err(why.clone());
        }
        self.attached()?.act(node, action).await
    }

    async fn service_state(&self, node: NodeId) -> Result<NodeState, String> {
        self.attached()?.service_state(node)
    }
}
