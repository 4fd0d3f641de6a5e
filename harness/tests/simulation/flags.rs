//! A flag is applied or rejected, and runs share a confidence bound only if they have one setup.

use std::path::Path;
use std::process::Command;

use serde_json::{Value as Json, json};

const SHORT: &str = "--runtime sim --nemesis none --members 0 --time 1 --messages 50 --seed 1";

/// Returns the exit code and all output.
fn harness(dir: &Path, words: &str) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
    let output = command
        .current_dir(dir)
        .args(words.split_whitespace())
        .output();
    let output = output.expect("the binary runs");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code(), said)
}

/// The `run.json` of a short valid simulation.
fn simulated(more: &str) -> Json {
    let dir = tempfile::tempdir().expect("temp dir");
    let (code, said) = harness(dir.path(), &format!("{SHORT} {more}"));
    assert_eq!(code, Some(0), "{said}");
    let stored = std::fs::read(dir.path().join("results/latest/run.json")).expect("it is stored");
    serde_json::from_slice(&stored).expect("JSON")
}

#[test]
fn a_simulation_applies_flags_that_have_their_default_values() {
    let run = simulated("--batch 5000 --trickles 6 --size 100..10240 --producers 1 --rate 1");
    let config = &run["config"];
    let applied = ["batch", "trickles", "size", "passes"].map(|name| &config[name]);
    assert_eq!(json!(applied), json!([5000, 6, [100, 10240], 2]));
}

#[test]
fn a_simulation_applies_the_settings_of_brokers() {
    let run = simulated("--broker-config log-retention-ms=7200000");
    assert_eq!(run["config"]["topic-config"]["retention.ms"], "7200000");
    let dir = tempfile::tempdir().expect("temp dir");
    let (code, said) = harness(
        dir.path(),
        &format!("{SHORT} --size 2000 --broker-config max-message-bytes=1024 --recovery-limit 5"),
    );
    assert!(
        code != Some(0) && said.contains("was not acknowledged"),
        "{said}"
    );
}

#[test]
fn a_producer_is_replaced_after_the_given_number_of_batches() {
    let dir = tempfile::tempdir().expect("temp dir");
    let flags = "--new-producer-every 2 --pipeline 5 --producers 1 --batch 5";
    let (code, said) = harness(dir.path(), &format!("{SHORT} {flags}"));
    assert_eq!(code, Some(0), "{said}");
    let history = std::fs::read_to_string(dir.path().join("results/latest/history.jsonl"));
    let mut batches = std::collections::BTreeMap::<u64, u32>::new();
    for line in history.expect("it is stored").lines() {
        let event: Json = serde_json::from_str(line).expect("JSON");
        if event["f"] == "send" && event["type"] == "ok" {
            let process = event["process"].as_u64().expect("a client");
            *batches.entry(process).or_default() += 1;
        }
    }
    assert_eq!(batches.values().max(), Some(&2), "{batches:?}");
    assert!(batches.len() >= 5, "{batches:?}");
}

/// A simulation with faults: its exit code, its output and its history.
fn with_faults(flags: &str) -> (Option<i32>, String, String) {
    let dir = tempfile::tempdir().expect("temp dir");
    let small = "--runtime sim --time 12 --messages 300 --size 100";
    let (code, said) = harness(dir.path(), &format!("{small} {flags}"));
    let history = std::fs::read_to_string(dir.path().join("results/latest/history.jsonl"));
    (code, said, history.expect("it is stored"))
}

#[test]
fn records_that_were_deleted_on_request_are_not_lost_and_all_others_would_be() {
    let (code, said, history) = with_faults("--delete-records --nemesis kill --seed 1");
    assert!(
        code == Some(0) && said.contains("removed by DeleteRecords"),
        "{said}"
    );
    let lines = history
        .lines()
        .filter(|it| !it.contains(r#""f":"delete-records""#));
    let dir = tempfile::tempdir().expect("temp dir");
    let unrequested = Vec::from_iter(lines).join("\n");
    std::fs::write(dir.path().join("history.jsonl"), unrequested).expect("written");
    let (code, said) = harness(dir.path(), "check history.jsonl");
    assert!(code == Some(1) && said.contains("vanished"), "{said}");
}

#[test]
fn every_replica_is_read_as_leader() {
    // With two of three brokers down, the metadata quorum may not publish the last election.
    for (how, count) in [("elect", 9), ("restart --brokers 5 --partitions 1", 3)] {
        let dir = tempfile::tempdir().expect("temp dir");
        let (code, said) = harness(dir.path(), &format!("{SHORT} --compare-replicas {how}"));
        assert!(code == Some(0) && !said.contains("not compared"), "{said}");
        let history = std::fs::read_to_string(dir.path().join("results/latest/history.jsonl"));
        let mut replicas = std::collections::BTreeSet::new();
        for line in history.expect("it is stored").lines() {
            let event: Json = serde_json::from_str(line).expect("JSON");
            let logs = event["value"].as_object().filter(|_| event["f"] == "audit");
            for (key, log) in logs.into_iter().flatten() {
                let records = log["records"].as_array().map(Vec::len);
                assert_eq!(json!(records), log["high-watermark"], "{how}");
                replicas.insert((key.clone(), log["broker"].as_i64()));
            }
        }
        assert_eq!(replicas.len(), count, "{how}: {replicas:?}");
    }
}

#[test]
fn a_follower_that_did_not_truncate_is_found_out_as_leader() {
    let bug = "--seeded-bug no-truncate --nemesis partition --members 0 --seed 1";
    let (code, said, _) = with_faults(&format!("{bug} --compare-replicas elect"));
    let differ = said.contains("offsets below the high watermark differ between replicas");
    assert!(code == Some(1) && differ, "{said}");
}

#[test]
fn runs_with_different_timeouts_are_different_setups() {
    let [short, long] = ["--delivery-timeout 5", "--delivery-timeout 300"].map(simulated);
    assert!(short["sort"].is_object() && short["sort"] != long["sort"]);
}

#[test]
fn what_cannot_be_applied_is_refused_before_anything_runs() {
    let dir = tempfile::tempdir().expect("temp dir");
    let half_open = "[run]\nbrokers = 1\n[[fault]]\nat-ms = 1000\nfor-ms = 1000\n\
                     kind = 'half-open'\nlisteners = ['replication']\n\
                     target = { role = 'leader', partition = 0 }\n";
    for (name, text) in [
        ("elsewhere.properties", "bootstrap.servers=127.0.0.1:1\n"),
        ("lingering.properties", "linger.ms=60000\n"),
        ("half-open.toml", half_open),
    ] {
        std::fs::write(dir.path().join(name), text).expect("written");
    }
    for (flags, reason) in [
        (
            "--runtime sim --broker-config log-retenton-ms=1",
            "did you mean `log-retention-ms`",
        ),
        (
            "--runtime sim --broker-config data-dir=x",
            "controls this setting",
        ),
        ("--runtime sim --keep", "--keep cannot be applied"),
        (
            "--min-insync-replicas 2 --topic-config min.insync.replicas=1",
            "contradict",
        ),
        (
            "--workload large-batch --batch 10",
            "--batch cannot be applied",
        ),
        ("--repeat 3", "--repeat cannot be applied"),
        ("--client-config-file elsewhere.properties", "--bootstrap"),
        ("--client-config-file lingering.properties", "linger.ms"),
        ("--schedule half-open.toml", "two brokers"),
        ("--nemesis new-disk --replication-factor 1", "only copy"),
        ("--nemesis new-disk,partition --overlap", "catch up"),
    ] {
        let (code, said) = harness(dir.path(), &format!("{flags} --dry-run"));
        assert!(code == Some(64) && said.contains(reason), "{flags}: {said}");
    }
}

#[test]
fn a_setting_of_a_file_that_cannot_be_applied_draws_a_warning() {
    let dir = tempfile::tempdir().expect("temp dir");
    std::fs::write(dir.path().join("harness.toml"), "durability = 'fsync'\n").expect("written");
    let (code, said) = harness(dir.path(), "--bootstrap 127.0.0.1:1 --dry-run");
    assert!(
        code == Some(0) && said.contains("`durability` is not applied"),
        "{said}"
    );
}

#[test]
fn a_refusal_says_where_its_settings_come_from() {
    let dir = tempfile::tempdir().expect("temp dir");
    let settings = "brokers = 3\nimage = 'mine'\n";
    std::fs::write(dir.path().join("harness.toml"), settings).expect("written");
    for command in ["--dry-run", "hunt --for 1s"] {
        let (code, said) = harness(dir.path(), command);
        let is_placed = said.contains("--image comes from harness.toml:2");
        assert!(code == Some(64) && is_placed, "{command}: {said}");
        assert!(!said.contains("--brokers"), "{command}: {said}");
    }
    let (_, said) = harness(dir.path(), "--dry-run --image typed");
    assert!(!said.contains("comes from"), "{said}");
}

#[test]
fn a_flag_that_has_nothing_to_act_on_draws_a_warning() {
    let dir = tempfile::tempdir().expect("a folder");
    let flags = "--runtime sim --dry-run=json --keep-going";
    std::fs::write(dir.path().join("harness.toml"), "cut-clients = true").expect("a file");
    for (more, warnings) in [("--nemesis kill", 2), ("--nemesis partition --seeds 2", 0)] {
        let (code, _, errors) = crate::ci::step(dir.path(), &format!("{flags} {more}"));
        assert_eq!(code, 0, "{errors}");
        assert_eq!(
            errors.matches("is not applied").count(),
            warnings,
            "{errors}"
        );
    }
}

#[test]
fn an_invalid_file_that_spares_the_cluster_is_not_skipped() {
    let dir = tempfile::tempdir().expect("a folder");
    let settings = "no-restart = true\nmesages = 5\n";
    std::fs::write(dir.path().join("harness.toml"), settings).expect("a file");
    for command in ["shrink", "cause"] {
        let (code, _, errors) = crate::ci::step(dir.path(), &format!("{command} absent"));
        assert_ne!(code, 0);
        assert!(errors.contains("mesages"), "{errors}");
        assert!(
            !errors.contains("absent"),
            "it stops before the run: {errors}"
        );
    }
}
