//! The processes of the user's application: started, signalled by the nemesis, and watched.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use async_trait::async_trait;
use checker_history::application::{APPLICATION_FAILED, APPLICATION_FINISHED};
use checker_history::observation::NOTE;
use harness_base::history::Recorder;
use harness_base::process::Process;
use harness_base::program::{Instance, Program};
use harness_base::signals;
use harness_base::threads::on_thread;
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::{ApplicationControl, NodeState};
use nix::sys::signal::Signal;
use serde_json::json;
use tokio::time::Instant;

use crate::workloads::Context;

/// The time between SIGTERM and SIGKILL, as in `docker stop`.
const GRACE: Duration = Duration::from_secs(10);
/// The lines of its log that are shown when it ends.
const LINES_SHOWN: usize = 10;

pub(super) struct Application {
    this: Weak<Self>,
    program: Arc<Program>,
    variables: Vec<(&'static str, String)>,
    recorder: Recorder,
    /// It must keep running until it is stopped.
    is_service: bool,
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
        variables: Vec<(&'static str, String)>,
        is_service: bool,
    ) -> io::Result<Arc<Self>> {
        let line = context.spec.command().unwrap_or_default();
        let program = Program::new(line, &context.file("application.log")?)?;
        let application = Arc::new_cyclic(|this| Self {
            this: this.clone(),
            program: Arc::new(program),
            variables,
            recorder: context.clients.recorder.clone(),
            is_service,
            began: Instant::now(),
            current: Mutex::default(),
            has_ended: AtomicBool::new(false),
            was_awaited: AtomicBool::new(false),
        });
        application.spawn().await.map(|()| application)
    }

    fn current(&self) -> MutexGuard<'_, Option<Instance>> {
        harness_base::threads::lock(&self.current)
    }

    fn process(&self) -> Option<Process> {
        self.current().as_ref().map(|it| it.process.clone())
    }

    async fn spawn(&self) -> io::Result<()> {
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
        let (kind, subject) = match (code, self.is_service) {
            (Some(0), false) => (APPLICATION_FINISHED, "the command"),
            (_, false) => (APPLICATION_FAILED, "the command"),
            (_, true) => (APPLICATION_FAILED, "the application"),
        };
        let how = code.map_or(String::new(), |code| format!(" with code {code}"));
        let when = match kind {
            APPLICATION_FINISHED => format!(" after {seconds:.1} s"),
            _ if self.is_service => " before it was stopped".to_owned(),
            _ => String::new(),
        };
        let what = format!("{subject} exited{how}{when}");
        if !self.has_ended.swap(true, Ordering::AcqRel) {
            let details = json!({"code": code, "seconds": seconds});
            self.recorder.observe_with(kind, &what, details);
            on_thread("application", || instance.stop(Duration::ZERO)).await;
            notice!("{what}; {}", self.program.log().quote(LINES_SHOWN));
        }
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
        let had_its_time = was_running && self.was_awaited.load(Ordering::Acquire);
        self.stop(GRACE).await;
        had_its_time
    }
}

#[async_trait]
impl ApplicationControl for Application {
    async fn apply(&self, command: ProcessCommand) -> Result<(), String> {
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
