//! The Docker runtime, which uses the engine's API.
//!
//! A node is two containers. The *sidecar* runs the agent with only CAP_NET_ADMIN, and owns the
//! network namespace: address, firewall rules and published ports. The *broker* (no capabilities,
//! not root, only its binary) joins that namespace and has a volume. So killing the broker loses
//! only its process, and a network fault is an `exec` of the agent in the sidecar.
//!
//! Clients connect to a node's own address if the engine is local, and otherwise to published ports
//! (`HARNESS_DOCKER_PUBLISH=1` forces that).
//!
//! Every resource is labelled with its run, journal and host, so that it can be removed at the end,
//! or by the next harness if this one is killed.

pub mod clocks;
mod compose;
mod endpoint;
mod engine;
mod heal;
mod image;
mod logs;
mod network;
mod private;
mod runtime;
mod sidecars;
mod signals;
mod traffic;

use std::collections::{BTreeSet, HashMap};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use bollard::Docker;
use bollard::exec::{CreateExecOptions, StartExecOptions, StartExecResults};
use bollard::models::{
    ContainerCreateBody, ContainerStateStatusEnum, HostConfig, HostConfigLogConfig, Mount,
    MountType, VolumeCreateRequest,
};
use bollard::query_parameters::{
    ContainerArchiveInfoOptionsBuilder, CreateContainerOptionsBuilder,
};
use futures_util::StreamExt;
use futures_util::future::try_join_all;
use nemesis::agent::{AgentCommand, AgentReply};
use nemesis::{
    ClockReading, Cluster, ClusterError, DiskOrder, DiskReport, Listener, NodeId, NodeState,
    Platform, Ports, Skew, WireOrder, WireStatus,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};

use self::clocks::Clocks;
use self::engine::{Engine, ignore_already_in_state};
use self::image::{Images, PROGRAM};
use self::network::Access;
use self::signals::PausedBy;
use super::kafka;
use super::plan::{self, API_VERSIONS, Disks, KILL_TIMEOUT, Node, Program};
use super::{ClusterSpec, Definition, Healed, Runtime, RuntimeError, data, namespaces};
use super::{disks, lock, refused};
use crate::artifacts::{Artifacts, Executable};
use harness_kafka::wire::KafkaProxies;

pub use compose::ComposeDriver;
pub use heal::heal;

pub(super) const RUNTIME: Definition = Definition {
    auto: true,
    can_keep: true,
    probe: Some(|faults| {
        Box::pin(async move {
            let engine = probe_engine().await?;
            if faults.iter().any(|kind| kind.is_of_disks()) {
                disks::possible_on(Platform::Docker)?;
            }
            Ok(engine)
        })
    }),
    doctor: Some(("--runtime docker", || Box::pin(probe_engine()))),
    up: |spec, artifacts| Box::pin(up(spec, artifacts)),
    sweep: |dead, kept, healed| match namespaces::inside() {
        true => Box::pin(async { Ok(()) }),
        false => Box::pin(heal(dead, kept, healed)),
    },
    ..Definition::new("docker", "Containers of a Docker engine", Platform::Docker)
};

const DATA: &str = "/data";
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
    spec: ClusterSpec,
    images: Images,
    /// `harness-<run>`: the network's name, and the prefix of all other names.
    name: String,
    labels: HashMap<String, String>,
    subnet: Ipv4Addr,
    access: Access,
    /// Brokers paused by SIGSTOP, which the engine still reports as running.
    signalled: Mutex<BTreeSet<NodeId>>,
    nodes: Vec<Node>,
    /// Between clients and brokers, in runs with request faults.
    kafka_proxies: KafkaProxies,
    /// Replace the volumes in runs with disk faults.
    disks: Disks,
    /// Present in runs with clock faults.
    clocks: Option<Clocks>,
    agent: Executable,
}

/// Brings a cluster up; see [`super::up`].
pub async fn up(
    spec: &ClusterSpec,
    artifacts: &Artifacts,
) -> Result<Arc<dyn Runtime>, RuntimeError> {
    let Engine {
        docker, is_podman, ..
    } = Engine::find()
        .await
        .map_err(RuntimeError::at("connecting to Docker"))?;
    let indirect = match is_podman {
        true => Access::Relayed,
        false => Access::Published,
    };
    let images = match spec.program {
        Program::Broker | Program::Echo => image::prepare(&docker, artifacts).await?,
        Program::Kafka => {
            let name = spec.image.as_deref().unwrap_or(kafka::IMAGE);
            image::beside(&docker, artifacts, name).await?
        }
    };
    let name = format!("harness-{}", spec.run_id);
    let labels = engine::labels(&spec.run_id, &spec.journal);
    let begun = async {
        let subnet = network::create(&docker, &name, labels.clone()).await?;
        let mut cluster = Containers {
            docker: docker.clone(),
            spec: spec.clone(),
            images,
            name,
            labels,
            subnet,
            access: match network::may_be_direct(subnet) {
                true => Access::Direct,
                false => indirect,
            },
            signalled: Mutex::default(),
            nodes: Vec::new(),
            kafka_proxies: KafkaProxies::of(None),
            disks: Disks::default(),
            clocks: None,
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
        data::make_logs(&self.spec.dir)?;
        // Brokers advertise published ports, which are known only once the sidecars run.
        self.nodes = self.sidecars().await?;
        if self.access == Access::Direct && !network::is_reached(self.nodes[0].ip).await {
            // A firewall drops direct traffic, so go through the engine's proxy.
            self.access = indirect;
            heal::remove_containers(&self.docker, &self.spec.run_id).await?;
            self.nodes = self.sidecars().await?;
        }
        self.kafka_proxies = plan::open_kafka_proxies(&self.spec, &mut self.nodes)?;
        self.disks.mount(&self.spec, &self.agent).await?;
        if self.spec.clocks {
            let location = data::make(&self.spec.dir)?;
            let clocks = Clocks::new(&location, plan::ids(self.spec.nodes));
            self.clocks = Some(clocks.map_err(RuntimeError::at("making clocks"))?);
        }
        let this = &*self;
        let brokers = this.nodes.iter().map(|node| this.create_broker(node));
        try_join_all(brokers).await?;
        try_join_all(this.nodes.iter().map(|node| this.start(node.id))).await?;
        Ok(())
    }

    fn sidecar(&self, node: NodeId) -> String {
        format!("{}-{node}{}", self.name, network::SIDECAR_SUFFIX)
    }

    fn broker(&self, node: NodeId) -> String {
        format!("{}-{node}", self.name)
    }

    async fn create_broker(&self, node: &Node) -> Result<(), ClusterError> {
        let id = node.id;
        let name = self.broker(id);
        let mut mounts = vec![self.data_of(id, &name).await?];
        mounts.extend(self.clocks.as_ref().map(|clocks| clocks.mount(id)));
        let mut security = vec!["no-new-privileges".to_owned()];
        if mounts
            .iter()
            .any(|mount| mount.typ == Some(MountType::BIND))
        {
            // SELinux keeps containers out of the user's files, and FUSE takes no label.
            security.push("label=disable".to_owned());
        }
        let log = HostConfigLogConfig {
            typ: Some("json-file".to_owned()),
            config: Some(HashMap::from([("max-size".to_owned(), "20m".to_owned())])),
        };
        let more = &self.spec.broker_args;
        // In a third-party image, root can write to /data without any capability.
        let (image, entrypoint, user) = match self.spec.program {
            Program::Kafka => {
                let words = ["/bin/sh", "-c", kafka::START, "start"].map(str::to_owned);
                let root = Some(ROOT.to_owned());
                (&self.images.broker, Some(words.to_vec()), root)
            }
            Program::Broker => (&self.images.broker, None, None),
            Program::Echo => (&self.images.agent, Some(self.agent.words(PROGRAM)), None),
        };
        let body = ContainerCreateBody {
            image: Some(image.clone()),
            entrypoint,
            user,
            env: self.clocks.as_ref().map(|_| clocks::environment()),
            cmd: Some(self.spec.program.arguments(&self.nodes, node, DATA, more)),
            labels: Some(self.labels.clone()),
            host_config: Some(HostConfig {
                network_mode: Some(format!("container:{}", self.sidecar(id))),
                cap_drop: Some(vec!["ALL".to_owned()]),
                security_opt: Some(security),
                mounts: Some(mounts),
                log_config: Some(log),
                ..HostConfig::default()
            }),
            ..ContainerCreateBody::default()
        };
        let options = CreateContainerOptionsBuilder::default().name(&name).build();
        let created = self.docker.create_container(Some(options), body).await;
        created.map_err(engine::on(id, "creating the broker"))?;
        if self.disks.0.contains_key(&id) {
            self.check_disk_is_seen(id).await?;
        }
        if let Some(dir) = &self.spec.private {
            let copied = private::copy_in(&self.docker, &name, dir).await;
            copied.map_err(|why| refused("copying keys into the container", id, why))?;
        }
        if self.clocks.is_some() {
            let possible = clocks::possible(&self.docker, &name, &self.images.broker).await;
            possible.map_err(|why| clocks::refused(id, why))?;
        }
        Ok(())
    }

    /// The mount for the broker's data directory: a volume, or a FUSE disk that is already mounted
    /// on the host.
    async fn data_of(&self, id: NodeId, name: &str) -> Result<Mount, ClusterError> {
        let mount = |typ, source| Mount {
            target: Some(DATA.to_owned()),
            source: Some(source),
            typ: Some(typ),
            ..Mount::default()
        };
        if let Some(disk) = self.disks.0.get(&id) {
            return Ok(mount(MountType::BIND, disk.at().display().to_string()));
        }
        let volume = VolumeCreateRequest {
            name: Some(name.to_owned()),
            labels: Some(self.labels.clone()),
            ..VolumeCreateRequest::default()
        };
        let made = self.docker.create_volume(volume).await;
        made.map_err(engine::on(id, "creating a volume"))?;
        Ok(mount(MountType::VOLUME, name.to_owned()))
    }

    /// An engine in its own mount namespace may see the directory under the FUSE mount.
    async fn check_disk_is_seen(&self, node: NodeId) -> Result<(), ClusterError> {
        let (name, path) = (self.broker(node), format!("{DATA}/{}", disks::COVERED));
        let options = ContainerArchiveInfoOptionsBuilder::new()
            .path(&path)
            .build();
        let covered = self.docker.get_container_archive_info(&name, Some(options));
        if covered.await.is_err() {
            return Ok(());
        }
        Err(refused(
            "mounting a disk that faults can be done to",
            node,
            "the engine does not see what is mounted after its start: share mounts (sudo \
                  mount --make-rshared /) and restart it, or give --runtime namespaces",
        ))
    }

    fn known(&self, node: NodeId) -> Result<&Node, ClusterError> {
        plan::find(&self.nodes, node)
    }

    /// Runs the agent in the sidecar, and returns its output.
    async fn exec(
        &self,
        node: NodeId,
        command: &AgentCommand,
    ) -> Result<String, bollard::errors::Error> {
        let mut words = self.agent.words(PROGRAM);
        words.extend(command.arguments());
        let options = CreateExecOptions {
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            cmd: Some(words),
            ..CreateExecOptions::default()
        };
        let exec = self
            .docker
            .create_exec(&self.sidecar(node), options)
            .await?;
        let attached = StartExecOptions::default();
        let mut printed = String::new();
        if let StartExecResults::Attached { mut output, .. } =
            self.docker.start_exec(&exec.id, Some(attached)).await?
        {
            while let Some(piece) = output.next().await {
                printed.push_str(&piece?.to_string());
            }
        }
        Ok(printed)
    }

    /// The host directory of a node's volume, if the engine is local and this user can read it.
    /// That avoids a copy through the engine.
    async fn volume_here(&self, node: NodeId) -> Option<PathBuf> {
        if let Some(disk) = self.disks.0.get(&node) {
            return Some(disk.at().to_owned());
        }
        let volume = self.docker.inspect_volume(&self.broker(node)).await.ok()?;
        let path = PathBuf::from(volume.mountpoint);
        std::fs::read_dir(&path).is_ok().then_some(path)
    }
}

#[async_trait]
impl Cluster for Containers {
    fn nodes(&self) -> Vec<NodeId> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError> {
        self.known(node).map(|node| node.ip)
    }

    fn ports(&self) -> Ports {
        Ports::REFERENCE
    }

    fn healing_limit(&self) -> Duration {
        self.spec.program.comes_up_within()
    }

    fn outlives_full_disk(&self) -> bool {
        self.spec.program != Program::Kafka
    }

    fn question(&self) -> (Listener, String) {
        self.spec.program.liveness_request()
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        vec![self.access.client_address(self.subnet)]
    }

    async fn agent(
        &self,
        node: NodeId,
        command: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        self.known(node)?;
        let what = format!("`{}` of the agent", command.name());
        let printed = self
            .exec(node, command)
            .await
            .map_err(engine::on(node, &what))?;
        serde_json::from_str(printed.trim())
            .map_err(|error| refused(what, node, format!("{error}: {printed:?}")))
    }

    async fn reach(
        &self,
        node: NodeId,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        let node = self.known(node)?;
        let to = match listener {
            Listener::Client => self.kafka_proxies.behind(node.id).unwrap_or(node.client),
            Listener::Admin => node.admin,
            other => SocketAddr::from((node.ip, self.ports().of(other))),
        };
        let begin = Instant::now();
        let reaching = async {
            let mut stream = tokio::net::TcpStream::connect(to).await?;
            if self.access != Access::Direct {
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
        Ok(())
    }

    async fn stop(&self, node: NodeId, grace: Duration) -> Result<(), ClusterError> {
        self.known(node)?;
        let seconds = i32::try_from(grace.as_secs().max(1)).unwrap_or(i32::MAX);
        let stopped = signals::stop(&self.docker, &self.broker(node), seconds).await;
        stopped.map_err(engine::on(node, "stopping the broker"))
    }

    async fn start(&self, node: NodeId) -> Result<(), ClusterError> {
        if !matches!(self.state(node).await?, NodeState::Stopped { .. }) {
            return Ok(());
        }
        lock(&self.signalled).remove(&node);
        self.disks.power_on(self, node).await?;
        let name = self.broker(node);
        logs::follow(&self.docker, &name, &self.log_file(node)?)
            .await
            .map_err(|why| refused("following the broker's log", node, why))?;
        let started = self.docker.start_container(&name, None).await;
        ignore_already_in_state(started).map_err(engine::on(node, "starting the broker"))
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

    async fn wire(&self, node: NodeId, order: &WireOrder) -> Result<Vec<WireStatus>, ClusterError> {
        self.kafka_proxies.obey(node, order)
    }

    async fn disk(&self, node: NodeId, order: DiskOrder) -> Result<(), ClusterError> {
        self.disks.apply(self, node, order).await
    }

    async fn disk_report(&self, node: NodeId) -> Result<Option<DiskReport>, ClusterError> {
        self.disks.report(node).await
    }

    async fn set_clock(&self, node: NodeId, skew: Skew) -> Result<(), ClusterError> {
        self.known(node)?;
        let set = match &self.clocks {
            Some(clocks) => clocks.set(node, skew).map_err(|error| error.to_string()),
            None => Err("this run began without clocks that can be made wrong".to_owned()),
        };
        set.map_err(|why| clocks::refused(node, why))
    }

    async fn read_clock(&self, node: NodeId) -> Result<ClockReading, ClusterError> {
        let ids = self.nodes.iter().map(|node| node.id.0 as i32);
        let connector = self.spec.connector.as_deref();
        clocks::read_secured(self.direct_address(node)?, connector, ids.collect(), node).await
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        self.known(node)?;
        let state = engine::state(&self.docker, &self.broker(node)).await;
        let state = state.map_err(engine::on(node, "asking for the broker's state"))?;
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

#[doc(hidden)]
#[deprecated = "renamed to `probe_engine`"]
pub use probe_engine as answers;
