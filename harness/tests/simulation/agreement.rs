//! A verdict follows from the history alone: the run, `harness check`
//! and `checker check` agree.

use std::path::Path;

use serde_json::Value as Json;

use super::run_for_json;

/// Bugs that only a test bed observation reveals: each with its flags, and the anomaly that it
/// causes on seed 1.
const SAMPLE: [(&str, &str); 4] = [
    (
        "hardcoded-assignment --nemesis none --brokers 2 --min-insync-replicas 1 \
         --time 2 --messages 1",
        "not-whole",
    ),
    (
        "dedupe-window-1 --nemesis delay-watermark,kill --overlap --request-timeout 500 --pipeline 4",
        "sequence-refused",
    ),
    (
        "response-out-of-order --nemesis none --pipeline 4 --partitions 9 --batch 40 \
         --time 3 --messages 1",
        "answers-mixed-up",
    ),
    (
        "fsync-error-ignored --nemesis sync-error --time 10 --messages 1",
        "goes-on-after-failed-sync",
    ),
];

/// Runs a row, and returns the verdict on which all three agree.
fn agreed(row: &str) -> Json {
    let dir = tempfile::tempdir().expect("temp dir");
    let out = dir.path().display();
    let (_, said) = run_for_json(&format!("--runtime=sim --seed=1 --out={out} {row}"));
    let of_the_run = &said["stored"][0]["verdict"];
    let folder = said["stored"][0]["folder"].as_str().expect("a folder");
    let (_, of_harness_check) = run_for_json(&format!("check {folder}"));
    // What `checker check` does, given nothing but the history.
    let history = Path::new(folder).join("history.jsonl");
    let alone = checker_verdict::check_path(&history, &checker_base::Options::default())
        .expect("a history");
    let of_checker_check = serde_json::to_value(alone).expect("JSON");
    for field in ["verdict", "sentence", "profile", "totals", "not-checked"] {
        assert!(!of_the_run["verdict"].is_null(), "{row}: {said}");
        assert_eq!(of_the_run[field], of_harness_check[field], "{row}");
        assert_eq!(of_the_run[field], of_checker_check[field], "{row}");
    }
    of_checker_check
}

#[test]
fn the_run_and_both_checks_agree_on_what_only_the_test_bed_observes() {
    for (bug, anomaly) in SAMPLE {
        let verdict = agreed(&format!("--members 0 --seeded-bug {bug}"));
        assert!(
            verdict["totals"][anomaly].is_u64(),
            "{bug}: {}",
            verdict["sentence"]
        );
    }
}
