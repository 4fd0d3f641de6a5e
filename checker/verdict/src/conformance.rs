//! The verdict of a history that has conformance cases instead of messages.

use std::collections::BTreeMap;

use checker_analysis::Kind;
use checker_base::text::{capitalised, plural};
use checker_history::History;
use checker_history::conformance::{CaseResult, SETTING, Status, by_symptom};

use crate::{Conclusion, Incident, Step, Verdict};

/// The most rules that one incident tells.
const RULES_MAX: usize = 4;

/// Replaces all that presupposes a workload. Any other history keeps its verdict.
pub(super) fn amend(mut verdict: Verdict, history: &History) -> Verdict {
    if !history.config.contains_key(SETTING) || history.excerpt_for().is_some() {
        return verdict;
    }
    verdict.cases = history.cases().map(|it| it.1).collect();
    (verdict.criteria, verdict.not_checked) = Default::default();
    let cases = &verdict.cases;
    let is_cut_short = history.truncated
        || history.is_unfinished()
        || history.phases.iter().any(|it| it.name == "interrupted");
    verdict.verdict = match verdict.verdict {
        Conclusion::Infrastructure => return verdict,
        failed @ (Conclusion::Invalid | Conclusion::Stalled) => failed,
        _ if is_cut_short => Conclusion::Unknown,
        _ if has_enough_run(cases) => Conclusion::Valid,
        _ => Conclusion::Vacuous,
    };
    let cut = if is_cut_short {
        "the run was cut short; "
    } else {
        ""
    };
    verdict.sentence = format!(
        "{}: {cut}{}.",
        capitalised(verdict.verdict.word()),
        counted(cases)
    );
    verdict
        .incidents
        .retain(|it| !it.has(Kind::Nonconformance.name()));
    verdict.incidents.splice(..0, incidents(cases));
    verdict.incidents.truncate(Incident::MAX);
    verdict
}

/// A broker is not judged by a minority of the cases that it supports. Those that a baseline has
/// skipped too are known to the user.
fn has_enough_run(cases: &[CaseResult]) -> bool {
    let has_run =
        |case: &&CaseResult| !matches!(case.status, Status::Skipped | Status::Unsupported);
    let is_newly_skipped =
        |case: &&CaseResult| case.status == Status::Skipped && case.baseline != Some(case.status);
    let run = cases.iter().filter(has_run).count();
    run > 0 && run >= cases.iter().filter(is_newly_skipped).count()
}

fn counted(cases: &[CaseResult]) -> String {
    let count = |status| {
        cases
            .iter()
            .filter(|it| it.status == status && it.accepted.is_none())
            .count()
    };
    let parts = [
        (count(Status::Fails), "fails", "fail"),
        (
            cases.iter().filter(|it| it.accepted.is_some()).count(),
            "fails as accepted",
            "fail as accepted",
        ),
        (count(Status::Passes), "passes", "pass"),
        (
            count(Status::Differs),
            "differs harmlessly",
            "differ harmlessly",
        ),
        (
            count(Status::Unsupported),
            "is unsupported",
            "are unsupported",
        ),
        (count(Status::Skipped), "was skipped", "were skipped"),
    ];
    let parts = parts
        .iter()
        .filter(|it| it.0 > 0)
        .map(|&(count, one, many)| plural(count as u64, one, many));
    let worse = match cases.iter().filter(|case| case.is_worse()).count() {
        0 => String::new(),
        count => format!(
            "; {} worse than in the baseline",
            plural(count as u64, "is", "are")
        ),
    };
    match cases.len() {
        0 => "no conformance case ran".to_owned(),
        all => format!(
            "of {}, {}{worse}",
            plural(all as u64, "conformance case", "conformance cases"),
            Vec::from_iter(parts).join(", ")
        ),
    }
}

/// One for each symptom, the most harmful first.
fn incidents(cases: &[CaseResult]) -> Vec<Incident> {
    let failures = || cases.iter().filter(|case| case.is_failure());
    let numbers = BTreeMap::from_iter(failures().map(|case| &case.name).zip(1_u32..));
    let tell = |group: Vec<&CaseResult>| Incident {
        headline: headline(&group),
        story: (story(&group).into_iter())
            .map(|says| Step { time: None, says })
            .collect(),
        findings: vec![format!(
            "{}/{}",
            Kind::Nonconformance.name(),
            numbers[&group[0].name]
        )],
        ..Incident::default()
    };
    by_symptom(failures()).into_iter().map(tell).collect()
}

/// The names of a group's cases, each with its versions.
fn names(group: &[&CaseResult]) -> Vec<String> {
    let name = |same: &[&CaseResult]| match same {
        [only] => only.name.clone(),
        _ => {
            let versions = same.iter().filter_map(|case| case.version);
            let versions = Vec::from_iter(versions.map(|version| format!("v{version}")));
            format!("{} ({})", same[0].case(), versions.join(", "))
        }
    };
    let cases = group.chunk_by(|a, b| a.case() == b.case());
    cases.map(name).collect()
}

fn headline(group: &[&CaseResult]) -> String {
    let first = group[0];
    let harm = first.harm.map(|harm| format!(", with {}", harm.title()));
    let harm = harm.unwrap_or_default();
    let name = match group.len() {
        1 => &first.name,
        _ => first.case(),
    };
    match (names(group).len(), first.status) {
        (1, Status::Fails) => format!("the conformance case {name} fails{harm}."),
        (1, _) => format!("the conformance case {name} is worse than in the baseline."),
        (count, _) => format!("{count} conformance cases fail in the same way{harm}."),
    }
}

fn story(group: &[&CaseResult]) -> Vec<String> {
    let first = group[0];
    let mut says = vec![
        format!("Expected ({}): {}", first.source, first.about),
        format!("{}.", first.explanation()),
    ];
    if let Some(baseline) = first.baseline.filter(|_| first.is_worse()) {
        let before = baseline.word();
        let now = first.status.word();
        says.push(format!("Its result was `{before}`, and is now `{now}`."));
    }
    // Cases of different sources test different rules, even if they fail alike.
    let mut sources = vec![&first.source];
    for case in group {
        if sources.len() < RULES_MAX && !sources.contains(&&case.source) {
            sources.push(&case.source);
            says.push(format!("Also expected ({}): {}", case.source, case.about));
            says.push(format!("{}.", case.explanation()));
        }
    }
    if group.len() > 1 {
        says.push(format!(
            "The cases with this symptom are {}.",
            names(group).join(", ")
        ));
    }
    says
}

#[cfg(test)]
mod tests {
    use checker_history::script::script;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_failure_that_is_not_accepted_makes_a_run_invalid() {
        for (status, accepted, phase, expected) in [
            ("fails", None, "end", Conclusion::Invalid),
            ("fails", None, "interrupted", Conclusion::Invalid),
            ("fails", Some("known"), "end", Conclusion::Valid),
            ("differs", None, "end", Conclusion::Valid),
            ("unsupported", None, "end", Conclusion::Vacuous),
            ("passes", None, "interrupted", Conclusion::Unknown),
            ("passes", None, "conformance", Conclusion::Unknown),
        ] {
            let events = [
                ("config", json!({"conform": "all", "final-phase": "end"})),
                (
                    "observation",
                    json!({"kind": "conformance-case", "name": "a/b", "status": status, "accepted": accepted}),
                ),
                ("phase", json!(phase)),
            ];
            let lines = events.map(|(f, value)| {
                json!({"process": "sampler", "type": "ok", "f": f, "value": value}).to_string()
            });
            let verdict = crate::check(&script(&lines.join("\n")), &Default::default()).unwrap();
            assert_eq!(verdict.verdict, expected, "{}", verdict.sentence);
        }
    }

    fn verdict_of(cases: &[serde_json::Value]) -> Verdict {
        let config = ("config", json!({"conform": "all", "final-phase": "end"}));
        let observations = cases.iter().cloned().map(|mut case| {
            case["kind"] = json!("conformance-case");
            ("observation", case)
        });
        let events = [config].into_iter().chain(observations);
        let lines = events.chain([("phase", json!("end"))]).map(|(f, value)| {
            json!({"process": "sampler", "type": "ok", "f": f, "value": value}).to_string()
        });
        let history = script(&Vec::from_iter(lines).join("\n"));
        crate::check(&history, &Default::default()).unwrap()
    }

    #[test]
    fn a_run_that_skips_most_cases_is_vacuous() {
        let passed = json!({"name": "a/b", "status": "passes"});
        let skipped = json!({"name": "a/c", "status": "skipped"});
        let known = json!({"name": "a/d", "status": "skipped", "baseline": "skipped"});
        let with = |last: &serde_json::Value| {
            verdict_of(&[passed.clone(), skipped.clone(), last.clone()]).verdict
        };
        assert_eq!(with(&skipped), Conclusion::Vacuous);
        assert_eq!(with(&known), Conclusion::Valid);
    }

    #[test]
    fn only_a_case_that_is_worse_than_its_baseline_makes_a_run_invalid() {
        let passed = json!({"name": "a/a", "status": "passes"});
        for (baseline, status, expected) in [
            ("passes", "unsupported", Conclusion::Invalid),
            ("passes", "differs", Conclusion::Invalid),
            ("differs", "skipped", Conclusion::Invalid),
            ("unsupported", "skipped", Conclusion::Valid),
            ("unsupported", "differs", Conclusion::Valid),
            ("fails", "passes", Conclusion::Valid),
        ] {
            let case = json!({"name": "a/b", "status": status, "baseline": baseline});
            let verdict = verdict_of(&[passed.clone(), case]);
            assert_eq!(verdict.verdict, expected, "{}", verdict.sentence);
        }
    }

    #[test]
    fn each_rule_of_one_symptom_is_told() {
        let failed = |name, source, offset| {
            json!({"name": name, "status": "fails", "symptom": "a search", "source": source,
                "about": "A rule.", "message": format!("it finds {offset}"), "expected": "5"})
        };
        let cases = [
            ("a/a", "KIP-107", 0),
            ("a/b", "KIP-107", 1),
            ("b/a", "KIP-33", 9),
        ];
        let verdict = verdict_of(&cases.map(|(name, source, offset)| failed(name, source, offset)));
        let story = verdict.incidents[0].story.iter().map(|step| &*step.says);
        let expected = [
            "Expected (KIP-107): A rule.",
            "it finds 0; Kafka returns 5.",
            "Also expected (KIP-33): A rule.",
            "it finds 9; Kafka returns 5.",
            "The cases with this symptom are a/a, a/b, b/a.",
        ];
        assert_eq!(Vec::from_iter(story), expected);
    }

    #[test]
    fn failures_are_grouped_by_symptom_and_ranked_by_harm() {
        let failed = |name, harm, symptom| json!({"name": name, "status": "fails", "harm": harm, "symptom": symptom});
        let verdict = verdict_of(&[
            failed("a/old", "obsolete-version", "cut off"),
            failed("b/one", "wrong-result", "the search finds N"),
            failed("c/lost", "wrong-records", "misses records"),
            failed("d/other", "wrong-result", "the search finds N"),
        ]);
        let headlines = verdict.incidents.iter().map(|incident| &*incident.headline);
        assert_eq!(
            Vec::from_iter(headlines),
            [
                "the conformance case c/lost fails, with lost or wrong records.",
                "2 conformance cases fail in the same way, with a wrong result.",
                "the conformance case a/old fails, with an obsolete version.",
            ]
        );
        assert_eq!(verdict.incidents[0].findings, ["nonconformance/3"]);
    }
}
