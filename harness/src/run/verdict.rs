//! The end of a run: check what was recorded, render the report, tell the user.

use std::path::Path;

use anyhow::Context as _;
use checker::{Options, Verdict};
use serde_json::json;

use super::publish;
use crate::args::{DurabilityName, RunArgs, RuntimeName};
use harness_base::exit::{Exit, exit_of};
use harness_base::folder::Folder;
use harness_base::history::Sentry;
use harness_results::power;

/// Checks a run's history, as `harness check` and `checker check` do.
///
/// # Errors
/// Where our own history cannot be read: a defect of ours.
pub fn check(history: &Path) -> anyhow::Result<Verdict> {
    checker::check_path(history, &Options::default()).context("our own history is bad")
}

/// What looks at events as they are recorded, by the clauses of the verdict.
#[must_use]
pub fn sentry(args: &RunArgs) -> Sentry {
    let options = Options {
        profile: profile(args).to_owned(),
        ..Options::default()
    };
    Sentry::new(options, usize::try_from(args.partitions()).unwrap_or(1))
}

/// The clauses that hold for what producers were told to wait for.
#[must_use]
pub fn profile(args: &RunArgs) -> &'static str {
    if args.transactions {
        return "txn";
    }
    match args.acks {
        harness_workload::clients::Acks::Zero => "at-most-once",
        // The only replica cannot lose what it held to another leader.
        harness_workload::clients::Acks::One
            if args.replication_factor() == 1
                && args.durability() == DurabilityName::Fsync
                && args.runtime() != RuntimeName::External =>
        {
            "safe"
        }
        harness_workload::clients::Acks::One => "acks1",
        harness_workload::clients::Acks::All => "safe",
    }
}

/// Names the checks that could not have failed, with the reasons.
pub(crate) fn tell_not_checked(verdict: &Verdict) {
    if verdict.counts.acknowledged > 0 {
        for line in verdict.not_checked_lines() {
            to_stdout!("not checked: {line}");
        }
    }
}

/// Stores the verdict, renders the report, and prints the last lines.
///
/// # Errors
/// Where the run's folder cannot be written.
pub fn conclude(
    folder: &Folder,
    args: &RunArgs,
    verdict: &Verdict,
    replay: &str,
) -> anyhow::Result<Exit> {
    let stored = serde_json::to_value(verdict).context("a verdict is JSON")?;
    folder.write_json("verdict.json", &stored)?;
    let power = power::store(folder.path()).unwrap_or_else(|error| {
        to_stderr!("power.json cannot be written: {error}");
        None
    });
    if let Err(error) = checker::report::render(folder.path()) {
        // The verdict stands without its picture.
        to_stderr!("the report could not be rendered: {error}");
    }
    let report = folder.shown("report.html");
    if args.json {
        let mut object = stored;
        object["replay"] = json!(replay);
        object["report"] = json!(report);
        object["folder"] = json!(folder.path());
        object["power"] = json!(power.map(|power| power.to_json()));
        to_stdout!("{object}");
    } else {
        tell_not_checked(verdict);
        to_stdout!("{}", verdict.sentence);
        if let Some(power) = power {
            to_stdout!("power: {}", power.sentence());
        }
        to_stdout!("replay: {replay}");
        to_stdout!("report: {report}");
    }
    Ok(publish::one(args, folder.path(), exit_of(verdict.verdict)))
}
