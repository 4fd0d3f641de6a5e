//! Tests the executor against a fake cluster. Its probes reflect its rules, processes and delays,
//! and it can be configured to misbehave.

#[path = "executor/interrupt_test.rs"]
mod interrupt;
#[path = "executor/missed_test.rs"]
mod missed;
#[path = "executor/reassign_test.rs"]
mod reassign;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Mutex;

use async_trait::async_trait;

use super::*;
use crate::agent::counters::ProcessCounters;
use crate::agent::disk::{DiskUsage, UsageRequest};
use crate::agent::{AgentCommand, AgentReply, ProbeResult, RuleStatus};
use crate::clock::{ClockReading, Skew};
use crate::cluster::{DiskOrder, DiskReport, NodeState};
use crate::fault::{Action, Shape, Target};
use crate::journal::{self, Owner};
use crate::node::{Listener, Ports};
use crate::roles::Leadership;
use crate::schedule::ScheduleSpec;

/// A way in which the fake cluster misbehaves.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Defect {
    #[default]
    None,
    /// Rules are installed and drop nothing.
    RulesWithoutEffect,
    /// Healing reports success and removes nothing.
    HealsNothing,
    /// A killed process keeps running.
    SurvivesKill,
    /// The process that ends has only launched the server, which keeps its ports.
    LeavesServer,
    /// A killed process does not come up again.
    StaysDown,
    /// A process that is started while its node is cut off exits again.
    ExitsWhenCutOff,
    /// The broker never calls the fsync that would fail.
    SyncsNothing,
    /// The broker's files are empty, its process is hidden, and its release cannot be read.
    ShowsNothing,
}

#[derive(Default)]
struct Node {
    stopped: bool,
    paused: bool,
    /// (tag, sender, spared ports, packets dropped)
    cuts: Vec<(String, Ipv4Addr, Vec<u16>, u64)>,
    /// (tag, ports, both delays together)
    delays: Vec<(String, Vec<u16>, u64)>,
}

struct Fake {
    defect: Defect,
    nodes: Mutex<BTreeMap<NodeId, Node>>,
    leader: Option<NodeId>,
    sync_will_fail: Mutex<bool>,
}

fn ip(node: NodeId) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, node.0 as u8)
}

impl Fake {
    fn new(defect: Defect, leader: Option<u32>) -> Arc<Self> {
        let nodes = (1..=3).map(|id| (NodeId(id), Node::default())).collect();
        Arc::new(Self {
            defect,
            nodes: Mutex::new(nodes),
            leader: leader.map(NodeId),
            sync_will_fail: Mutex::default(),
        })
    }

    fn change(&self, node: NodeId, change: impl FnOnce(&mut Node)) {
        change(self.nodes.lock().unwrap().get_mut(&node).unwrap());
    }

    fn drops(&self, at: &mut Node, from: Ipv4Addr, port: u16) -> bool {
        let mut dropped = false;
        for (_, sender, spare, packets) in &mut at.cuts {
            if *sender == from
                && !spare.contains(&port)
                && self.defect != Defect::RulesWithoutEffect
            {
                *packets += 1;
                dropped = true;
            }
        }
        dropped
    }

    fn probe(&self, from: NodeId, to: std::net::SocketAddrV4, say: bool) -> ProbeResult {
        let mut nodes = self.nodes.lock().unwrap();
        let target = NodeId(to.ip().octets()[3].into());
        let there = self.drops(nodes.get_mut(&target).unwrap(), ip(from), to.port());
        let back = self.drops(nodes.get_mut(&from).unwrap(), ip(target), to.port());
        let node = &nodes[&target];
        let late = node
            .delays
            .iter()
            .filter(|d| d.1.contains(&to.port()) && from != target);
        let connect_us = 200 + late.map(|delay| delay.2 * 1_000).sum::<u64>();
        let is_closed = node.stopped && self.defect != Defect::LeavesServer;
        let refused = is_closed.then(|| "refused".to_owned());
        let error = if there || back {
            Some("timeout".to_owned())
        } else {
            refused
        };
        let silent = node.paused.then(|| "timeout".to_owned());
        ProbeResult {
            to,
            connect_us: error.is_none().then_some(connect_us),
            answer_us: (say && error.is_none() && silent.is_none()).then_some(90),
            error: error.or(silent.filter(|_| say)),
        }
    }

    fn status(&self, node: NodeId) -> AgentReply {
        let nodes = self.nodes.lock().unwrap();
        let rule = |tag: &String, packets| RuleStatus {
            tag: tag.clone(),
            what: "a rule".to_owned(),
            packets,
            bytes: 0,
        };
        let cuts = nodes[&node].cuts.iter().map(|cut| rule(&cut.0, cut.3));
        let delays = nodes[&node].delays.iter().map(|delay| rule(&delay.0, 1));
        AgentReply {
            ok: true,
            rules: cuts.chain(delays).collect(),
            ..AgentReply::default()
        }
    }

    fn is_healthy(&self) -> bool {
        let nodes = self.nodes.lock().unwrap();
        let healthy =
            |n: &Node| !n.stopped && !n.paused && n.cuts.is_empty() && n.delays.is_empty();
        nodes.values().all(healthy)
    }
}

#[async_trait]
impl Cluster for Fake {
    fn nodes(&self) -> Vec<NodeId> {
        self.nodes.lock().unwrap().keys().copied().collect()
    }

    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError> {
        Ok(ip(node))
    }

    fn ports(&self) -> Ports {
        Ports::REFERENCE
    }

    fn question(&self) -> (Listener, String) {
        (Listener::Admin, "?".to_owned())
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        vec![Ipv4Addr::new(10, 0, 0, 254)]
    }

    async fn agent(
        &self,
        node: NodeId,
        command: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        match command {
            AgentCommand::Cut(cut) => self.change(node, |n| {
                let rule = |from: &Ipv4Addr| (cut.tag.clone(), *from, cut.spare.clone(), 0);
                n.cuts.extend(cut.from.iter().map(rule));
            }),
            AgentCommand::Delay(delay) => self.change(node, |n| {
                let both = u64::from(delay.inbound_ms + delay.outbound_ms);
                n.delays
                    .push((delay.tag.clone(), delay.ports.clone(), both));
            }),
            AgentCommand::Heal { tag } if self.defect != Defect::HealsNothing => {
                self.change(node, |n| {
                    let other = |it: &String| tag.as_ref().is_some_and(|tag| tag != it);
                    n.cuts.retain(|cut| other(&cut.0));
                    n.delays.retain(|delay| other(&delay.0));
                });
            }
            AgentCommand::Probe(probe) => {
                let one = |to: &_| self.probe(node, *to, probe.say.is_some());
                return Ok(AgentReply {
                    ok: true,
                    probes: probe.to.iter().map(one).collect(),
                    ..AgentReply::default()
                });
            }
            AgentCommand::Strain => {
                return Ok(AgentReply {
                    ok: true,
                    strain: Some(crate::agent::Strain::default()),
                    ..AgentReply::default()
                });
            }
            // Other commands are ignored, which the measurement detects.
            _ => {}
        }
        Ok(self.status(node))
    }

    async fn reach(
        &self,
        node: NodeId,
        _listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        let mut nodes = self.nodes.lock().unwrap();
        let client = self.client_addresses()[0];
        let cut = self.drops(nodes.get_mut(&node).unwrap(), client, 9092);
        Ok((!cut).then_some(limit / 100))
    }

    async fn kill(&self, node: NodeId) -> Result<(), ClusterError> {
        self.change(node, |n| n.stopped = self.defect != Defect::SurvivesKill);
        Ok(())
    }

    async fn stop(&self, node: NodeId, _grace: Duration) -> Result<(), ClusterError> {
        self.kill(node).await
    }

    async fn start(&self, node: NodeId) -> Result<(), ClusterError> {
        self.change(node, |n| {
            let exits = self.defect == Defect::ExitsWhenCutOff && !n.cuts.is_empty();
            n.stopped = exits || self.defect == Defect::StaysDown;
        });
        Ok(())
    }

    async fn pause(&self, node: NodeId) -> Result<(), ClusterError> {
        self.change(node, |n| n.paused = true);
        Ok(())
    }

    async fn resume(&self, node: NodeId) -> Result<(), ClusterError> {
        self.change(node, |n| n.paused = false);
        Ok(())
    }

    async fn disk(&self, _: NodeId, order: DiskOrder) -> Result<(), ClusterError> {
        *self.sync_will_fail.lock().unwrap() = order == DiskOrder::FailSync(true);
        Ok(())
    }

    async fn disk_report(&self, _: NodeId) -> Result<Option<DiskReport>, ClusterError> {
        let waits = self.defect == Defect::SyncsNothing && *self.sync_will_fail.lock().unwrap();
        Ok(Some(DiskReport {
            sync_will_fail: waits,
            ..DiskReport::default()
        }))
    }

    async fn disk_usage(
        &self,
        _: NodeId,
        _: UsageRequest,
    ) -> Result<Option<DiskUsage>, ClusterError> {
        let mut usage = DiskUsage::default();
        usage.is_used = true;
        usage.lacks_records = true;
        Ok((self.defect == Defect::ShowsNothing).then_some(usage))
    }

    async fn process_counters(
        &self,
        _: NodeId,
        _: u16,
    ) -> Result<Option<ProcessCounters>, ClusterError> {
        Ok((self.defect == Defect::ShowsNothing).then(ProcessCounters::default))
    }

    async fn running_release(&self, node: NodeId) -> Result<Option<String>, ClusterError> {
        match self.defect {
            Defect::ShowsNothing => Err(ClusterError::Refused {
                what: "reading the release".to_owned(),
                node,
                why: "no such command".to_owned(),
            }),
            _ => Ok(None),
        }
    }

    async fn set_clock(&self, _: NodeId, _: Skew) -> Result<(), ClusterError> {
        Ok(())
    }

    /// Its brokers do not read the clock that faults set.
    async fn read_clock(&self, _: NodeId) -> Result<ClockReading, ClusterError> {
        Ok(ClockReading {
            ahead_ms: 0,
            within_ms: 0,
        })
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        let nodes = self.nodes.lock().unwrap();
        Ok(match &nodes[&node] {
            n if n.stopped => NodeState::Stopped { code: Some(134) },
            n if n.paused => NodeState::Paused,
            _ => NodeState::Running,
        })
    }
}

#[async_trait]
impl Roles for Fake {
    fn partition_name(&self, partition: u32) -> String {
        format!("topic-{partition}")
    }

    async fn leader(&self, _partition: u32) -> Option<Leadership> {
        let node = self.leader?;
        Some(Leadership { node, epoch: 4 })
    }

    async fn in_sync(&self, _partition: u32) -> Option<Vec<NodeId>> {
        Some(self.nodes())
    }

    async fn controller(&self) -> Option<NodeId> {
        self.leader
    }
}

#[derive(Default)]
struct StepLog(Mutex<Vec<(u32, StepKind, Value)>>);

impl Observer for StepLog {
    fn step(&self, step: &Step) {
        let mut steps = self.0.lock().unwrap();
        steps.push((step.fault.id, step.kind, step.value.clone()));
    }
}

struct Fixture {
    cluster: Arc<Fake>,
    observed: Arc<StepLog>,
    dir: tempfile::TempDir,
    stop: watch::Sender<bool>,
}

impl Fixture {
    fn new(defect: Defect, leader: Option<u32>) -> Self {
        Self {
            cluster: Fake::new(defect, leader),
            observed: Arc::new(StepLog::default()),
            dir: tempfile::tempdir().unwrap(),
            stop: watch::channel(false).0,
        }
    }

    /// Runs these actions, two seconds each, three seconds between.
    async fn run(&self, actions: &[Action]) -> Execution {
        self.execute(&schedule(actions)).await
    }

    fn executor(&self) -> Executor {
        let owner = Owner {
            run: "test".to_owned(),
            runtime: "fake".to_owned(),
            dir: self.dir.path().to_owned(),
            pid: 1,
        };
        Executor::new(
            self.cluster.clone(),
            self.cluster.clone(),
            self.observed.clone(),
            Arc::new(Journal::open(self.dir.path(), &owner).unwrap()),
        )
    }

    async fn execute(&self, schedule: &Schedule) -> Execution {
        self.executor()
            .run(schedule, Instant::now(), self.stop.subscribe())
            .await
    }

    fn steps(&self) -> Vec<(u32, StepKind)> {
        let steps = self.observed.0.lock().unwrap();
        steps.iter().map(|(id, kind, _)| (*id, *kind)).collect()
    }

    fn value(&self, id: u32, kind: StepKind) -> Value {
        let steps = self.observed.0.lock().unwrap();
        let found = steps.iter().find(|step| step.0 == id && step.1 == kind);
        found.expect("the step was told").2.clone()
    }

    fn open_leases(&self) -> Vec<u32> {
        let found = journal::find(self.dir.path()).unwrap();
        found[0].open.iter().map(|lease| lease.fault).collect()
    }
}

fn schedule(actions: &[Action]) -> Schedule {
    let fault = |(index, action): (usize, &Action)| Fault {
        id: index as u32 + 1,
        at_ms: 1_000 + 5_000 * index as u64,
        for_ms: 2_000,
        action: action.clone(),
        topic: None,
    };
    Schedule {
        seed: 0,
        spec: ScheduleSpec::new(Vec::new(), 3, 6, 60_000),
        faults: actions.iter().enumerate().map(fault).collect(),
    }
}

const LEADER: Target = Target::Leader { partition: 5 };

fn isolate(spares: &[Listener], clients: bool) -> Action {
    Action::Partition {
        shape: Shape::Isolate { target: LEADER },
        spares: spares.to_vec(),
        only: Vec::new(),
        clients,
    }
}

fn ring() -> Action {
    Action::Partition {
        shape: Shape::Ring {
            order: [1, 2, 3].map(NodeId).to_vec(),
        },
        spares: Vec::new(),
        only: Vec::new(),
        clients: false,
    }
}

fn delay() -> Action {
    Action::DelayWatermark {
        target: LEADER,
        inbound_ms: 50,
        outbound_ms: 20,
    }
}

const FOUR: [StepKind; 4] = [
    StepKind::Asked,
    StepKind::Effective,
    StepKind::Healed,
    StepKind::Verified,
];

#[tokio::test(start_paused = true)]
async fn every_fault_goes_through_its_four_steps_and_leaves_nothing() {
    let fixture = Fixture::new(Defect::None, Some(2));
    let actions = [
        isolate(&[], false),
        isolate(&[Listener::Controller], false),
        isolate(&[], true),
        ring(),
        Action::Kill { target: LEADER },
        Action::Pause { target: LEADER },
        delay(),
    ];
    let execution = fixture.run(&actions).await;
    assert!(execution.error.is_none(), "{:?}", execution.error);
    let ids = 1..=actions.len() as u32;
    let expected: Vec<_> = ids.flat_map(|id| FOUR.map(|kind| (id, kind))).collect();
    assert_eq!(fixture.steps(), expected);
    assert!(fixture.cluster.is_healthy());
    assert_eq!(fixture.open_leases(), Vec::<u32>::new());
    for executed in &execution.faults {
        assert_eq!(executed.asked_ms, Some(executed.fault.at_ms));
        let held = executed.healed_ms.unwrap() - executed.effective_ms.unwrap();
        assert_eq!(held, executed.fault.for_ms);
        assert!(executed.verified_ms >= executed.healed_ms);
    }
}

#[tokio::test(start_paused = true)]
async fn a_nested_fault_is_healed_before_the_outer_one() {
    let fixture = Fixture::new(Defect::None, Some(2));
    let mut schedule = schedule(&[isolate(&[], false), Action::Kill { target: LEADER }]);
    schedule.faults[0].for_ms = 4_000;
    // It starts right after the outer fault, and ends with it.
    schedule.faults[1].at_ms = schedule.faults[0].at_ms + 1;
    schedule.faults[1].for_ms = 3_999;
    let execution = fixture.execute(&schedule).await;
    assert!(execution.error.is_none(), "{:?}", execution.error);
    let expected = [
        (1, StepKind::Asked),
        (1, StepKind::Effective),
        (2, StepKind::Asked),
        (2, StepKind::Effective),
        (2, StepKind::Healed),
        (1, StepKind::Healed),
    ];
    let steps = fixture.steps();
    let (details, verified) = steps.split_at(expected.len());
    assert_eq!(details, expected);
    assert_eq!(verified.len(), 2, "{verified:?}");
    assert!(verified.iter().all(|(_, kind)| *kind == StepKind::Verified));
    for id in [1, 2] {
        let asked = fixture.value(id, StepKind::Asked);
        assert_eq!(asked["requires"], "nothing", "one hinders the other");
    }
    assert!(fixture.cluster.is_healthy());
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_followers_in_sync_is_chased_after_it_came_back() {
    let fixture = Fixture::new(Defect::None, Some(2));
    let chase = Action::Chase {
        target: LEADER,
        times: 2,
    };
    let execution = fixture.run(&[chase]).await;
    assert!(execution.error.is_none(), "{:?}", execution.error);
    let effect = fixture.value(1, StepKind::Effective);
    assert_eq!(effect["measured"]["killed"], json!([2, 2]), "{effect}");
    assert!(fixture.cluster.is_healthy());
}

#[tokio::test(start_paused = true)]
async fn a_step_records_what_the_checker_needs() {
    let fixture = Fixture::new(Defect::None, Some(2));
    fixture
        .run(&[isolate(&[], false), isolate(&[Listener::Controller], false)])
        .await;
    let value = fixture.value(1, StepKind::Effective);
    assert_eq!(value["fault"], "partition");
    assert_eq!(value["id"], 1);
    assert_eq!(value["step"], "effective");
    assert_eq!(value["targets"], json!([2]));
    assert_eq!(value["role"], "leader");
    assert_eq!(value["partition"], "topic-5");
    assert_eq!(value["epoch"], 4);
    assert_eq!(value["spares"], json!([]));
    assert_eq!(value["requires"], "leader-epoch-change");
    assert_eq!(value["links"].as_array().unwrap().len(), 4);
    assert!(value["measured"]["dropped-packets"].as_u64().unwrap() >= 4);
    let sparing = fixture.value(2, StepKind::Effective);
    assert_eq!(sparing["spares"], json!(["controller"]));
    assert_eq!(sparing["requires"], "nothing");
    assert!(!sparing["measured"]["spared"].as_array().unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_fault_without_effect_ends_the_run_as_an_error() {
    for (defect, action) in [
        (Defect::RulesWithoutEffect, isolate(&[], false)),
        (Defect::SurvivesKill, Action::Kill { target: LEADER }),
    ] {
        let fixture = Fixture::new(defect, Some(1));
        let execution = fixture.run(&[action, delay()]).await;
        assert!(matches!(
            execution.error,
            Some(NemesisError::NoEffect { id: 1, .. })
        ));
        let steps = fixture.steps();
        assert!(!steps.contains(&(1, StepKind::Effective)));
        assert!(
            steps.contains(&(1, StepKind::Verified)),
            "it is healed all the same"
        );
        assert!(
            steps.iter().all(|step| step.0 == 1),
            "no further fault begins"
        );
        assert!(fixture.cluster.is_healthy());
    }
}

#[tokio::test(start_paused = true)]
async fn a_fault_that_cannot_be_healed_is_reported_and_keeps_its_lease() {
    for (defect, action) in [
        (Defect::HealsNothing, isolate(&[], false)),
        (Defect::HealsNothing, delay()),
        (Defect::StaysDown, Action::Kill { target: LEADER }),
    ] {
        let fixture = Fixture::new(defect, Some(1));
        let execution = fixture.run(&[action]).await;
        let error = execution.error.expect("not healed");
        assert!(
            matches!(error, NemesisError::NotHealed { id: 1, .. }),
            "{error}"
        );
        if defect == Defect::StaysDown {
            assert!(error.to_string().contains("exit code 134"), "{error}");
        }
        let unavailable = (defect == Defect::StaysDown).then_some(NodeId(1));
        assert_eq!(execution.faults[0].unavailable(), unavailable);
        assert_eq!(fixture.open_leases(), vec![1]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_exits_inside_a_partition_is_started_again_after_it() {
    let fixture = Fixture::new(Defect::ExitsWhenCutOff, Some(1));
    let mut nested = schedule(&[isolate(&[], false), Action::Kill { target: LEADER }]);
    nested.faults[0].for_ms = 10_000;
    let execution = fixture.execute(&nested).await;
    assert!(execution.error.is_none(), "{:?}", execution.error);
    assert_eq!(execution.faults[1].measured["verified"]["started-again"], 1);
    assert!(fixture.cluster.is_healthy());
}

#[tokio::test(start_paused = true)]
async fn a_fault_with_a_vacant_role_is_skipped_and_the_others_run() {
    let fixture = Fixture::new(Defect::None, None);
    let execution = fixture.run(&[isolate(&[], false), ring()]).await;
    assert!(execution.error.is_none());
    assert_eq!(fixture.steps()[0], (1, StepKind::Skipped));
    let skipped = execution.faults[0].skipped.as_deref().unwrap();
    assert!(skipped.contains("leader of partition 5"), "{skipped}");
    // The second was due meanwhile, and waited.
    let second = &execution.faults[1];
    assert!(second.asked_ms.unwrap() >= 1_000 + RESOLVE_TIMEOUT.as_millis() as u64 - 200);
    assert!(second.verified_ms.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_syncs_nothing_skips_the_failed_sync_and_one_that_survives_it_is_an_error() {
    let action = Action::SyncError { target: LEADER };
    let fixture = Fixture::new(Defect::SyncsNothing, Some(3));
    let execution = fixture.run(&[action.clone(), isolate(&[], false)]).await;
    assert!(execution.error.is_none());
    let skipped = execution.faults[0].skipped.as_deref().unwrap();
    assert!(skipped.contains("broker 3 synced nothing"), "{skipped}");
    assert!(execution.faults[0].verified_ms.is_some());
    assert!(
        execution.faults[1].effective_ms.is_some(),
        "the next begins"
    );
    assert!(
        !*fixture.cluster.sync_will_fail.lock().unwrap(),
        "taken back"
    );

    let fixture = Fixture::new(Defect::None, Some(3));
    let error = fixture.run(&[action]).await.error.expect("it went on");
    assert!(matches!(error, NemesisError::NoEffect { .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn stopping_heals_at_once_and_begins_nothing_more() {
    let fixture = Fixture::new(Defect::None, Some(3));
    let begun = Instant::now();
    let (actions, stop) = ([isolate(&[], false), delay()], fixture.stop.clone());
    let (execution, ()) = tokio::join!(fixture.run(&actions), async {
        tokio::time::sleep_until(begun + Duration::from_millis(1_500)).await; // a poll's pause
        stop.send(true).unwrap();
    });
    assert!(execution.error.is_none());
    assert_eq!(fixture.steps(), FOUR.map(|kind| (1, kind)));
    assert_eq!(execution.faults[0].healed_ms, Some(1_500));
    assert!(fixture.cluster.is_healthy());
    assert_eq!(fixture.open_leases(), Vec::<u32>::new());
}
