//! `--runtime sim`: seeds, one after the other, each a whole run in simulated time, each checked.
//!
//! A seed counts when it acknowledged 1,000 messages, saw an election and 30 simulated seconds.
//! A seed fails when its verdict is bad; its history is kept, and the command that repeats it is
//! printed. A seed that is well is a line in the series' record.

mod ambush;
mod churn;
mod judgement;
mod lateness;
mod one;
pub mod power_loss;
pub(super) mod settings;
mod zombies;

use std::time::{Duration, Instant};

use anyhow::Context as _;
use checker::Verdict;
use checker::report::digest::{self, Digest};
use checker::verdict::Conclusion;
use serde_json::{Value as Json, json};

use super::publish::{self, Series};
use super::repeat;
use crate::args::{RunArgs, schedule_of};
use harness_base::exit::{Exit, exit_of};
use harness_base::folder::Folder;
use harness_cluster::artifacts::{Artifacts, Executable};
use harness_results::ci::Shard;
use harness_results::power::{self, bound};
use harness_results::stored::{Run, Sort};
use judgement::{is_bad, judged};

pub use crate::args::Ambush;
pub use judgement::judge;
pub use one::{Simulated, simulate};

/// What all seeds together came to.
#[derive(Default)]
struct Tally {
    run: u64,
    counted: u64,
    failed: Vec<u64>,
    simulated: Duration,
    worst: Option<Conclusion>,
    /// With `--json`: what was stored, seed by seed.
    stored: Vec<Json>,
}

/// Runs `--seeds` seeds from `first` on; `args` are those of a simulation already.
///
/// # Errors
/// Where a failing seed cannot be stored.
pub fn main(args: &RunArgs, first: u64) -> anyhow::Result<Exit> {
    shard(args, first, Shard::WHOLE)
}

/// The same for a share of them.
pub(super) fn shard(args: &RunArgs, first: u64, shard: Shard) -> anyhow::Result<Exit> {
    let began = Instant::now();
    let mut tally = Tally::default();
    let mut series = (args.seeds > 1)
        .then(|| Series::begin(args, first, shard))
        .transpose()?;
    let sort = Sort::new(super::setup::sort(args, &config(args, first)?, None));
    let harness = Executable::this().context("the harness does not find its own program")?;
    let broker = Artifacts::of_itself(&harness, None);
    to_stderr!("broker: {broker}");
    let mut last = None;
    for seed in shard.seeds(first, args.seeds) {
        let (started, clock) = (jiff::Timestamp::now(), Instant::now());
        let simulated = simulate(args, seed, schedule_of(args, seed)?)?;
        let (history, verdict) = judged(&simulated)?;
        tally.add(seed, &simulated, &verdict);
        let mut run = json!({
            "started": digest::stamp(started),
            "seconds": clock.elapsed().as_secs_f64(),
            "command": publish::command(args, seed),
            "flags": repeat::flags(args, seed),
            "seed": seed,
            "repeats-exactly": one::IS_EXACT,
            "broker": broker.describe(),
            // Of a series only the seeds that fail have a folder: by themselves they are no sample.
            "sort": series.is_none().then_some(&sort.json),
            "config": config(args, seed)?,
        });
        let kept = is_bad(&verdict) || series.is_none();
        last = kept
            .then(|| store(args, seed, &simulated, &verdict, &mut run))
            .transpose()?;
        match &last {
            Some(folder) if args.json => tally.stored.push(stored(args, seed, &verdict, folder)),
            Some(folder) => tell(args, seed, &simulated, &verdict, folder),
            None => {}
        }
        if let Some(series) = &mut series {
            let name = last.as_ref().map(Folder::name).unwrap_or_default();
            let goes_on = series.add(Run {
                digest: Digest::of(&name, &run, Some(&verdict), Some(&history)),
                sort: sort.clone(),
                sample: true,
                slight: !simulated.counts(),
                folder: last.as_ref().map(|folder| folder.path().to_owned()),
            })?;
            if !goes_on {
                break;
            }
        }
        if tally.run.is_multiple_of(50) {
            to_stderr!("{}", tally.sentence(began.elapsed()));
        }
    }
    match args.json {
        true => to_stdout!("{}", tally.to_json(began.elapsed())),
        false => to_stdout!("{}", tally.sentence(began.elapsed())),
    }
    let usual = tally.worst.map_or(Exit::Valid, exit_of);
    Ok(match (series, last) {
        (Some(series), _) => series.end(usual),
        (None, Some(folder)) => publish::one(args, folder.path(), usual),
        (None, None) => usual,
    })
}

fn config(args: &RunArgs, seed: u64) -> anyhow::Result<Json> {
    let brokers = settings::of_brokers(args).map_err(anyhow::Error::msg)?;
    let faults = schedule_of(args, seed)?.faults.len();
    Ok(settings::config(args, seed, &brokers, faults))
}

/// One seed, simulated and judged; `args` are those of a simulation already.
///
/// # Errors
/// As [`simulate`] and [`judge`], and where there is no schedule for these flags.
pub fn of_seed(args: &RunArgs, seed: u64) -> anyhow::Result<(Simulated, Verdict)> {
    let schedule = schedule_of(args, seed)?;
    let simulated = simulate(args, seed, schedule)?;
    let verdict = judge(args, &simulated)?;
    Ok((simulated, verdict))
}

fn store(
    args: &RunArgs,
    seed: u64,
    simulated: &Simulated,
    verdict: &Verdict,
    run: &mut Json,
) -> anyhow::Result<Folder> {
    let folder = Folder::create(&args.out, seed)
        .with_context(|| format!("no folder can be made in {}", args.out.display()))?;
    folder.make_latest()?;
    let schedule = schedule_of(args, seed)?;
    let path = folder.file("history.jsonl");
    std::fs::write(&path, &simulated.history).context("the history cannot be written")?;
    let executed = &simulated.executed;
    let stored = json!({"generated": schedule, "executed": executed});
    folder.write_json("schedule.json", &stored)?;
    repeat::store_of_seed(&folder, args, seed)?;
    let stored = serde_json::to_value(verdict).context("a verdict is JSON")?;
    folder.write_json("verdict.json", &stored)?;
    run["command"] = json!(repeat::replay_command(args, seed, &folder.shown("")));
    folder.write_json("run.json", run)?;
    if let Err(error) = power::store(folder.path()) {
        to_stderr!("power.json cannot be written: {error}");
    }
    if let Err(error) = checker::report::render(folder.path()) {
        // The verdict stands without its picture.
        to_stderr!("the report could not be rendered: {error}");
    }
    Ok(folder)
}

/// What a build needs for that.
const EXACT: &str = "RUSTFLAGS=\"--cfg tokio_unstable\" makes one that does";

fn tell(args: &RunArgs, seed: u64, simulated: &Simulated, verdict: &Verdict, folder: &Folder) {
    super::verdict::tell_not_checked(verdict);
    to_stdout!("seed {seed}: {}", verdict.sentence);
    for line in simulated.panics.iter().chain(&simulated.broken) {
        to_stdout!("  {line}");
    }
    let replay = repeat::replay_command(args, seed, &folder.shown(""));
    to_stdout!("replay: {replay}");
    if !one::IS_EXACT {
        to_stdout!(
            "  (this build repeats the faults of a seed, but not the order of tasks: {EXACT})"
        );
    }
    to_stdout!("report: {}", folder.shown("report.html"));
}

/// What `--json` says of a seed that was stored.
fn stored(args: &RunArgs, seed: u64, verdict: &Verdict, folder: &Folder) -> Json {
    json!({
        "seed": seed,
        "verdict": verdict,
        "replay": repeat::replay_command(args, seed, &folder.shown("")),
        "report": folder.shown("report.html"),
        "folder": folder.path(),
    })
}

impl Tally {
    fn add(&mut self, seed: u64, simulated: &Simulated, verdict: &Verdict) {
        self.run += 1;
        self.simulated += simulated.simulated;
        if is_bad(verdict) {
            self.failed.push(seed);
            let worse = self.worst.is_none_or(|worst| verdict.verdict < worst);
            if worse {
                self.worst = Some(verdict.verdict);
            }
        } else if simulated.counts() && verdict.verdict == Conclusion::Valid {
            self.counted += 1;
        }
    }

    /// What the seeds that count support; a seed that failed counts in any case.
    fn support(&self) -> String {
        let failed = self.failed.len() as u64;
        if self.counted + failed == 0 {
            return String::new();
        }
        let told = bound::sentence("a seed", failed, self.counted + failed);
        format!("; {told}")
    }

    fn to_json(&self, took: Duration) -> Json {
        let failed = self.failed.len() as u64;
        let told = self.counted + failed;
        json!({
            "seeds": self.run,
            "repeats-exactly": one::IS_EXACT,
            "counted": self.counted,
            "failed": self.failed,
            "simulated-seconds": self.simulated.as_secs_f64(),
            "seconds": took.as_secs_f64(),
            "failure-probability-below": (told > 0).then(|| bound::upper(failed, told)),
            "confidence": bound::CONFIDENCE,
            "stored": self.stored,
        })
    }

    fn sentence(&self, took: Duration) -> String {
        let rate = self.simulated.as_secs_f64() / took.as_secs_f64().max(1e-9);
        let failed = match self.failed.as_slice() {
            [] => "none failed".to_owned(),
            some => format!("failed: {some:?}"),
        };
        format!(
            "{} seeds, {} counted, {failed}; {:.0} simulated seconds in {:.1} s ({rate:.0} a \
             second)",
            self.run,
            self.counted,
            self.simulated.as_secs_f64(),
            took.as_secs_f64()
        ) + &self.support()
    }
}
