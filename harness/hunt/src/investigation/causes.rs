//! Finds which parts of a shrunk plan matter, and when a simulated failure was certain. The result
//! is stored as `cause.json`.

use std::time::Duration;

use harness_run::IS_DETERMINISTIC;
use nemesis_core::FaultKind;
use serde::Serialize;

use super::broker_logs::{self, Line};
use super::files::{CAUSE_FILE, ShrinkFile, publish};
use super::{Failure, Investigation, usual_time};
use crate::cause::{self, Conditions, Moment};
use crate::{Estimate, Event, Experiments as _, Observer, Refusal, infrastructure};

/// The logs are shown from this long before the moment, to this long after it.
const LOGS_MARGIN_MS: u64 = 1_000;
/// The same for elections and ISR changes, which follow their cause by a session timeout.
const CHANGES_MARGIN_MS: u64 = 5_000;
/// The most log lines that are stored.
const LINES: usize = 200;
/// With fewer runs, not even "always" against "never" is significant among twenty changes.
const LEAST_RUNS: u64 = 6;
const MOST_REAL_RUNS: u64 = 40;
const LEAST_SIMULATED_RUNS: u64 = 20;
/// Of the unchanged plan, in simulation.
const EXPECTED_FAILURES: u64 = 25;
/// The default time in simulation. Finding the moment alone takes about 600 runs.
const SIMULATED_TIME: Duration = Duration::from_secs(180);

/// The contents of `cause.json`.
#[derive(Serialize)]
pub struct CauseFile {
    schema: u32,
    pub anomaly: String,
    #[serde(flatten)]
    pub conditions: Conditions,
    /// Only a simulation has one.
    pub timeline: Option<Timeline>,
    /// False if time ran out.
    pub finished: bool,
}

/// When the failure became certain, and what the brokers did then.
#[derive(Serialize)]
pub struct Timeline {
    #[serde(flatten)]
    pub found: cause::Timeline,
    /// The elections and ISR changes around the moment.
    pub changes: Vec<Line>,
    /// The log lines nearest to it.
    logs: Vec<Line>,
    faults: Vec<FaultSpan>,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct FaultSpan {
    id: u32,
    kind: FaultKind,
    from_ms: Option<u64>,
    to_ms: Option<u64>,
}

/// Looks for the cause of a failure that has been shrunk, for at most `time` or the usual time.
pub fn find_cause(
    failure: &Failure,
    time: Option<Duration>,
    observer: &Observer,
) -> Result<CauseFile, Refusal> {
    let executor = failure.executor(observer)?;
    let is_simulated = failure.subject.is_simulated();
    let time = time.unwrap_or(usual_time(is_simulated).max(SIMULATED_TIME));
    let replayed = match is_simulated && IS_DETERMINISTIC {
        true => replay(failure, observer).map_err(infrastructure)?,
        false => None,
    };

    // The number of runs is fixed before the first, so that it cannot depend on their results.
    let changed_plans = cause::changes(&failure.trial.plan).len() as u32;
    let plans = changed_plans + 1;
    let runs_per_plan = match &replayed {
        Some(replayed) => {
            let time_of_all_jobs = time * executor.jobs() as u32;
            simulated_runs_per_plan(failure, time_of_all_jobs, replayed.took * plans)
        }
        None => real_runs_per_plan(time, failure.took.max(Duration::from_millis(50)) * plans),
    };
    if !is_simulated {
        observer(Event::Estimated(Estimate::Cause {
            plans,
            runs_per_plan,
            time_per_run: failure.took,
            limit: time,
            is_too_short: failure.took * plans * LEAST_RUNS as u32 > time,
        }));
    }

    let mut investigation = Investigation::new(&executor, failure, time, observer);
    investigation.skip_seeds();
    let plan = failure.trial.at_full_length();
    let conditions = cause::conditions(&plan, runs_per_plan, &mut investigation);
    let timeline = replayed.map(|replayed| {
        let found = cause::timeline(&failure.trial, replayed.end_ms, &mut investigation);
        replayed.around(found)
    });
    let finished = investigation.time_left() > 0.0;
    if let Some(error) = investigation.error {
        return Err(infrastructure(error));
    }
    // Drawing the reports needs no cluster.
    drop(executor);

    let file = CauseFile {
        schema: 1,
        anomaly: failure.anomaly.clone(),
        conditions,
        timeline,
        finished,
    };
    publish(&failure.run_folder, CAUSE_FILE, &serde_json::json!(file)).map_err(infrastructure)?;
    Ok(file)
}

/// `round` is the time for one run of every plan. A sixth of the time is kept in reserve.
fn real_runs_per_plan(time: Duration, round: Duration) -> u64 {
    let rounds = time.div_duration_f64(round * 6 / 5) as u64;
    rounds.clamp(LEAST_RUNS, MOST_REAL_RUNS)
}

/// The conditions get a quarter of the time, and the search for the moment the rest.
fn simulated_runs_per_plan(failure: &Failure, time: Duration, round: Duration) -> u64 {
    let rounds = (time / 4).div_duration_f64(round) as u64;
    // A plan that fails rarely needs more runs, or not even "never" differs from it significantly.
    let shrunk = ShrinkFile::read(&failure.run_folder).unwrap_or_default();
    let rate = shrunk.map(|shrunk| shrunk.rate);
    let needed = rate.map_or(0, |rate| EXPECTED_FAILURES * rate.runs / rate.failed.max(1));
    rounds.clamp(LEAST_SIMULATED_RUNS, needed.clamp(60, 240))
}

/// The shrunk simulation, run once more with its brokers' logs.
struct Replayed {
    lines: Vec<Line>,
    faults: Vec<FaultSpan>,
    /// The end of its main phase.
    end_ms: u64,
    took: Duration,
}

/// Returns `None` if the run does not fail again, as after a change of the broker.
fn replay(failure: &Failure, observer: &Observer) -> anyhow::Result<Option<Replayed>> {
    let mut lines = Vec::new();
    let trial = failure.trial.clone();
    let ran = failure.subject.execute(trial, |config, schedule| {
        let (outcome, logged) = broker_logs::run(config, schedule)?;
        lines = logged;
        Ok(outcome)
    })?;
    if !ran.outcome.verdict.anomalies.contains_key(&failure.anomaly) {
        observer(Event::NoLongerFails);
        return Ok(None);
    }

    let mut end_ms = failure.trial.plan.time_ms;
    let mut faults = Vec::new();
    let executed = ran.outcome.summary.executed.iter().flatten();
    for executed in executed.filter(|executed| executed.effective_ms.is_some()) {
        end_ms = end_ms.max(executed.verified_ms.unwrap_or(0));
        faults.push(FaultSpan {
            id: executed.fault.id,
            kind: executed.fault.action.kind(),
            from_ms: executed.asked_ms,
            to_ms: executed.healed_ms,
        });
    }
    Ok(Some(Replayed {
        lines,
        faults,
        end_ms,
        took: ran.start.clock.elapsed(),
    }))
}

impl Replayed {
    /// Adds what the brokers logged around the moment that was found.
    fn around(self, found: cause::Timeline) -> Timeline {
        let mut changes = Vec::new();
        let mut logs = Vec::new();
        if let Some(moment) = found.moment {
            let within = |margin_ms: u64| {
                let lines = self.lines.iter();
                lines.filter(move |line| distance_ms(line, moment) <= margin_ms)
            };
            changes.extend(
                within(CHANGES_MARGIN_MS)
                    .filter_map(Line::as_change)
                    .take(LINES),
            );
            logs.extend(within(LOGS_MARGIN_MS).cloned());
            logs.sort_by_key(|line| distance_ms(line, moment));
            logs.truncate(LINES);
            logs.sort_by_key(|line| line.ms);
        }
        Timeline {
            found,
            changes,
            logs,
            faults: self.faults,
        }
    }
}

fn distance_ms(line: &Line, moment: Moment) -> u64 {
    let before = moment.from_ms.saturating_sub(line.ms);
    let after = line.ms.saturating_sub(moment.to_ms);
    before.max(after)
}
