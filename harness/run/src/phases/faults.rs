//! Runs the nemesis beside the clients, records its steps, and attributes its failures.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use checker_history::observation::GOES_ON_AFTER_FAILED_SYNC;
use harness_base::history::{self, Kind, Process, Recorder, Stall, Value};
use harness_base::limits::{Limits, Wait};
use harness_base::note;
use harness_base::threads::lock;
use harness_cluster::runtime::Driverless;
use harness_kafka::kafka::Brokers;
use harness_workload::traffic::Clients;
use nemesis_core::executor::ExecutedFault;
use nemesis_core::{ClientControl, Executor, FaultKind, Journal, NemesisError, Step, StepKind};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::Run;
use super::changes::{MoveWatch, UpgradeReminders};
use super::exits::ExitWatch;
use super::failover::FailoverWatch;
use crate::admin::{Elections, TopicAdmin};
use crate::event::{Event, Observer};
use crate::flags;
use crate::roles::MetadataRoles;
use crate::sharing::{Secondary, Sharing};
use crate::testbed::NotReady;

/// By fault, the wait for its brokers to come back, which begins when it is healed.
pub(super) type Returns = Arc<Mutex<BTreeMap<u32, Wait<'static>>>>;

/// Records each step of a fault as it happens.
pub(super) struct StepRecorder {
    recorder: Recorder,
    observer: Observer,
    failover: Arc<Mutex<FailoverWatch>>,
    secondaries: Vec<Secondary>,
    upgrades: UpgradeReminders,
    moves: MoveWatch,
    returns: Returns,
    exits: ExitWatch,
    limits: Limits,
}

impl nemesis_core::Observer for StepRecorder {
    fn step(&self, step: &Step) {
        let name = step.fault.action.kind().name();
        let event = |it| history::Event::new(Process::Nemesis, Kind::Info, name, Value::Json(it));
        self.limits.begin_faults();
        self.exits.step(step);
        if step.kind == StepKind::Healed {
            let wait = self.limits.start().wait(&|| false);
            lock(&self.returns).insert(step.fault.id, wait);
        }
        self.moves
            .step(step, self.limits.recovery(), &self.recorder);
        self.recorder.record(event(step.value.clone()));
        for secondary in self
            .secondaries
            .iter()
            .filter(|_| Sharing::covers(&step.fault))
        {
            // The fault was aimed at a role in another topic.
            let mut value = step.value.clone();
            (value["role"], value["requires"]) = (json!("node"), json!("nothing"));
            secondary.recorder.record(event(value));
        }
        self.upgrades.step(step);
        (self.observer)(Event::Fault(step));
        lock(&self.failover).step(step);
    }
}

/// A running nemesis.
pub(super) struct Nemesis {
    /// Returns nothing to a secondary run if the primary's nemesis failed.
    executor: JoinHandle<Option<(Vec<ExecutedFault>, Option<NemesisError>)>>,
    ambush: Option<JoinHandle<()>>,
    stop: watch::Sender<bool>,
    failover: Arc<Mutex<FailoverWatch>>,
}

impl Nemesis {
    /// Whether the schedule has ended.
    pub fn is_over(&self) -> bool {
        self.executor.is_finished()
    }

    /// Whether no fault is between its start and the verification of its healing.
    pub fn is_idle(&self) -> bool {
        let watch = lock(&self.failover);
        self.is_over() || watch.is_idle()
    }

    /// Heals the active faults, and starts no more.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Records that the cluster has not failed over in time, if so.
    pub(crate) fn check_failover(&self, recorder: &Recorder, invoked: u64, acknowledged: u64) {
        let mut watch = lock(&self.failover);
        if let Some(expired) = watch.check(invoked, acknowledged) {
            recorder.stall(Stall::Failover, expired, json!({}));
        }
    }
}

impl Run<'_> {
    /// The topics beside the workload's that hold data of this run.
    fn topics_in_use(&self) -> Vec<Arc<str>> {
        let workload = &self.workload;
        let groups = workload.commits_offsets().then_some("__consumer_offsets");
        let transactions = workload
            .get(&flags::TRANSACTIONS)
            .then_some("__transaction_state");
        let internal = groups.into_iter().chain(transactions).map(Arc::from);
        let others = self.activities.iter().flat_map(|it| it.checked_topics());
        internal.chain(others.map(|it| it.topic)).collect()
    }

    pub(super) async fn await_other_runs(&self) -> Vec<Secondary> {
        let (recorder, mut topics) = (self.session.recorder.clone(), self.topics_in_use());
        topics.extend(self.topics.iter().map(|it| it.topic.clone()));
        self.session
            .sharing
            .ready(Secondary { recorder, topics })
            .await
    }

    /// An executor for the topic of `clients`, and for those of runs that share its faults.
    pub(super) fn executor(
        &self,
        clients: &Clients,
        of_others: Vec<Arc<str>>,
        steps: Arc<dyn nemesis_core::Observer>,
    ) -> Executor {
        let (testbed, backend, spec) = (self.testbed, self.backend, &self.config.workload);
        let of_application = spec.application_topics(clients.stem()).all();
        let aliases = spec.application_topics_in_schedules().all();
        let topics = BTreeSet::from_iter(of_others.into_iter().chain(self.topics_in_use()));
        let elections = self.elections(clients, topics.clone());
        let watched = self.own_connections();
        let mut roles =
            MetadataRoles::of_run(testbed.direct.clone(), watched, clients, self.config);
        roles.aliases = aliases.into_iter().zip(of_application.clone()).collect();
        roles.others = topics;
        roles
            .others
            .extend(of_application.into_iter().map(Arc::from));
        roles.driven.clone_from(&testbed.driven);
        let settings = self.session.config_event.recorded();
        let admin = TopicAdmin::new(
            testbed.direct.clone(),
            clients.clone(),
            elections,
            settings,
            self.limits().recovery().time(),
        );
        if spec.existing_topic().is_none() {
            roles.admin = Some(Box::new(admin));
        }
        let mut slots = clients.slots.clone();
        if let Some(application) = self.activities.iter().find_map(|it| it.application()) {
            slots.get_or_insert_default().add_application(application);
        }
        let mut executor = Executor::new(
            (backend.cluster().or(testbed.proxied.clone()))
                .unwrap_or_else(|| Arc::new(Driverless::default())),
            Arc::new(roles),
            steps,
            // Faults of clients and simulations end with this process.
            (backend.journal()).unwrap_or_else(|| Arc::new(Journal::unwritten())),
        );
        let slots = slots.map(|slots| slots as Arc<dyn ClientControl>);
        executor.clients = slots.or(clients.task_slots().map(|slots| slots as _));
        let shutdown = self.session.shutdown.clone();
        executor.with_interrupt_check(move || shutdown.is_requested())
    }

    fn elections(&self, clients: &Clients, mut others: BTreeSet<Arc<str>>) -> Elections {
        others.extend(self.topics.iter().map(|clients| clients.topic.clone()));
        let brokers = self.own_connections();
        let has_moves = self.config.moves_replicas();
        Elections::new(brokers, clients.topic.clone(), others, has_moves)
    }

    /// The brokers, over connections that nobody else waits for.
    fn own_connections(&self) -> Brokers {
        let direct = &self.testbed.direct;
        let addresses = direct.addresses().map(|(id, at)| (id, at.to_owned()));
        let connector = self.testbed.client_access.access.connector.clone();
        direct.at(addresses).secured(connector)
    }

    /// Records each step of a fault in this run alone.
    pub(super) fn step_recorder(&self) -> StepRecorder {
        StepRecorder {
            recorder: self.session.recorder.clone(),
            observer: self.session.observer.clone(),
            failover: Arc::default(),
            secondaries: Vec::new(),
            upgrades: self.upgrades.clone(),
            moves: MoveWatch::default(),
            returns: self.returns.clone(),
            exits: self.exits.clone(),
            limits: self.limits().clone(),
        }
    }

    /// The time that the schedule allows for a reaction of the cluster, such as an election.
    pub(super) fn longest_wait_for_a_trigger(&self) -> Duration {
        let timeouts = self.config.chains.iter().map(|chain| chain.timeout_ms);
        Duration::from_millis(timeouts.max().unwrap_or(0))
    }

    /// Starts the schedule, whose times count from `start`.
    pub(super) fn start_nemesis(
        &self,
        clients: &Clients,
        start: Instant,
        secondaries: Vec<Secondary>,
    ) -> Nemesis {
        let (session, backend) = (self.session, self.backend);
        let of_others = Vec::from_iter(secondaries.iter().flat_map(|it| it.topics.clone()));
        if self.config.provokes_timeouts() && session.sharing.is_primary() {
            self.limits().begin_faults();
        }
        let limit = self
            .limits()
            .failover()
            .filter(|_| session.sharing.is_primary());
        let failover = FailoverWatch::new(limit, self.config, session.config_event.recorded());
        let failover = Arc::new(Mutex::new(failover));
        let steps = StepRecorder {
            failover: failover.clone(),
            secondaries,
            ..self.step_recorder()
        };
        let mut executor = self.executor(clients, of_others, Arc::new(steps));
        if self.config.ends_at_stall {
            let half_of_limit = self.limits().recovery().time() / 2;
            let longest = half_of_limit.max(self.longest_wait_for_a_trigger());
            executor = executor.with_longest_wait_for_isrs(longest);
        }
        let (stop, stopped) = watch::channel(false);
        let (schedule, stopping) = (session.schedule.clone(), stopped.clone());
        let chains = self.config.chains.clone();
        let foreign = !self.config.is_reference_broker();
        let sharing = session.sharing.clone();
        let execution = async move {
            if !sharing.is_primary() {
                return Some((sharing.executed().await?, None));
            }
            let execution = executor.run_chains(&schedule, &chains, start, stopping, foreign);
            let execution = execution.await;
            sharing.nemesis_ended(execution.error.is_none().then(|| execution.faults.clone()));
            Some((execution.faults, execution.error))
        };
        Nemesis {
            executor: tokio::spawn(execution),
            ambush: backend.spawn_ambush(clients, start, stopped),
            stop,
            failover,
        }
    }

    /// Heals what is in effect, and records why the nemesis gave up, if it did. Returns whether
    /// it may have started a broker.
    pub(super) async fn end_nemesis(&mut self, nemesis: Nemesis) -> bool {
        // In a run that ends normally, an ambush finishes its round.
        if !nemesis.is_over() || self.is_interrupted() {
            nemesis.stop();
        }
        let mut execution = nemesis.executor.await;
        if let Some(ambush) = nemesis.ambush {
            execution = ambush.await.and(execution);
        }
        self.limits().end_faults();
        self.exits.end_faults();
        self.topics[0].end_disturbances();
        if let Some(note) = lock(&nemesis.failover).note() {
            note.print();
            self.session.recorder.note(note);
        }
        let (faults, error) = match execution {
            Ok(Some(execution)) => execution,
            Ok(None) => {
                self.unavailable = true;
                self.testbed_failed("the run whose faults it shares has failed".to_owned());
                return false;
            }
            Err(error) => {
                self.testbed_failed(format!("the nemesis panicked: {error}"));
                return false;
            }
        };
        if let Some(error) = &error
            && !self.is_blocked_by_a_move(error).await
        {
            self.attribute(error, &faults).await;
        }
        if error.is_some() || self.is_interrupted() {
            self.roll_back(&faults).await;
        } else {
            self.note_unfinished_upgrade(&faults);
            // The upgrade went as far as the user had asked.
            self.upgrades.clear();
        }
        self.note_impossible_moves(&faults);
        self.note_unknown_release(&faults);
        self.emit(Event::FaultsEnded(&faults));
        self.summary.executed = Some(faults);
        let has_restarted = self.restart_exited().await;
        self.check_disks_are_used().await;
        has_restarted || error.is_some()
    }

    /// Records a failure of the nemesis as the broker's or the test bed's.
    pub(super) async fn attribute(&mut self, error: &NemesisError, faults: &[ExecutedFault]) {
        // A driver cannot distinguish an exit from a link that is still cut, or from a command that
        // kills, unless it found the broker down before its command.
        let found_down = self.testbed.driven.iter().any(|it| it.found_down());
        let is_managed = !self.config.is_external();
        let an_exit_explains_it = match error {
            // The wait for the library's clients reports a replacement that does not work.
            NemesisError::NotHealed { id, .. }
                if self.config.workload.has_client_library()
                    && faults.iter().any(|one| {
                        one.fault.id == *id && one.fault.action.kind().is_of_clients()
                    }) =>
            {
                return self.record_note(note::Kind::FailureDetail, error);
            }
            NemesisError::NotHealed { id, why, .. } => {
                if let Some(failed) = faults.iter().find(|one| one.fault.id == *id)
                    && let Some(node) = failed.unavailable()
                {
                    let (node, fault) = (node.0, failed.fault.action.kind().title());
                    let what = format!(
                        "broker {node} did not come back after fault {id} ({fault}): {why}"
                    );
                    // The nemesis may have given up early, or have been starved.
                    let wait = match lock(&self.returns).get(id) {
                        Some(wait) => wait.interrupted_by(self.interrupt_check),
                        None => self.wait(self.limits().start()),
                    };
                    return match self.testbed.ready(wait).await {
                        Ok(()) => self.nemesis_failed(format!("{what}; it came back later")),
                        Err(NotReady::Late { proof, .. }) => {
                            self.broker_unavailable(Some(node), proof.described(what))
                                .await;
                        }
                        Err(error) => self.nemesis_failed(format!("{what}; {error}")),
                    };
                }
                is_managed
            }
            // Only the reference broker promises to exit after a failed fsync.
            NemesisError::NoEffect { fault, why, .. }
                if self.config.is_reference_broker() && fault == FaultKind::SyncError.name() =>
            {
                return self.violations.note(GOES_ON_AFTER_FAILED_SYNC, why.clone());
            }
            NemesisError::NoEffect { .. } => is_managed,
            NemesisError::Cluster { fault, .. } => is_managed && fault == FaultKind::Pause.name(),
            _ => false,
        };
        // A fault cannot be applied to a broker that has exited, and the test bed is not to blame.
        let was_restarted =
            matches!(error, NemesisError::NoEffect { id, .. } if self.exits.has_exit_since(*id));
        if (an_exit_explains_it || found_down) && (self.restart_exited().await || was_restarted) {
            self.record_note(note::Kind::FailureDetail, error);
        } else {
            self.nemesis_failed(error.to_string());
        }
    }

    fn nemesis_failed(&mut self, why: String) {
        if self.is_explained_by_a_crash(&why) {
            return;
        }
        let value = json!({"fault": "nemesis", "id": 0, "step": "failed", "targets": []});
        let event =
            history::Event::new(Process::Nemesis, Kind::Fail, "nemesis", Value::Json(value));
        let error = json!({"code": "NEMESIS", "message": why});
        self.session.recorder.record(event.with_error(Some(error)));
        self.summary.testbed_failures.push(why);
    }
}
