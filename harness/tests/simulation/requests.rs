//! Request faults in simulations, of clients and between brokers.

use checker::verdict::Conclusion;
use serde_json::Value as Json;

use super::{RunOptions, run};

/// Runs a short valid seed, and returns its history and the values of its steps of this kind.
fn steps(flags: &str, kind: &str) -> (Vec<u8>, Vec<Json>) {
    let line = format!("--runtime sim --time 9 --messages 150 {flags}");
    let args = RunOptions::parsed(line.split(' ').map(str::to_owned)).expect("flags");
    let outcome = run(&args.for_simulation(), 1);
    let verdict = &outcome.verdict;
    assert_ne!(verdict.verdict, Conclusion::Invalid, "{}", verdict.sentence);
    let history = outcome.history.expect("it is in memory");
    let values = history.parsed.nemesis.iter().map(|step| step.value.clone());
    let values = values.filter(|value| value["step"] == kind).collect();
    (history.lines, values)
}

#[test]
fn late_commits_do_not_count_against_a_correct_broker() {
    let flags = "--members 2 --nemesis delay-request --requests offset-commit";
    let (_, effective) = steps(flags, "effective");
    assert_eq!(effective[0]["wire"]["request"], "offset-commit");
    assert!(effective[0]["measured"]["hit"].as_u64() > Some(0));
}

#[test]
fn faults_between_brokers_take_effect_and_repeat_byte_by_byte() {
    let flags = "--members 0 --nemesis drop-response --requests brokers";
    let (history, effective) = steps(flags, "effective");
    assert_eq!(effective[0]["wire"]["request"], "replica-fetch");
    assert!(effective[0]["measured"]["hit"].as_u64() > Some(0));
    assert!(steps(flags, "effective").0 == history);
}

#[test]
fn a_fault_that_meets_no_request_is_skipped() {
    let flags = "--members 0 --nemesis delay-request --requests end-txn";
    let (_, skipped) = steps(flags, "skipped");
    assert_eq!(skipped[0]["why"], "no end-txn request arrived");
}
