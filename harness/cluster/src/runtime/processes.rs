//! A cluster whose brokers are child processes. The `namespaces` and `local` runtimes share this,
//! and differ only in their [`Network`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use async_trait::async_trait;
use harness_base::capture;
use harness_base::interrupt::{self, ChildKind};

use nemesis_core::agent::counters::ProcessCounters;
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::{Cluster, ClusterChange, ClusterError, Listener, NodeId, NodeState};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::time::timeout;

use super::changes;
use super::exits::LogStart;
use super::host::{Host, NodeSignal};
use super::hosted::HostedCluster;
use super::in_image::ImageDefaults;
use super::layout::{Dirs, Layout};
use super::plan::{self, Node};
use super::proxies::ClientProxies;
use super::{Runtime, RuntimeError, RuntimeKind, data, lock, refused};
use super::{commands, startup};
use crate::artifacts::Executable;
use crate::target_file::{CONTAINER_CONFIG, Task};
use harness_base::process::{Process, Spawner};
use harness_base::signals::{freeze, send, state_of};
use harness_base::starvation::{self, Subject};
use harness_base::supervisor::{descendant_ids, signal_descendants};

/// The network between the brokers of a [`ProcessCluster`].
#[async_trait]
pub trait Network: Send + Sync + 'static {
    const KIND: RuntimeKind;
    /// The address of clients, as the brokers see it.
    const CLIENTS: Ipv4Addr;
    const SUPPORTS_DISK_FAULTS: bool;

    /// Connects the nodes. [`Network::close`] is called even if this fails.
    async fn open(&mut self, nodes: &[Node]) -> Result<(), RuntimeError>;

    /// Removes what `open` created, after the brokers have been killed.
    async fn close(&self) -> Result<(), RuntimeError>;

    /// Adapts a broker's arguments before it starts, and returns the namespace that it must join.
    fn prepare(&self, node: &Node, arguments: &mut Vec<String>) -> Option<Arc<OwnedFd>>;

    fn started(&self, _node: NodeId, _pid: u32) -> Result<(), ClusterError> {
        Ok(())
    }

    /// See [`Runtime::own_failures`].
    fn own_failures(&self) -> Vec<String>;

    /// See [`Cluster::agent`].
    async fn agent(&self, node: NodeId, request: &AgentCommand)
    -> Result<AgentReply, ClusterError>;

    /// See [`Cluster::reach`].
    async fn reach(&self, node: &Node, to: Listener, limit: Duration) -> Option<Duration>;
}

pub type ProcessCluster<N> = HostedCluster<Processes<N>>;

pub struct Processes<N> {
    /// The harness's own program, unless a target file has the commands.
    program: Option<Executable>,
    /// The latest process of each node, even if it has exited.
    brokers: Mutex<BTreeMap<NodeId, Process>>,
    spawner: Spawner,
    /// In its place, for the nodes of a target file that have disks.
    on_disks: BTreeMap<NodeId, Spawner>,
    network: N,
}

impl<N: Network> ProcessCluster<N> {
    /// See [`super::up_in_run`].
    pub(super) async fn up(
        layout: Layout,
        program: Option<Executable>,
        agent: &Executable,
        nodes: Vec<Node>,
        network: N,
    ) -> Result<Arc<dyn Runtime>, RuntimeError> {
        let processes = Processes {
            program,
            brokers: Mutex::default(),
            spawner: Spawner::start(),
            on_disks: BTreeMap::new(),
            network,
        };
        let mut cluster = Self::new(layout, nodes, processes);
        match cluster.begin(agent).await {
            Ok(()) => Ok(Arc::new(cluster)),
            Err(error) => Err(error.after(cluster.down().await)),
        }
    }

    async fn begin(&mut self, agent: &Executable) -> Result<(), RuntimeError> {
        data::make(&self.layout.spec.dir)?;
        data::make_logs(&self.layout.spec.dir)?;
        self.platform.network.open(&self.nodes).await?;
        self.kafka_proxies = ClientProxies::open(&self.layout, &mut self.nodes).await?;
        if N::SUPPORTS_DISK_FAULTS {
            let (spec, all) = (&self.layout.spec, self.layout.ids().collect());
            self.disks.mount(spec, all, agent).await?;
        }
        // The reference broker calls neither `sync` nor `syncfs`.
        for (&id, disk) in self
            .disks
            .0
            .iter()
            .filter(|_| self.platform.program.is_none())
        {
            let starting = RuntimeError::at(format!("starting {id:#}"));
            self.platform
                .on_disks
                .insert(id, disk.spawner().await.map_err(starting)?);
        }
        startup::start_all(self, &self.layout).await
    }

    /// Spawns a process of a node, whose output goes to the node's log.
    async fn spawn(
        &self,
        id: NodeId,
        mut command: Command,
        namespace: Option<Arc<OwnedFd>>,
    ) -> Result<Process, ClusterError> {
        let program = command.get_program().display().to_string();
        let failed = |error: io::Error| match self.platform.program {
            Some(_) => refused("starting the broker", id, error),
            None => refused(format!("starting `{program}`"), id, error),
        };
        let log = capture::output_for(&self.log_file(id)?).map_err(failed)?;
        command.stdout(log.try_clone().map_err(failed)?).stderr(log);
        let spawner = self
            .platform
            .on_disks
            .get(&id)
            .unwrap_or(&self.platform.spawner);
        let process = spawner.spawn(command, namespace).await.map_err(failed)?;
        if self.platform.program.is_none() {
            // As in a container, nothing outlives the first process, even if that exits by itself.
            let first = process.clone();
            tokio::spawn(async move {
                first.wait().await;
                signal_group(&first, Signal::SIGKILL);
            });
        }
        Ok(process)
    }

    /// Prepares a node of a target file for its start, and returns its command.
    async fn target_command(&self, node: &Node) -> Result<Command, ClusterError> {
        let (id, layout) = (node.id, &self.layout);

        let (command, [init, _]) = commands::prepare(layout, &self.nodes, node, Task::Ready)?;
        if !layout.needs_init(id) {
            return Ok(command);
        }
        if let Some(init) = init {
            let namespace = self.platform.network.prepare(node, &mut Vec::new());
            let process = self.spawn(id, init, namespace).await?;
            // As the node's process, it is killed if the run ends meanwhile.
            lock(&self.platform.brokers).insert(id, process.clone());
            let _ = timeout(layout.limits.start().time(), process.wait()).await;
            let ended = process.ended().flatten();
            if ended != Some(0) {
                self.end(id, Signal::SIGKILL, plan::KILL_TIMEOUT).await?;
                return Err(layout.init_failed(id, ended.map(i64::from)));
            }
        }
        layout.finish_init(id).map(|()| command)
    }

    /// Signals the children of a target file's command too, which may be a script.
    fn signal_children(&self, process: &Process, signal: Signal) {
        if self.platform.program.is_none() {
            signal_group(process, signal);
            // Some leave the group: each of PostgreSQL's backends has a session of its own.
            if process.ended().is_none() {
                signal_descendants(process.pid(), Some(signal));
            }
        }
    }

    fn broker(&self, node: NodeId) -> Result<Option<Process>, ClusterError> {
        self.node(node)?;
        Ok(lock(&self.platform.brokers).get(&node).cloned())
    }

    /// Sends a signal, and returns whether the broker exited within `limit`.
    async fn end(&self, id: NodeId, signal: Signal, limit: Duration) -> Result<bool, ClusterError> {
        let Some(broker) = self.broker(id)? else {
            return Ok(true);
        };
        let was_running = broker.ended().is_none();
        if was_running && signal == Signal::SIGKILL && self.platform.program.is_none() {
            // Descendants can be found only while their parent lives. It is stopped first, so that
            // it does not replace them.
            self.signal_children(&broker, Signal::SIGSTOP);
            signal_descendants(broker.pid(), Some(signal));
        }
        send(&broker, signal).map_err(|why| refused(format!("{signal} to the broker"), id, why))?;
        let has_ended = timeout(limit, broker.wait()).await.is_ok();
        if was_running && has_ended {
            self.signal_children(&broker, Signal::SIGKILL);
            self.layout.note_end(id);
        }
        Ok(has_ended)
    }
}

fn signal_group(leader: &Process, signal: Signal) {
    // It fails only if no process of the group is left.
    let _ = killpg(Pid::from_raw(leader.pid() as i32), signal);
}

#[async_trait]
impl<N: Network> Host for ProcessCluster<N> {
    const KIND: RuntimeKind = N::KIND;

    async fn start_process(&self, id: NodeId) -> Result<(), ClusterError> {
        let (spec, node) = (&self.layout.spec, self.node(id)?);
        let data = data::of_node(&spec.dir, id);
        let made = fs::create_dir_all(&data);
        made.map_err(|error| refused("creating the data directory", id, error))?;
        let (data, more) = (data.display().to_string(), &spec.broker_args);
        let mut arguments = spec.program.arguments(&self.nodes, node, &data, more);
        let namespace = self.platform.network.prepare(node, &mut arguments);
        let command = match &self.platform.program {
            Some(program) => {
                let mut command = program.command_alone();
                command.args(arguments);
                command
            }
            None => self.target_command(node).await?,
        };
        let log = LogStart::of(self.log_file(id)?);
        let process = self.spawn(id, command, namespace).await?;
        lock(&self.platform.brokers).insert(id, process.clone());
        let pid = process.pid();
        self.layout.exits.watch(id, log, async move {
            let _watched = starvation::watch(Subject::Node(pid));
            process.wait().await;
            process.ended().flatten()
        });
        self.platform.network.started(id, pid)
    }

    async fn signal(&self, node: NodeId, signal: NodeSignal) -> Result<(), ClusterError> {
        match signal {
            NodeSignal::Terminate(grace) if self.end(node, Signal::SIGTERM, grace).await? => Ok(()),
            NodeSignal::Kill | NodeSignal::Terminate(_) => {
                let (what, limit) = ("kill -9 of the broker".to_owned(), plan::KILL_TIMEOUT);
                match self.end(node, Signal::SIGKILL, limit).await? {
                    true => Ok(()),
                    false => Err(ClusterError::TimedOut { what, node, limit }),
                }
            }
            NodeSignal::Pause => {
                let frozen = match self.broker(node)? {
                    Some(broker) => {
                        self.signal_children(&broker, Signal::SIGSTOP);
                        freeze(&broker).await
                    }
                    None => Err(io::Error::other("it was never started")),
                };
                frozen.map_err(|error| refused("SIGSTOP to the broker", node, error))
            }
            NodeSignal::Resume => {
                let broker = self.broker(node)?;
                if let Some(broker) = broker.as_ref().filter(|it| it.ended().is_none()) {
                    self.signal_children(broker, Signal::SIGCONT);
                }
                let sent = broker.map_or(Ok(()), |broker| send(&broker, Signal::SIGCONT));
                sent.map_err(|error| refused("SIGCONT to the broker", node, error))
            }
        }
    }

    async fn process_state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        let never_started = NodeState::Stopped { code: None };
        Ok(self.broker(node)?.map_or(never_started, |it| state_of(&it)))
    }

    /// One that has exited counts until it is reaped.
    async fn has_process(&self, node: NodeId) -> Result<bool, ClusterError> {
        Ok(self
            .broker(node)?
            .is_some_and(|process| process.ended().is_none()))
    }

    async fn run_agent(
        &self,
        node: NodeId,
        command: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        self.platform.network.agent(node, command).await
    }

    async fn run_task(
        &self,
        id: NodeId,
        task: Task,
        limit: Duration,
    ) -> Result<Option<i64>, ClusterError> {
        let node = self.node(id)?;
        let (_, [_, Some(command)]) = commands::prepare(&self.layout, &self.nodes, node, task)?
        else {
            return Ok(Some(0));
        };
        let namespace = self.platform.network.prepare(node, &mut Vec::new());
        let process = self.spawn(id, command, namespace).await?;
        // The kernel kills this process with the harness, but not the processes that it starts.
        let kind = ChildKind::Command(format!("the target file's `{}`", task.key()));
        let registered = interrupt::adopt(kind, process.pid());
        if timeout(limit, process.wait()).await.is_err() {
            signal_group(&process, Signal::SIGKILL);
        }
        registered.has_exited();
        Ok(process.ended().flatten().map(i64::from))
    }

    async fn connect(
        &self,
        node: &Node,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        Ok(self.platform.network.reach(node, listener, limit).await)
    }

    async fn apply_change(&self, change: ClusterChange) -> Result<(), ClusterError> {
        changes::change(self, &self.layout, change).await
    }

    async fn failed_agents(&self) -> Vec<String> {
        self.platform.network.own_failures()
    }

    async fn counters(
        &self,
        node: NodeId,
        _port: u16,
    ) -> Result<Option<ProcessCounters>, ClusterError> {
        let running = self
            .broker(node)?
            .filter(|process| process.ended().is_none());
        let Some(first) = running else {
            return Err(refused("reading counters", node, "it is down"));
        };
        // A target file's command may be a script.
        let mut pids = descendant_ids(first.pid());
        pids.push(first.pid());
        Ok(Some(ProcessCounters::of(pids)))
    }

    async fn release(&self, id: NodeId) -> Result<Option<String>, ClusterError> {
        // Both releases have the same directories, so any names for them will do.
        let process = self.layout.process(id);
        let dirs = Dirs {
            data: process.map_or(&[][..], |process| process.data.as_slice()),
            config: CONTAINER_CONFIG,
            in_container: ImageDefaults::of_this_image().is_some(),
        };
        let launch = self.layout.launch(&self.nodes, self.node(id)?, &dirs)?;
        Ok(launch.map(|launch| changes::release_of(None, &launch)))
    }

    fn addresses_of_clients(&self) -> Vec<Ipv4Addr> {
        vec![N::CLIENTS]
    }

    async fn replace_data(&self, node: NodeId) -> Result<u64, ClusterError> {
        self.layout.empty_host_dirs(node)
    }

    async fn copy_out(&self, node: NodeId, to: &Path) -> Result<(), ClusterError> {
        let copied = data::link_or_copy(&data::of_node(&self.layout.spec.dir, node), to);
        copied.map_err(|error| refused("copying the data directory", node, error))
    }

    async fn save_out(&self, node: NodeId, to: &Path) -> io::Result<()> {
        data::save(data::of_node(&self.layout.spec.dir, node), to).await
    }

    async fn remove_nodes(&self) -> Result<(), RuntimeError> {
        // A node that outlived a service on which it depends would log errors that no fault caused.
        let (brokers, services): (Vec<_>, Vec<_>) =
            self.layout.ids().partition(|id| self.layout.is_broker(*id));
        for node in brokers.into_iter().chain(services.into_iter().rev()) {
            self.kill(node).await?;
        }
        self.layout.remove_config_dirs();
        self.platform.network.close().await
    }
}
