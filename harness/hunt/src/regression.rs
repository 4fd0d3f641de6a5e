//! Regression tests: schedules that name the failure which they are known to show, and how often.
//!
//! A test is repeated until it fails, or until so many clean runs would be too unlikely at its
//! rate. Each run has a new cluster, so no test suffers from what another has broken.
//!
//! * `file`: reads a test; `record`: the results, as the index and `junit.xml` have them

mod file;
mod record;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::time::Duration;

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_base::text::plural;
use checker_verdict::{Conclusion, Verdict};
use harness_options::RunOptions;

use crate::executor::{Errand, Executor, kinds_for};
use crate::investigation::{
    Failure, Finding, Recurrence, ShrinkFile, SmallestRun, first_fresh_seed, is_enough,
    lacks_only_availability,
};
use crate::statistics::Rate;
use crate::{Accepted, Observer, Plan, Ran, Refusal, Subject, Trial, bad_input};
pub use record::Record;

/// A test without a measured rate is taken to fail always, and passes after so many clean runs.
const CLEAN_RUNS_WITHOUT_RATE: u64 = 3;
/// A test proves nothing if so many runs did, and more than were clean.
const INCONCLUSIVE_RUNS: u64 = 3;

pub struct Test {
    pub name: String,
    pub plan: Plan,
    pub seed: u64,
    /// Without one, any failure counts.
    expected: Option<Finding>,
    rate: Option<Rate>,
    purpose: Purpose,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// Its bug is fixed. A wrong fix may fail in another way, so any failure counts.
    Guard,
    /// Its bug is still there, with any of its symptoms.
    OpenBug,
    /// Only the expected failure counts.
    Bisection,
}

/// How a test has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Passed,
    Failed,
    ExpectedFailure,
    /// The test of an open bug has passed.
    Fixed,
    Inconclusive,
    /// The cluster lacks something that the test needs.
    Unsupported,
    Malformed,
}

impl Status {
    pub fn word(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::ExpectedFailure => "expected-failure",
            Self::Fixed => "fixed",
            Self::Inconclusive => "inconclusive",
            Self::Unsupported => "unsupported",
            Self::Malformed => "malformed",
        }
    }
}

pub struct TestResult {
    pub name: String,
    pub status: Status,
    pub sentence: String,
    pub runs: u64,
    /// The id of the broker's image, or the checksum of its program.
    pub build: Option<String>,
    /// The time of all its runs together.
    pub took: Duration,
    /// The run that has decided it, unless it has passed.
    pub ran: Option<Ran>,
}

impl TestResult {
    /// That of a test which was not run.
    pub fn without_runs(name: &str, status: Status, why: &str) -> Self {
        Self {
            name: name.to_owned(),
            status,
            sentence: why.trim_end().to_owned(),
            runs: 0,
            build: None,
            took: Duration::ZERO,
            ran: None,
        }
    }
}

/// What one run counts as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sample {
    Clean,
    Failure,
    /// It has the anomaly of a bisection, but other evidence.
    Ambiguous,
    Inconclusive,
}

impl Test {
    /// A test of whether a build has the finding of a stored run, which `args` repeat.
    pub fn of_finding(run: SmallestRun, args: &RunOptions) -> Result<(Subject, Self), Refusal> {
        let finding = run.finding.clone();
        let shrunk = ShrinkFile::read_for(&run.folder, Some(&finding.anomaly));
        let rate = shrunk.map_err(bad_input)?.map(|shrunk| shrunk.rate);
        let out = args.get(&harness_options::flags::OUT);
        let failure = Failure::open(run, args, &out, false)?;
        let test = Self {
            name: finding.anomaly.clone(),
            plan: failure.trial.plan,
            seed: failure.trial.seed,
            expected: Some(finding),
            rate,
            purpose: Purpose::Bisection,
        };
        Ok((failure.subject, test))
    }

    /// Whether it has been run again on the build with the bug, and has never failed.
    pub fn is_futile(&self) -> bool {
        self.rate
            .is_some_and(|rate| rate.runs > 0 && rate.failed == 0)
    }

    pub fn has_rate(&self) -> bool {
        self.rate.is_some_and(|rate| rate.failed > 0)
    }

    /// The number of clean runs with which it passes.
    pub fn clean_runs(&self) -> u64 {
        let rate = self.rate.filter(|_| self.has_rate());
        rate.map_or(CLEAN_RUNS_WITHOUT_RATE, Rate::clean_runs_to_reject)
    }

    /// Fails if the cluster cannot run it as it is written.
    pub fn prepare(&self, subject: &Subject) -> Result<RunOptions, String> {
        let (args, _) = subject.prepare(&self.plan, self.seed)?;
        let mut settings = self.plan.settings.iter();
        let why_dropped = settings.find_map(|setting| {
            let why = args.why_inapplicable(setting.flag.name)?;
            Some(format!("{setting} cannot be applied: {why}"))
        });
        why_dropped.map_or(Ok(args), Err)
    }

    fn recurrence_in(&self, verdict: &Verdict) -> Recurrence {
        match (&self.expected, verdict.verdict) {
            (Some(expected), _) => expected.recurrence_in(verdict),
            (None, Conclusion::Valid) => Recurrence::Clean,
            (None, Conclusion::Invalid | Conclusion::Stalled) => Recurrence::OtherFailure,
            (None, _) => Recurrence::Inconclusive,
        }
    }

    /// `is_accepted` says that the user knows all findings of the run.
    fn sample(&self, verdict: &Verdict, is_accepted: bool) -> Sample {
        let is_bisection = self.purpose == Purpose::Bisection;
        match self.recurrence_in(verdict) {
            Recurrence::Clean => Sample::Clean,
            Recurrence::Inconclusive if lacks_only_availability(verdict) => Sample::Clean,
            Recurrence::Inconclusive => Sample::Inconclusive,
            Recurrence::SameFinding => Sample::Failure,
            // The bug does not always leave its evidence.
            Recurrence::SameAnomaly if is_bisection => Sample::Ambiguous,
            _ if !is_bisection && !is_accepted => Sample::Failure,
            _ if has_exercised_plan(verdict) => Sample::Clean,
            _ => Sample::Inconclusive,
        }
    }
}

/// Whether a run with another failure has had its faults and its final reads. `invalid` hides
/// whatever else went wrong.
fn has_exercised_plan(verdict: &Verdict) -> bool {
    let is_stall = |name: &String| Kind::named(name).is_some_and(|kind| kind.is(Tag::Liveness));
    verdict.verdict == Conclusion::Invalid
        && !verdict.anomalies.keys().any(is_stall)
        && verdict.criteria.iter().all(is_enough)
}

/// The runs of one test so far.
struct Progress<'a> {
    test: &'a Test,
    /// Those that have not ended.
    pending: u64,
    begun: u64,
    clean: u64,
    inconclusive: u64,
    has_been_ambiguous: bool,
    took: Duration,
    is_decided: bool,
}

impl<'a> Progress<'a> {
    fn new(test: &'a Test) -> Self {
        Self {
            test,
            pending: 0,
            begun: 0,
            clean: 0,
            inconclusive: 0,
            has_been_ambiguous: false,
            took: Duration::ZERO,
            is_decided: false,
        }
    }

    fn needs_run(&self) -> bool {
        !self.is_decided && self.clean + self.pending < self.test.clean_runs()
    }

    /// The first run has the test's own seed, with which a simulation of the same build fails.
    fn begin_run(&mut self) -> Trial {
        let seed = match self.begun {
            0 => self.test.seed,
            later => first_fresh_seed(self.test.seed) + (1 << 32) + later,
        };
        self.begun += 1;
        self.pending += 1;
        Trial::new(self.test.plan.clone(), seed)
    }

    /// Returns the test's status if this run decides it.
    fn count(&mut self, sample: Sample) -> Option<Status> {
        self.clean += u64::from(sample == Sample::Clean);
        self.inconclusive += u64::from(matches!(sample, Sample::Inconclusive | Sample::Ambiguous));
        self.has_been_ambiguous |= sample == Sample::Ambiguous;
        let has_passed = self.clean >= self.test.clean_runs();
        let is_hopeless = self.inconclusive >= INCONCLUSIVE_RUNS.max(self.clean + 1);
        let is_open = self.test.purpose == Purpose::OpenBug;
        let status = match sample {
            Sample::Failure if is_open => Status::ExpectedFailure,
            Sample::Failure => Status::Failed,
            Sample::Clean if has_passed && self.has_been_ambiguous => Status::Inconclusive,
            Sample::Clean if has_passed && is_open => Status::Fixed,
            Sample::Clean if has_passed => Status::Passed,
            Sample::Inconclusive | Sample::Ambiguous if is_hopeless => Status::Inconclusive,
            Sample::Clean | Sample::Inconclusive | Sample::Ambiguous => return None,
        };
        self.is_decided = true;
        Some(status)
    }

    fn result(&self, status: Status, ran: Ran) -> TestResult {
        let verdict = &ran.outcome.verdict;
        let has_passed = matches!(status, Status::Passed | Status::Fixed);
        let mut sentence = match has_passed {
            true => plural(self.clean, "run was clean", "runs were clean"),
            false => verdict.headline(),
        };
        if has_passed && self.inconclusive > 0 {
            sentence += &format!(", and {} proved nothing", self.inconclusive);
        }
        if status == Status::Inconclusive && self.has_been_ambiguous {
            sentence = "a run had the finding's anomaly, but with other evidence".to_owned();
        }
        if status == Status::Fixed {
            sentence += "; the bug seems to be fixed, so remove `open` from the test";
        }
        if let Some(expected) = self.test.expected.as_ref().filter(|_| !has_passed)
            && self.test.recurrence_in(verdict) == Recurrence::OtherFailure
        {
            sentence += &format!(" The test expects `{}`.", expected.anomaly);
        }
        TestResult {
            name: self.test.name.clone(),
            status,
            sentence,
            runs: self.begun - self.pending,
            build: ran.outcome.summary.build.clone(),
            took: self.took,
            ran: (!has_passed).then_some(ran),
        }
    }
}

/// Runs the tests side by side, and passes on each result at once. After a signal, some have none.
pub fn run(
    subject: &Subject,
    tests: &[Test],
    accepted: &Accepted,
    observer: &Observer,
    mut receive: impl FnMut(TestResult) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut all = Vec::new();
    let mut kinds = Vec::new();
    for test in tests {
        match test.prepare(subject) {
            Ok(args) => {
                kinds.extend(kinds_for(&harness_options::schedule_of(&args, test.seed)?));
                all.push(Progress::new(test));
            }
            Err(why) => receive(TestResult::without_runs(
                &test.name,
                Status::Unsupported,
                &why,
            ))?,
        }
    }
    let executor = Executor::new(subject, kinds, observer)?;

    let all = RefCell::new(all);
    let next = |_| {
        let mut all = all.borrow_mut();
        let needy = (all.iter_mut().enumerate()).filter(|(_, progress)| progress.needs_run());
        let (position, progress) = needy.min_by_key(|(_, progress)| progress.begun)?;
        Some(Ok(Errand {
            tag: position,
            runs: vec![(subject.clone(), progress.begin_run())],
            is_isolated: true,
        }))
    };
    let mut take_in = |position: usize, mut runs: Vec<Ran>| {
        let progress = &mut all.borrow_mut()[position];
        progress.pending -= 1;
        let Some(mut ran) = runs.pop() else {
            return Ok(());
        };
        progress.took += ran.start.clock.elapsed();
        if progress.is_decided || ran.outcome.summary.interrupted {
            return Ok(());
        }
        let is_accepted = accepted.judge(&mut ran.outcome, &ran.args, &[]).covers_all;
        let has_testbed_failed = !ran.outcome.summary.testbed_failures.is_empty();
        let sample = match progress.test.sample(&ran.outcome.verdict, is_accepted) {
            Sample::Clean if has_testbed_failed => Sample::Inconclusive,
            sample => sample,
        };
        match progress.count(sample) {
            Some(status) => receive(progress.result(status, ran)),
            None => Ok(()),
        }
    };
    // An inconclusive run calls for another after the pool has run out of work.
    while !executor.is_interrupted() && all.borrow().iter().any(Progress::needs_run) {
        executor.run_as_they_come(next, &mut take_in)?;
    }
    Ok(())
}
