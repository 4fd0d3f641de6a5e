//! A cluster that the harness starts. It owns the layout, the disks and the proxies, and leaves it
//! to its [`Host`] to start, signal and enter a node.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use harness_base::limits::Limits;
use nemesis_core::agent::counters::ProcessCounters;
use nemesis_core::agent::disk::{DiskUsage, PointReport, PointRequest, UsageRequest};
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::{
    ClockReading, Cluster, ClusterChange, ClusterError, DiskOrder, DiskReport, Listener, NodeId,
    NodeState, Ports, Service, Skew, TimeLimits, WireCommand, WireStatus,
};

use super::exits::Exits;
use super::host::{Host, NodeSignal};
use super::layout::Layout;
use super::plan::{self, Disks, Node};
use super::proxies::ClientProxies;
use super::{
    Healed, Runtime, RuntimeError, RuntimeKind, changes, data, patience, refused, startup,
};
use crate::target_file::Task;

pub struct StartedCluster<P> {
    pub(super) layout: Layout,
    pub(super) nodes: Vec<Node>,
    /// Between clients and brokers, in runs with request faults.
    pub(super) kafka_proxies: ClientProxies,
    pub(super) disks: Disks,
    /// The proxies, disks and clocks are no longer used; see [`Runtime::detach`].
    pub(super) detached: AtomicBool,
    /// The state of its containers or processes.
    pub(super) platform: P,
}

impl<P> StartedCluster<P> {
    pub(super) fn new(layout: Layout, nodes: Vec<Node>, platform: P) -> Self {
        Self {
            layout,
            nodes,
            kafka_proxies: ClientProxies::default(),
            disks: Disks::default(),
            detached: AtomicBool::new(false),
            platform,
        }
    }

    pub(super) fn node(&self, id: NodeId) -> Result<&Node, ClusterError> {
        plan::find(&self.nodes, id)
    }

    pub(super) fn is_detached(&self) -> bool {
        self.detached.load(Ordering::Relaxed)
    }

    /// Whether a node's data is on a fault-injecting disk.
    pub(super) fn has_disk(&self, id: NodeId) -> bool {
        self.disks.0.contains_key(&id) && !self.is_detached()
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
impl<P: Send + Sync> Cluster for StartedCluster<P>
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
        Ok(self.node(node)?.ip)
    }

    fn ports(&self) -> Ports {
        self.layout.ports()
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

    fn outlives_full_disk(&self) -> bool {
        self.layout.target.is_none()
    }

    fn watches_exits(&self) -> bool {
        true
    }

    async fn is_being_restarted(&self, node: NodeId) -> bool {
        self.layout.exits.is_being_restarted(self, node).await
    }

    fn question(&self) -> (Listener, String) {
        self.layout.spec.program.liveness_request()
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        vec![self.address_of_clients()]
    }

    async fn agent(
        &self,
        node: NodeId,
        command: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        self.run_agent(self.node(node)?.id, command).await
    }

    async fn reach(
        &self,
        node: NodeId,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        Ok(self.connect(self.node(node)?, listener, limit).await)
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
        self.disks.power_on(self, node).await?;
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
        self.disks.apply(self, self.node(node)?.id, order).await
    }

    async fn replace_disk(&self, node: NodeId) -> Result<u64, ClusterError> {
        self.require_stopped(node, "replacing the disk").await?;
        match self.has_disk(node) {
            true => self.layout.empty_host_dirs(node),
            false => self.replace_data(node).await,
        }
    }

    async fn disk_points(
        &self,
        node: NodeId,
        request: &PointRequest,
    ) -> Result<PointReport, ClusterError> {
        self.disks.points(self.node(node)?.id, request).await
    }

    async fn disk_usage(
        &self,
        node: NodeId,
        request: UsageRequest,
    ) -> Result<Option<DiskUsage>, ClusterError> {
        self.disks.usage(node, request).await
    }

    async fn disk_report(&self, node: NodeId) -> Result<Option<DiskReport>, ClusterError> {
        self.disks.report(self.node(node)?.id).await
    }

    async fn set_clock(&self, node: NodeId, skew: Skew) -> Result<(), ClusterError> {
        self.skew_clock(self.node(node)?.id, skew).await
    }

    async fn read_clock(&self, node: NodeId) -> Result<ClockReading, ClusterError> {
        self.query_clock(self.node(node)?.id).await
    }

    async fn change(&self, change: ClusterChange) -> Result<(), ClusterError> {
        changes::change(self, &self.layout, change).await
    }

    async fn process_counters(
        &self,
        node: NodeId,
        port: u16,
    ) -> Result<Option<ProcessCounters>, ClusterError> {
        self.counters(node, port).await.map(Some)
    }

    async fn running_release(&self, node: NodeId) -> Result<Option<String>, ClusterError> {
        self.release(node).await
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        self.process_state(self.node(node)?.id).await
    }
}

#[async_trait]
impl<P: Send + Sync> Runtime for StartedCluster<P>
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
        Some(&self.layout.exits)
    }

    async fn own_failures(&self) -> Vec<String> {
        let mut failures = self.disks.failures().await;
        failures.extend(self.failed_agents().await);
        failures
    }

    fn client_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        match self.is_detached() {
            true => self.direct_address(node),
            false => Ok(self.node(node)?.client),
        }
    }

    fn direct_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        Ok(self.kafka_proxies.bypass(self.node(node)?))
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
        Ok(self.node(node)?.admin)
    }

    fn log_file(&self, node: NodeId) -> Result<PathBuf, ClusterError> {
        Ok(self.layout.log_file(self.node(node)?.id))
    }

    async fn copy_data(&self, node: NodeId, to: &Path) -> Result<(), ClusterError> {
        self.require_stopped(node, "copying the data directory")
            .await?;
        self.copy_out(node, to).await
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
