//! The part of a verdict that concerns a user's application: what it achieved.

mod claims;
#[cfg(test)]
mod destinations_test;

use std::collections::BTreeSet;

use checker_analysis::comparisons::Comparisons;
use checker_analysis::facts::Facts;
use checker_analysis::{Findings, Kind, ProvenLosses};
use checker_base::text::{capitalised, plural};
use checker_history::application::{
    APPLICATION_FINISHED, APPLICATION_UNCHECKED, Aggregate, END_OF_OUTPUT, LISTED_EARLY,
};
use checker_history::{FaultStage, History, NemesisStep};

use crate::blame::Grounds;
use crate::phrase::grouped;
use crate::{Conclusion, Criterion, Incident};
use checker_history::observation::TESTBED_FAILURE;

const NOT_CHECKED: &str = "the application's records were not checked";

/// Why a pipeline could not be checked, as a clause.
pub(super) fn unchecked(history: &History) -> Option<String> {
    if let Some(unchecked) = history.observed(APPLICATION_UNCHECKED).next() {
        return Some(format!("{NOT_CHECKED}, because {}", unchecked.message()));
    }
    let why = history.observed(LISTED_EARLY).next()?.message();
    Some(format!(
        "the sink's store cannot be judged after its shutdown, because {why}"
    ))
}

/// The inputs of a pipeline that need an output, and the acknowledged ones that need none.
fn inputs(facts: &Facts) -> (u64, u64) {
    let history = facts.history;
    if let Some((_, sent)) = history.sent_by_source() {
        return (sent.len() as u64, 0);
    }
    let positions = 0..history.destinations().len();
    let filtered = positions.map(|position| BTreeSet::from_iter(history.filtered_from(position)));
    let mut exempt = filtered
        .reduce(|one, other| &one & &other)
        .unwrap_or_default();
    exempt.extend(history.not_due("early"));
    let keys = facts.keys.iter().filter(|it| history.is_input(it.key));
    let acknowledged = keys
        .flat_map(|key| &key.messages)
        .filter(|it| it.acknowledged());
    acknowledged.fold((0, 0), |(due, others), message| {
        match message
            .value
            .as_integer()
            .is_some_and(|it| exempt.contains(&it))
        {
            true => (due, others + 1),
            false => (due + 1, others),
        }
    })
}

/// A pipeline is tested only if it had input, and all its output was read.
pub(super) fn criterion(facts: &Facts) -> Option<Criterion> {
    let history = facts.history;
    history
        .guarantee()
        .filter(|_| !history.partial && history.excerpt_for().is_none())?;
    let unchecked = unchecked(history);
    let is_read = history.observed(END_OF_OUTPUT).next().is_some() && unchecked.is_none();
    let (inputs, _) = inputs(facts);
    let says = match is_read {
        true => format!(
            "the application had {} acknowledged inputs",
            grouped(inputs)
        ),
        false => unchecked.unwrap_or("the application's output was not read to its end".to_owned()),
    };
    let inputs = if is_read { inputs } else { 0 };
    Some(Criterion::at_least("pipeline", inputs, 1, says))
}

/// A sink with latest values is tested only if what some fault has left is still in its store.
pub(super) fn criterion_of_latest_values(
    facts: &Facts,
    losses: &ProvenLosses,
) -> Option<Criterion> {
    let history = facts.history;
    let destinations = history.destinations();
    let mut aggregates = destinations.iter().map(|destination| destination.aggregate);
    let is_whole = !history.partial && history.excerpt_for().is_none();
    if !is_whole || !aggregates.any(|aggregate| aggregate == Some(Aggregate::Latest)) {
        return None;
    }
    let visible = |sink: &Comparisons| sink.faults_with_inputs - sink.faults_overwritten;
    let sinks = Comparisons::all(facts, losses).into_iter();
    let weakest = sinks
        .filter(|sink| sink.faults_with_inputs > 0)
        .min_by_key(visible)?;
    let faults = plural(weakest.faults_with_inputs, "fault", "faults");
    let says = match visible(&weakest) {
        0 => format!(
            "later inputs overwrote every key that was written during {faults}, so a stale \
                 value would not show; let the input's `key` move on to new keys"
        ),
        shown => format!("some key got its final value during {shown} of {faults}"),
    };
    Some(Criterion::at_least(
        "final-values-in-faults",
        visible(&weakest),
        1,
        says,
    ))
}

/// What was found about an application without a finding.
fn result(facts: &Facts, losses: &ProvenLosses) -> String {
    let history = facts.history;
    let is_read = history.observed(END_OF_OUTPUT).next().is_some();
    if history.guarantee().is_none() || !is_read {
        let Some(finished) = history.observed(APPLICATION_FINISHED).next() else {
            return NOT_CHECKED.to_owned();
        };
        let ends_it = |it: &NemesisStep| {
            it.step == FaultStage::Effective
                && ["application-kill", "application-stop"].contains(&it.fault.as_str())
        };
        let attempt = match history.nemesis.iter().any(ends_it) {
            true => " (only its last start counts, since faults ended the others)",
            false => "",
        };
        return format!("{}{attempt}, and {NOT_CHECKED}", finished.message());
    }
    let (due, others) = inputs(facts);
    claims::of(facts, losses, due + others)
}

/// Adds the application's result to the verdict's sentence.
pub(super) fn amend(
    sentence: String,
    verdict: Conclusion,
    facts: &Facts,
    findings: &Findings,
    losses: &ProvenLosses,
    incidents: &[Incident],
) -> String {
    let history = facts.history;
    let mut failures = findings
        .forbidden()
        .filter(|(it, _)| it.is_of_application());
    match (failures.next(), unchecked(history)) {
        (None, Some(unchecked)) if verdict == Conclusion::Infrastructure => {
            // A service that has died is the reason why its store cannot be read.
            let has_same_reason = |failure: &str| {
                let mut reasons = history.observed(APPLICATION_UNCHECKED);
                reasons.any(|reason| failure.ends_with(reason.message()))
            };
            let mut failures = history.observed(TESTBED_FAILURE);
            if failures.all(|failure| has_same_reason(failure.message())) {
                return format!("Infrastructure: {unchecked}.");
            }
            return format!("{sentence} {}.", capitalised(&unchecked));
        }
        _ if verdict == Conclusion::Infrastructure => return sentence,
        (Some(_), _) if verdict == Conclusion::Unknown => return sentence,
        (Some((kind, _)), _) => {
            let incident = incidents.iter().find(|it| it.blame.is_some());
            let named =
                incident.and_then(|it| Kind::named(it.findings.first()?.split('/').next()?));
            let shown = incident.and_then(|it| it.to).unwrap_or(i64::MAX);
            let grounds = Grounds::of(named.unwrap_or(kind), shown, facts, findings);
            return format!("{sentence} {}", grounds.sentence());
        }
        (None, Some(_)) if verdict == Conclusion::Unknown => return sentence,
        (None, Some(unchecked)) => return format!("{sentence} {}.", capitalised(&unchecked)),
        _ => {}
    }
    if !history.has_application() && history.observed(APPLICATION_FINISHED).next().is_none() {
        return sentence;
    }
    let result = result(facts, losses);
    match verdict {
        Conclusion::Valid => sentence.replacen(
            ": ",
            &format!(": {result}. The harness's own messages: "),
            1,
        ),
        Conclusion::Invalid | Conclusion::Stalled => format!(
            "{sentence} The broker is to blame: this concerns the harness's own messages. {}.",
            capitalised(&result)
        ),
        _ => format!("{sentence} {}.", capitalised(&result)),
    }
}

#[cfg(test)]
mod tests {
    use crate::Blame;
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
        let config = r#"{"guarantee":"at-least-once","in-order":true,"input-topic":"in"}"#;
        judged_with(config, records, more)
    }

    fn fault(name: &str) -> String {
        let step = |step| {
            let mut event = serde_json::json!({"process": "nemesis", "type": "info", "f": name});
            let wire = serde_json::json!({"request": "end-txn"});
            event["value"] =
                serde_json::json!({"fault": name, "id": 1, "step": step, "wire": wire});
            event.to_string()
        };
        ["effective", "verified"].map(step).join("\n")
    }

    fn judged_with(config: &str, records: &str, more: &str) -> Verdict {
        let event = r#""process":"sampler","type":"ok","f":"config""#;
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
        let killed = format!("{POLLED}\n{}", fault("application-kill"));
        assert_eq!(blame(&judged(GAP, &killed)), Some(Blame::Application));
        let lost = format!("{killed}\n2 ok send x=1@0 x=2@1\n3 ok poll x:2@1");
        assert_eq!(blame(&judged(GAP, &lost)), Some(Blame::Broker));
        let exited = format!("{killed}\n{}", observed("broker-exit", ""));
        assert_eq!(blame(&judged(GAP, &exited)), Some(Blame::Application));
    }

    #[test]
    fn a_fault_after_the_beginning_of_a_stall_counts_for_its_blame() {
        let event = r#""process":"sampler","type":"ok","f":"config""#;
        let history = script(&format!(
            "{{{event},\"value\":{}}}\n0 ok send in-0=1@0 in-0=2@1 in-0=3@2\n{POLLED}\n{}\n{}\n{}",
            r#"{"guarantee":"at-least-once","input-topic":"in"}"#,
            observed("output", r#","records":{"out-0":[[0,1]]}"#),
            fault("drop-response"),
            observed("end-of-output", "")
        ));
        let verdict = check(&history, &Options::default()).expect("a verdict");
        assert!(verdict.has(Kind::ApplicationStalled));
        assert!(
            verdict.sentence.contains("probably to blame"),
            "{}",
            verdict.sentence
        );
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
    fn the_blame_is_open_where_something_else_could_explain_the_finding() {
        let polled_and = |name| format!("{POLLED}\n{}", fault(name));
        let once = r#"{"guarantee":"exactly-once","input-topic":"in"}"#;
        for (verdict, expected, says) in [
            (judged(GAP, POLLED), Blame::Open, "no fault had begun"),
            (
                judged(GAP, &polled_and("delay-request")),
                Blame::Open,
                "KAFKA-17754",
            ),
            (
                judged_with(once, GAP, &polled_and("drop-response")),
                Blame::Open,
                "aborted transaction",
            ),
            (
                judged(GAP, &polled_and("drop-response")),
                Blame::Application,
                "probably to blame",
            ),
            (
                judged(GAP, &polled_and("application-kill")),
                Blame::Application,
                "is to blame",
            ),
        ] {
            assert_eq!(blame(&verdict), Some(expected), "{says}");
            assert!(verdict.sentence.contains(says), "{}", verdict.sentence);
        }
    }

    #[test]
    fn a_filtered_input_must_have_no_output_and_excuses_no_other() {
        let with = |fields| format!("{POLLED}\n{}", observed("not-due", fields));
        let verdict = judged(GAP, &with(r#","filtered":[2]"#));
        assert!(
            verdict
                .sentence
                .contains("2 inputs at least once, in order (1 pair compared), and 1 more")
        );
        let verdict = judged(GAP, &with(r#","filtered":[3]"#));
        assert!(verdict.anomalies.contains_key("unexpected-output"));
        let verdict = judged(GAP, &with(r#","early":[1]"#));
        assert_eq!(Vec::from_iter(verdict.anomalies.keys()), ["missing-output"]);
    }

    #[test]
    fn what_a_source_lists_is_due_to_its_end_and_what_it_does_not_is_ignored() {
        let judged = |ids: &str| {
            let sent = observed("sent", &format!(r#","ids":[{ids}]"#));
            judged_with(
                r#"{"guarantee":"at-least-once"}"#,
                GAP,
                &format!("{POLLED}\n{sent}"),
            )
        };
        assert_eq!(judged(r#"[1,"a"]"#).verdict, Conclusion::Valid);
        let verdict = judged(r#"[1,"a"],[2,"b"],[3,"c"],[4,"d"],[5,"e"]"#);
        assert_eq!(verdict.totals["missing-output"], 3);
        assert_eq!(verdict.anomalies["missing-output"][1]["id"], "d");
    }

    #[test]
    fn a_verdict_says_when_the_applications_records_were_not_checked() {
        let verdict = judged_with(r#"{"exec":"true"}"#, "", POLLED);
        let expected = format!("Valid: {NOT_CHECKED}. The harness's own messages: all 3");
        assert!(
            verdict.sentence.starts_with(&expected),
            "{}",
            verdict.sentence
        );
        let no_list = observed("application-unchecked", r#","message":"its list hangs""#);
        let verdict = judged(GAP, &format!("{POLLED}\n{no_list}"));
        let expected = format!("Unknown: {NOT_CHECKED}, because its list hangs.");
        assert!(
            verdict.sentence.starts_with(&expected),
            "{}",
            verdict.sentence
        );
        let lost = format!("{POLLED}\n2 ok send x=1@0 x=2@1\n3 ok poll x:2@1\n{no_list}");
        assert_eq!(judged(GAP, &lost).verdict, Conclusion::Invalid);
    }
}
