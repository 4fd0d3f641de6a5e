//! What a shard keeps from night to night, in `comparison-K.json` of the folder of `--state`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, ensure};
use checker_base::text::plural;
use harness_base::secrets;
use serde::{Deserialize, Serialize};

use super::MOST_BASELINES;
use super::baseline::Baseline;
use super::plans::Draws;
use super::question::{Knowledge, Question};

const SCHEMA: u32 = 1;
/// The next night gets so many old questions for each symptom, and so many questions in all.
const OLD_QUESTIONS_KEPT: usize = 3;
const QUESTIONS_KEPT: usize = 200;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct State {
    schema: u32,
    /// The trials of all nights so far, from which their seeds follow.
    pub trials: u64,
    pub questions: Vec<Question>,
    /// By the identity of their build.
    pub draws: BTreeMap<String, Draws>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            schema: SCHEMA,
            trials: 0,
            questions: Vec::new(),
            draws: BTreeMap::new(),
        }
    }
}

/// `None` if the file is missing or damaged. A damaged one is reported, and set aside.
pub(super) fn read<T>(
    file: &Path,
    parse: fn(&[u8]) -> anyhow::Result<T>,
) -> anyhow::Result<Option<T>> {
    let shown = file.display();
    let bytes = match std::fs::read(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.with_context(|| format!("{shown} cannot be read"))?,
    };
    parse(&bytes).map(Some).or_else(|error| {
        let aside = file.with_extension("json.damaged");
        let moved = std::fs::rename(file, &aside);
        moved.with_context(|| format!("{shown} is damaged, and cannot be set aside"))?;
        let aside = aside.display();
        warning!(
            MeasuredAgain,
            "{shown} is damaged ({error}), and is now {aside}; this hunt begins without it"
        );
        Ok(None)
    })
}

pub(super) fn write(file: &Path, value: &impl Serialize) -> anyhow::Result<()> {
    // Writing the file reports a missing folder.
    let _ = std::fs::create_dir_all(file.parent().unwrap_or(file));
    let text = secrets::publishable_json(&serde_json::to_string(value)?);
    crate::index::replace(file, &(text + "\n"))
}

impl State {
    pub fn read(file: &Path) -> anyhow::Result<Self> {
        read(file, Self::parse).map(Option::unwrap_or_default)
    }

    fn parse(bytes: &[u8]) -> anyhow::Result<Self> {
        let state: Self = serde_json::from_slice(bytes)?;
        ensure!(state.schema == SCHEMA, "its schema is {}", state.schema);
        for suspect in state.questions.iter().flat_map(|one| &one.suspects) {
            let trials = suspect.trials;
            let are_possible = trials.baseline_failures <= trials.count
                && trials.failures.saturating_add(suspect.absences) <= trials.count;
            ensure!(are_possible, "{} has impossible counts", suspect.symptom);
        }
        Ok(state)
    }

    pub fn knowledge(&self) -> Knowledge {
        let mut known = Knowledge::default();
        for (identity, draws) in &self.draws {
            for symptom in draws.symptoms() {
                known.note(identity, symptom.clone());
            }
        }
        for question in &self.questions {
            let suspects = question.suspects.iter();
            for shared in suspects.filter(|suspect| suspect.trials.baseline_failures > 0) {
                known.note(&question.baseline.identity, shared.symptom.to_string());
            }
        }
        known
    }

    /// Returns the earlier question if there is one, so that no night pays for it twice.
    pub fn add(&mut self, new: Question) -> &mut Question {
        let is_same = |earlier: &Question| {
            earlier.plan == new.plan && earlier.baseline.identity == new.baseline.identity
        };
        let position = self.questions.iter().position(is_same).unwrap_or_else(|| {
            self.questions.push(new);
            self.questions.len() - 1
        });
        &mut self.questions[position]
    }

    /// Ends a night with this baseline, and keeps the most promising questions.
    pub fn keep_questions(&mut self, baseline: &Baseline, known: &Knowledge) {
        let questions = &mut self.questions;
        questions.iter_mut().for_each(Question::end_night);
        let class = |question: &Question| (question.is_suspicious(known), question.is_open());
        questions.sort_by(|a, b| {
            let by_promise = b.promise(known).total_cmp(&a.promise(known));
            class(b).cmp(&class(a)).then(by_promise)
        });
        let open = |all: &[Question]| all.iter().filter(|one| one.is_open()).count();
        let open_before = open(questions);

        let mut baselines = BTreeSet::from([baseline.identity.clone()]);
        let mut kept: BTreeMap<String, usize> = BTreeMap::new();
        questions.retain(|question| {
            let identity = &question.baseline.identity;
            if question.is_open() {
                // Plans that never fail again would soon hold every place, and a baseline that
                // stays calls a bug old that was fixed and has returned.
                if question.is_suspicious(known) || baselines.len() + 1 < MOST_BASELINES {
                    baselines.insert(identity.clone());
                }
                return baselines.contains(identity);
            }
            let mut is_needed = false;
            let is_current = *identity == baseline.identity;
            for old in question.suspects.iter().filter(|_| is_current) {
                let count = kept.entry(old.symptom.to_string()).or_default();
                *count += 1;
                is_needed |= *count <= OLD_QUESTIONS_KEPT;
            }
            is_needed
        });
        questions.truncate(QUESTIONS_KEPT);

        let given_up = open_before - open(questions);
        if given_up > 0 {
            warning!(
                MeasuredAgain,
                "{} no further trial, because a shard keeps few builds and {QUESTIONS_KEPT} plans \
                 (docs/baselines.md#nights-add-up)",
                plural(
                    given_up as u64,
                    "undecided plan gets",
                    "undecided plans get"
                )
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use checker_report::digest::Standing;
    use checker_verdict::Conclusion;

    use super::super::question::Suspect;
    use super::super::symptom::Symptom;
    use super::*;
    use crate::Plan;

    fn baseline(name: &str) -> Baseline {
        Baseline {
            differences: Vec::new(),
            build: name.to_owned(),
            identity: name.to_owned(),
            name: name.to_owned(),
        }
    }

    /// A plan that lost a write, with its trials on the tested build and on the baseline.
    fn tried(time_ms: u64, against: &str, results: &[(bool, bool)]) -> Question {
        let plan = Plan {
            time_ms,
            ..Plan::default()
        };
        let mut question = Question::new(plan, baseline(against), 1.0);
        let symptom = Symptom::Effect("lost-write".to_owned());
        question.add(Suspect::new(symptom, Conclusion::Invalid, String::new()));
        question.take_risk(0.001);
        for &(has_failed, has_baseline_failed) in results {
            question.suspects[0].add_trial(has_failed, has_baseline_failed, "tested");
        }
        question
    }

    fn plans_after_night(mut state: State, against: &str) -> Vec<u64> {
        state.keep_questions(&baseline(against), &state.knowledge());
        Vec::from_iter(state.questions.iter().map(|one| one.plan.time_ms))
    }

    const PASS: (bool, bool) = (false, false);

    #[test]
    fn a_rare_failure_stays_undecided_beside_an_old_plan_with_its_symptom() {
        let mut state = State::default();
        state.add(tried(1, "monday", &[(true, true)]));
        state.add(tried(2, "monday", &[PASS]));
        let suspects = state.questions.iter().flat_map(|one| &one.suspects);
        let deciding = suspects.max_by_key(|one| one.precedence());
        assert_eq!(deciding.map(Suspect::standing), Some(Standing::Undecided));
        assert_eq!(plans_after_night(state, "tuesday"), [2]);
    }

    #[test]
    fn only_a_plan_that_never_failed_again_makes_room_for_a_newer_baseline() {
        let mut state = State::default();
        let recurred = [&[(true, false)][..], &[PASS; 30]].concat();
        state.add(tried(1, "monday", &recurred));
        state.add(tried(2, "tuesday", &[PASS; 20]));
        state.add(tried(3, "wednesday", &[PASS; 10]));
        state.add(tried(4, "thursday", &[PASS]));
        assert_eq!(plans_after_night(state, "thursday"), [1, 4, 3]);
    }
}
