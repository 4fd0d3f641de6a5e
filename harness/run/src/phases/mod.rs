//! The run loop. Its phases are setup, main, healed, drain, restart, drain-again and audit.
//!
//! In a simulation, the order in which this code spawns tasks and sends requests decides what every
//! seed's history is. Prefer `biased` selects, which draw no random number.

mod broker_ids;
mod cases;
mod changes;
mod cleaning;
mod disks;
mod exits;
mod failover;
mod failures;
mod faults;
mod fetches;
mod final_reads;
mod inspection;
mod main_phase;
mod manual;
mod protocols;
mod replicas;
mod restarts;
mod silence;

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;

use checker_history::application::{DESTINATIONS, INPUT_TOPIC};
use checker_history::limits::LIMITS;
use harness_base::history::Recorder;
use harness_base::limits::{InterruptCheck, Limit, Limits, Wait};
use harness_base::note::{self, Note};
use harness_kafka::kafka::requests::RequestLog;
use harness_workload::clients::ProtocolViolations;
use harness_workload::sampler::{Ends, Sampler};
use harness_workload::traffic::Clients;
use harness_workload::traffic::plan::{Plan, PlanSpec};
use harness_workload::workloads::{self, Activity, Context, Stage, Workload, WorkloadSpec};
use nemesis_core::Schedule;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::backend::Backend;
use crate::config::{CONFORM, Config, IGNORE_ACKED_OFFSETS};
use crate::event::{Event, Observer};
use crate::outcome::Summary;
use crate::settings::ConfigEvent;
use crate::sharing::Sharing;
use crate::shutdown::{Shutdown, ShutdownSignal};
use crate::testbed::{self, SettingsRefused, SeveralLeaders, Testbed};

use crate::flags;
use changes::UpgradeReminders;
pub(crate) use manual::Orders;
pub use manual::{Order, Reply};

/// How often the loop polls a condition.
pub(crate) const TICK: Duration = Duration::from_millis(100);

/// The place among the run's topics of the one to which processors write.
const OUTPUT: usize = 1;

/// What a run has before it has a cluster.
pub(crate) struct Session<'a> {
    pub config: &'a Config,
    pub schedule: &'a Schedule,
    pub observer: Observer,
    pub recorder: Recorder,
    pub config_event: ConfigEvent,
    pub shutdown: ShutdownSignal,
    pub sharing: Sharing,
    /// What serves `harness fault` while the cluster stays up after the run.
    pub after_the_run: Mutex<Option<Orders>>,
}

impl Session<'_> {
    /// Awaits `work`. Meanwhile it shuts the run down at the first `violation` if `fail_fast` is
    /// set, and records a shutdown, so that the checker blames no broker for what was left undone.
    pub async fn supervise<T>(
        &self,
        work: impl Future<Output = T>,
        violation: impl Fn() -> Option<String>,
    ) -> T {
        let watch = async {
            while self.config.get(&flags::FAIL_FAST) && !self.shutdown.is_requested() {
                sleep(TICK).await;
                if let Some(violation) = violation() {
                    (self.observer)(Event::FailFast(&violation));
                    self.shutdown.request(Shutdown::Graceful);
                }
            }
            self.shutdown.reached(Shutdown::Graceful).await;
            self.config_event.recorded();
            self.recorder.enter("interrupted");
            std::future::pending().await
        };
        tokio::select! {
            biased;
            never = watch => never,
            result = work => result,
        }
    }

    /// Runs all phases on a cluster that began to start at `began`. Failures are recorded.
    pub async fn run(&self, testbed: &Testbed, backend: &dyn Backend, began: Instant) -> Summary {
        let shutdown = &self.shutdown;
        // A simulation that fails is run again for its logs, so the others need not pay for them.
        let requests = match self.config.is_simulated() {
            true => RequestLog::current(),
            false => Some(RequestLog::of_process()),
        };
        let mut run = Run {
            session: self,
            interrupt_check: &|| shutdown.is_requested(),
            abort_check: &|| shutdown.get() == Shutdown::Abort,
            config: self.config,
            testbed,
            backend,
            topics: Vec::new(),
            probes: Vec::new(),
            workload: self.config.workload.clone(),
            activities: Vec::new(),
            high_watermarks: Ends::default(),
            violations: ProtocolViolations::recorded_by(self.recorder.clone()),
            summary: Summary::default(),
            crashes: Vec::new(),
            cases: BTreeSet::new(),
            unavailable: false,
            nothing_to_read: false,
            has_read_in_vain: false,
            socket: None,
            returns: faults::Returns::default(),
            exits: exits::ExitWatch::default(),
            followers: inspection::Followers::default(),
            upgrades: UpgradeReminders::new(self.config.is_external()),
        };
        if let Err(error) = Box::pin(run.phases(began)).await {
            run.summary.settings_refused = error.downcast_ref().map(SettingsRefused::to_string);
            // The cluster responds, but the run could not begin on it.
            let is_up = run.summary.notes.contains_key("ready-seconds");
            let may_be_a_defect = is_up
                && run.topics.is_empty()
                && run.summary.settings_refused.is_none()
                && !self.config.is_reference_broker()
                && !run.is_interrupted()
                && self.config.workload.existing_topic().is_none()
                && self.config.text(&CONFORM).is_none()
                && !error.is::<broker_ids::UnknownBroker>()
                && !error.is::<SeveralLeaders>();
            // An error code such as UNKNOWN_SERVER_ERROR leaves the reason to the log.
            if may_be_a_defect
                && let Some(cluster) = testbed.runtime.as_deref()
                && cluster.kind() != harness_cluster::runtime::RuntimeKind::External
                && let Some(node) = cluster.nodes().first()
            {
                notice!("{}", cluster.log_tail_of(*node));
            }
            let hint = if may_be_a_defect {
                "; `harness conform` shows what works on this cluster"
            } else {
                ""
            };
            let error = testbed::with_expired_limit(error, testbed.limits());
            run.testbed_failed(format!("{error:#}{hint}"));
        }
        run.record_unanswered_request();
        run.note_refused_calls().await;
        if let Some(why) = run.limits().own_failure() {
            run.testbed_failed(why);
        }
        run.record_crashes();
        run.summary.requests = requests.map(|log| run.requests_in(&log));
        let mut summary = run.summary;
        summary.violations.extend(run.violations.take());
        let topics = run.topics.iter().map(|clients| clients.topic.to_string());
        let created = run.activities.iter().flat_map(|it| it.created());
        let created = created.filter(|name| run.topics.iter().all(|it| *it.topic != **name));
        summary.topics.extend(topics.chain(created));
        if let Some(clients) = run.topics.first() {
            summary.codec_refused = clients.was_codec_refused.load(Ordering::Relaxed);
            summary.acknowledged = clients.stats.acknowledged.load(Ordering::Relaxed);
        }
        summary
    }
}

/// The state that the phases share.
struct Run<'a> {
    session: &'a Session<'a>,
    interrupt_check: InterruptCheck<'a>,
    abort_check: InterruptCheck<'a>,
    config: &'a Config,
    testbed: &'a Testbed,
    backend: &'a dyn Backend,
    /// The clients of each topic.
    topics: Vec<Clients>,
    /// For each topic, the writes that test whether it has recovered.
    probes: Vec<Plan>,
    /// That of `config`, without what the brokers' versions cannot carry.
    workload: WorkloadSpec,
    activities: Vec<Box<dyn Activity>>,
    high_watermarks: Ends,
    violations: ProtocolViolations,
    summary: Summary,
    /// The backend's crashes that are in the history already.
    crashes: Vec<harness_cluster::runtime::sim::Ended>,
    /// The names of the conformance cases that have been recorded.
    cases: BTreeSet<String>,
    /// A broker did not come back after a fault or the restart.
    unavailable: bool,
    /// Final reads are pointless: no message was acknowledged, or no broker serves them.
    nothing_to_read: bool,
    /// A final read has waited for the whole limit, without reaching the end of a partition.
    has_read_in_vain: bool,
    /// Where `harness fault` waits for the main phase.
    socket: Option<manual::Socket>,
    upgrades: UpgradeReminders,
    returns: faults::Returns,
    exits: exits::ExitWatch,
    followers: inspection::Followers,
}

impl<'a> Run<'a> {
    async fn phases(&mut self, began: Instant) -> anyhow::Result<()> {
        self.testbed.started(self.interrupt_check).await?;
        if !self.config.is_simulated() && self.session.sharing.is_primary() {
            self.testbed.measure_response_time().await;
        }
        self.limits().allow_for_response_times();
        // Refusals so far came from brokers that were still starting, or from ports only tried.
        let access = &self.testbed.client_access.access;
        access.take_refusals();
        let seconds = began.elapsed().as_secs_f64();
        self.summary.note("ready-seconds", json!(seconds));
        if !self.config.is_simulated() {
            self.emit(Event::Ready(&self.testbed.bootstrap));
        }
        if let Some(cases) = self.config.get(&CONFORM) {
            return self.conform(&cases).await;
        }
        if let Some(cluster) = self.backend.cluster() {
            broker_ids::check(self.session.schedule, &cluster.nodes())?;
        }
        self.sync_disks().await;
        let _exits = self.watch_exits();
        self.backend.prepare_nodes(self.session.schedule).await?;
        let workload = self.create_topics().await?;

        let (stop, stopped) = watch::channel(false);
        let recorder = &self.session.recorder;
        let background = self.backend.spawn_background(recorder, stopped.clone());
        let searches = workload.spec.get(&flags::TRANSACTIONS);
        let sampler = self.sampler(0).spawn(searches, stopped);
        let coordinators = self.follow_coordinators();
        self.follow_logs();
        // Without optimisation, every caller would keep several copies of this future on its stack.
        let result = Box::pin(self.test(&workload)).await;
        drop(coordinators);
        stop.send_replace(true);
        sampler.await?;
        background.await?;
        self.examine_testbed().await;
        // What clients could not see while they were locked out says nothing about the cluster.
        for why in access.take_refusals() {
            self.testbed_failed(format!(
                "clients could not authenticate during the run: {why}"
            ));
        }
        self.session.sharing.await_secondaries().await;
        match result? {
            Some(_) if self.is_interrupted() => Ok(()),
            Some(topics) => self.audit(&topics).await,
            None => self.compare_replicas().await,
        }
    }

    /// The phases in which clients run. Returns the topics to audit, if there is to be an audit.
    async fn test(&mut self, workload: &Context) -> anyhow::Result<Option<crate::audit::Topics>> {
        self.socket = self.open_socket();
        self.reach(Stage::Setup, workload).await?;
        match self.config.get(&flags::WORKLOAD) {
            Workload::LargeBatch => self.large_batches(workload).await?,
            _ => self.main_phase(workload).await?,
        }
        workload.note_what_never_happened();
        self.exits.end_faults();
        self.reach(Stage::Finish, workload).await?;
        if workload.spec.processors() > 0 && !self.nothing_to_read && self.recover(OUTPUT).await {
            self.await_end_of_transactions(OUTPUT).await;
        }
        if self.is_healthy() {
            workload.retry_transactional_ids().await;
        }
        for clients in Vec::from_iter(self.activities.iter().flat_map(|it| it.checked_topics())) {
            self.add_probes(clients.partitions);
            self.topics.push(clients);
            if self.is_healthy() {
                self.recover(self.topics.len() - 1).await;
            }
        }
        self.record_replica_fetches().await;
        self.await_cleaning().await;
        Box::pin(self.final_reads(workload)).await?;
        let topics = self.topics_to_audit().await;
        self.reach(Stage::Teardown, workload).await?;
        Ok(topics)
    }

    /// Creates the topics, and begins the history with the settings in force.
    async fn create_topics(&mut self) -> anyhow::Result<Context> {
        let (mut config, session) = (self.config.clone(), self.session);
        let mut lacking = self.leave_out_what_is_lacking(&mut config).await?;
        let mut application_topics = Vec::new();
        let (config, spec) = (&config, self.settle_protocols(&config).await?);
        let (mut replicas, mut accepted) = Default::default();
        self.workload = config.workload.clone();
        self.activities = workloads::activities(&self.workload);
        self.backend.add_activities(&mut self.activities);
        let mut names = self.backend.claim_topics()?;
        if spec.processors() < self.config.workload.processors() {
            names.truncate(OUTPUT);
        }
        for name in names {
            let topic = self
                .testbed
                .provide_topic(&name, config, &session.shutdown)
                .await?;
            self.add_probes(topic.partitions);
            (replicas, accepted) = topic.created_with.clone();
            if let Some(first) = self.topics.first() {
                self.topics.push(first.on_topic(topic.name));
                continue;
            }
            if !config.is_leaderless() && !config.is_known_to_have_leaders() {
                let checked = self
                    .testbed
                    .check_for_one_leader(&topic.name, topic.partitions);
                lacking.extend(checked.await?);
            }
            let mut settings = session.config_event.planned.clone();
            self.correct_flags(&mut settings, &spec);
            (settings["idempotence"], settings["profile"]) =
                (json!(spec.is_idempotent()), json!(config.profile()));
            if let Some(version) = spec.transaction_version() {
                settings[workloads::TRANSACTION_VERSION.name] = json!(version.level());
            }
            let stem = topic
                .shared
                .as_ref()
                .map_or(&topic.name, |it| &it.stem)
                .clone();
            let of_application = spec.application_topics(&stem);
            if let Some(input) = &of_application.input {
                settings[INPUT_TOPIC] = json!(input);
            }
            if let Some(destinations) = spec.application.declared_destinations() {
                settings[DESTINATIONS] = json!(destinations);
            }
            for name in of_application.all() {
                let provided = self.testbed.provide_application_topic(
                    (&name, &stem),
                    config,
                    &session.shutdown,
                );
                let provided = provided.await?;
                if provided.shared.is_none() && !name.starts_with(&*stem) {
                    self.backend.note_application_topic(&name);
                    self.summary.application_topics.push(name);
                }
                lacking.extend(
                    provided
                        .notes
                        .iter()
                        .filter(|it| !topic.notes.contains(it))
                        .cloned(),
                );
                application_topics.push(provided);
            }
            let notes = self.backend.query_settings(&mut settings, &topic).await;
            self.limits().allow_for_response_times();
            settings[LIMITS] = self.limits().to_json();
            session.config_event.record(settings);
            for note in notes.into_iter().chain(lacking.drain(..)) {
                note.print();
                session.recorder.note(note);
            }
            let access = &self.testbed.client_access.access;
            let mut settings = config.client_settings(&self.testbed.bootstrap, access);
            settings.options.breaches = self.violations.clone();
            config.apply_limits(self.limits(), session.schedule, &mut settings);
            let (recorder, identity) = (session.recorder.clone(), self.backend.identity());
            let mut clients =
                Clients::new(recorder, settings, topic.name, topic.partitions, identity);
            clients.trusts_acked_offsets = !spec.get(&IGNORE_ACKED_OFFSETS);
            clients.brokers = Some(self.testbed.brokers.clone());
            self.topics.push(clients.sharing(topic.shared));
        }
        let mut clients = self.topics[0].clone();
        if session.schedule.needs_clients() {
            clients = clients.exposed_to_faults();
        }
        let (brokers, shutdown) = (self.testbed.brokers.clone(), session.shutdown.clone());
        let interrupted = move || shutdown.is_requested();
        let output = self.topics.get(OUTPUT).filter(|_| spec.processors() > 0);
        let mut context = Context::new(&spec, config.seed, clients, brokers, interrupted);
        if !config.is_simulated() {
            context.learn_session_timeout().await;
        }
        for topic in application_topics {
            context.add_application_topic(&topic.name, topic.partitions, topic.shared);
        }
        Ok(context
            .with_output(output.cloned())
            .created_with(replicas, accepted)
            .with_deployment(self.backend.deploy_application().await?)
            .in_folder(self.backend.folder()))
    }

    /// Prepares the probes of the next topic.
    fn add_probes(&mut self, partitions: i32) {
        let plans = self.plan_spec(self.topics.len(), partitions);
        self.probes.push(Plan::new(&plans, plans.writers - 1));
    }

    /// Calls every activity.
    async fn reach(&mut self, stage: Stage, workload: &Context) -> anyhow::Result<()> {
        for index in 0..self.activities.len() {
            let stall = self.activities[index].at(stage, workload).await?;
            if let Some(proof) = stall.filter(|_| !self.is_interrupted()) {
                self.not_recovered(proof);
            }
        }
        Ok(())
    }

    fn enter(&self, phase: &str) -> anyhow::Result<()> {
        self.record_unanswered_request();
        self.session.recorder.enter(phase);
        self.emit(Event::Phase(phase));
        Ok(self.session.recorder.flush()?)
    }

    fn emit(&self, event: Event<'_>) {
        (self.session.observer)(event);
    }

    fn record_note(&self, kind: note::Kind, text: impl ToString) {
        self.session.recorder.note(Note::new(kind, text));
    }

    fn limits(&self) -> &'a Limits {
        self.testbed.limits()
    }

    /// Begins a wait that an interrupt ends.
    fn wait(&self, limit: Limit) -> Wait<'a> {
        limit.wait(self.interrupt_check)
    }

    /// Begins a wait for something that an interrupted run still needs, to clean up.
    fn wait_unless_aborted(&self, limit: Limit) -> Wait<'a> {
        limit.wait(self.abort_check)
    }

    fn is_interrupted(&self) -> bool {
        self.session.shutdown.is_requested()
    }

    fn is_aborted(&self) -> bool {
        self.session.shutdown.get() == Shutdown::Abort
    }

    fn plan_spec(&self, topic: usize, partitions: i32) -> PlanSpec {
        let seed = self.config.seed.wrapping_add((topic as u64) << 48);
        self.workload.plan_spec(seed, partitions)
    }

    fn sampler(&self, topic: usize) -> Sampler {
        let clients = &self.topics[topic];
        Sampler {
            brokers: self.testbed.brokers.clone(),
            recorder: clients.recorder.clone(),
            topic: clients.topic.clone(),
            partitions: clients.partitions,
            ends: self.high_watermarks.clone(),
        }
    }
}
