//! The runtime for an external cluster. A [`Driver`] controls its processes (`--driver FILE`), and
//! their state is observed only through the Kafka protocol.
//!
//! A command's success is not trusted. A broker is stopped if its address refuses connections,
//! paused if it accepts them but does not respond, and running if it responds to ApiVersions.
//! Network faults go through [`agents`], or partitions alone through a [`firewall`].

pub(super) mod addresses;
mod agents;
mod commands;
mod exec;
pub mod file;
mod firewall;
mod heal;
mod host;
mod interface;
mod network;
pub mod pods;
pub(super) mod ports;
mod shell;
pub(super) mod survival;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use harness_base::interrupt;
use harness_base::secrets;
use harness_kafka::security::Connector;
use nemesis_core::agent::ProbeResult;
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::journal::Lease;
use nemesis_core::{
    Cluster, ClusterError, FaultKind, Firewall, Journal, NodeId, NodeState, Platform, Ports,
};
use tokio::time::{Instant, sleep, timeout};

use self::file::NodeEntry;
use self::shell::commands_log;
use super::hosted::HostedCluster;
use super::layout::{ExternalLayout, Layout};
use super::plan::{Node, Program};
use super::proxies::ClientProxies;
use super::{ClusterSpec, Definition, Runtime, RuntimeError, data, lock, patience, refused};
use harness_kafka::secure::Access;
use harness_kafka::wire::Addresses;

pub use commands::FileDriver;
pub use heal::heal;
pub use interface::{Driver, DriverRun, NodeEvent, NodeNetwork};
pub use survival::{Holder, Survival};

/// An external cluster is named by its addresses, so it is never probed for or started.
pub(super) const RUNTIME: Definition = Definition {
    can_keep: true,
    heal: |journal, healed| Box::pin(heal::heal_run(journal, healed)),
    ..Definition::new(
        "external",
        "An external cluster: at --bootstrap, or controlled by --driver, --compose or --kubernetes",
        Platform::External,
    )
};

/// A broker that does not respond to ApiVersions within this time counts as paused, unless the
/// cluster is known to be slow.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1000);
/// The effect of a command that needs no help from the broker must be observed within this time.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(10);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(50);
/// A broker that is silent for this long may have exited, so the end of its log is printed.
const WARN_AFTER: Duration = Duration::from_secs(5);
const LAST_LINES: usize = 5;
/// The id of the lease for brokers that were started for a run; no fault uses it.
const STARTED: u32 = 0;
/// The kind of that lease.
pub const STARTED_KIND: &str = "started";

#[derive(Debug)]
struct Broker {
    node: NodeId,
    /// What its advertised address resolved to last.
    resolved: Mutex<SocketAddrV4>,
    entry: NodeEntry,
}

impl Broker {
    fn at(&self) -> SocketAddrV4 {
        *lock(&self.resolved)
    }

    /// Resolves its name again, because a pod or a container may return with another address. While
    /// the name is unknown, as that of a pod which is not ready can be, the last address is kept.
    async fn look_up(&self) -> SocketAddrV4 {
        if let Ok(Ok(at)) = timeout(LOOKUP_TIMEOUT, network::ipv4(&self.entry.address)).await {
            *lock(&self.resolved) = at;
        }
        self.at()
    }
}

/// An external cluster that a [`Driver`] controls.
pub type Driven = HostedCluster<External>;

pub struct External {
    brokers: Vec<Broker>,
    driver: Arc<dyn Driver>,
    firewall: Option<Box<dyn Firewall>>,
    /// The brokers' TLS settings, if any.
    tls: Option<Arc<Connector>>,
    /// Brokers that were down and have been started for this run.
    started: Mutex<Vec<NodeId>>,
    /// A broker that was to be paused had already exited.
    found_down: AtomicBool,
    /// What each broker had logged before the run, which is no evidence about the run.
    earlier_logs: BTreeMap<NodeId, Vec<u8>>,
}

/// Attaches to a cluster, and starts and journals the brokers that are down. If one never responds,
/// those that were started are stopped again. The driver is set up first.
pub async fn up_for(
    driver: Arc<dyn Driver>,
    run: &DriverRun,
    journal: &Journal,
    access: &Access,
) -> Result<Arc<Driven>, RuntimeError> {
    let store = || heal::store(&run.dir, driver.as_ref(), access);
    let attach = async {
        store()?;
        let what = format!("preparing {}", driver.name());
        driver.set_up(run).await.map_err(RuntimeError::at(what))?;
        store()?;
        let mut cluster = Driven::of(driver.clone(), run, access).await?;
        // Disk faults get a new copy of the cluster, whose whole logs belong to the run.
        if !run.needs_disks() {
            cluster.note_earlier_logs().await;
        }
        Ok::<_, RuntimeError>(cluster)
    };
    let cluster = match attach.await {
        Ok(cluster) => Arc::new(cluster),
        Err(error) => return Err(error.after(tear_down(driver.as_ref()).await)),
    };
    let begin = async {
        cluster.begin(journal).await?;
        let what = format!("starting the agents of {}", driver.name());
        driver
            .start_agents(run)
            .await
            .map_err(RuntimeError::at(what))
    };
    if let Err(error) = begin.await {
        return Err(error.after(cluster.down().await));
    }
    Ok(cluster)
}

async fn tear_down(driver: &dyn Driver) -> Result<(), RuntimeError> {
    let what = format!("cleaning up after {}", driver.name());
    driver.tear_down().await.map_err(RuntimeError::at(what))
}

impl Driven {
    async fn of(
        driver: Arc<dyn Driver>,
        run: &DriverRun,
        access: &Access,
    ) -> Result<Self, RuntimeError> {
        let what = format!("asking {} for the brokers", driver.name());
        let entries = driver.nodes().await.map_err(RuntimeError::at(what))?;
        let firewall = driver.firewall(&entries, &run.dir.join("brokers"));
        let firewall = firewall.filter(|_| !driver.has_agents());
        let brokers = try_join_all(entries.into_iter().map(resolve)).await?;
        let ids: Vec<NodeId> = brokers.iter().map(|broker| broker.node).collect();
        let spec = ClusterSpec {
            run_id: run.id.clone(),
            nodes: ids.len() as u32,
            dir: run.dir.clone(),
            program: Program::Kafka,
            ..ClusterSpec::default()
        };
        let external = ExternalLayout {
            services: driver.services(),
            scheduling_time: driver.scheduling_time(),
            restarts: driver.why_not(FaultKind::Kill).is_none() && driver.reaches_brokers(),
        };
        // `Host::locate` adds the addresses, which may change.
        let unlocated = |id| Node {
            ports: None,
            ..Node::at(id, Ipv4Addr::UNSPECIFIED, Ports::REFERENCE)
        };
        let services = external.services.iter().map(|service| service.node);
        let nodes = ids.iter().copied().chain(services).map(unlocated).collect();
        let addresses: Vec<&str> = brokers.iter().map(|it| it.entry.address.as_str()).collect();
        let kafka_proxies = ClientProxies::External {
            addresses: OnceLock::new(),
            bootstrap: addresses.join(","),
        };
        let disks = driver.disks();
        let platform = External {
            brokers,
            driver,
            firewall,
            tls: access.connector.clone().filter(|it| it.has_tls()),
            started: Mutex::default(),
            found_down: AtomicBool::new(false),
            earlier_logs: BTreeMap::new(),
        };
        let layout = Layout::external(spec, &ids, external).in_run(&run.limits);
        Ok(Self {
            kafka_proxies,
            disks,
            rules: run.rules.clone(),
            ..Self::new(layout, nodes, platform)
        })
    }

    async fn begin(&self, journal: &Journal) -> Result<(), RuntimeError> {
        let mut down = Vec::new();
        for broker in &self.platform.brokers {
            if matches!(self.state(broker.node).await?, NodeState::Stopped { .. }) {
                down.push(broker.node);
            }
        }
        if down.is_empty() {
            return Ok(());
        }
        if !self.platform.driver.has(ProcessCommand::Start) {
            return Err(RuntimeError::failed(
                format!("brokers {}", listed(&down)),
                format!(
                    "they do not respond, and {} has no `start`",
                    self.platform.driver.name()
                ),
            ));
        }
        notice!("brokers {} are down; starting them", listed(&down));
        let lease = Lease {
            fault: STARTED,
            kind: STARTED_KIND.to_owned(),
            nodes: down.clone(),
            tag: STARTED_KIND.to_owned(),
            deadline_ms: u64::MAX,
        };
        let writing = format!("writing {}", journal.path().display());
        journal.lease(&lease).map_err(RuntimeError::at(writing))?;
        *lock(&self.platform.started) = down.clone();
        try_join_all(down.iter().map(|node| self.start(*node))).await?;
        try_join_all(down.iter().map(|node| self.until_responding(*node))).await?;
        Ok(())
    }

    fn broker(&self, node: NodeId) -> Result<&Broker, ClusterError> {
        let mut brokers = self.platform.brokers.iter();
        let found = brokers.find(|broker| broker.node == node);
        found.ok_or(ClusterError::NoSuchNode(node))
    }

    fn is_service(&self, node: NodeId) -> bool {
        let services = self.platform.driver.services();
        services.iter().any(|it| it.node == node)
    }

    /// The folder for the output of the driver's commands.
    fn logs(&self) -> PathBuf {
        self.layout.spec.dir.join("brokers")
    }

    async fn act(&self, node: NodeId, action: ProcessCommand) -> Result<(), ClusterError> {
        if self.is_service(node) {
            let done = self.platform.driver.act_on_service(node, action).await;
            return done.map_err(|why| command_failed(action, node, why));
        }
        let broker = self.broker(node)?;
        let logs = self.logs();
        let done = self.platform.driver.act(&broker.entry, action, &logs).await;
        done.map_err(|why| command_failed(action, node, why))
    }

    /// Kills or stops a broker, and waits until it is observed to be down.
    async fn take_down(&self, node: NodeId, action: ProcessCommand) -> Result<(), ClusterError> {
        let before = self.state(node).await?;
        let done = self.act(node, action).await;
        // The command may fail if the broker was already down.
        if !matches!(before, NodeState::Stopped { .. }) {
            done?;
        }
        let gone = |state| matches!(state, NodeState::Stopped { .. });
        self.until(node, action, gone).await
    }

    /// Waits until a command's effect is observed.
    async fn until(
        &self,
        node: NodeId,
        action: ProcessCommand,
        wanted: impl Fn(NodeState) -> bool,
    ) -> Result<(), ClusterError> {
        let deadline = Instant::now() + EFFECT_TIMEOUT;
        // Brokers are also stopped in the cleanup after an interrupt.
        let shutdown = self.layout.limits.stop().wait(&|| false);
        loop {
            let state = self.state(node).await?;
            if wanted(state) {
                return Ok(());
            }
            let seen = match state {
                NodeState::Running => "still responds",
                NodeState::Paused => "still accepts connections, and does not respond",
                NodeState::Stopped { .. } => "does not accept connections",
            };
            let why = match self.broker(node) {
                Ok(broker) => format!("the broker at {} {seen}", broker.at()),
                Err(_) => format!("the service is {state:?}"),
            };
            let why = format!("the command succeeded, but {why}");
            if action == ProcessCommand::Stop {
                let checked = shutdown.check(why);
                checked.map_err(|unmet| command_failed(action, node, unmet.to_string()))?;
            } else if Instant::now() >= deadline {
                return Err(command_failed(action, node, why));
            }
            sleep(POLL).await;
        }
    }

    async fn until_responding(&self, node: NodeId) -> Result<(), ClusterError> {
        let began = Instant::now();
        let mut warned = false;
        let wait = self.layout.limits.start().wait(&interrupt::is_interrupted);
        while self.state_after(node, began.elapsed()).await? != NodeState::Running {
            if let Err(unmet) = wait.check("it does not respond") {
                let log = self.log_tail(node).await;
                let why = format!("{unmet}; {log}");
                return Err(command_failed(ProcessCommand::Start, node, why));
            }
            // Show the log early, so that the user need not wait for the timeout.
            if !warned && began.elapsed() >= WARN_AFTER {
                warned = true;
                notice!(
                    "broker {} does not respond yet; {}",
                    node.0,
                    self.log_tail(node).await
                );
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// The end of a broker's log, as a message for the user.
    pub async fn log_tail(&self, node: NodeId) -> String {
        let commands = commands_log(&self.logs(), node.0);
        let log = match self.broker(node) {
            Ok(broker) => self.log(broker).await,
            Err(error) => Err(error.to_string()),
        };
        let log = match log {
            Ok(Some(log)) if !log.trim_ascii().is_empty() => log,
            // Fall back to the output of its commands.
            _ => tokio::fs::read(&commands).await.unwrap_or_default(),
        };
        let text = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = text
            .lines()
            .filter(|line| !line.trim().is_empty())
            .collect();
        match &lines[lines.len().saturating_sub(LAST_LINES)..] {
            [] => "it has logged nothing".to_owned(),
            last => format!("its log ends:\n  {}", last.join("\n  ")),
        }
    }

    /// Resumes or starts a broker as needed, and waits until it responds.
    async fn restore(&self, node: NodeId) -> Result<(), ClusterError> {
        match self.state(node).await? {
            NodeState::Running => return Ok(()),
            NodeState::Paused => self.resume(node).await?,
            NodeState::Stopped { .. } => self.start(node).await?,
        }
        self.until_responding(node).await
    }

    /// Stops brokers that were started for a run.
    async fn end(&self, nodes: &[NodeId]) -> Result<(), RuntimeError> {
        for ended in join_all(nodes.iter().map(|node| self.end_one(*node))).await {
            ended?;
        }
        Ok(())
    }

    async fn end_one(&self, node: NodeId) -> Result<(), ClusterError> {
        match self.state(node).await? {
            NodeState::Stopped { .. } => return Ok(()),
            // A paused broker would not handle the signal.
            NodeState::Paused if self.platform.driver.has(ProcessCommand::Resume) => {
                self.resume(node).await?
            }
            NodeState::Paused | NodeState::Running => {}
        }
        if !self.platform.driver.has(ProcessCommand::Stop) {
            return self.kill(node).await;
        }
        self.act(node, ProcessCommand::Stop).await?;
        let gone = |state| matches!(state, NodeState::Stopped { .. });
        match self.until(node, ProcessCommand::Stop, gone).await {
            Err(_) if self.platform.driver.has(ProcessCommand::Kill) => {
                let (id, limit) = (node.0, self.layout.limits.stop());
                warning!(
                    Occurrence,
                    "broker {id} did not shut down within {limit}; killing it"
                );
                self.kill(node).await
            }
            stopped => stopped,
        }
    }

    /// Lets request faults act on the proxies that the clients go through.
    pub fn use_proxies(&self, proxies: Arc<Addresses>) {
        if let ClientProxies::External { addresses, .. } = &self.kafka_proxies {
            addresses.get_or_init(|| proxies);
        }
    }

    /// Undoes the driver's set-up, and leaves the brokers running.
    pub async fn tear_down(&self) -> Result<(), RuntimeError> {
        tear_down(self.platform.driver.as_ref()).await
    }

    /// Whether a fault found that its broker had already exited.
    pub fn found_down(&self) -> bool {
        self.platform.found_down.load(Ordering::Relaxed)
    }

    /// See [`Driver::notes`].
    pub fn notes(&self) -> Vec<String> {
        self.platform.driver.notes()
    }

    /// The state of a node whose response has been awaited for some time already.
    async fn state_after(&self, node: NodeId, waited: Duration) -> Result<NodeState, ClusterError> {
        if self.is_service(node) {
            let state = self.platform.driver.service_state(node).await;
            return state.map_err(|why| refused("reading the process state", node, why));
        }
        let broker = self.broker(node)?;
        let limit = patience::lengthened(&self.layout.limits, RESPONSE_TIMEOUT, waited);
        let probe = self.health(broker, limit).await?;
        Ok(self.state_by(broker, &probe).await)
    }

    /// The state that a probe implies, corrected by the driver.
    async fn state_by(&self, broker: &Broker, probe: &ProbeResult) -> NodeState {
        self.platform
            .driver
            .state(&broker.entry, state_of(probe))
            .await
    }

    /// See [`Driver::settle`].
    pub async fn settle(&self) -> Vec<NodeEvent> {
        self.platform.driver.settle().await
    }

    /// See [`Driver::role_of`].
    pub async fn role_of(&self, role: &str, partition: Option<(&str, u32)>) -> Option<NodeId> {
        self.platform.driver.role_of(role, partition).await
    }

    /// A broker's log without secrets, if the driver can fetch it.
    async fn log(&self, broker: &Broker) -> Result<Option<Vec<u8>>, String> {
        let mut log = self.platform.driver.log(&broker.entry).await?;
        if let Some(text) = &mut log {
            secrets::hide(text);
        }
        Ok(log)
    }

    async fn note_earlier_logs(&mut self) {
        let mut logs = BTreeMap::new();
        for broker in &self.platform.brokers {
            // A broker that has never run may have no log.
            if let Ok(Some(text)) = self.log(broker).await {
                logs.insert(broker.node, text);
            }
        }
        self.platform.earlier_logs = logs;
    }

    /// By file name, the beginning of each stored log that is older than the run. A log that has
    /// been rotated meanwhile is left out.
    pub fn earlier_logs(&self) -> impl Iterator<Item = (OsString, &[u8])> {
        self.platform
            .earlier_logs
            .iter()
            .filter_map(|(node, earlier)| {
                let path = data::log_file(&self.layout.spec.dir, *node);
                let name = path.file_name()?.to_owned();
                let stored = std::fs::read(&path).ok()?;
                stored
                    .starts_with(earlier)
                    .then_some((name, earlier.as_slice()))
            })
    }

    /// Stores the brokers' logs in the run's folder, and returns a message for each failure.
    pub async fn gather_logs(&self) -> Vec<String> {
        let mut failures = Vec::new();
        for broker in &self.platform.brokers {
            let path = data::log_file(&self.layout.spec.dir, broker.node);
            let stored = match self.log(broker).await {
                Ok(None) => Ok(()),
                Ok(Some(text)) => std::fs::write(path, text).map_err(|error| error.to_string()),
                Err(why) => Err(why),
            };
            if let Err(why) = stored {
                failures.push(format!("cannot fetch the log of {}: {why}", broker.node));
            }
        }
        failures
    }
}

/// Resolves a broker's IPv4 address.
async fn resolve(entry: NodeEntry) -> Result<Broker, RuntimeError> {
    let at = network::ipv4(&entry.address).await;
    let at = at.map_err(RuntimeError::at(format!("broker {}", entry.id)))?;
    let node = NodeId(entry.id);
    Ok(Broker {
        node,
        resolved: Mutex::new(at),
        entry,
    })
}

fn listed(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(|node| node.0.to_string()).collect();
    names.join(", ")
}

fn command_failed(action: ProcessCommand, node: NodeId, why: String) -> ClusterError {
    refused(format!("`{}`", action.name()), node, why)
}

/// The process state that an ApiVersions probe implies.
fn state_of(probe: &ProbeResult) -> NodeState {
    if probe.answer_us.is_some() {
        NodeState::Running
    } else if probe.connect_us.is_some() && probe.is_too_late() {
        NodeState::Paused
    } else {
        // Includes a proxy that accepts and then closes, because its broker is down.
        NodeState::Stopped { code: None }
    }
}
