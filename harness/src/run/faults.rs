//! The nemesis at work beside the clients, its steps in the history and on the board.

use std::sync::Arc;

use checker::history::observation::{GOES_ON_AFTER_FAILED_SYNC, NOTE};
use nemesis::executor::ExecutedFault;
use nemesis::{
    Clientele, Cluster, Execution, Executor, FaultKind, Journal, NemesisError, NodeId, Observer,
    Schedule, Step,
};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::Instant;

use super::phases::Run;
use super::progress::Board;
use super::site::Site;
use crate::roles::MetadataRoles;
use harness_base::history::{Event, Kind, Process, Recorder, Value};
use harness_cluster::runtime::Untouched;
use harness_workload::workload::Clients;

/// Writes each step of a fault into the history as it happens.
struct Scribe {
    recorder: Recorder,
    board: Board,
}

impl Observer for Scribe {
    fn step(&self, step: &Step) {
        let name = step.fault.action.kind().name();
        let value = Value::Json(step.value.clone());
        self.recorder
            .record(Event::new(Process::Nemesis, Kind::Info, name, value));
        self.board.fault(step);
    }
}

/// A nemesis at work.
pub struct AtWork {
    task: JoinHandle<Execution>,
    stop: watch::Sender<bool>,
}

impl AtWork {
    /// Lets the nemesis begin at `start`. Where nobody can work the brokers, it has the clients
    /// alone.
    #[must_use]
    pub fn begin(
        site: &Site,
        schedule: Schedule,
        journal: Option<Arc<Journal>>,
        recorder: &Recorder,
        board: &Board,
        clients: &Clients,
        start: Instant,
    ) -> Self {
        let cluster: Arc<dyn Cluster> = match &site.runtime {
            Some(runtime) => runtime.clone(),
            None => Arc::new(Untouched),
        };
        let scribe = Scribe {
            recorder: recorder.clone(),
            board: board.clone(),
        };
        let executor = Executor {
            cluster,
            roles: Arc::new(
                MetadataRoles::new(site.direct.clone(), clients.topic.clone())
                    .driven(site.driven.clone()),
            ),
            clients: clients
                .places
                .clone()
                .map(|places| places as Arc<dyn Clientele>),
            observer: Arc::new(scribe),
            // What is done to clients ends with them, and they with us.
            journal: journal.unwrap_or_else(|| Arc::new(Journal::unwritten())),
        };
        let (stop, stopped) = watch::channel(false);
        let task = tokio::spawn(async move { executor.run(&schedule, start, stopped).await });
        Self { task, stop }
    }

    /// Whether everything is over.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.task.is_finished()
    }

    /// Heals what is in effect, and lets nothing more begin.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Waits for the end.
    ///
    /// # Errors
    /// Where the nemesis panicked.
    pub async fn end(self) -> Result<Execution, JoinError> {
        self.task.await
    }
}

/// Whose failure it is that the nemesis gave up.
pub(super) enum Cause {
    /// This broker did not respond again although the fault had been taken back.
    Unavailable(NodeId, String),
    /// The reference broker kept running after a failed fsync.
    IgnoredSyncError(String),
    /// Every command succeeded, and a measurement disagrees. A broker that exited explains that.
    Measurement(String),
    /// A command of the runtime or the driver failed.
    Command(String),
}

impl Cause {
    /// `None` where the nemesis did not give up. Only the reference broker promises to exit after a
    /// failed fsync.
    pub fn of(execution: &Execution, of_reference: bool) -> Option<Self> {
        let error = execution.error.as_ref()?;
        Some(match error {
            NemesisError::NotHealed { id, fault, why } => {
                let failed = execution.faults.iter().find(|one| one.fault.id == *id);
                match failed.and_then(ExecutedFault::unavailable) {
                    Some(node) => Self::Unavailable(
                        node,
                        format!(
                            "broker {} did not come back after fault {id} ({fault}): {why}",
                            node.0
                        ),
                    ),
                    None => Self::Measurement(error.to_string()),
                }
            }
            NemesisError::NoEffect { fault, why, .. }
                if of_reference && fault == FaultKind::SyncError.name() =>
            {
                Self::IgnoredSyncError(why.clone())
            }
            NemesisError::NoEffect { .. } => Self::Measurement(error.to_string()),
            _ => Self::Command(error.to_string()),
        })
    }
}

impl Run<'_> {
    /// Heals what is in effect, records why the nemesis gave up if it did, and stores what it did.
    pub(super) async fn end_faults(&mut self, nemesis: AtWork) {
        nemesis.stop();
        let execution = match nemesis.end().await {
            Ok(execution) => execution,
            Err(error) => return self.testbed_failed(format!("the nemesis panicked: {error}")),
        };
        // A driver cannot tell an exit from a link that is still cut, or from a command that kills,
        // unless it found the broker down before its command.
        let found_down = self.site.driven.as_ref().is_some_and(|it| it.found_down());
        let ours = self.site.is_ours();
        let of_pause = matches!(&execution.error,
            Some(NemesisError::Cluster { fault, .. }) if fault == FaultKind::Pause.name());
        match Cause::of(&execution, self.args.is_our_broker()) {
            None => {}
            Some(Cause::Unavailable(node, what)) => {
                // The nemesis has its own limit. A broker is not blamed before the user's is over.
                match self.site.ready(self.args.recovery_limit).await {
                    Ok(()) => self.nemesis_failed(format!("{what}; it did come back later")),
                    Err(_) => self.broker_unavailable(Some(node.0), what).await,
                }
            }
            Some(Cause::IgnoredSyncError(what)) => {
                self.recorder.observe(GOES_ON_AFTER_FAILED_SYNC, what);
            }
            Some(Cause::Measurement(why)) if ours || found_down => self.unless_exited(why).await,
            Some(Cause::Command(why)) if ours && of_pause || found_down => {
                self.unless_exited(why).await;
            }
            Some(Cause::Measurement(why) | Cause::Command(why)) => self.nemesis_failed(why),
        }
        let stored = json!({"generated": self.schedule, "executed": execution.faults});
        if let Err(error) = self.folder.write_json("schedule.json", &stored) {
            self.testbed_failed(format!("schedule.json cannot be written: {error}"));
        }
        self.look_for_exits().await;
    }

    /// A fault cannot be done to a broker that has exited, and that is no failure of the test bed.
    async fn unless_exited(&mut self, why: String) {
        match self.look_for_exits().await {
            true => self.recorder.observe(NOTE, why),
            false => self.nemesis_failed(why),
        }
    }

    fn nemesis_failed(&mut self, why: String) {
        let value = json!({"fault": "nemesis", "id": 0, "step": "failed", "targets": []});
        let event = Event::new(Process::Nemesis, Kind::Fail, "nemesis", Value::Json(value));
        let error = json!({"code": "NEMESIS", "message": why});
        self.recorder.record(event.with_error(Some(error)));
        self.failures.testbed.push(why);
    }
}
