//! [`Cluster`] and [`Runtime`] for an external cluster: the operations of the nemesis and the run.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use nemesis::agent::{AgentCommand, AgentReply};
use nemesis::{Cluster, ClusterError, Firewall, Listener, NodeId, NodeState, Ports};
use tokio::time::{Instant, sleep};

use super::file::Verb;
use super::{Driven, EFFECT_TIMEOUT, POLL, RESPONSE_TIMEOUT, START_TIMEOUT, command_failed};
use crate::runtime::plan::API_VERSIONS;
use crate::runtime::{Runtime, RuntimeError, RuntimeKind, data, lock, refused};

#[async_trait]
impl Cluster for Driven {
    fn nodes(&self) -> Vec<NodeId> {
        self.brokers.iter().map(|broker| broker.node).collect()
    }

    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError> {
        self.broker(node).map(|broker| *broker.at.ip())
    }

    fn ports(&self) -> Ports {
        let client = self.brokers.first().map_or(0, |broker| broker.at.port());
        Ports {
            client,
            ..Ports::REFERENCE
        }
    }

    fn endpoint(&self, node: NodeId, listener: Listener) -> Result<SocketAddrV4, ClusterError> {
        let broker = self.broker(node)?;
        if listener == Listener::Client {
            return Ok(broker.at);
        }
        Err(refused(
            format!("finding the {listener} port"),
            node,
            "of somebody else's broker only the client port is known",
        ))
    }

    fn healing_limit(&self) -> Duration {
        self.start_limit.get().copied().unwrap_or(START_TIMEOUT)
    }

    fn question(&self) -> (Listener, String) {
        (Listener::Client, API_VERSIONS.to_owned())
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        Vec::new()
    }

    fn firewall(&self) -> Option<&dyn Firewall> {
        self.firewall.as_deref()
    }

    /// The nodes have no agent, so only probes are supported, and they are sent from here.
    async fn agent(
        &self,
        node: NodeId,
        command: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        let AgentCommand::Probe(order) = command else {
            return Err(refused(
                format!("`{}` of the agent", command.name()),
                node,
                "there is no agent on the nodes of somebody else's cluster",
            ));
        };
        let limit = Duration::from_millis(u64::from(order.timeout_ms));
        let mut probes = self.probe(order.to.clone(), limit).await;
        if order.say.is_none() {
            for probe in &mut probes {
                let broker = self.brokers.iter().find(|broker| broker.at == probe.to);
                let Some(broker) = broker else { continue };
                if matches!(
                    self.state_by(broker, probe).await,
                    NodeState::Stopped { .. }
                ) {
                    probe.connect_us = None;
                }
            }
        }
        Ok(AgentReply {
            ok: true,
            probes,
            ..AgentReply::default()
        })
    }

    async fn reach(
        &self,
        node: NodeId,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        let to = self.endpoint(node, listener)?;
        let begin = Instant::now();
        let probes = self.probe(vec![to], limit).await;
        let responded = probes.iter().any(|probe| probe.answer_us.is_some());
        Ok(responded.then(|| begin.elapsed()))
    }

    async fn kill(&self, node: NodeId) -> Result<(), ClusterError> {
        self.take_down(node, Verb::Kill).await
    }

    async fn stop(&self, node: NodeId, _grace: Duration) -> Result<(), ClusterError> {
        self.take_down(node, Verb::Stop).await
    }

    async fn start(&self, node: NodeId) -> Result<(), ClusterError> {
        match self.state(node).await? {
            NodeState::Running => return Ok(()),
            // A second broker on the same data would be worse than a paused one.
            NodeState::Paused if self.driver.has(Verb::Resume) => return self.resume(node).await,
            NodeState::Paused | NodeState::Stopped { .. } => self.act(node, Verb::Start).await?,
        }
        // A starting broker looks like a stopped one. Wait until it accepts connections, so that
        // it is not started twice.
        let deadline = Instant::now() + EFFECT_TIMEOUT;
        while matches!(self.state(node).await?, NodeState::Stopped { .. })
            && Instant::now() < deadline
        {
            sleep(POLL).await;
        }
        Ok(())
    }

    async fn pause(&self, node: NodeId) -> Result<(), ClusterError> {
        if matches!(self.state(node).await?, NodeState::Stopped { .. }) {
            self.found_down.store(true, Ordering::Relaxed);
            return Err(command_failed(Verb::Pause, node, "it is down".to_owned()));
        }
        self.act(node, Verb::Pause).await?;
        self.until(node, Verb::Pause, EFFECT_TIMEOUT, |state| {
            state == NodeState::Paused
        })
        .await
    }

    async fn resume(&self, node: NodeId) -> Result<(), ClusterError> {
        self.act(node, Verb::Resume).await
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        let broker = self.broker(node)?;
        let probes = self.probe(vec![broker.at], RESPONSE_TIMEOUT).await;
        Ok(match probes.first() {
            Some(probe) => self.state_by(broker, probe).await,
            None => NodeState::Stopped { code: None },
        })
    }
}

#[async_trait]
impl Runtime for Driven {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::External
    }

    fn run_id(&self) -> &str {
        &self.run_id
    }

    fn bootstrap(&self) -> String {
        let addresses = self
            .brokers
            .iter()
            .map(|broker| broker.entry.address.clone());
        addresses.collect::<Vec<String>>().join(",")
    }

    fn client_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        self.broker(node).map(|broker| SocketAddr::V4(broker.at))
    }

    fn admin_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        self.endpoint(node, Listener::Admin).map(SocketAddr::V4)
    }

    fn log_file(&self, node: NodeId) -> Result<PathBuf, ClusterError> {
        self.broker(node)
            .map(|broker| data::log_file(&self.dir, broker.node))
    }

    fn restarts(&self) -> bool {
        self.driver.has(Verb::Kill) && self.driver.has(Verb::Start) && self.driver.reaches_brokers()
    }

    fn copies_data(&self) -> bool {
        false
    }

    async fn copy_data(&self, node: NodeId, _to: &Path) -> Result<(), ClusterError> {
        Err(refused(
            "copying the data directory",
            node,
            "the data of somebody else's broker is out of reach",
        ))
    }

    async fn restart_all(&self) -> Result<(), ClusterError> {
        let nodes = self.nodes();
        let killed = join_all(nodes.iter().map(|node| self.kill(*node))).await;
        // Start the others even if one could not be killed.
        let started = join_all(nodes.iter().map(|node| self.start(*node))).await;
        killed.into_iter().chain(started).collect()
    }

    fn keep(&self) -> Result<(), RuntimeError> {
        lock(&self.started).clear();
        Ok(())
    }

    async fn down(&self) -> Result<(), RuntimeError> {
        let started = std::mem::take(&mut *lock(&self.started));
        self.end(&started).await
    }
}
