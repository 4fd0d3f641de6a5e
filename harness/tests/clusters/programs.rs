//! A user's programs under faults: the examples of `docs/applications.md`, commands that misbehave,
//! and Kafka's verifiable clients.
//!
//! The examples need a Python with `confluent-kafka` (`CLIENTS_PYTHON`), or a JDK and the jars of
//! `broker/compat/get-kafka` (`KAFKA_LIBS`).

use std::io::{BufRead as _, BufReader};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use checker_history::fatal_errors::{Api, Judgement, kafka_names};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;
use tempfile::tempdir;
use test_needs::needs;

use crate::support::{assert_exit, harness, healed_faults, schedule, stored, stored_text, until};
use crate::verdicts::Broker;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples");
const QUICK: &str = "--nemesis none --time 1 --messages 100 --no-restart";

fn exec(flags: &str, out: &Path, words: &[&str]) -> Command {
    let mut command = harness(&format!("exec --runtime local {flags}"));
    command.arg("--out").arg(out).arg("--").args(words);
    command
}

fn run(flags: &str, out: &Path, words: &[&str]) -> Output {
    exec(flags, out, words).output().expect("the binary runs")
}

/// The flag for faults of (kind, start, duration) in milliseconds; a kill hits a leader.
fn faults(dir: &Path, faults: &[(&str, u64, u64)]) -> String {
    let (mut text, mut end) = (String::new(), 0);
    for (kind, at_ms, for_ms) in faults {
        text += &format!("[[fault]]\nat-ms = {at_ms}\nfor-ms = {for_ms}\nkind = '{kind}'\n");
        if *kind == "kill" {
            text += "target = { role = 'leader', partition = 0 }\n";
        }
        end = at_ms + for_ms;
    }
    text += &format!("[run]\ntime = {}\n", end / 1_000 + 2);
    let path = dir.join("faults.toml");
    std::fs::write(&path, text).expect("written");
    format!("--schedule {}", path.display())
}

fn python() -> String {
    std::env::var("CLIENTS_PYTHON").unwrap_or("python3".to_owned())
}

fn java() -> String {
    let libs = std::env::var("KAFKA_LIBS").expect("KAFKA_LIBS names Kafka's jars");
    format!("java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp {libs}/*")
}

/// The mock cluster can return no error for Metadata and OffsetForLeaderEpoch.
#[needs(confluent_kafka, java)]
#[test]
fn no_code_that_the_checker_ignores_reaches_an_application() {
    let apis = Api::ALL.iter().copied();
    let mut pairs = String::new();
    for api in apis.filter(|api| !matches!(api, Api::Metadata | Api::OffsetForLeaderEpoch)) {
        for code in kafka_names().filter(|code| api.judgement(code) == Judgement::NotFatal) {
            pairs += &format!("{} {code}\n", api.name());
        }
    }
    let dir = tempdir().expect("a folder");
    let input = dir.path().join("pairs");
    std::fs::write(&input, pairs).expect("written");
    let mut compare = Command::new(python());
    compare.arg(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../ci/fatal-errors/compare.py"
    ));
    compare.stdin(std::fs::File::open(input).expect("it is there"));
    let output = compare.output().expect("Python runs");
    assert_exit(&output, 0, "");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "");
}

/// The second kill comes while the service works off the backlog of the first.
const TWO_KILLS: [(&str, u64, u64); 2] = [
    ("application-kill", 500, 3_000),
    ("application-kill", 6_500, 500),
];

#[needs(confluent_kafka)]
#[test]
fn a_service_that_commits_first_is_blamed_for_lost_records() {
    let (python, dir) = (python(), tempdir().unwrap());
    // On a busy machine the service may not have resumed by the second kill.
    let third = [("application-kill", 13_000, 500)];
    let faults = faults(dir.path(), &[&TWO_KILLS[..], &third].concat());
    let flags = format!("{faults} --guarantee at-least-once --input-rate 250 --recovery-limit 8");
    let service = format!("{EXAMPLES}/commits_first.py");
    let output = run(&flags, dir.path(), &[&python, &service]);
    assert_exit(&output, 1, "Invalid: the application lost ");
    let verdict = stored(dir.path(), "verdict.json");
    let anomalies = Vec::from_iter(verdict["anomalies"].as_object().unwrap().keys());
    assert_eq!(anomalies, ["missing-output"]);
    let incident = &verdict["incidents"][0];
    assert_eq!(incident["blame"], "application");
    assert!(
        incident["headline"]
            .as_str()
            .unwrap()
            .ends_with("(application kill).")
    );
}

#[needs(confluent_kafka)]
#[test]
fn the_corrected_service_delivers_at_least_once() {
    let (python, dir) = (python(), tempdir().unwrap());
    let more = [
        ("application-pause", 8_500, 500),
        ("application-stop", 9_500, 500),
    ];
    let faults = faults(dir.path(), &[TWO_KILLS, more].concat());
    let flags = format!("{faults} --guarantee at-least-once --in-order");
    let service = format!("{EXAMPLES}/commits_last.py");
    let output = run(&flags, dir.path(), &[&python, &service]);
    assert_exit(&output, 0, "inputs at least once, in order");
    assert_eq!(healed_faults(dir.path()).len(), 4);
}

#[needs(confluent_kafka)]
#[test]
fn the_group_of_a_static_member_is_removed_from_an_external_cluster() {
    let python = python();
    let broker = Broker::start("");
    let flags = "--nemesis none --time 1 --messages 100 --guarantee at-least-once";
    let mut command = harness(&format!(
        "exec --bootstrap 127.0.0.1:{} {flags}",
        broker.port
    ));
    command.arg("--out").arg(broker.out()).args(["--", &python]);
    let output = command
        .arg(format!("{EXAMPLES}/commits_last.py"))
        .output()
        .unwrap();
    assert_exit(&output, 0, "inputs at least once");
    let progress = String::from_utf8_lossy(&output.stderr);
    assert!(!progress.contains("left on the cluster"), "{progress}");
}

#[test]
fn a_bundle_has_the_log_of_a_failed_command_and_not_its_secrets() {
    let dir = tempdir().unwrap();
    let script = "export API_TOKEN=hunter2\n: --password 'hunter3'\necho failing; exit 7";
    let words = ["sh", "-c", script];
    assert_exit(&run(QUICK, dir.path(), &words), 1, "exited with code 7");
    let latest = dir.path().join("latest");
    assert_exit(
        &harness("bundle").arg(&latest).output().unwrap(),
        0,
        "application.log",
    );
    let mut tar = Command::new("tar");
    let files = tar
        .arg("-xzOf")
        .arg(latest.join("bug-report.tar.gz"))
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&files.stdout);
    assert!(text.contains("failing\n") && text.contains("API_TOKEN="));
    assert!(!text.contains("hunter"));
}

#[needs(java)]
#[test]
fn kafka_streams_delivers_exactly_once_while_it_and_a_broker_are_killed() {
    let (java, dir) = (java(), tempdir().unwrap());
    let faults = faults(
        dir.path(),
        &[("kill", 500, 4_000), ("application-kill", 6_500, 500)],
    );
    // Beside other tests the JVM starts slowly, and must not meet a large backlog.
    let flags =
        format!("{faults} --guarantee exactly-once --in-order --recovery-limit 90 --input-rate 30");
    let line = format!(
        "{java} -Djava.io.tmpdir={} {EXAMPLES}/Orders.java",
        dir.path().display()
    );
    let output = run(&flags, dir.path(), &Vec::from_iter(line.split(' ')));
    assert_exit(&output, 0, "inputs exactly once, in order");
    assert_eq!(
        healed_faults(dir.path()),
        [json!("kill"), json!("application-kill")]
    );
}

/// `ci/nightly java` runs them on the correct broker.
#[needs(java)]
#[test]
fn javas_clients_catch_a_seeded_bug() {
    let (java, dir) = (java(), tempdir().unwrap());
    let faults = schedule(dir.path(), &[("partition", "leader", 4_000)]);
    let flags = "--runtime local --producers 1 --consumers 1 --partitions 3 --messages 2000";
    let mut command = harness(&format!("{flags} --seeded-bug acks-all-as-1"));
    command.arg("--schedule").arg(&faults);
    command.arg("--out").arg(dir.path());
    for (flag, class) in [("producer", "Producer"), ("consumer", "Consumer")] {
        let class = format!("org.apache.kafka.tools.Verifiable{class}");
        command.arg(format!("--verifiable-{flag}={java} {class}"));
    }
    assert_exit(&command.output().expect("the binary runs"), 1, "Invalid: ");
    let history = stored_text(dir.path(), "history.jsonl");
    assert!(history.contains(r#""assigned":true"#), "no consumer joined");
    // Whether a message is also lost depends on what was in flight when the leader was isolated.
    let anomalies = &stored(dir.path(), "verdict.json")["anomalies"];
    assert!(anomalies.get("stale-watermark").is_some(), "{anomalies}");
}

#[test]
fn a_verifiable_client_that_does_not_start_is_a_failure_of_the_test_bed() {
    let dir = tempdir().unwrap();
    let mut command = harness("--runtime local --nemesis none");
    command.arg("--verifiable-producer=sh -c 'echo unknown option >&2; exit 3'");
    let output = command.arg("--out").arg(dir.path()).output().unwrap();
    assert_exit(&output, 5, "exited with code 3 before its first send");
    assert_eq!(
        stored_text(dir.path(), "producer-0.log"),
        "unknown option\n"
    );
}

#[test]
fn a_verifiable_consumer_that_joins_and_reads_nothing_stalls_the_run() {
    let dir = tempdir().unwrap();
    let script = r#"echo {\"name\": \"partitions_assigned\"}; sleep 600"#;
    let mut command = harness(&format!(
        "--runtime local {QUICK} --batch 10 --recovery-limit 3 --members 2"
    ));
    command.arg(format!("--verifiable-consumer=sh -c '{script}'"));
    let output = command.arg("--out").arg(dir.path()).output().unwrap();
    assert_exit(&output, 4, "reported nothing for");
}

#[test]
fn spare_verifiable_consumers_are_judged_by_the_progress_of_their_group() {
    let dir = tempdir().unwrap();
    let script = r#"echo {\"name\": \"partitions_assigned\"}; sleep 600"#;
    let mut command = harness(&format!(
        "--runtime local {QUICK} --batch 10 --recovery-limit 3 --members 2 --partitions 1"
    ));
    command.arg(format!("--verifiable-consumer=sh -c '{script}'"));
    let output = command.arg("--out").arg(dir.path()).output().unwrap();
    assert_exit(&output, 4, "the verifiable consumers stayed at offset 0");
}

#[needs(kcat)]
#[test]
fn a_verifiable_producer_that_never_completes_some_sends_stalls_the_run() {
    let dir = tempdir().unwrap();
    let script = r#"brokers=$2 topic=$4
        while [ "$1" != --value-prefix ]; do shift; done
        for number in $(seq 0 2 9999); do
          echo "$2.$number" | kcat -P -b $brokers -t $topic -p 0 || exit
          printf '{"name":"producer_send_success","value":"%s","partition":0}\n' "$2.$number"
          sleep 0.1
        done"#;
    let path = dir.path().join("producer.sh");
    std::fs::write(&path, script).unwrap();
    let mut command = harness(&format!(
        "--runtime local --brokers 1 {QUICK} --producers 1 --rate 50 --recovery-limit 6"
    ));
    command.arg(format!("--verifiable-producer=sh {}", path.display()));
    let output = command.arg("--out").arg(dir.path()).output().unwrap();
    assert_exit(&output, 4, "without a success or an error");
}

#[test]
fn a_command_that_cannot_work_gets_a_verdict_that_says_why() {
    let dir = tempdir().unwrap();
    let pipeline = format!("{QUICK} --guarantee at-least-once --recovery-limit 3 --start-limit 10");
    let limited = format!("{QUICK} --exit-within 1");
    for (flags, words, code, says) in [
        (
            QUICK,
            &["no-such-program"][..],
            64,
            "no program `no-such-program`",
        ),
        (
            QUICK,
            &["sh", "-c", "exit 7"],
            1,
            "the command exited with code 7",
        ),
        ("--nemesis kill", &["true"], 3, "0 of 3 scheduled faults"),
        (
            &pipeline,
            &["true"],
            5,
            "exited with code 0 before the first fault",
        ),
        (
            &pipeline,
            &["sleep", "600"],
            5,
            "wrote nothing to $OUTPUT_TOPIC within the start limit of 10s (--start-limit)",
        ),
        (
            &limited,
            &["sleep", "600"],
            4,
            "the command did not end in time",
        ),
    ] {
        let output = run(&format!("{flags} --seed 1"), dir.path(), words);
        assert_exit(&output, code, says);
    }
}

/// Starts a daemon and a child, and writes their ids and the cluster's address to the file `$0`.
const SPAWNS: &str = r#"(setsid sleep 600 & echo $! >"$0.new"); sleep 600 &
echo $! $KAFKA_BOOTSTRAP_SERVERS >>"$0.new"; mv "$0.new" "$0""#;

fn survivors(file: &Path) -> usize {
    let text = std::fs::read_to_string(file).expect("the command has run");
    assert!(text.contains(":9092,"), "{text}");
    let is_alive = |pid: &&str| Path::new("/proc").join(pid).join("exe").exists();
    text.split_whitespace().take(2).filter(is_alive).count()
}

#[test]
fn a_command_that_floods_and_leaves_children_has_a_bounded_log_and_no_survivor() {
    let dir = tempdir().unwrap();
    let (file, script) = (
        dir.path().join("pids"),
        format!("{SPAWNS}; yes | head -c 50000000"),
    );
    let output = run(
        QUICK,
        dir.path(),
        &["sh", "-c", &script, file.to_str().unwrap()],
    );
    assert_exit(&output, 0, "Valid: the command exited with code 0");
    assert_exit(&output, 0, "the application's records were not checked");
    assert_eq!(survivors(&file), 0);
    let log = stored_text(dir.path(), "application.log");
    assert!(log.len() < 5 << 20 && log.contains("bytes of output are left out"));
}

#[test]
fn a_killed_harness_leaves_no_process_of_the_command() {
    let dir = tempdir().unwrap();
    let (file, script) = (dir.path().join("pids"), format!("{SPAWNS}; wait"));
    let mut command = exec(
        QUICK,
        dir.path(),
        &["sh", "-c", &script, file.to_str().unwrap()],
    );
    let mut harness = command.stderr(Stdio::null()).spawn().unwrap();
    until("the command's start", || file.exists());
    assert_eq!(survivors(&file), 2);
    harness.kill().and_then(|()| harness.wait()).unwrap();
    until("the end of its processes", || survivors(&file) == 0);
}

#[test]
fn without_a_command_the_cluster_stays_up_until_it_is_interrupted() {
    let dir = tempdir().unwrap();
    let mut command = exec("", dir.path(), &[]);
    let mut harness = command
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(harness.stdout.take().unwrap()).lines();
    let line = lines.next().unwrap().unwrap();
    let addresses = line.strip_prefix("KAFKA_BOOTSTRAP_SERVERS=").expect(&line);
    let reachable = || {
        addresses
            .split(',')
            .filter(|it| TcpStream::connect(it).is_ok())
            .count()
    };
    assert_eq!(reachable(), 3);
    kill(Pid::from_raw(harness.id().cast_signed()), Signal::SIGINT).unwrap();
    assert_eq!(harness.wait().unwrap().code(), Some(0));
    assert_eq!(reachable(), 0);
}

#[test]
fn an_acknowledgement_without_an_offset_counts_beside_an_error() {
    let dir = tempdir().unwrap();
    let script = r#"while [ "$1" != --value-prefix ]; do shift; done
        say() { printf '{"name":"producer_send_%s","value":"%s","partition":0}\n' "$@"; }
        say error "$2.0" success "$2.1"; sleep 1; say error "$2.2"; exec sleep 600"#;
    let path = dir.path().join("producer.sh");
    std::fs::write(&path, script).unwrap();
    let mut command = harness(&format!(
        "--runtime local --brokers 1 {QUICK} --producers 1 --recovery-limit 3"
    ));
    command.arg(format!("--verifiable-producer=sh {}", path.display()));
    let output = command.arg("--out").arg(dir.path()).output().unwrap();
    assert_exit(&output, 1, "1 acknowledged message of partition 0 was lost");
}

#[needs(confluent_kafka)]
#[test]
fn outputs_that_all_name_one_input_are_quoted_as_a_wrong_set_up() {
    let script = r#"
import os, time, confluent_kafka
producer = confluent_kafka.Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
for number in range(100):
    producer.produce(os.environ["OUTPUT_TOPIC"], '{"type":"int32","payload":%d}' % number)
producer.flush()
time.sleep(600)"#;
    let (dir, flags) = (
        tempdir().unwrap(),
        format!("{QUICK} --brokers 1 --guarantee exactly-once"),
    );
    let output = run(&flags, dir.path(), &[&python(), "-c", script]);
    assert_exit(&output, 5, r#"`{"type":"int32","payload":"#);
    assert_eq!(stored(dir.path(), "verdict.json")["anomalies"], json!({}));
}
