//! Runs and hunts on brokers that lack something, or that respond wrongly.

use std::time::Duration;

use kafka_protocol::messages::ApiKey::*;
use serde_json::{Value as Json, json};

use crate::conform::{Scripted, early_tag, set};
use crate::support::{assert_exit, stored, stored_text};
use crate::verdicts::SMALL;

const ONE_PLAN: &str =
    "hunt --runs 1 --seed 1 --workloads-per-run 1 --nemesis none --time 2 --json";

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
    assert_exit(&output, 1, "librdkafka crashed (SIGSEGV) during `send`");
    assert_exit(&output, 1, "Produce v9: malformed response");
    assert_exit(
        &it.run(&format!("{SMALL} --max-versions Produce=8")),
        0,
        "Valid",
    );
}

#[test]
fn a_workload_that_the_versions_rule_out_is_not_passed() {
    let broker = Scripted::start(|_, _, _, _| None);
    let flags = format!("{SMALL} --transactions --processors 1 --max-versions OffsetFetch=6");
    assert_exit(&broker.run(&flags), 3, "the run leaves out --processors");
    let optional = broker.run(&format!("{flags} --optional processors"));
    assert_exit(&optional, 0, "Valid");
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
            ApiVersions => without_coordinators(response)?,
            Produce => set(response, "base_offset", &json!(0)),
            _ => {}
        }
        early_tag(api, version, request, response)
    });
    let output = it.run(ONE_PLAN);
    assert_exit(&output, 1, "every run has --max-versions=Produce=8");
    let summary: Json = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(
        summary["verdicts"],
        json!({"invalid": 1, "valid": 2}),
        "{summary}"
    );
    assert!(stored_text(&it.broker.out(), "report.html").contains("base_offset is 0"));
}

#[test]
fn a_wrong_latest_offset_hides_no_loss_from_a_hunt() {
    let it = Scripted::start(|api, _, request, response| {
        let asked = &request["topics"][0];
        match api {
            ApiVersions => without_coordinators(response)?,
            ListOffsets if asked["partitions"][0]["timestamp"] == -1 => {
                let offset = &mut response["topics"][0]["partitions"][0]["offset"];
                *offset = json!((offset.as_i64()? - 1).max(0));
            }
            // The plans' partitions lack their first batch.
            Fetch if !asked["topic"].as_str()?.contains("conform") => {
                for partition in response["responses"][0]["partitions"].as_array_mut()? {
                    let records = partition["records"].as_str().unwrap_or_default();
                    if records.starts_with(&"0".repeat(16)) {
                        let length = usize::from_str_radix(&records[16..24], 16).ok()?;
                        partition["records"] = json!(records[24 + 2 * length..]);
                    }
                }
            }
            _ => {}
        }
        None
    });
    let output = it.run(&format!("{ONE_PLAN} --no-shrink"));
    assert_exit(&output, 1, "are no new findings");
    let summary: Json = serde_json::from_slice(&output.stdout).unwrap();
    let anomalies = summary["groups"][1]["anomalies"].to_string();
    assert!(
        anomalies.contains("lost-write") && !anomalies.contains("watermark"),
        "{summary}"
    );
}

/// Without groups and transactions, few cases wait for a timer.
fn without_coordinators(api_versions: &mut Json) -> Option<()> {
    let lacking = [FindCoordinator, JoinGroup, EndTxn];
    let apis = api_versions["api_keys"].as_array_mut()?;
    apis.retain(|it| lacking.iter().all(|api| it["api_key"] != *api as i16));
    Some(())
}
