//! Turns plans into runs: simulations on every core, or one run after another on a real cluster.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use harness_base::exit::Exit;
use harness_base::flag::Settings;
use harness_base::folder::Folder;
use harness_cluster::target::DurabilityName;
use harness_run::{Branch, Config, Event, Features, OpenDriver, Outcome, ReusedCluster};
use harness_search::draw::Validator;
use harness_search::{Facts, Plan, Trial};
use nemesis_core::{FaultKind, Schedule};

use super::Refusal;
use crate::options::{Choice, RunOptions, RuntimeName, flags, schedule_of};
use crate::runs::seeds::{Runner, cores};
use crate::runs::store::{self, Start, Stored};
use crate::runs::{console, driven};

/// The cluster under test, and the flags that all its runs share.
pub struct Subject {
    pub given: Settings,
    /// The same, with what a driver has found.
    pub args: RunOptions,
    pub driver: Option<OpenDriver>,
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
}

impl Subject {
    /// Checks the flags, and opens the driver. `kinds` are the faults that the user has named. A
    /// dry run does not lock the cluster.
    pub fn open(
        mut given: Settings,
        out: &Path,
        kinds: &[FaultKind],
        is_dry_run: bool,
    ) -> Result<Self, Refusal> {
        let usage = |why| (Exit::Usage, why);
        let unsized_args = RunOptions::new(given.clone());
        let target = unsized_args
            .read_target()
            .and(unsized_args.read_application());
        target.map_err(|error| (Exit::BadInput, error.to_string()))?;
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
        })
    }

    /// Prints what the dry run of a single run would about the client settings and the programs.
    pub fn report_for_dry_run(&self) {
        self.args.access.report();
        for missing in self.args.missing_programs() {
            to_stderr!("warning: {missing}");
        }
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

    pub fn facts_of(&self, args: &RunOptions) -> Facts {
        let mut facts = Facts::default();
        (facts.brokers, facts.partitions) =
            (args.get(&flags::BROKERS), args.partitions().unsigned_abs());
        facts.replicas = args.replication_factor().unsigned_abs().into();
        facts.min_isr = args.min_insync_replicas().unsigned_abs();
        let is_known = args.runtime() != RuntimeName::External;
        facts.syncs = is_known && args.durability() == DurabilityName::Fsync;
        facts.recovers_uncleanly = args.is_our_broker();
        (facts.has_group, facts.transactions) = (args.has_group(), args.get(&flags::TRANSACTIONS));
        let uses_coordinators = facts.has_group
            || facts.transactions
            || args.get(&flags::IDLE_CLIENTS)
            || args.get(&flags::ADMINISTER);
        // The reference broker's internal topics require a majority of three replicas.
        facts.internal_min_isr = (args.is_our_broker() && uses_coordinators).then_some(2);
        facts.requests = args.requests_of_clients();
        let has_agents = self
            .driver
            .as_ref()
            .is_some_and(|it| it.driver.has_agents());
        if args.get(&flags::BROKERS) > 1
            && (is_known && args.runtime() != RuntimeName::Local || has_agents)
        {
            facts.requests.extend(args.requests_of_brokers());
        }
        facts
    }

    /// The flags and the schedule that run a plan.
    pub fn prepare(&self, plan: &Plan, seed: u64) -> Result<(RunOptions, Schedule), String> {
        let mut args = self.with_settings(&plan.settings)?;
        args.set(&flags::TIME, Duration::from_millis(plan.time_ms));
        args.set_faults(plan.faults.clone());
        args.chains.clone_from(&plan.chains);
        args.validate()?;
        args.resolve(seed).check_broker_config()?;
        let schedule = schedule_of(&args, seed).map_err(|error| error.to_string())?;
        // What is stored must be what `replay` accepts.
        let text = crate::schedules::to_toml(&schedule, &plan.chains, &[]);
        let file = crate::schedules::ScheduleFile::parse("the plan", text);
        let checked = file.and_then(|file| args.check_schedule(&file));
        checked.map_err(|error| error.to_string())?;
        Ok((args, schedule))
    }

    /// Runs a trial with `run`.
    pub fn execute(
        &self,
        trial: Trial,
        run: impl FnOnce(&Config, &Schedule) -> anyhow::Result<Outcome>,
    ) -> anyhow::Result<Ran> {
        self.execute_together(trial, |all| Ok(vec![run(&all[0].0, &all[0].1)?]))
    }

    /// The same with its secondaries, which follow it in the list that `run` gets.
    fn execute_together(
        &self,
        mut trial: Trial,
        run: impl FnOnce(&[(Config, Schedule)]) -> anyhow::Result<Vec<Outcome>>,
    ) -> anyhow::Result<Ran> {
        let mut trials = std::mem::take(&mut trial.secondaries);
        // Only the primary may restart the brokers.
        if !self.given.is_given(&flags::NO_RESTART) {
            for secondary in &mut trials {
                secondary.plan.settings.set(&flags::NO_RESTART, true);
            }
        }
        trials.insert(0, trial);
        let (starts, runs): (Vec<_>, Vec<_>) = trials
            .iter()
            .map(|it| self.configure(it))
            .map(|it| it.map(|(args, run)| ((args, Start::now()), run)))
            .collect::<anyhow::Result<_>>()?;
        let ended = run(&runs)?.into_iter().zip(runs);
        let mut all = (trials.into_iter().zip(starts).zip(ended)).map(
            |((mut trial, (args, start)), (outcome, (_, schedule)))| {
                trial.lasted_ms = outcome
                    .history
                    .as_ref()
                    .map_or(0, |it| main_phase_ms(&it.parsed));
                Ran {
                    trial,
                    args,
                    schedule,
                    start,
                    outcome,
                    secondaries: Vec::new(),
                }
            },
        );
        let primary = all.next().context("no run")?;
        Ok(Ran {
            secondaries: all.collect(),
            ..primary
        })
    }

    fn configure(&self, trial: &Trial) -> anyhow::Result<(RunOptions, (Config, Schedule))> {
        let prepared = self
            .prepare(&trial.plan, trial.seed)
            .map_err(anyhow::Error::msg);
        let (mut args, schedule) = prepared.with_context(|| format!("seed {}", trial.seed))?;
        args.read_secrets().map_err(anyhow::Error::msg)?;
        let mut config = args.resolve(trial.seed);
        config.cluster.open_driver.clone_from(&self.driver);
        config.branch = trial.branch.map(|(at_ms, seed)| {
            let mut branch = Branch::default();
            (branch.at_ms, branch.seed, branch.heals) = (at_ms, seed, trial.heals_at_branch);
            branch
        });
        Ok((args, (config, schedule)))
    }
}

pub(super) fn main_phase_ms(history: &checker_history::History) -> u64 {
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

type Trials<'a> = Box<dyn Iterator<Item = anyhow::Result<Trial>> + Send + 'a>;

/// Runs trials on a [`Subject`].
pub struct Executor {
    pub subject: Subject,
    simulations: Runner,
    cluster: Option<ReusedCluster>,
}

impl Executor {
    /// `kinds` are the faults that any trial may have.
    pub fn new(subject: Subject, kinds: Vec<FaultKind>) -> anyhow::Result<Self> {
        let simulations = Runner::new(cores(), true);
        let cluster = match subject.is_simulated() {
            true => simulations.signals().map(|_| None)?,
            false => Some(ReusedCluster::new(kinds, console::brief())),
        };
        Ok(Self {
            subject,
            simulations,
            cluster,
        })
    }

    pub fn is_interrupted(&self) -> bool {
        self.simulations.is_interrupted() || self.cluster.iter().any(ReusedCluster::is_interrupted)
    }

    /// Gives each further run a new cluster, or goes back to reuse. Returns whether that is a
    /// change, which it is not if the harness starts no cluster.
    pub fn set_single_use(&mut self, is_single_use: bool) -> bool {
        let is_own = self.subject.args.runtime() != RuntimeName::External;
        let cluster = self.cluster.as_mut().filter(|_| is_own);
        cluster.is_some_and(|it| it.set_single_use(is_single_use))
    }

    /// Starts or joins a real cluster, and asks what it supports.
    pub fn features(&mut self) -> anyhow::Result<Option<Features>> {
        let Some(cluster) = &mut self.cluster else {
            return Ok(None);
        };
        let mut args = self.subject.args.clone();
        args.set_faults(Vec::new());
        let mut config = args.resolve(0);
        config.cluster.open_driver.clone_from(&self.subject.driver);
        cluster.features(&config, &schedule_of(&args, 0)?).map(Some)
    }

    /// Passes each run to `each`, in order, until that returns false or a signal arrives. The
    /// folder of a real run lasts only until the next one begins.
    pub fn run_all<'a>(
        &'a mut self,
        trials: impl FnOnce(&'a Subject) -> Trials<'a>,
        mut each: impl FnMut(&Subject, Ran) -> anyhow::Result<bool> + Send,
    ) -> anyhow::Result<()> {
        let subject = &self.subject;
        let Some(cluster) = &mut self.cluster else {
            let simulate = |config: &Config, schedule: &Schedule| {
                harness_run::run(config, schedule, Arc::new(|_: Event<'_>| {}))
            };
            let run = |trial: anyhow::Result<Trial>| subject.execute(trial?, simulate).map(Some);
            return (self.simulations).in_order(trials(subject), run, |_, ran| each(subject, ran));
        };
        for trial in trials(subject) {
            if cluster.is_interrupted() {
                break;
            }
            let ran = subject.execute_together(trial?, |all| cluster.run_together(all))?;
            // An interrupted run may still have proven a failure.
            if !each(subject, ran)? {
                break;
            }
        }
        Ok(())
    }
}

impl Ran {
    /// Stores the run in `folder`, which is empty or missing, with its report.
    pub fn store(&mut self, folder: &Path) -> anyhow::Result<Stored> {
        let unwritable = || format!("{} cannot be written", folder.display());
        std::fs::create_dir_all(folder).with_context(unwritable)?;
        if let Some(temporary) = &self.outcome.folder {
            std::fs::remove_dir_all(folder).with_context(unwritable)?;
            std::fs::rename(temporary.path(), folder).with_context(unwritable)?;
        }
        self.outcome.folder = Some(Folder::open(folder)?);
        let mut file = store::run_file(&self.args, self.trial.seed, &self.start, &self.outcome);
        // It is stored because it failed, so it is no sample of its setup.
        file.setup = None;
        store::outcome(&self.args, Some(&self.schedule), &self.outcome, &mut file)
    }
}
