//! Verdicts on an external cluster: a healthy broker is not blamed, and a vacuous run
//! explains why.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Output, Stdio};

use serde_json::{Value as Json, json};

use crate::addresses::free_port;
use crate::support::{HARNESS, assert_exit, assert_runs, harness, run, stored, stored_text, until};

pub const SMALL: &str = "--seed 1 --time 1 --messages 200 --batch 100 --size 100..200 --trickles 0 \
                         --producers 1 --consumers 1 --partitions 1";

/// The command line of a single broker that listens at `port`.
fn broker_words(port: u16, admin: u16, more: &str) -> String {
    let [replication, controller] = [(); 2].map(|()| free_port());
    format!(
        "broker --data-dir=data --client-listen=127.0.0.1:{port} \
         --replication-listen=127.0.0.1:{replication} --controller-listen=127.0.0.1:{controller} \
         --voters=1@127.0.0.1:{controller} --admin-listen=127.0.0.1:{admin} {more}"
    )
}

/// A single broker, killed when this is dropped.
pub struct Broker {
    process: Child,
    dir: tempfile::TempDir,
    pub port: u16,
}

impl Broker {
    pub fn start(more: &str) -> Self {
        Self::start_at(free_port(), more)
    }

    pub fn start_at(port: u16, more: &str) -> Self {
        let (dir, admin) = (tempfile::tempdir().expect("temp dir"), free_port());
        let mut command = harness(&broker_words(port, admin, more));
        command
            .current_dir(dir.path())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let process = command.spawn().expect("the binary runs");
        let broker = Self { process, dir, port };
        until("a broker that is ready", || {
            let Ok(mut admin) = TcpStream::connect(("127.0.0.1", admin)) else {
                return false;
            };
            let mut response = String::new();
            let request = b"GET /healthz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
            let asked = admin
                .write_all(request)
                .and_then(|()| admin.read_to_string(&mut response));
            asked.is_ok() && response.starts_with("HTTP/1.1 200")
        });
        broker
    }

    pub fn out(&self) -> PathBuf {
        self.dir.path().join("results")
    }

    pub fn run(&self, flags: &str) -> Output {
        run(
            &format!("--bootstrap 127.0.0.1:{} {flags}", self.port),
            &self.out(),
        )
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = (self.process.kill(), self.process.wait());
    }
}

/// Writes a driver for a single broker, and returns the flags of a small run on it.
fn driver(dir: &Path, stop: &str) -> String {
    let port = free_port();
    let text = format!(
        "keeps-data = true\n\
         [commands]\nstart = '{HARNESS} {} >>log 2>&1 & echo $! >pid'\nstop = '{stop}'\n\
         kill = 'kill -KILL $(cat pid)'\n[[node]]\nid = 1\naddress = '127.0.0.1:{port}'\n",
        broker_words(port, free_port(), "")
    );
    let path = dir.join("driver.toml");
    std::fs::write(&path, text).expect("written");
    format!("--driver {} {SMALL}", path.display())
}

/// Asserts that `harness check` and the history alone give the last run's verdict.
fn assert_checks_agree(out: &Path) {
    let stored = stored(out, "verdict.json");
    for path in ["latest", "latest/history.jsonl"] {
        let output = harness("check --json").arg(out.join(path)).output();
        let checked: Json = serde_json::from_slice(&output.expect("it runs").stdout).expect("JSON");
        assert_eq!(checked["sentence"], stored["sentence"]);
    }
}

#[test]
fn the_history_states_the_settings_in_force_and_inherited_retention_is_no_loss() {
    let broker = Broker::start(
        "--durability=replicated --log-retention-bytes=50000 --log-segment-bytes=16384 \
         --log-retention-check-interval-ms=100",
    );
    let output =
        broker.run("--seed 1 --time 3 --messages 3000 --batch 100 --size 200 --partitions 1");
    assert_exit(&output, 0, "replication was not tested");
    assert_exit(&output, 0, "removed by retention");
    assert_exit(&output, 0, "not checked: ");
    let config = &stored(&broker.out(), "run.json")["config"];
    let stated = ["brokers", "replication-factor", "min-isr", "durability"].map(|it| &config[it]);
    assert_eq!(stated, [&json!(1), &json!(1), &json!(1), &Json::Null]);
    assert_eq!(config["topic-config"]["retention.bytes"], "50000");
    for file in ["report.html", "summary.md", "junit.xml", "verdict.json"] {
        let text = stored_text(&broker.out(), file);
        assert!(text.contains("there were no transactions"), "{file}");
    }
}

#[test]
fn consumers_that_wait_for_large_fetches_do_not_stall_a_run() {
    let lingering = "--client-config fetch.min.bytes=65536 --client-config fetch.max.wait.ms=5000";
    assert_exit(
        &Broker::start("").run(&format!("{SMALL} {lingering}")),
        0,
        "Valid",
    );
}

#[test]
fn a_run_that_proves_nothing_says_why() {
    let broker = Broker::start("");
    let output = broker.run(&format!("{SMALL} --topic-config=max.message.bytes=100"));
    assert_exit(&output, 3, "the most frequent producer error");
    let history = stored_text(&broker.out(), "history.jsonl");
    assert!(!history.contains(r#""value":"healed""#), "it went on");
    assert_checks_agree(&broker.out());
    for (flag, reason) in [
        ("--topic-config=retention.ms=soon", "retention.ms"),
        ("--min-insync-replicas=2", "--min-insync-replicas 2"),
    ] {
        assert_exit(&broker.run(&format!("{SMALL} {flag}")), 5, "Infrastructure");
        let verdict = stored(&broker.out(), "verdict.json");
        assert!(
            verdict["sentence"].to_string().contains(reason),
            "{verdict}"
        );
        assert_checks_agree(&broker.out());
    }
}

#[test]
fn an_advertised_address_that_cannot_be_reached_is_named_and_the_run_can_be_replayed() {
    let elsewhere = format!("127.0.0.1:{}", free_port());
    let broker = Broker::start(&format!("--client-advertised={elsewhere}"));
    std::fs::write(broker.dir.path().join("client.properties"), "linger.ms=1").expect("written");
    let flags = format!(
        "--bootstrap 127.0.0.1:{} --client-config-file client.properties",
        broker.port
    );
    let named = format!("broker 1 advertises {elsewhere}");
    assert_runs(harness(&flags).current_dir(&broker.dir), 5, &named);
    let replay = format!("replay {} --dry-run", broker.out().join("latest").display());
    assert_exit(&run(&replay, &broker.out()), 0, "");
}

#[test]
fn a_broker_that_does_not_shut_down_draws_a_warning_only() {
    let dir = tempfile::tempdir().expect("temp dir");
    let output = run(&driver(dir.path(), "true"), &dir.path().join("results"));
    assert_exit(&output, 0, "warning: broker 1 did not shut down");
}

#[test]
fn a_second_run_is_refused_and_a_killed_one_accuses_nobody() {
    let dir = tempfile::tempdir().expect("temp dir");
    let flags = driver(dir.path(), "kill $(cat pid)");
    let out = dir.path().join("results");
    let mut command = harness(&flags.replace("--time 1 ", "--time 600 "));
    command
        .arg("--out")
        .arg(&out)
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    let mut first = command.spawn().expect("the binary runs");
    until("an acknowledgement", || {
        let history = std::fs::read_to_string(out.join("latest/history.jsonl"));
        history.is_ok_and(|text| text.contains(r#""type":"ok","f":"send""#))
    });
    let second = run(&flags, &dir.path().join("other"));
    first
        .kill()
        .and_then(|()| first.wait())
        .expect("it is killed");
    // It stops the broker that the first run started.
    run("heal", &out);
    assert_exit(&second, 64, "another run is using the broker");
    assert_runs(harness("check").arg(out.join("latest")), 2, "was killed");
}

#[test]
fn the_disks_of_a_correct_broker_are_read_with_every_codec() {
    for codec in ["gzip", "snappy", "lz4", "zstd"] {
        let out = tempfile::tempdir().expect("temp dir");
        let flags = format!(
            "{SMALL} --runtime local --brokers 1 --nemesis none --members 0 --no-restart \
             --topic-config compression.type={codec} --client-config compression.type={codec}"
        );
        assert_exit(&run(&flags, out.path()), 0, "nothing was lost");
        let history = stored_text(out.path(), "history.jsonl");
        assert!(history.contains(r#""records":[[0,"#), "{codec}");
    }
}
