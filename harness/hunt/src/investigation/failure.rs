//! A stored run that failed, as a plan that can be run again.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use checker_report::glossary;
use checker_verdict::Verdict;
use harness_base::flag::{Definition, Scope, Settings};
use harness_base::folder::Folder;
use harness_base::source;
use harness_options::{Ambush, RunOptions, Workload, chains_of, flags, repeat, schedule_of};
use harness_results::stored::RunFile;
use harness_run::Outcome;
use nemesis_core::executor::ExecutedFault;

use super::files::{SHRUNK, ShrinkFile};
use crate::executor::Executor;
use crate::ledger::narrow_points;
use crate::subject::main_phase_ms;
use crate::{Observer, Plan, Refusal, Subject, Trial, infrastructure, is_failure, usage};

/// The anomalies for which a verdict blames the cluster, the most severe first.
pub(super) fn anomalies(verdict: &Verdict) -> Vec<String> {
    if !is_failure(verdict.verdict) {
        return Vec::new();
    }
    let mut names = Vec::from_iter(verdict.anomalies.keys().cloned());
    names.sort_by_key(|name| glossary::severity(name));
    names
}

/// The smallest run that is known to show an anomaly: an earlier result of shrinking, or the
/// original run itself.
pub struct SmallestRun {
    /// The folder of the original run, in which results are stored.
    original: PathBuf,
    pub folder: PathBuf,
    pub verdict: Verdict,
    anomaly: String,
}

impl SmallestRun {
    /// Without a `wanted` anomaly, it takes the one that was shrunk before, or the most severe one.
    pub fn of(original: &Path, wanted: Option<&str>) -> Result<Self, Refusal> {
        let earlier = ShrinkFile::read_for(original, wanted);
        let has_smaller_run = earlier.is_some() && original.join(SHRUNK).is_dir();
        let folder = match has_smaller_run {
            true => original.join(SHRUNK),
            false => original.to_owned(),
        };
        let shown = folder.display();
        let outcome = Folder::open(&folder).ok().as_ref().and_then(Outcome::load);
        let Some(Outcome { verdict, .. }) = outcome else {
            return Err(usage(format!(
                "{shown} has no readable verdict.json; give the folder of a run that failed"
            )));
        };

        let found = anomalies(&verdict);
        let Some(most_severe) = found.first() else {
            let word = verdict.verdict.word();
            return Err(usage(format!(
                "{shown} is {word}; give a run that is invalid or stalled"
            )));
        };
        let shrunk_before = earlier.as_ref().map(|earlier| earlier.anomaly.as_str());
        let anomaly = shrunk_before.or(wanted).unwrap_or(most_severe).to_owned();
        if !found.contains(&anomaly) {
            return Err(usage(format!(
                "--anomaly: {shown} shows only {}",
                found.join(", ")
            )));
        }
        Ok(Self {
            original: original.to_owned(),
            folder,
            verdict,
            anomaly,
        })
    }
}

/// A failed trial, and the cluster on which it can be run again.
pub struct Failure {
    pub subject: Subject,
    pub trial: Trial,
    pub anomaly: String,
    /// The folder of the original run, in which results are stored.
    pub(crate) run_folder: PathBuf,
    /// How long it took on the machine's clock, if that is known.
    pub(crate) took: Duration,
}

impl Failure {
    /// `args` are the flags that replay the run. The cluster is not changed, and a dry run does not
    /// even lock it.
    pub fn new(run: SmallestRun, args: &RunOptions, is_dry_run: bool) -> Result<Self, Refusal> {
        let mut trial = trial_of(args).map_err(usage)?;
        narrow_points(
            &mut trial.plan,
            &executed_faults(&run.folder).unwrap_or_default(),
        );
        let history = checker_history::read::read_path(&run.folder);
        trial.lasted_ms = history.map_or(0, |history| main_phase_ms(&history));

        let mut of_cluster = repeat::lasting(args);
        of_cluster.retain(|setting| setting.flag.scope == Scope::Cluster);
        let out = results_folder(&run.original);
        let subject = Subject::open(of_cluster, &out, &trial.plan.kinds(), is_dry_run)?;
        let prepared = subject.prepare(&trial.plan, trial.seed);
        prepared.map_err(|why| usage(format!("{}: {why}", run.folder.display())))?;

        let file = RunFile::read(&run.folder).map_err(usage)?;
        Ok(Self {
            subject,
            trial,
            anomaly: run.anomaly,
            run_folder: run.original,
            took: Duration::try_from_secs_f64(file.seconds).unwrap_or_default(),
        })
    }

    /// Starts or joins the cluster.
    pub(super) fn executor(&self, observer: &Observer) -> Result<Executor, Refusal> {
        let executor = Executor::new(&self.subject, self.trial.plan.kinds(), observer);
        let mut executor = executor.map_err(infrastructure)?;
        // Entering namespaces starts the program again, so it comes before any event.
        executor.features(&self.subject).map_err(infrastructure)?;
        Ok(executor)
    }
}

/// `None` if the run has not stored them.
fn executed_faults(run: &Path) -> Option<Vec<ExecutedFault>> {
    let text = source::read(&run.join("schedule.json")).ok()?;
    let mut schedule: serde_json::Value = serde_json::from_str(&text).ok()?;
    serde_json::from_value(schedule.get_mut("executed")?.take()).ok()
}

/// The folder that holds a run, where `harness heal` looks for journals.
fn results_folder(run: &Path) -> PathBuf {
    let absolute = run.canonicalize().unwrap_or_else(|_| run.to_owned());
    let original = absolute
        .ancestors()
        .find(|folder| !folder.ends_with(SHRUNK));
    original.and_then(Path::parent).unwrap_or(run).to_owned()
}

fn trial_of(args: &RunOptions) -> anyhow::Result<Trial> {
    let seed = args.get(&flags::SEED).context("the run has no seed")?;
    let chains = chains_of(args, seed);
    let plan = Plan {
        settings: settings_of_plan(args, !chains.is_empty()),
        time_ms: args.get(&flags::TIME).as_millis() as u64,
        faults: schedule_of(args, seed)?.faults,
        chains,
    };
    Ok(Trial::new(plan, seed))
}

fn settings_of_plan(args: &RunOptions, has_chains: bool) -> Settings {
    // The plan has its own length and its own list of faults, and always runs to its end.
    let mut replaced: Vec<&Definition> = vec![
        &flags::TIME,
        &flags::NEMESIS,
        &flags::OVERLAP,
        &flags::REQUESTS,
        &flags::CUT_CLIENTS,
        &flags::FAIL_FAST,
    ];
    let mut settings = repeat::lasting(args);
    let ambush = settings.get(&flags::AMBUSH);
    if has_chains && !ambush.is_some_and(Ambush::watches_brokers) {
        replaced.push(&flags::AMBUSH);
    }
    settings.retain(|setting| {
        setting.flag.scope != Scope::Cluster && !replaced.iter().any(|flag| setting.is(flag))
    });
    // The default rate follows from the length of the run, which shrinking changes.
    if args.get(&flags::RATE).is_none() && args.get(&flags::WORKLOAD) != Workload::LargeBatch {
        settings.set(&flags::RATE, args.rate());
    }
    settings
}
