//! An application's services as a cluster without brokers, on which the nemesis acts as it does on
//! the services of a Compose project with brokers.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::try_join_all;
use harness_base::limits::Limits;
use nemesis_core::agent::counters::ProcessCounters;
use nemesis_core::agent::sidecar::Survey;
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::{
    Cluster, ClusterError, Listener, NodeId, NodeState, Ports, Service, TimeLimits,
};
use tokio::time::sleep;

use super::controls::Controls;
use crate::runtime::docker::POLL;
use crate::runtime::docker::compose::agents::Agents;
use crate::runtime::docker::compose::containers::{self, Container};
use crate::runtime::docker::launcher::Launcher;
use crate::runtime::rules::Rules;
use crate::runtime::{patience, refused};

struct Node {
    service: Service,
    container: String,
    address: Ipv4Addr,
}

pub struct Services {
    controls: Arc<Controls>,
    /// The application's instances come first, so that probes are sent from them.
    nodes: Vec<Node>,
    pub agents: Arc<Agents>,
    limits: Limits,
}

/// The port to which another container is connected, or else the lowest one.
fn port_of(survey: &Survey) -> Option<u16> {
    let is_in_use = |port: u16| survey.connections.iter().any(|(own, _)| own.port() == port);
    let ports = survey.listeners.iter().map(|(port, _)| *port);
    ports.min_by_key(|port| (!is_in_use(*port), *port))
}

impl Services {
    /// Of the `running` containers, all but the services are the application's instances.
    pub async fn of(
        launcher: &Launcher,
        controls: Arc<Controls>,
        running: &[Container],
        is_service: impl Fn(&Container) -> bool,
        limits: &Limits,
    ) -> Result<Self, String> {
        let mut members = Vec::from_iter(running.iter().filter_map(|container| {
            let address = *container.addresses.values().next()?;
            Some((container, address, is_service(container)))
        }));
        members.sort_by_key(|(_, _, is_service)| *is_service);
        let numbered = (Service::FIRST_NODE..).zip(members);
        let nodes = numbered.map(|(number, (container, address, is_service))| async move {
            let mut service = Service::new(&container.service, NodeId(number), None);
            service.is_drawn = is_service;
            if is_service {
                // A job may have ended meanwhile.
                let survey = launcher.survey(&container.name, false).await;
                service.port = survey.ok().as_ref().and_then(port_of);
            }
            Ok::<_, String>(Node {
                service,
                container: container.name.clone(),
                address,
            })
        });
        let nodes = try_join_all(Vec::from_iter(nodes)).await?;
        let place = |node: &Node| (node.service.node, node.container.clone(), node.address);
        Ok(Self {
            controls,
            agents: Agents::new(
                launcher.clone(),
                nodes.iter().map(place).collect(),
                Rules::default(),
            ),
            nodes,
            limits: limits.clone(),
        })
    }

    fn node(&self, id: NodeId) -> Result<&Node, ClusterError> {
        let found = self.nodes.iter().find(|node| node.service.node == id);
        found.ok_or(ClusterError::NoSuchNode(id))
    }

    /// Starts a container under the network faults that are in effect.
    pub(crate) async fn start_container(&self, name: &str) -> Result<(), String> {
        let start = self.controls.act(name, ProcessCommand::Start);
        match self.nodes.iter().find(|node| node.container == name) {
            Some(node) => self.agents.start(node.service.node, name, start).await,
            None => start.await,
        }
    }

    async fn act(&self, id: NodeId, command: ProcessCommand) -> Result<(), ClusterError> {
        let done = self.controls.act(&self.node(id)?.container, command).await;
        done.map_err(|why| refused(command.name(), id, why))
    }
}

#[async_trait]
impl Cluster for Services {
    fn nodes(&self) -> Vec<NodeId> {
        Vec::new()
    }

    fn services(&self) -> Vec<Service> {
        self.nodes.iter().map(|node| node.service.clone()).collect()
    }

    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError> {
        Ok(self.node(node)?.address)
    }

    /// No node has a broker's ports.
    fn ports(&self) -> Ports {
        Ports::REFERENCE
    }

    fn time_limits(&self) -> TimeLimits {
        patience::for_nemesis(&self.limits)
    }

    /// Only brokers are asked.
    fn question(&self) -> (Listener, String) {
        (Listener::Client, String::new())
    }

    /// The harness's clients never connect to these services.
    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        Vec::new()
    }

    async fn agent(
        &self,
        node: NodeId,
        request: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        let execution = self.agents.execute(node, request);
        let reply = self.agents.rules.record(node, request, execution).await;
        reply.map_err(|why| refused(format!("the agent's `{}`", request.name()), node, why))
    }

    async fn reach(
        &self,
        node: NodeId,
        _: Listener,
        _: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        let why = "the harness has no route to an application's services";
        Err(refused("connecting as a client", node, why))
    }

    /// The nemesis limits the time of each command.
    async fn kill(&self, node: NodeId) -> Result<(), ClusterError> {
        self.act(node, ProcessCommand::Kill).await?;
        while !matches!(self.state(node).await?, NodeState::Stopped { .. }) {
            sleep(POLL).await;
        }
        Ok(())
    }

    async fn stop(&self, node: NodeId, _: Duration) -> Result<(), ClusterError> {
        self.act(node, ProcessCommand::Stop).await
    }

    async fn start(&self, node: NodeId) -> Result<(), ClusterError> {
        let started = self.start_container(&self.node(node)?.container).await;
        started.map_err(|why| refused("start", node, why))
    }

    async fn pause(&self, node: NodeId) -> Result<(), ClusterError> {
        self.act(node, ProcessCommand::Pause).await
    }

    async fn resume(&self, node: NodeId) -> Result<(), ClusterError> {
        self.act(node, ProcessCommand::Resume).await
    }

    async fn process_counters(
        &self,
        node: NodeId,
        port: u16,
    ) -> Result<Option<ProcessCounters>, ClusterError> {
        let counters = self.agents.counters(node, port).await;
        counters
            .map(Some)
            .map_err(|why| refused("reading counters", node, why))
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        let state = containers::state(&self.controls.docker, &self.node(node)?.container).await;
        state.map_err(|why| refused("reading the state", node, why))
    }
}
