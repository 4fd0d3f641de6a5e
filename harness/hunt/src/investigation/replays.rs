//! Repeats a stored failure in its circumstances, until its finding shows again.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use checker_base::text::plural;
use harness_base::folder::Folder;
use harness_options::store::Stored;
use harness_options::{RunOptions, flags};

use super::execution::Execution;
use super::failure::{Failure, SmallestRun, settings_of_plan};
use super::files::{SHRUNK, ShrinkFile};
use super::finding::{Finding, Recurrence};
use super::reproduction::Reproduction;
use super::{first_fresh_seed, is_time_for_another_run};
use crate::circumstances::{Circumstances, Workload};
use crate::executor::Lease;
use crate::testbed::Testbed;
use crate::{
    Event, Observer, Plan, Ran, Refusal, Subject, Trial, bad_input, infrastructure, usage,
};

impl SmallestRun {
    /// Whether it has run on a reused cluster, perhaps beside other workloads.
    pub fn has_circumstances(&self) -> bool {
        self.folder.join(Circumstances::FILE).exists()
    }

    /// Begins to count the replays that have these flags. A rate that `shrink` has measured applies
    /// only to the same faults, and only if all else `is_unchanged` too.
    pub fn reproduction(
        &self,
        replay: &RunOptions,
        is_unchanged: bool,
    ) -> Result<Reproduction, Refusal> {
        let execution = Execution::read(&self.folder).map_err(bad_input)?;
        let is_same_plan =
            is_unchanged && !self.folder.join(SHRUNK).exists() && execution.is_of(replay);
        let shrunk = ShrinkFile::read_for(&self.folder, Some(&self.finding.anomaly));
        let rate = shrunk.map_err(bad_input)?.map(|shrunk| shrunk.rate);
        let rate = rate.filter(|rate| is_same_plan && rate.failed > 0);
        Ok(Reproduction::new(self.finding.clone(), rate))
    }
}

/// A stored failure that is ready to be run again.
pub struct Replay {
    failure: Failure,
    /// All workloads, of which the stored one is at `position`.
    trials: Vec<Trial>,
    position: usize,
}

/// The replay that came closest to the finding.
pub struct Closest {
    pub ran: Ran,
    pub stored: Stored,
    recurrence: Recurrence,
}

impl Replay {
    /// `args` are the flags that replay the run. If it `restores` the run's circumstances, `adapt`
    /// may change the flags of each other workload.
    pub fn new(
        run: SmallestRun,
        args: &RunOptions,
        restores: bool,
        adapt: &dyn Fn(&mut RunOptions),
    ) -> Result<Self, Refusal> {
        let file = run.folder.join(Circumstances::FILE);
        let circumstances = match restores {
            true => Circumstances::read(&run.folder).map_err(usage)?,
            false => None,
        };
        let is_dry_run = args.get(&flags::DRY_RUN).is_some();
        let mut failure = Failure::open(run, args, &args.get(&flags::OUT), is_dry_run)?;
        failure.subject.set_jobs(args.get(&flags::JOBS))?;
        let own = failure.trial.clone();
        let Some(circumstances) = circumstances else {
            return Ok(Self {
                failure,
                trials: vec![own],
                position: 0,
            });
        };

        let mut trials = Vec::new();
        for (position, workload) in circumstances.workloads.iter().enumerate() {
            let trial = match position == circumstances.position {
                true => Ok(own.clone()),
                false => trial_of(workload, &own.plan, &failure.subject, adapt),
            };
            trials.push(trial.map_err(|why| {
                let file = file.display();
                usage(format!(
                    "{file}: workload {position} cannot be run, and --plain leaves it out: {why}"
                ))
            })?);
        }
        let position = circumstances.position;
        failure.trial.circumstances = Some(circumstances);
        Ok(Self {
            failure,
            trials,
            position,
        })
    }

    pub fn subject(&self) -> &Subject {
        &self.failure.subject
    }

    pub fn other_workloads(&self) -> impl Iterator<Item = &Trial> {
        let trials = self.trials.iter().enumerate();
        trials.filter_map(|(position, trial)| (position != self.position).then_some(trial))
    }

    /// The circumstances that it restores, in words.
    pub fn restored(&self) -> Vec<String> {
        let mut restored = Vec::new();
        let others = self.other_workloads().count() as u64;
        if others > 0 {
            let workloads = plural(others, "other workload shares", "other workloads share");
            restored.push(format!("{workloads} the faults"));
        }
        if self.failure.warm_up().is_some() {
            restored.push("the cluster has served clients before".to_owned());
        }
        restored
    }

    /// Runs it once, and then again until the finding shows or `time` is up. Each run that comes
    /// closer to the finding than all before is stored. Returns `None` if a signal came first.
    pub fn run(
        &self,
        time: Duration,
        reproduction: &mut Reproduction,
        observer: &Observer,
    ) -> Result<Option<Closest>, Refusal> {
        let began = Instant::now();
        let subject = self.subject();
        let executor = self.failure.executor(observer)?;
        // The finding had a new cluster.
        if self.failure.warm_up().is_none() {
            executor.set_lease(Lease::Renewed);
        }
        let rounds = |runs: u64| runs.div_ceil(executor.jobs() as u64);
        let trials = (0..)
            .take_while(|&runs| is_time_for_another_run(began.elapsed(), rounds(runs), time))
            .map(|runs| Ok(self.trial_after(runs)));

        let mut closest: Option<Closest> = None;
        let mut testbed = Testbed::default();
        let ended = executor.run_in_order(subject, trials, |all| {
            testbed.note(&all)?;
            let ran = self.workload_to_judge(all, &reproduction.finding);
            let recurrence = reproduction.finding.recurrence_in(&ran.outcome.verdict);
            let has_shown = recurrence == Recurrence::SameFinding;
            reproduction.count(&ran.outcome.verdict);
            observer(Event::Tried {
                runs: reproduction.all_runs(),
                elapsed: began.elapsed(),
                faults: ran.trial.plan.faults.len(),
                reproduced: has_shown.then_some(&self.failure.anomaly),
                first_incident: super::finding::first_incident(&ran.outcome.verdict),
                is_simulated: subject.is_simulated(),
            });
            if closest
                .iter()
                .all(|earlier| earlier.recurrence < recurrence)
            {
                closest = Some(store(ran, recurrence, &subject.args.get(&flags::OUT))?);
            }
            match has_shown {
                true => Ok(ControlFlow::Break(())),
                false => Ok(ControlFlow::Continue(())),
            }
        });
        ended.map_err(infrastructure)?;
        Ok(closest)
    }

    fn trial_after(&self, runs: u64) -> Trial {
        let mut trial = self.trials[0].clone();
        trial.secondaries = self.trials[1..].to_vec();
        // With the same seed, a simulation would only repeat itself.
        if runs > 0 && self.subject().is_simulated() {
            trial.seed = first_fresh_seed(trial.seed) + runs;
        }
        trial
    }

    /// The stored workload, unless only another one has shown the finding.
    fn workload_to_judge(&self, mut primary: Ran, finding: &Finding) -> Ran {
        let mut all = std::mem::take(&mut primary.secondaries);
        all.insert(0, primary);
        let has_shown =
            |ran: &Ran| finding.recurrence_in(&ran.outcome.verdict) == Recurrence::SameFinding;
        let own = all.remove(self.position);
        match has_shown(&own) {
            true => own,
            false => all.into_iter().find(has_shown).unwrap_or(own),
        }
    }
}

/// Another workload under the faults of `plan`.
fn trial_of(
    workload: &Workload,
    plan: &Plan,
    subject: &Subject,
    adapt: &dyn Fn(&mut RunOptions),
) -> Result<Trial, String> {
    let mut args = RunOptions::parsed(workload.flags.iter().cloned())?;
    adapt(&mut args);
    let plan = Plan {
        settings: settings_of_plan(&args, !plan.chains.is_empty()),
        ..plan.clone()
    };
    subject.prepare(&plan, workload.seed)?;
    Ok(Trial::new(plan, workload.seed))
}

fn store(mut ran: Ran, recurrence: Recurrence, out: &Path) -> anyhow::Result<Closest> {
    let folder = Folder::create(out, ran.trial.seed);
    let folder = folder.with_context(|| format!("cannot create a folder in {}", out.display()))?;
    let stored = ran.store(folder.path())?;
    folder.make_latest()?;
    Ok(Closest {
        ran,
        stored,
        recurrence,
    })
}
