//! The runtime of a cluster that somebody else set up: its processes are worked by commands of
//! theirs (`--driver FILE`), and what became of them is seen over Kafka's protocol alone.
//!
//! * [`file`]: `driver.toml`; [`commands`] and [`shell`]: its commands, run
//! * [`heal`]: what a killed harness left, taken back at the next start
//!
//! Nothing is believed because a command ended well: a broker is dead when nobody answers at its
//! address, paused when connections are accepted and nothing is answered, and well when
//! ApiVersions is answered. Links are the business of [`firewall`]; disks cannot be read.

mod cluster;
mod commands;
pub mod file;
mod firewall;
mod heal;
mod shell;

use std::net::{SocketAddr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::{join_all, try_join_all};
use harness_security::{Connector, secrets};
use nemesis::agent::{AgentCommand, Probe, ProbeResult, work};
use nemesis::journal::Lease;
use nemesis::{Cluster, ClusterError, FaultKind, Firewall, Journal, NodeId, NodeState, Platform};
use tokio::time::{Instant, sleep};

use self::file::{NodeEntry, Verb};
use super::plan::API_VERSIONS;
use super::{Definition, Runtime, RuntimeError, data, lock, refused};
use harness_kafka::secure::{Access, admission};

pub use commands::FileDriver;
pub use heal::heal;

/// An external cluster is named by its addresses, so it is never probed for or started.
pub(super) const RUNTIME: Definition = Definition {
    can_keep: true,
    heal: |journal, healed| Box::pin(heal::heal_run(journal, healed)),
    ..Definition::new(
        "external",
        "Somebody else's cluster, at --bootstrap (faults of clients alone), or worked by --driver \
         (of processes)",
        Platform::External,
    )
};

/// A broker that is well answers ApiVersions within this; one that does not stands still.
const ANSWER_LIMIT: Duration = Duration::from_millis(1000);
/// What a command did is seen within this, or it did not do it.
const SEEN_LIMIT: Duration = Duration::from_secs(10);
/// A broker that was started answers within this.
const UP_LIMIT: Duration = Duration::from_secs(60);
/// The graceful shutdown at the end of a run is waited for this long.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(50);
/// A broker that does not answer by then may be dead, and its log may say why.
const WARN_AFTER: Duration = Duration::from_secs(5);
/// Lines of its log that are told then.
const LAST_LINES: usize = 5;
/// Of the lease for brokers that were started for a run: no fault has this number.
const STARTED: u32 = 0;
const STARTED_KIND: &str = "started";

/// Who works the processes of a cluster, and knows its brokers.
#[async_trait]
pub trait Driver: Send + Sync {
    /// In words, for the user (`driver.toml`).
    fn name(&self) -> String;

    /// Whether there is a way to do this.
    fn has(&self, verb: Verb) -> bool;

    /// Whether a fault can be done and undone.
    fn offers(&self, kind: FaultKind) -> bool;

    /// The brokers, in the order of their ids.
    async fn nodes(&self) -> Result<Vec<NodeEntry>, String>;

    /// Does something to one of them; what is said on the way goes to a file in `dir`.
    async fn act(&self, node: &NodeEntry, verb: Verb, dir: &Path) -> Result<(), String>;

    /// Everything that one of them has logged; `None`: nobody knows.
    async fn log(&self, node: &NodeEntry) -> Result<Option<Vec<u8>>, String>;

    /// Who has a role, where somebody but the brokers knows. `None`: ask the brokers.
    async fn role_of(&self, role: &str, partition: Option<(&str, u32)>) -> Option<NodeId>;

    /// Who cuts the links between these brokers, if anybody can; `dir` as in [`Driver::act`].
    fn firewall(&self, _nodes: &[NodeEntry], _dir: &Path) -> Option<Box<dyn Firewall>> {
        None
    }

    /// Whether the driver knows that a broker's process is not running. Behind a proxy, such a
    /// broker can look as if it were paused.
    async fn is_stopped(&self, _node: &NodeEntry) -> bool {
        false
    }

    /// Whether `kill` is known to end the brokers themselves. If not, a restart proves nothing.
    fn reaches_brokers(&self) -> bool {
        true
    }

    /// What the reader of a verdict has to know about what this driver reaches.
    fn notes(&self) -> Vec<String> {
        Vec::new()
    }

    /// What [`heal`] needs to work these processes when this harness is dead.
    fn stored(&self) -> serde_json::Value;
}

/// One broker.
#[derive(Clone, Debug)]
struct Place {
    node: NodeId,
    at: SocketAddrV4,
    entry: NodeEntry,
}

/// Somebody else's cluster, whose processes can be worked.
pub struct Driven {
    run_id: String,
    dir: PathBuf,
    places: Vec<Place>,
    driver: Arc<dyn Driver>,
    firewall: Option<Box<dyn Firewall>>,
    /// The TLS that the brokers want, if any.
    tls: Option<Arc<Connector>>,
    /// Brokers that were down and have been started for this run.
    started: Mutex<Vec<NodeId>>,
    /// How long a broker may take to respond again after a fault, if not [`UP_LIMIT`].
    start_limit: OnceLock<Duration>,
    /// A broker that was to be paused had already exited.
    found_down: AtomicBool,
}

/// Takes hold of a cluster: brokers that are down are started, and the journal knows of them.
///
/// # Errors
/// Where a broker does not answer in the end; what was started is stopped again then.
pub async fn up(
    driver: Arc<dyn Driver>,
    run_id: String,
    dir: &Path,
    journal: &Journal,
) -> Result<Arc<Driven>, RuntimeError> {
    up_secured(driver, run_id, dir, journal, &Access::default()).await
}

/// The same for brokers that may speak TLS.
pub async fn up_secured(
    driver: Arc<dyn Driver>,
    run_id: String,
    dir: &Path,
    journal: &Journal,
    access: &Access,
) -> Result<Arc<Driven>, RuntimeError> {
    let cluster = Arc::new(Driven::of(driver, run_id, dir, access).await?);
    heal::store(dir, cluster.driver.as_ref(), access)?;
    if let Err(error) = cluster.begin(journal).await {
        return Err(error.after(cluster.down().await));
    }
    Ok(cluster)
}

impl Driven {
    async fn of(
        driver: Arc<dyn Driver>,
        run_id: String,
        dir: &Path,
        access: &Access,
    ) -> Result<Self, RuntimeError> {
        let asking = format!("asking {} for the brokers", driver.name());
        let entries = driver.nodes().await.map_err(RuntimeError::at(asking))?;
        let firewall = driver.firewall(&entries, &dir.join("brokers"));
        let places = try_join_all(entries.into_iter().map(place)).await?;
        Ok(Self {
            run_id,
            dir: dir.to_owned(),
            places,
            driver,
            firewall,
            tls: access.connector.clone().filter(|it| it.has_tls()),
            started: Mutex::default(),
            start_limit: OnceLock::new(),
            found_down: AtomicBool::new(false),
        })
    }

    async fn begin(&self, journal: &Journal) -> Result<(), RuntimeError> {
        let mut down = Vec::new();
        for place in &self.places {
            if matches!(self.state(place.node).await?, NodeState::Stopped { .. }) {
                down.push(place.node);
            }
        }
        if down.is_empty() {
            return Ok(());
        }
        if !self.driver.has(Verb::Start) {
            return Err(RuntimeError::failed(
                format!("brokers {}", listed(&down)),
                format!(
                    "they do not answer, and {} has no `start`",
                    self.driver.name()
                ),
            ));
        }
        notice!("brokers {} are down and are started", listed(&down));
        let lease = Lease {
            fault: STARTED,
            kind: STARTED_KIND.to_owned(),
            nodes: down.clone(),
            tag: STARTED_KIND.to_owned(),
            deadline_ms: u64::MAX,
        };
        let writing = format!("writing {}", journal.path().display());
        journal.lease(&lease).map_err(RuntimeError::at(writing))?;
        *lock(&self.started) = down.clone();
        try_join_all(down.iter().map(|node| self.start(*node))).await?;
        try_join_all(down.iter().map(|node| self.until_well(*node))).await?;
        Ok(())
    }

    fn place(&self, node: NodeId) -> Result<&Place, ClusterError> {
        let found = self.places.iter().find(|place| place.node == node);
        found.ok_or(ClusterError::NoSuchNode(node))
    }

    async fn act(&self, node: NodeId, verb: Verb) -> Result<(), ClusterError> {
        let place = self.place(node)?;
        let logs = self.dir.join("brokers");
        let done = self.driver.act(&place.entry, verb, &logs).await;
        done.map_err(|why| command_failed(verb, node, why))
    }

    /// Has a broker end, and waits until nobody answers in its place.
    async fn take_down(&self, node: NodeId, verb: Verb) -> Result<(), ClusterError> {
        let before = self.state(node).await?;
        let done = self.act(node, verb).await;
        // A command may well complain that there is nobody to be ended.
        if !matches!(before, NodeState::Stopped { .. }) {
            done?;
        }
        let gone = |state| matches!(state, NodeState::Stopped { .. });
        self.until(node, verb, SEEN_LIMIT, gone).await
    }

    /// Waits until what a command was to do is seen.
    async fn until(
        &self,
        node: NodeId,
        verb: Verb,
        limit: Duration,
        wanted: impl Fn(NodeState) -> bool,
    ) -> Result<(), ClusterError> {
        let deadline = Instant::now() + limit;
        loop {
            let state = self.state(node).await?;
            if wanted(state) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let at = self.place(node)?.at;
                let seen = match state {
                    NodeState::Running => "still answers",
                    NodeState::Paused => "still accepts connections, and answers nothing",
                    NodeState::Stopped { .. } => "does not accept connections",
                };
                let why = format!("the command ended well, but the broker at {at} {seen}");
                return Err(command_failed(verb, node, why));
            }
            sleep(POLL).await;
        }
    }

    /// Waits until a broker answers.
    async fn until_well(&self, node: NodeId) -> Result<(), ClusterError> {
        let began = Instant::now();
        let mut warned = false;
        while self.state(node).await? != NodeState::Running {
            if began.elapsed() >= UP_LIMIT {
                let seconds = UP_LIMIT.as_secs();
                let why = format!(
                    "it does not answer within {seconds} s; {}",
                    self.last_words(node).await
                );
                return Err(command_failed(Verb::Start, node, why));
            }
            // Whoever sees why it died need not wait for the end.
            if !warned && began.elapsed() >= WARN_AFTER {
                warned = true;
                notice!(
                    "broker {} does not answer yet; {}",
                    node.0,
                    self.last_words(node).await
                );
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// The end of what a broker has logged, to be told to the user.
    pub async fn last_words(&self, node: NodeId) -> String {
        let commands = self
            .dir
            .join("brokers")
            .join(format!("{}.commands.log", node.0));
        let log = match self.place(node) {
            Ok(place) => self.driver.log(&place.entry).await,
            Err(error) => Err(error.to_string()),
        };
        let log = match log {
            Ok(Some(log)) if !log.trim_ascii().is_empty() => log,
            // Then what its commands said is all that there is.
            _ => tokio::fs::read(&commands).await.unwrap_or_default(),
        };
        let text = secrets::hidden(&String::from_utf8_lossy(&log));
        let lines: Vec<&str> = text
            .lines()
            .filter(|line| !line.trim().is_empty())
            .collect();
        match &lines[lines.len().saturating_sub(LAST_LINES)..] {
            [] => "it has logged nothing".to_owned(),
            last => format!("its log ends:\n  {}", last.join("\n  ")),
        }
    }

    /// Brings a broker back to where it answers, whatever was done to it.
    async fn restore(&self, node: NodeId) -> Result<(), ClusterError> {
        match self.state(node).await? {
            NodeState::Running => return Ok(()),
            NodeState::Paused => self.resume(node).await?,
            NodeState::Stopped { .. } => self.start(node).await?,
        }
        self.until_well(node).await
    }

    /// Ends brokers that were started for a run.
    async fn end(&self, nodes: &[NodeId]) -> Result<(), RuntimeError> {
        for ended in join_all(nodes.iter().map(|node| self.end_one(*node))).await {
            ended?;
        }
        Ok(())
    }

    async fn end_one(&self, node: NodeId) -> Result<(), ClusterError> {
        match self.state(node).await? {
            NodeState::Stopped { .. } => return Ok(()),
            // One that stands still would not hear that it is to end.
            NodeState::Paused if self.driver.has(Verb::Resume) => self.resume(node).await?,
            NodeState::Paused | NodeState::Running => {}
        }
        if !self.driver.has(Verb::Stop) {
            return self.kill(node).await;
        }
        self.act(node, Verb::Stop).await?;
        let gone = |state| matches!(state, NodeState::Stopped { .. });
        match self.until(node, Verb::Stop, SHUTDOWN_LIMIT, gone).await {
            Err(_) if self.driver.has(Verb::Kill) => {
                let (id, seconds) = (node.0, SHUTDOWN_LIMIT.as_secs());
                notice!("warning: broker {id} did not shut down within {seconds} s, and is killed");
                self.kill(node).await
            }
            stopped => stopped,
        }
    }

    /// Lets a broker take so long to respond again after a fault, if that is more than usual.
    pub fn allow_for_a_start(&self, limit: Duration) {
        self.start_limit.get_or_init(|| limit.max(UP_LIMIT));
    }

    /// Whether a fault found that its broker had already exited.
    pub fn found_down(&self) -> bool {
        self.found_down.load(Ordering::Relaxed)
    }

    /// See [`Driver::notes`].
    pub fn notes(&self) -> Vec<String> {
        self.driver.notes()
    }

    /// What a probe of a broker says of its process.
    async fn state_by(&self, place: &Place, probe: &ProbeResult) -> NodeState {
        match state_of(probe) {
            NodeState::Paused if self.driver.is_stopped(&place.entry).await => {
                NodeState::Stopped { code: None }
            }
            state => state,
        }
    }

    /// Who has a role, where the driver knows better than the brokers.
    pub async fn role_of(&self, role: &str, partition: Option<(&str, u32)>) -> Option<NodeId> {
        self.driver.role_of(role, partition).await
    }

    /// Stores what the brokers logged in the run's folder; what cannot be had, in words.
    pub async fn gather_logs(&self) -> Vec<String> {
        let mut failures = Vec::new();
        for place in &self.places {
            let path = data::log_file(&self.dir, place.node);
            let stored = match self.driver.log(&place.entry).await {
                Ok(None) => Ok(()),
                Ok(Some(text)) => std::fs::write(path, text).map_err(|error| error.to_string()),
                Err(why) => Err(why),
            };
            if let Err(why) = stored {
                failures.push(format!("the log of {} cannot be had: {why}", place.node));
            }
        }
        failures
    }

    async fn probe(&self, to: Vec<SocketAddrV4>, limit: Duration) -> Vec<ProbeResult> {
        if let Some(tls) = &self.tls {
            let places = to
                .iter()
                .filter_map(|to| self.places.iter().find(|place| place.at == *to));
            return join_all(
                places.map(|place| admission::probe(place.at, &place.entry.address, tls, limit)),
            )
            .await;
        }
        let order = AgentCommand::Probe(Probe {
            to,
            timeout_ms: u32::try_from(limit.as_millis()).unwrap_or(u32::MAX),
            say: Some(API_VERSIONS.to_owned()),
        });
        let asked = tokio::task::spawn_blocking(move || work::execute(&order)).await;
        asked.expect("a probe does not panic").probes
    }
}

/// Which node that is, and where.
async fn place(entry: NodeEntry) -> Result<Place, RuntimeError> {
    let looking = format!("looking up {}", entry.address);
    let found = tokio::net::lookup_host(&entry.address)
        .await
        .map_err(RuntimeError::at(looking.clone()))?;
    let at = found.into_iter().find_map(|at| match at {
        SocketAddr::V4(at) => Some(at),
        SocketAddr::V6(_) => None,
    });
    let at = at.ok_or(RuntimeError::failed(looking, "it has no IPv4 address"))?;
    let node = NodeId(entry.id);
    Ok(Place { node, at, entry })
}

fn listed(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(|node| node.0.to_string()).collect();
    names.join(", ")
}

fn command_failed(verb: Verb, node: NodeId, why: String) -> ClusterError {
    refused(format!("`{}`", verb.name()), node, why)
}

/// What a broker's answer to ApiVersions says of its process.
fn state_of(probe: &ProbeResult) -> NodeState {
    if probe.answer_us.is_some() {
        NodeState::Running
    } else if probe.connect_us.is_some() && probe.is_too_late() {
        NodeState::Paused
    } else {
        // Also where something in front accepts for it and hangs up: nobody is behind that.
        NodeState::Stopped { code: None }
    }
}
