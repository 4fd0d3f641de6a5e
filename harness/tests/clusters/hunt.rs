//! A hunt on a real cluster.

use serde_json::Value as Json;

use crate::support::run;

#[test]
fn a_hunt_measures_failover_reuses_its_cluster_and_cleans_up() {
    let out = tempfile::tempdir().expect("temp dir");
    let flags = "hunt --runtime local --for 1h --runs 1 --seed 1 --nemesis kill --json --no-conform \
         --workloads-per-run 3";
    let output = run(flags, out.path());
    let progress = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{progress}");
    let summary: Json = serde_json::from_slice(&output.stdout).expect("JSON");
    // The measurement is a run too.
    assert_eq!(summary["runs"], 2, "{progress}");
    assert_eq!(summary["clients"]["workloads"], 4, "{progress}");
    assert!(summary["speed"]["failover-ms"].as_u64() >= Some(500));
    assert!(summary["situations"]["a leader failed with a full ISR"].as_u64() >= Some(1));
    assert!(!out.path().join(".clusters").exists());
    assert!(out.path().join("index.html").is_file());
}

#[test]
fn a_hunt_that_spends_its_time_on_starting_still_runs_a_drawn_plan() {
    let out = tempfile::tempdir().expect("temp dir");
    let flags = "hunt --runtime local --brokers 1 --for 1s --seed 1 --nemesis pause --json \
                 --no-conform --workloads-per-run 1 --time 2s --no-restart";
    let output = run(flags, out.path());
    let progress = String::from_utf8_lossy(&output.stderr);
    let summary: Json = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(summary["drawn-plans"], 1, "{progress}");
    assert_eq!(summary["runs"], 2, "{progress}");
}

#[test]
fn the_plans_of_all_clusters_are_counted_and_leave_no_folder() {
    let out = tempfile::tempdir().expect("temp dir");
    let flags = "hunt --runtime local --brokers 1 --for 1h --runs 3 --seed 1 --nemesis none --json \
                 --no-conform --no-shrink --workloads-per-run 1 --time 2s --no-restart \
                 --seeded-bug hw-sync-5s --members 0";
    let output = run(flags, out.path());
    let progress = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{progress}");
    let summary: Json = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(summary["drawn-plans"], 3, "{progress}");
    assert_eq!(summary["verdicts"]["invalid"], 4, "{progress}");
    assert!(out.path().join("latest/report.html").is_file());
    assert!(!out.path().join(".clusters").exists());
}
