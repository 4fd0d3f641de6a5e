//! What series, hunts and killed runs leave for later commands.

use harness_cluster::runtime::driver::{Driver as _, FileDriver};
use harness_hunt::ledger::Ledger;
use harness_kafka::secure::claim::Claim;
use serde_json::json;

use super::{assert_keeps, fixture, printed_json, read_json, unpacked};
use crate::binary::{assert_exit, run_in};

#[test]
fn a_series_is_counted_without_the_folders_of_its_runs() {
    let dir = unpacked("16bfaa7/series.tar.gz");
    let index = printed_json(dir.path(), "index . --json", 0);
    assert_eq!(index["verdicts"], json!({"valid": 3}));
    assert_eq!(index["missing"], json!([]));
}

#[test]
fn the_trends_of_an_earlier_night_are_shown_beside_another_run() {
    let dir = unpacked("3bad4d7/run.tar.gz");
    let dir = dir.path();
    std::fs::copy(fixture("16bfaa7/trends.jsonl"), dir.join("trends.jsonl")).expect("copied");
    let then = read_json(dir, "trends.jsonl");
    let index = printed_json(dir, "index . --trends trends.jsonl --json", 1);
    let mut points = index["trends"].as_array().expect("points").iter();
    let now = points.find(|point| point["setup"] == then["setup"]);
    assert_keeps(now.expect("the stored point"), &then, "trends");
}

#[test]
fn a_ledger_keeps_every_count_of_every_point() {
    let dir = unpacked("16bfaa7/ledger.tar.gz");
    let ledger = Ledger::read(&dir.path().join("ledger.json")).expect("a ledger");
    assert_eq!(ledger.coverage().expect("points").seen, 656);
    let then = read_json(dir.path(), "ledger.json");
    assert_keeps(&json!(ledger), &then, "ledger");
}

#[test]
fn heal_finds_the_fault_and_the_topics_of_a_killed_run() {
    let dir = unpacked("16bfaa7/killed.tar.gz");
    // This lists a claim only if the names in it can be read.
    let claims = Claim::describe_left(&dir.path().join(".journal"), |_| true);
    assert_eq!(claims.len(), 1);
    let output = run_in(dir.path(), "heal --dry-run --out .");
    for step in [
        "undo its fault `pause` on the nodes 1",
        "stop the brokers 1,",
        "delete the topics and groups harness-",
    ] {
        assert_exit(&output, 0, step);
    }
}

#[tokio::test]
async fn the_driver_of_a_killed_run_is_restored_without_its_file() {
    let dir = unpacked("16bfaa7/killed.tar.gz");
    let stored = read_json(dir.path(), "driver.json");
    let driver = FileDriver::restored(&stored).expect("a driver");
    let nodes = driver.nodes().await.expect("nodes");
    assert_eq!((nodes[0].id, &*nodes[0].address), (1, "127.8.0.1:9092"));
    assert_keeps(&driver.stored(), &stored, "driver");
}
