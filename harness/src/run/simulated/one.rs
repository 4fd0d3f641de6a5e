//! One seed from an empty world to its history: the phases of a run, in simulated time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::log::dump::scan_log_on;
use broker::sim::{Links, World};
use broker::storage::Storage;
use checker::history::observation::{
    BROKER_EXIT, BROKER_UNAVAILABLE, GOES_ON_AFTER_FAILED_SYNC, NOTE, TESTBED_FAILURE,
};
use futures_util::future::join_all;
use nemesis::executor::ExecutedFault;
use nemesis::{
    Cluster as _, Execution, Executor, Journal, NodeId, Observer, Ports, Schedule, Step,
};
use rand::Rng as _;
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::args::{Ambush, DurabilityName, RunArgs};
use crate::roles::MetadataRoles;
use crate::run::audit;
use crate::run::faults::Cause;
use crate::run::main_phase::{change_topics, plan_spec, writers};
use crate::run::phases::DRAIN_PATIENCE;
use crate::run::quiet::{RANGES_WITHIN, waits};
use crate::run::recovery;
use crate::run::site::{NotReady, Site, UP_WITHIN};
use crate::run::verdict;
use harness_base::history::{self, Event, FINAL_PHASE, Kind, Memory, Process, Recorder, Value};
use harness_base::seed::{self, Use};
use harness_cluster::runtime::sim::{Crash, Ended, SimCluster, address_of};
use harness_kafka::kafka::{Brokers, newest};
use harness_kafka::wire::Fronts;
use harness_kafka::wire::odd::Odd;
use harness_workload::clients::{Acks, Breach, Breaches, ClientSettings, Library};
use harness_workload::sampler::{Ends, Sampler};
use harness_workload::workload::drain::drain;
use harness_workload::workload::plan::{Plan, PlanSpec};
use harness_workload::workload::{Clients, committed, consumers, members, producers, topics};

use super::ambush::Field;
use super::{churn, lateness, settings, zombies};

/// The main phase ends this long after its time, however few messages were acknowledged.
const MAIN_OVERTIME: Duration = Duration::from_secs(30);
const NOT_WHOLE: &str = "not-whole";
const TICK: Duration = Duration::from_millis(100);
const STOP_WITHIN: Duration = Duration::from_secs(10);
/// Where a simulated broker keeps its log.
const LOG_DIR: &str = "/data/log";

/// What one seed came to. Everything that a verdict rests on is in the history.
#[derive(Clone, Debug, Default)]
pub struct Simulated {
    /// The history, as a file would hold it.
    pub history: Vec<u8>,
    /// Failures of the test bed, and exits of brokers other than by an assertion.
    pub broken: Vec<String>,
    /// Assertions that failed in a broker.
    pub panics: Vec<String>,
    /// What a correct broker never does, and no client's operation shows.
    pub breaches: Vec<Breach>,
    /// Messages acknowledged.
    pub acknowledged: u64,
    /// Leader epochs begun after the first ones.
    pub elections: u64,
    /// The faults as they were carried out.
    pub executed: Vec<ExecutedFault>,
    /// Simulated time.
    pub simulated: Duration,
}

impl Simulated {
    /// Whether the seed did enough to count.
    #[must_use]
    pub fn counts(&self) -> bool {
        self.acknowledged >= 1000 && self.elections >= 1 && self.simulated.as_secs() >= 30
    }
}

/// Whether a seed repeats itself exactly: tokio takes a seed for the order of its tasks only in
/// builds with its unstable features, as this repository's own configuration of cargo makes them.
pub const IS_EXACT: bool = cfg!(tokio_unstable);

/// Simulated time for one seed.
///
/// # Errors
/// Where the operating system gives no runtime.
pub fn runtime(seed: u64) -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_be_bytes()));
    #[cfg(not(tokio_unstable))]
    let _ = seed;
    builder.enable_time().start_paused(true).build()
}

/// Simulates one seed on this thread.
///
/// # Errors
/// Where the operating system gives no runtime, or `--broker-config` cannot be applied.
pub fn simulate(args: &RunArgs, seed: u64, schedule: Schedule) -> std::io::Result<Simulated> {
    let brokers = settings::of_brokers(args).map_err(std::io::Error::other)?;
    let runtime = runtime(seed)?;
    let mut rng = seed::stream(seed, Use::World, 0);
    let links = links(&mut rng);
    let clocks = clock_rates(&mut rng, args.brokers);
    let world = World::new(rng.random(), links);
    let _entered = world.enter();
    let mut outcome = Simulated::default();
    runtime.block_on(async {
        let cluster = SimCluster::new(&world, rng.random(), &clocks, &brokers);
        let sentry = args.fail_fast.then(|| verdict::sentry(args));
        let (recorder, memory) = history::in_memory(sentry);
        let mut config = settings::config(args, seed, &brokers, schedule.faults.len());
        config["clock-rates"] = json!(clocks);
        config["links"] = json!({"latency-us": links.latency.1.as_micros() as u64,
            "loss": links.loss});
        recorder.begin(config);
        let mut stage = Stage::new(
            args,
            seed,
            cluster.clone(),
            recorder.clone(),
            memory.clone(),
        );
        if let Err(error) = stage.make_odd() {
            stage.outcome.broken.push(format!("odd brokers: {error}"));
        }
        stage.late = lateness::bound(&links);
        let began = Instant::now();
        if let Err(error) = stage.phases(schedule).await {
            stage.outcome.broken.push(format!("{error:#}"));
        }
        outcome = std::mem::take(&mut stage.outcome);
        outcome.simulated = began.elapsed();
        let exits = cluster.ended();
        // Whatever could not be done with a broker gone is no failure of the test bed.
        let kind = if exits.is_empty() {
            TESTBED_FAILURE
        } else {
            NOTE
        };
        outcome
            .broken
            .iter()
            .for_each(|why| recorder.observe(kind, why));
        for Ended {
            node,
            why,
            panicked,
        } in exits
        {
            let line = format!("broker {}: {why}", node.0);
            let how = if panicked {
                "failed an assertion"
            } else {
                "ended by itself"
            };
            let message = format!("broker {} {how}: {why}", node.0);
            let details = json!({"broker": node.0, "assertion": panicked});
            recorder.observe_with(BROKER_EXIT, message, details);
            if panicked {
                outcome.panics.push(line);
            } else {
                outcome.broken.push(line);
            }
        }
        recorder.enter(FINAL_PHASE);
        cluster.end_all(Crash::PowerLoss);
        outcome.history = memory.take();
    });
    // Before the world is left: what the tasks hold ends in it.
    drop(runtime);
    Ok(outcome)
}

/// Most seeds have a quiet network, some a slow or a lossy one.
fn links(rng: &mut impl rand::Rng) -> Links {
    let most = [1, 1, 2, 10][rng.random_range(0..4)];
    Links {
        latency: (Duration::from_micros(50), Duration::from_millis(most)),
        loss: [0.0, 0.0, 0.001, 0.01][rng.random_range(0..4)],
        ..Links::default()
    }
}

/// In half of the seeds clocks do not run alike: by up to a fifth too fast or too slow.
fn clock_rates(rng: &mut impl rand::Rng, brokers: u32) -> Vec<f64> {
    let apart = [0.0, 0.0, 0.02, 0.2][rng.random_range(0..4)];
    let rate = |_| 1.0 + apart * rng.random_range(-1.0..=1.0);
    (0..brokers).map(rate).collect()
}

/// Addresses of brokers, as `bootstrap.servers` has them.
fn bootstrap(addresses: &[(i32, String)]) -> String {
    let names: Vec<&str> = addresses.iter().map(|(_, name)| name.as_str()).collect();
    names.join(",")
}

/// Writes each step of a fault into the history.
struct Scribe(Recorder);

impl Observer for Scribe {
    fn step(&self, step: &Step) {
        let name = step.fault.action.kind().name();
        let value = Value::Json(step.value.clone());
        self.0
            .record(Event::new(Process::Nemesis, Kind::Info, name, value));
    }
}

struct Stage<'a> {
    args: &'a RunArgs,
    seed: u64,
    cluster: Arc<SimCluster>,
    site: Site,
    /// Of the brokers.
    addresses: Vec<(i32, String)>,
    recorder: Recorder,
    memory: Memory,
    outcome: Simulated,
    /// How late a consumer may have a record where nothing is wrong.
    late: Duration,
    /// In front of brokers that are odd.
    fronts: Fronts,
    /// What became of the topics of `--change-topics`.
    changed: topics::Changed,
}

impl<'a> Stage<'a> {
    fn new(
        args: &'a RunArgs,
        seed: u64,
        cluster: Arc<SimCluster>,
        recorder: Recorder,
        memory: Memory,
    ) -> Self {
        let addresses: Vec<(i32, String)> = (1..=args.brokers)
            .map(|id| {
                let address = address_of(NodeId(id));
                let id = i32::try_from(id).expect("few brokers");
                (id, format!("{address}:{}", Ports::REFERENCE.client))
            })
            .collect();
        let brokers = Arc::new(Brokers::new(addresses.clone()));
        let site = Site {
            runtime: None,
            bootstrap: bootstrap(&addresses),
            direct: brokers.clone(),
            brokers,
            admin: Vec::new(),
            driven: None,
            entrance: Default::default(),
            claim: None,
        };
        Self {
            addresses,
            args,
            seed,
            cluster,
            site,
            recorder,
            memory,
            outcome: Simulated::default(),
            late: Duration::MAX,
            changed: topics::Changed::new(),
            fronts: Fronts::of(Odd::new(args.odd(), seed)),
        }
    }

    /// Puts what makes the brokers odd between them and whoever asks as their clients do.
    fn make_odd(&mut self) -> anyhow::Result<()> {
        if self.args.odd().is_empty() {
            return Ok(());
        }
        let mut addresses = Vec::new();
        for (id, (_, behind)) in self.cluster.nodes().into_iter().zip(&self.addresses) {
            let front = self.fronts.open(id, behind.parse()?)?;
            self.cluster.advertise(id, front)?;
            addresses.push((i32::try_from(id.0)?, front.to_string()));
        }
        self.site.bootstrap = bootstrap(&addresses);
        self.site.brokers = Arc::new(Brokers::new(addresses));
        Ok(())
    }

    async fn phases(&mut self, schedule: Schedule) -> anyhow::Result<()> {
        self.cluster.start_all();
        self.site.ready(UP_WITHIN).await?;
        let identity: u64 = seed::stream(self.seed, Use::Identity, 0).random();
        let topic: Arc<str> = Arc::from(format!("sim-{:06x}", identity & 0xFF_FFFF));
        let partitions = self.site.create_topic(&topic, self.args).await?.partitions;
        let breaches = Breaches::recorded_by(self.recorder.clone());
        let mut settings = ClientSettings {
            library: Library::Own,
            manners: self.args.sim.manners(),
            ..self
                .args
                .client_settings(&self.site.bootstrap, &self.site.entrance.access)
        };
        settings.manners.breaches = breaches.clone();
        let clients = Clients::new(
            self.recorder.clone(),
            settings,
            topic.clone(),
            partitions,
            identity,
        );
        let spec = plan_spec(self.args, self.seed, partitions);
        let mut probes = Plan::new(&spec, spec.writers - 1);
        let sampler = Sampler {
            brokers: self.site.brokers.clone(),
            recorder: self.recorder.clone(),
            topic,
            partitions,
            ends: Ends::default(),
        };
        let (stop, stopped) = watch::channel(false);
        let churning = tokio::spawn({
            let (addresses, stopped) = (self.addresses.clone(), stopped.clone());
            // Its own connections: who asks for the history must not wait for it.
            let brokers = Brokers::new(addresses.clone());
            async move { churn::run(&brokers, &addresses, stopped).await }
        });
        let sampling = sampler.clone().spawn(stopped.clone());
        let (stop_beside, beside_stopped) = watch::channel(false);
        let beside = self.beside(&clients, &spec, &beside_stopped);
        let first = self.epochs(&clients).await;
        self.main_phase(&clients, &spec, schedule, &mut probes)
            .await?;
        // What is sent has to be there before the passes that are to read it.
        stop_beside.send_replace(true);
        for task in beside {
            task.await?;
        }
        self.drain(&clients, &sampler, "drain").await;
        if self.stops() {
            self.recorder.enter("interrupted");
        } else if self.restart(&clients, &mut probes).await? {
            self.drain(&clients, &sampler, "drain-again").await;
        }
        let id = self.topic_id(&clients).await;
        self.outcome.elections = self.epochs(&clients).await.saturating_sub(first);
        self.outcome.acknowledged = clients.stats.acknowledged.load(Ordering::Relaxed);
        self.outcome.breaches.extend(breaches.take());
        stop.send_replace(true);
        sampling.await?;
        churning.await?;
        let topics = id.map(|id| (id, clients.topic.to_string()));
        self.audit(topics.into_iter().collect(), identity).await?;
        Ok(())
    }

    async fn topic_id(&self, clients: &Clients) -> Option<uuid::Uuid> {
        let brokers = &self.site.direct;
        let views = brokers.views(Some(&clients.topic), TICK * 10).await;
        views.values().find_map(|view| view.topic_id)
    }

    /// What else goes on in the main phase.
    fn beside(
        &self,
        clients: &Clients,
        spec: &PlanSpec,
        stopped: &watch::Receiver<bool>,
    ) -> Vec<JoinHandle<()>> {
        let mut tasks = Vec::new();
        if self.args.sim.zombies {
            let plan = Plan::new(spec, spec.writers - 2);
            let (clients, stopped) = (clients.clone(), stopped.clone());
            tasks.push(tokio::spawn(zombies::run(clients, plan, stopped)));
        }
        tasks
    }

    /// Whether `--fail-fast` ends the run here.
    fn stops(&self) -> bool {
        self.memory.violation().is_some()
    }

    /// Stops every broker and tells what its disk holds.
    async fn audit(&self, topics: audit::Topics, identity: u64) -> anyhow::Result<()> {
        self.recorder.enter("audit");
        let stops = self.cluster.nodes();
        let stops = stops
            .iter()
            .map(|node| self.cluster.stop(*node, STOP_WITHIN));
        for stopped in join_all(stops).await {
            stopped?;
        }
        for node in self.cluster.nodes() {
            let event = |kind, value| Event::new(Process::Sampler, kind, "audit", value);
            self.recorder
                .record(event(Kind::Invoke, Value::Json(json!(null))));
            let disk: Arc<dyn Storage> = Arc::new(self.cluster.disk_of(node)?);
            let text = audit::encode(node.0, &topics, identity, |found| {
                Ok(scan_log_on(&disk, LOG_DIR.as_ref(), found)?)
            })?;
            self.recorder.record(event(Kind::Ok, Value::Text(text)));
        }
        Ok(())
    }

    /// All leader epochs of the topic together.
    async fn epochs(&self, clients: &Clients) -> u64 {
        let brokers = &self.site.direct;
        let views = brokers.views(Some(&clients.topic), TICK * 10).await;
        let newest = newest(&views);
        let epochs = newest.values().map(|view| u64::try_from(view.epoch));
        epochs.map(|epoch| epoch.unwrap_or(0)).sum()
    }

    async fn main_phase(
        &mut self,
        clients: &Clients,
        spec: &PlanSpec,
        schedule: Schedule,
        probes: &mut Plan,
    ) -> anyhow::Result<()> {
        if self.args.has_group() {
            committed::begin(clients, &|| false)
                .await
                .map_err(anyhow::Error::msg)?;
        }
        self.recorder.enter("main");
        let start = Instant::now();
        let (sending, reading) = (clients.group(), clients.group());
        let producing: Vec<JoinHandle<()>> = writers(self.args, spec)
            .into_iter()
            .map(|(plan, pace)| {
                let mine = sending.clone();
                tokio::spawn(async move { producers::run(&mine, plan, pace, start).await })
            })
            .collect();
        let consuming: Vec<JoinHandle<()>> = (0..self.args.consumers + self.args.members())
            .map(|number| {
                let mine = reading.clone();
                let share = consumers::share(mine.partitions, self.args.consumers, number);
                let pause = consumers::pause(number, self.args.slow_consumers);
                if self.args.is_member(number) {
                    let whims = members::Whims::new(seed::stream(self.seed, Use::Whims, number));
                    return tokio::spawn(
                        async move { members::run(&mine, pause, Some(whims)).await },
                    );
                }
                tokio::spawn(async move { consumers::run(&mine, &share, pause).await })
            })
            .collect();
        let changing = change_topics(self.args, &self.site, &sending);
        let all_is_well = schedule.faults.is_empty() && self.args.sim.ambush.is_none();
        // Members are late whenever their group rebalances.
        if all_is_well && self.args.odd().is_empty() && !self.args.is_member(0) {
            tokio::spawn(lateness::watch(reading.clone(), self.late));
        }
        let (stop, stopped) = watch::channel(false);
        let nemesis = self.nemesis(clients, schedule, start, stopped.clone());
        let lying_in_wait = self.ambush(clients, start, stopped);
        self.wait_for_main(clients, &nemesis, start).await;
        if self.stops() {
            stop.send_replace(true);
        }
        sending.stop();
        self.take_in(nemesis.await?);
        if let Some(ambush) = lying_in_wait {
            ambush.await?;
        }
        self.recorder.enter("healed");
        for producer in producing {
            producer.await?;
        }
        self.changed = changing.await?;
        let served = clients.stats.served.load(Ordering::Relaxed);
        if self.recover(clients, probes).await && self.args.has_group() {
            self.until_group_reads(clients, served).await;
        }
        reading.stop();
        for consumer in consuming {
            consumer.await?;
        }
        Ok(())
    }

    fn nemesis(
        &self,
        clients: &Clients,
        schedule: Schedule,
        start: Instant,
        stopped: watch::Receiver<bool>,
    ) -> JoinHandle<Execution> {
        let roles = MetadataRoles::new(self.site.direct.clone(), clients.topic.clone());
        let executor = Executor {
            cluster: self.cluster.clone(),
            roles: Arc::new(roles),
            clients: None,
            observer: Arc::new(Scribe(self.recorder.clone())),
            journal: Arc::new(Journal::unwritten()),
        };
        tokio::spawn(async move { executor.run(&schedule, start, stopped).await })
    }

    /// The ambush of `--ambush`, if one was asked for.
    fn ambush(
        &self,
        clients: &Clients,
        start: Instant,
        stopped: watch::Receiver<bool>,
    ) -> Option<JoinHandle<()>> {
        let ambush: Ambush = self.args.sim.ambush?;
        let field = Field {
            cluster: self.cluster.clone(),
            // Its own connections: who is asked must not wait for the sampler.
            brokers: Brokers::new(self.addresses.clone()),
            topic: clients.topic.clone(),
            partitions: clients.partitions,
            recorder: self.recorder.clone(),
            rng: seed::stream(self.seed, Use::World, 2),
            until: start + self.args.time,
        };
        Some(tokio::spawn(field.lie_in_wait(ambush, stopped)))
    }

    /// Keeps what the nemesis did, and records why it gave up, if it did.
    fn take_in(&mut self, execution: Execution) {
        match Cause::of(&execution, true) {
            None => {}
            Some(Cause::Unavailable(node, what)) => {
                let details = json!({"broker": node.0});
                self.recorder
                    .observe_with(BROKER_UNAVAILABLE, what, details);
            }
            Some(Cause::IgnoredSyncError(what)) => {
                let name = GOES_ON_AFTER_FAILED_SYNC;
                self.recorder.observe(name, &what);
                self.outcome.breaches.push(Breach { name, what });
            }
            Some(Cause::Measurement(why) | Cause::Command(why)) => self.outcome.broken.push(why),
        }
        self.outcome.executed = execution.faults;
    }

    async fn wait_for_main(
        &self,
        clients: &Clients,
        nemesis: &JoinHandle<Execution>,
        start: Instant,
    ) {
        let latest = self.args.time + MAIN_OVERTIME;
        loop {
            let acknowledged = clients.stats.acknowledged.load(Ordering::Relaxed);
            let done = start.elapsed() >= self.args.time
                && nemesis.is_finished()
                && acknowledged >= self.args.messages();
            if done || start.elapsed() >= latest || self.stops() {
                return;
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// Whether it did.
    async fn recover(&mut self, clients: &Clients, probes: &mut Plan) -> bool {
        let limit = self.args.recovery_limit;
        let full = recovery::Limit {
            time: limit,
            is_full: true,
        };
        let recovered = recovery::wait(clients, &self.site, probes, full, &|| false).await;
        if !recovered.whole {
            let what = format!("{limit:?} after the last fault {}", recovered.missing);
            self.outcome.breaches.push(Breach {
                name: NOT_WHOLE,
                what,
            });
        }
        recovered.whole
    }

    fn not_whole(&mut self, what: String) {
        self.recorder.not_recovered(&what);
        self.outcome.breaches.push(Breach {
            name: NOT_WHOLE,
            what,
        });
    }

    /// Probes were written since members had been `served` so often: a group that works gets them.
    async fn until_group_reads(&mut self, clients: &Clients, served: u64) {
        // What else producers wait for does not say that a probe can be read.
        if self.args.acks != Acks::All {
            return;
        }
        let (began, limit) = (Instant::now(), self.args.recovery_limit);
        while clients.stats.served.load(Ordering::Relaxed) == served {
            if began.elapsed() >= limit {
                return self.not_whole(format!(
                    "{limit:?} after the last fault the group reads nothing"
                ));
            }
            tokio::time::sleep(TICK).await;
        }
    }

    async fn drain(&mut self, clients: &Clients, sampler: &Sampler, phase: &str) {
        self.recorder.enter(phase);
        let clients = clients.group();
        let began = Instant::now();
        let ranges = sampler.ranges(RANGES_WITHIN).await;
        let waits = waits(DRAIN_PATIENCE, began);
        drain(&clients, &ranges, self.args.consumers, waits).await;
        sampler.ranges(RANGES_WITHIN).await;
        let deadline = Instant::now() + self.args.recovery_limit;
        if self.args.has_group()
            && let Err(what) = committed::read_back(&clients, &|| Instant::now() >= deadline).await
        {
            self.not_whole(what);
        }
        if let Err(what) = topics::inspect(&clients, &self.site.brokers, &self.changed).await {
            self.not_whole(what);
        }
    }

    /// Every broker dies at once. In fsync mode the power goes, which must not matter. Returns
    /// whether they came back.
    async fn restart(&mut self, clients: &Clients, probes: &mut Plan) -> anyhow::Result<bool> {
        self.recorder.enter("restart");
        self.cluster.end_all(match self.args.durability() {
            DurabilityName::Fsync => Crash::TornWrites,
            DurabilityName::Replicated => Crash::Kill,
        });
        self.cluster.start_all();
        let limit = recovery::start_limit(self.args, self.cluster.as_ref());
        match recovery::started(&self.site, clients, self.args.has_group(), limit).await {
            Ok(()) => {}
            Err(NotReady::Denied(error)) => return Err(error.into()),
            Err(NotReady::Late { silent, what }) => {
                let (what, details) = (
                    format!("after the restart, {what}"),
                    json!({"broker": silent}),
                );
                self.recorder
                    .observe_with(BROKER_UNAVAILABLE, what, details);
                return Ok(false);
            }
        }
        self.recover(clients, probes).await;
        Ok(true)
    }
}
