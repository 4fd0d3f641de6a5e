//! A stored run that failed, as a plan that can be run again.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use checker_base::CheckError;
use checker_report::stored::{self, StoredError};
use checker_verdict::Verdict;
use harness_base::flag::{Definition, Scope, Settings};
use harness_cluster::runtime::doctor;
use harness_options::{
    Ambush, RunOptions, RuntimeName, Workload, chains_of, flags, repeat, schedule_of,
};
use harness_run::results::stored::RunFile;
use nemesis_core::FaultKind;

use super::execution::Execution;
use super::files::{SHRUNK, ShrinkFile};
use super::finding::{Finding, Recurrence, anomalies};
use crate::circumstances::Circumstances;
use crate::executor::{Executor, kinds_for};
use crate::ledger::narrow_points;
use crate::subject::main_phase_ms;
use crate::{Observer, Plan, Refusal, Subject, Trial, bad_input, infrastructure, usage};

/// The smallest run that is known to show an anomaly: an earlier result of shrinking, or the
/// original run itself.
pub struct SmallestRun {
    /// The folder of the original run, in which results are stored.
    original: PathBuf,
    pub folder: PathBuf,
    pub verdict: Verdict,
    pub(crate) finding: Finding,
}

impl SmallestRun {
    /// Without a `wanted` anomaly, it takes the one that was shrunk before, the one that a hunt has
    /// reported, or the most severe one.
    pub fn of(original: &Path, wanted: Option<&str>) -> Result<Self, Refusal> {
        let was_shrunk = ShrinkFile::read_for(original, wanted)
            .map_err(bad_input)?
            .is_some();
        match was_shrunk && original.join(SHRUNK).is_dir() {
            true => Self::in_folder(original.join(SHRUNK), original, wanted),
            false => Self::itself(original, wanted),
        }
    }

    /// The run in this folder, even if a smaller one is known.
    pub fn itself(folder: &Path, wanted: Option<&str>) -> Result<Self, Refusal> {
        Self::in_folder(folder.to_owned(), folder, wanted)
    }

    fn in_folder(folder: PathBuf, original: &Path, wanted: Option<&str>) -> Result<Self, Refusal> {
        let earlier = ShrinkFile::read_for(original, wanted).map_err(bad_input)?;
        let reported = Finding::read(original).map_err(bad_input)?;
        let shown = folder.display();
        let verdict = match stored::verdict(&folder) {
            Err(StoredError::History(error @ CheckError::NoHistory { .. })) => {
                return Err(usage(format!(
                    "{error}; give the folder of a run that failed"
                )));
            }
            verdict => verdict.map_err(bad_input)?,
        };

        let found = anomalies(&verdict);
        let Some(most_severe) = found.first() else {
            let word = verdict.verdict.word();
            return Err(usage(format!(
                "{shown} is {word}; give a run that is invalid or stalled"
            )));
        };
        let shrunk_before = earlier.map(|earlier| Finding {
            anomaly: earlier.anomaly,
            fingerprint: earlier.fingerprint,
        });
        let is_wanted = |finding: &Finding| wanted.is_none_or(|name| name == finding.anomaly);
        let named = shrunk_before.or(reported.filter(is_wanted));
        let named_anomaly = named.as_ref().map(|finding| finding.anomaly.as_str());
        let anomaly = named_anomaly.or(wanted).unwrap_or(most_severe).to_owned();
        let recurs = |finding: &Finding| finding.recurrence_in(&verdict) == Recurrence::SameFinding;
        if !found.contains(&anomaly) && !named.as_ref().is_some_and(recurs) {
            let found = found.join(", ");
            return Err(match wanted {
                Some(_) => usage(format!("--anomaly: {shown} shows only {found}")),
                None => bad_input(format!(
                    "{shown} was stored for {anomaly}, but its history shows only {found}; choose \
                     one with --anomaly"
                )),
            });
        }
        let identified = named.filter(|finding| finding.fingerprint.is_some());
        let finding = identified.unwrap_or_else(|| Finding::of(&verdict, &anomaly));
        Ok(Self {
            original: original.to_owned(),
            folder,
            verdict,
            finding,
        })
    }
}

/// A failed trial, and the cluster on which it can be run again.
pub struct Failure {
    pub subject: Subject,
    /// If there is one, a run counts as failed only if this cluster passes it.
    pub(crate) baseline: Option<Subject>,
    pub trial: Trial,
    pub anomaly: String,
    /// The folder of the original run, in which results are stored.
    pub(crate) run_folder: PathBuf,
    /// How long it took on the machine's clock, if that is known.
    pub(crate) took: Duration,
    /// Whether its schedule was edited, so that earlier measurements do not apply.
    pub is_edited: bool,
}

impl Failure {
    /// `args` are the flags that replay the run. The cluster is not changed, and a dry run does not
    /// even lock it.
    pub fn new(run: SmallestRun, args: &RunOptions, is_dry_run: bool) -> Result<Self, Refusal> {
        let circumstances = Circumstances::read(&run.folder).map_err(usage)?;
        let out = results_folder(&run.original);
        let mut failure = Self::open(run, args, &out, is_dry_run)?;
        failure.trial.circumstances = circumstances;
        Ok(failure)
    }

    /// The same without its circumstances, and with its clusters' files in `out`.
    pub(crate) fn open(
        run: SmallestRun,
        args: &RunOptions,
        out: &Path,
        is_dry_run: bool,
    ) -> Result<Self, Refusal> {
        let mut trial = trial_of(args).map_err(usage)?;
        let executed = Execution::read(&run.folder).map_err(bad_input)?.executed;
        narrow_points(&mut trial.plan, &executed);
        let history = checker_history::read::read_path(&run.folder);
        trial.lasted_ms = history.map_or(0, |history| main_phase_ms(&history));

        let mut of_cluster = repeat::lasting(args);
        of_cluster.retain(|setting| setting.flag.scope == Scope::Cluster);
        let subject = Subject::open(of_cluster, out, &trial.plan.kinds(), is_dry_run)?;
        let prepared = subject.prepare(&trial.plan, trial.seed);
        prepared.map_err(|why| usage(format!("{}: {why}", run.folder.display())))?;

        let file = RunFile::read(&run.folder).map_err(usage)?;
        Ok(Self {
            subject,
            baseline: None,
            trial,
            anomaly: run.finding.anomaly,
            run_folder: run.original,
            took: Duration::try_from_secs_f64(file.seconds).unwrap_or_default(),
            is_edited: false,
        })
    }

    /// How long a new cluster is used before it is as warm as the failure's was.
    pub(super) fn warm_up(&self) -> Option<Duration> {
        let circumstances = self.trial.circumstances.as_ref();
        circumstances.filter(|_| self.starts_clusters())?.warm_up()
    }

    fn starts_clusters(&self) -> bool {
        self.subject.args.runtime() != RuntimeName::External
    }

    /// The load on a user's own cluster is the user's choice, and so is one that a hunt was given.
    /// Each client of a library or a tool is a process, and a named workload has its own load.
    pub(super) fn may_add_load(&self) -> bool {
        let has_own_clients = |settings: &Settings| {
            settings.is_given(&flags::CLIENT_COMMAND)
                || settings.is_given(&flags::VERIFIABLE_PRODUCER)
                || settings.get(&flags::WORKLOAD) != Workload::Batch
        };
        let given = &self.subject.given;
        let is_load_chosen = given.is_given(&flags::RATE)
            || given.is_given(&flags::PRODUCERS)
            || given.is_given(&flags::PROCESSORS);
        self.starts_clusters()
            && !is_load_chosen
            && !has_own_clients(given)
            && !has_own_clients(&self.trial.plan.settings)
    }

    /// An executor for its faults, which has started no cluster yet.
    pub(super) fn idle_executor(&self, observer: &Observer) -> Result<Executor, Refusal> {
        let prepared = self.subject.prepare_with_secrets(&self.trial);
        let (_, schedule) = prepared.map_err(usage)?;
        let mut kinds = kinds_for(&schedule);
        kinds.extend(self.kinds_of_its_cluster());
        kinds.sort_unstable();
        kinds.dedup();
        Executor::new(&self.subject, kinds, observer).map_err(infrastructure)
    }

    /// Starts or joins a cluster like the one that the failure had.
    pub(super) fn executor(&self, observer: &Observer) -> Result<Executor, Refusal> {
        let executor = self.idle_executor(observer)?;
        executor.set_warm_up(self.warm_up());
        let circumstances = self.trial.circumstances.as_ref();
        let min_isr = circumstances.and_then(|stored| stored.cluster.min_insync_replicas);
        executor.set_min_isr(min_isr);
        // A cluster with other settings than the trial's would be replaced at once.
        let started = executor.features(&self.subject, &self.trial.plan.settings);
        started.map_err(infrastructure)?;
        Ok(executor)
    }

    /// The faults for which its cluster had disks, clocks and proxies, as far as they are possible
    /// here. Those change the timing even when no fault uses them.
    fn kinds_of_its_cluster(&self) -> Vec<FaultKind> {
        let circumstances = self.trial.circumstances.as_ref();
        let Some(stored) = circumstances.filter(|_| self.starts_clusters()) else {
            return Vec::new();
        };
        let platform = self.subject.args.platform();
        let mut kinds = stored.cluster.fault_kinds.clone();
        kinds.retain(|kind| kind.fidelity(platform).is_some());
        if kinds.iter().any(|kind| kind.is_of_disks())
            && doctor::disks_possible_on(platform).is_err()
        {
            kinds.retain(|kind| !kind.is_of_disks());
        }
        kinds
    }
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
        requires_settings: false,
    };
    Ok(Trial::new(plan, seed))
}

pub(super) fn settings_of_plan(args: &RunOptions, has_chains: bool) -> Settings {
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
