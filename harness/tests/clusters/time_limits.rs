//! The recovery limit, on a broker that is silent for a while after the last fault: because it is
//! frozen, spins, or gets no CPU.

use std::fs;
use std::process::{Command, Output, Stdio};

use harness_base::supervisor::descendant_ids;
use serde_json::Value as Json;
use tempfile::TempDir;
use test_needs::needs;

use crate::support::{HARNESS, assert_exit, harness, stored_text, until};

const STALLED: i32 = 4;
const FLAGS: &str = "--runtime namespaces --batch 1 --rate 20 --size 100..200 --partitions 1 \
    --producers 1 --trickles 1 --members 0 --no-restart --compare-replicas off";
const SHORT_FAULT: &str = "
[[fault]]
at-ms = 200
for-ms = 300
kind = 'pause'
target = { role = 'node', node = 1 }
";
const FREEZE: &str = "kill -STOP $$; sleep 14; kill -CONT $$";

/// Runs one broker. Beside it, `script` begins after the fault, with its id in `$$`.
fn run_with(script: &str, flags: &str, meanwhile: impl FnOnce()) -> (TempDir, Output) {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    let start = format!(
        "(until grep -qs '\"step\":\"verified\"' results/*/history.jsonl; do sleep 0.1; done
          touch begun; {script}) &
         exec {HARNESS} broker \"$@\""
    );
    let target = "
        command = ['sh', 'start.sh', '--data-dir={{ data }}', '--client-listen=0.0.0.0:9092',
                   '--client-advertised={{ advertised }}']
        ports = { client = 9092 }
        brokers = 1";
    fs::write(at("start.sh"), start).unwrap();
    fs::write(at("target.toml"), target).unwrap();
    fs::write(at("fault.toml"), SHORT_FAULT).unwrap();

    let files = "--target target.toml --schedule fault.toml --out results";
    let mut command = harness(&format!("{FLAGS} {files} {flags}"));
    command.current_dir(dir.path());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let run = command.spawn().unwrap();
    until("the end of the fault", || at("begun").exists());
    meanwhile();
    let output = run.wait_with_output().unwrap();
    (dir, output)
}

fn history(dir: &TempDir) -> Vec<Json> {
    let text = stored_text(&dir.path().join("results"), "history.jsonl");
    let events = text.lines().map(|line| serde_json::from_str(line).unwrap());
    events.collect()
}

/// The main phase ends during the freeze, or waits for messages, or would outlast the freeze.
#[needs(namespaces)]
#[test]
fn a_frozen_broker_gains_no_time_from_its_clients_or_from_the_main_phase() {
    for length in [
        "--time 6 --messages 1 --recovery-limit 8s",
        "--time 6 --messages 5000 --recovery-limit 8s",
        "--time 25 --messages 1 --recovery-limit 4s",
    ] {
        let (_, output) = run_with(FREEZE, length, || {});
        assert_exit(&output, STALLED, "--recovery-limit");
    }
}

#[needs(namespaces)]
#[test]
fn one_partition_may_not_be_away_for_longer_than_the_limit_while_others_work() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("fault.toml"), SHORT_FAULT).unwrap();
    let mut command = harness(
        "--runtime namespaces --partitions 3 --replication-factor 1 --producers 6 --batch 1 \
         --rate 50 --size 100..200 --members 0 --no-restart --compare-replicas off --time 30 \
         --messages 1 --recovery-limit 6s --schedule fault.toml --out results",
    );
    command.current_dir(dir.path());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let run = command.spawn().unwrap();
    let is_healed = || {
        let folders = fs::read_dir(dir.path().join("results"))
            .into_iter()
            .flatten();
        let histories = folders
            .flatten()
            .map(|run| run.path().join("history.jsonl"));
        let mut texts = histories.filter_map(|path| fs::read_to_string(path).ok());
        texts.any(|text| text.contains(r#""step":"verified""#))
    };
    until("the end of the fault", is_healed);
    let is_third_broker = |pid: &u32| {
        let words = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        words.contains("--id\x003\0") || words.contains("--id=3\0")
    };
    let broker = descendant_ids(run.id()).into_iter().find(is_third_broker);
    let freeze = FREEZE.replace("$$", &broker.unwrap().to_string());
    let freeze = freeze.replace("sleep 14", "sleep 20");
    Command::new("sh").args(["-c", &freeze]).status().unwrap();
    assert_exit(
        &run.wait_with_output().unwrap(),
        STALLED,
        "--recovery-limit",
    );
}

#[needs(namespaces)]
#[test]
fn the_recorded_recovery_counts_from_the_healing() {
    let (dir, output) = run_with(FREEZE, "--time 6 --messages 1", || {});
    assert_exit(&output, 0, "Valid");
    let history = history(&dir);
    let first = |key: &str, value: &str| history.iter().find(|event| event[key] == value).unwrap();
    let seconds = |event: &Json| event["time"].as_f64().unwrap() / 1e9;
    let recovered = first("f", "recovered");
    let took = seconds(recovered) - seconds(first("value", "healed"));
    let recorded = recovered["value"]["seconds"].as_f64().unwrap();
    assert!(
        took > 5.0 && (took - recorded).abs() < 1.0,
        "{took} {recorded}"
    );
}

#[needs(namespaces)]
#[test]
fn a_broker_that_spins_in_more_processes_than_there_are_cores_is_stalled() {
    let spin =
        "for _ in $(seq $(($(nproc) * 2))); do timeout 14 sh -c 'while :; do :; done' & done";
    let script = format!("{spin}; {FREEZE}");
    let (_, output) = run_with(&script, "--time 6 --messages 1 --recovery-limit 4s", || {});
    assert_exit(&output, STALLED, "--recovery-limit");
}

#[needs(namespaces)]
#[test]
fn a_starved_broker_is_not_stalled() {
    let yield_cpu = "taskset -a -p 1 $$; chrt -a -i -p 0 $$";
    // Each busy loop weighs 340 times as much as a thread of the broker.
    let loops = "for _ in $(seq 12); do timeout 14 sh -c 'while :; do :; done' & done; wait";
    let mut load = None;
    let start_load = || {
        let mut command = Command::new("taskset");
        load = Some(command.args(["1", "sh", "-c", loops]).spawn().unwrap());
    };
    let flags = "--time 6 --messages 1 --recovery-limit 5s";
    let (dir, output) = run_with(yield_cpu, flags, start_load);
    load.unwrap().wait().unwrap();
    assert_exit(&output, 0, "Valid");
    let history = history(&dir);
    let starved = history
        .iter()
        .filter(|event| event["value"]["kind"] == "starved");
    let seconds: f64 = starved
        .filter_map(|event| event["value"]["seconds"].as_f64())
        .sum();
    assert!(seconds > 5.0, "{seconds}");
}
