//! A run against processes or containers: its folder, its journal of faults, and the start and end
//! of its cluster.
//!
//! Invariant: once the cluster is up, it is always taken down again (unless it is to be kept), and
//! the history is always finished and checked.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail};
use async_trait::async_trait;
use checker_history::observation::TESTBED_FAILURE;
use checker_verdict::{Conclusion, Verdict};
use futures_util::future::OptionFuture;
use harness_base::capture;
use harness_base::containers::Deployment;
use harness_base::folder::Folder;
use harness_base::history::{self, FINAL_PHASE, Recorder};
use harness_base::interrupt::{self, Leftover, Reminder};
use harness_base::note::{self, Note};
use harness_base::payload;
use harness_base::seed::{self, Use};
use harness_base::threads::lock;
use harness_cluster::artifacts::Artifacts;
use harness_cluster::runtime::docker::application::{self, Deployed};
use harness_cluster::runtime::driver::{Driven, DriverRun};
use harness_cluster::runtime::{ClusterSpec, RuntimeError, RuntimeKind, namespaces};
use harness_cluster::target::Target;
use harness_kafka::secure::claim::Claim;
use harness_kafka::secure::concealed;
use harness_kafka::wire::odd::Odd;
use harness_workload::sampler;
use nemesis_core::journal::Owner;
use nemesis_core::{Cluster, Journal, NodeId, Schedule};
use serde_json::{Value as Json, json};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::audit::{self, Topics};
use crate::backend::{Backend, Stop};
use crate::config::{Config, MAX_VERSIONS};
use crate::event::{Event, Observer};
use crate::flags;
use crate::leftovers::journal_dir;
use crate::outcome::{self, Outcome, Summary};
use crate::phases::Session;
use crate::points::Watch;
use crate::proxies::Proxies;
use crate::results::stored::BROKER_DATA;
use crate::safety::{ALLOW_OUTSIDE_ACCESS, Restarts};
use crate::settings::{self, ConfigEvent};
use crate::sharing::Sharing;
use crate::shutdown::{Shutdown, ShutdownSignal};
use crate::source::ClusterSource;
use crate::testbed::{self, Testbed, Topic};
use crate::{build, footprint, setup, suspicions};

pub const METRICS: &str = "metrics.jsonl";
const REMOVED_WITHIN: Duration = Duration::from_secs(10);

pub fn run(config: &Config, schedule: &Schedule, observer: Observer) -> anyhow::Result<Outcome> {
    let source = ClusterSource::of(config, &schedule.spec.kinds)?;
    // A program that uses the library has not asked yet.
    if let ClusterSource::Driver(open) = &source {
        let checked = Restarts { config, open }.check_run(&schedule.faults);
        checked.map_err(anyhow::Error::msg)?;
    }
    concealed::wipe_command_line()?;
    let tokio = runtime()?;
    let outcome = tokio.block_on(async {
        let of_signals = observer.clone();
        let shutdown = ShutdownSignal::listen(move |level| of_signals(Event::Interrupted(level)));
        let shutdown = shutdown.context("cannot install signal handlers")?;
        let signals = (shutdown, Sharing::default());
        run_on(config, schedule, (&source, None), observer, signals).await
    });
    // A request to a broker that never responds must not keep the process alive.
    tokio.shutdown_background();
    outcome
}

pub fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    let mut tokio = tokio::runtime::Builder::new_multi_thread();
    let tokio = tokio.worker_threads(2).enable_all().build();
    tokio.context("cannot start the async runtime")
}

/// Runs on the `reused` cluster, or else on a cluster of its own.
pub async fn run_on(
    config: &Config,
    schedule: &Schedule,
    (source, reused): (&ClusterSource, Option<&RealCluster>),
    observer: Observer,
    (shutdown, sharing): (ShutdownSignal, Sharing),
) -> anyhow::Result<Outcome> {
    let folder = config.open_folder()?;
    let began = Instant::now();
    config
        .workload
        .get(&MAX_VERSIONS)
        .unwrap_or_default()
        .enforce();
    let reason = match source {
        ClusterSource::Managed(managed) => Some(managed.why.clone()),
        ClusterSource::Driver(open) => Some(format!("controlled by {}", open.driver.name())),
        ClusterSource::Bootstrap(_) => None,
    };
    observer(Event::Started {
        folder: &folder,
        runtime: source.runtime_name(),
        reason: reason.as_deref(),
        broker: source.broker(),
    });
    let path = folder.file("history.jsonl");
    let began_at = SystemTime::now();
    let (recorder, writer, violation) =
        history::start_watched(&path, settings::online_checker(config))?;
    let faults = schedule.faults.iter();
    let faults = faults
        .filter(|it| sharing.is_primary() || Sharing::covers(it))
        .count();
    let planned = settings::planned(config, Some(source), faults);
    let session = Session {
        config,
        schedule,
        observer,
        config_event: ConfigEvent::new(recorder.clone(), planned),
        recorder,
        shutdown,
        sharing,
        after_the_run: Default::default(),
    };
    let (mut summary, mut cluster) = (Summary::default(), None);
    let work = async {
        let cluster = match reused {
            Some(reused) => reused,
            None => cluster.insert(RealCluster::start(config, schedule, source, &folder).await?),
        };
        let run = RealRun::new(config, cluster, (&folder, &session.sharing));
        let ended = session
            .unless_crashed(&cluster.testbed, session.run(&cluster.testbed, &run, began))
            .await;
        let ended = ended.map(|it| summary = it);
        summary.points = run.end_watch().await;
        session.sharing.await_secondaries().await;
        run.remove_application(&mut summary).await;
        run.tidy_up(&mut summary).await;
        ended.map_err(anyhow::Error::msg)
    };
    let supervised = session.supervise(work, || violation.borrow().clone());
    // The checksums take a while, so they are computed during the run.
    let of_harness = tokio::task::spawn_blocking(build::of_harness);
    let (result, build) = tokio::join!(supervised, build::of_brokers(config, source));
    summary.settings = session.config_event.recorded().clone();
    if let Err(error) = result {
        let why = format!("{error:#}");
        session.recorder.observe(TESTBED_FAILURE, &why);
        summary.testbed_failures.push(why);
    }
    summary.interrupted = session.shutdown.is_requested();
    let stays_up = config.workload.stays_up() && summary.testbed_failures.is_empty();
    if let Some(cluster) = cluster
        .as_ref()
        .filter(|_| stays_up && !summary.interrupted)
    {
        cluster.testbed.limits().begin_faults();
        (session.observer)(Event::StaysUp(&cluster.testbed.bootstrap));
        let orders = lock(&session.after_the_run).take();
        let end = session.shutdown.reached(Shutdown::Graceful);
        match orders {
            Some(orders) => _ = orders.serve(end).await,
            None => end.await,
        }
    }
    session.recorder.enter(FINAL_PHASE);
    let mut written = Ok(());
    if let Err(error) = writer.finish() {
        written = history::append_failure(&path, &summary.settings, &error.to_string());
        summary.testbed_failures.push(error.to_string());
    }
    (session.observer)(Event::Checking(&summary.testbed_failures));
    // The primary may have to wait for this run before it goes on.
    session.sharing.leave();
    let checked = tokio::task::spawn_blocking(move || outcome::check(&path)).await;
    let is_kept = config.get(&flags::KEEP);
    let is_held = is_kept && cluster.iter().any(RealCluster::ends_with_harness);
    if let (Some(cluster), Ok(Ok(verdict))) = (&cluster, &checked) {
        cluster.save_data_of_failure(verdict, &folder).await;
        if is_held && !session.shutdown.is_requested() {
            cluster.hold(verdict, &session).await;
        }
    }
    let driven = cluster
        .as_ref()
        .and_then(|cluster| cluster.testbed.driven.as_deref());
    let earlier_lines = driven.map(suspicions::EarlierLines::of).unwrap_or_default();
    // The history has ended, so a failure to clean up is only a warning.
    if let Some(cluster) = cluster
        && let Err(error) = cluster.leave(is_kept && !is_held).await
    {
        warning!(LeftBehind, "{error:#}");
        summary.note("warnings", json!([format!("{error:#}")]));
    }
    let checked = checked?;
    written.context("the history is incomplete")?;
    capture::catch_up();
    let executed = summary.executed.as_deref().unwrap_or_default();
    summary.suspicions.extend(suspicions::of_restarts(executed));
    summary
        .suspicions
        .extend(suspicions::in_logs(config, folder.path(), &earlier_lines));
    of_harness.await?;
    let setup = setup::setup(config, schedule, &summary.settings, build.as_deref());
    summary.setup = Some(setup);
    summary.build = build;
    summary.broker = source.broker().map(Artifacts::describe);
    summary.interrupted |= session.shutdown.is_requested() && !stays_up && !is_held;
    summary.elapsed = began.elapsed();
    summary.began_at = Some(began_at);
    let mut outcome = Outcome::in_folder(checked?, folder, summary);
    if reused.is_none() {
        outcome.add_exceptions();
    }
    Ok(outcome)
}

/// A running cluster.
pub struct RealCluster {
    pub testbed: Testbed,
    journal: Option<Arc<Journal>>,
}

/// One run on it.
struct RealRun<'a> {
    config: &'a Config,
    folder: &'a Folder,
    testbed: &'a Testbed,
    journal: Option<Arc<Journal>>,
    identity: u64,
    sharing: &'a Sharing,
    /// One for each topic that the application has named, and that only this run removes.
    application_topics: Mutex<Vec<Reminder>>,
    /// The containers of the user's application.
    deployed: Mutex<Option<Arc<Deployed>>>,
    watch: Mutex<Option<Watch>>,
}

/// Runs of one seed and one second in two folders must not share container names.
fn run_id(folder: &Folder) -> String {
    let hash = crc32c::crc32c(folder.path().as_os_str().as_encoded_bytes()) & 0xFFFF;
    format!("{}-{hash:04x}", folder.name().to_lowercase())
}

impl RealCluster {
    /// Starts a managed cluster, or joins an external one.
    pub async fn start(
        config: &Config,
        schedule: &Schedule,
        source: &ClusterSource,
        folder: &Folder,
    ) -> anyhow::Result<Self> {
        let run_id = run_id(folder);
        let owner = Owner {
            run: run_id.clone(),
            runtime: source.runtime_name().to_owned(),
            dir: std::path::absolute(folder.path())?,
            pid: std::process::id(),
        };
        // The journal comes first: its lock shows other runs that this one is alive.
        let open_journal = || {
            let journal = Journal::open(&journal_dir(&config.get(&flags::OUT)), &owner);
            journal.context("the fault journal cannot be written")
        };
        let needs_wire = schedule.needs_wire()
            || config.workload.asks_for_proxy()
            || config.get(&MAX_VERSIONS).is_some();
        let limits = config.limits();
        let (testbed, journal) = match source {
            ClusterSource::Managed(managed) => {
                let journal = open_journal()?;
                let spec = ClusterSpec {
                    run_id,
                    nodes: config.get(&flags::BROKERS),
                    dir: folder.path().to_owned(),
                    journal: journal.path().to_owned(),
                    program: config.broker().program(),
                    image: config.get(&flags::IMAGE),
                    disks: schedule.needs_disks(),
                    clocks: schedule.needs_clocks(),
                    wire: needs_wire || !config.oddities().is_empty(),
                    odd: Odd::new(&config.oddities(), config.seed),
                    broker_args: testbed::broker_args(config),
                    connector: None,
                    private: None,
                };
                let testbed = Testbed::start(managed, &spec, &config.clients(), &limits).await;
                (testbed, Some(journal))
            }
            ClusterSource::Driver(open) => {
                let (journal, driver) = (open_journal()?, open.driver.clone());
                let mut kinds = Vec::from_iter(schedule.faults.iter().map(|it| it.action.kind()));
                // A fault between brokers begins with a reset, and needs the same agents.
                kinds.extend(
                    schedule
                        .needs_peer_proxy()
                        .then_some(nemesis_core::FaultKind::Reset),
                );
                let mut run = DriverRun::new(run_id, folder.path(), journal.path(), kinds);
                run.limits = limits.clone();
                let testbed = Testbed::driven(driver, &run, &journal, config, &limits).await;
                (testbed, Some(journal))
            }
            ClusterSource::Bootstrap(at) => {
                let clients = &config.clients();
                let proxied = needs_wire;
                let testbed =
                    Testbed::external(at, clients, &config.get(&flags::OUT), proxied, &limits)
                        .await;
                (testbed, None)
            }
        };
        let journal = journal.map(Arc::new);
        let mut testbed = match testbed {
            Ok(testbed) => testbed,
            // The journal stays if something is left for the next run to remove.
            Err(error) => {
                let is_left = matches!(error.downcast_ref(), Some(RuntimeError::Left { .. }));
                if let Err(error) = close(journal.filter(|_| !is_left)) {
                    warning!(LeftBehind, "{error:#}");
                }
                return Err(testbed::with_expired_limit(error, &limits));
            }
        };
        testbed.is_leaderless = config.is_leaderless();
        testbed.client_access.access.report();
        Ok(Self { testbed, journal })
    }

    /// Copies the brokers' data into the folder of a run that blames them.
    pub async fn save_data_of_failure(&self, verdict: &Verdict, folder: &Folder) {
        let is_failure = matches!(verdict.verdict, Conclusion::Invalid | Conclusion::Stalled);
        let Some(runtime) = self.testbed.runtime.as_ref().filter(|_| is_failure) else {
            return;
        };
        for node in runtime.nodes() {
            let copy = folder.file(BROKER_DATA).join(node.0.to_string());
            if let Err(error) = runtime.save_data(node, &copy).await {
                warning!(
                    IllustrationMissing,
                    "the data of {node:#} was not kept: {error}"
                );
            }
        }
    }

    fn ends_with_harness(&self) -> bool {
        let runtime = self.testbed.runtime.as_ref();
        runtime.is_some_and(|runtime| !runtime.kind().can_keep())
    }

    /// Keeps such a cluster up until a signal.
    async fn hold(&self, verdict: &Verdict, session: &Session<'_>) {
        if let Err(error) = self.testbed.start_stopped().await {
            warning!(Occurrence, "not every broker serves clients: {error:#}");
        }
        notice!("{}", verdict.headline());
        let runtime = self.testbed.runtime.as_ref();
        if runtime.is_some_and(|runtime| runtime.kind() == RuntimeKind::Namespaces) {
            notice!("to reach the brokers, run: {}", namespaces::entry_command());
        }
        (session.observer)(Event::StaysUp(&self.testbed.bootstrap));
        session.shutdown.reached(Shutdown::Graceful).await;
    }

    /// Takes the cluster down, or leaves it running for the user.
    pub async fn leave(self, keep: bool) -> anyhow::Result<()> {
        let testbed = &self.testbed;
        if !keep {
            if let Err(error) = testbed.down().await {
                bail!(
                    "the cluster could not be removed: {error:#}; run `harness heal` to try again"
                );
            }
            return close(self.journal);
        }
        // While the journal is open, no other run takes this cluster for a leftover.
        let kept = testbed.keep().await;
        let closed = close(self.journal);
        kept.context("the cluster could not be kept")?;
        match testbed.claim.as_ref().map(Claim::bootstrap) {
            Some(at) => notice!("the run's topics are left on the cluster at {at}"),
            None => {
                let at = testbed.runtime.as_ref().map(|it| it.bootstrap());
                let at = at.unwrap_or_default();
                notice!("the cluster is left running at {at}; `harness heal` removes it");
            }
        }
        closed
    }
}

impl<'a> RealRun<'a> {
    fn new(
        config: &'a Config,
        on: &'a RealCluster,
        (folder, sharing): (&'a Folder, &'a Sharing),
    ) -> Self {
        // Not from the seed alone: a replay on a kept cluster must not accept old messages.
        let drawn: u64 = rand::Rng::random(&mut seed::stream(config.seed, Use::Identity, 0));
        Self {
            config,
            folder,
            sharing,
            testbed: &on.testbed,
            journal: on.journal.clone(),
            application_topics: Mutex::default(),
            deployed: Mutex::default(),
            watch: Mutex::default(),
            identity: drawn ^ jiff::Timestamp::now().as_nanosecond() as u64,
        }
    }

    /// Returns how often each point has occurred during the run.
    async fn end_watch(&self) -> BTreeMap<String, u64> {
        let watch = lock(&self.watch).take();
        match watch {
            Some(watch) => watch.end().await,
            None => BTreeMap::new(),
        }
    }

    async fn remove_application(&self, summary: &mut Summary) {
        let deployed = lock(&self.deployed).take();
        if let Some(deployed) = deployed
            && let Err(why) = deployed.remove().await
        {
            let warning = format!(
                "the application's containers could not be removed: {why}; run `harness heal` to \
                 try again"
            );
            warning!(LeftBehind, "{warning}");
            summary.note("warnings", json!([warning]));
        }
    }

    /// On an external cluster, stores the brokers' logs and removes the run's topics and groups.
    async fn tidy_up(&self, summary: &mut Summary) {
        let (Some(claim), true) = (&self.testbed.claim, self.sharing.is_primary()) else {
            return;
        };
        if let Some(driven) = &self.testbed.driven {
            for failure in driven.gather_logs().await {
                warning!(IllustrationMissing, "{failure}");
            }
        }
        if self.config.get(&flags::KEEP) {
            if let Err(error) = claim.give_up() {
                warning!(LeftBehind, "{error:#}");
            }
            return;
        }
        let (named, brokers) = (&summary.application_topics, &self.testbed.brokers);
        if !named.is_empty()
            && let Err(error) = brokers.delete_topics(named, REMOVED_WITHIN).await
        {
            warning!(
                LeftBehind,
                "left on the cluster, remove by hand: topics {} ({error})",
                named.join(", ")
            );
        }
        let mut created = summary.topics.clone();
        created.retain(|topic| self.config.workload.existing_topic() != Some(topic));
        let note = match claim.remove(&self.testbed.brokers).await {
            Ok(_) => json!({"removed": created}),
            Err(error) => {
                warning!(LeftBehind, "{error:#}");
                json!({"left": created, "why": error.to_string()})
            }
        };
        summary.note("topics", note);
    }
}

fn close(journal: Option<Arc<Journal>>) -> anyhow::Result<()> {
    let journal = journal.and_then(Arc::into_inner);
    let closed = journal.map_or(Ok(()), Journal::close);
    closed.context("the fault journal cannot be removed")
}

#[async_trait(?Send)]
impl Backend for RealRun<'_> {
    fn cluster(&self) -> Option<Arc<dyn Cluster>> {
        Some(
            self.testbed
                .runtime
                .clone()
                .filter(|_| self.sharing.is_primary())?,
        )
    }

    fn journal(&self) -> Option<Arc<Journal>> {
        self.journal.clone()
    }

    fn folder(&self) -> Option<&Path> {
        Some(self.folder.path())
    }

    fn identity(&self) -> u64 {
        match self.config.workload.has_verifiable_clients() {
            true => payload::VERIFIABLE,
            false => self.identity,
        }
    }

    async fn prepare_nodes(&self, schedule: &Schedule) -> anyhow::Result<()> {
        let Some(cluster) = self.cluster() else {
            return Ok(());
        };
        // `harness heal` would not know of proxies on a cluster that outlives the run.
        let proxies = match self.config.is_external() {
            true => Proxies::default(),
            false => Proxies::start(&*cluster, schedule).await,
        };
        let has_stale_connections = proxies.sees_http;
        let watch = Watch::begin(cluster, proxies).await;
        *lock(&self.watch) = Some(watch);
        // A broker would learn of the reset of an idle connection to its object store only from a
        // failed request, and no fault in the history would explain that failure.
        if has_stale_connections && let Some(runtime) = &self.testbed.runtime {
            runtime.restart_all().await?;
            self.testbed.restarted().await?;
        }
        Ok(())
    }

    fn claim_topics(&self) -> anyhow::Result<Vec<String>> {
        let claim = self.testbed.claim.as_ref();
        let names = footprint::main_topics(self.config, |word| match claim {
            Some(claim) if !self.sharing.is_primary() => {
                format!("{}{word}{}", claim.stem(), self.sharing.number)
            }
            Some(claim) => format!("{}{word}", claim.stem()),
            None => format!("{word}-{:06x}", self.identity & 0xFF_FFFF),
        });
        if let Some(claim) = claim {
            claim.add(&footprint::names(self.config, &names))?;
        }
        Ok(names)
    }

    fn note_application_topic(&self, name: &str) {
        if let Some(claim) = &self.testbed.claim {
            let what = format!(
                "the run has created topic {name} at {}; delete it",
                claim.bootstrap()
            );
            let reminder = interrupt::remind_of(Leftover::ForTheUser(what));
            lock(&self.application_topics).push(reminder);
        }
    }

    async fn deploy_application(&self) -> anyhow::Result<Option<Arc<dyn Deployment>>> {
        let Some(description) = &self.config.workload.application.container else {
            return Ok(None);
        };
        // Without a journal, this process's id shows that the run is alive.
        let no_journal = self.folder.file("no-journal");
        let owner = application::Owner {
            id: &format!("{}-app", run_id(self.folder)),
            journal: self.journal.as_ref().map_or(&no_journal, |own| own.path()),
            folder: self.folder.path(),
            bootstrap: &self.testbed.bootstrap,
            limits: self.testbed.limits(),
            may_reach_outside: self.config.get(&ALLOW_OUTSIDE_ACCESS),
        };
        let deployed = Deployed::new(description, &owner).await;
        let deployed = Arc::new(deployed.map_err(anyhow::Error::msg)?);
        *lock(&self.deployed) = Some(deployed.clone());
        Ok(Some(deployed))
    }

    async fn query_settings(&self, settings: &mut Json, topic: &Topic) -> Vec<Note> {
        let mut notes = settings::query(settings, self.config, self.testbed, topic).await;
        notes.extend(topic.notes.iter().cloned());
        for text in self
            .testbed
            .driven
            .iter()
            .flat_map(|cluster| cluster.notes())
        {
            notes.push(Note::new(note::Kind::DefaultLeftOut, text));
        }
        notes
    }

    fn spawn_background(&self, recorder: &Recorder, mut stop: Stop) -> JoinHandle<()> {
        // The runs that share its cluster get a copy.
        let metrics = OptionFuture::from(self.sharing.is_primary().then(|| {
            let (admin, path) = (self.testbed.admin.clone(), self.folder.file(METRICS));
            sampler::spawn_metrics(admin, recorder.clone(), &path, stop.clone())
        }));
        let recorder = recorder.clone();
        let driven = self.testbed.driven.clone();
        tokio::spawn(async move {
            let external = OptionFuture::from(driven.as_deref().map(Driven::watch_for_starvation));
            tokio::select! {
                Some(never) = external => match never {},
                _ = stop.wait_for(|is_stopped| *is_stopped) => {}
                never = history::record_starvation(&recorder) => match never {},
            }
            let ended = metrics.await.transpose();
            ended.expect("the sampler of metrics does not panic");
        })
    }

    fn can_restart(&self) -> bool {
        self.sharing.is_primary() && self.testbed.runtime.iter().any(|it| it.restarts())
    }

    async fn restart_all(&self) -> anyhow::Result<()> {
        let runtime = self.testbed.runtime.as_ref().context("no runtime")?;
        Ok(runtime.restart_all().await?)
    }

    fn can_audit(&self) -> bool {
        let is_readable = self.config.broker() == Target::Broker && self.sharing.is_primary();
        is_readable && self.testbed.runtime.iter().any(|it| it.copies_data())
    }

    async fn read_log(&self, node: NodeId, topics: &Topics) -> anyhow::Result<String> {
        let runtime = self.testbed.runtime.as_deref().context("no runtime")?;
        let scratch = self.folder.path();
        audit::read_disk(runtime, node, scratch, topics.clone(), self.identity()).await
    }
}
