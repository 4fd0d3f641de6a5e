//! Records a broker's exit when it happens, on the runtimes that watch their brokers. Otherwise a
//! fault that starts the broker again would hide the exit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use checker_history::observation::{BROKER_EXIT, BROKER_RETURNED, EXPECTED_EXIT};
use harness_base::history::Recorder;
use harness_base::note::{self, Note};
use harness_base::threads::lock;
use harness_cluster::runtime::exits::Exit;
use harness_kafka::kafka::Brokers;
use nemesis_core::{FaultEffect, NodeId, Service, Step, StepKind};
use serde_json::json;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::{Run, TICK};
use crate::event::Event;

const RESPONSE_WITHIN: Duration = Duration::from_secs(5);

/// The exits that a fault accounts for, because it starts the broker again or reports it itself.
struct Cover {
    asked: Instant,
    /// `None` stands for every broker.
    nodes: Option<Vec<NodeId>>,
    /// A fault that only restarts brokers does not explain the exit of an earlier process.
    is_only_of_new_processes: bool,
    /// Its healing has been verified.
    is_over: bool,
}

impl Cover {
    fn of(step: &Step, has_services: bool) -> Self {
        use FaultEffect::{Damage, DiskFailure, Election, Kill, PowerLoss, Shutdown};
        let kind = step.fault.action.kind();
        let has = |effect| kind.effects().contains(&effect);
        let hits_service = step.targets.iter().any(|it| it.0 >= Service::FIRST_NODE);
        let cuts_off_service = hits_service || has_services && kind.is_of_links();
        let breaks_disk = has(DiskFailure) || has(Damage) || has(Kill) && kind.is_at_points();
        let restarts = has(Kill) || has(Shutdown) || has(PowerLoss);
        // A chase names only its first victim.
        let is_chase = has(Kill) && has(Election);
        let nodes = match () {
            () if cuts_off_service || is_chase => None,
            () if breaks_disk || restarts => Some(step.targets.clone()),
            () => Some(Vec::new()),
        };
        Self {
            asked: Instant::now(),
            nodes,
            is_only_of_new_processes: !cuts_off_service && !breaks_disk,
            is_over: false,
        }
    }

    fn explains(&self, exit: &Exit) -> bool {
        let mut nodes = self.nodes.iter();
        !self.is_over
            && nodes.all(|nodes| nodes.contains(&exit.node))
            && (!self.is_only_of_new_processes || exit.started >= self.asked)
    }
}

#[derive(Default)]
struct State {
    has_services: bool,
    /// After the faults, the phases wait for each broker, and report one that is missing.
    records_crashes: bool,
    faults: BTreeMap<u32, Cover>,
    /// The numbers of the exits that are in the history.
    recorded: BTreeSet<u64>,
    last_recorded_at: Option<Instant>,
    /// The unexpected ones among them that the run's summary still lacks.
    unsummarised: Vec<String>,
}

/// What a run knows of its brokers' exits.
#[derive(Clone, Default)]
pub(super) struct ExitWatch(Arc<Mutex<State>>);

impl ExitWatch {
    pub fn step(&self, step: &Step) {
        // A fault of the application's database explains no exit of a broker.
        if step.value["effects"][0] == serde_json::json!(FaultEffect::Application) {
            return;
        }
        let mut state = lock(&self.0);
        if step.kind == StepKind::Asked {
            let cover = Cover::of(step, state.has_services);
            state.faults.insert(step.fault.id, cover);
        } else if let Some(cover) = state.faults.get_mut(&step.fault.id) {
            cover.is_over |= step.kind == StepKind::Verified;
        }
    }

    /// From now on, only expected exits are recorded when they happen.
    pub fn end_faults(&self) {
        lock(&self.0).records_crashes = false;
    }

    /// Returns whether the caller is the first to record this exit.
    pub fn claim(&self, exit: &Exit) -> bool {
        let mut state = lock(&self.0);
        let is_first = state.recorded.insert(exit.number);
        if is_first {
            state.last_recorded_at = Some(Instant::now());
        }
        is_first
    }

    /// Whether an exit was recorded after that fault had begun.
    pub fn has_exit_since(&self, fault: u32) -> bool {
        let state = lock(&self.0);
        let cover = state.faults.get(&fault);
        cover.is_some_and(|cover| state.last_recorded_at >= Some(cover.asked))
    }

    pub fn take_unsummarised(&self) -> Vec<String> {
        std::mem::take(&mut lock(&self.0).unsummarised)
    }

    fn is_crash(&self, exit: &Exit) -> bool {
        let state = lock(&self.0);
        state.records_crashes && !state.faults.values().any(|cover| cover.explains(exit))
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
        let Some((runtime, exits)) = runtime.and_then(|it| Some((it, it.exits()?))) else {
            return task;
        };
        // A run that shares another's faults needs the expected exits, which excuse as a kill does.
        let is_primary = self.session.sharing.is_primary();
        *lock(&self.exits.0) = State {
            has_services: !runtime.services().is_empty(),
            records_crashes: is_primary,
            ..State::default()
        };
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
                    if is_primary {
                        notice!("{what}; starting it again");
                    }
                    recorder.observe_with(EXPECTED_EXIT, &what, json!({"broker": node.0}));
                    recorder.note(Note::new(
                        note::Kind::Occurrence,
                        format!("The harness restarted a broker: {what}."),
                    ));
                    returns.spawn(record_return(node, brokers.clone(), recorder.clone()));
                } else if !exit.is_expected && watch.is_crash(&exit) && watch.claim(&exit) {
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
