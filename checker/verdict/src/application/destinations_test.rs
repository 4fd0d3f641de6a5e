//! Verdicts on applications with several topics, keys or totals.

use checker_base::Options;
use checker_history::script::script;
use serde_json::{Value as Json, json};

use crate::{Conclusion, Verdict, check};

const THREE_INPUTS: &str = "0 ok send in-0=1@0 in-0=2@1 in-0=3@2\n1 ok poll in-0:1@0,2@1,3@2";

fn judged(destinations: &Json, inputs: &str, observations: &[Json]) -> Verdict {
    let event = |name: &str, value: &Json| {
        json!({"process": "sampler", "type": "ok", "f": name, "value": value}).to_string()
    };
    let mut config = json!({"guarantee": "at-least-once", "input-topic": "in"});
    config["application-outputs"] = destinations.clone();
    let mut lines = vec![event("config", &config), inputs.to_owned()];
    lines.extend(observations.iter().map(|value| event("observation", value)));
    lines.push(event("observation", &json!({"kind": "end-of-output"})));
    check(&script(&lines.join("\n")), &Options::default()).expect("a verdict")
}

/// The outputs of these inputs in one partition, all with one key.
fn outputs(destination: usize, partition: &str, numbers: &[i64]) -> Json {
    let records = numbers
        .iter()
        .enumerate()
        .map(|(offset, number)| json!([offset, number, "k"]));
    let records = Vec::from_iter(records);
    json!({"kind": "output", "output": destination, "records": {partition: records}})
}

fn anomalies(verdict: &Verdict) -> String {
    Vec::from_iter(verdict.anomalies.keys().cloned()).join(" ")
}

#[track_caller]
fn assert_valid(verdict: &Verdict, says: &str) {
    let sentence = &verdict.sentence;
    assert!(
        sentence.starts_with("Valid") && sentence.contains(says),
        "{sentence}"
    );
}

#[test]
fn each_topic_of_a_list_is_counted_and_checked_for_order() {
    let list = json!([{"topics": ["a", "b", "c"], "in-order": true}]);
    let with = |second: &[i64]| {
        judged(
            &list,
            THREE_INPUTS,
            &[outputs(0, "a-0", &[1, 2, 3]), outputs(0, "b-0", second)],
        )
    };
    assert_eq!(anomalies(&with(&[3, 2, 1])), "reordered-output");
    assert_valid(&with(&[1, 2, 3]), "in order (4 pairs compared)");
    assert_valid(
        &with(&[2]),
        "3 in a, 1 in b and none in c; order was not checked in b",
    );
}

#[test]
fn a_verdict_says_when_nothing_was_compared() {
    let spread = [1, 2, 3].map(|number| outputs(0, &format!("a-{number}"), &[number]));
    let verdict = judged(&json!([{"in-order": true}]), THREE_INPUTS, &spread);
    assert_valid(&verdict, "at least once; order was not checked");

    let by_key = json!([{"partitioned-by-key": true}]);
    assert_eq!(
        anomalies(&judged(&by_key, THREE_INPUTS, &spread)),
        "scattered-key"
    );
    let keyless = json!({"kind": "output", "records": {"a-0": [[0, 1], [1, 2], [2, 3]]}});
    let mixed = [keyless.clone(), outputs(0, "b-0", &[1, 2, 3])];
    assert_valid(
        &judged(&by_key, THREE_INPUTS, &mixed),
        "keys were not checked in a,",
    );
    assert_valid(
        &judged(&by_key, THREE_INPUTS, &[keyless]),
        "keys were not checked",
    );
}

#[test]
fn each_destination_has_its_own_condition_and_guarantee() {
    let two = json!([{"topics": ["a"]}, {"topics": ["b"], "guarantee": "exactly-once"}]);
    let with = |first: &[i64], second: &[i64]| {
        let condition = json!({"kind": "not-due", "output": 1, "filtered": [2]});
        let observations = [
            condition,
            outputs(0, "a-0", first),
            outputs(1, "b-0", second),
        ];
        judged(&two, THREE_INPUTS, &observations)
    };
    let says = "For topic b, the application processed each of its 2 inputs exactly once";
    assert_valid(&with(&[1, 2, 2, 3], &[1, 3]), says);
    assert_eq!(anomalies(&with(&[1, 2, 3], &[1, 3, 3])), "duplicate-output");
    assert_eq!(
        anomalies(&with(&[1, 2, 3], &[1, 2, 3])),
        "unexpected-output"
    );
    assert_eq!(anomalies(&with(&[1, 2, 3], &[])), "missing-output");
    assert_eq!(anomalies(&with(&[1, 3], &[1, 3])), "missing-output");
    // The writer of the second destination hangs, while that of the first has caught up.
    assert_eq!(anomalies(&with(&[1, 2, 3], &[1])), "application-stalled");
    // It hangs between its two writes, and may still make the second.
    assert_eq!(anomalies(&with(&[1], &[])), "application-stalled");
}

#[test]
fn what_a_sink_removes_is_missing_and_not_still_to_come() {
    let removed = json!({"kind": "removed-outputs", "numbers": [2, 3]});
    let verdict = judged(
        &json!([{}]),
        THREE_INPUTS,
        &[outputs(0, "listing", &[1]), removed],
    );
    assert_eq!(anomalies(&verdict), "missing-output");
}

/// Whether a final value is accepted. Inputs 1 to 3 are acknowledged, 4 is in doubt, and 5 failed.
fn accepts(destination: &Json, amounts: [f64; 5], total: f64) -> bool {
    let inputs = format!("{THREE_INPUTS}\n2 info send in-0=4\n3 fail send in-0=5");
    let amounts = (1..)
        .zip(amounts)
        .map(|(number, amount)| json!([number, "k", amount]));
    let observations = [
        json!({"kind": "amounts", "inputs": Vec::from_iter(amounts)}),
        json!({"kind": "totals", "records": {"a-0": [[0, "k", 3], [1, "k", total]]}}),
    ];
    let verdict = judged(&json!([destination]), &inputs, &observations);
    !verdict.anomalies.contains_key("wrong-aggregate")
}

#[test]
fn a_final_value_must_lie_within_what_indeterminate_sends_leave() {
    let count = json!({"aggregate": "count"});
    let accepted = [2.0, 3.0, 4.0, 5.0].map(|total| accepts(&count, [1.0; 5], total));
    assert_eq!(accepted, [false, true, true, false]);

    let sum = json!({"aggregate": "sum"});
    let amounts = [0.1, 0.2, 0.3, -0.5, 9.0];
    let accepted = [0.09, 0.1, 0.6, 0.61].map(|total| accepts(&sum, amounts, total));
    assert_eq!(accepted, [false, true, true, false]);

    let lenient = json!({"aggregate": "count", "guarantee": "at-least-once"});
    assert_eq!(
        [2.0, 99.0].map(|total| accepts(&lenient, [1.0; 5], total)),
        [false, true]
    );
}

#[test]
fn an_aggregation_without_a_result_since_its_last_input_is_stalled() {
    let count = json!([{"aggregate": "count"}]);
    let amounts = json!({"kind": "amounts", "inputs": [[1, "a", 1], [2, "b", 1], [3, "b", 1]]});
    let of_one_key = json!({"kind": "totals", "records": {"out-0": [[0, "b", 2]]}});
    let observations = [amounts, of_one_key];
    let silent = judged(&count, THREE_INPUTS, &observations[..1]);
    assert_eq!(anomalies(&silent), "application-stalled");
    let forgetful = judged(&count, THREE_INPUTS, &observations);
    assert_eq!(anomalies(&forgetful), "wrong-aggregate");
}

/// Inputs 1 and 2 are of key `a`, and input 3 is of key `b`. Input 2 gives its key `second_value`.
fn latest_values(inputs: &str, second_value: i64, listed: &[(&str, i64)]) -> Verdict {
    let amounts = json!([[1, "a", 1], [2, "a", second_value], [3, "b", 3]]);
    let rows = (1..).zip(listed);
    let rows = Vec::from_iter(rows.map(|(line, (key, number))| json!([line, key, number])));
    let observations = [
        json!({"kind": "amounts", "inputs": amounts}),
        json!({"kind": "totals", "records": {"listing": rows}}),
    ];
    judged(&json!([{"aggregate": "latest"}]), inputs, &observations)
}

#[test]
fn a_sink_must_end_with_the_latest_value_of_each_key() {
    let right = latest_values(THREE_INPUTS, 2, &[("a", 2), ("b", 3)]);
    assert_valid(&right, "that of its latest input (2 keys, 3 inputs)");
    assert_valid(&latest_values(THREE_INPUTS, 0, &[("b", 3)]), "2 keys");
    let cases = [
        (2, vec![("a", 1), ("b", 3)], "although input 2 came later"),
        (
            2,
            vec![("a", 2), ("a", 1), ("b", 3)],
            "the value of input 1",
        ),
        (0, vec![("a", 1), ("b", 3)], "although input 2 deleted it"),
        (2, vec![("b", 3)], "is missing"),
    ];
    for (second_value, listed, says) in cases {
        let verdict = latest_values(THREE_INPUTS, second_value, &listed);
        assert_eq!(anomalies(&verdict), "stale-value");
        assert!(
            json!(verdict.incidents).to_string().contains(says),
            "{says}"
        );
    }
    let behind = latest_values(THREE_INPUTS, 2, &[("a", 1)]);
    assert_eq!(anomalies(&behind), "application-stalled");
}

#[test]
fn a_fault_whose_keys_were_all_written_again_has_tested_nothing() {
    let step = |step: &str| {
        let value = json!({"fault": "pause", "id": 1, "step": step, "targets": ["store"]});
        json!({"process": "nemesis", "type": "info", "f": "pause", "value": value}).to_string()
    };
    let is_vacuous = |during: &str, afterwards: &str| {
        let (began, ended) = (step("effective"), step("verified"));
        let inputs = format!(
            "{began}\n0 ok send {during}\n{ended}\n0 ok send {afterwards}\n\
             1 ok poll in-0:1@0,2@1,3@2"
        );
        let verdict = latest_values(&inputs, 2, &[("a", 2), ("b", 3)]);
        assert_eq!(anomalies(&verdict), "");
        let mut criteria = verdict.criteria.iter();
        let criterion = criteria.find(|criterion| criterion.name == "final-values-in-faults");
        let is_unmet = !criterion.expect("it is required").met;
        let says_so = verdict.sentence.contains("written during 1 fault");
        assert_eq!(says_so, is_unmet, "{}", verdict.sentence);
        assert!(!is_unmet || verdict.verdict == Conclusion::Vacuous);
        is_unmet
    };
    assert!(is_vacuous("in-0=1@0", "in-0=2@1 in-0=3@2"));
    assert!(!is_vacuous("in-0=1@0 in-0=2@1", "in-0=3@2"));
}

#[test]
fn the_offset_of_an_indeterminate_input_decides_whether_it_may_be_the_latest() {
    let with = |sends: &str, polled: &str| {
        let inputs = format!("0 info send in-0=1\n2 ok send {sends}\n1 ok poll in-0:{polled}");
        anomalies(&latest_values(&inputs, 2, &[("a", 1), ("b", 3)]))
    };
    assert_eq!(with("in-0=2@0 in-0=3@2", "2@0,1@1,3@2"), "");
    assert_eq!(with("in-0=2@1 in-0=3@2", "1@0,2@1,3@2"), "stale-value");
}

#[test]
fn a_sink_whose_last_list_is_from_before_its_shutdown_is_not_valid() {
    let early = json!({"kind": "listed-before-shutdown", "message": "its list fails"});
    let with = |numbers| [early.clone(), outputs(0, "listing", numbers)];
    let verdict = judged(&json!([{}]), THREE_INPUTS, &with(&[1, 2, 3]));
    assert_eq!(verdict.verdict, Conclusion::Unknown);
    let says = "after its shutdown, because its list fails";
    assert!(verdict.sentence.contains(says), "{}", verdict.sentence);
    let verdict = judged(&json!([{}]), THREE_INPUTS, &with(&[1, 3]));
    assert_eq!(anomalies(&verdict), "missing-output");
}
