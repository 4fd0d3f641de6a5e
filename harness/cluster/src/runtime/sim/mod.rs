//! A cluster inside this process: complete brokers on simulated machines, each with an
//! in-memory disk that can lose, tear and refuse writes.
//!
//! It implements [`Cluster`] like the other runtimes, so schedules, executor, measurements and
//! broker are the same. It needs no teardown.

mod agent;
mod ambush;
mod machine;
mod peers;
mod points;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use broker_meta::handle::MetadataHandle;
use broker_rules::config::BrokerConfig;
use broker_runtime::sim::{World, process};
use broker_runtime::storage::Storage as _;
use futures_util::future::BoxFuture;
use harness_kafka::wire::KafkaProxies;
use harness_kafka::wire::peers::PeerProxy;
use nemesis_core::agent::disk::{PointReport, PointRequest};
use nemesis_core::agent::fetches::{Fetches, FollowerFetches};
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::{
    ClockReading, Cluster, ClusterError, DiskOrder, DiskReport, Listener, NodeId, NodeState,
    Platform, Ports, Skew, WireCommand, WireStatus,
};

use super::plan::API_VERSIONS;
use super::{Definition, lock, refused};

pub use ambush::Ambush;
use machine::Machine;
pub use machine::{Crash, Ended};
use points::Points;

pub(super) const RUNTIME: Definition = Definition::new(
    "sim",
    "Complete brokers inside this process, in simulated time and exactly repeatable; see --seeds",
    Platform::Sim,
);

const DATA_DIR: &str = "/data";
/// Where a simulated broker keeps its log.
pub const LOG_DIR: &str = "/data/log";

/// The brokers of one simulation.
pub struct SimCluster {
    world: World,
    machines: BTreeMap<NodeId, Mutex<Machine>>,
    proxies: Mutex<KafkaProxies>,
    peer_proxies: Mutex<BTreeMap<NodeId, PeerProxy>>,
    points: Arc<Mutex<Points>>,
}

pub fn address_of(node: NodeId) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, u8::try_from(node.0).unwrap_or(u8::MAX))
}

impl SimCluster {
    /// Creates a stopped machine with an empty disk for each of `clock_rates`, the speeds of their
    /// clocks. `config` is common to all brokers.
    pub fn new(world: &World, seed: u64, clock_rates: &[f64], config: &BrokerConfig) -> Arc<Self> {
        let nodes = u32::try_from(clock_rates.len()).expect("few nodes");
        let ids = (1..=nodes).map(NodeId);
        let all: Vec<NodeId> = ids.clone().collect();
        let machines = ids.zip(clock_rates).map(|(node, rate)| {
            let machine = Machine::new(world, seed, node, &all, config, *rate);
            (node, Mutex::new(machine))
        });
        Arc::new(Self {
            world: world.clone(),
            machines: machines.collect(),
            proxies: Mutex::new(KafkaProxies::of(None)),
            peer_proxies: Mutex::default(),
            points: Arc::default(),
        })
    }

    fn machine(&self, node: NodeId) -> Result<MutexGuard<'_, Machine>, ClusterError> {
        let machine = self.machines.get(&node);
        let machine = machine.ok_or(ClusterError::NoSuchNode(node))?;
        Ok(lock(machine))
    }

    fn each(&self) -> impl Iterator<Item = MutexGuard<'_, Machine>> {
        let machines = self.machines.values();
        machines.map(lock)
    }

    /// Makes a broker advertise another address from its next start.
    pub fn advertise(&self, node: NodeId, address: SocketAddr) -> Result<(), ClusterError> {
        self.machine(node)?.advertise(address);
        Ok(())
    }

    /// Lets faults act at the points of the disks, from each broker's next start. That costs time
    /// at every operation.
    pub fn watch_disk_points(&self) {
        for mut machine in self.each() {
            machine.watch_points(self.points.clone());
        }
    }

    /// Takes over the proxies that the brokers advertise, for request faults.
    pub fn set_proxies(&self, proxies: KafkaProxies) {
        *lock(&self.proxies) = proxies;
    }

    /// Draws all further latencies, losses and torn writes from another seed.
    pub fn reseed(&self, seed: u64) {
        self.world
            .draw(|rng| *rng = rand::SeedableRng::seed_from_u64(seed));
        self.each().for_each(|mut machine| machine.reseed(seed));
    }

    /// Starts every stopped broker.
    pub fn start_all(&self) {
        self.each().for_each(|mut machine| machine.start());
    }

    /// Crashes all brokers at once.
    pub fn end_all(&self, how: Crash) {
        self.each().for_each(|mut machine| machine.crash(how));
    }

    pub fn world(&self) -> &World {
        &self.world
    }

    pub fn all(&self) -> Vec<NodeId> {
        self.machines.keys().copied().collect()
    }

    /// Crashes one broker, if it is running.
    pub fn crash(&self, node: NodeId, how: Crash) {
        if let Ok(mut machine) = self.machine(node) {
            machine.crash(how);
        }
    }

    /// Starts one broker, unless it runs.
    pub fn start_one(&self, node: NodeId) {
        if let Ok(mut machine) = self.machine(node) {
            machine.start();
        }
    }

    /// Resumes a paused broker.
    pub fn go_on(&self, node: NodeId) {
        if let Ok(mut machine) = self.machine(node) {
            machine.resume();
        }
    }

    /// Applies a fault to one disk.
    pub fn order(&self, node: NodeId, order: DiskOrder) {
        if let Ok(mut machine) = self.machine(node) {
            machine.disk_order(order);
        }
    }

    /// All unexpected broker exits so far.
    pub fn ended(&self) -> Vec<Ended> {
        self.each().flat_map(|machine| machine.ended()).collect()
    }

    /// The access to the metadata of the running broker whose image is the newest.
    pub fn newest_metadata(&self) -> Option<MetadataHandle> {
        let handles = self.each().filter_map(|machine| machine.metadata());
        handles.max_by_key(|handle| handle.image().index)
    }

    /// The size of one broker's log.
    pub fn log_bytes(&self, node: NodeId) -> usize {
        self.machine(node).map_or(0, |machine| machine.log_bytes())
    }

    /// Makes a broker's disk so small that it is full when its log has `limit` bytes.
    pub fn limit_log(&self, node: NodeId, limit: Option<usize>) {
        if let Ok(machine) = self.machine(node) {
            machine.limit_log(limit);
        }
    }

    /// One broker's disk, for reading.
    pub fn disk_of(
        &self,
        node: NodeId,
    ) -> Result<broker_runtime::storage::memory::MemoryStorage, ClusterError> {
        Ok(self.machine(node)?.disk())
    }
}

#[async_trait]
impl Cluster for SimCluster {
    fn nodes(&self) -> Vec<NodeId> {
        self.machines.keys().copied().collect()
    }

    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError> {
        let known = self.machines.contains_key(&node);
        let address = known.then(|| address_of(node));
        address.ok_or(ClusterError::NoSuchNode(node))
    }

    fn ports(&self) -> Ports {
        Ports::REFERENCE
    }

    fn question(&self) -> (Listener, String) {
        (Listener::Client, API_VERSIONS.to_owned())
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        vec![broker_runtime::sim::world::OUTSIDE]
    }

    async fn agent(
        &self,
        node: NodeId,
        command: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        let here = self.address(node)?;
        let mut reply = agent::execute(&self.world, here, command).await;
        self.tell_proxy(node, command, &mut reply);
        Ok(reply)
    }

    async fn fetches(
        &self,
        node: NodeId,
        request: &Fetches,
    ) -> Result<Vec<FollowerFetches>, ClusterError> {
        let proxies = lock(&self.peer_proxies);
        let seen = proxies
            .get(&node)
            .map(|proxy| proxy.fetches(&request.topics));
        Ok(seen.unwrap_or_default())
    }

    async fn reach(
        &self,
        node: NodeId,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        let began = tokio::time::Instant::now();
        let endpoint = agent::endpoint(self.address(node)?, Ports::REFERENCE.of(listener));
        let reached = process::on_machine(
            broker_runtime::sim::world::OUTSIDE,
            broker_runtime::net::connect(&endpoint, limit),
        );
        let reached = reached.await.is_ok();
        Ok(reached.then(|| began.elapsed()))
    }

    async fn kill(&self, node: NodeId) -> Result<(), ClusterError> {
        self.machine(node)?.crash(Crash::Kill);
        Ok(())
    }

    async fn stop(&self, node: NodeId, grace: Duration) -> Result<(), ClusterError> {
        let stopping = self.machine(node)?.stop();
        // After a timeout, the broker is killed.
        let _ = tokio::time::timeout(grace, stopping).await;
        self.machine(node)?.crash(Crash::Kill);
        Ok(())
    }

    async fn start(&self, node: NodeId) -> Result<(), ClusterError> {
        self.machine(node)?.start();
        Ok(())
    }

    async fn pause(&self, node: NodeId) -> Result<(), ClusterError> {
        self.machine(node)?.pause();
        Ok(())
    }

    async fn resume(&self, node: NodeId) -> Result<(), ClusterError> {
        self.machine(node)?.resume();
        Ok(())
    }

    async fn disk(&self, node: NodeId, order: DiskOrder) -> Result<(), ClusterError> {
        if matches!(order, DiskOrder::LosePower { torn: true }) {
            let within = self.machine(node)?.interrupt_next_commit();
            if let Some(within) = within {
                tokio::time::sleep(within).await;
            }
        }
        self.machine(node)?.disk_order(order);
        Ok(())
    }

    async fn disk_points(
        &self,
        node: NodeId,
        request: &PointRequest,
    ) -> Result<PointReport, ClusterError> {
        Ok(points::execute(&self.points, node, request.clone()))
    }

    async fn replace_disk(&self, node: NodeId) -> Result<u64, ClusterError> {
        Ok(self.machine(node)?.replace_disk())
    }

    async fn disk_report(&self, node: NodeId) -> Result<Option<DiskReport>, ClusterError> {
        let disk = self.machine(node)?.disk();
        let failed = |error: std::io::Error| refused("room", node, error);
        Ok(Some(DiskReport {
            room: disk.free_space(DATA_DIR.as_ref()).map_err(failed)?,
            sync_will_fail: disk.will_fail_datasync(),
            failed_reads: disk.failed_reads(),
            ..DiskReport::default()
        }))
    }

    async fn wire(
        &self,
        node: NodeId,
        command: &WireCommand,
    ) -> Result<Vec<WireStatus>, ClusterError> {
        lock(&self.proxies).obey(node, command)
    }

    async fn set_clock(&self, node: NodeId, skew: Skew) -> Result<(), ClusterError> {
        let ahead = move |after| skew.ahead_ms(after);
        let wrong = skew != Skew::NONE;
        let ahead = wrong.then(|| Box::new(ahead) as broker_runtime::sim::world::Ahead);
        self.world.set_clock(self.address(node)?, ahead);
        Ok(())
    }

    async fn read_clock(&self, node: NodeId) -> Result<ClockReading, ClusterError> {
        let reported = async { broker_runtime::clock::unix_millis() };
        let reported = process::on_machine(self.address(node)?, reported).await;
        Ok(ClockReading {
            ahead_ms: reported - broker_runtime::clock::unix_millis(),
            within_ms: 0,
        })
    }

    fn next_metadata_change(&self, node: NodeId) -> Option<BoxFuture<'static, ()>> {
        let mut images = self.machine(node).ok()?.metadata()?.watch_image();
        images.mark_unchanged();
        // An error means that the broker has ended.
        Some(Box::pin(async move { _ = images.changed().await }))
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        Ok(self.machine(node)?.state())
    }
}
