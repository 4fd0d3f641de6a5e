//! A cluster whose brokers are child processes. The `namespaces` and `local` runtimes share this,
//! and differ only in their [`Network`].

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use async_trait::async_trait;
use nemesis::agent::{AgentCommand, AgentReply};
use nemesis::{
    Cluster, ClusterError, DiskOrder, DiskReport, Listener, NodeId, NodeState, Ports, WireOrder,
    WireStatus,
};
use nix::sys::signal::Signal;
use tokio::time::timeout;

use super::plan::{self, Disks, Node};
use super::{ClusterSpec, Healed, Runtime, RuntimeError, RuntimeKind, data, lock, refused};
use crate::artifacts::Executable;
use harness_base::process::{Process, Spawner};
use harness_base::signals::{freeze, send, state_of};
use harness_kafka::wire::KafkaProxies;

/// The network between the brokers of a [`ProcessCluster`].
#[async_trait]
pub trait Network: Send + Sync + 'static {
    const KIND: RuntimeKind;
    /// The address of clients, as the brokers see it.
    const CLIENTS: Ipv4Addr;
    const SUPPORTS_DISK_FAULTS: bool;
    /// The explanation with which `--keep` is refused.
    const NOT_KEPT: &'static str;

    /// Connects the nodes. [`Network::close`] is called even if this fails.
    async fn open(&mut self, nodes: &[Node]) -> Result<(), RuntimeError>;

    /// Removes what `open` created, after the brokers have been killed.
    async fn close(&self) -> Result<(), RuntimeError>;

    /// Adapts a broker's arguments before it starts, and returns the namespace that it must join.
    fn prepare(&self, node: &Node, arguments: &mut Vec<String>) -> Option<Arc<OwnedFd>>;

    fn started(&self, _node: NodeId, _pid: u32) -> Result<(), ClusterError> {
        Ok(())
    }

    /// See [`Cluster::agent`].
    async fn agent(&self, node: NodeId, command: &AgentCommand)
    -> Result<AgentReply, ClusterError>;

    /// See [`Cluster::reach`].
    async fn reach(&self, node: &Node, to: Listener, limit: Duration) -> Option<Duration>;
}

pub struct ProcessCluster<N> {
    spec: ClusterSpec,
    nodes: Vec<Node>,
    program: Executable,
    /// The latest process of each node, even if it has exited.
    brokers: Mutex<BTreeMap<NodeId, Process>>,
    spawner: Spawner,
    kafka_proxies: KafkaProxies,
    disks: Disks,
    network: N,
}

impl<N: Network> ProcessCluster<N> {
    /// See [`super::up`].
    pub(super) async fn up(
        spec: &ClusterSpec,
        program: Executable,
        agent: &Executable,
        nodes: Vec<Node>,
        network: N,
    ) -> Result<Arc<dyn Runtime>, RuntimeError> {
        let mut cluster = Self {
            spec: spec.clone(),
            nodes,
            program,
            brokers: Mutex::default(),
            spawner: Spawner::start(),
            kafka_proxies: KafkaProxies::of(None),
            disks: Disks::default(),
            network,
        };
        match cluster.begin(agent).await {
            Ok(()) => Ok(Arc::new(cluster)),
            Err(error) => Err(error.after(cluster.down().await)),
        }
    }

    async fn begin(&mut self, agent: &Executable) -> Result<(), RuntimeError> {
        data::make(&self.spec.dir)?;
        data::make_logs(&self.spec.dir)?;
        self.network.open(&self.nodes).await?;
        self.kafka_proxies = plan::open_kafka_proxies(&self.spec, &mut self.nodes)?;
        if N::SUPPORTS_DISK_FAULTS {
            self.disks.mount(&self.spec, agent).await?;
        }
        for node in self.nodes() {
            self.start(node).await?;
        }
        Ok(())
    }

    fn node(&self, node: NodeId) -> Result<&Node, ClusterError> {
        plan::find(&self.nodes, node)
    }

    fn broker(&self, node: NodeId) -> Result<Option<Process>, ClusterError> {
        self.node(node)?;
        Ok(lock(&self.brokers).get(&node).cloned())
    }

    /// Sends a signal, and returns whether the broker exited within `limit`.
    async fn end(&self, id: NodeId, signal: Signal, limit: Duration) -> Result<bool, ClusterError> {
        let Some(broker) = self.broker(id)? else {
            return Ok(true);
        };
        send(&broker, signal).map_err(|why| refused(format!("{signal} to the broker"), id, why))?;
        Ok(timeout(limit, broker.wait()).await.is_ok())
    }
}

#[async_trait]
impl<N: Network> Cluster for ProcessCluster<N> {
    fn nodes(&self) -> Vec<NodeId> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError> {
        Ok(self.node(node)?.ip)
    }

    fn ports(&self) -> Ports {
        Ports::REFERENCE
    }

    fn question(&self) -> (Listener, String) {
        self.spec.program.liveness_request()
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        vec![N::CLIENTS]
    }

    async fn agent(&self, id: NodeId, command: &AgentCommand) -> Result<AgentReply, ClusterError> {
        self.network.agent(self.node(id)?.id, command).await
    }

    async fn reach(
        &self,
        node: NodeId,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        Ok(self.network.reach(self.node(node)?, listener, limit).await)
    }

    async fn kill(&self, node: NodeId) -> Result<(), ClusterError> {
        let (what, limit) = ("kill -9 of the broker".to_owned(), plan::KILL_TIMEOUT);
        match self.end(node, Signal::SIGKILL, limit).await? {
            true => Ok(()),
            false => Err(ClusterError::TimedOut { what, node, limit }),
        }
    }

    async fn stop(&self, node: NodeId, grace: Duration) -> Result<(), ClusterError> {
        match self.end(node, Signal::SIGTERM, grace).await? {
            true => Ok(()),
            false => self.kill(node).await,
        }
    }

    async fn start(&self, id: NodeId) -> Result<(), ClusterError> {
        if self.broker(id)?.is_some_and(|it| it.ended().is_none()) {
            return Ok(());
        }
        self.disks.power_on(self, id).await?;
        let (spec, node) = (&self.spec, self.node(id)?);
        let data = data::of_node(&spec.dir, id).display().to_string();
        let more = &spec.broker_args;
        let mut arguments = spec.program.arguments(&self.nodes, node, &data, more);
        let namespace = self.network.prepare(node, &mut arguments);

        let failed = |error: io::Error| refused("starting the broker", id, error);
        fs::create_dir_all(data::of_node(&spec.dir, id)).map_err(failed)?;
        let log = self.log_file(id)?;
        let log = fs::File::options().create(true).append(true).open(log);
        let log = log.map_err(failed)?;
        let mut command = self.program.command_alone();
        command.args(arguments);
        command.stdout(log.try_clone().map_err(failed)?).stderr(log);
        let process = self.spawner.spawn(command, namespace).await;
        let process = process.map_err(failed)?;
        lock(&self.brokers).insert(id, process.clone());
        self.network.started(id, process.pid())
    }

    async fn pause(&self, node: NodeId) -> Result<(), ClusterError> {
        let frozen = match self.broker(node)? {
            Some(broker) => freeze(&broker).await,
            None => Err(io::Error::other("it was never started")),
        };
        frozen.map_err(|error| refused("SIGSTOP to the broker", node, error))
    }

    async fn resume(&self, node: NodeId) -> Result<(), ClusterError> {
        let broker = self.broker(node)?;
        let sent = broker.map_or(Ok(()), |broker| send(&broker, Signal::SIGCONT));
        sent.map_err(|error| refused("SIGCONT to the broker", node, error))
    }

    async fn wire(&self, node: NodeId, order: &WireOrder) -> Result<Vec<WireStatus>, ClusterError> {
        self.kafka_proxies.obey(node, order)
    }

    async fn disk(&self, node: NodeId, order: DiskOrder) -> Result<(), ClusterError> {
        if !N::SUPPORTS_DISK_FAULTS {
            let why = "the disks of this cluster do not obey";
            return Err(refused(format!("{order:?}"), node, why));
        }
        self.disks.apply(self, self.node(node)?.id, order).await
    }

    async fn disk_report(&self, node: NodeId) -> Result<Option<DiskReport>, ClusterError> {
        self.disks.report(self.node(node)?.id).await
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        let never_started = NodeState::Stopped { code: None };
        Ok(self.broker(node)?.map_or(never_started, |it| state_of(&it)))
    }
}

#[async_trait]
impl<N: Network> Runtime for ProcessCluster<N> {
    fn kind(&self) -> RuntimeKind {
        N::KIND
    }

    fn run_id(&self) -> &str {
        &self.spec.run_id
    }

    fn client_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        Ok(self.node(node)?.client)
    }

    fn direct_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        let behind = self.kafka_proxies.behind(node);
        behind.map_or_else(|| self.client_address(node), Ok)
    }

    fn admin_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        Ok(self.node(node)?.admin)
    }

    fn log_file(&self, node: NodeId) -> Result<PathBuf, ClusterError> {
        Ok(data::log_file(&self.spec.dir, self.node(node)?.id))
    }

    async fn copy_data(&self, node: NodeId, to: &Path) -> Result<(), ClusterError> {
        let copied = match self.state(node).await? {
            NodeState::Stopped { .. } => {
                data::link_or_copy(&data::of_node(&self.spec.dir, node), to)
            }
            _ => Err(io::Error::other("its broker runs")),
        };
        copied.map_err(|error| refused("copying the data directory", node, error))
    }

    fn keep(&self) -> Result<(), RuntimeError> {
        Err(RuntimeError::failed("keeping the cluster", N::NOT_KEPT))
    }

    async fn down(&self) -> Result<(), RuntimeError> {
        for node in self.nodes() {
            self.kill(node).await?;
        }
        self.network.close().await?;
        self.disks.unmount().await?;
        data::remove(&self.spec.dir, &mut Healed::default())
    }
}
