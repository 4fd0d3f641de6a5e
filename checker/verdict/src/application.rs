//! The part of a verdict that concerns a user's application: what it achieved, and who is to blame.

use checker_analysis::definition::Tag;
use checker_analysis::facts::Facts;
use checker_analysis::{Findings, Kind};
use checker_history::application::{APPLICATION_FINISHED, END_OF_OUTPUT, EXACTLY_ONCE};
use serde::{Deserialize, Serialize};

use crate::phrase::grouped;
use crate::{Conclusion, Criterion};

/// Whose failure an incident of the application is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Blame {
    /// The history's own clients saw nothing wrong with the brokers that could explain it.
    Application,
    /// They saw the brokers break a promise on which the application relies.
    Broker,
    /// A late EndTxn request may have ended one of the application's transactions (KAFKA-17754).
    Open,
}

impl Blame {
    /// A cluster that does not recover explains an exit or a stall, but no wrong output. The
    /// finding showed at the event `shown`.
    pub(crate) fn of(kind: Kind, shown: u32, facts: &Facts, findings: &Findings) -> Self {
        let of_progress = matches!(kind, Kind::ApplicationFailed | Kind::ApplicationStalled);
        let explains = |it: Kind| !it.is_of_application() && (of_progress || !it.is(Tag::Liveness));
        // The history does not say which transaction version the application uses.
        let mut steps = facts.history.nemesis.iter().filter(|it| it.at.seq < shown);
        let may_be_late = kind != Kind::UnexpectedOutput && steps.any(delays_end_txn);
        match () {
            () if findings.forbidden().any(|(it, _)| explains(it)) => Self::Broker,
            () if may_be_late => Self::Open,
            () if findings.allowed().any(|(it, _)| it.is(Tag::Loss)) => Self::Broker,
            () => Self::Application,
        }
    }

    pub(crate) fn sentence(self) -> &'static str {
        match self {
            Self::Application => {
                "The application is to blame, unless the brokers failed only its requests: the \
                 harness's own clients saw no failure that explains this."
            }
            Self::Open => {
                "The blame is open: EndTxn requests were delayed or duplicated, and in \
                 transaction version 1 a late one can end a correct application's next \
                 transaction (KAFKA-17754)."
            }
            Self::Broker => {
                "The broker is to blame: it failed the harness's own clients in this run, so \
                 nothing is proven about the application."
            }
        }
    }
}

/// Whether a step belongs to a fault that can make an EndTxn request arrive late.
pub(crate) fn delays_end_txn(step: &checker_history::NemesisStep) -> bool {
    ["delay-request", "duplicate-request"].contains(&step.fault.as_str())
        && step.value["wire"]["request"] == "end-txn"
}

/// The acknowledged inputs of a pipeline.
fn inputs(facts: &Facts) -> u64 {
    let keys = facts
        .keys
        .iter()
        .filter(|it| facts.history.is_input(it.key));
    let messages = keys.flat_map(|key| &key.messages);
    messages.filter(|it| it.acknowledged()).count() as u64
}

/// A pipeline is tested only if it had input, and all its output was read.
pub(super) fn criterion(facts: &Facts) -> Option<Criterion> {
    let history = facts.history;
    history
        .guarantee()
        .filter(|_| !history.partial && history.excerpt_for().is_none())?;
    let is_read = history.observed(END_OF_OUTPUT).next().is_some();
    let inputs = inputs(facts);
    Some(Criterion {
        name: "pipeline".to_owned(),
        achieved: if is_read { inputs as f64 } else { 0.0 },
        required: 1.0,
        met: is_read && inputs > 0,
        says: match is_read {
            true => format!(
                "the application had {} acknowledged inputs",
                grouped(inputs)
            ),
            false => "the application's output was not read to its end".to_owned(),
        },
    })
}

/// Adds the application's result to the verdict's sentence.
pub(super) fn amend(
    sentence: String,
    verdict: Conclusion,
    facts: &Facts,
    findings: &Findings,
    of_incident: Option<Blame>,
) -> String {
    let history = facts.history;
    let mut failures = findings
        .forbidden()
        .filter(|(it, _)| it.is_of_application());
    match failures.next() {
        Some(_) if verdict == Conclusion::Infrastructure => return sentence,
        Some((kind, _)) => {
            let blame = of_incident.unwrap_or_else(|| Blame::of(kind, u32::MAX, facts, findings));
            return format!("{sentence} {}", blame.sentence());
        }
        None => {}
    }
    let finished = history.observed(APPLICATION_FINISHED).next();
    let result = match (history.guarantee(), finished) {
        (Some(guarantee), _) if history.observed(END_OF_OUTPUT).next().is_some() => format!(
            "the application processed each of its {} inputs {} once{}",
            grouped(inputs(facts)),
            if guarantee == EXACTLY_ONCE {
                "exactly"
            } else {
                "at least"
            },
            if history.promises_order() {
                ", in order"
            } else {
                ""
            }
        ),
        (Some(_), _) if verdict == Conclusion::Unknown => {
            return sentence + " Whether the application's output is complete was not checked.";
        }
        (None, Some(finished)) => finished.message().to_owned(),
        _ => return sentence,
    };
    match verdict {
        Conclusion::Valid => sentence.replacen(": ", &format!(": {result}. The brokers: "), 1),
        Conclusion::Invalid | Conclusion::Stalled => {
            format!(
                "{sentence} The broker is to blame; nothing wrong was found in the application."
            )
        }
        _ => format!("{sentence} {}.", checker_base::text::capitalised(&result)),
    }
}

#[cfg(test)]
mod tests {
    use checker_base::Options;
    use checker_history::script::script;

    use super::*;
    use crate::{Verdict, check};

    fn observed(kind: &str, more: &str) -> String {
        let event = r#""process":"sampler","type":"ok","f":"observation""#;
        format!(r#"{{{event},"value":{{"kind":"{kind}"{more}}}}}"#)
    }

    /// Inputs 1 to 3 are acknowledged and have these outputs, after `more` has happened.
    fn judged(records: &str, more: &str) -> Verdict {
        let event = r#""process":"sampler","type":"ok","f":"config""#;
        let config = r#"{"guarantee":"at-least-once","in-order":true,"input-topic":"in"}"#;
        let history = script(&format!(
            "{{{event},\"value\":{config}}}\n0 ok send in-0=1@0 in-0=2@1 in-0=3@2\n{more}\n{}\n{}",
            observed("output", &format!(r#","records":{{{records}}}"#)),
            observed("end-of-output", "")
        ));
        check(&history, &Options::default()).expect("a verdict")
    }

    const POLLED: &str = "1 ok poll in-0:1@0,2@1,3@2";
    const GAP: &str = r#""out-0":[[0,1],[1,3]]"#;

    fn blame(verdict: &Verdict) -> Option<Blame> {
        verdict.incidents.iter().find_map(|it| it.blame)
    }

    #[test]
    fn a_missing_output_is_the_applications_fault_unless_the_brokers_lose_messages() {
        assert_eq!(blame(&judged(GAP, POLLED)), Some(Blame::Application));
        let lost = format!("{POLLED}\n2 ok send x=1@0 x=2@1\n3 ok poll x:2@1");
        assert_eq!(blame(&judged(GAP, &lost)), Some(Blame::Broker));
        let exited = format!("{POLLED}\n{}", observed("broker-exit", ""));
        assert_eq!(blame(&judged(GAP, &exited)), Some(Blame::Application));
    }

    #[test]
    fn an_input_that_the_brokers_lost_is_not_due() {
        let verdict = judged(GAP, "1 ok poll in-0:1@0,3@2");
        assert!(verdict.anomalies.contains_key("lost-write"));
        assert_eq!(blame(&verdict), None);
        assert!(verdict.sentence.contains("The broker is to blame"));
    }

    #[test]
    fn a_replay_into_another_partition_is_not_out_of_order() {
        let records = r#""out-0":[[0,3],[1,1],[2,2]],"out-1":[[0,1],[1,2]]"#;
        assert_eq!(judged(records, POLLED).verdict, Conclusion::Valid);
    }

    #[test]
    fn an_application_is_not_blamed_for_a_failed_test_bed() {
        let failures = ["testbed-failure", "application-failed"].map(|it| observed(it, ""));
        let records = r#""out-0":[[0,1],[1,2],[2,3]]"#;
        let verdict = judged(records, &format!("{POLLED}\n{}", failures.join("\n")));
        assert_eq!(verdict.verdict, Conclusion::Infrastructure);
        for claim in ["blame", "processed each"] {
            assert!(!verdict.sentence.contains(claim), "{}", verdict.sentence);
        }
    }

    #[test]
    fn the_blame_is_open_after_a_delayed_end_txn_request() {
        for (fault, expected) in [
            ("delay-request", Blame::Open),
            ("drop-response", Blame::Application),
        ] {
            let wire = serde_json::json!({"request": "end-txn"});
            let mut step = serde_json::json!({"process": "nemesis", "type": "info", "f": fault});
            step["value"] = serde_json::json!({"fault": fault, "step": "effective", "wire": wire});
            let verdict = judged(GAP, &format!("{POLLED}\n{step}"));
            assert_eq!(blame(&verdict), Some(expected));
            assert_eq!(
                verdict.sentence.contains("KAFKA-17754"),
                expected == Blame::Open
            );
        }
    }
}
