//! `harness replay`: repeats a stored run, and says whether its finding has shown again.

use std::time::Duration;

use harness_base::exit::Exit;
use harness_base::invocation::program_name;
use harness_base::program::quoted;
use harness_cluster::runtime::namespaces;
use harness_hunt::Refusal;
use harness_hunt::index::Results;
use harness_hunt::investigation::{Replay, Reproduction, SHRUNK, SmallestRun, follow_execution};
use harness_options::{RunOptions, RuntimeName, flags};
use harness_run::results::stored::RunFile;

use super::args::Repetition;
use super::progress;
use crate::dry_run::{Description, Footprint};
use crate::runs::checkout::OF_PROGRAMS;
use crate::runs::replay::{MovedFiles, again};
use crate::runs::{self, ReplayArgs, Sparing};

pub(crate) fn replay(
    args: &ReplayArgs,
    repetition: &Repetition,
    moved: &MovedFiles,
    sparing: &Sparing,
) -> Result<Exit, Refusal> {
    if repetition.bisect {
        return Ok(super::bisect::main(args, repetition, moved, sparing));
    }
    let again = again(args).map_err(|error| (Exit::Usage, format!("{error:#}")))?;
    let is_edited = !again.edits.is_empty();
    let mut options = sparing.options_of_replay(again, moved)?;
    options.derive(&flags::JOBS, repetition.jobs.0);
    let asks_for_finding = repetition.time.is_some() || repetition.anomaly.is_some();
    let stored = match SmallestRun::itself(&args.dir, repetition.anomaly.as_deref()) {
        Ok(stored) => stored,
        Err(refusal) if asks_for_finding || refusal.0 == Exit::BadInput => return Err(refusal),
        // A run without a finding is merely repeated.
        Err(_) => return runs::try_carry_out(options, None),
    };
    mention_shrunk_run(args);

    let is_unchanged = args.runtime.is_none() && !repetition.plain && !sparing.is_given();
    let reproduction = stored.reproduction(&options, is_unchanged && !is_edited)?;
    let restores = !repetition.plain && options.runtime() != RuntimeName::Sim && was_real(args);
    // A rate was measured with the faults as they are scheduled.
    let mut restored = match restores && !reproduction.has_earlier_rate() {
        true => follow_execution(&mut options, &args.dir)?,
        false => Vec::new(),
    };
    let restores_circumstances =
        restores && stored.has_circumstances() && !options.get(&flags::KEEP);
    if repetition.time.is_none() && !restores_circumstances {
        mention_restored(&restored);
        return runs::try_carry_out(options, Some(reproduction));
    }

    harness_options::learn_client_features(&mut options)?;
    let adapt = |other: &mut RunOptions| {
        sparing.apply(other);
        // All workloads of a plan run the same programs, which are those of this checkout.
        for setting in options
            .iter()
            .filter(|setting| OF_PROGRAMS.contains(&setting.flag.name))
        {
            if other.is_given(setting.flag) {
                other.insert(setting.clone());
            }
        }
    };
    let replay = Replay::new(stored, &options, restores, &adapt)?;
    restored.extend(replay.restored());
    mention_restored(&restored);
    if args.dry_run.is_some() {
        return describe(&replay, options, repetition.time);
    }
    let accepted = crate::accepted::read(args.accepted.as_deref())?;
    runs::publish::around(&options, |publisher| {
        let mut results = repeat(&replay, &options, repetition.time, reproduction)?;
        runs::Record::accept_single(&options, publisher, &accepted, &mut results);
        Ok(results)
    })
}

fn was_real(args: &ReplayArgs) -> bool {
    let stored = RunFile::read(&args.dir);
    stored.is_ok_and(|file| file.config["runtime"] != RuntimeName::Sim.name())
}

fn repeat(
    replay: &Replay,
    options: &RunOptions,
    time: Option<Duration>,
    mut reproduction: Reproduction,
) -> Result<Results, Refusal> {
    let observer = progress::of_investigation();
    let closest = match replay.run(time.unwrap_or_default(), &mut reproduction, &observer) {
        Ok(Some(closest)) => closest,
        Ok(None) => return Err((Exit::Unknown, "interrupted before the first run".to_owned())),
        Err((Exit::Infrastructure, why)) => {
            let seed = options.get(&flags::SEED).unwrap_or_default();
            return Ok(runs::testbed_failed(options, seed, None, &why));
        }
        Err(refusal) => return Err(refusal),
    };
    let outcome = &closest.ran.outcome;
    Ok(runs::conclude(
        options,
        outcome,
        &closest.stored,
        Some(&reproduction),
    ))
}

/// Prints what `--dry-run` says: that of the stored run, and then what the replay adds.
fn describe(replay: &Replay, options: RunOptions, time: Option<Duration>) -> Result<Exit, Refusal> {
    let subject = replay.subject();
    let steps_of = |mut options: RunOptions| -> Result<Vec<String>, Refusal> {
        options.read_secrets().map_err(|why| (Exit::Usage, why))?;
        let footprint = Footprint::new(&options, subject.driver.as_ref(), Vec::new());
        Ok(footprint.of_runs("").steps)
    };
    let own_steps = steps_of(options.clone())?;
    let exit = runs::try_carry_out(options, None)?;
    for other in replay.other_workloads() {
        let prepared = subject.prepare(&other.plan, other.seed);
        let (options, _) = prepared.map_err(|why| (Exit::Usage, why))?;
        let mut steps = steps_of(options)?;
        steps.retain(|step| !own_steps.contains(step));
        steps.insert(0, "use topics, groups and clients of its own".to_owned());
        let heading = "On the same cluster, another workload will also";
        to_stderr!("{}", Description::new(heading, steps));
    }
    if let Some(time) = time {
        let time = progress::shown_time(time);
        to_stderr!("That is repeated for up to {time}, until the stored finding shows again.");
    }
    Ok(exit)
}

/// Entering namespaces starts the program again, which would repeat a note.
fn note(text: &str) {
    if !namespaces::inside() {
        note!(ReplayDiffers, "{text}");
    }
}

fn mention_restored(restored: &[String]) {
    if !restored.is_empty() {
        let restored = restored.join("; ");
        note(&format!(
            "as in the stored run, {restored} (--plain runs only the schedule)"
        ));
    }
}

fn mention_shrunk_run(args: &ReplayArgs) {
    let shrunk = args.dir.join(SHRUNK);
    if shrunk.is_dir() {
        let shrunk = quoted(&shrunk.to_string_lossy());
        note(&format!(
            "this run was shrunk; to check a fix, run: {} replay {shrunk} --for 10m",
            program_name()
        ));
    }
}
