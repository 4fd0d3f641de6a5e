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
mod nodes;
mod private;

mod sidecars;
mod signals;
mod subnets;
mod traffic;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bollard::Docker;
use futures_util::future::join_all;
use harness_base::starvation::Watched;
use nemesis_core::{NodeId, Platform};

use self::clocks::Clocks;
use self::engine::Engine;
use self::image::Images;
use self::network::Access;
use super::hosted::HostedCluster;
use super::layout::Layout;
use super::proxies::ClientProxies;
use super::{Definition, Healed, Runtime, RuntimeError, data, disks, namespaces, startup};
use crate::artifacts::{Artifacts, Executable};

pub use compose::{ComposeDriver, CopyOptions};
use engine::own_container;
pub use heal::{abandoned, heal};
pub use image::{image_defaults, load_image, save_image};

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
pub type Containers = HostedCluster<InEngine>;

pub struct InEngine {
    docker: Docker,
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
    agent: Executable,
    /// Present in runs with clock faults.
    clocks: Option<Clocks>,
}

async fn start(layout: Layout, artifacts: &Artifacts) -> Result<Arc<dyn Runtime>, RuntimeError> {
    let spec = layout.spec.clone();
    let found = Engine::find().await;
    let found = found.map_err(RuntimeError::at("connecting to Docker"))?;
    let docker = found.docker;
    let indirect = match found.is_podman {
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
        let in_engine = InEngine {
            docker: docker.clone(),
            images,
            name,
            labels,
            subnet,
            access,
            signalled: Mutex::default(),
            watched: Mutex::default(),
            agent: artifacts.agent.clone(),
            clocks: None,
        };
        let mut cluster = Containers::new(layout, Vec::new(), in_engine);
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
    fn docker(&self) -> &Docker {
        &self.platform.docker
    }

    async fn begin(&mut self, indirect: Access) -> Result<(), RuntimeError> {
        data::make_logs(&self.layout.spec.dir)?;
        // Brokers advertise published ports, which are known only once the sidecars run.
        self.nodes = self.sidecars().await?;
        if self.platform.access == Access::Direct && !network::is_reached(self.nodes[0].ip).await {
            // A firewall drops direct traffic, so go through the engine's proxy.
            self.platform.access = indirect;
            heal::remove_containers(self.docker(), &self.layout.spec.run_id).await?;
            self.nodes = self.sidecars().await?;
        }
        let layout = &self.layout;
        if !self.platform.access.is_direct() && layout.advertises_own_address() {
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
            .mount(&layout.spec, all.clone(), &self.platform.agent)
            .await?;
        if layout.spec.clocks {
            let location = data::make(&layout.spec.dir)?;
            let clocks = Clocks::new(&location, layout.ids().filter(|it| layout.is_broker(*it)));
            self.platform.clocks = Some(clocks.map_err(RuntimeError::at("setting up clocks"))?);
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
        format!("{}-{}", self.platform.name, self.host(node))
    }
}
