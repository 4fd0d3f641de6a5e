//! Startup, shutdown, crash and restart, and how each failure is reported.

use std::io::{Read, Seek, SeekFrom, Write};
use std::net::{SocketAddr, TcpListener};
use std::process::Stdio;
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use super::requests::{fetch, is_served, one_record, produce, produce_error};
use super::running::{Running, command};
use crate::platform::{HOST, free_port};
use crate::support::raw_batch::stored;
use crate::support::wait::wait_until;

fn produce_one(running: &Running, value: &[u8]) -> Vec<u8> {
    let records = one_record(value);
    let response = running.connect().round_trip(&produce("t", &records));
    assert_eq!(produce_error("t", &response), 0);
    records
}

#[test]
fn acknowledged_records_survive_shutdown_and_crash_on_the_same_port() {
    let dir = tempfile::tempdir().unwrap();
    // Another test could be given an ephemeral port while this broker is down.
    let client = SocketAddr::from((HOST, free_port()));
    let admin = SocketAddr::from((HOST, free_port()));
    let mut running = Running::start_at(dir.path(), client, admin, &[]);
    running.topic("t");
    let first = produce_one(&running, b"before the stop");
    // Kept open across the restart: the port must be bound again despite a lingering connection.
    let mut held = running.connect();
    held.round_trip(&fetch("t"));
    let requested = Instant::now();
    running.terminate();
    running.wait_for_line("stopped clean=true");
    assert_eq!(running.ended().code(), Some(0));
    let complaints = |line: &&String| line.contains("WARN") || line.contains("ERROR");
    assert_eq!(running.log().iter().find(complaints), None);
    assert!(
        requested.elapsed() < Duration::from_secs(15),
        "{:?}",
        requested.elapsed()
    );

    let mut running = Running::start_at(dir.path(), client, admin, &[]);
    running.wait_until_led("t");
    let second = produce_one(&running, b"before the death");
    running.kill();

    let running = Running::start_at(dir.path(), client, admin, &[]);
    running.wait_until_led("t");
    let response = running.connect().round_trip(&fetch("t"));
    for (records, offset) in [(&first, 0), (&second, 1)] {
        // In any leader epoch: each start began a new one.
        let found = (0..4).any(|epoch| {
            let stored = stored(records, offset, epoch);
            response
                .windows(stored.len())
                .any(|window| window == stored)
        });
        assert!(found, "the record at {offset} is gone");
    }
}

#[test]
fn a_second_signal_stops_at_once() {
    let dir = tempfile::tempdir().unwrap();
    // Two of three voters are missing, so controlled shutdown waits for its timeout.
    let voters = "1@127.0.0.1:1,2@127.0.0.1:2,3@127.0.0.1:3";
    let mut running = Running::start(dir.path(), &["--voters", voters]);
    running.terminate();
    running.wait_for_line("stopping");
    let mut status = None;
    wait_until("it ends", || {
        running.terminate();
        status = running.try_ended();
        status.is_some()
    });
    // 0 if it was done before the second signal counted.
    assert!(
        matches!(status.unwrap().code(), Some(0 | 143)),
        "{status:?}"
    );
}

#[test]
fn health_gives_reasons_and_metrics_cover_every_component() {
    let dir = tempfile::tempdir().unwrap();
    let running = Running::start(dir.path(), &[]);
    running.topic("t");
    is_served(&mut running.connect(), "t");
    let (status, body) = running.get("/healthz");
    assert!(status.contains("200"), "{status} {body}");
    assert_eq!(body, r#"{"status":"ok","broker":1,"why":[]}"#);
    let (_, metrics) = running.get("/metrics");
    for series in [
        r#"broker_partition_log_end_offset{topic="t",partition="0"} 1"#,
        r#"broker_partition_high_watermark{topic="t",partition="0"} 1"#,
        r#"broker_partition_last_stable_offset{topic="t",partition="0"} 1"#,
        r#"broker_partition_isr_size{topic="t",partition="0"} 1"#,
        r#"broker_partition_is_leader{topic="t",partition="0"} 1"#,
        r#"broker_partition_leader_epoch{topic="t",partition="0"} 0"#,
        "# TYPE broker_partition_watermark_lag gauge",
        r#"broker_partition_watermark_stalled{topic="t",partition="0"} 0"#,
        r#"broker_partition_uncommitted_records{topic="t",partition="0"} 0"#,
        r#"broker_alarms_total{kind="watermark-stalled"} 0"#,
        r#"broker_alarms_total{kind="follower-behind"} 0"#,
        r#"broker_lock_contended_total{lock="wal-queue"}"#,
        r#"broker_lock_longest_hold_seconds{lock="wal-writer"}"#,
        r#"broker_lock_longest_hold_seconds{lock="wal-writer"}"#,
        "# TYPE broker_wal_group_commit_frames histogram",
        "# TYPE broker_wal_fsync_seconds histogram",
        r#"broker_request_seconds_count{listener="client",api="Produce"} 1"#,
        "broker_raft_is_leader{} 1",
        "# EOF",
    ] {
        assert!(metrics.contains(series), "{series} is missing in {metrics}");
    }
    assert!(running.get("/nothing").0.contains("404"));
    // The command reaches the controller, which rejects an election that would lose data.
    let admin = running.admin.to_string();
    let elect = |topic| {
        let (code, output) = run_to_exit(&["elect-unclean", "--admin", &admin, topic, "0", "1"]);
        (code, output)
    };
    let (code, output) = elect("t");
    assert!(
        code == Some(74) && output.contains("broker 1 leads it"),
        "{output}"
    );
    let (code, output) = elect("u");
    assert!(code == Some(74) && output.contains("no topic"), "{output}");
    assert_eq!(elect("a/b").0, Some(64));
    drop(running);

    let alone = tempfile::tempdir().unwrap();
    let voters = "1@127.0.0.1:1,2@127.0.0.1:2,3@127.0.0.1:3";
    let running = Running::start(alone.path(), &["--voters", voters]);
    let (status, body) = running.get("/healthz");
    assert!(status.contains("503"), "{status}");
    assert!(body.contains("not registered"), "{body}");
}

/// Returns the exit code and stderr.
fn run_to_exit(arguments: &[&str]) -> (Option<i32>, String) {
    let mut command = command(arguments);
    let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = command.spawn().expect("it can be started");
    // Do not wait forever for a broker that serves instead of exiting.
    let id = nix::unistd::Pid::from_raw(child.id().cast_signed());
    let (done, ended) = std::sync::mpsc::channel::<()>();
    let guard = std::thread::spawn(move || {
        if ended.recv_timeout(Duration::from_secs(60)) == Err(RecvTimeoutError::Timeout) {
            let _ = nix::sys::signal::kill(id, nix::sys::signal::SIGKILL);
        }
    });
    let output = child.wait_with_output().expect("it ends");
    drop(done);
    guard.join().expect("it does not panic");
    (
        output.status.code(),
        String::from_utf8(output.stderr).expect("text"),
    )
}

#[test]
fn usage_and_config_errors_exit_with_their_codes_and_a_fix() {
    let (code, text) = run_to_exit(&["--no-such-flag"]);
    assert_eq!(code, Some(64), "{text}");
    let (code, text) = run_to_exit(&["--durability", "sometimes", "--id", "-3"]);
    assert_eq!(code, Some(78), "{text}");
    assert!(
        text.contains("--durability") && text.contains("--id"),
        "{text}"
    );
    let (code, text) = run_to_exit(&["--log", "no=such=filter"]);
    assert_eq!(code, Some(78), "{text}");
    let help = command(&["--help"]).output().expect("it can be started");
    assert_eq!(help.status.code(), Some(0));
    assert!(
        String::from_utf8(help.stdout)
            .expect("text")
            .contains("Exit codes")
    );
}

#[test]
fn a_port_or_directory_in_use_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().display().to_string();
    let taken = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let (code, text) = run_to_exit(&["--data-dir", &data, "--client-listen", &address]);
    assert_eq!(code, Some(74), "{text}");
    assert!(
        text.contains("client-listen") && text.contains(&address),
        "{text}"
    );

    let running = Running::start(dir.path(), &[]);
    let (code, text) = run_to_exit(&["--data-dir", &data, "--client-listen", "127.0.0.1:0"]);
    assert_eq!(code, Some(74), "{text}");
    assert!(text.contains("in use by another process"), "{text}");
    drop(running);
}

#[test]
fn a_corrupt_log_is_reported_with_its_position_and_left_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let mut running = Running::start(dir.path(), &[]);
    running.topic("t");
    for _ in 0..3 {
        produce_one(&running, &[b'x'; 2000]);
    }
    running.terminate();
    assert_eq!(running.ended().code(), Some(0));
    let log = dir.path().join("log");
    let files = std::fs::read_dir(&log)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let largest = files
        .max_by_key(|path| path.metadata().unwrap().len())
        .unwrap();
    let mut file = std::fs::File::options()
        .read(true)
        .write(true)
        .open(&largest)
        .unwrap();
    // Two bits, because the checksum can locate a single flipped bit.
    let mut bytes = [0; 2];
    let middle = SeekFrom::Start(1000);
    file.seek(middle).unwrap();
    file.read_exact(&mut bytes).unwrap();
    file.seek(middle).unwrap();
    file.write_all(&bytes.map(|byte| byte ^ 1)).unwrap();
    let before = std::fs::read(&largest).unwrap();

    let data = dir.path().display().to_string();
    let any = "127.0.0.1:0";
    let (code, text) = run_to_exit(&["--data-dir", &data, "--client-listen", any]);
    assert_eq!(code, Some(74), "{text}");
    let name = largest.file_name().unwrap().to_string_lossy();
    assert!(
        text.contains(&*name) && text.contains("corrupt at byte"),
        "{text}"
    );
    assert!(
        std::fs::read(&largest).unwrap() == before,
        "the file was changed"
    );
    let (code, text) = run_to_exit(&["dump-log", &data]);
    assert_eq!(code, Some(74), "{text}");
}

#[test]
fn an_exchanged_log_and_another_brokers_log_are_refused() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    for dir in &dirs {
        let mut running = Running::start(dir.path(), &[]);
        running.topic("t");
        produce_one(&running, b"mine");
        running.terminate();
        assert_eq!(running.ended().code(), Some(0));
    }
    let data = dirs[0].path().display().to_string();
    let any = "127.0.0.1:0";
    let start = [
        "--data-dir",
        &data,
        "--client-listen",
        any,
        "--replication-listen",
        any,
        "--controller-listen",
        any,
        "--admin-listen",
        any,
    ];
    let other = ["--id", "2", "--voters", "2@127.0.0.1:1"];
    let (code, text) = run_to_exit(&[&start[..], &other].concat());
    assert_eq!(code, Some(78), "{text}");
    assert!(text.contains("is the log of broker 1"), "{text}");

    let [mine, yours] = [0, 1].map(|at: usize| dirs[at].path().join("log"));
    let aside = dirs[0].path().join("aside");
    std::fs::rename(&mine, &aside).unwrap();
    std::fs::rename(&yours, &mine).unwrap();
    let (code, text) = run_to_exit(&start);
    assert_eq!(code, Some(78), "{text}");
    assert!(text.contains("not the one with which"), "{text}");

    std::fs::rename(&mine, &yours).unwrap();
    std::fs::rename(&aside, &mine).unwrap();
    let running = Running::start(dirs[0].path(), &[]);
    running.wait_until_led("t");
}
