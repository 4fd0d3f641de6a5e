//! Runs trials: simulations on every core, or one run after another on a real cluster.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use harness_base::flag::Setting;
use harness_base::in_order::cores;
use harness_base::notice::{self, Redirection, Scope};
use harness_options::{RuntimeName, flags, schedule_of};
use harness_run::{Config, Features, ReusedCluster};
use nemesis_core::{FaultKind, Schedule};

use crate::runner::Runner;
use crate::{Event, Observer, Plan, Ran, Subject, Trial, is_failure};

pub(crate) struct Executor {
    backend: Backend,
    /// How long clients use a new cluster before a trial runs on it.
    warm_up: Option<Duration>,
    renews_cluster: bool,
    _notices: Redirection,
}

enum Backend {
    Simulations(Runner),
    Cluster(Box<ReusedCluster>),
}

impl Executor {
    /// `kinds` are the faults that any trial may have. From now on, signals and notices are events.
    pub fn new(
        subject: &Subject,
        kinds: Vec<FaultKind>,
        observer: &Observer,
    ) -> anyhow::Result<Self> {
        let observer = observer.clone();
        let of_runs: harness_run::Observer = Arc::new(move |event| observer(Event::Run(event)));
        let notices = notice::redirect(Scope::Process, harness_run::sink_for(of_runs.clone()));
        let backend = if subject.is_simulated() {
            let runner = Runner::new(cores(), true, of_runs);
            runner.signals()?;
            Backend::Simulations(runner)
        } else {
            Backend::Cluster(Box::new(ReusedCluster::new(kinds, of_runs)))
        };
        Ok(Self {
            backend,
            warm_up: None,
            renews_cluster: false,
            _notices: notices,
        })
    }

    pub fn is_interrupted(&self) -> bool {
        match &self.backend {
            Backend::Simulations(runner) => runner.is_interrupted(),
            Backend::Cluster(cluster) => cluster.is_interrupted(),
        }
    }

    /// Whether it is interrupted only because a run has reached [`ReusedCluster::stop_at`].
    pub fn is_out_of_time(&self) -> bool {
        matches!(&self.backend, Backend::Cluster(cluster) if cluster.is_out_of_time())
    }

    /// From now on, a trial that would get a new cluster is preceded by a run without faults.
    pub(crate) fn set_warm_up(&mut self, time: Option<Duration>) {
        self.warm_up = time;
    }

    /// Lets no trial have the cluster of an earlier one, if the harness starts the clusters.
    /// Returns whether that is a change.
    pub(crate) fn renew_cluster_after_each_run(&mut self, subject: &Subject) -> bool {
        let is_possible =
            ![RuntimeName::External, RuntimeName::Sim].contains(&subject.args.runtime());
        let is_change = is_possible && !self.renews_cluster;
        self.renews_cluster = is_possible;
        is_change
    }

    /// Undoes the last two.
    pub(crate) fn reuse_cluster(&mut self) {
        self.warm_up = None;
        self.renews_cluster = false;
    }

    /// Starts or joins a real cluster, and asks what it supports. A simulated one lacks nothing.
    pub fn features(&mut self, subject: &Subject) -> anyhow::Result<Option<Features>> {
        let Backend::Cluster(cluster) = &mut self.backend else {
            return Ok(None);
        };
        let mut args = subject.args.clone();
        args.set_faults(Vec::new());
        let mut config = args.resolve(0);
        config.open_driver.clone_from(&subject.driver);
        cluster.features(&config, &schedule_of(&args, 0)?).map(Some)
    }

    /// `None` if the runs are simulations.
    pub(crate) fn real_cluster(&mut self) -> Option<&mut ReusedCluster> {
        match &mut self.backend {
            Backend::Simulations(_) => None,
            Backend::Cluster(cluster) => Some(cluster),
        }
    }

    /// Returns `None` if a signal came first.
    pub fn run_one(&mut self, subject: &Subject, trial: Trial) -> anyhow::Result<Option<Ran>> {
        let mut result = None;
        self.run_all(subject, std::iter::once(Ok(trial)), |ran| {
            result = Some(ran);
            Ok(ControlFlow::Break(()))
        })?;
        Ok(result)
    }

    /// Passes each run to `receive`, in order, until that asks for a break or a signal arrives.
    /// Simulations run ahead, and those that follow a break are discarded. The folder of a real run
    /// is a temporary one.
    pub fn run_all(
        &mut self,
        subject: &Subject,
        trials: impl Iterator<Item = anyhow::Result<Trial>> + Send,
        mut receive: impl FnMut(Ran) -> anyhow::Result<ControlFlow<()>> + Send,
    ) -> anyhow::Result<()> {
        match &mut self.backend {
            Backend::Simulations(runner) => {
                let run = |trial| subject.execute(trial, simulate).map(Some);
                runner.in_order(trials, run, |_, ran| receive(ran))
            }
            Backend::Cluster(cluster) => {
                for trial in trials {
                    if cluster.is_interrupted() {
                        break;
                    }
                    let trial = trial?;
                    if let Some(time) = self.warm_up {
                        warm_up(cluster, subject, &trial, time)?;
                        if cluster.is_interrupted() {
                            break;
                        }
                    }
                    let ran = subject.execute_together(trial, |runs| cluster.run_together(runs))?;
                    let ran = ran.into_ran(Ok)?;
                    if self.renews_cluster {
                        cluster.replace();
                    }
                    // An interrupted run may still have proven a failure.
                    if receive(ran)?.is_break() {
                        break;
                    }
                }
                Ok(())
            }
        }
    }
}

/// Runs the clients of a trial without faults, unless its cluster has served a run already. The
/// brokers then have their internal topics, snapshots and compiled code.
fn warm_up(
    cluster: &mut ReusedCluster,
    subject: &Subject,
    trial: &Trial,
    time: Duration,
) -> anyhow::Result<()> {
    let (args, _) = subject.prepare_with_secrets(trial)?;
    if cluster.is_warm_for(&subject.config_of(&args, trial)) {
        return Ok(());
    }
    let mut plan = Plan {
        settings: trial.plan.settings.clone(),
        time_ms: time.as_millis() as u64,
        ..Plan::default()
    };
    let brief = [
        Setting::of(&flags::MESSAGES, 1),
        Setting::of(&flags::NO_RESTART, true),
        Setting::of(&flags::COMPARE_REPLICAS, "off".to_owned()),
    ];
    for setting in brief {
        if !subject.given.is_given(setting.flag) {
            plan.settings.insert(setting);
        }
    }
    harness_base::notice!("warming up a new cluster for {} s", time.as_secs());
    let quiet = Trial::new(plan, trial.seed);
    let ran = subject.execute(quiet, |config, schedule| cluster.run(config, schedule))?;
    let verdict = &ran.outcome.verdict;
    if is_failure(verdict.verdict) || !cluster.is_reusable() {
        harness_base::notice!("the warm-up has no faults, yet: {}", verdict.headline());
    }
    Ok(())
}

fn simulate(config: &Config, schedule: &Schedule) -> anyhow::Result<harness_run::Outcome> {
    harness_run::run(config, schedule, Arc::new(|_| {}))
}
