//! The test fixture: enters namespaces if needed, and starts a cluster.

use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use harness_base::limits::Limits;
use harness_cluster::artifacts::{self, Artifacts, Executable, Role, Wanted};
use harness_cluster::runtime::{self, ClusterSpec, Program, Runtime, RuntimeKind, namespaces};
use harness_kafka::kafka::{Brokers, CreateTopic};
use nemesis_core::journal::Owner;
use nemesis_core::{
    Action, ClientControl, Impairment, Journal, Leadership, Listener, NodeId, NodeState,
    ReplicaSet, Roles, Shape, Skew, Target,
};
use tokio::time::Instant;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Where {
    Docker,
    /// Clients use published ports, as when containers are not directly reachable.
    DockerPublished,
    Namespaces,
    NamespacesAsNobody,
    Local,
}

impl Where {
    fn kind(self) -> RuntimeKind {
        match self {
            Self::Docker | Self::DockerPublished => RuntimeKind::Docker,
            Self::Namespaces | Self::NamespacesAsNobody => RuntimeKind::Namespaces,
            Self::Local => RuntimeKind::Local,
        }
    }
}

/// For a cluster to come up on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Asks the runtime for published ports.
const PUBLISH: &str = "HARNESS_DOCKER_PUBLISH";

/// The user without any privilege, on any Linux.
const NOBODY: u32 = 65_534;

/// Runs a test in its runtime.
pub fn on<T: Future<Output = ()>>(place: Where, body: impl FnOnce(RuntimeKind) -> T, test: &str) {
    let kind = place.kind();
    if kind == RuntimeKind::Namespaces && !namespaces::inside() {
        return again_inside(place, test);
    }
    if place == Where::DockerPublished && std::env::var_os(PUBLISH).is_none() {
        let status = rerun(test).env(PUBLISH, "1").status();
        let status = status.expect("the test runs itself");
        assert!(status.success(), "{test} failed with {PUBLISH}=1");
        return;
    }
    block_on(body(kind));
}

/// A command that runs one test of this program in a process of its own.
pub fn rerun(test: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("a test knows its file"));
    command.args(only(test));
    command
}

/// The arguments that run one test of this program.
pub fn only(test: &str) -> [&str; 4] {
    ["--exact", test, "--include-ignored", "--nocapture"]
}

pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build();
    runtime.expect("tokio starts").block_on(future)
}

/// The faults with these names, or all of them with `ALL_FAULTS=1`, as in the nightly job.
pub fn sample(mut all: Vec<(&'static str, Action)>, names: &[&str]) -> Vec<(&'static str, Action)> {
    let known = [every_action(RuntimeKind::Docker), every_disk_action()].concat();
    let is_known = |name: &&str| known.iter().any(|it| it.0 == *name);
    assert!(names.iter().all(is_known));
    let all_faults = std::env::var("ALL_FAULTS").is_ok_and(|value| value == "1");
    all.retain(|(name, _)| all_faults || names.contains(name));
    all
}

/// The harness's path, for a test that re-executes itself as a user who cannot read the original.
pub const HARNESS: &str = "TEST_HARNESS";

/// The harness, which every node runs.
pub fn harness() -> Executable {
    Executable::open(&harness_path()).expect("the harness can be read")
}

pub fn harness_path() -> PathBuf {
    let ours = || env!("CARGO_BIN_EXE_harness").into();
    std::env::var_os(HARNESS).map_or_else(ours, Into::into)
}

/// The agent, which also stands in for the broker.
pub fn agent() -> Artifacts {
    Artifacts::of_agent_alone(&harness())
}

/// Copies an executable in a separate process. If this process held the copy open for writing, a
/// child forked by another test would inherit it, and `exec` would fail with "text file busy".
pub fn copy_program(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg(from).arg(to).status();
    assert!(
        copied.expect("cp runs").success(),
        "{} is copied",
        from.display()
    );
}

/// Re-executes this test inside namespaces.
fn again_inside(place: Where, test: &str) {
    let harness = harness();
    let exe = std::env::current_exe().expect("a test knows its file");
    let arguments = only(test);
    let is_root = nix::unistd::geteuid().is_root();
    let status = if place == Where::NamespacesAsNobody && is_root {
        // Root's files may be unreadable for other users, so copy them to a shared directory.
        let shared = tempfile::tempdir().unwrap();
        let open = std::fs::Permissions::from_mode(0o777);
        std::fs::set_permissions(shared.path(), open).unwrap();
        let copy = |from: &Path, name: &str| -> PathBuf {
            let to = shared.path().join(name);
            copy_program(from, &to);
            std::fs::set_permissions(&to, std::fs::Permissions::from_mode(0o755)).unwrap();
            to
        };
        let exe = copy(&exe, "test");
        let harness = copy(harness.path(), "harness");
        let agent = Executable::open(&harness).expect("it was copied");
        let mut command = namespaces::reentry(&agent.playing(Role::Agent), &exe, arguments);
        // Setting the user as root also drops the supplementary groups.
        command.env(HARNESS, &harness).uid(NOBODY).gid(NOBODY);
        command.current_dir(&shared).env("TMPDIR", shared.path());
        command.status()
    } else {
        namespaces::reentry(&harness.playing(Role::Agent), &exe, arguments).status()
    };
    assert!(
        status.expect("the agent runs").success(),
        "{test} failed inside"
    );
}

/// A cluster with its journal and directory.
pub struct Stage {
    pub cluster: Arc<dyn Runtime>,
    pub journal: Arc<Journal>,
    pub dir: PathBuf,
    /// The targets of client faults.
    pub clients: Option<Arc<dyn ClientControl>>,
    _owned: Option<tempfile::TempDir>,
}

impl Stage {
    /// Three nodes in a folder of their own.
    pub async fn up(kind: RuntimeKind) -> Self {
        Self::up_with(kind, false).await
    }

    /// [`Stage::up`], optionally on FUSE disks.
    pub async fn up_with(kind: RuntimeKind, disks: bool) -> Self {
        let owned = tempfile::tempdir().unwrap();
        let run = format!("test-{}", uuid::Uuid::new_v4().simple());
        let mut stage = Self::up_in(kind, owned.path(), &run, disks).await;
        stage._owned = Some(owned);
        stage
    }

    /// Three reference brokers, behind Kafka proxies.
    pub async fn of_brokers(kind: RuntimeKind) -> Self {
        let found = artifacts::find(&harness(), Wanted::default()).expect("the harness is one");
        let owned = tempfile::tempdir().unwrap();
        let run = format!("test-{}", uuid::Uuid::new_v4().simple());
        let what = (Program::Broker, false, true);
        let mut stage = Self::made(kind, owned.path(), &run, what, &found).await;
        stage._owned = Some(owned);
        stage
    }

    /// Three nodes of a run of that name, in that folder.
    pub async fn up_in(kind: RuntimeKind, dir: &Path, run: &str, disks: bool) -> Self {
        let what = (Program::Echo, disks, false);
        let stage = Self::made(kind, dir, run, what, &agent()).await;
        // Until then a node neither listens nor handles SIGTERM.
        for node in stage.cluster.nodes() {
            started(stage.cluster.as_ref(), node, 1).await;
        }
        stage
    }

    /// Makes a topic, as soon as the brokers can.
    pub async fn make_topic(&self, name: &str, partitions: i32) {
        let cluster = &self.cluster;
        let address = |node| cluster.direct_address(node).unwrap().to_string();
        let nodes = cluster.nodes().into_iter();
        let brokers = Brokers::new(nodes.map(|node| (node.0 as i32, address(node))));
        let topic = CreateTopic {
            name,
            partitions,
            replication_factor: 3,
            min_insync_replicas: Some(2),
            settings: &[],
        };
        let deadline = Instant::now() + START_TIMEOUT;
        // A broker that joins later would lead no partition, and faults aimed at it hit nothing.
        let all = cluster.nodes().len();
        loop {
            let views = brokers.views(None, Duration::from_secs(2)).await;
            if views.len() == all && views.values().all(|view| view.brokers.len() == all) {
                break;
            }
            assert!(Instant::now() < deadline, "brokers are missing: {views:?}");
            tokio::time::sleep(Duration::from_millis(100)).await; // a poll's pause
        }
        while let Err(why) = brokers.create_topic(&topic, Duration::from_secs(2)).await {
            assert!(Instant::now() < deadline, "{why}");
            tokio::time::sleep(Duration::from_millis(100)).await; // a poll's pause
        }
    }

    /// `what`: the program, whether to use FUSE disks, and whether to use Kafka proxies.
    pub async fn made(
        kind: RuntimeKind,
        dir: &Path,
        run: &str,
        (program, disks, wire): (Program, bool, bool),
        artifacts: &Artifacts,
    ) -> Self {
        let owner = Owner {
            run: run.to_owned(),
            runtime: kind.name().to_owned(),
            dir: dir.to_owned(),
            pid: std::process::id(),
        };
        let journal = Arc::new(Journal::open(&dir.join("journal"), &owner).unwrap());
        let spec = ClusterSpec {
            run_id: run.to_owned(),
            nodes: 3,
            dir: dir.to_owned(),
            journal: journal.path().to_owned(),
            program,
            image: None,
            disks,
            // The other programs do not load libfaketime.
            clocks: program == Program::Kafka,
            broker_args: Vec::new(),
            odd: None,
            connector: None,
            private: None,
            wire,
        };
        let cluster = runtime::up_in_run(kind, &spec, None, artifacts, &Limits::default()).await;
        Self {
            cluster: cluster.expect("the cluster comes up"),
            journal,
            dir: dir.to_owned(),
            clients: None,
            _owned: None,
        }
    }

    /// A cluster that the test has brought up itself.
    pub fn around(cluster: Arc<dyn Runtime>, journal: Journal, dir: &Path) -> Self {
        Self {
            cluster,
            journal: Arc::new(journal),
            dir: dir.to_owned(),
            clients: None,
            _owned: None,
        }
    }

    pub async fn down(self) {
        self.cluster.down().await.expect("it goes down");
        let journal = Arc::into_inner(self.journal).expect("nobody else has it");
        journal.close().expect("the journal is removed");
    }
}

/// Waits until a node's log shows `count` starts.
pub async fn started(cluster: &dyn Runtime, node: NodeId, count: usize) {
    let log = cluster.log_file(node).unwrap();
    let starts = || {
        let text = std::fs::read_to_string(&log).unwrap_or_default();
        text.matches("echo on ports").count()
    };
    let deadline = Instant::now() + START_TIMEOUT;
    while starts() < count && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(10)).await; // a poll's pause
    }
    assert_eq!(starts(), count);
}

/// Node 2 has every role, and if it does not run the next one that does.
pub struct Succession(pub Arc<dyn Runtime>);

impl Succession {
    async fn first(&self) -> Option<NodeId> {
        for node in [2, 3, 1].map(NodeId) {
            if self.0.state(node).await.ok()? == NodeState::Running {
                return Some(node);
            }
        }
        None
    }
}

#[async_trait]
impl Roles for Succession {
    fn partition_name(&self, partition: u32) -> String {
        format!("topic-{partition}")
    }

    async fn leader(&self, _partition: u32) -> Option<Leadership> {
        let node = self.first().await?;
        Some(Leadership { node, epoch: 0 })
    }

    async fn in_sync(&self, _partition: u32) -> Option<Vec<NodeId>> {
        Some([1, 2, 3].map(NodeId).to_vec())
    }

    async fn replica_sets(&self) -> Option<Vec<ReplicaSet>> {
        let (name, all) = (self.partition_name(0), self.in_sync(0).await?);
        Some(vec![ReplicaSet::new(name, all.clone(), all)])
    }

    async fn controller(&self) -> Option<NodeId> {
        self.first().await
    }
}

/// Every way in which a fault can act on a runtime.
pub fn every_action(kind: RuntimeKind) -> Vec<(&'static str, Action)> {
    let mut all = [cuts(), processes(), impairments(), delays()].concat();
    all.retain(|(_, action)| action.kind().fidelity(kind.platform()).is_some());
    all
}

/// Every way in which a disk can fail.
pub fn every_disk_action() -> Vec<(&'static str, Action)> {
    let power = |torn| Action::PowerLoss {
        target: leader(),
        torn,
    };
    let blackout = Action::Blackout {
        nodes: [1, 3].map(NodeId).to_vec(),
        torn: false,
    };
    let slow = Action::SlowDisk {
        target: leader(),
        sync_ms: 300,
    };
    vec![
        ("lose unsynced", power(false)),
        ("torn writes", power(true)),
        ("blackout", blackout),
        ("disk full", Action::DiskFull { target: leader() }),
        ("slow disk", slow),
        ("sync error", Action::SyncError { target: leader() }),
        ("read error", Action::ReadError { target: leader() }),
        ("bit flip", Action::BitFlip { target: leader() }),
        ("truncation", Action::Truncation { target: leader() }),
        ("new disk", Action::NewDisk { target: leader() }),
    ]
}

/// Every way in which a clock can be wrong.
pub fn every_clock_action() -> Vec<(&'static str, Action)> {
    let clock = |jump_ms, drift_ppm| Action::Clock {
        target: leader(),
        skew: Skew { jump_ms, drift_ppm },
    };
    vec![
        ("clock ahead", clock(3_600_000, 0)),
        ("clock behind", clock(-5_000, 0)),
        ("clock drifts", clock(0, 100_000)),
    ]
}

fn leader() -> Target {
    Target::Leader { partition: 0 }
}

fn cut(shape: Shape, spares: &[Listener], clients: bool) -> Action {
    Action::Partition {
        shape,
        spares: spares.to_vec(),
        only: Vec::new(),
        clients,
    }
}

fn cuts() -> Vec<(&'static str, Action)> {
    let order = [3, 1, 2].map(NodeId).to_vec();
    let isolate = || Shape::Isolate { target: leader() };
    let halves = Shape::Halves {
        side: vec![NodeId(1)],
    };
    let ring = Shape::Ring {
        order: order.clone(),
    };
    let one_way = Shape::OneWay {
        target: leader(),
        deaf: true,
    };
    let one_port = Action::Partition {
        shape: isolate(),
        spares: Vec::new(),
        only: vec![Listener::Replication],
        clients: false,
    };
    let clients = Shape::Clients { target: leader() };
    vec![
        ("isolate", cut(isolate(), &[], false)),
        ("isolate, clients too", cut(isolate(), &[], true)),
        (
            "isolate, controller spared",
            cut(isolate(), &[Listener::Controller], false),
        ),
        ("halves", cut(halves, &[], false)),
        ("ring", cut(ring, &[], false)),
        ("bridge", cut(Shape::Bridge { order }, &[], false)),
        ("one-way", cut(one_way, &[], false)),
        ("port partition", one_port),
        ("clients", cut(clients, &[], false)),
    ]
}

fn processes() -> Vec<(&'static str, Action)> {
    let cpu = Action::Pressure {
        target: leader(),
        threads_per_cpu: 4,
        mib: 0,
    };
    let rolling = Action::RollingRestart {
        order: [3, 1, 2].map(NodeId).to_vec(),
        down_ms: 100,
    };
    let chase = Action::Chase {
        target: leader(),
        times: 3,
    };
    vec![
        ("kill", Action::Kill { target: leader() }),
        ("pause", Action::Pause { target: leader() }),
        ("stop", Action::Stop { target: leader() }),
        ("rolling restart", rolling),
        ("chase", chase),
        ("kill followers", Action::KillFollowers { partition: 0 }),
        ("cpu", cpu),
    ]
}

fn impairments() -> Vec<(&'static str, Action)> {
    let impair = |impairment| Action::Impair {
        target: leader(),
        impairment,
    };
    let latency = Impairment::Latency {
        delay_ms: 60,
        jitter_ms: 40,
    };
    let reorder = Impairment::Reorder {
        percent: 40,
        delay_ms: 60,
    };
    let listeners = || vec![Listener::Client, Listener::Replication];
    let reset = Action::Reset {
        target: leader(),
        listeners: listeners(),
    };
    let half_open = Action::HalfOpen {
        target: leader(),
        listeners: listeners(),
    };
    vec![
        ("latency", impair(latency)),
        ("reorder", impair(reorder)),
        ("loss", impair(Impairment::Loss { percent: 20 })),
        ("bandwidth", impair(Impairment::Rate { kib_per_second: 64 })),
        ("trickle", impair(Impairment::Rate { kib_per_second: 4 })),
        ("reset", reset),
        ("half-open", half_open),
    ]
}

fn delays() -> Vec<(&'static str, Action)> {
    let delay = |inbound_ms, outbound_ms| Action::DelayWatermark {
        target: leader(),
        inbound_ms,
        outbound_ms,
    };
    vec![
        ("delay inbound", delay(100, 0)),
        ("delay outbound", delay(0, 100)),
        ("delay both", delay(300, 200)),
    ]
}
