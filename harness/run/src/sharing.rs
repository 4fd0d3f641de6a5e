//! Several runs on one cluster under one schedule, since faults take far longer than traffic.
//!
//! The primary run has the nemesis and controls the brokers. Each secondary run has its own topic,
//! settings, history and verdict, and records the primary's faults as they happen.

use std::collections::BTreeMap;
use std::sync::Arc;

use harness_base::history::Recorder;
use nemesis_core::executor::ExecutedFault;
use nemesis_core::{Fault, FaultKind};
use tokio::sync::watch;

/// One run's part in this. The default is a run without others.
#[derive(Clone, Default)]
pub(crate) struct Sharing {
    /// The primary has 0.
    pub number: usize,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    /// The secondary runs that have not ended. Those that are ready for faults have a value.
    secondaries: BTreeMap<usize, Option<Secondary>>,
    /// Set when the nemesis has ended: its faults, unless it failed.
    executed: Option<Option<Vec<ExecutedFault>>>,
}

#[derive(Clone)]
pub(crate) struct Secondary {
    pub recorder: Recorder,
    pub topics: Vec<Arc<str>>,
}

impl Sharing {
    pub fn among(runs: usize) -> Vec<Self> {
        let secondaries = (1..runs).map(|it| (it, None)).collect();
        let state = watch::Sender::new(State {
            secondaries,
            executed: None,
        });
        Vec::from_iter((0..runs).map(|number| Self {
            number,
            state: state.clone(),
        }))
    }

    /// Whether secondary runs meet this fault. A reassignment moves only the primary's topic.
    pub fn covers(fault: &Fault) -> bool {
        fault.action.kind() != FaultKind::Reassign
    }

    pub fn is_primary(&self) -> bool {
        self.number == 0
    }

    async fn until(&self, holds: fn(&State) -> bool) {
        // A simulation must not yield here, or every seed's history would change.
        if !holds(&self.state.borrow()) {
            // It cannot fail, since this is a sender.
            let _ = self.state.subscribe().wait_for(holds).await;
        }
    }

    /// The primary waits until the others are ready for faults, and gets them.
    pub async fn ready(&self, this: Secondary) -> Vec<Secondary> {
        if !self.is_primary() {
            self.state
                .send_modify(|it| drop(it.secondaries.insert(self.number, Some(this))));
            return Vec::new();
        }
        self.until(|it| it.secondaries.values().all(Option::is_some))
            .await;
        self.state
            .borrow()
            .secondaries
            .values()
            .flatten()
            .cloned()
            .collect()
    }

    /// Only the primary's first call counts.
    pub fn nemesis_ended(&self, faults: Option<Vec<ExecutedFault>>) {
        if self.is_primary() {
            self.state
                .send_modify(|it| it.executed = it.executed.take().or(Some(faults)));
        }
    }

    /// Waits for the primary's nemesis; `None` if that failed, or never ran.
    pub async fn executed(&self) -> Option<Vec<ExecutedFault>> {
        self.until(|it| it.executed.is_some()).await;
        self.state.borrow().executed.clone().flatten()
    }

    /// The primary waits until it may stop brokers and remove topics.
    pub async fn await_secondaries(&self) {
        if self.is_primary() {
            self.nemesis_ended(None);
            self.until(|it| it.secondaries.is_empty()).await;
        }
    }

    /// Lets the others go on, however this run has ended.
    pub fn leave(&self) {
        self.nemesis_ended(None);
        self.state
            .send_modify(|it| drop(it.secondaries.remove(&self.number)));
    }
}
