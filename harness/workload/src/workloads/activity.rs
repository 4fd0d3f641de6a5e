//! What a workload does beside producing and consuming. The run loop calls every activity at each
//! stage, on real and simulated clusters alike.

use std::sync::Arc;

use async_trait::async_trait;
use harness_base::history::Proof;
use harness_kafka::secure::claim::Names;
use nemesis_core::ApplicationControl;

use super::Context;
use crate::traffic::Clients;

/// A point in a run, in the order in which the run reaches them. A run that is interrupted or
/// whose cluster is down may skip some.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The topic exists, and no client runs yet.
    Setup,
    /// Producers and consumers run, and the faults are about to begin.
    Start,
    /// The producers have stopped, and `harness fault` still works. Other runs skip this stage.
    ManualFaults,
    /// The faults are healed, and the producers have stopped.
    Stop,
    /// The cluster has recovered, and the consumers still run.
    Recovered,
    /// The consumers have stopped. This is the last chance to write before the final reads.
    Finish,
    /// A final read is done. This stage comes once before the restart and once after it.
    ReadBack,
    /// The brokers are about to be stopped.
    Teardown,
}

/// Additional clients of a run. They record their operations through [`Context::clients`].
#[async_trait]
pub trait Activity: Send {
    /// Acts at `stage`. Returns the proof of what has not recovered, if anything: the checker
    /// then calls the run stalled. An error is a failure of the test bed.
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>>;

    /// The topics and groups that it may create beside `topic`. On an external cluster they are
    /// journalled first, and removed at the end.
    fn may_create(&self, _topic: &str) -> Names {
        Names::default()
    }

    /// The topics that it tried to create, for `run.json`.
    fn created(&self) -> Vec<String> {
        Vec::new()
    }

    /// Further topics that must recover, and that the final reads and the audit cover. The list is
    /// complete after [`Stage::Finish`].
    fn checked_topics(&self) -> Vec<Clients> {
        Vec::new()
    }

    /// Whether further faults would be pointless.
    fn ends_main_phase(&self) -> bool {
        false
    }

    /// The user's application, for the faults that act on it.
    fn application(&self) -> Option<Arc<dyn ApplicationControl>> {
        None
    }
}
