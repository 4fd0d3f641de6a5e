//! `nonconformance`: a case of `harness conform` failed, or ended worse than in a baseline, and the
//! user has not accepted that.
//!
//! Apache Kafka passes every case. The harness records each result as an observation.

use checker_history::conformance::{CaseResult, Status};

use super::shared::observed;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "nonconformance",
    title: "Failed conformance cases",
    meaning: "Without any fault, a response would give a client lost, wrong or stuck data.",
    cause: "The broker implements that request differently from Apache Kafka.",
    sketch: "search finds 12  ·  Kafka finds 6",
    rank: 211,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a broker follows Kafka's protocol in what it advertises",
        "Kafka protocol guide",
    ),
    tags: &[Tag::Keyless],
    picture: Picture::Recovery,
    counted: Counted::Each("conformance case failed", "conformance cases failed"),
    needs: &[Need::Conformance],
    ..InLogs::found_by(Search::Alone(find), recheck)
};

fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    for (observation, case) in history.cases().filter(|it| it.1.is_failure()) {
        let message = format!(
            "the case {} {}: {}",
            case.name,
            how(&case),
            case.explanation()
        );
        findings.add_whole(Kind::Nonconformance, 1, || {
            Details::new(history)
                .op(Some(observation.id))
                .message(message)
        });
    }
}

fn how(case: &CaseResult) -> &'static str {
    match case.status {
        Status::Fails => "fails",
        _ => "is worse than in the baseline",
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let case = observed::named(raw, finding)?.value;
    let is_worse = match case["baseline"].as_str() {
        Some("passes") => case["status"] != "passes",
        Some("differs") => case["status"] != "passes" && case["status"] != "differs",
        _ => false,
    };
    require(
        (case["status"] == "fails" || is_worse) && case["accepted"].is_null(),
        "the case failed",
    )
}
