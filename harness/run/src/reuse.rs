//! A real cluster that serves one run after another, since starting it can take longer than a run.
//!
//! Each run has new topics, and a folder with its own part of the brokers' logs. The cluster is
//! replaced when the brokers' settings change, after a run that it did not recover from, and after
//! each run of an application.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use checker_analysis::Kind;
use checker_verdict::Conclusion;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use harness_base::capture;
use harness_base::folder::Folder;
use harness_base::notice::{self, Scope};
use harness_kafka::kafka::Requirement;
use harness_kafka::secure::concealed;
use kafka_protocol::messages as api;
use nemesis_core::wire::Request;
use nemesis_core::{Fault, FaultKind, Schedule};
use rand::SeedableRng as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::config::{Config, MAX_VERSIONS};
use crate::event::Observer;
use crate::flags;
use crate::outcome::{ClusterUse, Outcome};
use crate::real::{self, RealCluster};
use crate::sharing::Sharing;
use crate::shutdown::ShutdownSignal;
use crate::source::ClusterSource;
use crate::suspicions;

const WITHIN: Duration = Duration::from_secs(10);

/// The optional parts of Kafka's protocol that a cluster advertises.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Features {
    /// The brokers without the standbys.
    pub active_brokers: usize,
    pub record_batches: bool,
    pub idempotence: bool,
    pub transactions: bool,
    pub transaction_version_2: bool,
    pub groups: bool,
    pub consumer_protocol: bool,
    pub create_topics: bool,
    pub alter_topics: bool,
    pub delete_records: bool,
    pub reassignments: bool,
    pub fenced_offsets: bool,
    pub static_members: bool,
    pub zstd: bool,
}

/// Runs on real clusters, in this process. Dropping it takes the cluster down.
pub struct ReusedCluster {
    tokio: Option<tokio::runtime::Runtime>,
    shutdown: Option<ShutdownSignal>,
    /// The faults that any of its runs may have.
    kinds: Vec<FaultKind>,
    observer: Observer,
    running: Option<Running>,
    /// The brokers' default of `min.insync.replicas`, which internal topics have. It is the first
    /// run's, so that no later run's topic weakens what the others are promised.
    min_isr: Option<i32>,
    is_single_use: bool,
}

struct Running {
    source: ClusterSource,
    cluster: RealCluster,
    /// The brokers' data and logs.
    folder: Folder,
    /// The settings that the brokers were started with.
    settings: Json,
    /// Whether the next run needs a new cluster, whatever its settings are.
    is_worn_out: bool,
    started: Instant,
    runs: u64,
}

impl ReusedCluster {
    /// Starts nothing yet. The first use may execute the program again, like [`crate::run`].
    pub fn new(kinds: Vec<FaultKind>, observer: Observer) -> Self {
        Self {
            tokio: None,
            shutdown: None,
            kinds,
            observer,
            running: None,
            min_isr: None,
            is_single_use: false,
        }
    }

    /// Equips the next runs' cluster for these faults. Its brokers get this default of
    /// `min.insync.replicas`, or else that of its first run.
    pub fn equip(&mut self, kinds: Vec<FaultKind>, min_isr: Option<i32>) {
        if let Some(running) = &mut self.running {
            running.is_worn_out |= kinds != self.kinds;
        }
        self.kinds = kinds;
        self.min_isr = min_isr;
    }

    /// Whether each further run gets a cluster that serves no other.
    pub fn set_single_use(&mut self, is_single_use: bool) {
        if let Some(running) = &mut self.running {
            running.is_worn_out |= is_single_use && running.runs > 0;
        }
        self.is_single_use = is_single_use;
    }

    /// Whether a signal or the end of a run's time has asked for a shutdown.
    pub fn is_interrupted(&self) -> bool {
        self.shutdown.iter().any(ShutdownSignal::is_requested)
    }

    /// Asks the cluster for its API versions.
    pub fn features(&mut self, config: &Config, schedule: &Schedule) -> anyhow::Result<Features> {
        let (tokio, shutdown, running) = self.provide(config, schedule)?;
        let testbed = &running.cluster.testbed;
        let features = tokio.block_on(async {
            testbed.started(&|| shutdown.is_requested()).await?;
            let mut conn = testbed
                .direct
                .open(&testbed.any_address().await, WITHIN)
                .await?;
            let any = i16::MAX;
            let transactions = conn.version_of::<api::EndTxnRequest>(any).is_ok();
            let consumer_protocol = conn.has_consumer_protocol(WITHIN).await;
            Ok(Features {
                record_batches: conn.version_of::<api::ProduceRequest>(any).is_ok()
                    && conn.version_of::<api::FetchRequest>(any).is_ok(),
                active_brokers: testbed.active_brokers(),
                idempotence: conn.version_of::<api::InitProducerIdRequest>(any).is_ok(),
                transactions,
                transaction_version_2: transactions
                    && (testbed.direct.await_transaction_version_2(WITHIN / 3)).await,
                consumer_protocol,
                groups: conn.version_of::<api::JoinGroupRequest>(any).is_ok(),
                create_topics: conn.version_of::<api::CreateTopicsRequest>(any).is_ok(),
                alter_topics: (conn.version_of::<api::IncrementalAlterConfigsRequest>(any)).is_ok()
                    && conn.meets(Requirement::TopicSettings),
                fenced_offsets: conn.meets(Requirement::FencedOffsets),
                static_members: conn.meets(Requirement::StaticMembers),
                zstd: conn.meets(Requirement::Zstd),
                delete_records: conn.version_of::<api::DeleteRecordsRequest>(any).is_ok(),
                reassignments: (conn.version_of::<api::AlterPartitionReassignmentsRequest>(any))
                    .is_ok(),
            })
        });
        features.or_else(|error: anyhow::Error| {
            // The logs say why the brokers did not come up.
            let kept = Folder::create(&config.get(&flags::OUT), config.seed)?;
            copy_logs(&running.folder, &BTreeMap::new(), &kept)?;
            Err(error.context(format!(
                "the cluster of {} is not ready",
                kept.path().display()
            )))
        })
    }

    /// Whether the next run may have the cluster of the last one.
    pub fn is_reusable(&self) -> bool {
        self.running.iter().any(|running| !running.is_worn_out)
    }

    /// Whether a run with this configuration would get a cluster that has served an earlier run.
    pub fn is_warm_for(&self, config: &Config) -> bool {
        let settings = Self::settings_of(config);
        let is_warm = |running: &Running| running.runs > 0 && running.settings == settings;
        self.is_reusable() && self.running.iter().any(is_warm)
    }

    /// Several runs like [`crate::run`] at once, which all have the brokers and the faults of the
    /// first. Their folders are in `runs`. At the time `stop` they end as if they were interrupted,
    /// and are the last.
    pub fn run_together(
        &mut self,
        all: &[(Config, Schedule)],
        runs: &Path,
        stop: Option<Instant>,
    ) -> anyhow::Result<Vec<Outcome>> {
        let (config, schedule) = all.first().context("no run")?;
        let observer = self.observer.clone();
        let notices = crate::event::sink_for(observer.clone());
        let _redirection = notice::redirect(Scope::Process, notices);
        // An application's topics, groups and transactional ids have the same names in each run.
        let has_own_names = config.workload.command().is_none() || config.is_external();
        let is_reusable = has_own_names && !self.is_single_use;
        let (tokio, shutdown, running) = self.provide(config, schedule)?;
        let earlier_runs = running.runs;
        let age_seconds = running.started.elapsed().as_secs();
        running.runs += 1;
        let mut all = all.to_vec();
        for (config, _) in &mut all {
            config.folder = Some(Folder::create(runs, config.seed)?.path().to_owned());
            config.ends_at_stall = true;
        }
        let mut logs = log_lengths(&running.folder);
        running.cluster.testbed.renew_claim(&config.clients())?;
        running
            .cluster
            .testbed
            .limits()
            .begin_run(config.given_limits());
        let (source, cluster) = (&running.source, Some(&running.cluster));
        let each =
            all.iter()
                .zip(Sharing::among(all.len()))
                .map(|((config, schedule), sharing)| {
                    let signals = (shutdown.clone(), sharing.clone());
                    let run = real::run_on(
                        config,
                        schedule,
                        (source, cluster),
                        observer.clone(),
                        signals,
                    );
                    run.inspect(move |_| sharing.leave())
                });
        let ended = tokio.block_on(shutdown.request_at(stop, join_all(each)));
        running.is_worn_out = true;
        let mut outcomes = ended.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
        for run in &outcomes {
            let folder = run.folder.as_ref().context("a real run has a folder")?;
            tokio.block_on(running.cluster.save_data_of_failure(&run.verdict, folder));
        }

        if is_reusable && !shutdown.is_requested() && outcomes.iter().all(Outcome::has_recovered) {
            let topics = Vec::from_iter(outcomes.iter().flat_map(|run| run.summary.topics.clone()));
            running.is_worn_out = tokio.block_on(running.reset(&topics)).is_err();
        }
        if let Some(driven) = &running.cluster.testbed.driven {
            for (name, earlier) in driven.earlier_logs() {
                let path = running.folder.file("brokers").join(name);
                logs.entry(path).or_insert(earlier.len() as u64);
            }
        }
        let mut metrics = None;
        for run in &mut outcomes {
            let folder = run.folder.as_ref().context("a real run has a folder")?;
            copy_logs(&running.folder, &logs, folder).context("the brokers' logs")?;
            // All these runs have the same logs and metrics.
            if let Some(of_primary) = &metrics {
                // A run that could not begin has none.
                let _ = std::fs::copy(of_primary, folder.file(real::METRICS));
            } else {
                metrics = Some(folder.file(real::METRICS));
                let none = suspicions::EarlierLines::default();
                let found = suspicions::in_logs(config, folder.path(), &none);
                run.summary.suspicions.extend(found);
            }
            run.add_exceptions();
        }
        let cluster_use = Some(ClusterUse {
            earlier_runs,
            age_seconds,
            min_insync_replicas: self.min_isr,
            fault_kinds: self.kinds.clone(),
        });
        for run in &mut outcomes {
            run.summary.cluster_use.clone_from(&cluster_use);
        }
        Ok(outcomes)
    }

    /// What a cluster is started with, and keeps for all its runs.
    fn settings_of(config: &Config) -> Json {
        // Limits on versions need proxies.
        let limits = config.recorded().remove(MAX_VERSIONS.name);
        let of_build = flags::OF_BUILD
            .iter()
            .flat_map(|flag| config.in_force(flag));
        json!([
            Vec::from_iter(of_build.map(|setting| &setting.text)),
            config.get(&flags::BROKER_CONFIG_FILE),
            config.get(&flags::BROKERS),
            config.resolved(&flags::DURABILITY),
            config.get(&flags::BROKER_CONFIG),
            limits
        ])
    }

    /// Returns a cluster with the broker settings of `config`.
    fn provide(
        &mut self,
        config: &Config,
        schedule: &Schedule,
    ) -> anyhow::Result<(&tokio::runtime::Runtime, &ShutdownSignal, &mut Running)> {
        let mut config = config.clone();
        let of_run = config.resolved(&flags::MIN_INSYNC_REPLICAS);
        let of_cluster = *self.min_isr.get_or_insert(of_run);
        config.derive(&flags::MIN_INSYNC_REPLICAS, Some(of_cluster));
        if !config.is_external() {
            // Any run may fail, and only the proxy sees the requests of every kind of client.
            config.derive(&flags::PROXY, true);
        }
        let config = &config;
        let settings = Self::settings_of(config);
        let is_unfit = |running: &Running| running.is_worn_out || running.settings != settings;
        if self.running.iter().any(is_unfit) {
            self.take_down();
        }
        // It may enter namespaces, which is possible only before the first thread is started.
        let source = self
            .running
            .is_none()
            .then(|| ClusterSource::of(config, &self.kinds));
        let source = source.transpose()?;
        concealed::wipe_command_line()?;
        let tokio = match &mut self.tokio {
            Some(tokio) => tokio,
            none => none.insert(real::runtime()?),
        };
        let shutdown = match &mut self.shutdown {
            Some(shutdown) => shutdown,
            // The owner of the cluster tells the user of a signal.
            none => none.insert(ShutdownSignal::listen(|_| {})?),
        };
        if let Some(source) = source {
            let folder = Folder::create(&clusters_dir(&config.get(&flags::OUT)), config.seed);
            let folder = folder.with_context(|| {
                format!("{} is not writable", config.get(&flags::OUT).display())
            })?;
            let needs = with_every_kind(schedule, &self.kinds);
            let started = tokio.block_on(RealCluster::start(config, &needs, &source, &folder));
            // The folder stays, with the logs and with what `harness heal` needs.
            let cluster = started.with_context(|| {
                format!("no cluster was started in {}", folder.path().display())
            })?;
            self.running = Some(Running {
                source,
                cluster,
                folder,
                settings,
                is_worn_out: false,
                started: Instant::now(),
                runs: 0,
            });
        }
        let running = self.running.as_mut().context("no cluster")?;
        Ok((tokio, shutdown, running))
    }

    fn take_down(&mut self) {
        let (Some(tokio), Some(running)) = (&self.tokio, self.running.take()) else {
            return;
        };
        if let Some(claim) = &running.cluster.testbed.claim {
            claim.give_up_if_unused();
        }
        match tokio.block_on(running.cluster.leave(false)) {
            Ok(()) => remove(running.folder.path()),
            Err(error) => warning!(LeftBehind, "{error:#}"),
        }
    }
}

impl Drop for ReusedCluster {
    fn drop(&mut self) {
        self.take_down();
        // A request to a broker that never responds must not keep the process alive.
        if let Some(tokio) = self.tokio.take() {
            tokio.shutdown_background();
        }
    }
}

impl Running {
    /// Starts the brokers that the audit has stopped, and deletes the last run's topics.
    async fn reset(&self, topics: &[String]) -> anyhow::Result<()> {
        let testbed = &self.cluster.testbed;
        if testbed.runtime.is_none() || testbed.claim.is_some() {
            return Ok(());
        }
        testbed.start_stopped().await?;
        // Topics that stay only cost time, and some brokers cannot delete any.
        let _ = testbed.direct.delete_topics(topics, WITHIN).await;
        Ok(())
    }
}

impl Outcome {
    /// Whether the cluster was fit for another run after this one.
    fn has_recovered(&self) -> bool {
        let mut violations = self.summary.violations.iter();
        !matches!(self.verdict.verdict, Conclusion::Stalled | Conclusion::Infrastructure)
            // An invalid run may not have recovered either.
            && !self.verdict.has(Kind::NotWhole)
            && !violations.any(|violation| violation.name == Kind::NotWhole.name())
            && self.summary.exits.is_empty()
            && self.summary.testbed_failures.is_empty()
    }
}

/// The temporary folder of the runs of one plan. Whoever wants to keep one moves it out.
pub struct RunsFolder(PathBuf);

impl RunsFolder {
    /// Only names it.
    pub fn new(out: &Path, seed: u64) -> Self {
        // Several hunts may share one folder for results, and each may be PID 1.
        let now = jiff::Timestamp::now().as_nanosecond();
        Self(clusters_dir(out).join(format!("{now}-{seed}.runs")))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for RunsFolder {
    fn drop(&mut self) {
        remove(&self.0);
    }
}

/// Hidden, so that the index does not take its contents for runs.
fn clusters_dir(out: &Path) -> PathBuf {
    out.join(".clusters")
}

/// Removes a folder in [`clusters_dir`], and that too if it is then empty.
fn remove(folder: &Path) {
    // What cannot be removed is of no use to anybody, and does no harm.
    let _ = std::fs::remove_dir_all(folder);
    let _ = folder.parent().map(std::fs::remove_dir);
}

/// A schedule for which a cluster gets the disks, clocks and proxies of all these kinds.
fn with_every_kind(schedule: &Schedule, kinds: &[FaultKind]) -> Schedule {
    let brokers = schedule.spec.nodes.max(2);
    let mut actions = Vec::from_iter(kinds.iter().map(|kind| kind.draw_action(0, brokers, 1)));
    if kinds.contains(&FaultKind::Reset) {
        let mut between_brokers = FaultKind::DelayResponse.draw_action(0, brokers, 1);
        let rng = &mut rand_chacha::ChaCha8Rng::seed_from_u64(0);
        between_brokers.aim_at(Request::ReplicaFetch, rng);
        actions.push(between_brokers);
    }
    let faults = actions
        .into_iter()
        .map(|action| Fault::new(0, 0, 0, action));
    Schedule::new(schedule.seed, schedule.spec.clone(), faults.collect())
}

fn log_lengths(cluster: &Folder) -> BTreeMap<PathBuf, u64> {
    capture::catch_up();
    let files = std::fs::read_dir(cluster.file("brokers")).into_iter();
    let files = files.flatten().flatten().filter_map(|file| {
        let metadata = file.metadata().ok().filter(std::fs::Metadata::is_file)?;
        Some((file.path(), metadata.len()))
    });
    files.collect()
}

/// Copies what the logs have gained since they had the lengths `before`.
fn copy_logs(
    cluster: &Folder,
    before: &BTreeMap<PathBuf, u64>,
    run: &Folder,
) -> std::io::Result<()> {
    for (path, length) in log_lengths(cluster) {
        let mut log = File::open(&path)?;
        // A driver fetches a log anew for each run, and it may be shorter.
        let known = before.get(&path).copied().filter(|known| *known <= length);
        log.seek(SeekFrom::Start(known.unwrap_or(0)))?;
        let name = path.file_name().unwrap_or_default();
        std::io::copy(&mut log, &mut File::create(run.file("brokers").join(name))?)?;
    }
    Ok(())
}
