//! Writes the outcome of a run into its folder, and renders the report.

use std::time::Instant;

use anyhow::Context as _;
use checker_history::requests;
use checker_report::digest::Digest;
use harness_base::folder::Folder;
use harness_base::secrets;
use harness_kafka::secure::concealed;
use harness_run::results::confidence::{self, Tally};
use harness_run::results::stored::RunFile;
use harness_run::{IS_DETERMINISTIC, Outcome, environment};
use nemesis_core::Schedule;
use nemesis_core::executor::ExecutedFault;
use serde_json::{Value as Json, json};

use super::repeat;
use crate::RunOptions;
use crate::flags;

/// The time and the machine's load at the start of a run.
#[derive(Clone)]
pub struct Start {
    pub time: jiff::Timestamp,
    pub clock: Instant,
    pressure: Json,
}

impl Start {
    pub fn now() -> Self {
        Self {
            time: jiff::Timestamp::now(),
            clock: Instant::now(),
            pressure: environment::pressure(),
        }
    }
}

pub fn run_file(args: &RunOptions, seed: u64, start: &Start, outcome: &Outcome) -> RunFile {
    let (mut file, summary) = (RunFile::default(), &outcome.summary);
    // The brokers' logs are dated by it, and a cluster may have been started in between.
    file.started = Some(summary.began().unwrap_or(start.time).to_string());
    file.seconds = start.clock.elapsed().as_secs_f64();
    file.seed = Some(seed);
    file.command = Some(repeat::command_of_seed(args, seed));
    file.flags = Some(repeat::flags(args, seed));
    file.arguments = concealed::arguments();
    let directory = std::env::current_dir().ok();
    file.directory = directory.and_then(|path| path.into_os_string().into_string().ok());
    file.config = summary.settings.clone();
    file.setup.clone_from(&summary.setup);
    file.broker.clone_from(&summary.broker);
    file.build.clone_from(&summary.build);
    file.label = args.get(&flags::LABEL);
    file.repeats_exactly = outcome.history.as_ref().map(|_| IS_DETERMINISTIC);
    file.interrupted = summary.interrupted;
    file.environment = environment::describe();
    file.pressure = json!({"before": start.pressure, "after": environment::pressure()});
    file.testbed_failures.clone_from(&summary.testbed_failures);
    file.exits.clone_from(&summary.exits);
    file.suspicions.clone_from(&summary.suspicions);
    file.notes = summary.notes.clone();
    file
}

/// Stores the schedule: as TOML, to be edited and replayed, and as JSON with its execution.
pub fn schedule(
    folder: &Folder,
    args: &RunOptions,
    schedule: &Schedule,
    executed: Option<&[ExecutedFault]>,
) -> anyhow::Result<()> {
    let toml = secrets::publishable(&repeat::to_toml(args, schedule));
    std::fs::write(folder.file("schedule.toml"), toml)
        .context("schedule.toml cannot be written")?;
    let mut both = json!({"generated": schedule});
    let chains = crate::chains_of(args, schedule.seed);
    if !chains.is_empty() {
        both["chains"] = json!(chains);
    }
    if let Some(executed) = executed {
        both["executed"] = json!(executed);
    }
    let written = folder.write_json("schedule.json", &both);
    written.context("schedule.json cannot be written")
}

pub struct Stored {
    pub folder: Folder,
    /// The command that reproduces the run.
    pub replay: String,
    /// The confidence bound over all runs with the same setup.
    pub confidence: Option<Tally>,
}

/// Stores everything that the run itself has not written. The `command` of `file` becomes the one
/// that repeats the stored run.
pub fn outcome(
    args: &RunOptions,
    faults: Option<&Schedule>,
    outcome: &Outcome,
    file: &mut RunFile,
) -> anyhow::Result<Stored> {
    let seed = file.seed.unwrap_or_default();
    let folder = match &outcome.folder {
        Some(folder) => folder.clone(),
        None => args.resolve(seed).open_folder()?,
    };
    if let Some(history) = &outcome.history {
        let written = std::fs::write(folder.file("history.jsonl"), &history.lines);
        written.context("the history cannot be written")?;
    }
    if let Some(faults) = faults
        && let Err(error) = keep_simulated_logs(args, faults, outcome, (&folder, file))
    {
        warning!(
            IllustrationMissing,
            "the brokers' logs were not kept: {error:#}"
        );
    }
    if let Err(error) = keep_requests(outcome, &folder) {
        warning!(
            IllustrationMissing,
            "{} cannot be written: {error}",
            requests::FILE
        );
    }
    let executed = outcome.summary.executed.as_deref();
    // A run that died may have stored its execution already.
    if let Some(faults) = faults
        && (executed.is_some() || !folder.file("schedule.json").exists())
    {
        schedule(&folder, args, faults, executed)?;
    }
    let replay = repeat::replay_command(args, seed, &folder.shown(""));
    file.command = Some(replay.clone());
    folder.write_json(RunFile::NAME, file)?;
    folder.write_json("verdict.json", &json!(outcome.verdict))?;
    // Without it, the tally would check the history again.
    let digest = Digest::of(&folder.name(), &json!(file), Some(&outcome.verdict), None);
    digest.store(folder.path())?;
    // The verdict holds even if the bound or the report cannot be written.
    let confidence = confidence::store(folder.path()).unwrap_or_else(|error| {
        warning!(IllustrationMissing, "power.json cannot be written: {error}");
        None
    });
    if let Err(error) = checker_report::render_checked(folder.path(), outcome.verdict.clone()) {
        harness_base::output::report_unwritten(format!("the report cannot be rendered: {error}"));
    }
    Ok(Stored {
        folder,
        replay,
        confidence,
    })
}

/// Runs a simulation that has failed again, for the logs that it discarded the first time.
fn keep_simulated_logs(
    args: &RunOptions,
    schedule: &Schedule,
    outcome: &Outcome,
    (folder, file): (&Folder, &RunFile),
) -> anyhow::Result<()> {
    let has_incident = !outcome.verdict.incidents.is_empty();
    let Some(history) = outcome
        .history
        .as_ref()
        .filter(|_| has_incident && IS_DETERMINISTIC)
    else {
        return Ok(());
    };
    let config = args.resolve(file.seed.unwrap_or_default());
    let (again, logs) = harness_run::simulate_with_logs(&config, schedule)?;
    let is_same = again
        .history
        .as_ref()
        .is_some_and(|again| again.lines == history.lines);
    anyhow::ensure!(
        is_same,
        "the seed gave another history when it was run again"
    );
    let started = file.started.as_deref().unwrap_or_default().parse()?;
    logs.write(folder, started)?;
    Ok(keep_requests(&again, folder)?)
}

/// Writes the requests that the clients sent, if the outcome has them.
pub fn keep_requests(outcome: &Outcome, folder: &Folder) -> std::io::Result<()> {
    let Some(all) = &outcome.summary.requests else {
        return Ok(());
    };
    let mut lines = Vec::new();
    all.write_to(&mut lines)?;
    secrets::mask_json(&mut lines);
    std::fs::write(folder.file(requests::FILE), lines)
}

/// Stores a run whose test bed failed, or that died without a verdict.
pub fn failure(
    args: &RunOptions,
    seed: u64,
    folder: Option<&Folder>,
    why: &str,
) -> anyhow::Result<Outcome> {
    let mut config = args.resolve(seed);
    config.folder = folder.map(|folder| folder.path().to_owned());
    let failed = Outcome::failed(&config, why)?;
    let stored = folder.and_then(|folder| RunFile::read(folder.path()).ok());
    let mut file = stored.unwrap_or_else(|| run_file(args, seed, &Start::now(), &failed));
    let faults = crate::schedule_of(args, seed).ok();
    outcome(args, faults.as_ref(), &failed, &mut file)?;
    Ok(failed)
}

/// [`failure`] in a folder of its own. If that cannot be written, as on a full disk, the folder is
/// removed again, and `latest` points to the same run as before.
pub fn failure_in_new_folder(args: &RunOptions, seed: u64, why: &str) -> anyhow::Result<Outcome> {
    let latest = args.get(&flags::OUT).join("latest");
    let previous = Folder::open(&latest);
    let folder = Folder::create(&args.get(&flags::OUT), seed)?;
    failure(args, seed, Some(&folder), why).inspect_err(|_| {
        // The caller reports the first error, and these would only repeat it.
        let _ = std::fs::remove_dir_all(folder.path());
        let _ = match &previous {
            Ok(previous) => previous.make_latest(),
            Err(_) if latest.is_symlink() => std::fs::remove_file(&latest),
            Err(_) => Ok(()),
        };
    })
}
