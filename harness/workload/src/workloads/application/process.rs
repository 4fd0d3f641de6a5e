//! The processes of the user's application: started, signalled by the nemesis, and watched.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use checker_base::text::capitalised;
use checker_history::application::{
    APPLICATION_FAILED, APPLICATION_FINISHED, APPLICATION_UNCHECKED,
};
use checker_history::observation::TESTBED_FAILURE;
use futures_util::future::{BoxFuture, join_all};
use harness_base::history::{Recorder, Stall};
use harness_base::limits::Expired;
use harness_base::note::{self, Note};
use harness_base::threads::{lock, on_thread};
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::{ApplicationControl, Cluster, NodeState};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::environment::Environment;
use super::instance::{Handle, Instance, Launch};
use super::resumption::{Resumption, SESSION};
use super::{in_copy, reach};
use crate::workloads::Context;

/// The time between SIGTERM and SIGKILL, as in `docker stop`.
const GRACE: Duration = Duration::from_secs(10);
/// The lines of its log that are shown when it ends.
const LINES_SHOWN: usize = 10;

/// Before it is started again, with `restart`.
const RESTART_DELAY: Duration = Duration::from_millis(500);
/// After so many restarts it is not merely slow to start.
const RESTARTS_AT_START: u32 = 5;
/// A container that exits sooner than this after each start cannot run at all.
const NOT_AT_ONCE: Duration = Duration::from_secs(5);
/// A zombie may exit for this long after its pause. Kafka's clients treat being fenced as fatal
/// (`ProducerFencedException`, `FencedInstanceIdException`), so a correct application may give up.
const FENCED_WITHIN: Duration = Duration::from_secs(30);
/// How often a wait for output adds to the time by which the schedule is postponed.
const POSTPONE_EVERY: Duration = Duration::from_millis(100);

/// An application that works has a connection to the cluster at some moment of this time.
const CONNECTED_WITHIN: Duration = Duration::from_secs(5);
const CONNECTION_POLL: Duration = Duration::from_millis(10);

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
    launch: Launch,
    /// Its database and other services, if it runs in a Compose project.
    services: OnceLock<Arc<dyn Cluster>>,
    /// One for each instance.
    slots: Vec<Slot>,
    recorder: Recorder,
    ends: Ends,
    /// It is started again after it has failed.
    restarts: bool,
    /// It has once run for [`NOT_AT_ONCE`] before it exited.
    has_lasted: AtomicBool,
    /// A container without a trial has failed before any fault, and no start has lasted since.
    has_never_worked: AtomicBool,
    restart_count: AtomicU32,
    /// When an instance was last started.
    last_start: Mutex<Instant>,
    /// While it is on trial, a failure is a wrong set-up, and is kept here instead of recorded.
    trial: Mutex<Option<Option<String>>>,
    /// Every instance has exited with code 0, as it may.
    has_finished: AtomicBool,
    began: Instant,
    /// Its result is recorded, and it is not started again.
    has_ended: AtomicBool,
    /// It is held while a failure in the copy is explained, which the run's end must await.
    explanation: tokio::sync::Mutex<()>,
    /// The run has waited for it after the faults.
    was_awaited: AtomicBool,
    /// The number of faults that have chosen an instance.
    turns: AtomicU32,
    /// `None` if its output is not described.
    resumption: Option<Resumption>,
    /// Its output has not resumed although all instances ran, so further waits would be in vain.
    is_stuck: AtomicBool,
    time_awaited: Mutex<Duration>,
    broker_ports: BTreeSet<u16>,
    /// One of its processes has been seen with a connection to the cluster.
    was_connected: AtomicBool,
}

/// One instance of the application, through all its starts.
struct Slot {
    application: Weak<Application>,
    /// Counted from 0.
    position: usize,
    variables: Vec<(String, String)>,
    /// `None` while it is down. Whoever ends it takes it from here first, so that no other exit is
    /// mistaken for its own.
    current: Mutex<Option<Instance>>,
    restarts_by_policy: AtomicU32,
    /// A fault keeps it down.
    is_held: AtomicBool,
    /// It has exited with code 0, as it may.
    has_finished: AtomicBool,
    /// When other instances took over the work of its present process, which was paused.
    zombie_since: Mutex<Option<Instant>>,
}

impl Slot {
    fn current(&self) -> MutexGuard<'_, Option<Instance>> {
        lock(&self.current)
    }

    fn process(&self) -> Option<Handle> {
        self.current().as_ref().map(Instance::handle)
    }

    fn has_finished(&self) -> bool {
        self.has_finished.load(Ordering::Acquire)
    }

    fn may_have_been_fenced(&self) -> bool {
        lock(&self.zombie_since).is_some_and(|since| since.elapsed() < FENCED_WITHIN)
    }
}

fn broker_ports(context: &Context) -> BTreeSet<u16> {
    let addresses = context.brokers.addresses().map(|(_, address)| address);
    let addresses = addresses.chain(context.clients.settings.bootstrap.split(','));
    let port = |address: &str| address.trim().rsplit_once(':')?.1.parse().ok();
    addresses.filter_map(port).collect()
}

impl Application {
    /// Starts an instance in each environment. With a `resumption`, it is on trial at first.
    pub async fn start(
        context: &Context,
        launch: Launch,
        environments: Vec<Environment>,
        ends: Ends,
        resumption: Option<Resumption>,
    ) -> io::Result<Arc<Self>> {
        let application = Arc::new_cyclic(|this| {
            let slots = environments
                .into_iter()
                .enumerate()
                .map(|(position, environment)| Slot {
                    application: this.clone(),
                    position,
                    variables: environment.variables,
                    current: Mutex::default(),
                    restarts_by_policy: AtomicU32::new(0),
                    is_held: AtomicBool::new(false),
                    has_finished: AtomicBool::new(false),
                    zombie_since: Mutex::default(),
                });
            Self {
                launch,
                services: OnceLock::new(),
                slots: slots.collect(),
                recorder: context.clients.recorder.clone(),
                ends,
                restarts: context.spec.application.restarts,
                has_lasted: AtomicBool::new(false),
                has_never_worked: AtomicBool::new(false),
                restart_count: AtomicU32::new(0),
                last_start: Mutex::new(Instant::now()),
                trial: Mutex::new(resumption.is_some().then_some(None)),
                has_finished: AtomicBool::new(false),
                began: Instant::now(),
                has_ended: AtomicBool::new(false),
                explanation: tokio::sync::Mutex::default(),
                was_awaited: AtomicBool::new(false),
                turns: AtomicU32::new(0),
                resumption,
                is_stuck: AtomicBool::new(false),
                time_awaited: Mutex::default(),
                broker_ports: broker_ports(context),
                was_connected: AtomicBool::new(false),
            }
        });
        for slot in &application.slots {
            application.spawn(slot).await?;
        }
        Ok(application)
    }

    /// Boxed, because an exit may start it again.
    fn spawn<'a>(&'a self, slot: &'a Slot) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(self.spawn_now(slot))
    }

    async fn spawn_now(&self, slot: &Slot) -> io::Result<()> {
        let instance = self.launch.start(slot.position, &slot.variables).await?;
        let process = instance.handle();
        *lock(&slot.zombie_since) = None;
        *lock(&self.last_start) = Instant::now();
        *slot.current() = Some(instance);
        let (this, position) = (slot.application.clone(), slot.position);
        tokio::spawn(async move {
            let code = process.exit_code().await;
            if let Some(this) = this.upgrade() {
                this.exited(&this.slots[position], &process, code).await;
            }
        });
        Ok(())
    }

    /// `whole`, or `instance 2 of` that.
    fn name(&self, slot: &Slot, whole: &str) -> String {
        match self.slots.len() {
            1 => whole.to_owned(),
            _ => format!("instance {} of {whole}", slot.position + 1),
        }
    }

    async fn exited(&self, slot: &Slot, process: &Handle, code: Option<i32>) {
        let Some(instance) = slot.current().take_if(|instance| instance.has(process)) else {
            return;
        };
        let seconds = self.began.elapsed().as_secs_f64();
        let has_finished = code == Some(0) && self.ends != Ends::Never;
        slot.has_finished.store(has_finished, Ordering::Release);
        let (kind, subject) = match (has_finished, self.ends) {
            (true, _) => (APPLICATION_FINISHED, "the command".to_owned()),
            (false, Ends::ByItself) => (APPLICATION_FAILED, self.name(slot, "the command")),
            (false, _) => (APPLICATION_FAILED, self.name(slot, "the application")),
        };
        let how = code.map_or(String::new(), |code| format!(" with code {code}"));
        self.end(instance, Duration::ZERO).await;
        if has_finished && !self.slots.iter().all(Slot::has_finished) {
            return;
        }
        let is_unharmed = !has_finished && self.is_unharmed_copy();
        if is_unharmed && self.resumption.is_none() {
            self.has_never_worked.store(true, Ordering::Release);
        }
        let is_zombie = slot.may_have_been_fenced();
        if !has_finished && (self.restarts || is_zombie || self.has_policy_for(slot, code)) {
            let when = if is_zombie { " as a zombie" } else { "" };
            let what = format!("{subject} exited{how}{when}, and was started again.");
            return self.restart(slot, &capitalised(&what)).await;
        }
        let is_on_trial = lock(&self.trial).is_some();
        let has_never_worked = !has_finished && self.has_never_worked.load(Ordering::Acquire);
        if !is_on_trial && (is_unharmed || has_never_worked) {
            let what = format!("{subject} exited{how} before any fault");
            return self.fail_in_copy(&what).await;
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
            notice!("{what}; {}", self.launch.log().quote(LINES_SHOWN));
        }
    }

    /// Whether it runs in containers, and no fault has begun.
    fn is_unharmed_copy(&self) -> bool {
        matches!(self.launch, Launch::Containers(..)) && !self.recorder.has_fault_begun()
    }

    async fn fail_in_copy(&self, what: &str) {
        let Launch::Containers(deployment, log) = &self.launch else {
            return;
        };
        let _held = self.explanation.lock().await;
        if !self.has_ended.swap(true, Ordering::AcqRel) {
            let why = in_copy::failure(what, &**deployment, Some(log)).await;
            self.recorder.observe(APPLICATION_UNCHECKED, &why);
            self.recorder.observe(TESTBED_FAILURE, why);
        }
    }

    /// Whether a container's restart policy starts it again. One that always exits at once is given
    /// up, unless a trial will do that.
    fn has_policy_for(&self, slot: &Slot, code: Option<i32>) -> bool {
        let Launch::Containers(deployment, _) = &self.launch else {
            return false;
        };
        if self.last_start().elapsed() >= NOT_AT_ONCE {
            self.has_lasted.store(true, Ordering::Release);
        }
        let may_recover = self.resumption.is_some() || self.has_lasted.load(Ordering::Acquire);
        let restarts = slot.restarts_by_policy.fetch_add(1, Ordering::AcqRel);
        deployment.restarts_after(code, restarts) && (may_recover || !self.keeps_exiting())
    }

    async fn restart(&self, slot: &Slot, what: &str) {
        sleep(RESTART_DELAY).await;
        if self.has_ended() || slot.is_held.load(Ordering::Acquire) || slot.process().is_some() {
            return;
        }
        self.recorder.note(Note::new(note::Kind::Occurrence, what));
        self.restart_count.fetch_add(1, Ordering::AcqRel);
        if let Err(error) = self.spawn(slot).await {
            self.recorder.observe(
                TESTBED_FAILURE,
                format!("the application cannot be started again: {error}"),
            );
        }
    }

    pub(crate) fn keeps_exiting(&self) -> bool {
        self.restart_count.load(Ordering::Acquire) >= RESTARTS_AT_START
    }

    pub fn last_start(&self) -> Instant {
        *lock(&self.last_start)
    }

    /// How it has failed during its trial, if it has.
    pub(crate) fn early_exit(&self) -> Option<String> {
        lock(&self.trial).clone().flatten()
    }

    /// Ends its trial, unless it has failed there.
    pub(crate) fn end_trial(&self) -> Result<(), String> {
        lock(&self.trial).take().flatten().map_or(Ok(()), Err)
    }

    pub(crate) fn quote_log(&self) -> String {
        self.launch.log().quote(LINES_SHOWN)
    }

    pub fn has_failed(&self) -> bool {
        self.has_ended() && !self.has_finished.load(Ordering::Acquire)
    }

    /// Records this observation as its result, unless it has one.
    pub fn give_up(&self, kind: &str, what: &str, hint: &str) {
        if !self.has_ended.swap(true, Ordering::AcqRel) {
            self.recorder.observe(kind, what);
            notice!("{what} ({hint}); {}", self.launch.log().quote(LINES_SHOWN));
        }
    }

    /// Records a stall as its result, unless it has one.
    pub(crate) fn report_stall(&self, expired: Expired, hint: &str) {
        if !self.has_ended.swap(true, Ordering::AcqRel) {
            notice!("{} ({hint}); {}", expired.last(), self.quote_log());
            self.recorder.stall(Stall::Application, expired, json!({}));
        }
    }

    pub fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }

    pub(crate) fn note_waited(&self, to_the_end: bool) {
        self.was_awaited.store(to_the_end, Ordering::Release);
    }

    async fn stop(&self, slot: &Slot, grace: Duration) {
        let instance = slot.current().take();
        if let Some(instance) = instance {
            self.end(instance, grace).await;
        }
    }

    async fn end(&self, instance: Instance, grace: Duration) {
        if self.last_start().elapsed() >= NOT_AT_ONCE {
            self.has_never_worked.store(false, Ordering::Release);
        }
        match instance.stop(grace).await {
            Ok(false) if !grace.is_zero() => {
                let what =
                    format!("The application still ran {grace:?} after SIGTERM, and was killed.");
                notice!("{what}");
                self.recorder.note(Note::new(note::Kind::Occurrence, what));
            }
            Ok(_) => {}
            Err(why) => {
                let what = format!("the application cannot be stopped: {why}");
                self.recorder.observe(TESTBED_FAILURE, what);
            }
        }
    }

    /// Lets the nemesis reach the services on which it depends.
    pub fn add_services(&self, services: Arc<dyn Cluster>) {
        self.services.get_or_init(|| services);
    }

    /// Stops it for good. Returns whether it ran for as long as it was meant to.
    pub async fn finish(&self) -> bool {
        drop(self.explanation.lock().await);
        let was_running = !self.has_ended.swap(true, Ordering::AcqRel);
        let has_finished = self.has_finished.load(Ordering::Acquire);
        let had_its_time =
            (was_running || has_finished) && self.was_awaited.load(Ordering::Acquire);
        join_all(self.slots.iter().map(|slot| self.stop(slot, GRACE))).await;
        had_its_time
    }

    fn paused(&self) -> impl Iterator<Item = &Slot> {
        self.slots
            .iter()
            .filter(|slot| slot.state() == Some(NodeState::Paused))
    }

    /// The exit code of a command that is expected to end counts in any case.
    fn mark_zombies(&self) {
        for slot in self.paused().filter(|_| self.ends != Ends::ByItself) {
            *lock(&slot.zombie_since) = Some(Instant::now());
        }
    }

    async fn wait_for_output(&self) -> Option<bool> {
        let is_one_paused = self.paused().next().is_some();
        let Some(resumption) = &self.resumption else {
            if is_one_paused {
                sleep(SESSION).await;
                self.mark_zombies();
            }
            return None;
        };
        if self.is_stuck.load(Ordering::Acquire) {
            return None;
        }
        let limit = match is_one_paused {
            true => resumption.takeover,
            false => resumption.restart,
        };
        let has_ended = || self.has_ended();
        let has_resumed = resumption.wait(limit, &has_ended).await;
        if has_resumed {
            self.mark_zombies();
        } else if !self.has_ended() {
            let what = match is_one_paused {
                true => "No instance took over all the work of the paused one",
                false => "The application's output did not resume after a fault",
            };
            let note = format!(
                "{what} within {:?}, which follows from {limit}.",
                limit.time()
            );
            notice!("{note}");
            self.recorder
                .note(Note::new(note::Kind::PartlyTested, note));
            self.is_stuck.store(!is_one_paused, Ordering::Release);
        }
        Some(has_resumed)
    }
}

#[async_trait]
impl ApplicationControl for Slot {
    async fn apply(&self, command: ProcessCommand) -> Result<(), String> {
        let application = self
            .application
            .upgrade()
            .ok_or("the application has gone")?;
        let ends_it = matches!(command, ProcessCommand::Kill | ProcessCommand::Stop);
        self.is_held.store(ends_it, Ordering::Release);
        let done = match (command, self.process()) {
            (ProcessCommand::Start, None) => application.spawn(self).await,
            (ProcessCommand::Pause, Some(process)) => process.pause().await,
            (ProcessCommand::Resume, Some(process)) => process.resume().await,
            (ProcessCommand::Kill | ProcessCommand::Stop, _) => {
                let grace = GRACE * u32::from(command == ProcessCommand::Stop);
                application.stop(self, grace).await;
                Ok(())
            }
            _ => Ok(()),
        };
        done.map_err(|error| format!("`{}` of the application failed: {error}", command.name()))
    }

    async fn why_out_of_reach(&self) -> Option<String> {
        self.application.upgrade()?.why_out_of_reach().await
    }

    fn state(&self) -> Option<NodeState> {
        if self.application.upgrade()?.has_ended() || self.has_finished() {
            return None;
        }
        match self.process().map(|process| process.state()) {
            None if self.is_held.load(Ordering::Acquire) => Some(NodeState::Stopped { code: None }),
            // It has exited by itself, and is about to be recorded or started again.
            None | Some(NodeState::Stopped { .. }) => None,
            state => state,
        }
    }
}

#[async_trait]
impl ApplicationControl for Application {
    async fn apply(&self, command: ProcessCommand) -> Result<(), String> {
        let results = join_all(self.slots.iter().map(|slot| slot.apply(command))).await;
        results.into_iter().collect()
    }

    fn state(&self) -> Option<NodeState> {
        self.slots.iter().find_map(Slot::state)
    }

    /// Without described output or a launcher, nothing suggests that the work is done elsewhere.
    async fn why_out_of_reach(&self) -> Option<String> {
        let deadline = Instant::now() + CONNECTED_WITHIN;
        while !self.was_connected.load(Ordering::Acquire) {
            let supervisor = self.slots.iter().find_map(Slot::process)?.supervisor()?;
            let ports = self.broker_ports.clone();
            let found = on_thread("application", move || reach::examine(supervisor, &ports)).await;
            if found.is_connected {
                self.was_connected.store(true, Ordering::Release);
            } else if found.launcher.is_none() && self.resumption.is_none() {
                break;
            } else if Instant::now() >= deadline {
                let launcher = found.launcher.map(|name| format!(" with `{name}`"));
                return Some(format!(
                    "no process of the command is connected to the cluster, so it only launches \
                     the application{}, and a signal would not reach that; run the application \
                     itself as the command, or name its image in [container] of --application FILE",
                    launcher.unwrap_or_default()
                ));
            } else {
                sleep(CONNECTION_POLL).await;
            }
        }
        None
    }

    fn next_instance(&self) -> Option<u32> {
        let instances = self.slots.len() as u32;
        (instances > 1).then(|| self.turns.fetch_add(1, Ordering::AcqRel) % instances + 1)
    }

    fn instance(&self, number: u32) -> Option<&dyn ApplicationControl> {
        Some(self.slots.get(number.checked_sub(1)? as usize)?)
    }

    async fn await_output(&self) -> Option<bool> {
        let mut wait = std::pin::pin!(self.wait_for_output());
        loop {
            let began = Instant::now();
            let result = timeout(POSTPONE_EVERY, &mut wait).await;
            *lock(&self.time_awaited) += began.elapsed();
            if let Ok(has_resumed) = result {
                return has_resumed;
            }
        }
    }

    fn services(&self) -> Option<Arc<dyn Cluster>> {
        self.services.get().cloned()
    }

    fn time_awaited(&self) -> Duration {
        *lock(&self.time_awaited)
    }
}
