//! The result of a comparison: each symptom with its standing, as `--json` and the index have it.

use std::collections::BTreeMap;
use std::path::PathBuf;

use checker_base::text::plural;
use checker_report::digest::{self, Digest, Standing};
use checker_verdict::Conclusion;
use harness_base::folder::Folder;
use harness_base::invocation::program_name;
use harness_base::program::quoted;
use serde::Serialize;
use serde_json::json;

use super::Comparison;
use super::evidence::Trials;
use super::plans::Frequencies;
use super::question::{Question, Suspect};
use super::symptom::Symptom;

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Compared {
    pub symptom: String,
    pub standing: Standing,
    pub verdict: Conclusion,
    pub sentence: String,
    /// The `--label` of the tested build.
    pub label: Option<String>,
    /// The label or the flags of the baseline against which it was first seen.
    pub baseline: String,
    /// Those of the plan that decides its standing.
    pub trials: Trials,
    /// Set if the drawn plans prove the regression.
    pub drawn: Option<Frequencies>,
    /// The plans that had it, and those with which the baseline has had it too.
    pub plans: u64,
    pub plans_of_baseline: u64,
    /// A run of tonight that has it.
    pub folder: Option<PathBuf>,
    pub report: Option<String>,
    /// The regression test.
    pub test: Option<String>,
    /// The command that finds the commit of a regression.
    pub bisect: Option<String>,
}

impl Compared {
    /// Why it has its standing.
    pub fn reason(&self) -> String {
        let tested = self.label.as_deref().unwrap_or("this build");
        let baseline = format!("the baseline ({})", self.baseline);
        if let Some(drawn) = self.drawn {
            return format!(
                "It showed in {} of {} independent draws on {tested}, and in {} of {} on {baseline}.",
                drawn.tested.failed, drawn.tested.runs, drawn.baseline.failed, drawn.baseline.runs
            );
        }
        let old_plans = self.plans_of_baseline;
        let plans = plural(self.plans, "plan", "plans");
        let of_trials = match (self.standing, self.trials.count) {
            (Standing::Old, _) => {
                return format!("It also showed on {baseline}, with each plan that had it.");
            }
            (_, 0) => format!("A plan with it has had no trial against {baseline} yet."),
            (_, count) => format!(
                "In {} of one plan, it showed {} on {tested}, and {} on {baseline}.",
                plural(count, "trial", "trials"),
                plural(self.trials.failures, "time", "times"),
                plural(self.trials.baseline_failures, "time", "times"),
            ),
        };
        match old_plans {
            0 => of_trials,
            _ => format!("{of_trials} It is old in {old_plans} of its {plans}."),
        }
    }

    /// Its entry in the record of the hunt, which decides the exit code.
    pub(crate) fn digest(&self, command_of_hunt: &str) -> Digest {
        let command = self.bisect.as_deref().unwrap_or(command_of_hunt);
        Digest {
            test: Some(self.symptom.clone()),
            standing: Some(self.standing),
            tolerated: self.standing != Standing::Regression,
            verdict: self.verdict,
            checked: true,
            started: digest::stamp(jiff::Timestamp::now()),
            sentence: format!("{} {}", self.sentence, self.reason()),
            notes: Vec::from_iter(self.test.iter().map(|path| format!("test: {path}"))),
            ..Digest::of("", &json!({"command": command}), None, None)
        }
    }
}

impl Comparison {
    /// The regressions come first. An old symptom is listed only if tonight's build has had it.
    pub fn results(&self) -> Vec<Compared> {
        let mut by_symptom: BTreeMap<String, Vec<(&Question, &Suspect)>> = BTreeMap::new();
        for question in &self.state.questions {
            // Further symptoms of a regression's plan are probably its effects.
            let regression = question.suspects.iter().position(Suspect::is_regression);
            let mut incidents = question.suspects.iter().filter(|one| !one.is_effect());
            let are_incidents_old = incidents.all(Suspect::is_old);
            for (position, suspect) in question.suspects.iter().enumerate() {
                let is_listed = match suspect.symptom {
                    Symptom::Case(_) => true,
                    _ if regression.is_some() => regression == Some(position),
                    Symptom::Incident(_) => true,
                    Symptom::Effect(_) if are_incidents_old && !suspect.is_old() => true,
                    Symptom::Effect(_) => suspect.is_in_doubt() || position == 0,
                };
                if is_listed && !suspect.is_gone() {
                    let all = by_symptom.entry(suspect.symptom.to_string()).or_default();
                    all.push((question, suspect));
                }
            }
        }
        let all = by_symptom.values().filter_map(|all| self.result_of(all));
        let mut all = Vec::from_iter(all);
        all.sort_by_key(|one| (one.standing, one.verdict));
        all
    }

    fn result_of(&self, all: &[(&Question, &Suspect)]) -> Option<Compared> {
        let &(question, suspect) = all.iter().max_by_key(|(_, one)| one.precedence())?;
        if suspect.is_old() && !all.iter().any(|(_, one)| one.is_seen_tonight) {
            return None;
        }

        let symptom = suspect.symptom.to_string();
        let label = self.tested.given.get(&harness_options::flags::LABEL);
        let of_others = || all.iter().find_map(|(_, other)| other.folder.clone());
        let folder = suspect.folder.clone().or_else(of_others);
        let run = folder.as_ref().and_then(|path| Folder::open(path).ok());
        let bisect = |run: &Folder| {
            let bad = label.as_deref().unwrap_or("HEAD");
            let good = super::baseline::label_of(&question.baseline.differences);
            let good = good.unwrap_or("BASELINE_COMMIT");
            let replay = format!(
                "{} replay {} --bisect",
                program_name(),
                quoted(&run.shown(""))
            );
            let step = quoted(&format!("make || exit 125; {replay}"));
            let (bad, good) = (quoted(bad), quoted(good));
            format!("git bisect start {bad} {good} && git bisect run sh -c {step}")
        };
        Some(Compared {
            standing: suspect.standing(),
            verdict: suspect.verdict,
            sentence: suspect.sentence.clone(),
            baseline: question.baseline.name.clone(),
            trials: suspect.trials,
            drawn: self
                .excess
                .get(&symptom)
                .copied()
                .filter(|_| suspect.is_regression()),
            plans: all.len() as u64,
            plans_of_baseline: all.iter().filter(|(_, one)| one.is_old()).count() as u64,
            test: self.tests.get(&symptom).cloned().flatten(),
            report: run.as_ref().map(|run| run.shown("report.html")),
            bisect: run.as_ref().filter(|_| suspect.is_regression()).map(bisect),
            symptom,
            label,
            folder,
        })
    }
}
