//! Tests faults on a fake cluster that is unlike the reference broker's: it has services, one port
//! for every listener, a different port on each node, and a disk that nothing uses.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::{Mutex, MutexGuard};

use async_trait::async_trait;

use super::*;
use crate::agent::{AgentCommand, AgentReply, ProbeResult, RuleStatus};
use crate::cluster::{DiskOrder, DiskReport, NodeState};
use crate::fault::{Action, Impairment, Shape, Target};
use crate::node::{Listener, Ports};
use crate::roles::{Leadership, ReplicaSet};
use crate::schedule::ScheduleSpec;
use crate::service::Service;
use crate::time_limits::TimeLimits;

const CLIENTS: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 254);
const LEADER: Target = Target::Leader { partition: 0 };
const ZOOKEEPER: NodeId = NodeId(9001);
/// It has neither a known port nor a disk.
const STORE: NodeId = NodeId(9002);

#[derive(Default)]
struct State {
    stopped: BTreeSet<NodeId>,
    paused: BTreeSet<NodeId>,
    rules: Vec<(NodeId, AgentCommand)>,
    /// Every rule that was ever installed.
    installed: Vec<(NodeId, AgentCommand)>,
    /// The brokers that have failed by themselves.
    exited: BTreeSet<NodeId>,
    disk: DiskReport,
    /// When each broker that lost its disk rejoins the ISR.
    in_sync_at: BTreeMap<NodeId, Instant>,
    /// When the process that was started last begins to respond.
    responds_at: Option<Instant>,
}

/// Broker 1 leads. Each broker has the one port 9090 + its id.
#[derive(Default)]
struct Fake {
    brokers: u32,
    /// The id before the first broker's.
    ids_after: u32,
    has_services: bool,
    exits_without_zookeeper: bool,
    syncs: bool,
    catch_up: Duration,
    healing_limit: Option<Duration>,
    limits: TimeLimits,
    start_time: Duration,
    response_ms: u32,
    state: Mutex<State>,
    steps: Mutex<Vec<Value>>,
}

fn ip(node: NodeId) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, (node.0 >> 8) as u8, node.0 as u8)
}

fn cluster(brokers: u32, has_services: bool) -> Fake {
    Fake {
        brokers,
        has_services,
        ..Fake::default()
    }
}

impl Fake {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Returns the time to connect in microseconds, or the error.
    fn connect(&self, from: Ipv4Addr, to: SocketAddrV4) -> Result<u64, &'static str> {
        let (state, port, mut us) = (self.lock(), to.port(), 100);
        for (at, rule) in &state.rules {
            let is_server = ip(*at) == *to.ip();
            if !is_server && ip(*at) != from {
                continue;
            }
            let peer = if is_server { from } else { *to.ip() };
            match rule {
                AgentCommand::Cut(it)
                    if it.from.contains(&peer)
                        && !it.spare.contains(&port)
                        && (it.only.is_empty() || it.only.contains(&port)) =>
                {
                    return Err("timeout");
                }
                AgentCommand::Reset(it) if it.peers.contains(&peer) && it.ports.contains(&port) => {
                    return Err("refused");
                }
                AgentCommand::Delay(it) if it.ports.contains(&port) => {
                    us += u64::from(it.inbound_ms + it.outbound_ms) * 1_000;
                }
                AgentCommand::Impair(it)
                    if it.peers.contains(&peer) && !it.spare.contains(&port) =>
                {
                    us += u64::from(it.manner.delay_ms) * 2_000;
                }
                _ => {}
            }
        }
        let listens = |node: &NodeId| {
            let own = if *node == ZOOKEEPER {
                2181
            } else {
                9090 + node.0
            };
            ip(*node) == *to.ip() && own == u32::from(port) && !state.stopped.contains(node)
        };
        let mut all = self.nodes().into_iter().chain([ZOOKEEPER]);
        all.find(listens).map(|_| us).ok_or("refused")
    }
}

#[async_trait]
impl Cluster for Fake {
    fn nodes(&self) -> Vec<NodeId> {
        (1..=self.brokers)
            .map(|it| NodeId(self.ids_after + it))
            .collect()
    }

    fn services(&self) -> Vec<Service> {
        let all = [
            Service::new("zookeeper", ZOOKEEPER, Some(2181)),
            Service::new("store", STORE, None),
        ];
        all.into_iter().filter(|_| self.has_services).collect()
    }

    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError> {
        Ok(ip(node))
    }

    fn healing_limit(&self) -> Duration {
        self.healing_limit.unwrap_or(Duration::from_secs(15))
    }

    fn time_limits(&self) -> TimeLimits {
        self.limits.clone()
    }

    fn ports(&self) -> Ports {
        Ports::REFERENCE
    }

    fn endpoint(&self, node: NodeId, _: Listener) -> Result<SocketAddrV4, ClusterError> {
        Ok(SocketAddrV4::new(ip(node), 9090 + node.0 as u16))
    }

    fn question(&self) -> (Listener, String) {
        (Listener::Client, "?".to_owned())
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        vec![CLIENTS]
    }

    async fn agent(
        &self,
        node: NodeId,
        command: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        let mut reply = AgentReply {
            ok: true,
            ..AgentReply::default()
        };
        match command {
            AgentCommand::Status => {}
            AgentCommand::Heal { .. } => self.lock().rules.retain(|(at, _)| *at != node),
            AgentCommand::Probe(probe) => {
                let is_up = self
                    .lock()
                    .responds_at
                    .is_none_or(|at| at <= Instant::now());
                let is_in_time = is_up && probe.timeout_ms >= self.response_ms;
                let responds = is_in_time && probe.say.is_some() && self.nodes().contains(&node);
                reply.probes = Vec::from_iter(probe.to.iter().map(|to| {
                    let connected = self.connect(ip(node), *to);
                    ProbeResult {
                        to: *to,
                        connect_us: connected.ok(),
                        answer_us: connected.ok().filter(|_| responds),
                        error: connected.err().map(str::to_owned),
                    }
                }));
            }
            rule => {
                let mut state = self.lock();
                state.rules.push((node, rule.clone()));
                state.installed.push((node, rule.clone()));
            }
        }
        let has_rule = self.lock().rules.iter().any(|(at, _)| *at == node);
        reply.rules.extend(has_rule.then(|| RuleStatus {
            tag: "f1".to_owned(),
            what: "a rule".to_owned(),
            packets: 1,
            bytes: 0,
        }));
        Ok(reply)
    }

    async fn reach(
        &self,
        node: NodeId,
        listener: Listener,
        _: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        let connected = self.connect(CLIENTS, self.endpoint(node, listener)?);
        Ok(connected.ok().map(Duration::from_micros))
    }

    async fn kill(&self, node: NodeId) -> Result<(), ClusterError> {
        self.lock().stopped.insert(node);
        if node == ZOOKEEPER && self.exits_without_zookeeper {
            self.lock().stopped.insert(NodeId(2));
        }
        Ok(())
    }

    async fn stop(&self, node: NodeId, _: Duration) -> Result<(), ClusterError> {
        self.kill(node).await
    }

    async fn start(&self, node: NodeId) -> Result<(), ClusterError> {
        self.lock().stopped.remove(&node);
        self.lock().responds_at = Some(Instant::now() + self.start_time);
        Ok(())
    }

    async fn pause(&self, node: NodeId) -> Result<(), ClusterError> {
        self.lock().paused.insert(node);
        Ok(())
    }

    async fn resume(&self, node: NodeId) -> Result<(), ClusterError> {
        self.lock().paused.remove(&node);
        Ok(())
    }

    async fn disk(&self, node: NodeId, command: DiskOrder) -> Result<(), ClusterError> {
        match command {
            DiskOrder::LosePower { .. } => return self.kill(node).await,
            DiskOrder::FailSync(true) if self.syncs => self.lock().disk.failed_syncs += 1,
            DiskOrder::FailSync(fail) => self.lock().disk.sync_will_fail = fail,
            DiskOrder::FlipBit | DiskOrder::CutTail => {
                let why = crate::agent::disk::NO_RECORDS.to_owned();
                let what = "damage".to_owned();
                return Err(ClusterError::Refused { what, node, why });
            }
            _ => {}
        }
        Ok(())
    }

    async fn disk_report(&self, node: NodeId) -> Result<Option<DiskReport>, ClusterError> {
        Ok((node != STORE).then(|| self.lock().disk.clone()))
    }

    async fn replace_disk(&self, node: NodeId) -> Result<u64, ClusterError> {
        let mut state = self.lock();
        assert!(state.stopped.contains(&node));
        state
            .in_sync_at
            .insert(node, Instant::now() + self.catch_up);
        Ok(4_096)
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        Ok(match self.lock() {
            state if state.exited.contains(&node) => NodeState::Stopped { code: Some(1) },
            state if state.stopped.contains(&node) => NodeState::Stopped { code: Some(137) },
            state if state.paused.contains(&node) => NodeState::Paused,
            _ => NodeState::Running,
        })
    }
}

#[async_trait]
impl Roles for Fake {
    fn partition_name(&self, partition: u32) -> String {
        format!("topic-{partition}")
    }

    async fn leader(&self, _: u32) -> Option<Leadership> {
        let node = NodeId(1);
        Some(Leadership { node, epoch: 0 })
    }

    async fn in_sync(&self, _: u32) -> Option<Vec<NodeId>> {
        let (mut nodes, state) = (self.nodes(), self.lock());
        nodes.retain(|it| (state.in_sync_at.get(it)).is_none_or(|at| *at <= Instant::now()));
        Some(nodes)
    }

    async fn replica_sets(&self) -> Option<Vec<ReplicaSet>> {
        let (name, in_sync) = (self.partition_name(0), self.in_sync(0).await?);
        Some(vec![ReplicaSet::new(name, self.nodes(), in_sync)])
    }

    async fn controller(&self) -> Option<NodeId> {
        None
    }
}

impl Observer for Fake {
    fn step(&self, step: &Step) {
        self.steps.lock().unwrap().push(step.value.clone());
    }
}

/// Runs the actions in turn.
async fn execute(fake: Fake, actions: &[Action]) -> (Arc<Fake>, Execution) {
    let fake = Arc::new(fake);
    let fault = |(id, action): (u32, &Action)| Fault {
        id,
        at_ms: 2_000 * u64::from(id),
        for_ms: 1_000,
        action: action.clone(),
        topic: None,
    };
    let spec = json!({"kinds": [], "nodes": fake.brokers, "partitions": 1, "main-ms": 60_000});
    let schedule = Schedule {
        seed: 0,
        spec: ScheduleSpec::deserialize(spec).unwrap(),
        faults: (1..).zip(actions).map(fault).collect(),
    };
    let executor = Executor::new(
        fake.clone(),
        fake.clone(),
        fake.clone(),
        Arc::new(Journal::unwritten()),
    );
    let (_stop, stopped) = watch::channel(false);
    let execution = (executor.run_foreign(&schedule, Instant::now(), stopped)).await;
    (fake, execution)
}

/// Runs the actions in turn, and asserts that none fails and nothing is left.
async fn run(fake: Fake, actions: &[Action]) -> (Arc<Fake>, Vec<ExecutedFault>) {
    let (fake, execution) = execute(fake, actions).await;
    assert!(execution.error.is_none(), "{:?}", execution.error);
    let state = fake.lock();
    assert!(state.stopped.is_empty() && state.paused.is_empty() && state.rules.is_empty());
    drop(state);
    (fake, execution.faults)
}

async fn one(fake: Fake, action: Action) -> (Arc<Fake>, ExecutedFault) {
    let (fake, mut faults) = run(fake, &[action]).await;
    (fake, faults.remove(0))
}

fn service(name: &str) -> Target {
    Target::Service {
        name: name.to_owned(),
        instance: None,
    }
}

fn isolate(target: Target, spares: &[Listener], only: &[Listener]) -> Action {
    Action::Partition {
        shape: Shape::Isolate { target },
        spares: spares.to_vec(),
        only: only.to_vec(),
        clients: false,
    }
}

fn latency(target: Target) -> Action {
    let impairment = Impairment::Latency {
        delay_ms: 50,
        jitter_ms: 0,
    };
    Action::Impair { target, impairment }
}

fn reset(target: Target, listeners: &[Listener]) -> Action {
    let listeners = listeners.to_vec();
    Action::Reset { target, listeners }
}

fn power_loss(target: Target) -> Action {
    let torn = false;
    Action::PowerLoss { target, torn }
}

/// The nodes whose packets broker 1 was made to drop.
fn cut_off_from(fault: &ExecutedFault) -> Value {
    let links = fault.measured["about"]["links"].as_array().unwrap().iter();
    let inbound = links.filter(|link| link[1] == 1);
    inbound.map(|link| link[0].clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_fault_on_a_service_names_it_and_requires_no_election() {
    for name in ["zookeeper", "store"] {
        let target = || service(name);
        let mut actions = vec![
            Action::Kill { target: target() },
            Action::Stop { target: target() },
            Action::Pause { target: target() },
            isolate(target(), &[], &[]),
            latency(target()),
        ];
        if name == "zookeeper" {
            actions.extend([reset(target(), &[]), power_loss(target())]);
        }
        for action in actions {
            let (fake, fault) = one(cluster(3, true), action).await;
            assert!(fault.effective_ms.is_some(), "{fault:?}");
            for step in fake.steps.lock().unwrap().iter() {
                assert_eq!(step["targets"], json!([name]), "{step}");
                assert_eq!(step["requires"], "nothing", "{step}");
                assert!(!step.to_string().contains("900"), "{step}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_without_a_port_or_a_disk_skips_the_faults_that_need_one() {
    let actions = [reset(service("store"), &[]), power_loss(service("store"))];
    let (_, faults) = run(cluster(3, true), &actions).await;
    let reasons = Vec::from_iter(faults.into_iter().filter_map(|fault| fault.skipped));
    let expected = ["no port of store is known", "store has no data directory"];
    assert_eq!(reasons, expected);
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_exits_without_its_service_is_started_again() {
    let mut fake = cluster(3, true);
    fake.exits_without_zookeeper = true;
    let target = service("zookeeper");
    let (_, fault) = one(fake, Action::Kill { target }).await;
    let restarted = &fault.measured["verified"]["brokers-started-again"];
    assert_eq!(*restarted, json!([2]));
}

#[tokio::test(start_paused = true)]
async fn services_are_cut_off_and_spared_with_the_controller() {
    let (controller, replication) = (&[Listener::Controller][..], &[Listener::Replication][..]);
    for (brokers, spares, only, expected) in [
        (3, &[][..], &[][..], json!([2, 3, "zookeeper", "store"])),
        (3, controller, &[], json!([2, 3])),
        (3, &[], replication, json!([2, 3])),
        (3, &[], controller, json!(["zookeeper", "store"])),
        (1, &[], &[], json!(["zookeeper", "store"])),
    ] {
        let (_, fault) = one(cluster(brokers, true), isolate(LEADER, spares, only)).await;
        assert!(fault.effective_ms.is_some(), "{fault:?}");
        assert_eq!(cut_off_from(&fault), expected, "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_port_cannot_be_spared_or_cut_for_one_listener() {
    let controller = &[Listener::Controller];
    let (_, fault) = one(cluster(3, false), isolate(LEADER, controller, &[])).await;
    assert!(fault.effective_ms.is_some());
    assert_eq!(fault.measured["about"]["spares"], json!([]));
    assert_eq!(fault.measured["about"]["not-spared"], json!(controller));
    let (_, fault) = one(cluster(3, false), isolate(LEADER, &[], controller)).await;
    assert!(fault.skipped.unwrap().contains("share one port"));
}

#[tokio::test(start_paused = true)]
async fn on_one_port_the_peer_address_selects_the_traffic() {
    let brokers = [2, 3].map(|id| ip(NodeId(id))).to_vec();
    let all = [vec![CLIENTS], brokers.clone()].concat();
    let delay = Action::DelayWatermark {
        target: LEADER,
        inbound_ms: 50,
        outbound_ms: 0,
    };
    for (action, expected) in [
        (delay, &brokers),
        (reset(LEADER, &[Listener::Replication]), &brokers),
        (reset(LEADER, &[Listener::Client]), &vec![CLIENTS]),
        (reset(LEADER, &[]), &all),
        (latency(LEADER), &all),
    ] {
        let (fake, fault) = one(cluster(3, false), action).await;
        assert!(fault.effective_ms.is_some(), "{fault:?}");
        let peers = match fake.lock().installed.remove(0).1 {
            AgentCommand::Delay(it) if it.ports == [9091] => it.peers,
            AgentCommand::Reset(it) if it.ports == [9091] => it.peers,
            AgentCommand::Impair(it) if it.spare.is_empty() => it.peers,
            other => panic!("{other:?}"),
        };
        assert_eq!(peers, *expected, "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_measures_the_link_of_a_single_broker() {
    for action in [latency(LEADER), reset(LEADER, &[])] {
        let (_, fault) = one(cluster(1, true), action).await;
        assert!(fault.effective_ms.is_some(), "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn faults_of_a_disk_that_nothing_uses_are_skipped() {
    let actions = [
        Action::DiskFull { target: LEADER },
        Action::SyncError { target: LEADER },
        Action::ReadError { target: LEADER },
        Action::BitFlip { target: LEADER },
        Action::Truncation { target: LEADER },
        Action::SlowDisk {
            target: LEADER,
            sync_ms: 100,
        },
    ];
    let (_, faults) = run(cluster(3, false), &actions).await;
    let skipped = faults.iter().filter(|fault| fault.skipped.is_some());
    assert_eq!(skipped.count(), actions.len(), "{faults:?}");
}

#[tokio::test(start_paused = true)]
async fn another_broker_may_continue_after_a_failed_sync() {
    let mut fake = cluster(3, false);
    fake.syncs = true;
    let (_, fault) = one(fake, Action::SyncError { target: LEADER }).await;
    assert_eq!(fault.measured["effective"]["failed-syncs"], 1);
    assert_eq!(fault.measured["about"]["requires"], "nothing");
}

#[tokio::test(start_paused = true)]
async fn a_blackout_counts_nodes_from_one_whatever_their_ids() {
    let fake = Fake {
        ids_after: 10,
        ..cluster(3, false)
    };
    let (nodes, torn) = (vec![NodeId(1), NodeId(3)], false);
    let (_, fault) = one(fake, Action::Blackout { nodes, torn }).await;
    assert_eq!(fault.targets, [NodeId(11), NodeId(13)]);
}

#[tokio::test(start_paused = true)]
async fn a_partition_counts_nodes_from_one_whatever_their_ids() {
    let side = vec![NodeId(3)];
    let order = || vec![NodeId(1), NodeId(2), NodeId(3)];
    for (shape, links) in [
        (
            Shape::Halves { side },
            json!([[11, 13], [12, 13], [13, 11], [13, 12]]),
        ),
        (
            Shape::Bridge { order: order() },
            json!([[11, 13], [13, 11]]),
        ),
        (
            Shape::Ring { order: order() },
            json!([[11, 12], [12, 13], [13, 11]]),
        ),
    ] {
        let fake = Fake {
            ids_after: 10,
            ..cluster(3, false)
        };
        let action = Action::Partition {
            shape,
            spares: Vec::new(),
            only: Vec::new(),
            clients: false,
        };
        let (_, fault) = one(fake, action).await;
        assert_eq!(fault.measured["about"]["links"], links);
        assert!(fault.effective_ms.is_some(), "{links}");
    }
}

fn new_disks() -> [Action; 2] {
    [1, 2].map(|id| Action::NewDisk {
        target: Target::Node { node: NodeId(id) },
    })
}

#[tokio::test(start_paused = true)]
async fn a_second_disk_is_replaced_only_after_the_first_broker_has_caught_up() {
    let mut fake = cluster(3, false);
    fake.catch_up = Duration::from_secs(10);
    let (_, faults) = run(fake, &new_disks()).await;
    assert_eq!(faults[0].measured["effective"]["destroyed-bytes"], 4_096);
    assert_eq!(faults[0].measured["verified"]["in-sync"], true);
    assert!(faults[1].asked_ms.unwrap() >= faults[0].effective_ms.unwrap() + 10_000);
    assert!(faults[1].effective_ms.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_last_copy_is_never_destroyed() {
    for (brokers, why) in [
        (2, "no in-sync replica besides broker 2"),
        (3, "broker 1 is in no ISR"),
    ] {
        let mut fake = cluster(brokers, false);
        fake.catch_up = Duration::from_secs(3_600);
        let (fake, faults) = run(fake, &new_disks()).await;
        assert_eq!(faults[0].measured["verified"]["in-sync"], false);
        let skipped = faults[1].skipped.as_deref().unwrap();
        assert!(skipped.contains(why), "{skipped}");
        assert!(!fake.lock().in_sync_at.contains_key(&NodeId(2)));
    }
}

/// The seconds for which a chain waits for broker 3, which never joins the ISR.
async fn seconds_until_a_chain_gives_up(prepare: fn(&mut State)) -> u64 {
    let fake = Arc::new(Fake {
        healing_limit: Some(Duration::from_secs(120)),
        ..cluster(3, false)
    });
    let began = Instant::now();
    let never = began + Duration::from_secs(9_000);
    fake.lock().in_sync_at.insert(NodeId(3), never);
    prepare(&mut fake.lock());

    let journal = Arc::new(Journal::unwritten());
    let executor = Executor::new(fake.clone(), fake.clone(), fake, journal);
    let (_stop, stopped) = watch::channel(false);
    let halt = Halt {
        asked: stopped.clone(),
        failed: stopped,
        is_interrupted: Arc::new(|| false),
    };
    let fault = Fault::new(1, 0, 1, Action::Kill { target: LEADER });
    let task = executor.task(&fault, (began, halt), true);
    assert!(!task.recovery.until_isrs_are_complete(&task.context).await);
    began.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn only_a_broker_that_has_exited_ends_the_wait_of_a_chain_early() {
    let exits: fn(&mut State) = |state| state.exited.extend([NodeId(3)]);
    let is_silent: fn(&mut State) = |state| state.stopped.extend([NodeId(3)]);
    let responds: fn(&mut State) = |_| {};
    assert_eq!(seconds_until_a_chain_gives_up(exits).await, 10);
    assert!(seconds_until_a_chain_gives_up(responds).await >= 119);
    assert!(seconds_until_a_chain_gives_up(is_silent).await >= 119);
}

/// The broker that is given up on after a kill, on a cluster with the usual limits of a run.
async fn unavailable_after_a_kill(start_seconds: u64, response_ms: u32) -> Option<NodeId> {
    let mut fake = cluster(3, false);
    fake.limits.start.time = Duration::from_secs(120);
    fake.limits.response = Duration::from_secs(15);
    fake.start_time = Duration::from_secs(start_seconds);
    fake.response_ms = response_ms;
    let (_, execution) = execute(fake, &[Action::Kill { target: LEADER }]).await;
    let unavailable = execution.faults[0].unavailable();
    assert_eq!(execution.error.is_some(), unavailable.is_some());
    unavailable
}

#[tokio::test(start_paused = true)]
async fn a_broker_has_the_start_limit_to_come_back() {
    assert_eq!(unavailable_after_a_kill(119, 0).await, None);
    assert_eq!(unavailable_after_a_kill(121, 0).await, Some(NodeId(1)));
}

#[tokio::test(start_paused = true)]
async fn probes_of_healing_lengthen_up_to_the_response_limit() {
    assert_eq!(unavailable_after_a_kill(0, 14_000).await, None);
    assert_eq!(unavailable_after_a_kill(0, 16_000).await, Some(NodeId(1)));
}
