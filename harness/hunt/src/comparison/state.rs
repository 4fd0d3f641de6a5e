//! What a shard keeps from night to night, in `comparison-K.json` of the folder of `--state`.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, ensure};
use harness_base::secrets;
use serde::{Deserialize, Serialize};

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
        questions.sort_by(|a, b| {
            let by_promise = b.promise(known).total_cmp(&a.promise(known));
            b.is_open().cmp(&a.is_open()).then(by_promise)
        });
        let mut kept: BTreeMap<String, usize> = BTreeMap::new();
        questions.retain(|question| {
            let mut is_needed = question.is_open();
            if question.baseline.identity != baseline.identity {
                return is_needed;
            }
            for old in question.suspects.iter().filter(|one| one.is_old()) {
                let count = kept.entry(old.symptom.to_string()).or_default();
                *count += 1;
                is_needed |= *count <= OLD_QUESTIONS_KEPT;
            }
            is_needed
        });
        let surplus = questions.iter().skip(QUESTIONS_KEPT);
        let given_up = surplus.filter(|question| question.is_open()).count();
        if given_up > 0 {
            warning!(
                MeasuredAgain,
                "a shard keeps {QUESTIONS_KEPT} plans, so the least suspicious undecided ones \
                 ({given_up}) get no further trial; give the nights more time or more shards"
            );
        }
        questions.truncate(QUESTIONS_KEPT);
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

    /// A plan that lost a write, and then had one trial against Monday's build.
    fn tried(time_ms: u64, have_both_failed: bool) -> Question {
        let plan = Plan {
            time_ms,
            ..Plan::default()
        };
        let mut question = Question::new(plan, baseline("monday"), 1.0);
        let symptom = Symptom::Effect("lost-write".to_owned());
        question.add(Suspect::new(symptom, Conclusion::Invalid, String::new()));
        question.take_risk(0.001);
        question.suspects[0].add_trial(have_both_failed, have_both_failed, "tuesday");
        question
    }

    #[test]
    fn a_rare_failure_stays_undecided_beside_an_old_plan_with_its_symptom() {
        let mut state = State::default();
        state.add(tried(1, true));
        state.add(tried(2, false));
        let suspects = state.questions.iter().flat_map(|one| &one.suspects);
        let deciding = suspects.max_by_key(|one| one.precedence());
        assert_eq!(deciding.map(Suspect::standing), Some(Standing::Undecided));

        state.keep_questions(&baseline("tuesday"), &state.knowledge());
        let kept = state.questions.iter();
        let kept = Vec::from_iter(kept.map(|one| (one.plan.time_ms, one.baseline.name.as_str())));
        assert_eq!(kept, [(2, "monday")]);
    }
}
