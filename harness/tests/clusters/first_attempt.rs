//! Runs and hunts on brokers that lack something, or that respond wrongly.

use std::time::Duration;

use kafka_protocol::messages::ApiKey::*;
use serde_json::{Value as Json, json};

use crate::conform::{Scripted, early_tag, set};
use crate::support::{assert_exit, stored, stored_text};
use crate::verdicts::SMALL;

#[test]
fn a_run_does_without_what_the_broker_lacks_and_says_so() {
    let it = Scripted::start(|api, _, request, response| {
        match api {
            ApiVersions => {
                let mut all = response["api_keys"].as_array_mut()?.iter_mut();
                let it = all.find(|it| it["api_key"] == InitProducerId as i16)?;
                (it["min_version"], it["max_version"]) = (json!(-1), json!(-1));
            }
            CreateTopics if request["topics"][0]["configs"] != json!([]) => {
                set(response, "error_code", &json!(40))
            }
            OffsetCommit if request["member_id"] == "" => set(response, "error_code", &json!(25)),
            _ => {}
        }
        None
    });
    assert_exit(&it.run(&format!("{SMALL} --members 1")), 0, "Valid");
    let notes = stored(&it.broker.out(), "verdict.json")["notes"].to_string();
    for note in [
        "refused min.insync.replicas=1",
        "not idempotent",
        "a commit from outside",
    ] {
        assert!(notes.contains(note), "{notes}");
    }
}

#[test]
fn a_crash_of_librdkafka_is_reported_with_its_cause_and_can_be_avoided() {
    let it = Scripted::start(early_tag);
    let output = it.run(SMALL);
    assert_exit(
        &output,
        1,
        "librdkafka crashed (SIGSEGV); the last response in its log is ",
    );
    assert_exit(&output, 1, "Produce v9: malformed response");
    assert_exit(
        &it.run(&format!("{SMALL} --max-versions Produce=8")),
        0,
        "Valid",
    );
}

#[test]
fn a_broker_whose_metadata_takes_longer_than_a_poll_is_read() {
    let it = Scripted::start(|api, _, _, _| {
        if api == Metadata {
            tokio::task::block_in_place(|| std::thread::sleep(Duration::from_millis(280)));
        }
        None
    });
    assert_exit(&it.run(&format!("{SMALL} --random-versions")), 0, "Valid");
}

#[test]
fn an_impossible_length_aborts_nothing() {
    let it = Scripted::start(|api, _, _, _| {
        (api == Metadata).then(|| b"\0\0\0\0\xff\xff\xff\xff\x07".to_vec())
    });
    assert_exit(
        &it.run(SMALL),
        5,
        "Metadata v12: brokers has the length 2147483646",
    );
}

#[test]
fn a_hunt_reports_failed_cases_and_draws_around_them() {
    let it = Scripted::start(|api, version, request, response| {
        match api {
            // Without groups and transactions, few cases wait for a timer.
            ApiVersions => response["api_keys"].as_array_mut()?.retain(|it| {
                it["api_key"] != FindCoordinator as i16
                    && it["api_key"] != JoinGroup as i16
                    && it["api_key"] != EndTxn as i16
            }),
            Produce => set(response, "base_offset", &json!(0)),
            _ => {}
        }
        early_tag(api, version, request, response)
    });
    let output = it.run("hunt --runs 1 --seed 1 --workloads-per-run 1 --nemesis none --json");
    assert_exit(&output, 1, "every run has --max-versions=Produce=8");
    let summary: Json = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(
        summary["verdicts"],
        json!({"invalid": 1, "valid": 2}),
        "{summary}"
    );
    assert!(stored_text(&it.broker.out(), "report.html").contains("base_offset is 0"));
}
