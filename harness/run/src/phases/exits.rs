//! Records a broker's exit when it happens, on the runtimes that watch their brokers. Otherwise a
//! fault that starts the broker again would hide the exit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use checker_history::observation::{BROKER_EXIT, BROKER_RETURNED, EXPECTED_EXIT, NOTE};
use harness_base::history::Recorder;
use harness_base::threads::lock;
use harness_cluster::runtime::exits::Exit;
use harness_kafka::kafka::Brokers;
use nemesis_core::{FaultEffect, NodeId, Service, Step, StepKind};
use serde_json::json;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{Run, TICK};
use crate::event::Event;

const RESPONSE_WITHIN: Duration = Duration::from_secs(5);

/// The brokers whose exits a fault accounts for. It starts them again, or reports them itself.
enum Concerned {
    All,
    These(Vec<NodeId>),
}

impl Concerned {
    fn by(step: &Step, has_services: bool) -> Self {
        use FaultEffect::{Damage, DiskFailure, Election, Kill, PowerLoss, Shutdown};
        let kind = step.fault.action.kind();
        let has = |effect| kind.effects().contains(&effect);
        let hits_service = step.targets.iter().any(|it| it.0 >= Service::FIRST_NODE);
        // A chase names only its first victim.
        if hits_service || has_services && kind.is_of_links() || has(Kill) && has(Election) {
            return Self::All;
        }
        match [Kill, Shutdown, PowerLoss, DiskFailure, Damage]
            .into_iter()
            .any(has)
        {
            true => Self::These(step.targets.clone()),
            false => Self::These(Vec::new()),
        }
    }

    fn includes(&self, node: NodeId) -> bool {
        match self {
            Self::All => true,
            Self::These(nodes) => nodes.contains(&node),
        }
    }
}

#[derive(Default)]
struct State {
    has_services: bool,
    /// Outside the faults, the phases wait for each broker, and report one that is missing.
    are_faults_running: bool,
    /// The faults between their start and the verification of their healing.
    faults: BTreeMap<u32, Concerned>,
    /// The numbers of the exits that are in the history.
    recorded: BTreeSet<u64>,
    /// The unexpected ones among them that the run's summary still lacks.
    unsummarised: Vec<String>,
}

/// What a run knows of its brokers' exits.
#[derive(Clone, Default)]
pub(super) struct ExitWatch(Arc<Mutex<State>>);

impl ExitWatch {
    pub fn step(&self, step: &Step) {
        let mut state = lock(&self.0);
        match step.kind {
            StepKind::Asked => {
                let concerned = Concerned::by(step, state.has_services);
                state.faults.insert(step.fault.id, concerned);
            }
            StepKind::Verified => _ = state.faults.remove(&step.fault.id),
            StepKind::Effective | StepKind::Healed | StepKind::Skipped => {}
        }
    }

    pub fn set_faults_running(&self, are_running: bool) {
        lock(&self.0).are_faults_running = are_running;
    }

    /// Returns whether the caller is the first to record this exit.
    pub fn claim(&self, exit: &Exit) -> bool {
        lock(&self.0).recorded.insert(exit.number)
    }

    pub fn has_recorded_any(&self) -> bool {
        !lock(&self.0).recorded.is_empty()
    }

    pub fn take_unsummarised(&self) -> Vec<String> {
        std::mem::take(&mut lock(&self.0).unsummarised)
    }

    fn is_unexplained(&self, node: NodeId) -> bool {
        let state = lock(&self.0);
        state.are_faults_running && !state.faults.values().any(|it| it.includes(node))
    }
}

pub(super) fn with_exit_code(code: Option<i32>) -> String {
    code.map_or(String::new(), |code| format!(" (exit code {code})"))
}

impl Run<'_> {
    /// Records exits until the result is dropped.
    pub(super) fn watch_exits(&self) -> JoinSet<()> {
        let mut task = JoinSet::new();
        let runtime = self.testbed.runtime.as_ref();
        let runtime = runtime.filter(|_| self.session.sharing.is_primary());
        let Some((runtime, exits)) = runtime.and_then(|it| Some((it, it.exits()?))) else {
            return task;
        };
        lock(&self.exits.0).has_services = !runtime.services().is_empty();
        let nodes = runtime.nodes();
        let mut exits = exits.subscribe();
        let watch = self.exits.clone();
        let recorder = self.session.recorder.clone();
        let observer = self.session.observer.clone();
        let brokers = self.testbed.direct.clone();
        task.spawn(async move {
            let mut returns = JoinSet::new();
            loop {
                let exit = match exits.recv().await {
                    Ok(exit) if nodes.contains(&exit.node) => exit,
                    Ok(_) | Err(RecvError::Lagged(_)) => continue,
                    Err(RecvError::Closed) => return,
                };
                let (node, how) = (exit.node, with_exit_code(exit.code));
                if exit.is_expected && watch.claim(&exit) {
                    let what = format!("{node:#} exited as its target file expects{how}");
                    notice!("{what}; starting it again");
                    recorder.observe_with(EXPECTED_EXIT, &what, json!({"broker": node.0}));
                    recorder.observe(NOTE, format!("The harness restarted a broker: {what}."));
                    returns.spawn(record_return(node, brokers.clone(), recorder.clone()));
                } else if watch.is_unexplained(node) && watch.claim(&exit) {
                    let what = format!("{node:#} exited unexpectedly{how}");
                    observer(Event::BrokerFailed(&what));
                    recorder.observe_with(BROKER_EXIT, &what, json!({"broker": node.0}));
                    lock(&watch.0).unsummarised.push(what);
                }
            }
        });
        task
    }
}

/// A broker that never responds again is reported by the wait for recovery.
async fn record_return(node: NodeId, brokers: Arc<Brokers>, recorder: Recorder) {
    let id = node.0.cast_signed();
    while brokers.view(id, None, RESPONSE_WITHIN).await.is_err() {
        sleep(TICK).await;
    }
    let what = format!("{node:#} responds again");
    recorder.observe_with(BROKER_RETURNED, what, json!({"broker": node.0}));
}
