//! A real cluster, which the harness starts or drives. It owns the layout, the agents' rules, the
//! disks and the proxies, and leaves it to its [`Host`] to start, signal and enter a node.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use harness_base::limits::Limits;
use nemesis_core::agent::counters::ProcessCounters;
use nemesis_core::agent::disk::{DiskUsage, PointReport, PointRequest, UsageRequest};
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::{
    ClockReading, Cluster, ClusterChange, ClusterError, DiskOrder, DiskReport, Firewall, Listener,
    NodeId, NodeState, Ports, Service, Skew, TimeLimits, WireCommand, WireStatus,
};

use super::exits::Exits;
use super::host::{DiskFault, Host, NodeSignal};
use super::layout::Layout;
use super::plan::{self, Disks, Node, Program};
use super::proxies::ClientProxies;
use super::rules::Rules;
use super::{Healed, Runtime, RuntimeError, RuntimeKind, data, patience, refused, startup};
use crate::target_file::Task;

pub struct HostedCluster<P> {
    pub(super) layout: Layout,
    pub(super) nodes: Vec<Node>,
    /// Between clients and brokers, in runs with request faults.
    pub(super) kafka_proxies: ClientProxies,
    pub(super) disks: Disks,
    pub(super) rules: Rules,
    /// The proxies, disks and clocks are no longer used; see [`Runtime::detach`].
    pub(super) detached: AtomicBool,
    /// The state of its containers, processes or driver.
    pub(super) platform: P,
}

impl<P> HostedCluster<P> {
    pub(super) fn new(layout: Layout, nodes: Vec<Node>, platform: P) -> Self {
        Self {
            layout,
            nodes,
            kafka_proxies: ClientProxies::default(),
            disks: Disks::default(),
            rules: Rules::default(),
            detached: AtomicBool::new(false),
            platform,
        }
    }

    pub(super) fn node(&self, id: NodeId) -> Result<&Node, ClusterError> {
        let found = self.nodes.iter().find(|node| node.id == id);
        found.ok_or(ClusterError::NoSuchNode(id))
    }

    pub(super) fn is_detached(&self) -> bool {
        self.detached.load(Ordering::Relaxed)
    }

    /// Whether a node's data is on a fault-injecting disk.
    pub(super) fn has_disk(&self, id: NodeId) -> bool {
        self.disks.0.contains_key(&id) && !self.is_detached()
    }

    fn located(&self, id: NodeId) -> Result<Node, ClusterError>
    where
        Self: Host,
    {
        Ok(self.locate(self.node(id)?))
    }

    /// Refuses `what` unless the node's process has ended.
    async fn require_stopped(&self, node: NodeId, what: &str) -> Result<(), ClusterError>
    where
        Self: Host,
    {
        match self.process_state(node).await? {
            NodeState::Stopped { .. } => Ok(()),
            _ => Err(refused(what, node, "its broker is running")),
        }
    }
}

#[async_trait]
impl<P: Send + Sync> Cluster for HostedCluster<P>
where
    Self: Host,
{
    fn nodes(&self) -> Vec<NodeId> {
        self.layout.brokers()
    }

    fn services(&self) -> Vec<Service> {
        self.layout.services()
    }

    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError> {
        Ok(self.located(node)?.ip)
    }

    /// Those of the first broker. Others may differ, as [`Cluster::endpoint`] shows.
    fn ports(&self) -> Ports {
        let Some(first) = self.nodes.first().map(|node| self.locate(node)) else {
            return self.layout.ports();
        };
        first.ports.unwrap_or(Ports {
            client: first.client.port(),
            ..Ports::REFERENCE
        })
    }

    fn endpoint(&self, node: NodeId, listener: Listener) -> Result<SocketAddrV4, ClusterError> {
        let located = self.located(node)?;
        let port = match located.ports {
            Some(ports) => ports.of(listener),
            None if listener == Listener::Client => located.client.port(),
            None => {
                let why = "only the client port of this broker is known";
                return Err(refused(format!("finding the {listener} port"), node, why));
            }
        };
        Ok(SocketAddrV4::new(located.ip, port))
    }

    fn scheduling_time(&self) -> Duration {
        let external = self.layout.external.as_ref();
        external.map_or(Duration::ZERO, |it| it.scheduling_time)
    }

    async fn until_outage_ends(&self, node: NodeId) {
        self.outage_end(node).await;
    }

    fn firewall(&self) -> Option<&dyn Firewall> {
        self.own_firewall()
    }

    fn healing_limit(&self) -> Duration {
        self.layout.healing_limit()
    }

    fn time_limits(&self) -> TimeLimits {
        patience::for_nemesis(&self.layout.limits)
    }

    fn standbys(&self) -> usize {
        self.layout.standbys()
    }

    /// Only the harness's own programs are known to survive it.
    fn outlives_full_disk(&self) -> bool {
        self.layout.spec.program != Program::Kafka
    }

    fn watches_exits(&self) -> bool {
        self.layout.external.is_none()
    }

    async fn is_being_restarted(&self, node: NodeId) -> bool {
        self.layout.exits.is_being_restarted(self, node).await
    }

    fn question(&self) -> (Listener, String) {
        self.layout.spec.program.liveness_request()
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        self.addresses_of_clients()
    }

    async fn agent(
        &self,
        node: NodeId,
        command: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        let execution = self.run_agent(self.node(node)?.id, command);
        self.rules.record(node, command, execution).await
    }

    async fn reach(
        &self,
        node: NodeId,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        self.connect(self.node(node)?, listener, limit).await
    }

    async fn kill(&self, node: NodeId) -> Result<(), ClusterError> {
        self.layout.exits.expect_end(self.node(node)?.id).await;
        self.signal(node, NodeSignal::Kill).await
    }

    async fn stop(&self, node: NodeId, grace: Duration) -> Result<(), ClusterError> {
        self.layout.exits.expect_end(self.node(node)?.id).await;
        self.signal(node, NodeSignal::Terminate(grace)).await
    }

    async fn start(&self, node: NodeId) -> Result<(), ClusterError> {
        let _start = self.layout.exits.begin_start(self.node(node)?.id).await;
        if self.has_process(node).await? {
            return Ok(());
        }
        if let Some(disk) = self.disks.0.get(&node) {
            disk.power_on(self).await?;
        }
        self.layout.restart_delay(node).await;
        self.start_process(node).await
    }

    async fn pause(&self, node: NodeId) -> Result<(), ClusterError> {
        self.signal(self.node(node)?.id, NodeSignal::Pause).await
    }

    async fn resume(&self, node: NodeId) -> Result<(), ClusterError> {
        self.signal(self.node(node)?.id, NodeSignal::Resume).await
    }

    async fn wire(
        &self,
        node: NodeId,
        command: &WireCommand,
    ) -> Result<Vec<WireStatus>, ClusterError> {
        self.kafka_proxies.obey(node, command).await
    }

    async fn disk(&self, node: NodeId, order: DiskOrder) -> Result<(), ClusterError> {
        self.expect(self.node(node)?.id, DiskFault::Order(order))
            .await;
        match self.disks.0.get(&node) {
            Some(disk) => disk.obey(self, order).await,
            None => Err(refused(format!("{order:?}"), node, plan::NO_DISKS)),
        }
    }

    async fn replace_disk(&self, node: NodeId) -> Result<u64, ClusterError> {
        self.require_stopped(node, "replacing the disk").await?;
        self.replace_data(node).await
    }

    async fn disk_points(
        &self,
        node: NodeId,
        request: &PointRequest,
    ) -> Result<PointReport, ClusterError> {
        if matches!(request, PointRequest::Fail { .. }) {
            self.expect(node, DiskFault::FailureAtPoint).await;
        }
        self.disks.points(self.node(node)?.id, request).await
    }

    async fn disk_usage(
        &self,
        node: NodeId,
        request: UsageRequest,
    ) -> Result<Option<DiskUsage>, ClusterError> {
        match self.disks.0.get(&node) {
            Some(disk) => disk.usage(request).await.map(Some),
            None => Ok(None),
        }
    }

    async fn disk_report(&self, node: NodeId) -> Result<Option<DiskReport>, ClusterError> {
        match self.disks.0.get(&self.node(node)?.id) {
            Some(disk) => disk.report().await.map(Some),
            None => Ok(None),
        }
    }

    async fn set_clock(&self, node: NodeId, skew: Skew) -> Result<(), ClusterError> {
        self.skew_clock(self.node(node)?.id, skew).await
    }

    async fn read_clock(&self, node: NodeId) -> Result<ClockReading, ClusterError> {
        self.query_clock(self.node(node)?.id).await
    }

    async fn change(&self, change: ClusterChange) -> Result<(), ClusterError> {
        self.apply_change(change).await
    }

    async fn process_counters(
        &self,
        node: NodeId,
        port: u16,
    ) -> Result<Option<ProcessCounters>, ClusterError> {
        self.counters(node, port).await
    }

    async fn running_release(&self, node: NodeId) -> Result<Option<String>, ClusterError> {
        self.release(node).await
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        self.process_state(self.node(node)?.id).await
    }
}

#[async_trait]
impl<P: Send + Sync> Runtime for HostedCluster<P>
where
    Self: Host,
{
    fn kind(&self) -> RuntimeKind {
        Self::KIND
    }

    fn run_id(&self) -> &str {
        &self.layout.spec.run_id
    }

    fn limits(&self) -> Limits {
        self.layout.limits.clone()
    }

    fn exits(&self) -> Option<&Exits> {
        self.watches_exits().then_some(&self.layout.exits)
    }

    async fn own_failures(&self) -> Vec<String> {
        let mut failures = self.disks.failures().await;
        failures.extend(self.failed_agents().await);
        failures
    }

    fn client_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        match self.is_detached() {
            true => self.direct_address(node),
            false => Ok(self.located(node)?.client),
        }
    }

    fn direct_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        Ok(self.kafka_proxies.bypass(&self.located(node)?))
    }

    fn bootstrap(&self) -> String {
        if !self.is_detached() {
            return self.kafka_proxies.bootstrap(&self.layout, &self.nodes);
        }
        let addresses = self
            .nodes()
            .into_iter()
            .flat_map(|node| self.direct_address(node));
        let addresses: Vec<String> = addresses.map(|address| address.to_string()).collect();
        addresses.join(",")
    }

    fn proxies_in_front(&self) -> Vec<SocketAddr> {
        self.layout.proxies_in_front(&self.nodes)
    }

    async fn is_ready(&self, node: NodeId) -> Result<bool, ClusterError> {
        let code = self.run_task(node, Task::Ready, startup::READY_ATTEMPT);
        Ok(code.await? == Some(0))
    }

    fn restarts(&self) -> bool {
        self.layout.keeps_data()
    }

    fn admin_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        self.endpoint(node, Listener::Admin)?;
        Ok(self.located(node)?.admin)
    }

    fn log_file(&self, node: NodeId) -> Result<PathBuf, ClusterError> {
        Ok(self.layout.log_file(self.node(node)?.id))
    }

    async fn copy_data(&self, node: NodeId, to: &Path) -> Result<(), ClusterError> {
        self.require_stopped(node, "copying the data directory")
            .await?;
        self.copy_out(node, to).await
    }

    async fn save_data(&self, node: NodeId, to: &Path) -> std::io::Result<()> {
        self.save_out(node, to).await
    }

    async fn data_in_place(&self, node: NodeId) -> Option<PathBuf> {
        self.require_stopped(node, "reading the data").await.ok()?;
        self.volume_here(node).await
    }

    async fn detach(&self) -> Result<(), RuntimeError> {
        self.prepare_to_keep().await
    }

    fn keep(&self) -> Result<(), RuntimeError> {
        self.mark_as_kept()
    }

    async fn down(&self) -> Result<(), RuntimeError> {
        self.remove_nodes().await?;
        self.disks.unmount().await?;
        data::remove(&self.layout.spec.dir, &mut Healed::default())
    }
}
