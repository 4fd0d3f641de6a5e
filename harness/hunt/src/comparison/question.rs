//! Whether one plan fails more often on the tested build than on a baseline.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use checker_report::digest::Standing;
use checker_verdict::Conclusion;
use harness_options::flags;
use serde::{Deserialize, Serialize};

use super::baseline::Baseline;
use super::evidence::Trials;
use super::symptom::Symptom;
use crate::Plan;

/// A symptom that the baseline has not shown is worth so many times as much as a familiar one.
const NOVELTY: f64 = 8.0;
/// From this e-value on, the trials point to a regression.
const DOUBT: f64 = 3.0;
/// A symptom is gone after at most so many trials without it.
const TRIALS_UNTIL_GONE: u64 = 40;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Question {
    pub plan: Plan,
    /// The one against which it was first seen.
    pub baseline: Baseline,
    pub suspects: Vec<Suspect>,
    /// How long the tested build takes to run the plan.
    pub seconds: f64,
    /// Whether shrinking has made this plan, or has been tried with it tonight.
    #[serde(skip)]
    pub is_shrunk: bool,
    /// Whether it comes from an earlier night.
    #[serde(skip)]
    pub is_inherited: bool,
    /// One of the builds cannot run it tonight.
    #[serde(skip)]
    pub is_suspended: bool,
    /// Tonight's trials, with those that said nothing.
    #[serde(skip)]
    pub attempts: u64,
    /// Those that have not ended.
    #[serde(skip)]
    pub running: u64,
}

/// One symptom of a question's plan.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Suspect {
    pub symptom: Symptom,
    pub verdict: Conclusion,
    pub sentence: String,
    pub trials: Trials,
    /// The probability of a false alarm, which is fixed before its first trial.
    pub risk: Option<f64>,
    /// The identity of the last build on which it was a regression.
    pub proven_on: Option<String>,
    /// The trials since the tested build last had it.
    pub absences: u64,
    #[serde(skip)]
    pub is_seen_tonight: bool,
    /// A stored run of tonight that has it.
    #[serde(skip)]
    pub folder: Option<PathBuf>,
}

/// The names of some symptoms.
#[derive(Default)]
pub(super) struct Knowledge {
    /// By the identity of a build, those that it has had in any plan.
    pub of_builds: BTreeMap<String, BTreeSet<String>>,
    /// The regressions that tonight's build has shown.
    pub regressions: BTreeSet<String>,
}

impl Knowledge {
    pub fn note(&mut self, identity: &str, symptom: String) {
        let of_build = self.of_builds.entry(identity.to_owned()).or_default();
        of_build.insert(symptom);
    }

    pub fn is_familiar(&self, symptom: &Symptom, baseline: &Baseline) -> bool {
        let of_baseline = self.of_builds.get(&baseline.identity);
        of_baseline.is_some_and(|all| all.contains(&symptom.to_string()))
    }
}

impl Suspect {
    pub fn new(symptom: Symptom, verdict: Conclusion, sentence: String) -> Self {
        Self {
            symptom,
            verdict,
            sentence,
            trials: Trials::default(),
            risk: None,
            proven_on: None,
            absences: 0,
            is_seen_tonight: true,
            folder: None,
        }
    }

    /// `tested` is the identity of the tested build.
    pub fn add_trial(&mut self, has_failed: bool, has_baseline_failed: bool, tested: &str) {
        self.trials.add(has_failed, has_baseline_failed);
        self.is_seen_tonight |= has_failed;
        // No luck acquits a build that was proven worse.
        let may_be_fixed = !has_failed && self.proven_on.as_deref() != Some(tested);
        self.absences = if may_be_fixed { self.absences + 1 } else { 0 };

        let is_significant = self.trials.e_value() * self.risk.unwrap_or(0.0) >= 1.0;
        if has_baseline_failed && !is_significant {
            self.proven_on = None;
        } else if has_failed && (is_significant || self.proven_on.is_some()) {
            self.proven_on = Some(tested.to_owned());
        }
    }

    /// An earlier night's regression is undecided until tonight's build has shown it.
    pub fn standing(&self) -> Standing {
        match self.proven_on {
            Some(_) if self.is_seen_tonight => Standing::Regression,
            None if self.trials.baseline_failures > 0 && !self.is_in_doubt() => Standing::Old,
            _ => Standing::Undecided,
        }
    }

    pub fn is_regression(&self) -> bool {
        self.standing() == Standing::Regression
    }

    pub fn is_old(&self) -> bool {
        self.standing() == Standing::Old
    }

    /// Of the plans with one symptom, the one with the highest gives the standing. So an old plan
    /// says nothing for another, whose failure may be a new bug that looks like the old one.
    pub fn precedence(&self) -> impl Ord {
        (
            Reverse(self.standing()),
            self.is_regression() && self.folder.is_some(),
            self.is_in_doubt(),
            self.trials.count,
        )
    }

    pub fn is_in_doubt(&self) -> bool {
        self.trials.e_value() >= DOUBT
    }

    pub fn is_effect(&self) -> bool {
        matches!(self.symptom, Symptom::Effect(_))
    }

    pub fn is_untried(&self) -> bool {
        self.risk.is_none()
    }

    /// Whether the tested build has passed so often that the bug must have been fixed.
    pub fn is_gone(&self) -> bool {
        let earlier = Trials {
            count: self.trials.count - self.absences,
            ..self.trials
        };
        // The rate of a few trials overstates that of a rare failure.
        let needed = match self.proven_on {
            Some(_) => earlier.rate().clean_runs_to_reject(),
            None => TRIALS_UNTIL_GONE,
        };
        self.absences >= needed.min(TRIALS_UNTIL_GONE) && !self.is_seen_tonight
    }

    /// Above 1, a further trial may well lead to a regression.
    fn promise(&self, attempts: u64, baseline: &Baseline, known: &Knowledge) -> f64 {
        if self.is_gone() || known.regressions.contains(&self.symptom.to_string()) {
            return 0.0;
        }
        let worth = match self.proven_on {
            Some(_) => TRIALS_UNTIL_GONE as f64 + 1.0,
            None if known.is_familiar(&self.symptom, baseline) => self.trials.e_value(),
            None => self.trials.e_value() * NOVELTY,
        };
        worth / (attempts + 1) as f64
    }
}

impl Question {
    pub fn new(plan: Plan, baseline: Baseline, seconds: f64) -> Self {
        Self {
            plan,
            baseline,
            suspects: Vec::new(),
            seconds,
            is_shrunk: false,
            is_inherited: false,
            is_suspended: false,
            attempts: 0,
            running: 0,
        }
    }

    /// Adds a suspect that was seen tonight, unless it has one with that symptom.
    pub fn add(&mut self, new: Suspect) -> &mut Suspect {
        let position = self
            .suspects
            .iter()
            .position(|one| one.symptom == new.symptom);
        let position = position.unwrap_or_else(|| {
            self.suspects.push(new);
            self.suspects.len() - 1
        });
        self.suspects[position].is_seen_tonight = true;
        &mut self.suspects[position]
    }

    /// One failure confirms a regression on a later build only if the baseline never fails so.
    /// Otherwise the build may be back at the baseline's rate, and the trials begin again.
    pub fn inherit(&mut self, tested: &str, known: &Knowledge) {
        self.is_inherited = true;
        for suspect in &mut self.suspects {
            let is_of_other_build = suspect.proven_on.as_ref().is_some_and(|own| own != tested);
            if is_of_other_build && known.is_familiar(&suspect.symptom, &self.baseline) {
                let (symptom, sentence) = (suspect.symptom.clone(), suspect.sentence.clone());
                *suspect = Suspect::new(symptom, suspect.verdict, sentence);
                suspect.is_seen_tonight = false;
            }
        }
    }

    /// That of its most promising suspect.
    pub fn promise(&self, known: &Knowledge) -> f64 {
        let is_reported = |suspect: &Suspect| {
            suspect.is_regression() && known.regressions.contains(&suspect.symptom.to_string())
        };
        let is_of_cases = self.plan.settings.is_given(&flags::CONFORM);
        if self.is_suspended || self.suspects.iter().any(is_reported) && !is_of_cases {
            return 0.0;
        }
        let each = self.suspects.iter();
        let each = each.map(|suspect| suspect.promise(self.attempts, &self.baseline, known));
        each.fold(0.0, f64::max)
    }

    /// Every plan gets one trial, because a new bug often looks like an old one.
    pub fn is_urgent(&self, known: &Knowledge) -> bool {
        self.suspects.iter().any(Suspect::is_untried) || self.promise(known) > 1.0
    }

    /// Only a plan that points to a regression is worth several trials at once.
    pub fn awaits_result(&self) -> bool {
        self.running > 0 && !self.suspects.iter().any(Suspect::is_in_doubt)
    }

    pub fn is_open(&self) -> bool {
        !self.suspects.iter().all(Suspect::is_old)
    }

    /// False if all that is open is a symptom of the baseline that no trial has repeated.
    pub fn is_suspicious(&self, known: &Knowledge) -> bool {
        let mut open = self.suspects.iter().filter(|suspect| !suspect.is_old());
        open.any(|suspect| {
            let is_new =
                !suspect.is_effect() && !known.is_familiar(&suspect.symptom, &self.baseline);
            let has_recurred = suspect.trials.failures > 0;
            is_new || has_recurred || suspect.is_untried() || suspect.proven_on.is_some()
        })
    }

    /// An old question gets one trial in a night, and an open one as many as there is time for.
    pub fn deserves_trial(&self) -> bool {
        self.attempts == 0 || self.attempts < TRIALS_UNTIL_GONE && self.is_open()
    }

    /// Forgets what holds only for tonight.
    pub fn end_night(&mut self) {
        // Further symptoms of a regression's plan are probably its effects.
        let has_regression = self.suspects.iter().any(Suspect::is_regression);
        self.suspects.retain(|suspect| {
            let is_effect = suspect.is_effect() && !suspect.is_regression();
            !(suspect.is_gone() || has_regression && is_effect)
        });
        self.attempts = 0;
        for suspect in &mut self.suspects {
            suspect.is_seen_tonight = false;
        }
    }

    /// Divides a risk among the suspects that have none. Returns whether there were any.
    pub fn take_risk(&mut self, risk: f64) -> bool {
        let needy = Vec::from_iter(self.suspects.iter_mut().filter(|one| one.is_untried()));
        let count = needy.len();
        for suspect in needy {
            suspect.risk = Some(risk / count as f64);
        }
        count > 0
    }

    /// The plan of its next trial. Of the conformance cases, it has only those that are not old, if
    /// there are any.
    pub fn next_plan(&self) -> Plan {
        let is_open = self.is_open();
        let mut cases = Vec::new();
        for suspect in self.suspects.iter().filter(|one| !one.is_old() || !is_open) {
            match &suspect.symptom {
                Symptom::Case(name) => cases.push(name.as_str()),
                _ => return self.plan.clone(),
            }
        }
        let mut plan = self.plan.clone();
        plan.settings.set(&flags::CONFORM, cases.join(","));
        plan
    }
}
