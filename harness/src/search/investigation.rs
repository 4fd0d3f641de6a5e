//! Runs the trials that shrinking and the search for a cause ask for, within a time limit.

use std::iter::successors;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use checker_verdict::Conclusion;
use harness_base::exit::Exit;
use harness_base::flag::{Scope, Settings};
use harness_search::draw::Validator as _;
use harness_search::{Experiments, Plan, Trial};
use nemesis_core::{Action, Fault};

use super::args::{OnRunArgs, shown_time};
use super::executor::{Executor, Ran, Subject, main_phase_ms};
use super::{Refusal, files, findings, infrastructure};
use crate::dry_run::{Description, Footprint};
use crate::options::{Ambush, RunOptions, chains_of, flags, schedule_of};
use crate::runs::{ReplayArgs, ReplayTargets, ReplayTimes, repeat, replay};

/// A stored run that failed.
pub struct Failure {
    pub subject: Subject,
    pub trial: Trial,
    pub anomaly: String,
    /// How long it took on the machine's clock.
    pub took: Duration,
}

impl Failure {
    /// Reads the run in `dir`, which is that of the command or its shrunk run. `wanted` is one of
    /// its anomalies. The cluster is not changed.
    pub fn read(dir: &Path, command: &OnRunArgs, wanted: Option<&str>) -> Result<Self, Refusal> {
        let shown = dir.display();
        let usage = |error: anyhow::Error| (Exit::Usage, format!("{error:#}"));
        let folder = harness_base::folder::Folder::open(dir).ok();
        let Some(outcome) = folder.as_ref().and_then(harness_run::Outcome::load) else {
            let why = format!(
                "{shown} has no readable verdict.json; give the folder of a run that failed"
            );
            return Err((Exit::Usage, why));
        };
        let (found, word) = (
            findings::anomalies(&outcome.verdict),
            outcome.verdict.verdict.word(),
        );
        let anomaly = match found
            .iter()
            .find(|it| wanted.is_none_or(|name| name == *it))
        {
            Some(anomaly) => anomaly.clone(),
            None if found.is_empty() => {
                let why = format!("{shown} is {word}; give a run that is invalid or stalled");
                return Err((Exit::Usage, why));
            }
            None => {
                let why = format!("--anomaly: {shown} shows only {}", found.join(", "));
                return Err((Exit::Usage, why));
            }
        };
        if let Some(case) = outcome.verdict.cases.iter().find(|it| it.is_failure()) {
            to_stderr!(
                "note: a conformance run has no faults to remove; `harness conform --only {}` \
                 repeats its first failure alone",
                case.name
            );
        }
        let args = replay::again(&ReplayArgs {
            dir: dir.to_owned(),
            runtime: None,
            targets: ReplayTargets::Role,
            times: ReplayTimes::Scheduled,
            seed: None,
            client_config_file: None,
            dry_run: None,
            fail_on: None,
            json: false,
            out: PathBuf::new(),
        });
        let mut args = args.map_err(usage)?;
        command
            .moved
            .apply(&mut args)
            .map_err(|why| (Exit::Usage, why))?;
        command.sparing.apply(&mut args);
        let (cluster, mut trial) = split(&args).map_err(usage)?;
        trial.lasted_ms = checker_history::read::read_path(dir).map_or(0, |it| main_phase_ms(&it));
        let kinds = trial.plan.kinds();
        // `harness heal` looks for journals where the runs are.
        let run = &command.dir;
        let absolute = run.canonicalize().unwrap_or_else(|_| run.to_owned());
        let mut runs = absolute
            .ancestors()
            .filter(|it| !it.ends_with(files::SHRUNK));
        let out = runs.next().and_then(Path::parent);
        let is_dry_run = command.dry_run.form.is_some();
        let subject = Subject::open(cluster, out.unwrap_or(run), &kinds, is_dry_run)?;
        subject
            .prepare(&trial.plan, trial.seed)
            .map_err(|why| (Exit::Usage, format!("{shown}: {why}")))?;
        let file = harness_results::stored::RunFile::read(dir).map_err(usage)?;
        Ok(Self {
            subject,
            trial,
            anomaly,
            took: Duration::try_from_secs_f64(file.seconds).unwrap_or_default(),
        })
    }

    /// What `--dry-run` says. `purpose` is what the command repeats the run for.
    pub fn describe(&self, purpose: &str) -> Result<Description, Refusal> {
        let plan = &self.trial.plan;
        let prepared = self.subject.prepare(plan, self.trial.seed);
        let (mut args, _) = prepared.map_err(|why| (Exit::Usage, why))?;
        args.read_secrets().map_err(|why| (Exit::Usage, why))?;
        self.subject.report_for_dry_run();
        let with_milder = |fault: &Fault| successors(Some(fault.action.clone()), Action::milder);
        let kinds = plan
            .faults
            .iter()
            .flat_map(with_milder)
            .map(|action| action.kind());
        let footprint = Footprint::new(&args, self.subject.driver.as_ref(), kinds);
        let mut description = footprint.of_runs(&format!("each of the runs that {purpose} may"));
        description.steps.push(
            "leave out faults, and set flags back to their defaults, but keep --no-restart, \
             --compare-replicas, --rate and --size"
                .to_owned(),
        );
        Ok(description)
    }
}

/// Starts or joins the cluster on which a failed plan is run again.
pub fn executor_for(subject: Subject, plan: &Plan) -> Result<Executor, Refusal> {
    let mut executor = Executor::new(subject, plan.kinds()).map_err(infrastructure)?;
    // Entering namespaces starts the program again, so it comes before any output.
    executor.features().map_err(infrastructure)?;
    Ok(executor)
}

/// Divides a run into the flags that name its cluster, and its plan.
fn split(args: &RunOptions) -> anyhow::Result<(Settings, Trial)> {
    let seed = args.get(&flags::SEED).context("the run has no seed")?;
    let mut plan = Plan::default();
    (plan.faults, plan.chains) = (schedule_of(args, seed)?.faults, chains_of(args, seed));
    plan.time_ms = args.get(&flags::TIME).as_millis() as u64;
    let mut settings = repeat::lasting(args);
    let replaced = [
        "time",
        "nemesis",
        "overlap",
        "requests",
        "cut-clients",
        "fail-fast",
    ];
    settings.retain(|it| !replaced.contains(&it.flag.name));
    let ambush = settings.get(&flags::AMBUSH);
    if !plan.chains.is_empty() && !ambush.is_some_and(Ambush::watches_brokers) {
        settings.retain(|setting| !setting.is(&flags::AMBUSH));
    }
    // The default rate follows from the length of the run, which shrinking changes.
    if args.get(&flags::RATE).is_none()
        && args.get(&flags::WORKLOAD) != crate::options::Workload::LargeBatch
    {
        settings.set(&flags::RATE, args.rate());
    }
    plan.settings = settings.clone();
    plan.settings.retain(|it| it.flag.scope != Scope::Cluster);
    settings.retain(|it| it.flag.scope == Scope::Cluster);
    Ok((settings, Trial::new(plan, seed)))
}

/// Looks for one anomaly.
pub struct Investigation<'a> {
    executor: &'a mut Executor,
    anomaly: &'a str,
    /// Whether the cluster promises to survive the original plan. If not, no change can matter.
    is_promised: bool,
    began: Instant,
    pub time: Duration,
    next_seed: u64,
    /// When to print the next line of progress; `None` if none is printed.
    progress_due: Option<Instant>,
    pub runs: u64,
    last_failure: Option<Ran>,
    /// Receives the failure of each accepted plan.
    on_accept: &'a mut dyn FnMut(Ran) -> anyhow::Result<()>,
    /// The first error, after which nothing is run.
    pub error: Option<anyhow::Error>,
}

impl<'a> Investigation<'a> {
    pub fn new(
        executor: &'a mut Executor,
        (original, anomaly): (&Trial, &'a str),
        (time, is_verbose): (Duration, bool),
        on_accept: &'a mut dyn FnMut(Ran) -> anyhow::Result<()>,
    ) -> Self {
        let facts = executor.subject.facts(&original.plan.settings);
        Self {
            is_promised: facts.is_ok_and(|facts| facts.promises(&original.plan)),
            executor,
            anomaly,
            began: Instant::now(),
            time,
            // Far from the seeds of a hunt, and the same each time.
            next_seed: original.seed.wrapping_mul(1_000_003) % (1 << 40),
            progress_due: is_verbose.then(Instant::now),
            runs: 0,
            last_failure: None,
            on_accept,
            error: None,
        }
    }

    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Makes the fresh seeds differ from those of an earlier investigation of the same run.
    pub fn skip_seeds(&mut self) {
        self.next_seed += 1 << 24;
    }
}

impl Experiments for Investigation<'_> {
    fn admits(&self, plan: &Plan) -> bool {
        let subject = &self.executor.subject;
        let prepared = subject.prepare(plan, 0);
        prepared.is_ok_and(|(args, _)| !self.is_promised || subject.facts_of(&args).promises(plan))
    }

    fn run(&mut self, trials: &[Trial], until_failure: bool) -> Vec<Option<bool>> {
        let mut results = Vec::new();
        if self.time_left() == 0.0 {
            return results;
        }
        let (deadline, is_simulated) =
            (self.began + self.time, self.executor.subject.is_simulated());
        let (anomaly, began, trials) = (self.anomaly, self.began, trials.to_vec());
        let (runs, last_failure, due) = (
            &mut self.runs,
            &mut self.last_failure,
            &mut self.progress_due,
        );
        let ended = self.executor.run_all(
            |_| {
                Box::new(
                    trials
                        .into_iter()
                        .take_while(move |_| Instant::now() < deadline)
                        .map(Ok),
                )
            },
            |_, ran| {
                let fails = findings::anomalies(&ran.outcome.verdict)
                    .iter()
                    .any(|it| it == anomaly);
                let is_broken = ran.outcome.verdict.verdict == Conclusion::Infrastructure;
                results.push(
                    Some(fails).filter(|_| fails || !is_broken && !ran.outcome.summary.interrupted),
                );
                *runs += 1;
                if due.is_some_and(|due| due <= Instant::now()) {
                    let (time, faults) = (shown_time(began.elapsed()), ran.trial.plan.faults.len());
                    let result = if fails { anomaly } else { "not reproduced" };
                    to_stderr!("[{time:>6}] run {runs}, faults: {faults}, {result}");
                    *due = Some(
                        Instant::now() + Duration::from_secs(if is_simulated { 5 } else { 0 }),
                    );
                }
                if fails {
                    *last_failure = Some(ran);
                }
                Ok(!(fails && until_failure))
            },
        );
        self.error = ended.err();
        results
    }

    fn time_left(&self) -> f64 {
        match self.error.is_some() || self.executor.is_interrupted() {
            true => 0.0,
            false => (1.0 - self.began.elapsed().div_duration_f64(self.time)).max(0.0),
        }
    }

    fn accept(&mut self, _: &Trial) {
        if let Some(Err(error)) = self.last_failure.take().map(&mut self.on_accept) {
            self.error = Some(error);
        }
    }

    fn use_new_clusters(&mut self) -> bool {
        self.executor.set_single_use(true)
    }

    fn fresh_seed(&mut self) -> u64 {
        self.next_seed += 1;
        self.next_seed
    }
}
