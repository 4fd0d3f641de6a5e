//! Begins the trials of a comparison, and counts their results.

use anyhow::Context as _;
use checker_verdict::Conclusion;
use harness_base::seed;
use harness_options::flags;

use super::question::Suspect;
use super::symptom::Symptom;
use super::{Comparison, Place};
use crate::{Event, Ran, Subject, Trial};

/// Says what the runs of a trial are for.
pub(crate) struct Ticket {
    question: usize,
    runs: usize,
    /// The builds take turns at running first.
    is_baseline_first: bool,
    is_routine: bool,
}

impl Comparison {
    /// With `is_last`, the hunt has no further plan to draw.
    pub fn has_trial(&self, is_last: bool) -> bool {
        self.next_question(is_last).is_some()
    }

    fn next_question(&self, is_last: bool) -> Option<usize> {
        let next = self
            .agenda
            .next(&self.state.questions, &self.known, is_last);
        next.filter(|_| !self.has_follow_up())
    }

    /// Returns the runs of the next trial, which follow each other on new clusters.
    pub fn begin_trial(&mut self, is_last: bool) -> Option<(Ticket, Vec<(Subject, Trial)>)> {
        let position = self.next_question(is_last)?;
        let question = &mut self.state.questions[position];
        self.state.trials += 1;
        let seed = seed::mix(seed::mix(self.first_seed) ^ self.state.trials) % (1 << 40);
        let plan = self.tested.fitted(&question.next_plan());
        // The user may have changed the flags since it was drawn.
        question.is_suspended = self.tested.prepare(&plan, seed).is_err();
        if question.is_suspended {
            return self.begin_trial(is_last);
        }
        let is_routine = !question.is_urgent(&self.known);
        let risk = self.budget.of_question(self.questions_tried);
        self.questions_tried += u64::from(question.take_risk(risk));
        question.attempts += 1;
        question.running += 1;

        let baseline = &self.started[&question.baseline.identity];
        let of_baseline = baseline.subject.fitted(&plan);
        let mut runs = vec![(self.tested.clone(), Trial::new(plan, seed))];
        if baseline.subject.prepare(&of_baseline, seed).is_ok() {
            runs.push((baseline.subject.clone(), Trial::new(of_baseline, seed)));
        }
        let ticket = Ticket {
            question: position,
            runs: runs.len(),
            is_baseline_first: seed.is_multiple_of(2),
            is_routine,
        };
        if ticket.is_baseline_first {
            runs.reverse();
        }
        Some((ticket, runs))
    }

    /// `jobs` is the number of runs at once. Returns the run of the tested build if it should be
    /// stored, and for which suspect.
    pub fn end_trial(
        &mut self,
        ticket: Ticket,
        mut runs: Vec<Ran>,
        jobs: usize,
    ) -> anyhow::Result<Option<(Place, Ran)>> {
        // No drawn plan runs beside simulated trials, so those have the whole machine.
        let jobs = match self.tested.is_simulated() {
            true => (self.state.questions.iter().map(|one| one.running as usize)).sum(),
            false => jobs,
        };
        let question = &mut self.state.questions[ticket.question];
        question.running -= 1;
        if runs.len() < ticket.runs || runs.iter().any(|ran| ran.outcome.summary.interrupted) {
            // The next night must not take it for tried.
            let untried = question
                .suspects
                .iter_mut()
                .filter(|one| one.trials.count == 0);
            untried.for_each(|suspect| suspect.risk = None);
            return Ok(None);
        }
        let took = runs[0].start.clock.elapsed();
        self.agenda
            .spend(took / jobs.max(1) as u32, ticket.is_routine);
        if !ticket.is_baseline_first {
            runs.reverse();
        }
        let ran = runs.pop().context("a trial has no run")?;
        let baseline = &self.started[&question.baseline.identity];
        runs.retain(|its| !baseline.lacks_feature_of(its));
        let [testbed, testbed_of_baselines] = &mut self.testbeds;
        testbed.note(&ran)?;
        let noted = runs
            .iter()
            .try_for_each(|its| testbed_of_baselines.note(its));
        noted.context("on the baseline")?;
        self.count_trial(ticket.question, &ran, runs.first());
        Ok(self
            .reason_to_store(ticket.question, &ran)
            .map(|place| (place, ran)))
    }

    /// A baseline that cannot run the plan has no run, and none of its failures.
    fn count_trial(&mut self, position: usize, ran: &Ran, of_baseline: Option<&Ran>) {
        let question = &mut self.state.questions[position];
        question.seconds = ran.outcome.summary.elapsed.as_secs_f64();
        for suspect in &mut question.suspects {
            let symptom = &suspect.symptom;
            let on_baseline = match of_baseline {
                Some(its) if is_refused(its) && !is_refused(ran) => Some(has(symptom, its)),
                Some(its) => result(symptom, its, Some(ran)),
                None => Some(false),
            };
            let results = result(symptom, ran, of_baseline).zip(on_baseline);
            let Some((has_failed, has_baseline_failed)) = results else {
                continue;
            };
            if has_baseline_failed {
                (self.known).note(&question.baseline.identity, symptom.to_string());
            }
            suspect.add_trial(has_failed, has_baseline_failed, &self.own.identity);
        }
        let e_value = |suspect: &&Suspect| suspect.trials.e_value();
        let suspects = question.suspects.iter();
        if let Some(suspect) = suspects.max_by(|a, b| e_value(a).total_cmp(&e_value(b))) {
            (self.observer)(Event::Compared {
                symptom: &suspect.symptom.to_string(),
                standing: suspect.standing(),
                trials: suspect.trials.count,
                failures: suspect.trials.failures,
                baseline_failures: suspect.trials.baseline_failures,
            });
        }
    }
}

pub(super) fn has(symptom: &Symptom, ran: &Ran) -> bool {
    symptom.shows_in(&ran.outcome.verdict)
}

/// Whether a run has a symptom; `None` if it says nothing either way. The rule is the same for both
/// builds, so the trials that it leaves out favour neither.
fn result(symptom: &Symptom, ran: &Ran, other: Option<&Ran>) -> Option<bool> {
    let verdict = &ran.outcome.verdict;
    let has_same_stall = other.is_some_and(|other| {
        let of_other = &other.outcome.verdict.anomalies;
        verdict
            .anomalies
            .keys()
            .any(|name| of_other.contains_key(name))
    });
    let has_had_its_chance = match verdict.verdict {
        Conclusion::Valid | Conclusion::Vacuous | Conclusion::Invalid => true,
        // Another bug may have stalled only this run before it could meet the symptom.
        Conclusion::Stalled => has_same_stall || has(symptom, ran),
        Conclusion::Unknown | Conclusion::Infrastructure => false,
    };
    let was_looked_for = match symptom {
        Symptom::Case(name) => {
            let cases = ran
                .trial
                .plan
                .settings
                .get(&flags::CONFORM)
                .unwrap_or_default();
            cases
                .split(',')
                .any(|pattern| harness_conform::matches(pattern, name))
        }
        _ => true,
    };
    (has_had_its_chance && was_looked_for).then(|| has(symptom, ran))
}

fn is_refused(ran: &Ran) -> bool {
    let summary = &ran.outcome.summary;
    summary.settings_refused.is_some() || summary.codec_refused
}
