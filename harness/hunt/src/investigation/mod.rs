//! Runs a failed plan again and again, within a time limit: to shrink it, and to find its cause.
//! [`crate::shrink`] and [`crate::cause`] decide which plans to try.

mod broker_logs;
mod causes;
mod failure;
mod files;
mod shrinking;

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use checker_verdict::Conclusion;

use crate::draw::Validator as _;
use crate::executor::Executor;
use crate::{Event, Experiments, Observer, Plan, Ran, Subject, Trial};
pub use broker_logs::Line;
pub use causes::{CauseFile, find_cause};
pub use failure::{Failure, SmallestRun};
pub use files::{SHRUNK, ShrinkFile, shrunk_verdict};
pub(crate) use shrinking::shrink_with;
pub use shrinking::{Shrunk, shrink};

/// The time that shrinking takes at most, unless the user says otherwise.
pub(crate) fn usual_time(is_simulated: bool) -> Duration {
    Duration::from_secs(if is_simulated { 60 } else { 1_800 })
}

/// Receives the failure of each plan that is the best so far.
type OnAccept<'a> = &'a mut dyn FnMut(Ran) -> anyhow::Result<()>;

/// Looks for one anomaly.
struct Investigation<'a> {
    executor: &'a mut Executor,
    subject: &'a Subject,
    anomaly: &'a str,
    observer: &'a Observer,
    /// Whether the cluster promises to survive the original plan. If not, no change can matter.
    is_promised: bool,
    began: Instant,
    time: Duration,
    last_seed: u64,
    runs: u64,
    last_failure: Option<Ran>,
    on_accept: Option<OnAccept<'a>>,
    /// The first error, after which nothing is run.
    error: Option<anyhow::Error>,
}

impl<'a> Investigation<'a> {
    fn new(
        executor: &'a mut Executor,
        failure: &'a Failure,
        time: Duration,
        observer: &'a Observer,
    ) -> Self {
        let plan = &failure.trial.plan;
        let facts = failure.subject.facts(&plan.settings);
        Self {
            executor,
            subject: &failure.subject,
            anomaly: &failure.anomaly,
            observer,
            is_promised: facts.is_ok_and(|facts| facts.promises(plan)),
            began: Instant::now(),
            time,
            // Far from the seeds of a hunt, and the same each time.
            last_seed: failure.trial.seed.wrapping_mul(1_000_003) % (1 << 40),
            runs: 0,
            last_failure: None,
            on_accept: None,
            error: None,
        }
    }

    /// Makes the fresh seeds differ from those of an earlier investigation of the same run.
    fn skip_seeds(&mut self) {
        self.last_seed += 1 << 24;
    }
}

/// Whether a run shows the anomaly; `None` if it says nothing either way.
fn shows(ran: &Ran, anomaly: &str) -> Option<bool> {
    let verdict = &ran.outcome.verdict;
    if failure::anomalies(verdict)
        .iter()
        .any(|name| name == anomaly)
    {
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

    fn run(&mut self, trials: &[Trial], until_failure: bool) -> Vec<Option<bool>> {
        let mut results = Vec::new();
        if self.time_left() == 0.0 {
            return results;
        }
        let deadline = self.began + self.time;
        let in_time = trials.iter().take_while(|_| Instant::now() < deadline);
        let ended = self
            .executor
            .run_all(self.subject, in_time.cloned().map(Ok), |ran| {
                let result = shows(&ran, self.anomaly);
                let fails = result == Some(true);
                results.push(result);
                self.runs += 1;
                (self.observer)(Event::Tried {
                    runs: self.runs,
                    elapsed: self.began.elapsed(),
                    faults: ran.trial.plan.faults.len(),
                    reproduced: fails.then_some(self.anomaly),
                    is_simulated: self.subject.is_simulated(),
                });
                if fails {
                    self.last_failure = Some(ran);
                }
                match fails && until_failure {
                    true => Ok(ControlFlow::Break(())),
                    false => Ok(ControlFlow::Continue(())),
                }
            });
        self.error = ended.err();
        results
    }

    fn time_left(&self) -> f64 {
        if self.error.is_some() || self.executor.is_interrupted() {
            return 0.0;
        }
        (1.0 - self.began.elapsed().div_duration_f64(self.time)).max(0.0)
    }

    fn accept(&mut self, _: &Trial) {
        let failure = self.last_failure.take();
        if let Some((on_accept, failure)) = self.on_accept.as_mut().zip(failure)
            && let Err(error) = on_accept(failure)
        {
            self.error = Some(error);
        }
    }

    fn use_new_clusters(&mut self) -> bool {
        self.executor.set_single_use(self.subject, true)
    }

    fn fresh_seed(&mut self) -> u64 {
        self.last_seed += 1;
        self.last_seed
    }
}
