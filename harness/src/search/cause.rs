//! `harness cause`: which parts of a shrunk plan matter, and when a simulated failure was certain.

use std::path::Path;
use std::time::Duration;

use harness_base::exit::Exit;
use harness_base::folder::Folder;
use harness_run::IS_DETERMINISTIC;
use harness_search::cause::{self, Conditions, Effect, Moment};
use harness_search::{Experiments as _, Trial};
use serde_json::{Value as Json, json};

use super::args::{OnRunArgs, shown_time};
use super::broker_logs::{self, Line};
use super::executor::Subject;
use super::files::{CAUSE_FILE, ShrinkFile, publish};
use super::investigation::{Failure, Investigation, executor_for};
use super::shrink;
use super::{Refusal, infrastructure};
use crate::runs::seeds::cores;

/// The logs are shown from this long before the moment, to this long after it.
const MARGIN_MS: u64 = 1_000;
/// With fewer runs, not even "always" against "never" is significant among twenty changes.
const LEAST_RUNS: u64 = 6;
/// Of the unchanged plan, in simulation.
const EXPECTED_FAILURES: u64 = 25;
/// The default time in simulation. Finding the moment alone takes about 600 runs.
const SIMULATED_TIME: Duration = Duration::from_secs(180);
/// The most log lines that are stored.
const LINES: usize = 200;

/// A plan that fails rarely needs more runs, or not even "never" differs from it significantly.
fn most_simulated_runs(dir: &Path) -> u64 {
    let rate = ShrinkFile::read(dir).map(|it| it.rate);
    let needed = rate.map_or(0, |it| EXPECTED_FAILURES * it.runs / it.failed.max(1));
    needed.clamp(60, 240)
}

pub fn main(args: &OnRunArgs) -> Result<Exit, Refusal> {
    if let Some(form) = args.dry_run.form {
        let failure = shrink::smallest_failure(args)?;
        let description = failure.describe("shrink the failure and look for its cause")?;
        description.print(form, args.json);
        return Ok(Exit::Valid);
    }
    let dir = &args.dir;
    let wanted = args.anomaly.as_deref();
    if ShrinkFile::read(dir).is_none_or(|it| wanted.is_some_and(|name| name != it.anomaly)) {
        to_stderr!("shrinking the run first");
        let shrunk = shrink::shrink_run(args, true)?;
        to_stderr!("shrunk: {}", shrunk.sentence());
        if shrunk.interrupted {
            return Ok(Exit::Unknown);
        }
    }
    let Failure {
        subject,
        trial,
        anomaly,
        took,
    } = shrink::smallest_failure(args)?;
    let mut executor = executor_for(subject, &trial.plan)?;
    let is_simulated = executor.subject.is_simulated();
    let usual = shrink::usual_time(is_simulated).max(SIMULATED_TIME);
    let time = args.time.unwrap_or(usual);
    let replayed =
        (is_simulated && IS_DETERMINISTIC).then(|| replay(&executor.subject, &trial, &anomaly));
    let replayed = replayed.transpose().map_err(infrastructure)?.flatten();
    let rows = cause::changes(&trial.plan).len() as u32 + 1;
    // The number is fixed before the first run, so that it cannot depend on the results.
    let runs = match &replayed {
        Some(replayed) => ((time * cores() as u32 / 4).div_duration_f64(replayed.took * rows)
            as u64)
            .clamp(20, most_simulated_runs(dir)),
        None => (time.div_duration_f64(took.max(Duration::from_millis(50)) * rows * 6 / 5) as u64)
            .clamp(LEAST_RUNS, 40),
    };
    if !is_simulated {
        let estimate = shown_time(took * rows * runs as u32);
        to_stderr!(
            "{runs} runs of each of {rows} plans take about {estimate}; it stops after {} (--for)",
            shown_time(time)
        );
        if took * rows * LEAST_RUNS as u32 > time {
            to_stderr!("warning: that is too early to decide anything; give a longer --for");
        }
    }
    let mut ignore = |_| Ok(());
    let mut investigation =
        Investigation::new(&mut executor, (&trial, &anomaly), (time, true), &mut ignore);
    investigation.skip_seeds();
    let conditions = cause::conditions(&trial.at_full_length(), runs, &mut investigation);
    let timeline = replayed.map(|replayed| {
        let found = cause::timeline(&trial, replayed.end_ms, &mut investigation);
        let mut timeline = json!(found);
        let (changes, logs) = around(found.moment, &replayed.lines);
        (timeline["changes"], timeline["logs"]) = (json!(changes), json!(logs));
        timeline["faults"] = replayed.faults;
        timeline
    });
    let mut file = json!(conditions);
    (file["schema"], file["anomaly"]) = (json!(1), json!(anomaly));
    (file["finished"], file["timeline"]) =
        (json!(investigation.time_left() > 0.0), json!(timeline));
    if let Some(error) = investigation.error.take() {
        return Err(infrastructure(error));
    }
    drop(executor);
    publish(dir, CAUSE_FILE, &file).map_err(infrastructure)?;
    if args.json {
        to_stdout!("{file}");
    } else {
        print(&anomaly, &trial, &conditions, &file);
        let report = Folder::open(dir).map(|it| it.shown("report.html"));
        to_stdout!("report: {}", report.unwrap_or_default());
    }
    Ok(if conditions.unchanged.failed == 0 {
        Exit::Unknown
    } else {
        Exit::Valid
    })
}

/// The shrunk simulation, run once more with its brokers' logs.
struct Replayed {
    lines: Vec<Line>,
    faults: Json,
    /// The end of its main phase.
    end_ms: u64,
    took: Duration,
}

/// Returns `None` if the run does not fail again, as after a change of the broker.
fn replay(subject: &Subject, trial: &Trial, anomaly: &str) -> anyhow::Result<Option<Replayed>> {
    let mut lines = Vec::new();
    let ran = subject.execute(trial.clone(), |config, schedule| {
        let outcome;
        (outcome, lines) = broker_logs::run(config, schedule)?;
        Ok(outcome)
    })?;
    if !ran.outcome.verdict.anomalies.contains_key(anomaly) {
        to_stderr!(
            "the stored seed no longer fails with this build, so there is no moment to find"
        );
        return Ok(None);
    }
    let executed = ran.outcome.summary.executed.iter().flatten();
    let faults = executed.filter(|it| it.effective_ms.is_some());
    let span = |it: &nemesis_core::executor::ExecutedFault| {
        let (id, kind) = (it.fault.id, it.fault.action.kind());
        json!({"id": id, "kind": kind, "from-ms": it.asked_ms, "to-ms": it.healed_ms})
    };
    let verified_ms = faults.clone().filter_map(|it| it.verified_ms).max();
    Ok(Some(Replayed {
        lines,
        end_ms: verified_ms.unwrap_or(0).max(trial.plan.time_ms),
        faults: faults.map(span).collect(),
        took: ran.start.clock.elapsed(),
    }))
}

/// The elections and ISR changes around a moment, and the log lines nearest to it.
fn around(moment: Option<Moment>, lines: &[Line]) -> (Vec<Line>, Vec<&Line>) {
    let Some(Moment { from_ms, to_ms, .. }) = moment else {
        return (Vec::new(), Vec::new());
    };
    let distance = |line: &Line| {
        from_ms
            .saturating_sub(line.ms)
            .max(line.ms.saturating_sub(to_ms))
    };
    // An election follows its cause by a session timeout.
    let changes = lines.iter().filter(|line| distance(line) <= MARGIN_MS * 5);
    let mut near = Vec::from_iter(lines.iter().filter(|line| distance(line) <= MARGIN_MS));
    near.sort_by_key(|line| distance(line));
    near.truncate(LINES);
    near.sort_by_key(|line| line.ms);
    (
        changes.filter_map(Line::as_change).take(LINES).collect(),
        near,
    )
}

fn print(anomaly: &str, trial: &Trial, found: &Conditions, file: &Json) {
    match &trial.plan.describe()[..] {
        [] => to_stdout!("The shrunk plan has no fault."),
        lines => to_stdout!("The shrunk plan:\n  {}", lines.join("\n  ")),
    }
    to_stdout!("Runs that show {anomaly}, with 95 % intervals:");
    to_stdout!("  {:<24} unchanged", found.unchanged.to_string());
    for row in &found.conditions {
        let effect = match row.effect {
            Effect::LessOften => "matters: fails less often",
            Effect::MoreOften => "matters: fails more often",
            _ => "undecided",
        };
        let p = if row.p < 0.001 {
            "< 0.001".to_owned()
        } else {
            format!("= {:.3}", row.p)
        };
        to_stdout!(
            "  {:<24} {}: {effect} (p {p})",
            row.rate.to_string(),
            row.change
        );
    }
    found
        .untested
        .iter()
        .for_each(|it| to_stdout!("  not tested: {it}"));
    let timeline = &file["timeline"];
    if let Some(sentence) = timeline["sentence"].as_str() {
        to_stdout!("{sentence}");
    }
    for change in timeline["changes"]
        .as_array()
        .into_iter()
        .flatten()
        .take(20)
    {
        let seconds = change["ms"].as_f64().unwrap_or(0.0) / 1e3;
        let text = change["text"].as_str().unwrap_or_default();
        to_stdout!("  {seconds:>7.3} s  broker {}: {text}", change["broker"]);
    }
    if file["finished"] == false {
        to_stdout!("Time ran out before all runs were done; --for allows more.");
    }
}
