//! `harness shrink`: stores a smaller failing run in `RUN/shrunk`, and its rate in `shrink.json`.

use std::path::Path;
use std::time::Duration;

use checker::command_line::print;
use checker_analysis::Kind;
use harness_base::exit::Exit;
use harness_base::folder::Folder;
use harness_base::invocation::called;
use harness_base::program::quoted;
use harness_search::shrink::Effort;
use harness_search::statistics::Rate;
use harness_search::{Plan, Trial};

use super::args::{OnRunArgs, shown_time};
use super::executor::{Executor, Ran};
use super::files::{CAUSE_FILE, SHRINK_FILE, SHRUNK, ShrinkFile, publish, shrunk_verdict};
use super::investigation::{Failure, Investigation, executor_for};
use super::{Refusal, infrastructure};
use crate::options::flags;

pub fn usual_time(is_simulated: bool) -> Duration {
    Duration::from_secs(if is_simulated { 60 } else { 1_800 })
}

fn effort(executor: &Executor, trial: &Trial, anomaly: &str) -> Effort {
    let settings = [&executor.subject.given, &trial.plan.settings];
    let has_pipeline = settings.iter().any(|it| it.is_given(&flags::GUARANTEE));
    match () {
        () if executor.subject.is_simulated() => Effort::SIMULATED,
        () if has_pipeline && Kind::named(anomaly).is_some_and(Kind::is_of_application) => {
            Effort::APPLICATION
        }
        () => Effort::REAL,
    }
}

pub fn main(args: &OnRunArgs) -> Result<Exit, Refusal> {
    if let Some(form) = args.dry_run.form {
        let description = smallest_failure(args)?.describe("shrink the failure")?;
        description.print(form, args.json);
        return Ok(Exit::Valid);
    }
    let file = shrink_run(args, true)?;
    if let Some(verdict) = shrunk_verdict(&args.dir).filter(|_| !args.json) {
        to_stdout_raw!("{}", print::incidents(&verdict, print::INCIDENTS_SHOWN));
    }
    match args.json {
        true => to_stdout!("{}", serde_json::json!(file)),
        false => file.lines().iter().for_each(|line| to_stdout!("{line}")),
    }
    // Nothing shows that the failure can be repeated.
    let is_unconfirmed = file.rate.failed == 0 && !args.dir.join(SHRUNK).exists();
    Ok(if is_unconfirmed {
        Exit::Unknown
    } else {
        Exit::Valid
    })
}

/// The smallest run that is known to show the anomaly: an earlier result, or the run itself.
fn smallest(dir: &Path, anomaly: Option<&str>) -> (std::path::PathBuf, Option<String>) {
    let earlier = ShrinkFile::read(dir).filter(|it| anomaly.is_none_or(|name| name == it.anomaly));
    match earlier {
        Some(earlier) if dir.join(SHRUNK).is_dir() => (dir.join(SHRUNK), Some(earlier.anomaly)),
        Some(earlier) => (dir.to_owned(), Some(earlier.anomaly)),
        None => (dir.to_owned(), anomaly.map(str::to_owned)),
    }
}

/// Reads the [`smallest`] run.
pub fn smallest_failure(args: &OnRunArgs) -> Result<Failure, Refusal> {
    let (from, anomaly) = smallest(&args.dir, args.anomaly.as_deref());
    Failure::read(&from, args, anomaly.as_deref())
}

/// Shrinks a stored run, continuing from an earlier result.
pub fn shrink_run(args: &OnRunArgs, is_verbose: bool) -> Result<ShrinkFile, Refusal> {
    let dir = &args.dir;
    let Failure {
        subject,
        trial,
        anomaly,
        took,
    } = smallest_failure(args)?;
    let mut executor = executor_for(subject, &trial.plan)?;
    let is_simulated = executor.subject.is_simulated();
    let time = args.time.unwrap_or(usual_time(is_simulated));
    if is_verbose && !is_simulated {
        let runs = effort(&executor, &trial, &anomaly).runs_for(&trial.plan);
        to_stderr!(
            "shrinking takes about {runs} runs of {}, or {}; it stops after {} (--for), and \
             Ctrl-C keeps the best plan so far",
            shown_time(took),
            shown_time(took * runs as u32),
            shown_time(time)
        );
    }
    let shrunk = shrink(&mut executor, (dir, trial), &anomaly, time, is_verbose);
    let absolute = dir.canonicalize().unwrap_or_default();
    if let Some(out) = absolute
        .parent()
        .filter(|it| it.join("index.html").exists())
    {
        harness_results::index::refresh(out);
    }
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
    let effort = effort(executor, &trial, anomaly);
    let earlier = ShrinkFile::read(dir).filter(|it| it.anomaly == anomaly);
    if earlier.is_none() && dir.join(SHRUNK).exists() {
        // It shows another anomaly.
        std::fs::remove_dir_all(dir.join(SHRUNK))?;
    }
    let faults_before = earlier.map_or(trial.plan.faults.len(), |it| it.faults_before);
    let describe = |plan: &Plan| {
        let smallest = if dir.join(SHRUNK).exists() {
            SHRUNK
        } else {
            ""
        };
        ShrinkFile {
            schema: 1,
            anomaly: anomaly.to_owned(),
            faults_before,
            faults: plan.describe(),
            settings: plan.settings.words(),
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
        let _ = [CAUSE_FILE, "cause.png"].map(|it| std::fs::remove_file(dir.join(it)));
        let _ = std::fs::remove_dir_all(dir.join(SHRUNK));
        ran.store(&dir.join(SHRUNK))?;
        anyhow::Ok(folder.write_json(SHRINK_FILE, &describe(&ran.trial.plan))?)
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
    let shrunk = harness_search::shrink::shrink(trial, flags::ALL, effort, &mut investigation);
    let (runs, seconds) = (investigation.runs, investigation.elapsed().as_secs_f64());
    let error = investigation.error.take();
    executor.set_single_use(false);
    best.map(store).transpose()?;
    let file = ShrinkFile {
        rate: shrunk.rate,
        finished: shrunk.finished,
        runs,
        seconds,
        interrupted: executor.is_interrupted(),
        ..describe(&shrunk.best.plan)
    };
    publish(dir, SHRINK_FILE, &file)?;
    error.map_or(Ok((file, shrunk.best.plan)), Err)
}
