//! Producers, consumers and drains against librdkafka's mock cluster, and the history they leave.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use harness_base::history;
use harness_kafka::kafka::{Conn, list_offsets};
use harness_workload::clients::{Library, expect_ready};
use harness_workload::traffic::drain::{Drained, Ranges, Waits, drain_sampled};
use harness_workload::traffic::pace::Pace;
use harness_workload::traffic::plan::{Plan, PlanSpec};
use harness_workload::traffic::{Clients, consumers, probe, producers};
use rdkafka::ClientConfig;
use rdkafka::bindings::{
    rd_kafka_handle_mock_cluster, rd_kafka_mock_broker_push_request_error_rtts,
};
use rdkafka::producer::{BaseProducer, Producer as _};
use rdkafka::types::RDKafkaApiKey;
use serde_json::Value as Json;
use tokio::time::Instant;

use super::testing::{block_on, cluster, settings};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

const RUN: u64 = 99;

async fn drain(clients: &Clients, ranges: &Ranges, consumers: u32, waits: Waits) -> Drained {
    drain_sampled(clients, ranges, consumers, waits, None).await
}

fn spec() -> PlanSpec {
    PlanSpec {
        seed: 5,
        writers: 3,
        partitions: 3,
        batch: 300,
        hot: 0.0,
        bytes: 100..=400,
    }
}

fn events(path: &Path) -> Vec<Json> {
    let text = std::fs::read_to_string(path).expect("history");
    text.lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect()
}

fn clients_of(bootstrap: String, recorder: history::Recorder) -> Clients {
    let settings = settings(&bootstrap, Duration::from_secs(20));
    Clients::new(recorder, settings, Arc::from("t"), 3, RUN)
}

fn waits(milliseconds: u64) -> Waits {
    let named = Duration::from_millis(milliseconds);
    Waits {
        named,
        acknowledged: named,
    }
}

fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while !condition() {
        assert!(Instant::now() < deadline, "{what} did not happen");
        std::thread::sleep(Duration::from_millis(1)); // a poll's pause
    }
}

#[test]
fn everything_acknowledged_is_polled_drained_and_recorded() {
    let cluster = cluster(3, 3);
    let dir = tempfile::tempdir().expect("temp dir");
    let path = dir.path().join("history.jsonl");
    let (recorder, thread) = history::start(&path).expect("recorder");
    let clients = clients_of(cluster.bootstrap_servers(), recorder);
    let start = Instant::now();
    let mut threads = Vec::new();
    for number in 0..2 {
        let pace = Pace::new(0.0, 300, 2, number);
        let plan = Plan::new(&spec(), number);
        threads.push(producers::spawn(&clients, number, plan, pace, start).expect("thread"));
    }
    for number in 0..2 {
        let share = consumers::share(3, 2, number);
        threads.push(consumers::spawn(&clients, number, share, Duration::ZERO).expect("thread"));
    }
    let stats = clients.stats.clone();
    until("3,000 acknowledged and half of them polled", || {
        stats.acknowledged.load(Ordering::Relaxed) >= 3000
            && stats.polled.load(Ordering::Relaxed) >= 1500
    });
    clients.stop();
    for thread in threads {
        thread.join().expect("no client panics");
    }
    assert!(expect_ready(probe::write_everywhere(
        &clients,
        &mut Plan::new(&spec(), 2)
    )));

    let acknowledged = stats.acknowledged.load(Ordering::Relaxed);
    let ranges = block_on(ends_in(&clients));
    let drained = block_on(drain(&clients, &ranges, 2, waits(20_000)));
    assert_eq!(drained.records, acknowledged);
    assert!(drained.short.is_empty(), "{drained:?}");
    thread.finish().expect("history");
    check_history(&events(&path), acknowledged);
}

/// The offsets that the mock's brokers report to our own Kafka client.
async fn ends_in(clients: &Clients) -> Ranges {
    let within = Duration::from_secs(5);
    let mut ranges = Ranges::new();
    for address in clients.settings.bootstrap.split(',') {
        let mut conn = Conn::open(address, within).await.expect("opens");
        let offsets = list_offsets(&mut conn, &clients.topic, 3, within).await;
        for (partition, response) in offsets.expect("answers") {
            if let (Some(from), Some(to)) = (response.log_start, response.high_watermark) {
                ranges.insert(partition, (from, to));
            }
        }
    }
    ranges
}

/// Writes one record to each partition, and drains `ranges`. Also returns the drain's last event.
fn drain_one_each(ranges: &Ranges, waits: Waits) -> (Drained, Json) {
    let cluster = cluster(1, 3);
    let dir = tempfile::tempdir().expect("temp dir");
    let path = dir.path().join("history.jsonl");
    let (recorder, thread) = history::start(&path).expect("recorder");
    let clients = clients_of(cluster.bootstrap_servers(), recorder);
    let mut plan = Plan::new(&spec(), 0);
    assert!(expect_ready(probe::write_everywhere(&clients, &mut plan)));
    let drained = block_on(drain(&clients, ranges, 1, waits));
    thread.finish().expect("history");
    let end = events(&path).into_iter().rfind(|e| e["f"] == "drain");
    (drained, end.expect("a drain"))
}

fn check_history(events: &[Json], acknowledged: u64) {
    let mut open = BTreeMap::new();
    let (mut acks, mut drained) = (0, 0);
    let mut draining = std::collections::BTreeSet::new();
    for event in events {
        let (process, f) = (event["process"].to_string(), event["f"].to_string());
        let who = (process.clone(), f.clone());
        match event["type"].as_str() {
            Some("invoke") => {
                assert!(open.insert(who, ()).is_none(), "{event}");
                if f == "\"drain\"" {
                    draining.insert(process);
                }
            }
            _ => assert!(open.remove(&who).is_some(), "{event}"),
        }
        if event["type"] == "ok" && event["f"] == "send" {
            acks += event["value"].as_array().expect("micro-ops").len();
        }
        if event["type"] == "ok"
            && event["f"] == "poll"
            && draining.contains(&event["process"].to_string())
        {
            let polled = event["value"][0][1].as_object().expect("polled");
            drained += polled
                .values()
                .map(|r| r.as_array().map_or(0, Vec::len))
                .sum::<usize>();
        }
    }
    assert!(open.is_empty(), "operations without an end: {open:?}");
    assert_eq!(acks as u64, acknowledged);
    assert_eq!(drained as u64, acknowledged);
    let drains = events
        .iter()
        .filter(|e| e["f"] == "drain" && e["type"] == "ok");
    assert_eq!(drains.count(), 2);
}

#[test]
fn an_unreachable_end_offset_leaves_the_drain_short() {
    // One record exists, and two are claimed.
    let ranges = Ranges::from([(0, (0, 1)), (1, (0, 2))]);
    let (drained, end) = drain_one_each(&ranges, waits(2_000));
    assert_eq!(drained.short, BTreeMap::from([(1, 1)]));
    assert_eq!(
        end["value"],
        serde_json::json!({"t-0": [0, 1], "t-1": [0, 1]})
    );
    assert_eq!(
        end["error"],
        serde_json::json!({"code": "_SHORT",
            "message": "partition 1 was read up to offset 1 of 2: no more records arrived"})
    );
}

#[test]
fn all_records_are_read_whatever_offsets_brokers_report() {
    // Each holds one record: below the reported start, past the reported end, and as reported.
    let ranges = Ranges::from([(0, (1, 1)), (1, (0, 0)), (2, (0, 1))]);
    let (drained, end) = drain_one_each(&ranges, waits(20_000));
    assert_eq!(
        (drained.records, drained.short.len()),
        (3, 0),
        "{drained:?}"
    );
    let whole = serde_json::json!({"t-0": [0, 1], "t-1": [0, 1], "t-2": [0, 1]});
    assert_eq!(end["value"], whole);
}

/// The completion of our own consumer's drain, if every Fetch gets this error code after `millis`.
fn own_drain(code: i32, millis: i32, waits: Waits) -> Json {
    let mut config = ClientConfig::new();
    let owner: BaseProducer = config
        .set("test.mock.num.brokers", "1")
        .create()
        .expect("a client");
    let cluster = owner.client().mock_cluster().expect("its cluster");
    cluster.create_topic("t", 3, 1).expect("a topic");
    for _ in 0..1_000 {
        // SAFETY: `owner` keeps the cluster alive, and one pair of ints follows the count of 1.
        unsafe {
            let mock = rd_kafka_handle_mock_cluster(owner.client().native_ptr());
            let fetch = RDKafkaApiKey::Fetch.into();
            rd_kafka_mock_broker_push_request_error_rtts(mock, 1, fetch, 1, code, millis);
        }
    }
    let dir = tempfile::tempdir().expect("temp dir");
    let path = dir.path().join("history.jsonl");
    let (recorder, thread) = history::start(&path).expect("recorder");
    let mut clients = clients_of(cluster.bootstrap_servers(), recorder);
    assert!(expect_ready(probe::write_everywhere(
        &clients,
        &mut Plan::new(&spec(), 0)
    )));
    clients.settings.library = Library::Own;
    block_on(drain(&clients, &Ranges::from([(0, (0, 1))]), 1, waits));
    thread.finish().expect("history");
    events(&path)
        .into_iter()
        .rfind(|it| it["f"] == "drain")
        .expect("a drain")
}

#[test]
fn our_own_consumer_waits_for_a_slow_final_read_and_names_what_it_retried() {
    let slow = own_drain(0, 2_500, waits(20_000));
    assert_eq!(slow["value"]["t-0"], serde_json::json!([0, 1]), "{slow}");
    let refused = own_drain(56, 0, waits(3_000))["error"].to_string();
    assert!(refused.contains("STORAGE_ERROR"), "{refused}");
}

#[test]
fn the_final_read_of_a_consumer_that_crashes_stays_open() {
    let dir = tempfile::tempdir().expect("temp dir");
    let program = dir.path().join("client");
    let script = r#"#!/bin/sh
        echo '{"protocol": 1, "library": "crashing", "features": ["assign"]}'
        read assign; echo '{}'
        read poll; kill -SEGV $$"#;
    std::fs::write(&program, script).expect("written");
    std::fs::set_permissions(&program, Permissions::from_mode(0o700)).expect("executable");
    let path = dir.path().join("history.jsonl");
    let (recorder, thread) = history::start(&path).expect("recorder");
    let mut clients = clients_of(String::new(), recorder);
    clients.settings.options.program = program;

    let ranges = Ranges::from([(0, (0, 10))]);
    block_on(drain(&clients, &ranges, 1, waits(30_000)));
    assert!(clients.settings.options.limits.crash().is_some());
    drop(clients);
    thread.finish().expect("written");
    let mut of_drain = events(&path);
    of_drain.retain(|event| event["f"] == "drain");
    let kinds: Vec<&Json> = of_drain.iter().map(|event| &event["type"]).collect();
    assert_eq!(kinds, ["invoke"]);
}
