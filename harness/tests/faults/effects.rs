//! Runs faults through the executor, checks its measurements again, and prints them as a table.

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use harness_cluster::runtime::{self, RuntimeKind};
use nemesis_core::agent::AgentCommand;
use nemesis_core::executor::ExecutedFault;
use nemesis_core::{
    Action, Execution, Executor, Fault, FaultKind, Listener, NodeId, NodeState, Observer, Schedule,
    ScheduleSpec, Step, StepKind,
};
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::stage::{Stage, Succession, every_action, every_disk_action, sample, started};

const HELD_MS: u64 = 100;
/// Longer than any test waits before it kills the process.
pub const UNTIL_KILLED_MS: u64 = 600_000;
const REACH: Duration = Duration::from_secs(10);

/// Printed when a held fault takes effect.
pub const EFFECTIVE: &str = "the fault bites";

/// Prints [`EFFECTIVE`], if the fault is held until the process is killed.
pub struct Announce {
    pub is_held: bool,
}

impl Observer for Announce {
    fn step(&self, step: &Step) {
        if self.is_held && step.kind == StepKind::Effective {
            println!("{EFFECTIVE}");
        }
    }
}

/// A schedule of one fault that starts at once.
pub fn schedule(action: &Action, for_ms: u64) -> Schedule {
    let spec = ScheduleSpec::new(vec![action.kind()], 3, 1, for_ms);
    Schedule::new(0, spec, vec![Fault::new(1, 0, for_ms, action.clone())])
}

/// Executes one fault, which lasts `for_ms`.
pub async fn execute(stage: &Stage, action: &Action, for_ms: u64) -> Execution {
    let is_held = for_ms == UNTIL_KILLED_MS;
    let mut executor = Executor::new(
        stage.cluster.clone(),
        Arc::new(Succession(stage.cluster.clone())),
        Arc::new(Announce { is_held }),
        stage.journal.clone(),
    );
    executor.clients = stage.clients.clone();
    let (_stop, stopped) = watch::channel(false);
    let schedule = schedule(action, for_ms);
    executor.run(&schedule, Instant::now(), stopped).await
}

/// [`execute`] for a fault that must neither fail nor be skipped.
pub async fn executed(stage: &Stage, name: &str, action: &Action, for_ms: u64) -> ExecutedFault {
    let mut execution = execute(stage, action, for_ms).await;
    assert!(execution.error.is_none(), "{name}: {:?}", execution.error);
    let executed = execution.faults.remove(0);
    assert!(executed.skipped.is_none(), "{name}: {executed:?}");
    executed
}

pub async fn every_fault(kind: RuntimeKind) {
    let begun = Instant::now();
    let stage = Stage::up(kind).await;
    spare_memory_is_held_and_given_back(&stage).await;
    each_in_turn(stage, begun, every_action(kind)).await;
}

/// No test may exhaust the machine's memory, so this fault misses its target.
async fn spare_memory_is_held_and_given_back(stage: &Stage) {
    let action = Action::Pressure {
        target: nemesis_core::Target::Node { node: NodeId(2) },
        threads_per_cpu: 0,
        mib: 64,
    };
    let execution = execute(stage, &action, HELD_MS).await;
    assert!(execution.error.is_none(), "{:?}", execution.error);
    let executed = &execution.faults[0];
    let why = executed.skipped.as_deref().expect("it does not count");
    assert!(why.contains("although the agent held 64 MiB"), "{why}");
    assert_eq!(measured(executed, "verified", "mib"), 0);
}

/// One fault for each kernel mechanism.
pub async fn every_mechanism(kind: RuntimeKind) {
    let names = [
        "isolate, clients too",
        "kill",
        "pause",
        "latency",
        "reset",
        "half-open",
    ];
    let begun = Instant::now();
    let stage = Stage::up(kind).await;
    if std::env::var_os("HARNESS_DOCKER_PUBLISH").is_some() && kind == RuntimeKind::Docker {
        let client = stage.cluster.client_address(NodeId(1)).unwrap();
        assert!(client.ip().is_loopback(), "{client}");
    }
    each_in_turn(stage, begun, sample(every_action(kind), &names)).await;
}

pub async fn every_disk_fault(kind: RuntimeKind) {
    let begun = Instant::now();
    let stage = Stage::up_with(kind, true).await;
    each_in_turn(stage, begun, every_disk_action()).await;
}

/// Waits until every node has written to its disk again. Every second line is left unsynced.
pub async fn something_to_lose(stage: &Stage) {
    let deadline = Instant::now() + Duration::from_secs(10);
    for node in stage.cluster.nodes() {
        let mut enough = None;
        loop {
            let report = stage.cluster.disk_report(node).await.unwrap();
            let syncs = report.map_or(0, |disk| disk.syncs);
            // The first of the two may have been in flight.
            if syncs >= *enough.get_or_insert(syncs + 2) {
                break;
            }
            assert!(Instant::now() < deadline, "{node} writes nothing");
            tokio::time::sleep(Duration::from_millis(10)).await; // a poll's pause
        }
    }
}

async fn each_in_turn(stage: Stage, begun: Instant, actions: Vec<(&'static str, Action)>) {
    let table = table_of(&stage, begun, actions).await;
    let begun = Instant::now();
    stage.down().await;
    let down = ms(begun.elapsed().as_millis() as u64);
    eprintln!("{table}{down} to go down\n");
}

/// Executes each fault, and checks and prints its measurements.
pub async fn table_of(
    stage: &Stage,
    begun: Instant,
    actions: Vec<(&'static str, Action)>,
) -> String {
    let kind = stage.cluster.kind();
    let mut table = format!(
        "\n{} ({} to come up)\n{:<28} {:>9} {:>9}  measured\n",
        kind.name(),
        ms(begun.elapsed().as_millis() as u64),
        "fault",
        "acts in",
        "heals in",
    );
    for (name, action) in actions {
        let is_of_disks = action.kind().is_of_disks() || action.kind() == FaultKind::NewDisk;
        if is_of_disks {
            something_to_lose(stage).await;
        }
        let executed = &executed(stage, name, &action, HELD_MS).await;
        check(name, executed);
        if is_of_disks {
            check_disk(stage, name, executed).await;
        }
        writeln!(table, "{}", row(name, executed)).unwrap();
        nothing_is_left(stage, name).await;
    }
    table
}

fn ms(ms: u64) -> String {
    format!("{ms} ms")
}

fn measured<'a>(executed: &'a ExecutedFault, step: &str, what: &str) -> &'a Value {
    &executed.measured[step][what]
}

fn row(name: &str, executed: &ExecutedFault) -> String {
    let took = |from: Option<u64>, to: Option<u64>| ms(to.unwrap() - from.unwrap());
    let effects = took(executed.asked_ms, executed.effective_ms);
    let held = executed.effective_ms.map(|at| at + executed.fault.for_ms);
    let heals = took(held, executed.verified_ms);
    let effect = |what| measured(executed, "effective", what);
    let gone = |what| measured(executed, "verified", what);
    let detail = match &executed.fault.action {
        Action::Partition { .. } => format!(
            "{} probes silent, {} spared connect, {} packets dropped; then {} connect, {} rules",
            effect("cut").as_array().unwrap().len(),
            effect("spared").as_array().unwrap().len(),
            effect("dropped-packets"),
            gone("open").as_array().unwrap().len(),
            gone("rules"),
        ),
        Action::DelayWatermark { .. } => format!(
            "connect {} us (added {} us); then {} us, {} rules",
            effect("connect-us"),
            effect("expected-us"),
            gone("connect-us"),
            gone("rules"),
        ),
        Action::Kill { .. } => format!(
            "port: {}; then answers in {} us",
            effect("client-port"),
            gone("answer-us")
        ),
        Action::Pause { .. } => format!(
            "accepts {}, answers {}; then answers in {} us",
            effect("accepts"),
            effect("answers"),
            gone("answer-us")
        ),
        _ => format!(
            "{}; then {}",
            executed.measured["effective"], executed.measured["verified"]
        ),
    };
    format!("{name:<28} {effects:>9} {heals:>9}  {detail}")
}

fn check(name: &str, executed: &ExecutedFault) {
    let effect = |what| measured(executed, "effective", what);
    assert!(executed.measured["effective"].is_object(), "{name}");
    match &executed.fault.action {
        Action::Partition { spares, .. } => {
            let packets = effect("dropped-packets");
            // This test sends no client traffic.
            let clients_alone = executed.fault.action.kind() == FaultKind::ClientPartition;
            assert!(clients_alone || packets.as_u64().unwrap() > 0, "{name}");
            if !executed.measured["about"]["only"].is_null() {
                return;
            }
            let spared = effect("spared").as_array().unwrap();
            assert_eq!(spared.is_empty(), spares.is_empty(), "{name}");
        }
        Action::DelayWatermark {
            inbound_ms,
            outbound_ms,
            ..
        } => {
            let added = u64::from(inbound_ms + outbound_ms) * 1_000;
            let connect_us = |step| measured(executed, step, "connect-us").as_u64().unwrap();
            let (during, after) = (connect_us("effective"), connect_us("verified"));
            assert!(during >= added, "{name}: {during} us");
            assert!(after < added / 2, "{name}: {after} us");
        }
        Action::Kill { .. } => assert_eq!(effect("client-port"), "refused"),
        Action::Pause { .. } => assert_eq!(effect("answers"), false),
        Action::Pressure { .. } => assert!(effect("broker")["waited-us"].is_u64(), "{name}"),
        // The executor fails if its measurements do not find the effect.
        _ => assert!(executed.verified_ms.is_some(), "{name}"),
    }
}

/// Checks the disk's counters, and what its writer found after restarting.
async fn check_disk(stage: &Stage, name: &str, executed: &ExecutedFault) {
    let effect = |what| measured(executed, "effective", what);
    let counted = |node: NodeId, what: &str| {
        let counts = measured(executed, "effective", &node.to_string());
        counts[what].as_u64().expect("the disk counts")
    };
    match &executed.fault.action {
        Action::PowerLoss { torn, .. } => {
            assert!(counted(NodeId(2), "lost-writes") > 0, "{name}");
            let [gone, kept] = ["lost-bytes", "kept-bytes"].map(|what| counted(NodeId(2), what));
            assert!(gone + kept > 0 && (*torn || kept == 0), "{name}");
            let wanted = |synced, loose| synced > 0 && (*torn || loose == 0);
            found(stage, NodeId(2), wanted).await;
        }
        Action::Blackout { nodes, .. } => {
            for node in nodes {
                assert!(counted(*node, "lost-bytes") > 0, "{name}");
                found(stage, *node, |synced, loose| synced > 0 && loose == 0).await;
            }
        }
        Action::SlowDisk { sync_ms, .. } => {
            assert!(
                effect("sync-us").as_u64().unwrap() >= u64::from(*sync_ms) * 1_000,
                "{name}"
            );
        }
        Action::NewDisk { .. } => {
            assert!(effect("destroyed-bytes").as_u64().unwrap() > 0);
            found(stage, NodeId(2), |synced, loose| synced + loose == 0).await;
        }
        Action::ReadError { .. } => assert!(effect("failed-reads").as_u64().unwrap() > 0),
        Action::BitFlip { .. } => assert!(effect("flipped").as_str().unwrap().contains(".log")),
        Action::Truncation { .. } => assert!(effect("cut").as_str().unwrap().contains(".log")),
        _ => assert!(executed.measured["verified"].is_object(), "{name}"),
    }
}

/// Waits until a node logs the wanted numbers of synced and unsynced lines found at its last start.
/// Container logs arrive with a delay.
async fn found(stage: &Stage, node: NodeId, wanted: impl Fn(u64, u64) -> bool) {
    let log = stage.cluster.log_file(node).unwrap();
    let deadline = Instant::now() + Duration::from_secs(10);
    loop {
        let text = std::fs::read_to_string(&log).unwrap();
        let line = text.lines().rfind(|line| line.contains("lines synced"));
        let words = line.unwrap_or_default().split(' ');
        let numbers: Vec<u64> = words.filter_map(|word| word.parse().ok()).collect();
        if numbers.len() == 2 && wanted(numbers[0], numbers[1]) {
            return;
        }
        assert!(Instant::now() < deadline, "{node} found {line:?}");
        tokio::time::sleep(Duration::from_millis(10)).await; // a poll's pause
    }
}

/// Checks every rule, process and client connection, independently of the executor.
async fn nothing_is_left(stage: &Stage, name: &str) {
    let cluster = &stage.cluster;
    for node in cluster.nodes() {
        let reply = cluster.agent(node, &AgentCommand::Status).await.unwrap();
        assert!(
            reply.rules.is_empty(),
            "{name}: {node} has {:?}",
            reply.rules
        );
        assert_eq!(reply.held, 0, "{name}: {node}");
        assert_eq!(
            cluster.state(node).await.unwrap(),
            NodeState::Running,
            "{name}"
        );
        if let Some(disk) = cluster.disk_report(node).await.unwrap() {
            assert!(
                disk.room > 1 << 20 && !disk.sync_will_fail,
                "{name}: {disk:?}"
            );
        }
        let reached = cluster.reach(node, Listener::Client, REACH).await.unwrap();
        assert!(
            reached.is_some(),
            "{name}: a client cannot connect to {node}"
        );
    }
}

pub async fn two_clusters(kind: RuntimeKind) {
    let (first, second) = tokio::join!(Stage::up(kind), Stage::up(kind));
    let ip = |stage: &Stage| stage.cluster.address(NodeId(1)).unwrap();
    assert_ne!(ip(&first), ip(&second));
    // Healing leaves both alone, because their harness is this process.
    let journals = first.dir.join("journal");
    let alive = runtime::heal(&journals, false).await.unwrap().alive;
    let is_alive = |it: &Stage| alive.iter().any(|line| line.contains(it.cluster.run_id()));
    assert!(is_alive(&first));
    // An engine also reports runs whose journals are elsewhere.
    assert!(kind != RuntimeKind::Docker || is_alive(&second));
    nothing_is_left(&first, "first").await;
    nothing_is_left(&second, "second").await;
    first.down().await;
    nothing_is_left(&second, "second, after the first went down").await;
    second.down().await;
}

pub async fn data_and_logs(kind: RuntimeKind) {
    let stage = Stage::up(kind).await;
    let (cluster, node) = (&stage.cluster, NodeId(3));
    let to = stage.dir.join("copy");
    assert!(
        cluster.copy_data(node, &to).await.is_err(),
        "its broker runs"
    );
    assert!(!to.exists());
    cluster.restart_all().await.unwrap();
    started(cluster.as_ref(), node, 2).await;
    for node in cluster.nodes() {
        assert_eq!(cluster.state(node).await.unwrap(), NodeState::Running);
    }
    let grace = Duration::from_millis(200);
    cluster.stop(node, grace).await.unwrap();
    // It is idempotent.
    cluster.stop(node, grace).await.unwrap();
    cluster.kill(node).await.unwrap();
    let state = cluster.state(node).await.unwrap();
    assert!(
        matches!(state, NodeState::Stopped { code: Some(_) }),
        "{state:?}"
    );
    cluster.copy_data(node, &to).await.unwrap();
    assert!(to.is_dir());
    cluster.start(node).await.unwrap();
    cluster.start(node).await.unwrap();
    started(stage.cluster.as_ref(), node, 3).await;
    stage.down().await;
}
