//! Interrupts each fault that changes a cluster at each call that the cluster receives, and tests
//! that nothing irreversible begins afterwards.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::time::sleep;

use super::*;
use crate::{
    Admin, AdminError, ClusterChange, PartitionState, Reassignment, ReplicaSet, Timing, Trigger,
};

const FIRST_REPLICAS: [NodeId; 2] = [NodeId(1), NodeId(2)];
const ADDED: NodeId = NodeId(4);
/// Each call takes this long, so that an interrupt can arrive during it.
const CALL: Duration = Duration::from_millis(1);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Call {
    /// Changes nothing.
    Query,
    TakeDown(NodeId),
    Start(NodeId),
    FirstStartOfSecondRelease(NodeId),
    Change(ClusterChange),
    ReplaceDisk,
    Disk(DiskOrder),
    Reassign(Option<Vec<NodeId>>),
    Elect,
}

impl Call {
    /// Whether it only looks at the cluster, or takes back what a fault has done.
    fn is_allowed_after_an_interrupt(&self) -> bool {
        match self {
            Self::Query | Self::Start(_) | Self::Reassign(None) => true,
            Self::Reassign(Some(replicas)) => *replicas == FIRST_REPLICAS,
            Self::Change(change) => matches!(
                change,
                ClusterChange::Downgrade(_) | ClusterChange::DecommissionBroker
            ),
            _ => false,
        }
    }
}

/// How the executor learns of the interrupt.
#[derive(Clone, Copy, Debug)]
enum Signal {
    StopRequest,
    InterruptCheck,
}

#[derive(Default)]
struct State {
    calls: Vec<Call>,
    replicas: Vec<NodeId>,
    upgraded: BTreeSet<NodeId>,
    /// The brokers that have run the second release.
    converted: BTreeSet<NodeId>,
    has_added_broker: bool,
    /// A broker that is in no ISR, and missing from Metadata.
    absent: Option<NodeId>,
    /// How many of the next reassignments and attempts to finish fail.
    failures: u32,
}

/// A cluster that records its calls, and interrupts the run during one of them.
struct Recording {
    processes: Arc<Fake>,
    state: Mutex<State>,
    interrupt: Option<(usize, Signal)>,
    is_interrupted: AtomicBool,
    stop: watch::Sender<bool>,
}

impl Recording {
    fn new(interrupt: Option<(usize, Signal)>) -> Arc<Self> {
        let state = State {
            replicas: FIRST_REPLICAS.to_vec(),
            ..State::default()
        };
        Arc::new(Self {
            processes: Fake::new(Defect::None, None),
            state: Mutex::new(state),
            interrupt,
            is_interrupted: AtomicBool::new(false),
            stop: watch::Sender::new(false),
        })
    }

    fn recorded(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    async fn receive(&self, call: Call) {
        let index = self.recorded().calls.len();
        self.recorded().calls.push(call);
        match self.interrupt.filter(|(at, _)| *at == index) {
            Some((_, Signal::StopRequest)) => _ = self.stop.send_replace(true),
            Some((_, Signal::InterruptCheck)) => self.is_interrupted.store(true, Ordering::Relaxed),
            None => {}
        }
        sleep(CALL).await;
    }

    fn use_up_a_failure(&self) -> bool {
        let mut state = self.recorded();
        let fails = state.failures > 0;
        state.failures -= u32::from(fails);
        fails
    }

    fn running_replica(&self) -> Option<NodeId> {
        let nodes = self.processes.nodes.lock().unwrap();
        let replicas = self.recorded().replicas.clone();
        replicas.into_iter().find(|node| !nodes[node].stopped)
    }

    fn executor(self: &Arc<Self>) -> Executor {
        let steps = Arc::new(StepLog::default());
        let journal = Arc::new(Journal::unwritten());
        let cluster = self.clone();
        Executor::new(self.clone(), self.clone(), steps, journal)
            .with_interrupt_check(move || cluster.is_interrupted.load(Ordering::Relaxed))
    }

    async fn execute(self: &Arc<Self>, schedule: &Schedule, chains: &[Chain]) -> Execution {
        let stop = self.stop.subscribe();
        let executor = self.executor();
        let execution = executor.run_chains(schedule, chains, Instant::now(), stop, true);
        execution.await
    }

    fn attempts_to_finish(&self) -> usize {
        let finish = Call::Change(ClusterChange::FinishUpgrade);
        let state = self.recorded();
        state.calls.iter().filter(|call| **call == finish).count()
    }
}

#[async_trait]
impl Cluster for Recording {
    fn nodes(&self) -> Vec<NodeId> {
        self.processes.nodes()
    }

    fn address(&self, node: NodeId) -> Result<Ipv4Addr, ClusterError> {
        self.processes.address(node)
    }

    fn ports(&self) -> Ports {
        self.processes.ports()
    }

    fn question(&self) -> (Listener, String) {
        self.processes.question()
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        self.processes.client_addresses()
    }

    async fn agent(
        &self,
        node: NodeId,
        command: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        self.receive(Call::Query).await;
        self.processes.agent(node, command).await
    }

    async fn reach(
        &self,
        _: NodeId,
        _: Listener,
        _: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        self.receive(Call::Query).await;
        Ok(None)
    }

    async fn kill(&self, node: NodeId) -> Result<(), ClusterError> {
        self.receive(Call::TakeDown(node)).await;
        self.processes.kill(node).await
    }

    async fn stop(&self, node: NodeId, _: Duration) -> Result<(), ClusterError> {
        self.kill(node).await
    }

    async fn start(&self, node: NodeId) -> Result<(), ClusterError> {
        let mut call = Call::Start(node);
        if self.recorded().upgraded.contains(&node) {
            let is_first_start = self.recorded().converted.insert(node);
            if is_first_start {
                call = Call::FirstStartOfSecondRelease(node);
            }
        }
        self.receive(call).await;
        self.processes.start(node).await
    }

    async fn pause(&self, node: NodeId) -> Result<(), ClusterError> {
        Err(ClusterError::NoSuchNode(node))
    }

    async fn resume(&self, _: NodeId) -> Result<(), ClusterError> {
        sleep(Duration::from_secs(20)).await;
        Ok(())
    }

    async fn disk(&self, node: NodeId, order: DiskOrder) -> Result<(), ClusterError> {
        self.receive(Call::Disk(order)).await;
        if matches!(order, DiskOrder::LosePower { .. }) {
            self.processes.kill(node).await?;
        }
        Ok(())
    }

    async fn disk_report(&self, node: NodeId) -> Result<Option<DiskReport>, ClusterError> {
        self.receive(Call::Query).await;
        self.processes.disk_report(node).await
    }

    async fn replace_disk(&self, _: NodeId) -> Result<u64, ClusterError> {
        self.receive(Call::ReplaceDisk).await;
        Ok(1)
    }

    async fn change(&self, change: ClusterChange) -> Result<(), ClusterError> {
        self.receive(Call::Change(change)).await;
        if change == ClusterChange::FinishUpgrade && self.use_up_a_failure() {
            return Err(ClusterError::NoSuchNode(NodeId(1)));
        }
        let mut state = self.recorded();
        match change {
            ClusterChange::Upgrade(node) => _ = state.upgraded.insert(node),
            ClusterChange::Downgrade(node) => _ = state.upgraded.remove(&node),
            ClusterChange::AddBroker => state.has_added_broker = true,
            ClusterChange::DecommissionBroker => state.has_added_broker = false,
            ClusterChange::FinishUpgrade | ClusterChange::RolloutRestart => {}
        }
        Ok(())
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        self.receive(Call::Query).await;
        self.processes.state(node).await
    }
}

#[async_trait]
impl Roles for Recording {
    fn partition_name(&self, partition: u32) -> String {
        format!("topic-{partition}")
    }

    async fn leader(&self, _: u32) -> Option<Leadership> {
        self.receive(Call::Query).await;
        let node = self.running_replica()?;
        Some(Leadership { node, epoch: 0 })
    }

    async fn in_sync(&self, _: u32) -> Option<Vec<NodeId>> {
        None
    }

    async fn replica_sets(&self) -> Option<Vec<ReplicaSet>> {
        let state = Admin::state(self, 0).await?;
        let name = self.partition_name(0);
        Some(vec![ReplicaSet::new(name, state.replicas, state.isr)])
    }

    async fn controller(&self) -> Option<NodeId> {
        None
    }

    fn admin(&self) -> Option<&dyn Admin> {
        Some(self)
    }
}

#[async_trait]
impl Admin for Recording {
    fn replication_factor(&self) -> usize {
        FIRST_REPLICAS.len()
    }

    fn min_in_sync(&self) -> usize {
        1
    }

    fn recovery_limit(&self) -> Duration {
        Duration::from_secs(30)
    }

    async fn brokers(&self) -> Vec<NodeId> {
        self.receive(Call::Query).await;
        let mut brokers = self.nodes();
        let state = self.recorded();
        brokers.extend(state.has_added_broker.then_some(ADDED));
        brokers.retain(|node| state.absent != Some(*node));
        brokers
    }

    async fn state(&self, _: u32) -> Option<PartitionState> {
        self.receive(Call::Query).await;
        let state = self.recorded();
        let mut isr = state.replicas.clone();
        isr.retain(|node| state.absent != Some(*node));
        Some(PartitionState {
            // Leadership never moves, so every move asks for an election.
            leader: Some(NodeId(1)),
            replicas: state.replicas.clone(),
            isr,
            epoch: 0,
        })
    }

    async fn is_reassigning(&self, _: u32) -> Option<bool> {
        self.receive(Call::Query).await;
        Some(false)
    }

    async fn reassign(&self, _: u32, replicas: Option<&[NodeId]>) -> Result<(), AdminError> {
        self.receive(Call::Reassign(replicas.map(<[_]>::to_vec)))
            .await;
        if self.use_up_a_failure() {
            return Err(AdminError::Indeterminate("timeout".to_owned()));
        }
        self.recorded().replicas = replicas.unwrap_or(&FIRST_REPLICAS).to_vec();
        Ok(())
    }

    async fn elect_preferred(&self, _: u32) -> Result<(), AdminError> {
        self.receive(Call::Elect).await;
        Err(AdminError::Refused("not now".to_owned()))
    }

    async fn read(&self, _: u32) -> u32 {
        0
    }
}

fn node(id: u32) -> Target {
    Target::Node { node: NodeId(id) }
}

fn upgrade_step(id: u32) -> Action {
    Action::Upgrade {
        target: node(id),
        back: false,
        finish: id == 3,
    }
}

fn rolling_upgrade() -> Schedule {
    schedule(&[1, 2, 3].map(upgrade_step))
}

/// Runs `faults` once to the end, where the cluster must receive `irreversible`, and then once for
/// each call, with an interrupt during it.
async fn interrupt_at_each_call(irreversible: &Call, faults: impl AsyncFn(&Arc<Recording>)) {
    let uninterrupted = Recording::new(None);
    faults(&uninterrupted).await;
    let all_calls = uninterrupted.recorded().calls.clone();
    assert!(all_calls.contains(irreversible), "{all_calls:?}");
    for at in 0..all_calls.len() {
        for signal in [Signal::StopRequest, Signal::InterruptCheck] {
            let cluster = Recording::new(Some((at, signal)));
            faults(&cluster).await;
            assert!(cluster.processes.is_healthy(), "{signal:?} at call {at}");
            let state = cluster.recorded();
            for call in &state.calls[at + 1..] {
                let during = &state.calls[at];
                assert!(
                    call.is_allowed_after_an_interrupt(),
                    "{call:?} after {signal:?} during call {at}, {during:?}"
                );
            }
            assert!(!state.has_added_broker);
            assert_eq!(state.replicas.len(), FIRST_REPLICAS.len());
        }
    }
}

async fn interrupt_schedule(irreversible: &Call, schedule: &Schedule, failures: u32) {
    let faults = async |cluster: &Arc<Recording>| {
        cluster.recorded().failures = failures;
        let execution = cluster.execute(schedule, &[]).await;
        // Only an attempt to finish that failed and was not repeated is an error.
        let has_failed = (1..=failures as usize).contains(&cluster.attempts_to_finish());
        assert_eq!(execution.error.is_some(), has_failed, "{execution:?}");
    };
    interrupt_at_each_call(irreversible, faults).await;
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_upgrade_is_not_finished_and_starts_no_second_release() {
    let finish = Call::Change(ClusterChange::FinishUpgrade);
    for failures in [0, 1] {
        interrupt_schedule(&finish, &rolling_upgrade(), failures).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_fault_destroys_no_data_and_takes_no_further_broker_down() {
    let all = [1, 2, 3].map(NodeId).to_vec();
    let power_loss = Call::Disk(DiskOrder::LosePower { torn: false });
    let leader = || LEADER;
    let cases = [
        (Action::NewDisk { target: leader() }, Call::ReplaceDisk),
        (
            Action::Truncation { target: leader() },
            Call::Disk(DiskOrder::CutTail),
        ),
        (
            Action::BitFlip { target: leader() },
            Call::Disk(DiskOrder::FlipBit),
        ),
        (
            Action::PowerLoss {
                target: leader(),
                torn: false,
            },
            power_loss.clone(),
        ),
        (
            Action::Blackout {
                nodes: all.clone(),
                torn: false,
            },
            power_loss,
        ),
        (
            Action::RollingRestart {
                order: all,
                down_ms: 200,
            },
            Call::TakeDown(NodeId(3)),
        ),
        (
            Action::Chase {
                target: leader(),
                times: 3,
            },
            Call::TakeDown(NodeId(2)),
        ),
        (Action::AddBroker {}, Call::Change(ClusterChange::AddBroker)),
    ];
    for (action, irreversible) in cases {
        interrupt_schedule(&irreversible, &schedule(&[action.clone(), action]), 0).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_reassignment_is_only_taken_back() {
    let before = Admin::state(&*Recording::new(None), 0).await.unwrap();
    for change in Reassignment::ALL {
        let asked = change.assignments(&before, Some(NodeId(3)), 1).unwrap();
        let schedule = schedule(&[Action::Reassign {
            partition: 0,
            change,
            replicas: Vec::new(),
        }]);
        for lost_requests in [0, 2] {
            let request = Call::Reassign(Some(asked.during.clone()));
            interrupt_schedule(&request, &schedule, lost_requests).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_chain_begins_no_further_fault() {
    let power_loss = |id| Action::PowerLoss {
        target: node(id),
        torn: false,
    };
    let schedule = schedule(&[power_loss(1), power_loss(2)]);
    let timing = |fault| Timing {
        fault,
        when: Trigger::PreviousHealed,
        wait_ms: 0,
        until: None,
    };
    let mut chain = Chain::new(0, 5_000);
    chain.faults = vec![timing(1), timing(2)];
    let chains = [chain];
    let faults = async |cluster: &Arc<Recording>| {
        let execution = cluster.execute(&schedule, &chains).await;
        assert!(execution.error.is_none(), "{execution:?}");
    };
    let irreversible = Call::Disk(DiskOrder::LosePower { torn: false });
    interrupt_at_each_call(&irreversible, faults).await;
}

#[tokio::test(start_paused = true)]
async fn manual_faults_begin_nothing_irreversible_after_an_interrupt() {
    let faults = async |cluster: &Arc<Recording>| {
        // Manual faults have no stop request.
        let observed = cluster.clone();
        let executor = cluster.executor().with_interrupt_check(move || {
            observed.is_interrupted.load(Ordering::Relaxed) || *observed.stop.borrow()
        });
        let mut faults = ManualFaults::new(executor, Instant::now(), true);
        for action in [Action::NewDisk { target: LEADER }, upgrade_step(3)] {
            // An interrupted order is refused or skipped.
            let _ = faults.inject(action, None).await;
            faults.heal().await.unwrap();
        }
    };
    interrupt_at_each_call(&Call::Change(ClusterChange::FinishUpgrade), faults).await;
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_is_not_finished_until_every_broker_has_rejoined() {
    for (absent, why) in [
        (1, "broker 1 is not in the ISR of topic-0"),
        (3, "Metadata does not list broker 3"),
    ] {
        let cluster = Recording::new(None);
        cluster.recorded().absent = Some(NodeId(absent));
        let execution = cluster.execute(&rolling_upgrade(), &[]).await;
        assert_eq!(cluster.attempts_to_finish(), 0);
        assert_eq!(execution.faults[2].why_upgrade_is_unfinished(), Some(why));
    }
    let cluster = Recording::new(None);
    cluster.processes.kill(NodeId(1)).await.unwrap();
    let execution = cluster.execute(&schedule(&[upgrade_step(3)]), &[]).await;
    assert_eq!(cluster.attempts_to_finish(), 0);
    let why = execution.faults[0].why_upgrade_is_unfinished();
    assert_eq!(why, Some("broker 1 does not respond"));
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_is_not_finished_while_a_failed_fault_is_being_healed() {
    // The pause fails at once, and takes long to heal.
    let mut schedule = schedule(&[upgrade_step(3), Action::Pause { target: node(1) }]);
    schedule.faults[1].at_ms = schedule.faults[0].at_ms + 1_000;
    let cluster = Recording::new(None);
    let execution = cluster.execute(&schedule, &[]).await;
    assert!(execution.error.is_some());
    assert_eq!(cluster.attempts_to_finish(), 0);
    assert!(execution.faults[0].has_left_release_unchanged());
}
