//! The runtime without Docker: plain processes in network namespaces, as root or as anybody.
//!
//! The harness runs itself again inside fresh user, network, mount and process namespaces (the
//! agent's `enter`), where it may do as it likes: a bridge, and for each node a holder with a
//! network namespace of its own and a veth pair into the bridge. Faults are the same packets
//! dropped by the same agent as with Docker. When the harness dies, however it dies, the kernel
//! ends every process inside and with them every namespace, link and rule: nothing can be left
//! but the data on disk, which the next start removes.
//!
//! Deliberately absent: limits on CPU and memory, and images; brokers are plain processes.

mod trial;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nemesis::agent::{AgentCommand, AgentReply, link::Links};
use nemesis::{
    Cluster, ClusterError, DiskOrder, DiskReport, Listener, NodeId, NodeState, Platform, Ports,
    WireOrder, WireStatus,
};
use nix::sys::signal::Signal;
use tokio::time::{Instant, timeout};

use super::disks::Disk;
use super::plan::{self, Node};
use super::slot::Slot;
use super::{ClusterSpec, Definition, Healed, Runtime, RuntimeError, RuntimeKind, data};
use crate::artifacts::{Artifacts, Executable};
use harness_base::invocation::{CALLED, called};
use harness_base::process::{Process, Spawner};
use harness_kafka::wire::Fronts;

pub use trial::allowed;

pub(super) const RUNTIME: Definition = Definition {
    auto: true,
    probe: Some(|_| Box::pin(async { allowed().map(|()| "network namespaces work".into()) })),
    doctor: Some(("--runtime namespaces", || {
        Box::pin(async { allowed().map(|()| "the kernel allows them".into()) })
    })),
    enter: |selected, artifacts| match inside() {
        true => Ok(()),
        false => enter(&artifacts.agent, &selected.why).map(|never| match never {}),
    },
    entered: || inside().then(why),
    up: |spec, artifacts| Box::pin(up(spec, artifacts)),
    ..Definition::new(
        "namespaces",
        "Processes in network namespaces: no Docker, no root",
        Platform::Namespaces,
    )
};

/// Set for the process inside.
const INSIDE: &str = "HARNESS_INTERNAL_NAMESPACES";
/// Why that is so, for the first lines of a run.
const WHY: &str = "HARNESS_INTERNAL_WHY";
/// Nobody else is in our network namespace: any network will do.
const NETWORK: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 0);
const BRIDGE: &str = "cluster";

/// Whether this process is inside namespaces that [`enter`] made.
pub fn inside() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// Why namespaces were chosen, as the program outside found.
pub fn why() -> String {
    std::env::var(WHY).unwrap_or_else(|_| "inside namespaces already".to_owned())
}

/// Becomes this very program again, inside.
pub fn enter(agent: &Executable, why: &str) -> Result<Infallible, RuntimeError> {
    let failed = |what: &str| RuntimeError::at::<io::Error>(what.to_owned());
    let program = std::env::current_exe().map_err(failed("finding this program"))?;
    let mut again = reentry(agent, &program, std::env::args_os().skip(1));
    let error = again.env(WHY, why).env(CALLED, called()).exec();
    Err(failed("entering namespaces")(error))
}

/// The command that runs a program inside.
pub fn reentry<A: AsRef<std::ffi::OsStr>>(
    agent: &Executable,
    program: &Path,
    arguments: impl IntoIterator<Item = A>,
) -> Command {
    let mut command = agent.command();
    command.args(["enter", "--"]).arg(program).args(arguments);
    command.env(INSIDE, "1");
    command
}

struct Pod {
    node: Node,
    /// Under its data, where the nemesis is to have a hand in it.
    disk: Option<Disk>,
    namespace: Arc<OwnedFd>,
    holder: Process,
    broker: Slot,
}

/// A cluster in network namespaces.
pub struct Namespaces {
    spec: ClusterSpec,
    nodes: Vec<Node>,
    pods: BTreeMap<NodeId, Pod>,
    program: Executable,
    agent: Executable,
    spawner: Spawner,
    /// In front of the brokers, if requests are to be hurt.
    fronts: Fronts,
}

/// Brings a cluster up; see [`super::up`].
pub async fn up(
    spec: &ClusterSpec,
    artifacts: &Artifacts,
) -> Result<Arc<dyn Runtime>, RuntimeError> {
    if !inside() {
        return Err(RuntimeError::Failed {
            what: "starting brokers in network namespaces".to_owned(),
            why: "this process has not entered namespaces of its own".to_owned(),
        });
    }
    let node = |id: NodeId| Node::direct(id, plan::address_in(NETWORK, id.0));
    let program = spec.program.executable(artifacts)?;
    let mut cluster = Namespaces {
        spec: spec.clone(),
        nodes: plan::ids(spec.nodes).map(node).collect(),
        pods: BTreeMap::new(),
        program,
        agent: artifacts.agent.clone(),
        spawner: Spawner::start(),
        fronts: Fronts::of(spec.odd.clone()).secured(spec.connector.clone()),
    };
    let begun = cluster.begin().await;
    let cluster = Arc::new(cluster);
    if let Err(error) = begun {
        return Err(error.after(cluster.down().await));
    }
    Ok(cluster)
}

impl Namespaces {
    async fn begin(&mut self) -> Result<(), RuntimeError> {
        let data = data::make(&self.spec.dir)?;
        data::make_logs(&self.spec.dir)?;
        self.bridge()
            .map_err(RuntimeError::at("making a bridge in our network namespace"))?;
        if self.spec.wire {
            for node in &mut self.nodes {
                let opened = self.fronts.open(node.id, node.client);
                node.client = opened.map_err(RuntimeError::at("opening a front for clients"))?;
            }
        }
        for node in self.nodes.clone() {
            let pod = self.pod(node, &data).await?;
            self.pods.insert(node.id, pod);
        }
        for node in self.nodes() {
            self.start(node).await?;
        }
        Ok(())
    }

    /// The bridge outlives a cluster that went down: a second one in this process uses it too.
    fn bridge(&self) -> io::Result<()> {
        let mut links = Links::open()?;
        match links.add_bridge(BRIDGE) {
            Ok(()) => links.add_address(BRIDGE, plan::address_in(NETWORK, 0), 24),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            other => other,
        }
    }

    async fn pod(&self, node: Node, data: &Path) -> Result<Pod, RuntimeError> {
        let id = node.id;
        let failed = |what: &str| RuntimeError::at::<io::Error>(format!("{what} for {id}"));
        let mut command = self.agent.command_alone();
        command.args(["hold", "--new-network"]);
        let starting = failed("starting a holder");
        let (holder, ready) = self
            .spawner
            .talking(command, None)
            .await
            .map_err(starting)?;
        if !ready.contains("\"ok\":true") {
            return Err(failed("starting a holder")(io::Error::other(ready)));
        }
        let namespace = fs::File::open(format!("/proc/{}/ns/net", holder.pid()));
        let namespace: OwnedFd = namespace.map_err(failed("opening the namespace"))?.into();

        Links::open()
            .and_then(|mut links| links.add_veth(&veth(id), BRIDGE, "eth0", namespace.as_fd()))
            .map_err(failed("making a veth pair"))?;
        let disk = match self.spec.disks {
            true => Some(plan::disk(&self.spec, &self.agent, data, id).await?),
            false => None,
        };
        let pod = Pod {
            node,
            disk,
            namespace: Arc::new(namespace),
            holder,
            broker: Slot::new(&self.spec.dir, id),
        };
        let address = format!("--address={}", node.ip);
        let link = ["link", "--name=eth0", &address].map(str::to_owned);
        let reply = self.in_pod(&pod, &link, "link").await?;
        if let Some(error) = reply.error {
            return Err(failed("setting up eth0")(io::Error::other(error)));
        }
        Ok(pod)
    }

    fn pod_of(&self, node: NodeId) -> Result<&Pod, ClusterError> {
        self.pods.get(&node).ok_or(ClusterError::NoSuchNode(node))
    }

    async fn in_pod(
        &self,
        pod: &Pod,
        arguments: &[String],
        what: &str,
    ) -> Result<AgentReply, ClusterError> {
        let refused = |why: String| ClusterError::Refused {
            what: format!("`{what}` of the agent"),
            node: pod.node.id,
            why,
        };
        let mut command = self.agent.command_alone();
        command.args(arguments);
        let namespace = Some(pod.namespace.clone());
        let (_, line) = self
            .spawner
            .talking(command, namespace)
            .await
            .map_err(|error| refused(error.to_string()))?;
        serde_json::from_str(&line).map_err(|error| refused(format!("{error}: {line:?}")))
    }
}

#[async_trait]
impl Cluster for Namespaces {
    fn nodes(&self) -> Vec<NodeId> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError> {
        plan::find(&self.nodes, node).map(|node| node.ip)
    }

    fn ports(&self) -> Ports {
        Ports::REFERENCE
    }

    fn question(&self) -> (Listener, String) {
        self.spec.program.question()
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        vec![plan::address_in(NETWORK, 0)]
    }

    async fn agent(
        &self,
        node: NodeId,
        command: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        let pod = self.pod_of(node)?;
        self.in_pod(pod, &command.arguments(), command.name()).await
    }

    async fn reach(
        &self,
        node: NodeId,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        let ip = self.address(node)?;
        let begin = Instant::now();
        let connecting = tokio::net::TcpStream::connect((ip, self.ports().of(listener)));
        let connected = timeout(limit, connecting).await;
        Ok(matches!(connected, Ok(Ok(_))).then(|| begin.elapsed()))
    }

    async fn kill(&self, node: NodeId) -> Result<(), ClusterError> {
        self.pod_of(node)?.broker.kill().await
    }

    async fn stop(&self, node: NodeId, grace: Duration) -> Result<(), ClusterError> {
        self.pod_of(node)?.broker.stop(grace).await
    }

    async fn start(&self, node: NodeId) -> Result<(), ClusterError> {
        let pod = self.pod_of(node)?;
        if pod.broker.is_taken() {
            return Ok(());
        }
        if let Some(disk) = &pod.disk {
            disk.power_on(self).await?;
        }
        let (spec, data) = (&self.spec, pod.broker.data.display().to_string());
        let arguments = spec
            .program
            .arguments(&self.nodes, &pod.node, &data, &spec.broker_args);
        let namespace = Some(pod.namespace.clone());
        let starting = pod
            .broker
            .start(&self.spawner, &self.program, arguments, namespace);
        starting.await.map(drop)
    }

    async fn pause(&self, node: NodeId) -> Result<(), ClusterError> {
        self.pod_of(node)?.broker.pause().await
    }

    async fn resume(&self, node: NodeId) -> Result<(), ClusterError> {
        self.pod_of(node)?.broker.resume()
    }

    async fn wire(&self, node: NodeId, order: &WireOrder) -> Result<Vec<WireStatus>, ClusterError> {
        self.fronts.obey(node, order)
    }

    async fn disk(&self, node: NodeId, order: DiskOrder) -> Result<(), ClusterError> {
        match &self.pod_of(node)?.disk {
            Some(disk) => disk.obey(self, order).await,
            None => Err(plan::no_disk(node, order)),
        }
    }

    async fn disk_report(&self, node: NodeId) -> Result<Option<DiskReport>, ClusterError> {
        match &self.pod_of(node)?.disk {
            Some(disk) => Ok(Some(disk.report().await?)),
            None => Ok(None),
        }
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        Ok(self.pod_of(node)?.broker.state())
    }
}

#[async_trait]
impl Runtime for Namespaces {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Namespaces
    }

    fn run_id(&self) -> &str {
        &self.spec.run_id
    }

    fn client_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        plan::find(&self.nodes, node).map(|node| node.client)
    }

    fn direct_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        let behind = self.fronts.behind(node);
        behind.map_or_else(|| self.client_address(node), Ok)
    }

    fn admin_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        plan::find(&self.nodes, node).map(|node| node.admin)
    }

    fn log_file(&self, node: NodeId) -> Result<PathBuf, ClusterError> {
        self.pod_of(node).map(|pod| pod.broker.log.clone())
    }

    async fn copy_data(&self, node: NodeId, to: &Path) -> Result<(), ClusterError> {
        self.pod_of(node)?.broker.copy_data(to)
    }

    fn keep(&self) -> Result<(), RuntimeError> {
        Err(RuntimeError::Failed {
            what: "keeping the cluster".to_owned(),
            why: "namespaces end with the harness; Docker could".to_owned(),
        })
    }

    async fn down(&self) -> Result<(), RuntimeError> {
        for node in self.pods.keys() {
            self.kill(*node).await?;
        }
        for pod in self.pods.values() {
            let stopping = format!("stopping the holder of {}", pod.node.id);
            let sent = harness_base::signals::send(&pod.holder, Signal::SIGKILL);
            sent.map_err(RuntimeError::at(stopping))?;
            pod.holder.wait().await;
            // The namespace lives as long as this cluster's value, and the next one needs the name.
            let removed = Links::open().and_then(|mut links| links.remove(&veth(pod.node.id)));
            removed.map_err(RuntimeError::at("removing a veth pair"))?;
            if let Some(disk) = &pod.disk {
                let unmounting = format!("unmounting the disk of {}", pod.node.id);
                disk.down().await.map_err(RuntimeError::at(unmounting))?;
            }
        }
        data::remove(&self.spec.dir, &mut Healed::default())
    }
}

/// The name of a node's link at the bridge.
fn veth(node: NodeId) -> String {
    format!("node{}", node.0)
}
