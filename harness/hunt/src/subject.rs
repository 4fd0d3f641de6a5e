//! The cluster under test, and how a plan becomes the flags, the schedule and the result of a run.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use harness_base::exit::Exit;
use harness_base::flag::{Setting, Settings};
use harness_base::folder::Folder;
use harness_options::schedules::{self, ScheduleFile};
use harness_options::store::{self, Start, Stored};
use harness_options::{Choice, RunOptions, RuntimeName, driven, flags, schedule_of};
use harness_run::safety::Restarts;
use harness_run::{Config, OpenDriver, Outcome, RunsFolder};
use nemesis_core::wire::Request;
use nemesis_core::{Fault, FaultKind, Schedule};

use crate::circumstances::{Circumstances, Workload};
use crate::draw::Validator;
use crate::{Facts, Plan, Refusal, Trial, usage};

/// The cluster under test, and the flags that all its runs share.
#[derive(Clone)]
pub struct Subject {
    pub given: Settings,
    /// The same, with what a driver has found.
    pub args: RunOptions,
    pub driver: Option<OpenDriver>,
    /// The most replicas that a topic gets, if the cluster has given one fewer than it asked for.
    pub replicas_max: Option<u32>,
}

/// A run that has ended.
pub struct Ran {
    pub trial: Trial,
    pub args: RunOptions,
    pub schedule: Schedule,
    pub start: Start,
    pub outcome: Outcome,
    /// The runs that shared its faults.
    pub secondaries: Vec<Ran>,
    /// It holds the run's folder until that is stored.
    pub(crate) temporary: Option<Arc<RunsFolder>>,
}

/// A run that is about to begin.
pub(crate) struct Prepared {
    trial: Trial,
    args: RunOptions,
    schedule: Schedule,
    start: Start,
}

/// What a backend needs to run a trial and its secondaries. The primary comes first.
type Runs = Vec<(Config, Schedule)>;

impl Subject {
    /// Checks the flags, and opens the driver. `kinds` are the faults that the user has named. A
    /// dry run does not lock the cluster.
    pub fn open(
        mut given: Settings,
        out: &Path,
        kinds: &[FaultKind],
        is_dry_run: bool,
    ) -> Result<Self, Refusal> {
        let unsized_args = RunOptions::new(given.clone());
        let target = unsized_args
            .read_target()
            .and(unsized_args.read_application());
        target.map_err(|error| (Exit::BadInput, error.to_string()))?;
        let services = unsized_args.application_services();
        services.map_err(|why| (Exit::Infrastructure, why))?;
        let mut args = unsized_args.sized();
        args.set_nemesis(kinds.to_vec(), Choice::Named);
        args.derive(&flags::OUT, out.to_owned());
        args.read_secrets().map_err(usage)?;
        let driver = driven::open_with(&mut args, !is_dry_run)?;
        if let Some(project) = args.get(&flags::COMPOSE_PROJECT) {
            given.set(&flags::COMPOSE_PROJECT, project);
        }
        if args.get(&flags::BOOTSTRAP).is_some() {
            let brokers = args.resolve(0).count_brokers();
            let brokers = brokers.unwrap_or(args.get(&flags::BROKERS));
            args.derive(&flags::BROKERS, brokers);
        }
        Ok(Self {
            given,
            args,
            driver,
            replicas_max: None,
        })
    }

    /// Takes the user's `--jobs`.
    pub fn set_jobs(&mut self, jobs: Option<usize>) -> Result<(), Refusal> {
        self.args.derive(&flags::JOBS, jobs);
        crate::runner::check_jobs(&self.args).map_err(usage)
    }

    pub fn is_simulated(&self) -> bool {
        self.args.runtime() == RuntimeName::Sim
    }

    /// The flags of a run without faults that has these further settings.
    fn with_settings(&self, settings: &Settings) -> Result<RunOptions, String> {
        let mut args = RunOptions::new(self.given.with(settings)?).sized();
        args.derive(&flags::OUT, self.args.get(&flags::OUT));
        if args.runtime() == RuntimeName::External {
            args.derive(&flags::BROKERS, self.args.get(&flags::BROKERS));
            args.driven.clone_from(&self.args.driven);
            args.driver_services.clone_from(&self.args.driver_services);
        }
        args.accepted_cases.clone_from(&self.args.accepted_cases);
        args.set_faults(Vec::new());
        args.drop_inapplicable(|_| None)?;
        Ok(args)
    }

    /// What a cluster with these flags has, and so what it promises.
    pub(crate) fn facts_of(&self, args: &RunOptions) -> Facts {
        let mut facts = args.facts();
        let has_agents = match &self.driver {
            Some(open) => open.driver.has_agents(),
            None => false,
        };
        let can_intercept_brokers =
            has_agents || facts.is_started_here && args.runtime() != RuntimeName::Local;
        let mut requests = args.requests_of_clients();
        if args.get(&flags::BROKERS) > 1 && can_intercept_brokers {
            requests.extend(args.requests_of_brokers());
        }
        if facts.changes_min_isr && !args.is_our_broker() {
            // A leader without heartbeats is fenced; see `Facts::goes_with_changes`.
            requests.retain(|request| *request != Request::BrokerHeartbeat);
        }
        facts.replicas = facts.replicas.min(self.replicas_max.unwrap_or(u32::MAX));
        facts.requests = requests;
        facts
    }

    /// Refuses a run with these flags and faults if it could destroy the user's data.
    pub fn check_restarts(&self, args: &RunOptions, faults: &[Fault]) -> Result<(), String> {
        let Some(open) = &self.driver else {
            return Ok(());
        };
        let config = &args.resolve(0);
        Restarts { config, open }.check_run(faults)
    }

    /// The plan without the settings that this cluster has been given.
    pub(crate) fn fitted(&self, plan: &Plan) -> Plan {
        let mut plan = plan.clone();
        let is_given = |drawn: &Setting| self.given.iter().any(|own| flags::overrides(own, drawn));
        plan.settings.retain(|drawn| !is_given(drawn));
        plan
    }

    /// The flags and the schedule that run a plan.
    pub fn prepare(&self, plan: &Plan, seed: u64) -> Result<(RunOptions, Schedule), String> {
        let mut args = self.with_settings(&plan.settings)?;
        args.set(&flags::TIME, Duration::from_millis(plan.time_ms));
        args.set_faults(plan.faults.clone());
        args.chains.clone_from(&plan.chains);
        let drawn = plan.settings.iter().filter(|_| !plan.requires_settings);
        let drawn = drawn.map(|setting| setting.flag.name);
        args.make_optional(drawn.chain([flags::NEMESIS.name, flags::TIME.name]));
        args.validate()?;
        args.resolve(seed).check_broker_config()?;
        let schedule = schedule_of(&args, seed).map_err(|error| error.to_string())?;
        self.check_restarts(&args, &schedule.faults)?;
        // What is stored must be what `replay` accepts.
        let text = schedules::to_toml(&schedule, &plan.chains, &[]);
        let file = ScheduleFile::parse("the plan", text);
        let checked = file.and_then(|file| args.check_schedule(&file));
        checked.map_err(|error| error.to_string())?;
        Ok((args, schedule))
    }

    /// Runs a trial that has no secondaries with `run`.
    pub(crate) fn execute(
        &self,
        trial: Trial,
        run: impl FnOnce(&Config, &Schedule) -> anyhow::Result<Outcome>,
    ) -> anyhow::Result<Ran> {
        let ran = self.execute_together(trial, |runs| Ok(vec![run(&runs[0].0, &runs[0].1)?]))?;
        ran.context("there is no run")
    }

    /// Runs a trial and its secondaries with `run`. Returns `None` if that has no outcome.
    pub(crate) fn execute_together(
        &self,
        primary: Trial,
        run: impl FnOnce(&Runs) -> anyhow::Result<Vec<Outcome>>,
    ) -> anyhow::Result<Option<Ran>> {
        let (prepared, runs) = self.prepare_together(primary)?;
        let outcomes = prepared.into_iter().zip(run(&runs)?);
        let mut ended = Vec::from_iter(outcomes.map(|(prepared, outcome)| prepared.ended(outcome)));
        note_circumstances(&mut ended);
        let mut ended = ended.into_iter();
        Ok(ended.next().map(|primary| Ran {
            secondaries: ended.collect(),
            ..primary
        }))
    }

    pub(crate) fn prepare_together(
        &self,
        mut primary: Trial,
    ) -> anyhow::Result<(Vec<Prepared>, Runs)> {
        let mut secondaries = std::mem::take(&mut primary.secondaries);
        // Only the primary may restart the brokers.
        if !self.given.is_given(&flags::NO_RESTART) {
            for secondary in &mut secondaries {
                secondary.plan.settings.set(&flags::NO_RESTART, true);
            }
        }

        let mut prepared = Vec::new();
        let mut runs = Vec::new();
        for trial in std::iter::once(primary).chain(secondaries) {
            let (args, schedule) = self.prepare_with_secrets(&trial)?;
            runs.push((self.config_of(&args, &trial), schedule.clone()));
            let start = Start::now();
            prepared.push(Prepared {
                trial,
                args,
                schedule,
                start,
            });
        }
        Ok((prepared, runs))
    }

    pub(crate) fn prepare_with_secrets(
        &self,
        trial: &Trial,
    ) -> anyhow::Result<(RunOptions, Schedule)> {
        let (mut args, schedule) = self
            .prepare(&trial.plan, trial.seed)
            .map_err(anyhow::Error::msg)
            .with_context(|| format!("seed {}", trial.seed))?;
        args.read_secrets().map_err(anyhow::Error::msg)?;
        Ok((args, schedule))
    }

    pub(crate) fn config_of(&self, args: &RunOptions, trial: &Trial) -> Config {
        let mut config = args.resolve(trial.seed);
        config.open_driver.clone_from(&self.driver);
        config.branch = trial.branch;
        config
    }
}

/// Tells each of the runs that shared a cluster and its faults about the others.
fn note_circumstances(runs: &mut [Ran]) {
    let workloads = Vec::from_iter(
        runs.iter()
            .map(|ran| Workload::of(&ran.args, ran.trial.seed)),
    );
    for (position, ran) in runs.iter_mut().enumerate() {
        // The conformance cases do not depend on what came before them.
        let is_of_cases = ran.args.is_given(&flags::CONFORM);
        let cluster = ran.outcome.summary.cluster_use.clone();
        ran.trial.circumstances = cluster
            .filter(|_| !is_of_cases)
            .map(|cluster| Circumstances::new(cluster, workloads.clone(), position));
    }
}

impl Prepared {
    fn ended(mut self, outcome: Outcome) -> Ran {
        let history = outcome.history.as_ref();
        self.trial.lasted_ms = history.map_or(0, |history| main_phase_ms(&history.parsed));
        Ran {
            trial: self.trial,
            args: self.args,
            schedule: self.schedule,
            start: self.start,
            outcome,
            secondaries: Vec::new(),
            temporary: None,
        }
    }
}

pub(crate) fn main_phase_ms(history: &checker_history::History) -> u64 {
    let (from, to) = checker_report::digest::main_phase(history);
    to.abs_diff(from) / 1_000_000
}

impl Validator for Subject {
    fn facts(&self, settings: &Settings) -> Result<Facts, String> {
        let args = self.with_settings(settings)?;
        args.validate()?;
        args.resolve(0).check_broker_config()?;
        let facts = self.facts_of(&args);
        // A single run leaves this to an external cluster to refuse.
        match facts.replicas > facts.brokers {
            true => Err(format!("{} replicas need as many brokers", facts.replicas)),
            false => Ok(facts),
        }
    }

    fn validate(&self, plan: &Plan) -> Result<(), String> {
        self.prepare(plan, 0).map(drop)
    }
}

impl Ran {
    /// Keeps `folder` for as long as this run or one of its secondaries exists.
    pub(crate) fn in_temporary_folder(mut self, folder: RunsFolder) -> Self {
        self.temporary = Some(Arc::new(folder));
        for secondary in &mut self.secondaries {
            secondary.temporary.clone_from(&self.temporary);
        }
        self
    }

    /// Stores the run in `folder`, which is empty or missing, with its report.
    pub fn store(&mut self, folder: &Path) -> anyhow::Result<Stored> {
        let unwritable = || format!("{} cannot be written", folder.display());
        std::fs::create_dir_all(folder).with_context(unwritable)?;
        if let Some(temporary) = &self.outcome.folder {
            std::fs::remove_dir_all(folder).with_context(unwritable)?;
            std::fs::rename(temporary.path(), folder).with_context(unwritable)?;
        }
        let opened = Folder::open(folder)?;
        if let Some(circumstances) = &self.trial.circumstances {
            let written = opened.write_json(Circumstances::FILE, circumstances);
            written.with_context(unwritable)?;
        }
        self.outcome.folder = Some(opened);
        let mut file = store::run_file(&self.args, self.trial.seed, &self.start, &self.outcome);
        // It is stored because it failed, so it is no sample of its setup.
        file.setup = None;
        store::outcome(&self.args, Some(&self.schedule), &self.outcome, &mut file)
    }
}
