//! What a replay restores on a real cluster.

use std::path::Path;

use serde_json::{Value as Json, json};

use crate::support::run;

const CIRCUMSTANCES: &str = "latest/circumstances.json";

fn read(path: &Path) -> Json {
    serde_json::from_slice(&std::fs::read(path).expect("a stored file")).expect("JSON")
}

#[test]
fn a_replay_has_the_other_workload_and_the_warm_cluster_of_a_finding() {
    let found = tempfile::tempdir().expect("temp dir");
    let hunt = "hunt --runtime local --brokers 1 --for 1h --seed 1 --nemesis none --no-conform \
                --no-shrink --fail-fast --no-restart --seeded-bug hw-sync-5s";
    assert_eq!(run(hunt, found.path()).status.code(), Some(1));

    // The hunt's first run fails. It becomes the second workload of a later plan.
    let path = found.path().join(CIRCUMSTANCES);
    let mut stored = read(&path);
    assert_eq!(stored["cluster"]["earlier-runs"], 0);
    let own = stored["workloads"][0].clone();
    stored["workloads"] = json!([{"seed": 7, "flags": own["flags"]}, own]);
    stored["position"] = json!(1);
    stored["cluster"]["earlier-runs"] = json!(3);
    stored["cluster"]["age-seconds"] = json!(1);
    std::fs::write(&path, stored.to_string()).expect("a writable file");

    // The bug's more severe anomalies depend on when the watermark is next updated.
    let latest = found.path().join("latest");
    let replay = format!(
        "replay {} --json --anomaly stale-watermark",
        latest.display()
    );
    let again = tempfile::tempdir().expect("temp dir");
    let output = run(&replay, again.path());
    let progress = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{progress}");
    let result: Json = serde_json::from_slice(&output.stdout).expect("JSON");
    // If a more severe anomaly leads its incident, the replay has another fingerprint.
    let runs = &result["reproduction"]["runs"];
    let has_anomaly = runs["same-finding"] == 1 || runs["same-anomaly"] == 1;
    assert!(has_anomaly, "{result}");
    let restored = read(&again.path().join(CIRCUMSTANCES));
    assert_eq!(restored["cluster"]["earlier-runs"], 1, "{progress}");
    assert_eq!(restored["workloads"][0]["seed"], 7);
    assert_eq!(restored["workloads"][1]["seed"], 1);

    std::fs::write(&path, "{").expect("a writable file");
    let output = run(&replay, again.path());
    assert_eq!(output.status.code(), Some(64));
    assert!(String::from_utf8_lossy(&output.stderr).contains("circumstances.json is damaged"));

    let output = run(&format!("{replay} --plain"), again.path());
    assert_eq!(output.status.code(), Some(1));
    assert!(!again.path().join(CIRCUMSTANCES).exists());
}

/// The keys of a fault that refuses every request of one type.
fn refusal_of(request: &str) -> String {
    format!(
        "[[chain.fault]]\nkind = 'wire'\nwire = 'error-code'\nlie = 'not-leader'\npercent = 100\n\
         request = '{request}'\n"
    )
}

#[test]
fn the_faults_of_a_stalled_plan_end_early_but_a_planned_outage_does_not() {
    let found = tempfile::tempdir().expect("temp dir");
    let hunt = "hunt --runtime local --brokers 1 --for 1h --seed 1 --nemesis error-code \
                --no-conform --no-shrink --fail-fast --no-restart --recovery-limit 3 \
                --seeded-bug hw-sync-5s";
    assert_eq!(run(hunt, found.path()).status.code(), Some(1));
    let latest = found.path().join("latest");
    let schedule = latest.join("schedule.toml");
    let settings = std::fs::read_to_string(&schedule).expect("a schedule");
    let ends_early = |faults: String| {
        let edited = format!("{settings}\n[[chain]]\nat-ms = 200\ntimeout-ms = 1_000\n{faults}");
        std::fs::write(&schedule, edited).expect("a writable file");
        let again = tempfile::tempdir().expect("temp dir");
        run(&format!("replay {}", latest.display()), again.path());
        let history = std::fs::read_to_string(again.path().join("latest/history.jsonl"));
        history.expect("a history").contains("faults ended early")
    };
    let of_writes = refusal_of("produce");
    let of_reads = refusal_of("fetch");

    assert!(!ends_early(format!("{of_writes}for-ms = 7_000\n")));
    let until_a_late_fault = format!(
        "{of_writes}until = 'last-fault'\nfor-ms = 100\n{of_reads}wait-ms = 60_000\nfor-ms = 100\n"
    );
    assert!(ends_early(until_a_late_fault));
}
