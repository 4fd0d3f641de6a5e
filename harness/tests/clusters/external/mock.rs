//! A whole run against an external cluster: librdkafka's mock, in this process. It needs no
//! runtime, and shows that clients, recorder, drain, checker and report work together.

use std::path::Path;
use std::process::Output;
use std::time::Duration;

use harness_kafka::kafka::Coordinator;
use rdkafka::mocking::MockCluster;
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};
use serde_json::Value as Json;

use super::watched::{SHORT, Watched, assert_contains, until};
use crate::support::{assert_exit, assert_runs, harness, run};

fn run_against(bootstrap: &str, out: &Path, flags: &str) -> Output {
    run(&format!("--bootstrap {bootstrap} {flags}"), out)
}

fn is_sample(event: &Json) -> bool {
    event["f"] == "list-offsets" && event["type"] == "ok"
}

fn history(out: &Path) -> Vec<Json> {
    let path = out.join("latest/history.jsonl");
    let text = std::fs::read_to_string(&path).expect("a history");
    text.lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect()
}

#[test]
fn a_run_against_the_mock_is_valid_and_leaves_everything_behind() {
    let cluster = MockCluster::new(3).expect("mock cluster");
    let out = tempfile::tempdir().expect("temp dir");
    let flags = "--nemesis none --messages 4000 --batch 500 --time 2 --seed 5 --size 100..300";
    let output = run_against(&cluster.bootstrap_servers(), out.path(), flags);
    assert_exit(&output, 0, "Valid");
    let events = history(out.path());

    assert_eq!(events[0]["f"], "config");
    assert_eq!(events[0]["value"]["seed"], 5);
    let phases: Vec<&str> = events
        .iter()
        .filter(|event| event["f"] == "phase")
        .filter_map(|event| event["value"].as_str())
        .collect();
    assert_eq!(phases, ["setup", "main", "healed", "drain", "audit", "end"]);
    let acknowledged: usize = events
        .iter()
        .filter(|event| event["f"] == "send" && event["type"] == "ok")
        .map(|event| event["value"].as_array().map_or(0, Vec::len))
        .sum();
    assert!(acknowledged >= 4000, "{acknowledged}");
    assert!(events.iter().any(is_sample));
    for file in ["verdict.json", "run.json", "schedule.json", "report.html"] {
        let path = out.path().join("latest").join(file);
        assert!(path.is_file(), "{file} is missing");
    }

    // What is stored is enough to reach the same verdict, and to draw the report, again.
    let latest = out.path().join("latest");
    assert_runs(harness("check").arg(&latest), 0, "Valid");
    assert_runs(harness("report").arg(&latest), 0, "");
}

#[test]
fn no_cluster_at_the_address_is_infrastructure() {
    let out = tempfile::tempdir().expect("temp dir");
    let output = run_against("127.0.0.1:1", out.path(), "--nemesis none");
    assert_exit(&output, 5, "");
}

#[test]
fn the_storys_own_test_runs_on_fresh_topics() {
    let cluster = MockCluster::new(3).expect("mock cluster");
    let out = tempfile::tempdir().expect("temp dir");
    let flags = "--workload large-batch --repeat 3 --nemesis none --size 100";
    let output = run_against(&cluster.bootstrap_servers(), out.path(), flags);
    assert_exit(&output, 0, "Valid");
    let text = std::fs::read_to_string(out.path().join("latest/run.json")).expect("run.json");
    let run: Json = serde_json::from_str(&text).expect("JSON");
    let passes = run["notes"]["large-batch"].as_array().expect("passes");
    assert_eq!(passes.len(), 3);
    for pass in passes {
        assert_eq!(pass["acknowledged"], 5000, "{pass}");
        assert_eq!(pass["missing"], 0, "{pass}");
    }
}

#[test]
fn old_versions_of_metadata_and_list_offsets_are_spoken() {
    for newest in [0, 1, 3] {
        let cluster = MockCluster::new(1).expect("mock cluster");
        let limit = |key, newest| cluster.apiversion(key, Some(0), Some(newest)).expect("set");
        limit(RDKafkaApiKey::Metadata, newest);
        limit(RDKafkaApiKey::ListOffsets, 1);
        let out = tempfile::tempdir().expect("temp dir");
        let flags = "--seed 1 --time 1 --messages 200 --batch 100 --size 100 \
                     --producers 1 --trickles 0";
        let output = run_against(&cluster.bootstrap_servers(), out.path(), flags);
        assert!(output.status.success(), "Metadata v{newest}: {output:?}");
        assert!(history(out.path()).iter().any(is_sample));
    }
}

#[test]
fn a_group_that_the_broker_does_not_know_has_no_offsets() {
    let cluster = MockCluster::new(1).expect("mock cluster");
    let unknown = RDKafkaRespErr::RD_KAFKA_RESP_ERR_GROUP_ID_NOT_FOUND;
    cluster.request_errors(RDKafkaApiKey::OffsetFetch, &[unknown; 1000]);
    let bootstrap = cluster.bootstrap_servers();
    let mut group = Coordinator::new(&bootstrap, "group", "topic", Duration::from_secs(30));
    let tokio = tokio::runtime::Runtime::new().expect("a runtime");
    assert_eq!(
        tokio.block_on(group.committed(&[0])).expect("offsets"),
        [(0, None)]
    );
}

#[test]
fn a_planted_secret_is_found_and_one_that_is_known_by_its_name_is_not() {
    let cluster = MockCluster::new(1).unwrap();
    // The mock creates its topics itself.
    let line = format!(
        "{SHORT} --optional partitions --bootstrap {}",
        cluster.bootstrap_servers()
    );
    let mut planted = Watched::new();
    planted.run(&format!("{line} --broker-config harmless={{password}}"), 0);
    let leaks = planted.leaks();
    for place in [
        "process",
        "output",
        "history.jsonl",
        "run.json",
        "schedule.toml",
        "report.html",
    ] {
        assert!(leaks.contains(place), "{place}: {leaks:?}");
    }

    let mut user = Watched::new();
    let series = format!("{line} --seeds 2 --broker-config ssl.key.password={{password}}");
    let harness = user.command(&series).spawn().unwrap();
    // Nothing can hide the arguments before the program has started.
    until("it has begun", || !user.read("said").is_empty());
    assert_contains(&user.watch(harness, 0), "ssl.key.password=[hidden]");
    assert_contains(
        &user.run("replay results/latest", 64),
        "set HARNESS_SECRET_SSL_KEY_PASSWORD",
    );
    user.assert_tight();
}
