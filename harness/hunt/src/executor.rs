//! Runs trials side by side: simulations, or plans on real clusters.
//!
//! Each cluster that the harness starts has a process of its own (`job`), because a real run has
//! its process's namespaces, clients and signals to itself. An external cluster stays in this
//! process, which holds its driver and its locks.

mod cluster;
pub mod job;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::DirEntry;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use harness_base::flag::Settings;
use harness_base::folder::Folder;
use harness_base::interrupt;
use harness_base::notice::{self, Redirection, Scope};
use harness_base::pool::{Order, Pool, Slot};
use harness_base::threads::lock;
use harness_kafka::secure::concealed;
use harness_options::{RuntimeName, flags};
use harness_run::{Config, Features, Outcome, ReusedCluster, RunsFolder, ShutdownSignal};
use nemesis_core::{FaultKind, Schedule};

use crate::runner::pool_for;
use crate::{Event, Observer, Plan, Ran, Subject, Trial};
use cluster::Terms;
pub(crate) use cluster::{Lease, kinds_for};
use job::JobProcess;

pub(crate) struct Executor {
    site: Site,
    pool: Pool,
    terms: Mutex<Terms>,
    /// When a run that is still going on must be stopped.
    stop: Mutex<Option<Instant>>,
    _notices: Redirection,
}

enum Site {
    Simulations,
    Clusters(Clusters),
    External(RefCell<Box<ReusedCluster>>),
}

/// The processes of the clusters that run no plan now, by their slots.
struct Clusters {
    idle: Mutex<BTreeMap<Slot, JobProcess>>,
    observer: harness_run::Observer,
}

impl Executor {
    /// `kinds` are the faults that any trial may have. From now on, signals and notices are events.
    pub fn new(
        subject: &Subject,
        kinds: Vec<FaultKind>,
        observer: &Observer,
    ) -> anyhow::Result<Self> {
        let observer = observer.clone();
        let observer: harness_run::Observer = Arc::new(move |event| observer(Event::Run(event)));
        let notices = notice::redirect(Scope::Process, harness_run::sink_for(observer.clone()));
        let of_signals = observer.clone();
        ShutdownSignal::listen(move |level| of_signals(harness_run::Event::Interrupted(level)))
            .context("cannot install signal handlers")?;
        let site = match subject.args.runtime() {
            RuntimeName::Sim => Site::Simulations,
            RuntimeName::External => {
                let cluster = ReusedCluster::new(kinds.clone(), observer);
                Site::External(RefCell::new(Box::new(cluster)))
            }
            _ => {
                concealed::wipe_command_line()?;
                harness_run::report_leftovers_in(&subject.args.get(&flags::OUT));
                let idle = Mutex::default();
                Site::Clusters(Clusters { idle, observer })
            }
        };
        Ok(Self {
            site,
            pool: pool_for(&subject.args),
            terms: Mutex::new(Terms {
                kinds,
                ..Terms::default()
            }),
            stop: Mutex::new(None),
            _notices: notices,
        })
    }

    /// The number of trials that it runs at once now.
    pub fn jobs(&self) -> usize {
        self.pool.size()
    }

    /// Whether a signal has come, or the time of [`Self::stop_at`].
    pub fn is_interrupted(&self) -> bool {
        interrupt::is_interrupted() || lock(&self.stop).is_some_and(|stop| Instant::now() >= stop)
    }

    /// A real run that begins later and is going on at this time ends as if it were interrupted.
    pub fn stop_at(&self, time: Instant) {
        *lock(&self.stop) = Some(time);
    }

    /// From now on, a trial that would get a new cluster is preceded by a run without faults.
    pub fn set_warm_up(&self, time: Option<Duration>) {
        lock(&self.terms).warm_up = time;
    }

    /// Gives the brokers of all clusters this default of `min.insync.replicas`.
    pub fn set_min_isr(&self, min_isr: Option<i32>) {
        lock(&self.terms).min_isr = min_isr;
    }

    /// Says whether later trials share a cluster, if the harness starts the clusters.
    pub fn set_lease(&self, lease: Lease) {
        if let Site::Clusters(_) = self.site {
            lock(&self.terms).lease = lease;
        }
    }

    /// Starts or joins a real cluster for plans with these settings, and asks what it supports. A
    /// simulated one lacks nothing.
    pub fn features(
        &self,
        subject: &Subject,
        settings: &Settings,
    ) -> anyhow::Result<Option<Features>> {
        let plan = Plan {
            settings: settings.clone(),
            time_ms: 1_000,
            ..Plan::default()
        };
        let trial = Trial::new(plan, 0);
        let terms = || -> anyhow::Result<Terms> {
            let (args, _) = subject.prepare_with_secrets(&trial)?;
            let min_isr = args.resolve(0).resolved(&flags::MIN_INSYNC_REPLICAS);
            let mut terms = lock(&self.terms);
            terms.min_isr.get_or_insert(min_isr);
            Ok(terms.clone())
        };
        let features = match &self.site {
            Site::Simulations => return Ok(None),
            Site::External(own) => {
                cluster::features(&mut own.borrow_mut(), subject, &terms()?, &trial)
            }
            Site::Clusters(clusters) => {
                let terms = terms()?;
                clusters.with(0, subject, |job| job.features(subject, terms, trial))
            }
        };
        features.map(Some)
    }

    /// Returns `None` if a signal came first.
    pub fn run_one(&self, subject: &Subject, trial: Trial) -> anyhow::Result<Option<Ran>> {
        let mut result = None;
        self.run_in_order(subject, std::iter::once(Ok(trial)), |ran| {
            result = Some(ran);
            Ok(ControlFlow::Break(()))
        })?;
        Ok(result)
    }

    /// Passes each run to `receive`, in order, until that asks for a break or a signal arrives.
    /// The runs that follow a break are discarded. The folder of a real run is a temporary one.
    pub fn run_in_order(
        &self,
        subject: &Subject,
        mut trials: impl Iterator<Item = anyhow::Result<Trial>>,
        mut receive: impl FnMut(Ran) -> anyhow::Result<ControlFlow<()>>,
    ) -> anyhow::Result<()> {
        let jobs = std::iter::from_fn(|| self.job_of(|| trials.next()));
        let Site::External(own) = &self.site else {
            let work = self.work();
            let work = |slot, job: Job<Trial>| work(slot, subject, job.terms, job.stop, job.order?);
            return self.pool.run_in_order(jobs, work, receive);
        };
        for job in jobs {
            let run = |terms: Terms, trial: Trial| {
                cluster::run(&mut own.borrow_mut(), subject, &terms, trial)
            };
            let Some(ran) = run_on_cluster(subject, job.terms, job.stop, job.order?, run)? else {
                break;
            };
            // An interrupted run may still have proven a failure.
            if receive(ran)?.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Passes the runs of every errand that has begun to `receive` as soon as it ends, until `next`
    /// has none for the cluster of a slot. After a signal, its last runs are missing.
    pub fn run_as_they_come<T: Send>(
        &self,
        mut next: impl FnMut(Slot) -> Option<anyhow::Result<Errand<T>>>,
        mut receive: impl FnMut(T, Vec<Ran>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if let Site::External(_) = self.site {
            while let Some(job) = self.job_of(|| next(0)) {
                let errand = job.order?;
                let mut runs = Vec::new();
                for (subject, trial) in errand.runs {
                    runs.extend(self.run_one(&subject, trial)?);
                }
                receive(errand.tag, runs)?;
            }
            return Ok(());
        }
        let work = self.work();
        let carry_out = |slot, mut job: Job<Errand<T>>| {
            let errand = job.order?;
            if errand.is_isolated {
                job.terms.lease = Lease::Isolated;
            }
            let mut runs = Vec::new();
            for (subject, trial) in errand.runs {
                match work(slot, &subject, job.terms.clone(), job.stop, trial)? {
                    Some(ran) if !ran.outcome.summary.interrupted => runs.push(ran),
                    last => {
                        runs.extend(last);
                        break;
                    }
                }
            }
            anyhow::Ok((errand.tag, runs))
        };
        let receive = |ended: anyhow::Result<_>| {
            let (tag, runs) = ended?;
            receive(tag, runs).map(ControlFlow::Continue)
        };
        let next = |slot| self.job_of(|| next(slot));
        (self.pool).run(Order::OfResults, next, carry_out, receive)
    }

    fn job_of<T>(&self, next: impl FnOnce() -> Option<anyhow::Result<T>>) -> Option<Job<T>> {
        if self.is_interrupted() {
            return None;
        }
        let order = next()?;
        let terms = lock(&self.terms).clone();
        let stop = *lock(&self.stop);
        Some(Job { terms, stop, order })
    }

    /// How a thread of the pool runs a trial.
    fn work(&self) -> impl Fn(Slot, &Subject, Terms, Option<Instant>, Trial) -> Attempted + Sync {
        let pool = &self.pool;
        let clusters = match &self.site {
            Site::Clusters(clusters) => Some(clusters),
            _ => None,
        };
        move |slot, subject, terms, stop, trial| {
            let Some(clusters) = clusters else {
                return subject.execute(trial, simulate).map(Some);
            };
            let run = |terms, trial| {
                let ran =
                    clusters.with(slot, subject, |cluster| cluster.run(subject, terms, trial));
                if ran.is_err() && !interrupt::is_interrupted() {
                    pool.note_failure(slot);
                }
                ran
            };
            let ran = run_on_cluster(subject, terms, stop, trial, run);
            // The machine does not carry these clusters any longer.
            let surplus = lock(&clusters.idle).split_off(&pool.size());
            drop(surplus);
            ran
        }
    }
}

/// The runs that one slot makes in turn.
pub(crate) struct Errand<T> {
    /// Tells it from the others.
    pub tag: T,
    pub runs: Vec<(Subject, Trial)>,
    /// See [`Lease::Isolated`].
    pub is_isolated: bool,
}

/// `None` if a signal has ended the run.
type Attempted = anyhow::Result<Option<Ran>>;

struct Job<T> {
    terms: Terms,
    stop: Option<Instant>,
    order: anyhow::Result<T>,
}

/// A cluster that fails costs only this trial. Returns `None` if a signal has ended it.
fn run_on_cluster(
    subject: &Subject,
    mut terms: Terms,
    stop: Option<Instant>,
    trial: Trial,
    run: impl FnOnce(Terms, Trial) -> anyhow::Result<Vec<Outcome>>,
) -> anyhow::Result<Option<Ran>> {
    terms.time_until_stop = stop.map(|stop| stop.saturating_duration_since(Instant::now()));
    let folder = RunsFolder::new(&subject.args.get(&flags::OUT), trial.seed);
    folder.path().clone_into(&mut terms.folder);
    let ran = subject.execute_together(trial.clone(), |runs| match run(terms, trial) {
        Ok(outcomes) => Ok(outcomes),
        Err(_) if interrupt::is_interrupted() => Ok(Vec::new()),
        Err(error) => {
            let mut config = runs[0].0.clone();
            config.folder = Some(folder_of_failure(folder.path(), config.seed)?);
            Ok(vec![Outcome::failed(&config, &format!("{error:#}"))?])
        }
    })?;
    Ok(ran.map(|ran| ran.in_temporary_folder(folder)))
}

/// A new folder in `runs`. What the failed runs had recorded there is moved into it.
fn folder_of_failure(runs: &Path, seed: u64) -> anyhow::Result<PathBuf> {
    let entries = std::fs::read_dir(runs).into_iter().flatten().flatten();
    let is_folder = |entry: &DirEntry| entry.file_type().is_ok_and(|kind| kind.is_dir());
    let unfinished = Vec::from_iter(entries.filter(is_folder));
    let folder = Folder::create(runs, seed)?;
    let parent = folder.file("unfinished");
    for run in unfinished {
        std::fs::create_dir_all(&parent)?;
        std::fs::rename(run.path(), parent.join(run.file_name()))?;
    }
    Ok(folder.path().to_owned())
}

impl Clusters {
    /// Uses the process of a slot, and starts one if there is none.
    fn with<T>(
        &self,
        slot: Slot,
        subject: &Subject,
        work: impl FnOnce(&mut JobProcess) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let idle = lock(&self.idle).remove(&slot);
        let mut process = match idle {
            Some(process) => process,
            None => JobProcess::start(self.observer.clone())?,
        };
        let result = work(&mut process);
        if process.is_usable() {
            lock(&self.idle).insert(slot, process);
        } else {
            drop(process);
            if let Err(error) = harness_run::heal_killed_runs(&subject.args.get(&flags::OUT)) {
                warning!(LeftBehind, "{error:#}");
            }
        }
        result
    }
}

impl Drop for Clusters {
    fn drop(&mut self) {
        // They then remove their clusters side by side.
        lock(&self.idle).values_mut().for_each(JobProcess::dismiss);
    }
}

fn simulate(config: &Config, schedule: &Schedule) -> anyhow::Result<Outcome> {
    harness_run::run(config, schedule, Arc::new(|_| {}))
}
