//! The runtime of plain processes in network namespaces, which needs neither Docker nor root.
//!
//! The harness re-executes itself in new user, network, mount and PID namespaces (the agent's
//! `enter`). There it creates a bridge, and for each node a sidecar with its own network namespace
//! and a veth pair. The same agent drops the same packets as with Docker. However the harness dies,
//! the kernel kills every process inside, which removes all namespaces, links and rules. Only the
//! data on disk is left, and the next start removes it.
//!
//! There are deliberately no images, and no CPU or memory limits.

mod trial;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nemesis_core::agent::{AgentCommand, AgentReply, link::Links};
use nemesis_core::{ClusterError, Listener, NodeId, NodeState, Platform, Ports};
use nix::sys::signal::Signal;
use tokio::time::{Instant, timeout};

use super::layout::Layout;
use super::plan::Node;
use super::processes::{Network, ProcessCluster};
use super::{Definition, Runtime, RuntimeError, RuntimeKind, refused};
use crate::artifacts::{Artifacts, Executable};
use harness_base::invocation::{PROGRAM_NAME_VARIABLE, program_name};
use harness_base::process::{Process, Spawner};
use harness_base::signals::state_of;
use harness_base::starvation::{self, Subject, Watched};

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
    up: |layout, artifacts| Box::pin(start(layout, artifacts)),
    ..Definition::new(
        "namespaces",
        "Processes in network namespaces: no Docker, no root",
        Platform::Namespaces,
    )
};

/// Set in the re-executed process.
const INSIDE: &str = "HARNESS_INTERNAL_NAMESPACES";
/// Passes on why namespaces were selected, for the run's first lines of output.
const WHY: &str = "HARNESS_INTERNAL_WHY";
/// The id of the process outside, which is in all namespaces but that of the processes.
const OUTER_PID: &str = "HARNESS_INTERNAL_OUTER_PID";
/// The network namespace is private, so any subnet will do.
const NETWORK: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 0);
const BRIDGE: &str = "cluster";

/// Whether this process is inside namespaces that [`enter`] made.
pub fn inside() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// Why the process outside selected namespaces.
pub fn why() -> String {
    std::env::var(WHY).unwrap_or_else(|_| "already inside namespaces".to_owned())
}

/// A command that gives the user a shell in the clients' network.
pub fn entry_command() -> String {
    let pid = std::env::var(OUTER_PID).unwrap_or_else(|_| "PID".to_owned());
    format!("nsenter --target {pid} --user --net --preserve-credentials")
}

/// Re-executes this program inside new namespaces.
pub fn enter(agent: &Executable, why: &str) -> Result<Infallible, RuntimeError> {
    let failed = |what: &str| RuntimeError::at::<io::Error>(what.to_owned());
    let program = std::env::current_exe().map_err(failed("finding this program"))?;
    // If a rebuild has replaced the file, the agent still runs this build. Our PID is gone inside.
    let program = Some(program).filter(|it| it.exists());
    let program = program.unwrap_or_else(|| "/proc/self/exe".into());
    let mut again = reentry(agent, &program, std::env::args_os().skip(1));
    let error = again
        .env(WHY, why)
        .env(OUTER_PID, std::process::id().to_string())
        .env(PROGRAM_NAME_VARIABLE, program_name())
        .exec();
    Err(failed("entering namespaces")(error))
}

/// A command that runs `program` inside new namespaces.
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

/// A cluster in network namespaces.
pub type Namespaces = ProcessCluster<Bridge>;

/// A bridge, with a network namespace for each node.
pub struct Bridge {
    pods: BTreeMap<NodeId, Pod>,
    ports: Ports,
    agent: Executable,
    spawner: Spawner,
}

struct Pod {
    namespace: Arc<OwnedFd>,
    /// Keeps the namespace alive while the broker is down.
    sidecar: Process,
    _watched: Watched,
}

async fn start(layout: Layout, artifacts: &Artifacts) -> Result<Arc<dyn Runtime>, RuntimeError> {
    if !inside() {
        return Err(RuntimeError::failed(
            "starting brokers in network namespaces",
            "this process has not entered its own namespaces",
        ));
    }
    let program = match layout.target {
        Some(_) => None,
        None => Some(layout.spec.program.executable(artifacts)?),
    };
    let bridge = Bridge {
        pods: BTreeMap::new(),
        ports: layout.ports(),
        agent: artifacts.agent.clone(),
        spawner: Spawner::start(),
    };
    let nodes = layout.nodes_in(NETWORK);
    ProcessCluster::up(layout, program, &artifacts.agent, nodes, bridge).await
}

impl Bridge {
    async fn pod(&self, node: &Node) -> Result<Pod, RuntimeError> {
        let id = node.id;
        let failed = |what: &str| RuntimeError::at::<io::Error>(format!("{what} for {id:#}"));
        let mut command = self.agent.command_alone();
        command.args(["hold", "--new-network"]);
        let starting = failed("starting the namespace's holder process");
        let (sidecar, ready) = self
            .spawner
            .spawn_and_read_line(command, None)
            .await
            .map_err(starting)?;
        if !ready.contains("\"ok\":true") {
            return Err(failed("starting the namespace's holder process")(
                io::Error::other(ready),
            ));
        }
        let namespace = fs::File::open(format!("/proc/{}/ns/net", sidecar.pid()));
        let namespace: OwnedFd = namespace.map_err(failed("opening the namespace"))?.into();

        Links::open()
            .and_then(|mut links| links.add_veth(&veth(id), BRIDGE, "eth0", namespace.as_fd()))
            .map_err(failed("creating a veth pair"))?;
        let pod = Pod {
            namespace: Arc::new(namespace),
            _watched: starvation::watch(Subject::Own(sidecar.pid())),
            sidecar,
        };
        let address = format!("--address={}", node.ip);
        let link = ["link", "--name=eth0", &address].map(str::to_owned);
        let reply = self.in_pod(id, &pod, &link, "link").await?;
        if let Some(error) = reply.error {
            return Err(failed("setting up eth0")(io::Error::other(error)));
        }
        Ok(pod)
    }

    /// Runs the agent in a node's namespace.
    async fn in_pod(
        &self,
        node: NodeId,
        pod: &Pod,
        arguments: &[String],
        what: &str,
    ) -> Result<AgentReply, ClusterError> {
        let failed = |why: String| refused(format!("the agent's `{what}`"), node, why);
        let mut command = self.agent.command_alone();
        command.args(arguments);
        let started = self
            .spawner
            .spawn_and_read_line(command, Some(pod.namespace.clone()));
        let (_, line) = started.await.map_err(|error| failed(error.to_string()))?;
        serde_json::from_str(&line).map_err(|error| failed(format!("{error}: {line:?}")))
    }
}

#[async_trait]
impl Network for Bridge {
    const KIND: RuntimeKind = RuntimeKind::Namespaces;
    const CLIENTS: Ipv4Addr = Ipv4Addr::from_bits(NETWORK.to_bits() + 1);
    const SUPPORTS_DISK_FAULTS: bool = true;

    async fn open(&mut self, nodes: &[Node]) -> Result<(), RuntimeError> {
        let bridge = Links::open().and_then(|mut links| match links.add_bridge(BRIDGE) {
            Ok(()) => links.add_address(BRIDGE, Self::CLIENTS, 24),
            // The bridge outlives its cluster, and the next one in this process reuses it.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            other => other,
        });
        bridge.map_err(RuntimeError::at(
            "creating a bridge in the harness's network namespace",
        ))?;
        for node in nodes {
            let pod = self.pod(node).await?;
            self.pods.insert(node.id, pod);
        }
        Ok(())
    }

    async fn close(&self) -> Result<(), RuntimeError> {
        for (node, pod) in &self.pods {
            let sent = harness_base::signals::send(&pod.sidecar, Signal::SIGKILL);
            sent.map_err(RuntimeError::at(format!(
                "stopping the holder process of {node:#}"
            )))?;
            pod.sidecar.wait().await;
            // The namespace lives until `self` is dropped, and the next cluster needs the name.
            let removed = Links::open().and_then(|mut links| links.remove(&veth(*node)));
            removed.map_err(RuntimeError::at("removing a veth pair"))?;
        }
        Ok(())
    }

    fn own_failures(&self) -> Vec<String> {
        let failure = |(node, pod): (&NodeId, &Pod)| match state_of(&pod.sidecar) {
            NodeState::Running => None,
            NodeState::Paused => Some(format!("the agent of {node:#} is frozen")),
            NodeState::Stopped { .. } => Some(format!("the agent of {node:#} has exited")),
        };
        self.pods.iter().filter_map(failure).collect()
    }

    fn prepare(&self, node: &Node, _: &mut Vec<String>) -> Option<Arc<OwnedFd>> {
        Some(self.pods[&node.id].namespace.clone())
    }

    async fn agent(&self, id: NodeId, request: &AgentCommand) -> Result<AgentReply, ClusterError> {
        let (pod, arguments) = (&self.pods[&id], request.arguments());
        self.in_pod(id, pod, &arguments, request.name()).await
    }

    async fn reach(&self, node: &Node, to: Listener, limit: Duration) -> Option<Duration> {
        let begin = Instant::now();
        let connecting = tokio::net::TcpStream::connect((node.ip, self.ports.of(to)));
        matches!(timeout(limit, connecting).await, Ok(Ok(_))).then(|| begin.elapsed())
    }
}

/// The name of a node's interface on the bridge.
fn veth(node: NodeId) -> String {
    format!("node{}", node.0)
}
