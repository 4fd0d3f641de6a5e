//! `harness shrink`: stores a smaller failing run in `RUN/shrunk`, and its rate in `shrink.json`.

use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use checker::report::text::plural;
use harness_base::exit::Exit;
use harness_base::folder::Folder;
use harness_base::invocation::called;
use harness_search::shrink::Effort;
use harness_search::statistics::Rate;
use harness_search::{Plan, Trial};
use serde::{Deserialize, Serialize};

use super::args::{OnRunArgs, shown_time};
use super::executor::{Executor, Ran};
use super::investigation::{Failure, Investigation};
use super::{Refusal, infrastructure};
use crate::run::quoted;

pub const FOLDER: &str = "shrunk";
pub const FILE: &str = "shrink.json";

/// The contents of `shrink.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ShrinkFile {
    schema: u32,
    pub anomaly: String,
    pub faults_before: usize,
    pub faults: Vec<String>,
    settings: Vec<String>,
    /// How often the shrunk plan fails on fresh runs.
    pub rate: Rate,
    /// False if time ran out, or it was interrupted.
    pub finished: bool,
    replay: String,
    runs: u64,
    pub seconds: f64,
    #[serde(skip)]
    pub interrupted: bool,
}

impl ShrinkFile {
    pub fn read(dir: &Path) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(dir.join(FILE)).ok()?).ok()
    }

    pub fn sentence(&self) -> String {
        let faults = plural(self.faults.len() as u64, "fault", "faults");
        let rate = match self.rate.runs {
            0 => "no time was left to measure how often it fails".to_owned(),
            _ => format!("fails in {} fresh runs", self.rate),
        };
        let end = if self.finished {
            "not reduced further"
        } else {
            "shrinking is not finished"
        };
        format!("{faults} of {}; {rate}; {end}", self.faults_before)
    }

    pub fn lines(&self) -> Vec<String> {
        let mut lines = vec![format!("shrunk: {}", self.sentence())];
        lines.extend(self.faults.iter().map(|fault| format!("  {fault}")));
        lines.push(format!("  settings: {}", self.settings.join(" ")));
        lines.push(format!("replay: {}", self.replay));
        lines
    }
}

pub fn usual_time(is_simulated: bool) -> Duration {
    Duration::from_secs(if is_simulated { 60 } else { 1_800 })
}

pub fn main(args: &OnRunArgs) -> Result<Exit, Refusal> {
    let file = shrink_run(&args.dir, args.anomaly.as_deref(), args.time, true)?;
    match args.json {
        true => to_stdout!("{}", serde_json::json!(file)),
        false => file.lines().iter().for_each(|line| to_stdout!("{line}")),
    }
    // Nothing shows that the failure can be repeated.
    let is_unconfirmed = file.rate.failed == 0 && !args.dir.join(FOLDER).exists();
    Ok(if is_unconfirmed {
        Exit::Unknown
    } else {
        Exit::Valid
    })
}

/// The smallest run that is known to show the anomaly: an earlier result, or the run itself.
pub fn smallest(dir: &Path, anomaly: Option<&str>) -> (std::path::PathBuf, Option<String>) {
    let earlier = ShrinkFile::read(dir).filter(|it| anomaly.is_none_or(|name| name == it.anomaly));
    match earlier {
        Some(earlier) if dir.join(FOLDER).is_dir() => (dir.join(FOLDER), Some(earlier.anomaly)),
        Some(earlier) => (dir.to_owned(), Some(earlier.anomaly)),
        None => (dir.to_owned(), anomaly.map(str::to_owned)),
    }
}

/// Shrinks a stored run, continuing from an earlier result.
pub fn shrink_run(
    dir: &Path,
    anomaly: Option<&str>,
    time: Option<Duration>,
    is_verbose: bool,
) -> Result<ShrinkFile, Refusal> {
    let (from, anomaly) = smallest(dir, anomaly);
    let Failure {
        mut executor,
        trial,
        anomaly,
        took,
    } = Failure::read(&from, dir, anomaly.as_deref())?;
    let is_simulated = executor.subject.is_simulated();
    let time = time.unwrap_or(usual_time(is_simulated));
    if is_verbose && !is_simulated {
        let runs = Effort::REAL.runs_for(&trial.plan);
        to_stderr!(
            "shrinking takes about {runs} runs of {}, or {}; it stops after {} (--for), and \
             Ctrl-C keeps the best plan so far",
            shown_time(took),
            shown_time(took * runs as u32),
            shown_time(time)
        );
    }
    let shrunk = shrink(&mut executor, (dir, trial), &anomaly, time, is_verbose);
    Ok(shrunk.map_err(infrastructure)?.0)
}

/// Shrinks `trial`, and stores the result in the folder `dir` of the run that it stems from.
pub fn shrink(
    executor: &mut Executor,
    (dir, trial): (&Path, Trial),
    anomaly: &str,
    time: Duration,
    is_verbose: bool,
) -> anyhow::Result<(ShrinkFile, Plan)> {
    let (folder, is_simulated) = (Folder::open(dir)?, executor.subject.is_simulated());
    let earlier = ShrinkFile::read(dir).filter(|it| it.anomaly == anomaly);
    if earlier.is_none() && dir.join(FOLDER).exists() {
        // It shows another anomaly.
        std::fs::remove_dir_all(dir.join(FOLDER))?;
    }
    let faults_before = earlier.map_or(trial.plan.faults.len(), |it| it.faults_before);
    let describe = |plan: &Plan| {
        let smallest = if dir.join(FOLDER).exists() {
            FOLDER
        } else {
            ""
        };
        ShrinkFile {
            schema: 1,
            anomaly: anomaly.to_owned(),
            faults_before,
            faults: plan.describe(),
            settings: plan.settings.clone(),
            rate: Rate::new(0, 0),
            finished: false,
            replay: format!("{} replay {}", called(), quoted(&folder.shown(smallest))),
            runs: 0,
            seconds: 0.0,
            interrupted: false,
        }
    };
    let store = |mut ran: Ran| {
        // What was found about the larger plan no longer holds.
        let _ = [super::cause::FILE, "cause.png"].map(|it| std::fs::remove_file(dir.join(it)));
        let _ = std::fs::remove_dir_all(dir.join(FOLDER));
        ran.store(&dir.join(FOLDER))?;
        anyhow::Ok(folder.write_json(FILE, &describe(&ran.trial.plan))?)
    };
    // A real run is stored at once, in case the harness is killed. A report takes longer to draw
    // than a simulation to run.
    let mut best = None;
    let mut on_accept = |ran| match is_simulated {
        true => {
            best = Some(ran);
            Ok(())
        }
        false => store(ran),
    };
    let mut investigation = Investigation::new(
        executor,
        (&trial, anomaly),
        (time, is_verbose),
        &mut on_accept,
    );
    let effort = if is_simulated {
        Effort::SIMULATED
    } else {
        Effort::REAL
    };
    let shrunk = harness_search::shrink::shrink(trial, effort, &mut investigation);
    let (runs, seconds) = (investigation.runs, investigation.elapsed().as_secs_f64());
    let error = investigation.error.take();
    best.map(store).transpose()?;
    let file = ShrinkFile {
        rate: shrunk.rate,
        finished: shrunk.finished,
        runs,
        seconds,
        interrupted: executor.is_interrupted(),
        ..describe(&shrunk.best.plan)
    };
    publish(dir, FILE, &file)?;
    error.map_or(Ok((file, shrunk.best.plan)), Err)
}

/// Writes a result into a run's folder and that of its shrunk run, and draws their reports again.
pub fn publish(dir: &Path, name: &str, result: &impl Serialize) -> anyhow::Result<()> {
    for dir in [dir.join(FOLDER), dir.to_owned()]
        .iter()
        .filter(|it| it.is_dir())
    {
        let written = Folder::open(dir).and_then(|folder| folder.write_json(name, result));
        written.with_context(|| format!("{} cannot be written", dir.join(name).display()))?;
        checker::report::render(dir)?;
    }
    Ok(())
}
