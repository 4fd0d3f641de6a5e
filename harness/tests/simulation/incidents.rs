//! From an invalid run to a bug report: incidents, `explain`, `bundle`, and live alarms.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;
use std::process::Command;

use serde_json::Value as Json;

use crate::ci::{read, step};

/// The leader loses the controller, shrinks its ISR by itself, and goes on acknowledging.
const ZOMBIE: &str = r#"
[run]
runtime = "sim"
seeded-bug = "zombie-self-isr"
partitions = 1
producers = 1
trickles = 0
members = 0
batch = 1
rate = 20
messages = 1
time = 7
broker-config = ["broker-session-timeout-ms=700", "replica-lag-time-max-ms=1500"]

[[fault]]
at-ms = 1_000
for-ms = 5_000
kind = "partition"
shape = "isolate"
only = ["controller"]
target = { role = "leader", partition = 0 }
"#;

fn text_of(dir: &Path, line: &str) -> (Option<i32>, String) {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    let output = harness.current_dir(dir).args(line.split(' ')).env_clear();
    let output = output.output().expect("the binary runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code(), text)
}

/// A folder whose `results/latest` has lost writes, and what that run printed.
fn failed_run() -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().expect("a folder");
    std::fs::write(dir.path().join("plan.toml"), ZOMBIE).expect("a schedule file");
    let (code, printed) = text_of(dir.path(), "--schedule plan.toml --seed 1");
    assert_eq!(code, Some(1), "{printed}");
    (dir, printed)
}

#[test]
fn an_incident_shows_the_replicas_and_quotes_the_logs_of_a_second_run() {
    let (dir, printed) = failed_run();
    assert!(
        printed.contains("Replicas at the end: At offset "),
        "{printed}"
    );
    let (_, quotes) = printed
        .split_once("From the brokers' logs:")
        .expect(&printed);
    let truncation = "broker 1: INFO truncating what the leader does not have";
    let mut truncations = quotes.lines().filter(|line| line.contains(truncation));
    assert!(
        truncations.any(|line| line.contains("partition=sim-")),
        "{printed}"
    );
    assert!(text_of(dir.path(), "explain").1.contains(truncation));
    assert!(read(dir.path(), "results/latest/report.html").contains(truncation));
    let verdict = read(dir.path(), "results/latest/verdict.json");
    assert!(
        !verdict.contains(truncation),
        "a verdict rests on the history alone"
    );
}

#[test]
fn an_incident_shows_the_write_that_was_lost_and_a_folder_without_requests_still_opens() {
    let (dir, printed) = failed_run();
    let dir = dir.path();
    let (_, requests) = printed.split_once("Requests:").expect(&printed);
    assert!(requests.contains("Produce v"), "{printed}");
    assert!(read(dir, "results/latest/report.html").contains("<figure class=\"requests\">"));

    std::fs::remove_file(dir.join("results/latest/requests.jsonl")).unwrap();
    let (code, explained) = text_of(dir, "explain");
    assert_eq!(code, Some(0), "{explained}");
    assert!(!explained.contains("Requests:"), "{explained}");
}

#[test]
fn a_stall_says_what_is_stuck_on_which_broker_since_when_and_with_which_response() {
    let dir = tempfile::tempdir().expect("a folder");
    let plan = ZOMBIE
        .replace("zombie-self-isr", "isr-never-shrinks")
        .replace(
            "time = 7",
            "time = 16\nfailover-limit = 10\nno-restart = true",
        )
        .replace("5_000", "14_000")
        .replace("controller", "replication")
        .replace(r#"role = "leader""#, r#"role = "follower""#);
    std::fs::write(dir.path().join("plan.toml"), plan).expect("a schedule file");
    let (_, printed) = text_of(dir.path(), "--schedule plan.toml --seed 1");
    let stuck = printed.lines().find(|line| line.contains("Stuck: "));
    let stuck = stuck.expect(&printed);
    for part in [
        "The last successful write to partition 0 (last led by broker 1) ended at ",
        "fault 1 (single-port network partition)",
        "The last offsets came from broker 1 at ",
    ] {
        assert!(stuck.contains(part), "{printed}");
    }
}

#[test]
fn every_output_tells_the_same_incident_and_the_next_step() {
    let (dir, printed) = failed_run();
    let dir = dir.path();
    let verdict: Json = serde_json::from_str(&read(dir, "results/latest/verdict.json")).unwrap();
    let [incident] = &verdict["incidents"].as_array().unwrap()[..] else {
        panic!("one event is one incident: {printed}");
    };
    assert!(verdict["anomalies"].as_object().unwrap().len() >= 3);
    let headline = incident["headline"].as_str().unwrap();
    assert!(headline.split(' ').count() < 20, "{headline}");
    let ending =
        "of partition 0 were lost after fault 1 (single-port network partition, broker 1).";
    assert!(headline.ends_with(ending), "{headline}");

    let (code, explained) = text_of(dir, "explain");
    assert_eq!(code, Some(0), "{explained}");
    let files = [
        "report.html",
        "summary.md",
        "junit.xml",
        "../index.html",
        "../summary.md",
    ];
    let files = files.map(|name| read(dir, &format!("results/latest/{name}")));
    for output in files.iter().chain([&printed, &explained]) {
        for step in incident["story"].as_array().unwrap() {
            let says = step["says"].as_str().unwrap();
            assert!(output.contains(says), "{says} is not in {output:.3000}");
        }
    }
    for command in [
        " explain results/",
        " shrink  results/",
        " bundle  results/",
    ] {
        assert!(printed.contains(command), "{printed}");
    }
    let (code, named) = text_of(dir, "explain results/latest inconsistent-offsets/2");
    assert!(code == Some(0) && !named.contains(headline), "{named}");
}

fn unpacked(archive: &Path) -> BTreeMap<String, Vec<u8>> {
    let file = std::fs::File::open(archive).expect("the archive");
    let mut tar = tar::Archive::new(flate2::read::GzDecoder::new(file));
    let entries = tar.entries().expect("it is a tar file").map(|entry| {
        let (mut entry, mut bytes) = (entry.expect("an entry"), Vec::new());
        entry.read_to_end(&mut bytes).expect("its contents");
        let path = entry.path().expect("its name").display().to_string();
        (path.replace("bug-report/", ""), bytes)
    });
    entries.collect()
}

#[test]
fn a_bundle_is_small_reproduces_the_failure_and_has_no_secret() {
    let (dir, _) = failed_run();
    let dir = dir.path();
    let run: Json = serde_json::from_str(&read(dir, "results/latest/run.json")).unwrap();
    let start: jiff::Timestamp = run["started"].as_str().unwrap().parse().unwrap();
    let at = |seconds| start + jiff::SignedDuration::from_secs(seconds);
    let log = format!(
        "{} INFO long before\n[{}] INFO near, sasl.password=hunter2\n\tat a stack trace\n\
         {} INFO long after\n",
        at(-600),
        at(3).strftime("%F %T,000"),
        at(600)
    );
    std::fs::create_dir_all(dir.join("results/latest/brokers")).unwrap();
    std::fs::write(dir.join("results/latest/brokers/1.log"), log).unwrap();

    let (code, result, errors) = step(dir, "bundle results/latest --output bug.tar.gz");
    assert_eq!(code, 0, "{errors}");
    assert!(result["bytes"].as_u64() < Some(500_000), "{result}");
    let files = unpacked(&dir.join("bug.tar.gz"));
    let text = |name: &str| String::from_utf8_lossy(&files[name]).into_owned();
    assert!(text("README.md").contains("cut broker 1 off from the controller"));
    assert!(
        files["incident.png"].starts_with(b"\x89PNG") && text("settings.json").contains("acks")
    );
    assert!(files["requests.png"].starts_with(b"\x89PNG"));
    assert!(text("requests.jsonl").contains(r#""api":"Produce""#));
    let log = text("brokers/1.log");
    assert!(
        log.contains("near") && log.contains("stack trace") && !log.contains("long"),
        "{log}"
    );
    assert!(files.keys().all(|name| !text(name).contains("hunter2")));
    for (name, command) in [("witness.jsonl", "check"), ("schedule.toml", "--schedule")] {
        std::fs::write(dir.join(name), &files[name]).unwrap();
        let (code, printed) = text_of(dir, &format!("{command} {name}"));
        assert_eq!(code, Some(1), "{name}: {printed}");
    }
}

#[test]
fn a_valid_run_or_no_run_has_nothing_to_explain_or_to_bundle() {
    let dir = tempfile::tempdir().expect("a folder");
    for command in ["explain", "bundle"] {
        let (code, printed) = text_of(dir.path(), command);
        assert!(
            code == Some(65) && printed.contains("results/latest"),
            "{printed}"
        );
    }
    let (code, printed) = text_of(dir.path(), "--runtime sim --nemesis none --time 2 --seed 1");
    assert!(code == Some(0) && !printed.contains("next:"), "{printed}");
    for command in ["explain", "bundle"] {
        let (code, printed) = text_of(dir.path(), command);
        assert!(code == Some(64) && printed.contains("Valid: "), "{printed}");
    }
}

#[test]
fn fail_fast_stops_at_a_stale_high_watermark_and_not_without_one() {
    let dir = tempfile::tempdir().expect("a folder");
    let flags = "--runtime sim --fail-fast --time 40 --messages 100 --seed 1";
    let buggy = format!("{flags} --nemesis none --seeded-bug hw-sync-5s");
    let (code, printed) = text_of(dir.path(), &buggy);
    assert!(
        code == Some(1) && printed.contains("stale-watermark"),
        "{printed}"
    );
    let history = read(dir.path(), "results/latest/history.jsonl");
    let stopped = history.lines().find(|it| it.contains(r#""interrupted""#));
    let stopped: Json = serde_json::from_str(stopped.expect("it stopped early")).unwrap();
    assert!(stopped["time"].as_u64() < Some(15_000_000_000), "{stopped}");

    let (code, printed) = text_of(dir.path(), &format!("{flags} --nemesis random --overlap"));
    assert!(code == Some(0) && !printed.contains("ALARM"), "{printed}");
}
