//! `harness run`: from its flags to an exit code.

use std::sync::Arc;

use checker_verdict::Conclusion;
use harness_base::exit::Exit;
use harness_base::folder::Folder;
use harness_base::seed;
use harness_cluster::runtime::{doctor, namespaces};
use harness_hunt::Accepted;
use harness_hunt::index::{Publisher, Results};
use harness_hunt::investigation::Reproduction;
use harness_options::Plan;
use harness_options::store::Stored;
use harness_run::results::ci::Shard;
use harness_run::results::stored::series::Ending;
use harness_run::safety::Restarts;
use harness_run::{Config, Event, Outcome};
use nemesis_core::{Platform, Schedule};
use serde_json::json;

use super::console::{Console, print_next_steps, print_not_checked, print_verdict};
use super::record::Record;
use super::{publish, series};
use crate::dry_run::Footprint;
use harness_hunt::runner;
use harness_options::{Choice, Form, NemesisList, RunOptions, chains_of, flags, schedule_of};
use harness_options::{driven, repeat, store};

pub fn main(args: &RunOptions) -> Result<Exit, (Exit, String)> {
    // The defaults and the schedule's targets depend on the target file.
    let read = args.read_target().and(args.read_application());
    read.map_err(|error| (Exit::BadInput, error.to_string()))?;
    let mut args = args.sized();
    let read = args.read_schedule();
    read.map_err(|error| (Exit::Usage, format!("{error:#}")))?;
    try_carry_out(args, None)
}

/// The replay of a failure has a `reproduction`, which counts no run yet.
pub(crate) fn try_carry_out(
    args: RunOptions,
    reproduction: Option<Reproduction>,
) -> Result<Exit, (Exit, String)> {
    publish::around(&args, |publisher| {
        results_of(args.clone(), reproduction, publisher)
    })
}

fn results_of(
    mut args: RunOptions,
    reproduction: Option<Reproduction>,
    publisher: &Publisher,
) -> Result<Results, (Exit, String)> {
    let usage = |why| (Exit::Usage, why);
    harness_options::learn_client_features(&mut args)?;
    args.validate().map_err(usage)?;
    if args.get(&flags::SEEDS) > 1 {
        runner::check_jobs(&args).map_err(usage)?;
    }
    args.read_secrets().map_err(usage)?;
    args.resolve(0).check_broker_config().map_err(usage)?;
    let accepted = crate::accepted::read(args.get(&flags::ACCEPTED).as_deref())?;
    if args.accepted_cases.is_empty() {
        args.accepted_cases = accepted.cases();
    }
    let shard = shard_of(&args).map_err(usage)?;
    let base = args.get(&flags::SEED).unwrap_or_else(seed::fresh);
    let first = shard.seeds(base, args.get(&flags::SEEDS)).next();
    if first.is_none() && args.get(&flags::SEEDS) == 1 {
        to_stderr!("shard {shard} has no seed to run");
        return Ok(Results::none());
    }
    let seed = first.unwrap_or(base);
    let driver = match driven::open(&mut args) {
        Err((Exit::Infrastructure, why)) if args.get(&flags::DRY_RUN).is_none() => {
            let folder =
                || assigned_folder().or_else(|| Folder::create(&args.get(&flags::OUT), seed).ok());
            let folder = driven::keep_container_logs(&args, folder);
            return Ok(testbed_failed(&args, seed, folder, &why));
        }
        opened => opened?,
    };
    let args = &args;
    let schedule = schedule_of(args, seed).map_err(|error| usage(error.to_string()))?;
    let mut config = args.resolve(seed);
    config.open_driver = driver;
    if let Some(restarts) = Restarts::of(&config) {
        restarts.check_run(&schedule.faults).map_err(usage)?;
    }
    config.folder = std::env::var_os(runner::FOLDER).map(Into::into);
    if let Some(form) = args.get(&flags::DRY_RUN) {
        print_dry_run(args, &config, &schedule, form);
        return Ok(Results::none());
    }
    // The second release would otherwise be missed only when a broker is already down.
    if schedule
        .faults
        .iter()
        .any(|it| it.action.kind() == nemesis_core::FaultKind::Upgrade)
        && let missing @ [_, ..] = &args.missing_programs()[..]
    {
        return Ok(testbed_failed(args, seed, None, &missing.join("; ")));
    }
    if let Err(why) = args.application_services() {
        return Ok(testbed_failed(args, seed, None, &why));
    }
    args.announce_application();
    let console = Console::new(args, &schedule);
    let results = match config.is_simulated() || args.get(&flags::SEEDS) > 1 {
        true => series::run(args, base, shard, reproduction, publisher, &accepted),
        false => run_one(
            args,
            &config,
            &schedule,
            console.clone(),
            reproduction,
            &accepted,
        ),
    };
    let mut results = results.unwrap_or_else(|error| {
        testbed_failed(args, seed, console.finish(), &format!("{error:#}"))
    });
    Record::accept_single(args, publisher, &accepted, &mut results);
    Ok(results)
}

/// Prints the schedule on standard output, where scripts read it, and the rest on standard error.
fn print_dry_run(args: &RunOptions, config: &Config, schedule: &Schedule, form: Form) {
    let form = form.or_json(args.get(&flags::JSON));
    to_stdout_raw!("{}", shown(args, schedule, form));
    args.access.report();
    // Schedules are also printed where they are not run, so the exit code stays 0.
    let of_application = args.application_services().err();
    for missing in args.missing_programs().into_iter().chain(of_application) {
        warning!(ProgramMissing, "{missing}");
    }
    args.announce_application();
    let mut kinds = Vec::from_iter(schedule.faults.iter().map(|fault| fault.action.kind()));
    let seeds = args.get(&flags::SEEDS);
    let is_fixed = args.is_given(&flags::SEED) || args.is_given(&flags::SCHEDULE);
    let NemesisList(possible, choice) = args.nemesis();
    let subject = if seeds > 1 {
        // Later seeds may draw kinds that the first has not.
        kinds.extend(possible);
        format!("each of {seeds} runs may")
    } else if !is_fixed && choice != Choice::Named {
        // So may the seed that the real run draws.
        kinds.extend(possible);
        "a run may".to_owned()
    } else {
        "a run will".to_owned()
    };
    let footprint = Footprint::new(args, config.open_driver.as_ref(), kinds);
    to_stderr!("{}", footprint.of_runs(&subject));
}

/// Executes one real run, stores it, and prints its verdict.
fn run_one(
    args: &RunOptions,
    config: &Config,
    schedule: &Schedule,
    console: Arc<Console>,
    mut reproduction: Option<Reproduction>,
    accepted: &Accepted,
) -> anyhow::Result<Results> {
    if args.nemesis().1 != Choice::Named
        && matches!(args.platform(), Platform::Docker | Platform::Namespaces)
        && !namespaces::inside()
        && let Err(why) = doctor::disks_possible_on(args.platform())
    {
        note!(DefaultLeftOut, "disk faults are left out: {why}");
    }
    let start = store::Start::now();
    let observer = Arc::new(move |event: Event<'_>| console.show(event));
    let mut outcome = harness_run::run(config, schedule, observer)?;
    accepted.judge(&mut outcome, args, &[]);
    let mut file = store::run_file(args, config.seed, &start, &outcome);
    let stored = match store::outcome(args, Some(schedule), &outcome, &mut file) {
        Err(error) if outcome.verdict.verdict == Conclusion::Invalid => {
            publish::announce_unstored(&outcome, &file, &error);
            let run = publish::run_of(&outcome, &file, None);
            return Ok(Results::new(vec![run], Ending::Finished));
        }
        stored => stored?,
    };
    if let Some(reproduction) = &mut reproduction {
        reproduction.count(&outcome.verdict);
    }
    Ok(conclude(args, &outcome, &stored, reproduction.as_ref()))
}

/// Prints a run that has been stored.
pub(crate) fn conclude(
    args: &RunOptions,
    outcome: &Outcome,
    stored: &Stored,
    reproduction: Option<&Reproduction>,
) -> Results {
    let config = args.resolve(0);
    let (verdict, report) = (&outcome.verdict, stored.folder.shown("report.html"));
    if args.get(&flags::JSON) {
        let mut object = json!(verdict);
        object["replay"] = json!(stored.replay);
        object["report"] = json!(report);
        object["folder"] = json!(stored.folder.path());
        object["suspicions"] = json!(outcome.summary.suspicions);
        object["power"] = json!(stored.confidence.as_ref().map(|tally| tally.to_json()));
        if let Some(reproduction) = reproduction {
            object["reproduction"] = reproduction.to_json();
        }
        to_stdout!("{object}");
    } else {
        if !config.workload.stays_up() {
            print_not_checked(verdict);
        }
        print_verdict(verdict, "", stored.folder.path());
        for suspicion in &outcome.summary.suspicions {
            let place = stored.folder.shown(&suspicion.place);
            to_stdout!("suspicion: {} ({place})", suspicion.signature);
        }
        if let Some(confidence) = stored.confidence.as_ref().filter(|tally| tally.has_bound()) {
            to_stdout!("confidence: {}", confidence.sentence());
        }
        to_stdout!("replay: {}\nreport: {report}", stored.replay);
        print_next_steps(verdict, &stored.folder);
        if let Some(reproduction) = reproduction {
            to_stdout!("{}", reproduction.lines().join("\n"));
        }
    }
    publish::one(stored.folder.path())
}

pub(crate) fn shard_of(args: &RunOptions) -> Result<Shard, String> {
    let Some(flag) = args.get(&flags::SHARD) else {
        return Ok(Shard::WHOLE);
    };
    if args.get(&flags::SEED).is_none() {
        return Err("--shard needs --seed, with the same value in every shard".to_owned());
    }
    flag.resolve(|name| std::env::var(name).ok())
        .map_err(|why| format!("--shard: {why}"))
}

/// The folder that a parent harness has created for this run.
fn assigned_folder() -> Option<Folder> {
    Folder::open(std::env::var_os(runner::FOLDER)?.as_ref()).ok()
}

/// Reports and stores a failure of the test bed that left nothing to check.
pub(crate) fn testbed_failed(
    args: &RunOptions,
    seed: u64,
    folder: Option<Folder>,
    why: &str,
) -> Results {
    to_stderr!("error: {why}");
    let own = folder.or_else(assigned_folder);
    let stored = own.and_then(|own| store::failure(args, seed, Some(&own), why).ok());
    // The run's own history may be what is broken.
    let stored = stored.map_or_else(|| store::failure_in_new_folder(args, seed, why), Ok);
    if args.get(&flags::JSON) {
        let sentence = match &stored {
            Ok(outcome) => outcome.verdict.sentence.clone(),
            Err(_) => format!("Infrastructure: {why}"),
        };
        to_stdout!(
            "{}",
            json!({"verdict": "infrastructure", "sentence": sentence})
        );
    }
    match stored.map(|outcome| outcome.folder) {
        // `--fail-on` can let one such run pass, but not a series that has run no seed.
        Ok(Some(folder)) if args.get(&flags::SEEDS) == 1 => return publish::one(folder.path()),
        Ok(_) => {}
        Err(error) => to_stderr!(
            "nothing can be stored in {}: {error:#}",
            args.get(&flags::OUT).display()
        ),
    }
    publish::failure(why)
}

fn shown(args: &RunOptions, schedule: &Schedule, form: Form) -> String {
    let chains = chains_of(args, schedule.seed);
    match form {
        Form::Text if chains.is_empty() => schedule.to_text(),
        Form::Json if chains.is_empty() => schedule.to_json(),
        Form::Text => {
            let mut plan = Plan::default();
            (plan.faults, plan.chains) = (schedule.faults.clone(), chains);
            format!(
                "schedule of seed {}:\n{}\n",
                schedule.seed,
                plan.describe().join("\n")
            )
        }
        Form::Json => {
            let mut object = json!(schedule);
            object["chains"] = json!(chains);
            format!("{object:#}\n")
        }
        Form::Toml => repeat::to_toml(args, schedule),
    }
}

#[cfg(test)]
#[path = "run_test.rs"]
mod tests;
