//! Makes a test of each regression, and shrinks a plan first if its trials would take longer.

use std::path::Path;
use std::time::{Duration, Instant};

use harness_base::folder::Folder;
use harness_run::results::stored::RunFile;

use super::agenda::THIRD;
use super::question::{Question, Suspect};
use super::symptom::Symptom;
use super::{Comparison, Place, trials};
use crate::executor::Executor;
use crate::experiment::Tally;
use crate::investigation::test_file::Draft;
use crate::investigation::{self, Failure};
use crate::shrink::Shrunk;
use crate::{Event, Ran, Trial};

/// A plan that fails so often on the tested build, and never on the baseline, may be shrunk.
const FAILURES_BEFORE_SHRINKING: u64 = 2;
/// Shrinking takes about so many runs of the plan.
const RUNS_OF_SHRINKING: f64 = 40.0;

impl Comparison {
    fn suspect(&self, place: Place) -> &Suspect {
        &self.state.questions[place.question].suspects[place.suspect]
    }

    /// The suspect that a run proves to be a regression, or whose plan should be shrunk first.
    pub(super) fn reason_to_store(&mut self, position: usize, ran: &Ran) -> Option<Place> {
        let question = &self.state.questions[position];
        let proven = question.suspects.iter().filter(|one| one.is_regression());
        let proven = Vec::from_iter(proven.map(|suspect| suspect.symptom.to_string()));
        let is_reported = proven.iter().any(|name| self.tests.contains_key(name));
        self.known.regressions.extend(proven);

        let first = |is_meant: &dyn Fn(&Suspect) -> bool| {
            let mut suspects = question.suspects.iter();
            suspects.position(|one| is_meant(one) && trials::has(&one.symptom, ran))
        };
        let may_shrink = self.shrinks && !question.is_shrunk && !self.has_follow_up();
        let slow = first(&|suspect| may_shrink && is_cheaper_to_shrink(suspect));
        let suspect = first(&Suspect::is_regression)
            .or(slow)
            .filter(|_| !is_reported)?;
        Some(Place {
            question: position,
            suspect,
        })
    }

    pub fn note_stored_run(&mut self, place: Place, ran: &Ran, folder: &Path) {
        let suspect = &mut self.state.questions[place.question].suspects[place.suspect];
        suspect.sentence = suspect.symptom.sentence_in(&ran.outcome.verdict);
        suspect.folder = Some(folder.to_owned());
        match suspect.is_regression() {
            true => self.report_regression(place),
            false => self.follow_ups.push(place),
        }
    }

    pub(super) fn report_regression(&mut self, place: Place) {
        let name = self.suspect(place).symptom.to_string();
        (self.observer)(Event::Regressed(&name));
        self.known.regressions.insert(name.clone());
        self.tests.insert(name, None);
        self.follow_ups.push(place);
    }

    /// Whether [`Self::follow_up`] needs all clusters.
    pub fn has_follow_up(&self) -> bool {
        !self.follow_ups.is_empty()
    }

    /// Without a `deadline`, it shrinks nothing.
    pub fn follow_up(
        &mut self,
        executor: &Executor,
        deadline: Option<Instant>,
    ) -> anyhow::Result<()> {
        let began = Instant::now();
        for place in std::mem::take(&mut self.follow_ups) {
            self.investigate(place, executor, deadline)?;
        }
        self.agenda.spend(began.elapsed(), false);
        self.save()
    }

    fn investigate(
        &mut self,
        place: Place,
        executor: &Executor,
        deadline: Option<Instant>,
    ) -> anyhow::Result<()> {
        let suspect = self.suspect(place);
        let Some(run) = suspect.folder.as_deref().map(Folder::open).transpose()? else {
            return Ok(());
        };
        run.make_latest()?;
        // A conformance case is a test already.
        if let Symptom::Case(_) = suspect.symptom {
            return Ok(());
        }
        suspect.symptom.finding().store(&run)?;
        let is_regression = suspect.is_regression();
        let alike = Suspect::new(
            suspect.symptom.clone(),
            suspect.verdict,
            suspect.sentence.clone(),
        );
        let failure = self.failure_of(place, &run)?;

        let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        let usual = investigation::usual_time(self.tested.is_simulated());
        let time = (left.unwrap_or_default() / THIRD).min(usual);
        let question = &mut self.state.questions[place.question];
        let was_shrunk = std::mem::replace(&mut question.is_shrunk, true);
        let baseline = question.baseline.clone();
        let shrunk = (!was_shrunk && !time.is_zero())
            .then(|| investigation::shrink_with(executor, &failure, time, &self.observer))
            .transpose()?;

        if is_regression {
            let test = match shrunk.and_then(|shrunk| shrunk.file.test) {
                Some(test) => test,
                None => self.write_unshrunk_test(place, failure.trial, &run)?,
            };
            self.tests.insert(alike.symptom.to_string(), Some(test));
        } else if let Some(shrunk) = shrunk {
            let seconds = shrunk.file.seconds_per_run.unwrap_or_default();
            let question = self
                .state
                .add(Question::new(shrunk.whole_plan, baseline, seconds));
            question.add(alike);
            question.is_shrunk = true;
        }
        Ok(())
    }

    fn failure_of(&self, place: Place, run: &Folder) -> anyhow::Result<Failure> {
        let question = &self.state.questions[place.question];
        let symptom = &self.suspect(place).symptom;
        let seed = RunFile::read(run.path())?.seed.unwrap_or_default();
        // Shrinking must not slip to an old bug with the same symptom.
        let is_familiar = self.known.is_familiar(symptom, &question.baseline);
        let baseline = self
            .started
            .get(&question.baseline.identity)
            .filter(|_| is_familiar);
        Ok(Failure {
            subject: self.tested.clone(),
            baseline: baseline.map(|started| started.subject.clone()),
            trial: Trial::new(self.tested.fitted(&question.plan), seed),
            anomaly: symptom.anomaly().to_owned(),
            run_folder: run.path().to_owned(),
            took: Duration::ZERO,
            is_edited: false,
        })
    }

    fn write_unshrunk_test(
        &self,
        place: Place,
        trial: Trial,
        run: &Folder,
    ) -> anyhow::Result<String> {
        let suspect = self.suspect(place);
        // The run that found it counts only if no trial has failed.
        let first = u64::from(suspect.trials.failures == 0);
        let runs = suspect.trials.count + first;
        let found = Shrunk {
            best: trial,
            tally: Tally {
                failed: suspect.trials.failures + first,
                runs,
                seconds: self.state.questions[place.question].seconds * runs as f64,
            },
            finished: false,
            are_kinds_needed: false,
        };
        let draft = Draft {
            finding: &suspect.symptom.finding(),
            about: Some(suspect.sentence.clone()),
            round: &found.best.plan,
            found: &found,
        };
        draft.write(&self.tested, run)
    }
}

/// Whether the trials that it still needs would take more runs than shrinking.
fn is_cheaper_to_shrink(suspect: &Suspect) -> bool {
    let trials = suspect.trials;
    let missing = -(trials.e_value() * suspect.risk.unwrap_or(1.0)).ln();
    // Each failure that the baseline lacks doubles the e-value at least.
    let trials_needed = missing / std::f64::consts::LN_2 / trials.rate().share();
    !matches!(suspect.symptom, Symptom::Case(_))
        && trials.failures >= FAILURES_BEFORE_SHRINKING
        && trials.baseline_failures == 0
        && 2.0 * trials_needed > RUNS_OF_SHRINKING
}
