//! Watches the brokers' processes, and tells of each exit that no command of the harness has
//! caused. A broker whose exit its target file expects is started again at once.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use nemesis_core::{Cluster, NodeId, NodeState};
use tokio::sync::{self, broadcast, watch};
use tokio::time::{Instant, sleep, timeout};

use super::{Runtime, data, lock};
use crate::target_file::{ExpectedExit, TargetFile};

/// A process that ends sooner than this after its start is not started again before this time.
const SHORTEST_RUN: Duration = Duration::from_secs(1);
/// The end of a process that is seen to be gone has been examined within this time.
const EXAMINED_WITHIN: Duration = Duration::from_secs(5);
const UNREAD_EXITS_MAX: usize = 256;

/// The end of a broker's process, which the harness had not asked for.
#[derive(Clone, Copy, Debug)]
pub struct Exit {
    /// Tells the exits of one cluster apart.
    pub number: u64,
    pub node: NodeId,
    /// When the process was started.
    pub started: Instant,
    pub code: Option<i32>,
    /// The target file declares it.
    pub is_expected: bool,
}

/// One process of a broker.
struct Incarnation {
    /// False once it is to be ended, or has been replaced.
    is_wanted: watch::Sender<bool>,
    exit: watch::Sender<Option<Exit>>,
}

impl Incarnation {
    async fn until_unwanted(&self) {
        // This holds the sender, so waiting cannot fail.
        let _ = self.is_wanted.subscribe().wait_for(|it| !it).await;
    }
}

/// Where the output of one process begins.
pub(super) struct LogStart {
    file: PathBuf,
    position: u64,
}

impl LogStart {
    /// Call it before the process starts.
    pub fn of(file: PathBuf) -> Self {
        let position = std::fs::metadata(&file).map_or(0, |it| it.len());
        Self { file, position }
    }
}

/// The exits of one cluster's brokers.
pub struct Exits {
    expected: Vec<ExpectedExit>,
    restart_delay: Duration,
    /// Held while a broker is started, so that a kill ends the new process and not the old one.
    starts: BTreeMap<NodeId, sync::Mutex<()>>,
    current: Mutex<BTreeMap<NodeId, Arc<Incarnation>>>,
    count: AtomicU64,
    sender: broadcast::Sender<Exit>,
    cluster: OnceLock<Weak<dyn Runtime>>,
}

impl Exits {
    pub(super) fn new(brokers: impl Iterator<Item = NodeId>, file: Option<&TargetFile>) -> Self {
        Self {
            expected: file.map(|it| it.expected_exits.clone()).unwrap_or_default(),
            restart_delay: file.map(|it| it.restart_delay).unwrap_or_default(),
            starts: brokers.map(|node| (node, sync::Mutex::new(()))).collect(),
            current: Mutex::default(),
            count: AtomicU64::new(0),
            sender: broadcast::Sender::new(UNREAD_EXITS_MAX),
            cluster: OnceLock::new(),
        }
    }

    /// From now on, an expected exit leads to a restart.
    pub(super) fn restart_in(&self, cluster: &Arc<dyn Runtime>) {
        self.cluster.get_or_init(|| Arc::downgrade(cluster));
    }

    /// Receives each later exit.
    pub fn subscribe(&self) -> broadcast::Receiver<Exit> {
        self.sender.subscribe()
    }

    /// How a broker that was found down has ended, unless a command has ended it.
    pub async fn last(&self, node: NodeId) -> Option<Exit> {
        let incarnation = lock(&self.current).get(&node).cloned()?;
        let mut exit = incarnation.exit.subscribe();
        let examined = async {
            tokio::select! {
                biased;
                _ = exit.wait_for(Option::is_some) => {}
                () = incarnation.until_unwanted() => {}
            }
        };
        let _ = timeout(EXAMINED_WITHIN, examined).await;
        *incarnation.exit.borrow()
    }

    /// See [`Cluster::is_being_restarted`].
    pub(super) async fn is_being_restarted(&self, cluster: &dyn Cluster, node: NodeId) -> bool {
        if self.expected.is_empty() {
            return false;
        }
        match self.last(node).await {
            Some(exit) => exit.is_expected,
            // Its next process may have been started meanwhile.
            None => matches!(cluster.state(node).await, Ok(NodeState::Running)),
        }
    }

    /// Hold the result for the whole start of a node.
    pub(super) async fn begin_start(&self, node: NodeId) -> Option<sync::MutexGuard<'_, ()>> {
        Some(self.starts.get(&node)?.lock().await)
    }

    /// Call it before a node is killed, stopped or removed.
    pub(super) async fn expect_end(&self, node: NodeId) {
        let _start = self.begin_start(node).await;
        if let Some(incarnation) = lock(&self.current).get(&node) {
            incarnation.is_wanted.send_replace(false);
        }
    }

    /// Watches a new process. `end` returns its exit code, once all its output is in the log.
    pub(super) fn watch(
        self: &Arc<Self>,
        node: NodeId,
        log: LogStart,
        end: impl Future<Output = Option<i32>> + Send + 'static,
    ) {
        if !self.starts.contains_key(&node) {
            return;
        }
        let incarnation = Arc::new(Incarnation {
            is_wanted: watch::Sender::new(true),
            exit: watch::Sender::new(None),
        });
        if let Some(previous) = lock(&self.current).insert(node, incarnation.clone()) {
            previous.is_wanted.send_replace(false);
        }
        let exits = self.clone();
        let started = Instant::now();
        tokio::spawn(async move {
            let follow = async {
                let exit = exits.examine(node, started, end.await, &log);
                incarnation.exit.send_replace(Some(exit));
                // Between two runs of a hunt, nobody listens.
                let _ = exits.sender.send(exit);
                if exit.is_expected {
                    exits.restart(node, started).await;
                }
            };
            tokio::select! {
                biased;
                () = incarnation.until_unwanted() => {}
                () = follow => {}
            }
        });
    }

    fn examine(&self, node: NodeId, started: Instant, code: Option<i32>, log: &LogStart) -> Exit {
        let output = data::end_of_log(&log.file, log.position);
        Exit {
            number: self.count.fetch_add(1, Ordering::Relaxed),
            node,
            started,
            code,
            is_expected: self.expected.iter().any(|it| it.covers(code, &output)),
        }
    }

    async fn restart(&self, node: NodeId, last_start: Instant) {
        let rest = SHORTEST_RUN.saturating_sub(last_start.elapsed());
        sleep(rest.max(self.restart_delay)).await;
        if let Some(cluster) = self.cluster.get().and_then(Weak::upgrade)
            && let Err(error) = cluster.start(node).await
        {
            note!(
                FailureDetail,
                "{node:#} cannot be started again after its expected exit: {error}"
            );
        }
    }
}
