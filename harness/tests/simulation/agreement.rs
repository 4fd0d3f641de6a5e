//! A verdict follows from the history alone: for the rows of the seeded-bug matrix, the run,
//! `harness check` and `checker check` agree. `ALL_FAULTS=1` takes every row, as the nightly job
//! does.

use std::path::Path;

use serde_json::Value as Json;

use super::run_for_json;

const MATRIX: &str = include_str!("../../../docs/seeded-bugs.md");
/// Bugs that only a test bed observation reveals, with the anomaly that each causes on seed 1.
const SAMPLE: [(&str, &str); 4] = [
    ("hardcoded-assignment", "not-whole"),
    ("dedupe-window-1", "sequence-refused"),
    ("response-out-of-order", "answers-mixed-up"),
    ("fsync-error-ignored", "goes-on-after-failed-sync"),
];

/// The flags of each row that has runs: seeded bugs, their controls, and odd brokers.
fn rows() -> Vec<String> {
    let mut rows = Vec::new();
    for line in MATRIX.lines() {
        let cells: Vec<&str> = line.split(" | ").collect();
        let flags = cells.iter().rev().find(|cell| cell.starts_with("`--"));
        let Some(flags) = flags.map(|cell| cell.trim_matches(['`', '|', ' '])) else {
            continue;
        };
        match cells[0].trim_start_matches("| ") {
            id if id.starts_with('M') => {
                rows.extend([
                    format!("{flags} --seeded-bug {}", cells[1]),
                    flags.to_owned(),
                ]);
            }
            odd => rows.push(format!("{flags} --odd {}", odd.replace(' ', ""))),
        }
    }
    rows.sort();
    rows.dedup();
    rows
}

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
    let alone = checker::check_path(&history, &checker::Options::default()).expect("a history");
    let of_checker_check = serde_json::to_value(alone).expect("JSON");
    for field in ["verdict", "sentence", "profile", "totals", "not-checked"] {
        assert!(!of_the_run["verdict"].is_null(), "{row}: {said}");
        assert_eq!(of_the_run[field], of_harness_check[field], "{row}");
        assert_eq!(of_the_run[field], of_checker_check[field], "{row}");
    }
    of_checker_check
}

#[test]
fn the_run_and_both_checks_agree_on_the_rows_of_the_matrix() {
    let rows = rows();
    let bugs = rows.iter().filter(|row| row.contains("--seeded-bug"));
    assert!(
        bugs.count() >= 39 && rows.iter().any(|row| row.contains("--odd")),
        "{rows:#?}"
    );
    for (bug, anomaly) in SAMPLE {
        let row = rows.iter().find(|row| row.ends_with(bug)).expect("a row");
        let verdict = agreed(row);
        assert!(
            verdict["totals"][anomaly].is_u64(),
            "{row}: {}",
            verdict["sentence"]
        );
    }
    if std::env::var("ALL_FAULTS").is_ok_and(|value| value == "1") {
        rows.iter().for_each(|row| drop(agreed(row)));
    }
}
