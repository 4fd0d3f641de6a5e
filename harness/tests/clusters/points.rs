//! Faults at the points of real brokers' disks, holds, the ledger of a hunt, and suspicions.

use std::path::{Path, PathBuf};
use std::process::Output;

use serde_json::Value as Json;
use test_needs::needs;

use crate::support::{HARNESS, assert_exit, harness, healed_faults, run, stored, stored_text};

const SMALL: &str = "--runtime namespaces --messages 100 --batch 10 --size 1000 --rate 200 \
                     --producers 1 --partitions 1 --members 0 --no-restart --delivery-timeout 5 \
                     --broker-config wal-roll-bytes=65536";
const SOLE_BROKER: &str = "--brokers 1";
/// The broker has created a file of its log, and syncs the directory before it writes the header.
const NEW_FILE: &str = "fsync /log";

fn crash(kind: &str, at_ms: u32, point: &str) -> String {
    let torn = match kind {
        "power-loss-at-point" => "torn = true",
        _ => "",
    };
    format!(
        "[[fault]]\nat-ms = {at_ms}\nfor-ms = 300\nkind = '{kind}'\npoints = ['{point}']\n\
         within-ms = 5_000\n{torn}\n"
    )
}

/// The arguments of a run with these faults.
fn with_faults(dir: &Path, seconds: u32, faults: &str, flags: &str) -> String {
    let path = dir.join("faults.toml");
    std::fs::write(&path, format!("[run]\ntime = {seconds}\n{faults}")).expect("written");
    format!("{SMALL} --schedule {} {flags}", path.display())
}

#[needs(namespaces, fuse)]
#[test]
fn a_correct_cluster_survives_each_fault_at_a_point() {
    let dir = tempfile::tempdir().expect("temp dir");
    let out = dir.path();
    let faults = [
        "[[fault]]\nat-ms = 500\nfor-ms = 1_000\nkind = 'park-at-point'\n\
         points = ['write *.wal']\npark-ms = 200\n",
        &crash("kill-at-point", 2_000, NEW_FILE),
        &crash("power-loss-at-point", 5_000, "fsync *.wal"),
        &crash("io-error-at-point", 8_000, "write *.wal"),
    ];
    let output = run(&with_faults(out, 11, &faults.concat(), ""), out);
    assert_exit(&output, 0, "Valid");
    assert_eq!(healed_faults(out).len(), faults.len());
    let executed = &stored(out, "schedule.json")["executed"];
    let parked = executed[0]["measured"]["verified"]["parked"].as_object();
    let parked = Vec::from_iter(parked.expect("the points").keys());
    assert!(parked[0].starts_with("write /log/N.wal ["), "{parked:?}");
    assert_eq!(executed[1]["measured"]["about"]["path"], "/log");
    assert_eq!(executed[1]["targets"].as_array().map(Vec::len), Some(1));
}

#[needs(namespaces, fuse)]
#[test]
fn a_bug_in_a_window_of_microseconds_is_caught_at_its_point() {
    let dir = tempfile::tempdir().expect("temp dir");
    let out = dir.path();
    let flags = format!("{SOLE_BROKER} --seeded-bug empty-file-refused");
    let faults = crash("kill-at-point", 1_000, NEW_FILE);
    let output = run(&with_faults(out, 3, &faults, &flags), out);
    assert_exit(&output, 4, "the file's header is not right");
    assert_exit(&output, 4, "killed broker 1 at `fsync /log [");
}

#[needs(namespaces, fuse)]
#[test]
fn a_parked_write_shows_an_acknowledgement_that_precedes_it() {
    let dir = tempfile::tempdir().expect("temp dir");
    let out = dir.path();
    let faults = "[[chain]]\nat-ms = 1_000\n\
         [[chain.fault]]\nkind = 'park-at-point'\npoints = ['write *.wal']\npark-ms = 10_000\n\
         until = 'last-fault'\nfor-ms = 1\n\
         [[chain.fault]]\nwhen = 'held'\nwait-ms = 300\nkind = 'kill'\nfor-ms = 300\n\
         target = { role = 'node', node = 1 }\n";
    let with = |bug: &str| {
        let flags = format!("{SOLE_BROKER} --acks 1 {bug}");
        run(&with_faults(out, 3, faults, &flags), out)
    };
    assert_exit(&with("--seeded-bug ack-before-append"), 1, "lost");
    assert_exit(&with(""), 0, "Valid");
}

#[needs(namespaces, fuse)]
#[test]
fn a_point_that_never_occurs_makes_the_run_vacuous_and_the_nearest_are_listed() {
    let dir = tempfile::tempdir().expect("temp dir");
    let out = dir.path();
    let faults = crash("kill-at-point", 500, "write /log/N.wall").replace("5_000", "500");
    let mut command = harness(&with_faults(out, 2, &faults, SOLE_BROKER));
    let output = command.arg("--out").arg(out).output().expect("it runs");
    assert_exit(&output, 3, "the nearest points are `write /log/N.wal [");
}

#[needs(namespaces, fuse)]
#[test]
fn a_hunt_learns_points_and_a_later_one_continues_its_ledger() {
    let dir = tempfile::tempdir().expect("temp dir");
    let out = dir.path();
    let ledger = out.join("ledger.json");
    // No kill is aimed at a read. It would wait in vain for this made-up point.
    let earlier = r#"{"format": 1, "points": {"read /earlier [thread]": {"parks": 9}}}"#;
    std::fs::write(&ledger, earlier).expect("written");
    let flags = format!(
        "hunt --runtime namespaces {SOLE_BROKER} --for 1h --runs 1 --seed 1 --no-conform --json \
         --nemesis kill-at-point --workloads-per-run 1 --no-restart --ledger {}",
        ledger.display()
    );
    let output = run(&flags, out);
    assert_exit(&output, 0, "");
    let summary: Json = serde_json::from_slice(&output.stdout).expect("JSON");
    assert!(summary["points"]["crashed"].as_u64() > Some(1), "{summary}");
    let ledger = std::fs::read_to_string(ledger).expect("it is there");
    let ledger: Json = serde_json::from_str(&ledger).expect("JSON");
    let points = ledger["points"].as_object().expect("points");
    assert_eq!(points["read /earlier [thread]"]["parks"], 9);
    assert_eq!(summary["points"]["seen"], points.len());
}

/// Writes the target file of a broker that logs a suspicious line when it starts.
fn suspicious_target(out: &Path) -> PathBuf {
    let file = crate::target_file::write(out, Path::new(HARNESS), None);
    let script = "echo slot 17 is out of sorts; exec \"$0\" \"$@\"";
    let wrapped = format!("suspicious = ['slot * sorts']\nentrypoint = ['sh', '-c', '{script}', ");
    let text = std::fs::read_to_string(&file).expect("a file");
    std::fs::write(&file, text.replacen("entrypoint = [", &wrapped, 1)).expect("written");
    file
}

#[needs(namespaces)]
#[test]
fn a_line_of_a_brokers_log_is_a_suspicion_that_fails_a_run_only_on_request() {
    let dir = tempfile::tempdir().expect("temp dir");
    let out = dir.path();
    let file = suspicious_target(out);
    let with = |flags: &str| -> Output {
        let target = format!("--target {} {SOLE_BROKER}", file.display());
        run(
            &format!("{SMALL} {target} --nemesis none --time 1 {flags}"),
            out,
        )
    };
    assert_exit(&with(""), 0, "suspicion: slot N is out of sorts");
    let suspicion = &stored(out, "run.json")["suspicions"][0];
    assert_eq!(suspicion["text"], "slot 17 is out of sorts");
    assert_exit(&with("--fail-on suspicion"), 1, "Valid");
}

/// Hunts on the suspicious broker, and accepts its suspicion if a log has this text.
fn hunt_accepting(log: &str) -> Output {
    let dir = tempfile::tempdir().expect("temp dir");
    let out = dir.path();
    let file = suspicious_target(out);
    let accepted = out.join("accepted.toml");
    let entry = format!("[[accepted]]\nsuspicions = ['slot']\nlog = '{log}'\nreason = 'r'");
    std::fs::write(&accepted, entry).expect("written");
    let flags = format!(
        "hunt --runtime namespaces --target {} {SOLE_BROKER} --for 1h --runs 1 --seed 1 \
         --no-conform --nemesis kill --workloads-per-run 1 --no-restart --fail-on suspicion \
         --accepted {}",
        file.display(),
        accepted.display()
    );
    run(&flags, out)
}

#[needs(namespaces)]
#[test]
fn a_hunt_accepts_a_suspicion_with_the_named_line_of_the_log() {
    assert_exit(&hunt_accepting("slot 17"), 0, "");
}

#[needs(namespaces)]
#[test]
fn a_hunt_accepts_no_suspicion_without_the_named_line_of_the_log() {
    assert_exit(&hunt_accepting("slot 18"), 1, "slot 17 is out of sorts");
}

#[needs(namespaces)]
#[test]
fn a_hold_makes_no_follower_connect_again() {
    let dir = tempfile::tempdir().expect("temp dir");
    let out = dir.path();
    let hold = "[[fault]]\nat-ms = 1_500\nfor-ms = 300\nkind = 'hold-response'\n\
                request = 'replica-fetch'\ntarget = { role = 'leader', partition = 0 }\n";
    assert_exit(&run(&with_faults(out, 4, hold, ""), out), 0, "Valid");
    let leader = &stored(out, "schedule.json")["executed"][0]["targets"][0];
    let history = stored_text(out, "history.jsonl");
    let mut events = history.lines().map(parsed);
    let asked = events.find(|event| event["value"]["step"] == "asked");
    let asked_at = asked.expect("the hold began")["time"].as_u64();

    let metrics = stored_text(out, "metrics.jsonl");
    let of_leader = |sample: &Json| sample["broker"] == *leader;
    let samples = Vec::from_iter(metrics.lines().map(parsed).filter(of_leader));
    let accepted = |sample: Option<&Json>| {
        let name = "broker_connections_accepted_total{listener=\"replication\"}";
        let count = sample.expect("a sample")["metrics"][name].as_f64();
        count.expect("the counter")
    };
    let is_before = |sample: &&Json| sample["time"].as_u64() < asked_at;
    let before = accepted(samples.iter().rfind(is_before));
    let after = accepted(samples.last());
    // The agent connects once, to see whether the listener speaks plaintext.
    assert!(after - before <= 1.0, "{before} connections, then {after}");
}

fn parsed(line: &str) -> Json {
    serde_json::from_str(line).expect("JSON")
}
