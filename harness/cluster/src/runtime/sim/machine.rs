//! One simulated machine: its disk, and its broker if one is running.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use broker::node::{Environment, Node};
use broker_base::types::BrokerId;
use broker_base::types::Durability;
use broker_meta::handle::MetadataHandle;
use broker_rules::config::{BrokerConfig, Voter};
use broker_rules::controller::image::Endpoint;
use broker_runtime::sim::{Process, ProcessStatus, World};
use broker_runtime::storage::Storage;
use broker_runtime::storage::memory;
use broker_runtime::storage::memory::MemoryStorage;
use nemesis_core::{DiskOrder, NodeId, NodeState, Ports};
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tokio::sync::{oneshot, watch};

use super::points::{self, Points, Watch, WatchedDisk};
use super::{DATA_DIR, LOG_DIR, address_of};

/// The range of an fdatasync's duration.
const SYNC: (Duration, Duration) = (Duration::from_micros(300), Duration::from_millis(4));
/// The metadata log is compacted after this many entries, so that it happens in every run.
const SNAPSHOT_EVERY: u64 = 100;

/// How a broker is crashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// SIGKILL: the page cache survives, with every write.
    Kill,
    /// Power loss: unsynced writes are lost.
    PowerLoss,
    /// Power loss in which some unsynced blocks survive.
    TornWrites,
}

/// A broker that exited unexpectedly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ended {
    pub node: NodeId,
    /// The broker's error message.
    pub why: String,
    /// Whether an assertion failed, which is a defect regardless of the history.
    pub panicked: bool,
}

struct Running {
    process: Arc<Process>,
    stop: Option<oneshot::Sender<()>>,
    /// Set once the broker has started.
    metadata: Arc<OnceLock<MetadataHandle>>,
    /// Set once it has shut down on request.
    has_shut_down: Arc<AtomicBool>,
}

pub struct Machine {
    world: World,
    node: NodeId,
    config: BrokerConfig,
    disk: MemoryStorage,
    rng: ChaCha8Rng,
    /// The last broker that was started.
    broker: Option<Running>,
    ended: Vec<Ended>,
    /// Extra latency of each sync.
    sync_ms: Arc<AtomicU64>,
    /// A fault is expected to make the broker exit.
    may_end: Arc<AtomicBool>,
    /// Set if a fault of the run acts at the points of disks.
    points: Option<Arc<Mutex<Points>>>,
}

impl Machine {
    pub fn new(
        world: &World,
        seed: u64,
        node: NodeId,
        all: &[NodeId],
        common: &BrokerConfig,
        clock_rate: f64,
    ) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(u64::from(node.0));
        Self {
            world: world.clone(),
            node,
            config: at_rate(clock_rate, config_of(node, all, common)),
            disk: MemoryStorage::new(),
            rng,
            broker: None,
            ended: Vec::new(),
            sync_ms: Arc::default(),
            may_end: Arc::default(),
            points: None,
        }
    }

    pub fn reseed(&mut self, seed: u64) {
        self.rng = ChaCha8Rng::seed_from_u64(seed);
        self.rng.set_stream(u64::from(self.node.0));
    }

    fn address(&self) -> Ipv4Addr {
        address_of(self.node)
    }

    /// The disk, to be read by others.
    pub fn disk(&self) -> MemoryStorage {
        self.disk.remount()
    }

    /// Sets the advertised client address.
    pub fn advertise(&mut self, address: SocketAddr) {
        self.config.client_advertised = Endpoint {
            host: address.ip().to_string(),
            port: address.port(),
        };
    }

    /// Moves the replication listener, but not its advertised address.
    pub(crate) fn listen_for_followers_at(&mut self, address: SocketAddr) {
        self.config.replication_listen = address;
    }

    /// Makes the disk report its points from the broker's next start.
    pub(crate) fn watch_points(&mut self, points: Arc<Mutex<Points>>) {
        self.points = Some(points);
    }

    fn watched(&self, disk: MemoryStorage) -> Arc<dyn Storage> {
        let Some(points) = self.points.clone() else {
            return Arc::new(disk);
        };
        let watch = Watch {
            node: self.node,
            points,
            may_end: self.may_end.clone(),
        };
        Arc::new(WatchedDisk { watch, disk })
    }

    /// Starts the broker, unless it runs.
    pub fn start(&mut self) {
        if !matches!(self.state(), NodeState::Stopped { .. }) {
            return;
        }
        self.note_end();
        self.may_end.store(false, Ordering::Relaxed);
        self.world.power(self.address(), true);
        let mount = self.disk.remount();
        let config = BrokerConfig {
            // Each incarnation has its own random sequence.
            seed: self.rng.random(),
            ..self.config.clone()
        };
        let mut sync_rng = ChaCha8Rng::seed_from_u64(self.rng.random());
        let storage = self.watched(mount.clone());
        let sync_ms = self.sync_ms.clone();
        let points = self.points.clone();
        let node = self.node;
        let ground = Environment {
            storage,
            incarnation: uuid::Uuid::from_u128(self.rng.random()),
            on_fatal: Box::new(move |why| {
                let fate = ProcessStatus::Ended(format!("the log cannot be written: {why}"));
                points::exit(points.as_deref(), node, fate);
            }),
            sync_time: Box::new(move || {
                let least = Duration::from_millis(sync_ms.load(Ordering::Relaxed));
                least + sync_rng.random_range(SYNC.0..=SYNC.1)
            }),
            snapshot_every: SNAPSHOT_EVERY,
        };
        let (stop, stopped) = oneshot::channel();
        let metadata = Arc::new(OnceLock::new());
        let has_shut_down = Arc::new(AtomicBool::new(false));
        let main = serve(
            config,
            ground,
            stopped,
            metadata.clone(),
            has_shut_down.clone(),
        );
        let process = Process::start(self.address(), move || mount.unmount(), main);
        self.broker = Some(Running {
            process,
            stop: Some(stop),
            metadata,
            has_shut_down,
        });
    }

    /// The broker's access to the cluster's metadata, while it runs.
    pub fn metadata(&self) -> Option<MetadataHandle> {
        if self.state() != NodeState::Running {
            return None;
        }
        self.broker.as_ref()?.metadata.get().cloned()
    }

    /// Crashes the broker, if it is running.
    pub fn crash(&mut self, how: Crash) {
        if how != Crash::Kill {
            self.world.power(self.address(), false);
        }
        self.note_end();
        if let Some(running) = &self.broker {
            running.process.kill();
        }
        match how {
            Crash::Kill => {}
            Crash::PowerLoss => self.disk.crash(memory::Crash::LoseUnsynced, &mut self.rng),
            Crash::TornWrites => self.disk.crash(memory::Crash::TearUnsynced, &mut self.rng),
        }
    }

    /// Makes the disk die between the next write and its fdatasync, and returns how long that may
    /// take. In fsync mode nothing else is ever unsynced, because a simulated commit is not
    /// preempted.
    pub(crate) fn interrupt_next_commit(&mut self) -> Option<Duration> {
        let is_running = matches!(self.state(), NodeState::Running);
        (is_running && self.config.durability == Durability::Fsync).then(|| {
            self.may_end.store(true, Ordering::Relaxed);
            self.world.power(self.address(), false);
            self.disk.blow_fuse_after(2);
            Duration::from_millis(self.sync_ms.load(Ordering::Relaxed)) + SYNC.1
        })
    }

    pub(crate) fn disk_order(&mut self, order: DiskOrder) {
        match order {
            DiskOrder::LosePower { torn: false } => self.crash(Crash::PowerLoss),
            DiskOrder::LosePower { torn: true } => self.crash(Crash::TornWrites),
            DiskOrder::Full(true) => {
                let used = self.disk.files().iter().map(|(_, size)| size).sum();
                self.disk.set_capacity(Some(used));
            }
            DiskOrder::Full(false) => self.disk.set_capacity(None),
            DiskOrder::FailSync(true) => {
                self.may_end.store(true, Ordering::Relaxed);
                self.disk.fail_next_datasync();
            }
            DiskOrder::FailSync(false) => {
                if self.disk.cancel_datasync_failure() {
                    self.may_end.store(false, Ordering::Relaxed);
                }
            }
            DiskOrder::FailReads(fail) => self.disk.fail_reads(fail),
            DiskOrder::FlipBit => self.corrupt_wal(|bytes, at| bytes[at] ^= 1),
            DiskOrder::CutTail => self.corrupt_wal(|bytes, at| bytes.truncate(at)),
            DiskOrder::Slow(sync) => {
                let millis = u64::try_from(sync.as_millis()).unwrap_or(u64::MAX);
                self.sync_ms.store(millis, Ordering::Relaxed);
            }
        }
    }

    /// The size of the log's files.
    pub fn log_bytes(&self) -> usize {
        let mut files = self.disk.files();
        files.retain(|(path, _)| path.starts_with(LOG_DIR));
        files.iter().map(|(_, size)| size).sum()
    }

    /// Leaves the log only `--log-min-free-bytes` of free space when it has `limit` bytes.
    pub fn limit_log(&self, limit: Option<usize>) {
        let reserve = self.config.log_min_free_bytes as usize;
        let quota = limit.map(|limit| limit + reserve);
        self.disk.set_quota(LOG_DIR.as_ref(), quota);
    }

    /// Replaces the disk by an empty one, and returns the bytes that the old one held.
    pub fn replace_disk(&mut self) -> u64 {
        let old = std::mem::replace(&mut self.disk, MemoryStorage::new());
        old.files().iter().map(|(_, size)| *size as u64).sum()
    }

    /// Corrupts a random WAL file at a random offset, without the broker's knowledge.
    fn corrupt_wal(&mut self, change: impl FnOnce(&mut Vec<u8>, usize)) {
        let mut files = self.disk.files();
        files.retain(|(path, size)| *size > 0 && path.extension().is_some_and(|e| e == "wal"));
        if let Some((path, size)) = files.choose(&mut self.rng) {
            let at = self.rng.random_range(0..*size);
            self.disk.tamper(path, |bytes| change(bytes, at));
        }
    }

    /// SIGTERM. The future completes when the broker has exited.
    pub fn stop(&mut self) -> impl Future<Output = ()> + Send + use<> {
        let ended: Option<watch::Receiver<ProcessStatus>> = self.broker.as_mut().map(|running| {
            if let Some(stop) = running.stop.take() {
                // An error means that the broker has already exited.
                let _ = stop.send(());
            }
            running.process.watch_status()
        });
        async move {
            if let Some(mut ended) = ended {
                // An error means that the process is gone.
                let _ = ended.wait_for(|fate| *fate != ProcessStatus::Lives).await;
            }
        }
    }

    /// SIGSTOP.
    pub fn pause(&mut self) {
        if let Some(running) = &self.broker {
            running.process.pause();
        }
    }

    /// SIGCONT.
    pub fn resume(&mut self) {
        if let Some(running) = &self.broker {
            running.process.resume();
        }
    }

    pub fn state(&self) -> NodeState {
        let Some(running) = &self.broker else {
            return NodeState::Stopped { code: None };
        };
        match running.process.status() {
            ProcessStatus::Lives if running.process.is_paused() => NodeState::Paused,
            ProcessStatus::Lives => NodeState::Running,
            ProcessStatus::Killed => NodeState::Stopped { code: Some(137) },
            ProcessStatus::Ended(_) if self.has_shut_down() => NodeState::Stopped { code: Some(0) },
            ProcessStatus::Ended(_) => NodeState::Stopped { code: Some(1) },
            ProcessStatus::Panicked(_) => NodeState::Stopped { code: Some(101) },
        }
    }

    fn has_shut_down(&self) -> bool {
        let running = self.broker.as_ref();
        running.is_some_and(|running| running.has_shut_down.load(Ordering::Relaxed))
    }

    fn note_end(&mut self) {
        self.ended = self.ended();
    }

    /// All unexpected exits so far.
    pub fn ended(&self) -> Vec<Ended> {
        let mut ended = self.ended.clone();
        let fate = self.broker.as_ref().map(|running| running.process.status());
        let may_end = self.may_end.load(Ordering::Relaxed);
        let (why, panicked) = match fate {
            Some(ProcessStatus::Ended(why)) if !self.has_shut_down() && !may_end => (why, false),
            Some(ProcessStatus::Panicked(why)) => (why, true),
            _ => return ended,
        };
        let new = Ended {
            node: self.node,
            why,
            panicked,
        };
        if ended.last() != Some(&new) {
            ended.push(new);
        }
        ended
    }
}

/// The broker's `main`.
async fn serve(
    config: BrokerConfig,
    ground: Environment,
    stop: oneshot::Receiver<()>,
    metadata: Arc<OnceLock<MetadataHandle>>,
    has_shut_down: Arc<AtomicBool>,
) -> String {
    let node = match Node::start_here(config, ground).await {
        Ok(node) => node,
        Err(error) => {
            // If its disk has stopped at a point, it is paused here.
            tokio::task::yield_now().await;
            return format!("it failed to start: {error}");
        }
    };
    metadata.get_or_init(|| node.metadata());
    tokio::select! {
        biased;
        Ok(()) = stop => {}
        error = node.failed() => return format!("it hit a fatal error: {error}"),
    }
    node.stop().await;
    has_shut_down.store(true, Ordering::Relaxed);
    "it was asked to shut down".to_owned()
}

fn config_of(node: NodeId, all: &[NodeId], common: &BrokerConfig) -> BrokerConfig {
    let ports = Ports::REFERENCE;
    let listen = |port| SocketAddr::from((address_of(node), port));
    let endpoint = |node, port| Endpoint {
        host: address_of(node).to_string(),
        port,
    };
    let id = |node: NodeId| BrokerId(i32::try_from(node.0).expect("few nodes"));
    let voter = |node: &NodeId| Voter {
        id: id(*node),
        controller: endpoint(*node, ports.controller),
    };
    BrokerConfig {
        id: id(node),
        voters: all.iter().map(voter).collect(),
        data_dir: PathBuf::from(DATA_DIR),
        client_listen: listen(ports.client),
        replication_listen: listen(ports.replication),
        controller_listen: listen(ports.controller),
        admin_listen: listen(ports.admin),
        client_advertised: endpoint(node, ports.client),
        replication_advertised: endpoint(node, ports.replication),
        ..common.clone()
    }
}

/// Scales the timeouts of a broker whose clock runs at `rate`: a fast clock's expire sooner. The
/// time of day is set separately, by `World::set_clock`.
fn at_rate(rate: f64, config: BrokerConfig) -> BrokerConfig {
    let scaled = |time: Duration| time.div_f64(rate);
    let (least, most) = config.raft_election_timeout;
    BrokerConfig {
        replica_lag_time_max: scaled(config.replica_lag_time_max),
        replica_fetch_wait_max: scaled(config.replica_fetch_wait_max),
        broker_session_timeout: scaled(config.broker_session_timeout),
        broker_heartbeat_interval: scaled(config.broker_heartbeat_interval),
        // Rounded down: the broker refuses an election timeout below two heartbeats.
        raft_heartbeat_interval: scaled(config.raft_heartbeat_interval).min(scaled(least) / 2),
        raft_election_timeout: (scaled(least), scaled(most)),
        ..config
    }
}
