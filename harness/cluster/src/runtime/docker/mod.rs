//! The Docker runtime, which uses the engine's API.
//!
//! A node is two containers. The *sidecar* runs the agent with only CAP_NET_ADMIN, and owns the
//! network namespace: address, firewall rules and published ports. The *broker* (no capabilities,
//! not root, only its binary) joins that namespace and has a volume. So killing the broker loses
//! only its process, and a network fault is an `exec` of the agent in the sidecar.
//!
//! Clients connect to a node's own address if the engine is local, and otherwise to published ports
//! (`HARNESS_DOCKER_PUBLISH=1` forces that). A harness in a container joins the nodes' network.
//!
//! Every resource is labelled with its run, journal and host, so that it can be removed at the end,
//! or by the next harness if this one is killed.

mod agent;
pub mod application;
pub mod clocks;
mod compose;
mod containers;
pub(super) use containers::check_image;
mod endpoint;
mod engine;
pub mod gateway;
mod heal;
mod image;
mod inspection;
mod interceptor;
mod launcher;
mod logs;
mod network;
mod private;
mod runtime;
mod sidecars;
mod signals;
mod subnets;
mod traffic;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use bollard::Docker;
use bollard::models::ContainerStateStatusEnum;
use futures_util::future::join_all;
use harness_base::starvation::Watched;
use nemesis_core::agent::counters::ProcessCounters;
use nemesis_core::agent::disk::{DiskUsage, PointReport, PointRequest, UsageRequest};
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::{
    ClockReading, Cluster, ClusterChange, ClusterError, DiskOrder, DiskReport, Listener, NodeId,
    NodeState, Platform, Ports, Service, Skew, TimeLimits, WireCommand, WireStatus,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};

use self::clocks::Clocks;
use self::engine::Engine;
use self::image::{Images, PROGRAM};
use self::launcher::{AgentImage, Launcher};
use self::network::Access;
use self::signals::PausedBy;
use super::exits::LogStart;
use super::layout::Layout;
use super::plan::{self, API_VERSIONS, Disks, KILL_TIMEOUT, Node};
use super::proxies::ClientProxies;
use super::{ClusterSpec, Definition, Healed, Runtime, RuntimeError, data, namespaces};
use super::{changes, disks, lock, patience, refused, startup};
use crate::artifacts::{Artifacts, Executable};

pub use compose::{ComposeDriver, CopyOptions};
use engine::own_container;
pub use heal::{abandoned, heal};
pub use image::{image_defaults, load_image};

/// Why the engine's containers cannot get fault-injecting disks, if they cannot.
pub(super) fn disks_possible() -> Result<(), String> {
    match own_container::why_mounts_are_hidden() {
        Some(why) => Err(why.to_owned()),
        None => disks::possible_on(Platform::Docker),
    }
}

pub(super) const RUNTIME: Definition = Definition {
    auto: true,
    can_keep: true,
    probe: Some(|faults| {
        Box::pin(async move {
            let engine = probe_engine().await?;
            if faults.iter().any(|kind| kind.is_of_disks()) {
                disks_possible()?;
            }
            Ok(engine)
        })
    }),
    doctor: Some(("--runtime docker", || Box::pin(probe_engine()))),
    up: |layout, artifacts| Box::pin(start(layout, artifacts)),
    sweep: |dead, kept, healed| match namespaces::inside() {
        true => Box::pin(async { Ok(()) }),
        false => Box::pin(heal(dead, kept, healed)),
    },
    ..Definition::new("docker", "Containers of a Docker engine", Platform::Docker)
};

/// The user that sets firewall rules, with all other capabilities dropped.
const ROOT: &str = "0:0";
const POLL: Duration = Duration::from_millis(10);

/// Describes the engine that responds, or explains why none does.
pub async fn probe_engine() -> Result<String, String> {
    Ok(Engine::find().await?.description)
}

/// Returns the name of the broker's image, after building it if necessary.
pub async fn broker_image(artifacts: &Artifacts) -> Result<String, RuntimeError> {
    let docker = engine::connect()
        .await
        .map_err(RuntimeError::at("connecting to Docker"))?;
    Ok(image::prepare(&docker, artifacts).await?.broker)
}

/// A cluster in containers.
pub struct Containers {
    docker: Docker,
    layout: Layout,
    images: Images,
    /// `harness-<run>`: the network's name, and the prefix of all other names.
    name: String,
    labels: HashMap<String, String>,
    subnet: Ipv4Addr,
    access: Access,
    /// Brokers paused by SIGSTOP, which the engine still reports as running.
    signalled: Mutex<BTreeSet<NodeId>>,
    /// The current container of each node.
    watched: Mutex<BTreeMap<NodeId, Watched>>,
    nodes: Vec<Node>,
    /// Between clients and brokers, in runs with request faults.
    kafka_proxies: ClientProxies,
    /// Replace the volumes in runs with disk faults.
    disks: Disks,
    /// Present in runs with clock faults.
    clocks: Option<Clocks>,
    /// The proxies, disks and clocks are no longer used; see [`Runtime::detach`].
    detached: AtomicBool,
    agent: Executable,
}

/// Brings a cluster up; see [`super::up`].
pub async fn up(
    spec: &ClusterSpec,
    artifacts: &Artifacts,
) -> Result<Arc<dyn Runtime>, RuntimeError> {
    start(Layout::new(spec, None)?, artifacts).await
}

async fn start(layout: Layout, artifacts: &Artifacts) -> Result<Arc<dyn Runtime>, RuntimeError> {
    let spec = layout.spec.clone();
    let Engine {
        docker, is_podman, ..
    } = Engine::find()
        .await
        .map_err(RuntimeError::at("connecting to Docker"))?;
    let indirect = match is_podman {
        true => Access::Relayed,
        false => Access::Published,
    };
    let images = match layout.target {
        Some(_) => image::of_agent(&docker, artifacts).await?,
        None => image::prepare(&docker, artifacts).await?,
    };
    let name = format!("harness-{}", spec.run_id);
    let labels = engine::labels(&spec.run_id, &spec.journal);
    let begun = async {
        let subnet = network::create(&docker, &name, labels.clone(), false).await?;
        let access = Access::to(&docker, &name, subnet, indirect).await?;
        let mut cluster = Containers {
            docker: docker.clone(),
            layout,
            images,
            name,
            labels,
            subnet,
            access,
            signalled: Mutex::default(),
            watched: Mutex::default(),
            nodes: Vec::new(),
            kafka_proxies: ClientProxies::default(),
            disks: Disks::default(),
            clocks: None,
            detached: AtomicBool::new(false),
            agent: artifacts.agent.clone(),
        };
        cluster.begin(indirect).await?;
        Ok::<_, RuntimeError>(cluster)
    };
    match begun.await {
        Ok(cluster) => Ok(Arc::new(cluster)),
        Err(error) => {
            let removed = heal::remove_run(&docker, &spec.run_id).await;
            // Leftovers in the run's own folder are harmless.
            let _ = data::remove(&spec.dir, &mut Healed::default());
            Err(error.after(removed.map(|_| ())))
        }
    }
}

impl Containers {
    async fn begin(&mut self, indirect: Access) -> Result<(), RuntimeError> {
        data::make_logs(&self.layout.spec.dir)?;
        // Brokers advertise published ports, which are known only once the sidecars run.
        self.nodes = self.sidecars().await?;
        if self.access == Access::Direct && !network::is_reached(self.nodes[0].ip).await {
            // A firewall drops direct traffic, so go through the engine's proxy.
            self.access = indirect;
            heal::remove_containers(&self.docker, &self.layout.spec.run_id).await?;
            self.nodes = self.sidecars().await?;
        }
        let layout = &self.layout;
        if !self.access.is_direct() && layout.advertises_own_address() {
            return Err(RuntimeError::failed(
                "starting brokers that advertise their containers' addresses",
                "this engine's containers can be reached only at published ports; give the target \
                 file separate client and replication ports and advertise `{{ advertised }}`, or \
                 use --runtime namespaces",
            ));
        }
        self.kafka_proxies = ClientProxies::open(layout, &mut self.nodes).await?;
        let all = Vec::from_iter(layout.ids());
        self.disks
            .mount(&layout.spec, all.clone(), &self.agent)
            .await?;
        if layout.spec.clocks {
            let location = data::make(&layout.spec.dir)?;
            let clocks = Clocks::new(&location, layout.ids().filter(|it| layout.is_broker(*it)));
            self.clocks = Some(clocks.map_err(RuntimeError::at("setting up clocks"))?);
        }
        // None is cancelled, or the engine could create its container after the cleanup.
        let created = join_all(all.into_iter().map(|node| self.create(node))).await;
        created.into_iter().collect::<Result<(), _>>()?;
        startup::start_all(self, &self.layout).await
    }

    /// A node's host name, which also ends its containers' names.
    fn host(&self, node: NodeId) -> String {
        self.layout.instance_name(node).unwrap_or(node.to_string())
    }

    fn sidecar(&self, node: NodeId) -> String {
        format!("{}{}", self.broker(node), network::SIDECAR_SUFFIX)
    }

    fn broker(&self, node: NodeId) -> String {
        format!("{}-{}", self.name, self.host(node))
    }

    fn known(&self, node: NodeId) -> Result<&Node, ClusterError> {
        plan::find(&self.nodes, node)
    }
}

#[async_trait]
impl Cluster for Containers {
    fn nodes(&self) -> Vec<NodeId> {
        self.layout.brokers()
    }

    fn services(&self) -> Vec<Service> {
        self.layout.services()
    }

    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError> {
        self.known(node).map(|node| node.ip)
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
        vec![self.access.client_address(self.subnet)]
    }

    async fn agent(
        &self,
        node: NodeId,
        request: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        self.known(node)?;
        let program = self.agent.words(PROGRAM);
        let reply = agent::execute(&self.docker, &self.sidecar(node), &program, request).await;
        reply.map_err(|why| refused(format!("the agent's `{}`", request.name()), node, why))
    }

    async fn reach(
        &self,
        node: NodeId,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        let node = self.known(node)?;
        let to = match listener {
            Listener::Client => self.kafka_proxies.bypass(node),
            Listener::Admin => node.admin,
            other => SocketAddr::from((node.ip, self.ports().of(other))),
        };
        let begin = Instant::now();
        let reaching = async {
            let mut stream = tokio::net::TcpStream::connect(to).await?;
            if !self.access.is_direct() {
                // The engine's proxy accepts every connection, so only a response counts.
                stream.write_all(API_VERSIONS.as_bytes()).await?;
                stream.read_u8().await?;
            }
            Ok::<_, std::io::Error>(())
        };
        let reached = timeout(limit, reaching).await;
        Ok(matches!(reached, Ok(Ok(()))).then(|| begin.elapsed()))
    }

    async fn kill(&self, node: NodeId) -> Result<(), ClusterError> {
        self.known(node)?;
        self.layout.exits.expect_end(node).await;
        // A frozen process receives the signal only when it is thawed.
        let _ = self.docker.unpause_container(&self.broker(node)).await;
        let killed = signals::send(&self.docker, &self.broker(node), "KILL").await;
        killed.map_err(engine::on(node, "kill -9 of the broker"))?;
        let deadline = Instant::now() + KILL_TIMEOUT;
        while !matches!(self.state(node).await?, NodeState::Stopped { .. }) {
            if Instant::now() >= deadline {
                let (what, limit) = ("kill -9 of the broker".to_owned(), KILL_TIMEOUT);
                return Err(ClusterError::TimedOut { what, node, limit });
            }
            sleep(POLL).await;
        }
        self.layout.note_end(node);
        Ok(())
    }

    async fn stop(&self, node: NodeId, grace: Duration) -> Result<(), ClusterError> {
        self.known(node)?;
        self.layout.exits.expect_end(node).await;
        let seconds = i32::try_from(grace.as_secs().max(1)).unwrap_or(i32::MAX);
        let stopped = signals::stop(&self.docker, &self.broker(node), seconds).await;
        self.layout.note_end(node);
        stopped.map_err(engine::on(node, "stopping the broker"))
    }

    async fn start(&self, node: NodeId) -> Result<(), ClusterError> {
        let _start = self.layout.exits.begin_start(node).await;
        if !matches!(self.state(node).await?, NodeState::Stopped { .. }) {
            return Ok(());
        }
        lock(&self.signalled).remove(&node);
        self.disks.power_on(self, node).await?;
        self.layout.restart_delay(node).await;
        self.init(node).await?;
        let log = LogStart::of(self.layout.log_file(node));
        let output = self.start_logged(node, &self.broker(node)).await?;
        let end = logs::until_exit(self.docker.clone(), self.broker(node), output);
        self.layout.exits.watch(node, log, end);
        Ok(())
    }

    async fn pause(&self, node: NodeId) -> Result<(), ClusterError> {
        self.known(node)?;
        let paused = signals::pause(&self.docker, &self.broker(node)).await;
        if paused.map_err(engine::on(node, "pausing the broker"))? == PausedBy::Signal {
            lock(&self.signalled).insert(node);
        }
        Ok(())
    }

    async fn resume(&self, node: NodeId) -> Result<(), ClusterError> {
        if self.state(node).await? != NodeState::Paused {
            return Ok(());
        }
        let resumed = signals::resume(&self.docker, &self.broker(node)).await;
        resumed.map_err(engine::on(node, "resuming the broker"))?;
        lock(&self.signalled).remove(&node);
        Ok(())
    }

    async fn wire(
        &self,
        node: NodeId,
        order: &WireCommand,
    ) -> Result<Vec<WireStatus>, ClusterError> {
        self.kafka_proxies.obey(node, order).await
    }

    async fn disk(&self, node: NodeId, order: DiskOrder) -> Result<(), ClusterError> {
        self.disks.apply(self, node, order).await
    }

    async fn replace_disk(&self, node: NodeId) -> Result<u64, ClusterError> {
        match self.state(node).await? {
            NodeState::Stopped { .. } if self.has_disk(node) => self.layout.empty_host_dirs(node),
            NodeState::Stopped { .. } => self.replace_volumes(node).await,
            _ => Err(refused("replacing the disk", node, "its broker is running")),
        }
    }

    async fn disk_points(
        &self,
        node: NodeId,
        request: &PointRequest,
    ) -> Result<PointReport, ClusterError> {
        self.disks.points(node, request).await
    }

    async fn disk_usage(
        &self,
        node: NodeId,
        request: UsageRequest,
    ) -> Result<Option<DiskUsage>, ClusterError> {
        self.disks.usage(node, request).await
    }

    async fn disk_report(&self, node: NodeId) -> Result<Option<DiskReport>, ClusterError> {
        self.disks.report(node).await
    }

    async fn set_clock(&self, node: NodeId, skew: Skew) -> Result<(), ClusterError> {
        self.known(node)?;
        let set = match &self.clocks {
            Some(clocks) => clocks.set(node, skew).map_err(|error| error.to_string()),
            None => Err("this run was started without support for clock faults".to_owned()),
        };
        set.map_err(|why| clocks::refused(node, why))
    }

    async fn read_clock(&self, node: NodeId) -> Result<ClockReading, ClusterError> {
        let ids = self.nodes().into_iter().map(|node| node.0 as i32);
        let connector = self.layout.spec.connector.as_deref();
        let address = self.direct_address(node)?;
        clocks::read_in_run(address, connector, &self.layout.limits, ids.collect(), node).await
    }

    async fn change(&self, change: ClusterChange) -> Result<(), ClusterError> {
        changes::change(self, change).await
    }

    async fn process_counters(
        &self,
        node: NodeId,
        port: u16,
    ) -> Result<Option<ProcessCounters>, ClusterError> {
        let launcher = Launcher {
            docker: self.docker.clone(),
            image: AgentImage::new(self.images.agent.clone(), &self.agent),
            labels: self.labels.clone(),
        };
        let counters = launcher.counters(&self.broker(node), port).await;
        let counters = counters.map_err(|why| refused("reading counters", node, why))?;
        Ok(Some(counters))
    }

    async fn running_release(&self, node: NodeId) -> Result<Option<String>, ClusterError> {
        let name = self.broker(node);
        let inspect = || self.docker.inspect_container(&name, None);
        let found = engine::retry_unparsable(inspect).await;
        let image = found
            .map_err(engine::on(node, "reading the release"))?
            .image;
        let launch = self.launch(node)?;
        Ok(Some(changes::release_of(image.as_deref(), &launch)))
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        self.known(node)?;
        let state = engine::state(&self.docker, &self.broker(node)).await;
        let state = state.map_err(engine::on(node, "reading the broker's state"))?;
        Ok(match state.status {
            Some(ContainerStateStatusEnum::RUNNING) if lock(&self.signalled).contains(&node) => {
                NodeState::Paused
            }
            Some(ContainerStateStatusEnum::RUNNING) => NodeState::Running,
            Some(ContainerStateStatusEnum::PAUSED) => NodeState::Paused,
            _ => NodeState::Stopped {
                code: state.exit_code.and_then(|code| i32::try_from(code).ok()),
            },
        })
    }
}
