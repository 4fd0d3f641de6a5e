//! [`Cluster`] and [`Runtime`] for an external cluster: the operations of the nemesis and the run.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use harness_base::limits::Limits;
use nemesis_core::agent::counters::ProcessCounters;
use nemesis_core::agent::disk::{DiskUsage, PointReport, PointRequest, UsageRequest};
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::wire::{WireCommand, WireStatus};
use nemesis_core::{
    Cluster, ClusterChange, ClusterError, DiskOrder, DiskReport, FaultKind, Firewall, Listener,
    NodeId, NodeState, Ports, Service, TimeLimits,
};
use tokio::time::{Instant, sleep};

use super::{Driven, EFFECT_TIMEOUT, HEALING_LIMIT, POLL, command_failed};
use crate::runtime::plan::API_VERSIONS;
use crate::runtime::{Runtime, RuntimeError, RuntimeKind, data, lock, patience, refused};

#[async_trait]
impl Cluster for Driven {
    fn nodes(&self) -> Vec<NodeId> {
        self.brokers.iter().map(|broker| broker.node).collect()
    }

    fn services(&self) -> Vec<Service> {
        self.driver.services()
    }

    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError> {
        match self.driver.network(node) {
            Some(network) => Ok(network.address),
            None => self.broker(node).map(|broker| *broker.at().ip()),
        }
    }

    /// Those of the first broker. Others may differ, as [`Cluster::endpoint`] shows.
    fn ports(&self) -> Ports {
        let first = self.brokers.first();
        let known = first.and_then(|broker| self.driver.network(broker.node));
        let advertised = Ports {
            client: first.map_or(0, |broker| broker.at().port()),
            ..Ports::REFERENCE
        };
        known.map_or(advertised, |network| network.ports)
    }

    fn endpoint(&self, node: NodeId, listener: Listener) -> Result<SocketAddrV4, ClusterError> {
        if let Some(network) = self.driver.network(node) {
            return Ok(SocketAddrV4::new(
                network.address,
                network.ports.of(listener),
            ));
        }
        let broker = self.broker(node)?;
        if listener == Listener::Client {
            return Ok(broker.at());
        }
        Err(refused(
            format!("finding the {listener} port"),
            node,
            "only the client port of this broker is known",
        ))
    }

    /// Only the reference broker is known to survive it.
    fn outlives_full_disk(&self) -> bool {
        false
    }

    fn healing_limit(&self) -> Duration {
        let limit = HEALING_LIMIT.max(self.limits.recovery().time());
        // A new pod also waits for its readiness probe, and for its peers' DNS caches.
        let limit = limit.max(self.driver.scheduling_time() / 2);
        limit.min(self.limits.start().time())
    }

    fn time_limits(&self) -> TimeLimits {
        patience::for_nemesis(&self.limits)
    }

    fn scheduling_time(&self) -> Duration {
        self.driver.scheduling_time()
    }

    async fn until_outage_ends(&self, node: NodeId) {
        self.driver.until_outage_ends(node).await;
    }

    fn question(&self) -> (Listener, String) {
        (Listener::Client, API_VERSIONS.to_owned())
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        self.driver.client_addresses()
    }

    fn firewall(&self) -> Option<&dyn Firewall> {
        self.firewall.as_deref()
    }

    async fn agent(
        &self,
        node: NodeId,
        request: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        self.ask_agent(node, request).await
    }

    async fn reach(
        &self,
        node: NodeId,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        let begin = Instant::now();
        if self.is_service(node) {
            let running = self.state(node).await? == NodeState::Running;
            return Ok(running.then(|| begin.elapsed()));
        }
        if listener != Listener::Client {
            let why = "clients reach only the client port";
            return Err(refused(format!("probing the {listener} port"), node, why));
        }
        let probe = self.probe(self.broker(node)?, limit).await;
        Ok(probe.answer_us.map(|_| begin.elapsed()))
    }

    async fn wire(
        &self,
        node: NodeId,
        order: &WireCommand,
    ) -> Result<Vec<WireStatus>, ClusterError> {
        match self.proxies.get() {
            Some(proxies) => proxies.obey(node, order).await,
            None => Err(refused("a request fault", node, "its clients use no proxy")),
        }
    }

    async fn disk(&self, node: NodeId, order: DiskOrder) -> Result<(), ClusterError> {
        self.driver.disk(self, node, order).await
    }

    async fn disk_points(
        &self,
        node: NodeId,
        request: &PointRequest,
    ) -> Result<PointReport, ClusterError> {
        self.driver.disk_points(node, request).await
    }

    async fn disk_usage(
        &self,
        node: NodeId,
        request: UsageRequest,
    ) -> Result<Option<DiskUsage>, ClusterError> {
        self.driver.disk_usage(node, request).await
    }

    async fn disk_report(&self, node: NodeId) -> Result<Option<DiskReport>, ClusterError> {
        self.driver.disk_report(node).await
    }

    async fn replace_disk(&self, node: NodeId) -> Result<u64, ClusterError> {
        self.driver.replace_disk(node).await
    }

    async fn kill(&self, node: NodeId) -> Result<(), ClusterError> {
        self.take_down(node, ProcessCommand::Kill).await
    }

    async fn stop(&self, node: NodeId, _grace: Duration) -> Result<(), ClusterError> {
        self.take_down(node, ProcessCommand::Stop).await
    }

    async fn start(&self, node: NodeId) -> Result<(), ClusterError> {
        self.driver.power_on(self, node).await?;
        match self.state(node).await? {
            NodeState::Running => return Ok(()),
            // A second broker on the same data would be worse than a paused one.
            NodeState::Paused if self.driver.has(ProcessCommand::Resume) => {
                return self.resume(node).await;
            }
            NodeState::Paused | NodeState::Stopped { .. } => {
                self.act(node, ProcessCommand::Start).await?
            }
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
            self.found_down
                .fetch_or(!self.is_service(node), Ordering::Relaxed);
            return Err(command_failed(
                ProcessCommand::Pause,
                node,
                "it is down".to_owned(),
            ));
        }
        self.act(node, ProcessCommand::Pause).await?;
        self.until(node, ProcessCommand::Pause, |state| {
            state == NodeState::Paused
        })
        .await
    }

    async fn resume(&self, node: NodeId) -> Result<(), ClusterError> {
        self.act(node, ProcessCommand::Resume).await
    }

    async fn change(&self, change: ClusterChange) -> Result<(), ClusterError> {
        let broker = match change {
            ClusterChange::Upgrade(node) | ClusterChange::Downgrade(node) => {
                Some(self.broker(node)?)
            }
            _ => None,
        };
        let (entry, logs) = (broker.map(|it| &it.entry), self.dir.join("brokers"));
        let node = broker.unwrap_or(&self.brokers[0]).node;
        let done = self.driver.change(change, entry, &logs).await;
        done.map_err(|why| refused(format!("`{}`", change.name()), node, why))
    }

    async fn process_counters(
        &self,
        node: NodeId,
        port: u16,
    ) -> Result<Option<ProcessCounters>, ClusterError> {
        let counters = self.driver.process_counters(node, port).await;
        counters.map_err(|why| refused("reading counters", node, why))
    }

    async fn running_release(&self, node: NodeId) -> Result<Option<String>, ClusterError> {
        let release = self.driver.running_release(&self.broker(node)?.entry).await;
        release.map_err(|why| refused("reading the release", node, why))
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        self.state_after(node, Duration::ZERO).await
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

    fn limits(&self) -> Limits {
        self.limits.clone()
    }

    async fn own_failures(&self) -> Vec<String> {
        let mut failures = self.driver.own_failures().await;
        failures.extend(self.failed_agents().await);
        failures
    }

    fn bootstrap(&self) -> String {
        let addresses = self
            .brokers
            .iter()
            .map(|broker| broker.entry.address.clone());
        addresses.collect::<Vec<String>>().join(",")
    }

    fn client_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        self.broker(node).map(|broker| SocketAddr::V4(broker.at()))
    }

    fn admin_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        self.endpoint(node, Listener::Admin).map(SocketAddr::V4)
    }

    fn log_file(&self, node: NodeId) -> Result<PathBuf, ClusterError> {
        self.broker(node)
            .map(|broker| data::log_file(&self.dir, broker.node))
    }

    fn restarts(&self) -> bool {
        self.driver.why_not(FaultKind::Kill).is_none() && self.driver.reaches_brokers()
    }

    fn copies_data(&self) -> bool {
        false
    }

    async fn copy_data(&self, node: NodeId, _to: &Path) -> Result<(), ClusterError> {
        Err(refused(
            "copying the data directory",
            node,
            "the harness has no access to an external cluster's data",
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
        if self.driver.is_disposable() {
            return self.detach().await;
        }
        self.remove_rules().await;
        let ended = self.end(&started).await;
        ended.and(self.detach().await)
    }
}
