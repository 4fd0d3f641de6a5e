//! Request faults in simulations, of clients and between brokers.

use checker_verdict::Conclusion;
use serde_json::Value as Json;

use super::{RunOptions, run};
use crate::binary::{assert_exit, run_in};
use crate::ci::read;

/// Earlier releases drew the first fault, although Kafka has that error only for Produce.
const TIMEOUTS: &str = r#"
[run]
runtime = "sim"
partitions = 1
producers = 1
trickles = 0
batch = 1
rate = 20
messages = 1
time = 4

[[fault]]
at-ms = 500
for-ms = 500
kind = "wire"
wire = "error-code"
request = "fetch"
lie = "timed-out"
percent = 100

[[fault]]
at-ms = 2_000
for-ms = 500
kind = "wire"
wire = "error-code"
request = "produce"
lie = "timed-out"
percent = 100
"#;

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
    let flags = "--members 0 --nemesis delay-request --requests offset-commit";
    let (_, skipped) = steps(flags, "skipped");
    assert_eq!(skipped[0]["why"], "no offset-commit request arrived");
}

#[test]
fn a_code_that_kafka_does_not_send_is_injected_with_a_warning() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    std::fs::write(dir.join("plan.toml"), TIMEOUTS).expect("a schedule file");
    let output = run_in(dir, "--schedule plan.toml --seed 1 --fail-on none");

    let warning = "Warning: fault 1 (injected error code) answered fetch requests with \
                   REQUEST_TIMED_OUT. Kafka does not send that code for that request";
    assert_exit(&output, 0, warning);
    for file in ["verdict.json", "report.html"] {
        let text = read(dir, &format!("results/latest/{file}"));
        assert!(text.contains(warning), "{file}");
        assert!(!text.contains("Warning: fault 2"), "{file}");
    }

    let mut sent_by_kafka = Vec::new();
    for line in read(dir, "results/latest/history.jsonl").lines() {
        let event: Json = serde_json::from_str(line).expect("JSON");
        if event["value"]["step"] == "effective" {
            let code = &event["value"]["injected-code"];
            assert_eq!(code["number"], 7);
            sent_by_kafka.push(code["sent-by-kafka"].as_bool());
        }
    }
    assert_eq!(sent_by_kafka, [Some(false), Some(true)]);
}
