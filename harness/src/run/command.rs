//! `harness run` and `harness power-loss`: from their flags to an exit code.

use std::sync::Arc;

use anyhow::Context as _;
use nemesis::Schedule;
use serde_json::json;

use super::exclusive::Locks;
use super::housekeeping::heal_others;
use super::place::{Place, own_runtime};
use super::power_loss_args::PowerLossArgs;
use super::{driven, footprint, phases, publish, repeat, series, simulated, unstarted};
use crate::args::{CiArgs, Form, RunArgs, RuntimeName, schedule_of};
use harness_base::exit::Exit;
use harness_base::folder;
use harness_base::seed;
use harness_cluster::runtime::driver::Driver;
use harness_kafka::secure::concealed;
use harness_results::ci::Shard;

/// `harness run`.
#[must_use]
pub fn main(args: &RunArgs) -> Exit {
    let mut args = args.sized();
    if let Err(error) = args.read_schedule() {
        to_stderr!("error: {error:#}");
        return Exit::Usage;
    }
    carry_out(&args)
}

/// A run whose faults are known, if they are not drawn.
pub(super) fn carry_out(args: &RunArgs) -> Exit {
    let mut args = args.clone();
    let read = args.validate().and_then(|()| args.read_secrets());
    let args = &args;
    let read = read.and_then(|()| match args.runtime() {
        RuntimeName::Sim => simulated::settings::of_brokers(args).map(drop),
        _ => Ok(()),
    });
    let shard = match read.and_then(|()| shard_of(args)) {
        Ok(shard) => shard,
        Err(why) => {
            to_stderr!("error: {why}");
            return Exit::Usage;
        }
    };
    let seed = args.seed.unwrap_or_else(seed::fresh);
    let first = shard.seeds(seed, args.seeds).next();
    if first.is_none() && args.seeds == 1 {
        to_stderr!("shard {shard} has no share of one seed");
        return Exit::Valid;
    }
    let mut locks = Locks::default();
    let (args, driver) = match driven::read(args, &mut locks) {
        Ok(read) => read,
        Err((Exit::Infrastructure, why)) if args.dry_run.is_none() => {
            return broke(args, first.unwrap_or(seed), &why);
        }
        Err((exit, why)) => {
            to_stderr!("error: {why}");
            return exit;
        }
    };
    let args = &args;
    let schedule = match schedule_of(args, first.unwrap_or(seed)) {
        Ok(schedule) => schedule,
        Err(error) => {
            to_stderr!("error: {error}");
            return Exit::Usage;
        }
    };
    if let Some(form) = args.dry_run {
        let form = if args.json { Form::Json } else { form };
        to_stdout_raw!("{}", shown(args, &schedule, form));
        args.clients.access.tell();
        if args.runtime() == RuntimeName::External {
            // Standard output is the schedule alone.
            to_stderr!("{}", footprint::described(args, driver.as_deref()));
        }
        return Exit::Valid;
    }
    let run = match args.runtime() {
        RuntimeName::Sim => simulated::shard(args, seed, shard),
        _ if args.seeds > 1 => series::main(args, seed, shard),
        _ => prepare_and_run(args, seed, schedule, driver),
    };
    run.unwrap_or_else(|error| broke(args, first.unwrap_or(seed), &format!("{error:#}")))
}

/// Which share of the seeds is this job's.
fn shard_of(args: &RunArgs) -> Result<Shard, String> {
    let Some(flag) = args.ci.shard else {
        return Ok(Shard::WHOLE);
    };
    if args.seed.is_none() {
        return Err(
            "--shard needs --seed, the same in every shard: each would draw its own".to_owned(),
        );
    }
    flag.resolve(|name| std::env::var(name).ok())
        .map_err(|why| format!("--shard: {why}"))
}

/// The test bed failed before there was anything to check.
fn broke(args: &RunArgs, seed: u64, why: &str) -> Exit {
    to_stderr!("error: {why}");
    let store = || {
        let folder = folder::Folder::create(&args.out, seed)?;
        folder.make_latest()?;
        if let Ok(schedule) = schedule_of(args, seed) {
            repeat::store(&folder, args, &schedule)?;
            folder.write_json("schedule.json", &json!({"generated": schedule}))?;
        }
        unstarted::store(folder.path(), args, seed, why).map(|verdict| (folder, verdict))
    };
    let stored = store();
    if args.json {
        let sentence = match &stored {
            Ok((_, verdict)) => verdict.sentence.clone(),
            Err(_) => format!("Infrastructure: {why}"),
        };
        to_stdout!(
            "{}",
            json!({"verdict": "infrastructure", "sentence": sentence})
        );
    }
    match stored.map(|(folder, _)| folder) {
        // Not let off for a series: the runs that it had before are not looked at here.
        Ok(folder) if args.seeds > 1 => {
            let strict = RunArgs {
                ci: CiArgs::default(),
                ..args.clone()
            };
            publish::one(&strict, folder.path(), Exit::Infrastructure)
        }
        Ok(folder) => publish::one(args, folder.path(), Exit::Infrastructure),
        Err(error) => {
            to_stderr!("nothing can be stored in {}: {error:#}", args.out.display());
            Exit::Infrastructure
        }
    }
}

/// `harness power-loss`.
#[must_use]
pub fn power_loss(args: &PowerLossArgs) -> Exit {
    simulated::power_loss::main(args).unwrap_or_else(|error| {
        to_stderr!("error: {error:#}");
        Exit::Infrastructure
    })
}

fn prepare_and_run(
    args: &RunArgs,
    seed: u64,
    schedule: Schedule,
    driver: Option<Arc<dyn Driver>>,
) -> anyhow::Result<Exit> {
    let place = match (driver, &args.bootstrap) {
        (Some(driver), _) => {
            heal_others(&args.out)?;
            Place::Driven(driver)
        }
        (None, Some(bootstrap)) => Place::Theirs(bootstrap.clone()),
        (None, None) => Place::Own(own_runtime(args)?),
    };
    concealed::wipe_command_line();
    let tokio = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("no asynchronous runtime")?;
    let exit = tokio.block_on(phases::run(args, seed, schedule, place));
    // A question to a broker that never answers must not hold the process up.
    tokio.shutdown_background();
    exit
}

/// The schedule as `--dry-run` prints it.
fn shown(args: &RunArgs, schedule: &Schedule, form: Form) -> String {
    match form {
        Form::Text => schedule.to_text(),
        Form::Json => schedule.to_json(),
        Form::Toml => repeat::to_toml(args, schedule),
    }
}

#[cfg(test)]
#[path = "run_test.rs"]
mod tests;
