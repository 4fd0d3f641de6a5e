//! `harness shrink` and `harness cause`, which investigate a stored run that failed.

use std::iter::successors;
use std::path::Path;

use harness_base::exit::Exit;
use harness_base::folder::Folder;
use harness_hunt::cause::{Condition, Effect};
use harness_hunt::investigation::{
    self, CauseFile, Failure, SHRINK_FILE, SHRUNK, ShrinkFile, SmallestRun, shrunk_verdict,
};
use harness_hunt::{Observer, Plan, Refusal};
use harness_options::Form;
use harness_run::results::stored::RunFile;
use nemesis_core::{Action, Fault};

use super::args::OnRunArgs;
use super::{dry_run, progress};
use crate::dry_run::Footprint;
use crate::runs::replay::Again;
use crate::runs::{ReplayArgs, replay};

/// The most elections and ISR changes that are printed.
const CHANGES_SHOWN: usize = 20;

/// `harness shrink`.
pub(crate) fn shrink(args: &OnRunArgs) -> Result<Exit, Refusal> {
    if let Some(form) = args.dry_run.form {
        return describe(args, "shrink the failure", form);
    }
    let file = shrink_stored_run(args, &progress::of_investigation())?;
    if args.json {
        to_stdout!("{}", serde_json::json!(file));
    } else {
        if let Some(verdict) = shrunk_verdict(&args.dir) {
            crate::runs::print_verdict(
                &verdict,
                "",
                &args.dir.join(harness_run::results::stored::SHRUNK),
            );
        }
        for line in file.lines() {
            to_stdout!("{line}");
        }
    }
    // A smaller run that has failed would have replaced an edited one.
    let shrunk = stored_options(&args.dir.join(SHRUNK));
    let has_failed_again = file.rate.failed > 0 || shrunk.is_ok_and(|run| run.edits.is_empty());
    Ok(exit_of(has_failed_again))
}

/// Shrinks a stored run, and prints no progress.
pub fn quiet_shrink(args: &OnRunArgs) -> Result<ShrinkFile, Refusal> {
    shrink_stored_run(args, &progress::quiet())
}

/// `harness cause`.
pub(crate) fn cause(args: &OnRunArgs) -> Result<Exit, Refusal> {
    if let Some(form) = args.dry_run.form {
        return describe(args, "shrink the failure and look for its cause", form);
    }
    let shrunk = ShrinkFile::read_for(&args.dir, args.anomaly.as_deref());
    if shrunk
        .map_err(|error| (Exit::BadInput, error.to_string()))?
        .is_none()
    {
        to_stderr!("shrinking the run first");
        let shrunk = shrink_stored_run(args, &progress::of_investigation())?;
        to_stderr!("{}", shrunk.headline());
        if shrunk.interrupted {
            return Ok(Exit::Unknown);
        }
    }
    let failure = smallest_failure(args)?;
    let file = investigation::find_cause(&failure, args.time, &progress::of_investigation())?;
    if args.json {
        to_stdout!("{}", serde_json::json!(file));
    } else {
        print_cause(&failure.trial.plan, &file);
        let report = Folder::open(&args.dir).map(|folder| folder.shown("report.html"));
        to_stdout!("report: {}", report.unwrap_or_default());
    }
    Ok(exit_of(file.conditions.unchanged.failed > 0))
}

/// An investigation of a failure that cannot be repeated has shown nothing.
fn exit_of(has_failed_again: bool) -> Exit {
    match has_failed_again {
        true => Exit::Valid,
        false => Exit::Unknown,
    }
}

/// It continues from an earlier result.
fn shrink_stored_run(args: &OnRunArgs, observer: &Observer) -> Result<ShrinkFile, Refusal> {
    let failure = smallest_failure(args)?;
    let shrunk = investigation::shrink(&failure, args.time, observer);
    refresh_index_above(&args.dir);
    Ok(shrunk?.file)
}

fn refresh_index_above(run: &Path) {
    let absolute = run.canonicalize().unwrap_or_default();
    if let Some(out) = absolute.parent()
        && harness_hunt::index::is_in(out)
    {
        harness_hunt::index::refresh(out);
    }
}

/// The flags that repeat a stored run.
pub(crate) fn stored_options(run: &Path) -> Result<Again, Refusal> {
    let options = replay::again(&ReplayArgs {
        dir: run.to_owned(),
        ..ReplayArgs::default()
    });
    options.map_err(|error| (Exit::Usage, format!("{error:#}")))
}

pub(crate) fn smallest_failure(args: &OnRunArgs) -> Result<Failure, Refusal> {
    let run = SmallestRun::of(&args.dir, args.anomaly.as_deref())?;
    if let Some(case) = run.verdict.cases.iter().find(|case| case.is_failure()) {
        note!(
            Advice,
            "a conformance run has no faults to remove; `harness conform --only {}` repeats \
             its first failure alone",
            case.name
        );
    }
    if run.folder != args.dir {
        refuse_later_edit(&args.dir)?;
    }
    let again = stored_options(&run.folder)?;
    let is_edited = !again.edits.is_empty();
    let mut options = again.announced();
    let moved = args.moved.apply(&mut options);
    moved.map_err(|why| (Exit::Usage, why))?;
    args.sparing.apply(&mut options);
    let mut failure = Failure::new(run, &options, args.dry_run.form.is_some())?;
    failure.is_edited = is_edited;
    failure.subject.set_jobs(args.jobs.0)?;
    Ok(failure)
}

/// The shrunk run lacks what was changed in the original's schedule after it was stored.
fn refuse_later_edit(original: &Path) -> Result<(), Refusal> {
    let schedule = original.join("schedule.toml");
    let shrunk = original.join(SHRUNK);
    let modified = |path: &Path| path.metadata().and_then(|file| file.modified()).ok();
    if modified(&schedule) <= modified(&shrunk.join(RunFile::NAME))
        || stored_options(original)?.edits.is_empty()
    {
        return Ok(());
    }
    let why = format!(
        "{} was edited after the run was shrunk; edit {shrunk}/schedule.toml instead, or remove \
         {shrunk} and {SHRINK_FILE} to begin again",
        schedule.display(),
        shrunk = shrunk.display()
    );
    Err((Exit::Usage, why))
}

/// Prints what `--dry-run` says. `purpose` is what the command repeats the run for.
fn describe(args: &OnRunArgs, purpose: &str, form: Form) -> Result<Exit, Refusal> {
    let Failure { subject, trial, .. } = smallest_failure(args)?;
    let prepared = subject.prepare(&trial.plan, trial.seed);
    let (mut options, _) = prepared.map_err(|why| (Exit::Usage, why))?;
    options.read_secrets().map_err(|why| (Exit::Usage, why))?;
    dry_run::print_warnings(&subject);

    let with_milder = |fault: &Fault| successors(Some(fault.action.clone()), Action::milder);
    let actions = trial.plan.faults.iter().flat_map(with_milder);
    let kinds = actions.map(|action| action.kind());
    let footprint = Footprint::new(&options, subject.driver.as_ref(), kinds);
    let mut description = footprint.of_runs(&format!("each of the runs that {purpose} may"));
    description.steps.push(
        "leave out faults and final steps, shorten waits, lower the load, and set flags back to \
         their defaults, but keep --no-restart and --compare-replicas"
            .to_owned(),
    );
    description.print(form, args.json);
    Ok(Exit::Valid)
}

fn print_cause(plan: &Plan, file: &CauseFile) {
    match &plan.describe()[..] {
        [] => to_stdout!("The shrunk plan has no fault."),
        lines => to_stdout!("The shrunk plan:\n  {}", lines.join("\n  ")),
    }
    to_stdout!("Runs that show {}, with 95 % intervals:", file.anomaly);
    to_stdout!("  {:<24} unchanged", file.conditions.unchanged.to_string());
    file.conditions.conditions.iter().for_each(print_condition);
    for change in &file.conditions.untested {
        to_stdout!("  not tested: {change}");
    }
    if let Some(timeline) = &file.timeline {
        to_stdout!("{}", timeline.found.sentence);
        for change in timeline.changes.iter().take(CHANGES_SHOWN) {
            let seconds = change.ms as f64 / 1e3;
            to_stdout!(
                "  {seconds:>7.3} s  broker {}: {}",
                change.broker,
                change.text
            );
        }
    }
    if !file.finished {
        to_stdout!("Time ran out before all runs were done; --for allows more.");
    }
}

fn print_condition(condition: &Condition) {
    let effect = match condition.effect {
        Effect::LessOften => "matters: fails less often",
        Effect::MoreOften => "matters: fails more often",
        _ => "undecided",
    };
    let p = match condition.p < 0.001 {
        true => "< 0.001".to_owned(),
        false => format!("= {:.3}", condition.p),
    };
    let rate = condition.rate.to_string();
    to_stdout!("  {rate:<24} {}: {effect} (p {p})", condition.change);
}
