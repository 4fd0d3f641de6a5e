//! Client libraries behind `--client-command`: correct ones, defective ones, and adapters that
//! break the protocol. `ci/nightly libraries` has real libraries.

use std::path::Path;
use std::process::Output;

use tempfile::tempdir;
use test_needs::needs;

use crate::support::{assert_exit, harness, stored};

const HARNESS: &str = env!("CARGO_BIN_EXE_harness");
const FAULTY: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/clusters/libraries/faulty.py"
);
const JAVA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/adapters/java");
const QUICK: &str = "--runtime local --brokers 1 --partitions 2 --producers 1 --nemesis none \
                     --time 2 --messages 50 --rate 200 --size 100..200 --no-restart";

fn run(flags: &str, adapter: &str, out: &Path) -> Output {
    let mut command = harness(&format!("{QUICK} {flags}"));
    command
        .args(["--client-command", adapter, "--out"])
        .arg(out);
    command.output().expect("the binary runs")
}

fn run_with_defect(defect: &str, out: &Path) -> Output {
    let flags = "--client-features produce,idempotence --recovery-limit 3";
    run(
        flags,
        &format!("python3 '{FAULTY}' '{HARNESS}' {defect}"),
        out,
    )
}

#[track_caller]
fn assert_blames_library(defect: &str, code: i32, text: &str) {
    let dir = tempdir().unwrap();
    assert_exit(&run_with_defect(defect, dir.path()), code, text);
    let verdict = stored(dir.path(), "verdict.json");
    for incident in verdict["incidents"].as_array().unwrap() {
        assert_eq!(incident["blame"], "library", "{incident}");
    }
}

#[test]
fn librdkafka_as_an_adapter_is_valid() {
    let dir = tempdir().unwrap();
    let flags = "--random-records --transactions --processors 1 --members 1";
    let output = run(flags, &format!("'{HARNESS}' client"), dir.path());
    assert_exit(&output, 0, "The client library (librdkafka ");
}

/// Java's consumer returns a partition's first records in the poll that assigns it.
#[needs(java)]
#[test]
fn a_library_is_not_blamed_for_a_transactional_id_that_expires_during_a_join() {
    let dir = tempdir().unwrap();
    let libs = std::env::var("KAFKA_LIBS").expect("KAFKA_LIBS names Kafka's jars");
    let flags = "--transactions --processors 1 --members 0 --transaction-timeout 2000 \
                 --broker-config transactional-id-expiration-ms=1000 \
                 --broker-config group-initial-rebalance-delay-ms=2500";
    let output = run(flags, &format!("'{JAVA}' '{libs}'"), dir.path());
    assert_exit(&output, 0, "INVALID_PRODUCER_ID_MAPPING");
}

#[needs(python)]
#[test]
fn a_crash_is_blamed_on_the_library() {
    assert_blames_library("crash", 1, "it printed `RuntimeError: no leader`");
}

#[needs(python)]
#[test]
fn a_hang_is_blamed_on_the_library() {
    assert_blames_library("hang", 4, "did not respond to `send`");
}

#[needs(python)]
#[test]
fn endless_errors_are_blamed_on_the_library() {
    assert_blames_library("fail", 4, "kept failing, last with `no leader`");
}

#[needs(python)]
#[test]
fn a_false_acknowledgement_is_blamed_on_the_library() {
    assert_blames_library("lose", 1, "in the client library, 20 ");
}

#[needs(python)]
#[test]
fn wrong_offsets_are_blamed_on_the_library() {
    assert_blames_library("shift", 1, "in the client library, ");
}

#[needs(python)]
#[test]
fn a_line_that_is_no_response_is_quoted() {
    let dir = tempdir().unwrap();
    let output = run_with_defect("nonsense", dir.path());
    assert_exit(
        &output,
        5,
        "responded to `send` with `<b>INFO</b> connected`",
    );
}
