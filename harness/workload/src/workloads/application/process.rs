//! The processes of the user's application: started, signalled by the nemesis, and watched.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use async_trait::async_trait;
use checker_history::application::{APPLICATION_FAILED, APPLICATION_FINISHED};
use checker_history::observation::{NOTE, TESTBED_FAILURE};
use futures_util::future::BoxFuture;
use harness_base::history::Recorder;
use harness_base::process::Process;
use harness_base::program::{Instance, Program};
use harness_base::signals;
use harness_base::threads::{lock, on_thread};
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::{ApplicationControl, NodeState};
use nix::sys::signal::Signal;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::workloads::Context;

/// The time between SIGTERM and SIGKILL, as in `docker stop`.
const GRACE: Duration = Duration::from_secs(10);
/// The lines of its log that are shown when it ends.
const LINES_SHOWN: usize = 10;

/// Before it is started again, with `restart`.
const RESTART_DELAY: Duration = Duration::from_millis(500);

/// How an application may end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ends {
    /// It is expected to.
    ByItself,
    /// It must keep running until it is stopped.
    Never,
    /// A source may run out of inputs.
    EitherWay,
}

pub(super) struct Application {
    this: Weak<Self>,
    program: Arc<Program>,
    variables: Vec<(String, String)>,
    recorder: Recorder,
    ends: Ends,
    /// It is started again after it has failed.
    restarts: bool,
    /// A fault keeps it down.
    is_held: AtomicBool,
    /// While it is on trial, a failure is a wrong set-up, and is kept here instead of recorded.
    trial: Mutex<Option<Option<String>>>,
    /// It has exited with code 0, as it may.
    has_finished: AtomicBool,
    began: Instant,
    /// `None` while it is down. Whoever ends it takes it from here first, so that no other exit is
    /// mistaken for its own.
    current: Mutex<Option<Instance>>,
    /// Its result is recorded, and it is not started again.
    has_ended: AtomicBool,
    /// The run has waited for it after the faults.
    was_awaited: AtomicBool,
}

impl Application {
    pub async fn start(
        context: &Context,
        variables: Vec<(String, String)>,
        ends: Ends,
        is_on_trial: bool,
    ) -> io::Result<Arc<Self>> {
        let line = context.spec.command().unwrap_or_default();
        let program = Program::new(line, &context.file("application.log")?)?;
        let application = Arc::new_cyclic(|this| Self {
            this: this.clone(),
            program: Arc::new(program),
            variables,
            recorder: context.clients.recorder.clone(),
            ends,
            restarts: context.spec.application.restarts,
            is_held: AtomicBool::new(false),
            trial: Mutex::new(is_on_trial.then_some(None)),
            has_finished: AtomicBool::new(false),
            began: Instant::now(),
            current: Mutex::default(),
            has_ended: AtomicBool::new(false),
            was_awaited: AtomicBool::new(false),
        });
        application.spawn().await.map(|()| application)
    }

    fn current(&self) -> MutexGuard<'_, Option<Instance>> {
        lock(&self.current)
    }

    fn process(&self) -> Option<Process> {
        self.current().as_ref().map(|it| it.process.clone())
    }

    /// Boxed, because an exit may start it again.
    fn spawn(&self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(self.spawn_now())
    }

    async fn spawn_now(&self) -> io::Result<()> {
        let (program, variables) = (self.program.clone(), self.variables.clone());
        let instance = on_thread("application", move || program.start(&variables)).await?;
        let (process, this) = (instance.process.clone(), self.this.clone());
        *self.current() = Some(instance);
        tokio::spawn(async move {
            process.wait().await;
            if let Some(this) = this.upgrade() {
                this.exited(&process).await;
            }
        });
        Ok(())
    }

    async fn exited(&self, process: &Process) {
        let is_current = |it: &mut Instance| it.process.pid() == process.pid();
        let Some(instance) = self.current().take_if(is_current) else {
            return;
        };
        let (code, seconds) = (
            process.ended().flatten(),
            self.began.elapsed().as_secs_f64(),
        );
        let has_finished = code == Some(0) && self.ends != Ends::Never;
        let (kind, subject) = match (has_finished, self.ends) {
            (true, _) => (APPLICATION_FINISHED, "the command"),
            (false, Ends::ByItself) => (APPLICATION_FAILED, "the command"),
            (false, _) => (APPLICATION_FAILED, "the application"),
        };
        let how = code.map_or(String::new(), |code| format!(" with code {code}"));
        on_thread("application", || instance.stop(Duration::ZERO)).await;
        if self.restarts && !has_finished {
            return self
                .restart(&format!(
                    "The application exited{how}, and was started again."
                ))
                .await;
        }
        let mut trial = lock(&self.trial);
        let when = match kind {
            APPLICATION_FINISHED => format!(" after {seconds:.1} s"),
            _ if trial.is_some() => " before the first fault".to_owned(),
            _ if self.ends == Ends::Never => " before it was stopped".to_owned(),
            _ => String::new(),
        };
        let what = format!("{subject} exited{how}{when}");
        self.has_finished.store(has_finished, Ordering::Release);
        if !self.has_ended.swap(true, Ordering::AcqRel) {
            match trial.as_mut().filter(|_| !has_finished) {
                Some(exit) => *exit = Some(what.clone()),
                None => self.recorder.observe_with(
                    kind,
                    &what,
                    json!({"code": code, "seconds": seconds}),
                ),
            }
            notice!("{what}; {}", self.program.log().quote(LINES_SHOWN));
        }
    }

    async fn restart(&self, what: &str) {
        sleep(RESTART_DELAY).await;
        if self.has_ended() || self.is_held.load(Ordering::Acquire) || self.process().is_some() {
            return;
        }
        self.recorder.observe(NOTE, what);
        if let Err(error) = self.spawn().await {
            self.recorder.observe(
                TESTBED_FAILURE,
                format!("the application cannot be started again: {error}"),
            );
        }
    }

    /// How it has failed during its trial, if it has.
    pub fn early_exit(&self) -> Option<String> {
        lock(&self.trial).clone().flatten()
    }

    /// From now on a failure is a finding.
    pub fn end_trial(&self) {
        if let Some(what) = lock(&self.trial).take().flatten() {
            self.recorder.observe(APPLICATION_FAILED, what);
        }
    }

    pub fn quote_log(&self) -> String {
        self.program.log().quote(LINES_SHOWN)
    }

    pub fn has_failed(&self) -> bool {
        self.has_ended() && !self.has_finished.load(Ordering::Acquire)
    }

    /// Records this observation as its result, unless it has one.
    pub fn give_up(&self, kind: &str, what: &str, hint: &str) {
        if !self.has_ended.swap(true, Ordering::AcqRel) {
            self.recorder.observe(kind, what);
            notice!("{what} ({hint}); {}", self.program.log().quote(LINES_SHOWN));
        }
    }

    pub fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }

    pub fn note_waited(&self, to_the_end: bool) {
        self.was_awaited.store(to_the_end, Ordering::Release);
    }

    async fn stop(&self, grace: Duration) {
        let Some(instance) = self.current().take() else {
            return;
        };
        if !on_thread("application", move || instance.stop(grace)).await && !grace.is_zero() {
            let what =
                format!("The application still ran {grace:?} after SIGTERM, and was killed.");
            notice!("{what}");
            self.recorder.observe(NOTE, what);
        }
    }

    /// Stops it for good. Returns whether it ran for as long as it was meant to.
    pub async fn finish(&self) -> bool {
        let was_running = !self.has_ended.swap(true, Ordering::AcqRel);
        let has_finished = self.has_finished.load(Ordering::Acquire);
        let had_its_time =
            (was_running || has_finished) && self.was_awaited.load(Ordering::Acquire);
        self.stop(GRACE).await;
        had_its_time
    }
}

#[async_trait]
impl ApplicationControl for Application {
    async fn apply(&self, command: ProcessCommand) -> Result<(), String> {
        let ends_it = matches!(command, ProcessCommand::Kill | ProcessCommand::Stop);
        self.is_held.store(ends_it, Ordering::Release);
        let done = match (command, self.process()) {
            (ProcessCommand::Start, None) => self.spawn().await,
            (ProcessCommand::Pause, Some(process)) => signals::freeze(&process).await,
            (ProcessCommand::Resume, Some(process)) => signals::send(&process, Signal::SIGCONT),
            (ProcessCommand::Kill | ProcessCommand::Stop, _) => {
                self.stop(GRACE * u32::from(command == ProcessCommand::Stop))
                    .await;
                Ok(())
            }
            _ => Ok(()),
        };
        done.map_err(|error| format!("`{}` of the application failed: {error}", command.name()))
    }

    fn state(&self) -> Option<NodeState> {
        let state = self.process().map(|it| signals::state_of(&it));
        // It has exited by itself, which is about to be recorded.
        let is_over = self.has_ended() || matches!(state, Some(NodeState::Stopped { .. }));
        (!is_over).then(|| state.unwrap_or(NodeState::Stopped { code: None }))
    }
}
