//! Runs a failed plan again and again, within a time limit: to replay it, to shrink it, and to find
//! its cause. `crate::shrink` and [`crate::cause`] decide which plans to try, and `finding`
//! whether a run has shown the same finding.

mod broker_logs;
mod causes;
mod execution;
mod failure;
mod files;
mod finding;
mod replays;
mod reproduction;
mod shrinking;
pub(crate) mod test_file;

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use checker_verdict::Conclusion;

use crate::draw::Validator as _;
use crate::executor::Executor;
use crate::testbed::Testbed;
use crate::{Attempt, Event, Experiments, Observer, Plan, Ran, Subject, Trial};
pub use broker_logs::Line;
pub use causes::{CauseFile, find_cause};
pub use execution::follow_execution;
pub use failure::{Failure, SmallestRun};
pub use files::{SHRINK_FILE, SHRUNK, ShrinkFile, shrunk_verdict};
pub(crate) use finding::{Finding, Recurrence};
pub use replays::{Closest, Replay};
pub use reproduction::Reproduction;
pub(crate) use reproduction::{is_enough, lacks_only_availability};
pub(crate) use shrinking::shrink_with;
pub use shrinking::{Shrunk, shrink};

/// The time that shrinking takes at most, unless the user says otherwise.
pub(crate) fn usual_time(is_simulated: bool) -> Duration {
    Duration::from_secs(if is_simulated { 60 } else { 1_800 })
}

/// Far from the seeds of a hunt, and the same each time.
pub(crate) fn first_fresh_seed(stored_seed: u64) -> u64 {
    stored_seed.wrapping_mul(1_000_003) % (1 << 40)
}

/// Whether one more run would end within `time`, if it took as long as the average run so far.
fn is_time_for_another_run(elapsed: Duration, runs: u64, time: Duration) -> bool {
    runs == 0 || elapsed + elapsed.div_f64(runs as f64) < time
}

/// Receives the failure of each plan that is the best so far.
type OnAccept<'a> = &'a mut dyn FnMut(Ran) -> anyhow::Result<()>;

/// Looks for one finding.
struct Investigation<'a> {
    executor: &'a Executor,
    subject: &'a Subject,
    baseline: Option<&'a Subject>,
    finding: Finding,
    observer: &'a Observer,
    /// Whether the cluster promises to survive the original plan. If not, no change can matter.
    is_promised: bool,
    began: Instant,
    time: Duration,
    /// Whether it begins no run that would probably end too late.
    is_punctual: bool,
    last_seed: u64,
    runs: u64,
    testbed: Testbed,
    given_plan: &'a Plan,
    /// The latest failure of the given plan, and of each other plan since one was accepted.
    failures: Vec<Ran>,
    on_accept: Option<OnAccept<'a>>,
    /// The first error, after which nothing is run.
    error: Option<anyhow::Error>,
}

impl<'a> Investigation<'a> {
    fn new(
        executor: &'a Executor,
        failure: &'a Failure,
        time: Duration,
        observer: &'a Observer,
    ) -> Self {
        let plan = &failure.trial.plan;
        let facts = failure.subject.facts(&plan.settings);
        Self {
            executor,
            subject: &failure.subject,
            baseline: failure.baseline.as_ref(),
            finding: Finding::of_anomaly(&failure.anomaly),
            observer,
            is_promised: facts.is_ok_and(|facts| facts.promises(plan)),
            began: Instant::now(),
            time,
            is_punctual: false,
            last_seed: first_fresh_seed(failure.trial.seed),
            runs: 0,
            testbed: Testbed::default(),
            given_plan: plan,
            failures: Vec::new(),
            on_accept: None,
            error: None,
        }
    }

    /// Repeats the failed trials on the baseline, which must pass them.
    fn discount_old_failures(
        &self,
        trials: &[Trial],
        attempts: &mut [Attempt],
    ) -> anyhow::Result<()> {
        let Some(baseline) = self.baseline else {
            return Ok(());
        };
        let mut repeated = Vec::new();
        let mut failed = Vec::new();
        for (trial, attempt) in trials.iter().zip(attempts) {
            let plan = baseline.fitted(&trial.plan);
            if attempt.shows == Some(true) && baseline.prepare(&plan, trial.seed).is_ok() {
                repeated.push(Ok(Trial::new(plan, trial.seed)));
                failed.push(attempt);
            }
        }
        let mut failed = failed.into_iter();
        self.executor
            .run_in_order(baseline, repeated.into_iter(), |ran| {
                if let Some(attempt) = failed.next() {
                    attempt.shows = shows(&ran, &self.finding).map(|is_old| !is_old);
                }
                Ok(ControlFlow::Continue(()))
            })
    }

    /// Makes the fresh seeds differ from those of an earlier investigation of the same run.
    fn skip_seeds(&mut self) {
        self.last_seed += 1 << 24;
    }
}

/// Whether a run shows the finding; `None` if it says nothing either way.
fn shows(ran: &Ran, finding: &Finding) -> Option<bool> {
    let verdict = &ran.outcome.verdict;
    if finding.recurrence_in(verdict) == Recurrence::SameFinding {
        return Some(true);
    }
    let is_void = verdict.verdict == Conclusion::Infrastructure || ran.outcome.summary.interrupted;
    (!is_void).then_some(false)
}

impl Experiments for Investigation<'_> {
    fn admits(&self, plan: &Plan) -> bool {
        let Ok((args, _)) = self.subject.prepare(plan, 0) else {
            return false;
        };
        !self.is_promised || self.subject.facts_of(&args).promises(plan)
    }

    fn run(&mut self, trials: &[Trial]) -> Vec<Attempt> {
        let mut results = Vec::new();
        if self.time_left() == 0.0 {
            return results;
        }
        let is_in_time = |runs: u64| match self.is_punctual {
            true => is_time_for_another_run(self.began.elapsed(), runs, self.time),
            false => self.began.elapsed() < self.time,
        };
        let numbered = (self.runs..).zip(trials);
        let in_time = numbered.map_while(|(runs, trial)| is_in_time(runs).then_some(trial));
        let ended = self
            .executor
            .run_in_order(self.subject, in_time.cloned().map(Ok), |ran| {
                let result = shows(&ran, &self.finding);
                let fails = result == Some(true);
                results.push(Attempt {
                    shows: result,
                    took: ran.outcome.summary.elapsed,
                });
                self.runs += 1;
                (self.observer)(Event::Tried {
                    runs: self.runs,
                    elapsed: self.began.elapsed(),
                    faults: ran.trial.plan.faults.len(),
                    reproduced: fails.then_some(&self.finding.anomaly),
                    first_incident: finding::first_incident(&ran.outcome.verdict),
                    is_simulated: self.subject.is_simulated(),
                });
                self.testbed.note(&ran)?;
                if fails && self.on_accept.is_some() {
                    let plan = &ran.trial.plan;
                    self.failures.retain(|earlier| earlier.trial.plan != *plan);
                    self.failures.push(ran);
                }
                Ok(ControlFlow::Continue(()))
            });
        self.error = ended.err();
        if let Err(error) = self.discount_old_failures(trials, &mut results) {
            self.error.get_or_insert(error);
        }
        results
    }

    fn jobs(&self) -> usize {
        self.executor.jobs()
    }

    fn time_left(&self) -> f64 {
        let is_too_late = self.is_punctual
            && !is_time_for_another_run(self.began.elapsed(), self.runs, self.time);
        if is_too_late || self.error.is_some() || self.executor.is_interrupted() {
            return 0.0;
        }
        (1.0 - self.began.elapsed().div_duration_f64(self.time)).max(0.0)
    }

    fn accept(&mut self, trial: &Trial) {
        let is_it = |ran: &mut Ran| ran.trial.plan == trial.plan;
        let failure = self.failures.extract_if(.., is_it).last();
        self.failures
            .retain(|ran| ran.trial.plan == *self.given_plan);
        if let Some((on_accept, failure)) = self.on_accept.as_mut().zip(failure)
            && let Err(error) = on_accept(failure)
        {
            self.error = Some(error);
        }
    }

    fn fresh_seed(&mut self) -> u64 {
        self.last_seed += 1;
        self.last_seed
    }
}
