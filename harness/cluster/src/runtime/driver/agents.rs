//! Commands to the agents of an external cluster, and health probes that a fault cannot disturb.
//!
//! A broker's health is probed from the harness. While a fault has rules on its node, they may
//! block that path, so the node's own agent probes instead.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::SocketAddrV4;
use std::time::Duration;

use futures_util::future::join_all;
use harness_base::starvation::{self, Subject};
use harness_kafka::secure::admission;
use nemesis_core::agent::{AgentCommand, AgentReply, Probe, ProbeResult, work};
use nemesis_core::{Cluster as _, ClusterError, Listener, NodeId, NodeState};
use tokio::time::{sleep, timeout};

use super::{Broker, Driven};
use crate::runtime::plan::API_VERSIONS;
use crate::runtime::{probing, refused};

/// The time that an agent may add to a probe.
const AGENT_MARGIN: Duration = Duration::from_secs(5);
/// An agent responds within this time, even if it has to be started again.
const STATUS_TIMEOUT: Duration = Duration::from_secs(20);
/// Each reading makes an agent look through the open files of its machine.
const COUNTERS_INTERVAL: Duration = Duration::from_secs(2);

impl Driven {
    /// Stops the limits while the agent of a broker sees it wait for a CPU.
    pub async fn watch_for_starvation(&self) -> Infallible {
        let watch = async |node: NodeId| {
            let watched = starvation::watch(Subject::Remote);
            while let Ok(client) = self.endpoint(node, Listener::Client) {
                // The broker may be down, or the run may have no agents.
                if let Ok(Some(counters)) = self.process_counters(node, client.port()).await {
                    watched.report(counters.threads);
                }
                sleep(COUNTERS_INTERVAL).await;
            }
        };
        if self.platform.driver.has_resident_agents() {
            join_all(self.nodes().into_iter().map(watch)).await;
        }
        std::future::pending().await
    }

    /// See [`nemesis_core::Cluster::agent`].
    pub(super) async fn ask_agent(
        &self,
        node: NodeId,
        request: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        if let (AgentCommand::Probe(probe), Ok(broker)) = (request, self.broker(node))
            && probe.to == [self.endpoint(node, Listener::Client)?]
        {
            let result = self.probe_itself(broker, probe).await?;
            return Ok(AgentReply::probed(vec![result]));
        }
        self.send(node, request).await
    }

    async fn send(&self, node: NodeId, request: &AgentCommand) -> Result<AgentReply, ClusterError> {
        let response = self.platform.driver.agent(node, request).await;
        response.map_err(|why| refused(format!("the agent's `{}`", request.name()), node, why))
    }

    async fn probe_itself(
        &self,
        broker: &Broker,
        probe: &Probe,
    ) -> Result<ProbeResult, ClusterError> {
        let limit = Duration::from_millis(probe.timeout_ms.into());
        let mut result = self.health(broker, limit).await?;
        let state = self.state_by(broker, &result).await;
        if probe.say.is_none() && matches!(state, NodeState::Stopped { .. }) {
            result.connect_us = None;
            result.error.get_or_insert_with(|| "closed".to_owned());
        }
        Ok(result)
    }

    /// Sends ApiVersions to a broker, over a path that no fault blocks.
    pub(super) async fn health(
        &self,
        broker: &Broker,
        limit: Duration,
    ) -> Result<ProbeResult, ClusterError> {
        let node = broker.node;
        if self.rules.of_network().iter().all(|(at, _)| *at != node) {
            return Ok(self.probe(broker, limit).await);
        }
        let to = self.endpoint(node, Listener::Client)?;
        let refused = probing::refused(to);
        // The network namespace of a stopped container is gone, and so is its agent.
        if self.platform.driver.is_stopped(&broker.entry).await {
            return Ok(refused);
        }
        let command = api_versions(to, limit);
        // An agent in the broker's container is frozen and killed with it.
        let Ok(Ok(response)) = timeout(limit + AGENT_MARGIN, self.send(node, &command)).await
        else {
            return Ok(self.probe(broker, limit).await);
        };
        let mut result = response.probes.into_iter().next().unwrap_or(refused);
        // The agent does not speak TLS. Only a running broker rejects its plaintext request.
        if self.platform.tls.is_some() && result.connect_us.is_some() && !result.is_too_late() {
            result.answer_us = result.answer_us.or(result.connect_us);
        }
        Ok(result)
    }

    /// Sends ApiVersions to a broker from the harness.
    pub(super) async fn probe(&self, broker: &Broker, limit: Duration) -> ProbeResult {
        let at = broker.look_up().await;
        if let Some(tls) = &self.platform.tls {
            return admission::probe(at, &broker.entry.address, tls, limit).await;
        }
        let command = api_versions(at, limit);
        let probing = tokio::task::spawn_blocking(move || work::execute(&command)).await;
        let mut probes = probing.expect("a probe does not panic").probes;
        probes.pop().expect("one address has one result")
    }

    /// Describes each agent that has rules and does not respond. No traffic depends on the others.
    pub(super) async fn silent_agents(&self) -> Vec<String> {
        let nodes = self.rules.of_network().into_iter().map(|(node, _)| node);
        let nodes: BTreeSet<NodeId> = nodes.collect();
        let request = AgentCommand::Status;
        let mut failures = Vec::new();
        for node in nodes {
            match timeout(STATUS_TIMEOUT, self.send(node, &request)).await {
                Ok(Ok(_)) => {}
                Ok(Err(error)) => failures.push(error.to_string()),
                Err(_) => failures.push(format!("the agent of {node:#} does not respond")),
            }
        }
        failures
    }

    /// Removes the rules that faults have left, so that the brokers can shut down gracefully.
    pub(super) async fn remove_rules(&self) {
        let rules = self.rules.of_network();
        let heal = |(node, tag)| async move {
            // The driver's tear-down ends an agent that cannot be reached.
            let command = AgentCommand::Heal { tag: Some(tag) };
            let _ = timeout(AGENT_MARGIN, self.agent(node, &command)).await;
        };
        join_all(rules.into_iter().map(heal)).await;
    }
}

fn api_versions(to: SocketAddrV4, limit: Duration) -> AgentCommand {
    AgentCommand::Probe(Probe {
        to: vec![to],
        timeout_ms: u32::try_from(limit.as_millis()).unwrap_or(u32::MAX),
        say: Some(API_VERSIONS.to_owned()),
    })
}
