//! The verdict of a history that has conformance cases instead of messages.

use checker_analysis::Kind;
use checker_base::text::{capitalised, plural};
use checker_history::History;
use checker_history::conformance::{CaseResult, SETTING, Status};

use crate::{Conclusion, Incident, Step, Verdict};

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
    let has_run = |it: &CaseResult| !matches!(it.status, Status::Skipped | Status::Unsupported);
    verdict.verdict = match verdict.verdict {
        Conclusion::Infrastructure => return verdict,
        failed @ (Conclusion::Invalid | Conclusion::Stalled) => failed,
        _ if is_cut_short => Conclusion::Unknown,
        _ if cases.iter().any(has_run) => Conclusion::Valid,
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
    match cases.len() {
        0 => "no conformance case ran".to_owned(),
        all => format!(
            "of {}, {}",
            plural(all as u64, "conformance case", "conformance cases"),
            Vec::from_iter(parts).join(", ")
        ),
    }
}

/// One for each case that fails, in however many versions.
fn incidents(cases: &[CaseResult]) -> Vec<Incident> {
    let failures = Vec::from_iter(cases.iter().filter(|it| it.is_failure()).zip(1..));
    let tell = |same: &[(&CaseResult, u32)]| {
        let (first, number) = same[0];
        let mut says = vec![
            format!("Expected ({}): {}", first.source, first.about),
            format!("{}.", first.explanation()),
        ];
        if same.len() > 1 {
            let versions =
                Vec::from_iter(same.iter().filter_map(|it| Some(it.0.version?.to_string())));
            says.push(format!(
                "It fails in versions {} of {}.",
                versions.join(", "),
                first.api
            ));
        }
        Incident {
            headline: format!(
                "the conformance case {} fails.",
                if same.len() > 1 {
                    first.case()
                } else {
                    &first.name
                }
            ),
            story: says
                .into_iter()
                .map(|says| Step { time: None, says })
                .collect(),
            findings: vec![format!("{}/{number}", Kind::Nonconformance.name())],
            ..Incident::default()
        }
    };
    failures
        .chunk_by(|a, b| a.0.case() == b.0.case())
        .map(tell)
        .collect()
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
}
