//! Shrinks a failure, and stores the quickest run in `RUN/shrunk`, its rate in `shrink.json`, and
//! its test beside them.

use std::path::Path;
use std::time::{Duration, Instant};

use checker_analysis::Kind;
use harness_base::folder::Folder;
use harness_base::invocation::program_name;
use harness_base::program::quoted;
use harness_options::flags;

use super::execution::Execution;
use super::failure::SmallestRun;
use super::files::{CAUSE_FILE, SHRINK_FILE, SHRUNK, ShrinkFile, publish, shrunk_verdict};
use super::finding::Finding;
use super::test_file::Draft;
use super::{Failure, Investigation, usual_time};
use crate::executor::{Executor, Lease};
use crate::shrink::story::Story;
use crate::shrink::{self, Effort, rounds};
use crate::statistics::Rate;
use crate::timetable::Timetable;
use crate::{Estimate, Event, Observer, Plan, Ran, Refusal, Trial, infrastructure};

/// A plan with at most this many faults is taken to need them, even if shrinking is not finished.
/// In a longer one, faults that were merely not removed yet would split a group of failures.
const FEW_FAULTS: usize = 2;
/// However short the time is, no run is stopped before so many usual ones could have ended.
const RUNS_BEFORE_STOP: u32 = 3;
/// A usual run takes as long as the stored one, and at least this long.
const USUAL_RUN: Duration = Duration::from_secs(60);

/// The result of shrinking.
pub struct Shrunk {
    pub file: ShrinkFile,
    /// One round.
    pub plan: Plan,
    pub(crate) whole_plan: Plan,
    /// That of the smaller run, if one was found.
    pub headline: Option<String>,
}

/// Shrinks a stored failure, for at most `time` or the usual time.
pub fn shrink(
    failure: &Failure,
    time: Option<Duration>,
    observer: &Observer,
) -> Result<Shrunk, Refusal> {
    let executor = failure.idle_executor(observer)?;
    let is_simulated = failure.subject.is_simulated();
    let time = time.unwrap_or(usual_time(is_simulated));
    if !is_simulated {
        observer(Event::Estimated(Estimate::Shrinking { limit: time }));
        let time_until_stop = time.max(failure.took.max(USUAL_RUN) * RUNS_BEFORE_STOP);
        executor.stop_at(Timetable::new(Instant::now(), time_until_stop).stop());
    }
    let mut shrunk = shrink_with(&executor, failure, time, observer).map_err(infrastructure)?;
    shrunk.file.interrupted &= harness_base::interrupt::is_interrupted();
    Ok(shrunk)
}

/// The same with the executor of a hunt.
pub(crate) fn shrink_with(
    executor: &Executor,
    failure: &Failure,
    time: Duration,
    observer: &Observer,
) -> anyhow::Result<Shrunk> {
    let results = Results::open(failure)?;
    // A real run is stored at once, in case the harness is killed. A report takes longer to draw
    // than a simulation to run, so of simulations only the last is stored.
    let mut unstored = None;
    let mut on_accept = |ran| {
        if failure.subject.is_simulated() {
            unstored = Some(ran);
            return Ok(());
        }
        results.store(ran)
    };

    // The test will have such clusters, so its rate must hold on them.
    executor.set_lease(Lease::Isolated);
    let mut investigation = Investigation::new(executor, failure, time, observer);
    investigation.finding = results.finding.clone();
    investigation.is_punctual = !failure.subject.is_simulated();
    investigation.on_accept = Some(&mut on_accept);
    let mut trial = failure.trial.clone();
    trial.rounds = results.earlier_rounds;
    let story = &results.story;
    let found = shrink::shrink(
        trial,
        story,
        flags::ALL,
        effort(failure),
        &mut investigation,
    );
    let Investigation {
        runs, began, error, ..
    } = investigation;
    let seconds = began.elapsed().as_secs_f64();
    executor.set_lease(Lease::Reused);

    if let Some(ran) = unstored {
        results.store(ran)?;
    }
    let plan = rounds::first(&found.best.plan, found.best.rounds);
    let are_needs_known = found.are_kinds_needed || plan.faults.len() <= FEW_FAULTS;
    let test = results.write_test(&plan, &found)?;
    let file = ShrinkFile {
        needs: if are_needs_known {
            plan.kinds()
        } else {
            Vec::new()
        },
        rate: found.tally.rate(),
        seconds_per_run: (found.tally.runs > 0).then(|| found.tally.seconds_per_run()),
        test,
        finished: found.finished,
        runs,
        seconds,
        interrupted: executor.is_interrupted(),
        ..results.unfinished_file(&found.best)
    };
    // The bug may have been fixed since, and a bisection still needs its rate.
    let has_lost_its_failure = file.test.is_none() && found.best.plan == failure.trial.plan;
    let has_earlier_test = results.earlier.iter().any(|earlier| earlier.test.is_some());
    if !(has_lost_its_failure && has_earlier_test) {
        publish(&failure.run_folder, SHRINK_FILE, &file)?;
    }
    if let Some(error) = error {
        return Err(error);
    }
    let headline = shrunk_verdict(&failure.run_folder).map(|verdict| verdict.headline());
    Ok(Shrunk {
        file,
        plan,
        whole_plan: found.best.plan,
        headline,
    })
}

fn is_of_application(failure: &Failure) -> bool {
    let has_pipeline = failure.subject.given.is_given(&flags::GUARANTEE)
        || failure.trial.plan.settings.is_given(&flags::GUARANTEE);
    has_pipeline && Kind::named(&failure.anomaly).is_some_and(Kind::is_of_application)
}

fn effort(failure: &Failure) -> Effort {
    if failure.subject.is_simulated() {
        Effort::SIMULATED
    } else if is_of_application(failure) {
        Effort::APPLICATION
    } else {
        Effort::REAL
    }
}

/// The files that shrinking keeps in the folder of the original run.
struct Results<'a> {
    failure: &'a Failure,
    folder: Folder,
    /// The number of faults before any shrinking, also before an earlier one.
    faults_before: usize,
    finding: Finding,
    /// That of its incident.
    headline: Option<String>,
    /// The result of shrinking it for this anomaly before.
    earlier: Option<ShrinkFile>,
    story: Story,
    /// The rounds of the plan from which shrinking starts.
    earlier_rounds: u32,
}

impl<'a> Results<'a> {
    fn open(failure: &'a Failure) -> anyhow::Result<Self> {
        let folder = Folder::open(&failure.run_folder)?;
        let earlier = ShrinkFile::read_for(&failure.run_folder, Some(&failure.anomaly))?;
        let is_of_another_anomaly = earlier.is_none() && folder.file(SHRUNK).exists();
        if is_of_another_anomaly {
            std::fs::remove_dir_all(folder.file(SHRUNK))?;
        }
        let faults_now = failure.trial.plan.faults.len();
        let faults_before = (earlier.as_ref()).map_or(faults_now, |earlier| earlier.faults_before);

        let smallest = SmallestRun::of(&failure.run_folder, Some(&failure.anomaly));
        let smallest = smallest.map_err(|(_, why)| anyhow::Error::msg(why))?;
        let incident = smallest.finding.incident_in(&smallest.verdict);
        let suspects = incident.into_iter().flat_map(|incident| &incident.faults);
        let headline = incident.map(|incident| incident.headline.clone());
        let continued =
            (earlier.as_ref()).filter(|_| folder.file(SHRUNK).exists() && !failure.is_edited);
        let story = Story {
            suspects: suspects.filter_map(|id| id.parse().ok()).collect(),
            executed: Execution::read(&smallest.folder)?.executed,
            may_add_load: failure.may_add_load(),
        };
        Ok(Self {
            failure,
            folder,
            faults_before,
            finding: smallest.finding,
            headline,
            story,
            earlier_rounds: continued.and_then(|earlier| earlier.rounds).unwrap_or(1),
            earlier,
        })
    }

    /// Replaces the smallest run. What was found about the larger plan no longer holds.
    fn store(&self, mut ran: Ran) -> anyhow::Result<()> {
        // They need not exist.
        for name in [CAUSE_FILE, "cause.png"] {
            let _ = std::fs::remove_file(self.folder.file(name));
        }
        let smallest = self.failure.run_folder.join(SHRUNK);
        let _ = std::fs::remove_dir_all(&smallest);
        ran.store(&smallest)?;
        let file = self.unfinished_file(&ran.trial);
        Ok(self.folder.write_json(SHRINK_FILE, &file)?)
    }

    /// Returns its path, unless the plan has not failed in fresh runs.
    fn write_test(&self, round: &Plan, found: &shrink::Shrunk) -> anyhow::Result<Option<String>> {
        if found.tally.failed == 0 {
            return Ok(None);
        }
        let shrunk = shrunk_verdict(&self.failure.run_folder);
        let incident = shrunk.iter().find_map(|run| self.finding.incident_in(run));
        let headline = incident.map(|incident| &incident.headline);
        let draft = Draft {
            finding: &self.finding,
            about: headline.or(self.headline.as_ref()).cloned(),
            round,
            found,
        };
        let path = draft.write(&self.failure.subject, &self.folder)?;
        let earlier = self.earlier.as_ref().and_then(|file| file.test.as_deref());
        let earlier = earlier.map(Path::new).and_then(Path::file_name);
        if let Some(name) = earlier.filter(|name| **name != *draft.file_name()) {
            // The user may have moved it.
            let _ = std::fs::remove_file(self.folder.path().join(name));
        }
        Ok(Some(path))
    }

    fn unfinished_file(&self, trial: &Trial) -> ShrinkFile {
        let plan = rounds::first(&trial.plan, trial.rounds);
        let has_other_run = self.folder.file(SHRUNK).exists();
        let smallest = match has_other_run {
            true => self.folder.shown(SHRUNK),
            false => self.folder.shown(""),
        };
        ShrinkFile {
            schema: 1,
            anomaly: self.failure.anomaly.clone(),
            fingerprint: self.finding.fingerprint.clone(),
            faults_before: self.faults_before,
            faults: plan.describe(),
            rounds: Some(trial.rounds).filter(|&rounds| rounds > 1),
            unchanged: !has_other_run,
            settings: plan.settings.words(),
            needs: Vec::new(),
            rate: Rate::new(0, 0),
            seconds_per_run: None,
            test: self.earlier.as_ref().and_then(|file| file.test.clone()),
            finished: false,
            replay: format!("{} replay {}", program_name(), quoted(&smallest)),
            runs: 0,
            seconds: 0.0,
            interrupted: false,
        }
    }
}
