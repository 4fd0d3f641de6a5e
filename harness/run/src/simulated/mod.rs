//! A run in simulated time: brokers, clients and nemesis on one thread, a function of the seed.

mod ambush;
mod churn;
mod coordinators;
mod disks;
mod elections;
mod full_disk;
mod lateness;
pub(crate) mod logs;
mod operator;
pub(crate) mod settings;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use broker_log::dump::scan_log_on;
use broker_runtime::sim::{Links, World};
use broker_runtime::storage::Storage;
use harness_base::history::{self, FINAL_PHASE, Recorder};
use harness_base::seed::{self, Use};
use harness_cluster::runtime::sim::{Ambush, Crash, Ended, LOG_DIR, SimCluster, address_of};
use harness_cluster::target::DurabilityName;
use harness_kafka::kafka::Brokers;
use harness_kafka::wire::KafkaProxies;
use harness_kafka::wire::odd::Odd;
use harness_workload::traffic::Clients;
use harness_workload::workloads::{ADMINISTER, Activity, RANDOM_ARGUMENTS, SubVia};
use nemesis_core::{Cluster, Fault, FaultKind, NodeId, Ports, Schedule};
use rand::Rng as _;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::audit::{self, Topics};
use crate::backend::{Backend, Stop};
use crate::config::Config;
use crate::event::Observer;
use crate::flags;
use crate::outcome::{MemoryHistory, Outcome};
use crate::phases::Session;
use crate::settings::{ConfigEvent, online_checker};
use crate::shutdown::ShutdownSignal;
use crate::testbed::Testbed;

/// Whether a seed repeats exactly. Tokio takes a seed for the order of its tasks only in builds
/// with `--cfg tokio_unstable`, which this repository's cargo configuration sets.
pub const IS_DETERMINISTIC: bool = cfg!(tokio_unstable);

/// A single-threaded runtime with a paused clock.
fn runtime(seed: u64) -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_be_bytes()));
    #[cfg(not(tokio_unstable))]
    let _ = seed;
    builder.enable_time().start_paused(true).build()
}

pub fn run(config: &Config, schedule: &Schedule, observer: Observer) -> anyhow::Result<Outcome> {
    let brokers = settings::of_brokers(config).map_err(anyhow::Error::msg)?;
    let mut rng = seed::stream(config.seed, Use::World, 0);
    let links = links(&mut rng);
    let clocks = clock_rates(&mut rng, config.get(&flags::BROKERS));
    let mut settings = settings::in_force(config, &brokers, schedule.faults.len());
    settings["clock-rates"] = json!(clocks);
    let latency = links.latency.1.as_micros() as u64;
    settings["links"] = json!({"latency-us": latency, "loss": links.loss});

    let runtime = runtime(config.seed)?;
    let world = World::new(rng.random(), links);
    let entered = world.enter();
    let recorded = runtime.block_on(async {
        let cluster = SimCluster::new(&world, rng.random(), &clocks, &brokers);
        let (recorder, memory) = history::in_memory(
            config
                .get(&flags::FAIL_FAST)
                .then(|| online_checker(config)),
        );
        let session = Session {
            config,
            schedule,
            observer,
            config_event: ConfigEvent::new(recorder.clone(), settings.clone()),
            recorder,
            shutdown: ShutdownSignal::default(),
            after_the_run: Default::default(),
            sharing: Default::default(),
        };
        session.config_event.recorded();
        if schedule.needs_peer_proxy() {
            cluster.proxy_replication().await?;
        }
        let mut kinds = schedule.faults.iter().map(|fault| fault.action.kind());
        if kinds.any(|kind| kind.is_at_points()) {
            cluster.watch_disk_points();
        }
        let simulation = Simulation::start(config, schedule, cluster, links)?;
        let began = Instant::now();
        let work = Box::pin(session.run(&simulation.testbed, &simulation, began));
        let recorder = session.recorder.clone();
        let work = coordinators::followed_during(&simulation.cluster, recorder, work);
        let mut summary = session.supervise(work, || memory.violation()).await;
        summary.elapsed = began.elapsed();
        summary.elections = simulation.elections.load(Ordering::Relaxed);
        summary.interrupted = session.shutdown.is_requested();
        session.recorder.enter(FINAL_PHASE);
        simulation.cluster.end_all(Crash::PowerLoss);
        anyhow::Ok((summary, memory.take()))
    });
    // What the tasks hold must be dropped inside the world.
    drop(runtime);
    drop(entered);

    let (mut summary, lines) = recorded?;
    summary.setup = Some(crate::setup::setup(config, schedule, &settings, None));
    summary.build = crate::build::of_harness();
    summary.settings = settings;
    let parsed = checker_history::read::read_from(&lines[..], "history");
    let parsed = parsed.context("the harness recorded an invalid history")?;
    Ok(Outcome {
        verdict: checker_verdict::check(&parsed, &checker_base::Options::default())?,
        folder: None,
        history: Some(MemoryHistory { lines, parsed }),
        summary,
    })
}

/// Most seeds have a fast network, and some a slow or lossy one.
fn links(rng: &mut impl rand::Rng) -> Links {
    let most = [1, 1, 2, 10][rng.random_range(0..4)];
    Links {
        latency: (Duration::from_micros(50), Duration::from_millis(most)),
        loss: [0.0, 0.0, 0.001, 0.01][rng.random_range(0..4)],
        ..Links::default()
    }
}

/// In half of the seeds the brokers' clocks drift, by up to a fifth in either direction.
fn clock_rates(rng: &mut impl rand::Rng, brokers: u32) -> Vec<f64> {
    let drift = [0.0, 0.0, 0.02, 0.2][rng.random_range(0..4)];
    let rate = |_| 1.0 + drift * rng.random_range(-1.0..=1.0);
    (0..brokers).map(rate).collect()
}

/// The id and client listener of each broker.
fn addresses(cluster: &SimCluster) -> Vec<(i32, String)> {
    let address = |node| format!("{}:{}", address_of(node), Ports::REFERENCE.client);
    let nodes = cluster.nodes().into_iter();
    nodes.map(|it| (it.0.cast_signed(), address(it))).collect()
}

struct Simulation<'a> {
    config: &'a Config,
    cluster: Arc<SimCluster>,
    testbed: Testbed,
    /// The longest delivery time that is normal, if nothing in this run delays a consumer.
    delivery_bound: Option<Duration>,
    elections: Arc<AtomicU64>,
    /// Whether the schedule replaces a disk, after which a partition may need an operator.
    replaces_disks: bool,
}

impl<'a> Simulation<'a> {
    fn start(
        config: &'a Config,
        schedule: &Schedule,
        cluster: Arc<SimCluster>,
        links: Links,
    ) -> anyhow::Result<Self> {
        let odd = &config.oddities();
        let latency = &config.latency;
        let limits = config.limits();
        if config.keeps_short_timeouts() {
            limits.begin_faults();
        }
        let mut testbed = Testbed::at(Brokers::new(addresses(&cluster)).in_run(&limits));
        let mut proxies = KafkaProxies::of(Odd::with_latency(odd, config.seed, latency.clone()));
        if !odd.is_empty() || latency.is_some() || schedule.needs_wire() {
            let mut advertised = addresses(&cluster);
            for (node, (_, address)) in cluster.nodes().into_iter().zip(&mut advertised) {
                let proxy = proxies.open(node, address.parse()?)?;
                cluster.advertise(node, proxy)?;
                *address = proxy.to_string();
            }
            let direct = testbed.direct;
            testbed = Testbed::at(Brokers::new(advertised).in_run(&limits));
            testbed.direct = direct;
        }
        testbed.simulated = Some(cluster.clone());
        testbed.is_leaderless = config.is_leaderless();
        cluster.set_proxies(proxies);
        cluster.start_all();
        // Members of a group are late whenever it rebalances, and open transactions hold back
        // everyone, as do elections. Retention may overtake a consumer, and a fetch may ask for
        // more bytes than there are.
        let is_calm = schedule.faults.is_empty()
            && config.get(&flags::AMBUSH).is_none()
            && odd.is_empty()
            && latency.is_none()
            && !config.get(&flags::TRANSACTIONS)
            && !config.get(&ADMINISTER)
            && !config.get(&RANDOM_ARGUMENTS)
            && !config.topic_expires()
            && config.get(&flags::SUB_VIA) == SubVia::Assign;
        let is_new_disk = |fault: &Fault| fault.action.kind() == FaultKind::NewDisk;
        Ok(Self {
            replaces_disks: schedule.faults.iter().any(is_new_disk),
            config,
            cluster,
            testbed,
            delivery_bound: is_calm.then(|| lateness::bound(&links)),
            elections: Arc::default(),
        })
    }
}

#[async_trait(?Send)]
impl Backend for Simulation<'_> {
    fn cluster(&self) -> Option<Arc<dyn Cluster>> {
        Some(self.cluster.clone())
    }

    fn identity(&self) -> u64 {
        seed::stream(self.config.seed, Use::Identity, 0).random()
    }

    fn claim_topics(&self) -> anyhow::Result<Vec<String>> {
        let name = format!("sim-{:06x}", self.identity() & 0xFF_FFFF);
        let output = (self.config.workload.processors() > 0).then(|| format!("{name}.output"));
        Ok([name].into_iter().chain(output).collect())
    }

    fn spawn_background(&self, recorder: &Recorder, stop: Stop) -> JoinHandle<()> {
        if self.replaces_disks {
            let operator = operator::run(self.cluster.clone(), recorder.clone(), stop.clone());
            tokio::spawn(operator);
        }
        // Its own connections, so that the sampler never waits for it.
        let addresses = addresses(&self.cluster);
        let brokers = Brokers::new(addresses.clone());
        tokio::spawn(async move { churn::run(&brokers, &addresses, stop).await })
    }

    fn add_activities(&self, all: &mut Vec<Box<dyn Activity>>) {
        let (brokers, total) = (self.testbed.direct.clone(), self.elections.clone());
        // A seed's history depends on the zombie producer starting first.
        all.insert(
            self.config.get(&flags::ZOMBIES).into(),
            Box::new(elections::Elections { brokers, total }),
        );
        if let Some(bound) = self.delivery_bound {
            all.push(Box::new(lateness::Lateness(bound)));
        }
    }

    fn spawn_ambush(
        &self,
        clients: &Clients,
        start: Instant,
        stop: Stop,
    ) -> Option<JoinHandle<()>> {
        let ambush = self.config.get(&flags::AMBUSH)?;
        if !ambush.watches_brokers() {
            if self.config.chains.is_empty() {
                clients.recorder.note(ambush::left_out());
            }
            return None;
        }
        // Its own connections, so that it never waits for the sampler.
        let brokers = Brokers::new(addresses(&self.cluster));
        let rng = seed::stream(self.config.seed, Use::World, 2);
        if ambush == Ambush::FullDisk {
            let scenario = full_disk::FullDisk {
                recovery_limit: self.testbed.limits().recovery(),
                cluster: self.cluster.clone(),
                brokers,
                recorder: clients.recorder.clone(),
                rng,
            };
            return Some(tokio::spawn(scenario.run(stop)));
        }
        let ambusher = ambush::Ambusher {
            cluster: self.cluster.clone(),
            brokers,
            topic: clients.topic.clone(),
            partitions: clients.partitions,
            recorder: clients.recorder.clone(),
            rng,
            until: start + self.config.get(&flags::TIME),
        };
        Some(tokio::spawn(ambusher.run(ambush, stop)))
    }

    fn reseed(&self, seed: u64) {
        self.cluster.reseed(seed);
    }

    fn crashes(&self) -> Vec<Ended> {
        self.cluster.ended()
    }

    fn can_restart(&self) -> bool {
        true
    }

    async fn restart_all(&self) -> anyhow::Result<()> {
        // In fsync mode even a power loss of all brokers must lose nothing.
        self.cluster
            .end_all(match self.config.resolved(&flags::DURABILITY) {
                DurabilityName::Fsync | DurabilityName::Shared => Crash::TornWrites,
                DurabilityName::Replicated => Crash::Kill,
            });
        self.cluster.start_all();
        Ok(())
    }

    fn can_audit(&self) -> bool {
        true
    }

    async fn read_log(&self, node: NodeId, topics: &Topics) -> anyhow::Result<String> {
        let disk: Arc<dyn Storage> = Arc::new(self.cluster.disk_of(node)?);
        audit::encode(node.0, topics, self.identity(), |found| {
            Ok(scan_log_on(&disk, LOG_DIR.as_ref(), found)?)
        })
    }
}
