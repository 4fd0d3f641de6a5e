//! Regression tests and comparisons on the clusters of a target file, and what a failed run leaves.

use harness_cluster::runtime::RuntimeKind;
use nix::sys::signal::Signal;
use serde_json::Value as Json;
use test_needs::needs;

use crate::interrupts::cluster::Running;
use crate::support::{LIGHT, assert_exit, run, stored, stored_text};
use crate::target::Target;

/// Each has the name of its seeded bug.
const TESTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/seeded");

/// The test of a bug must fail on `cluster`, and leave what a debugger needs.
fn assert_fails(bug: &str, cluster: &str) {
    let out = tempfile::tempdir().expect("temp dir");
    let out = out.path();
    let output = run(
        &format!("test {TESTS}/{bug}.toml {cluster} --label 1a2b"),
        out,
    );
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains(&format!("failed: {bug}: ")), "{printed}");
    assert!(!printed.contains("The test expects"), "{printed}");

    let run_file = stored(out, "run.json");
    assert!(run_file["label"] == "1a2b" && run_file["build"].is_string());
    assert!(out.join("latest/.broker-data/1/log").is_dir());
    assert!(stored_text(out, "requests.jsonl").contains("Produce"));
}

#[needs(namespaces, fuse)]
#[test]
fn bugs_at_disk_points_fail_their_tests() {
    for bug in ["name-synced-late", "write-error-ignored"] {
        assert_fails(bug, &format!("--runtime namespaces --seeded-bug {bug}"));
    }
}

#[needs(namespaces, fuse)]
#[tokio::test]
async fn bugs_of_a_target_file_fail_their_tests() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    let file = target.file.display();
    for bug in ["ack-before-fsync", "zombie-self-isr"] {
        assert_fails(
            bug,
            &format!("--target {file} --broker-config seeded-bug={bug}"),
        );
    }
}

#[needs(namespaces)]
#[test]
fn a_kept_cluster_in_namespaces_stays_up_until_a_signal() {
    let dir = tempfile::tempdir().expect("temp dir");
    let words = format!("{LIGHT} --runtime namespaces --brokers 1 --nemesis none --time 1 --keep");
    let mut harness = Running::start(dir.path(), &format!("{words} --members 0"));
    harness.until(|harness| harness.printed().contains("nsenter"));
    harness.signal(Signal::SIGINT);
    let status = harness.process.wait().expect("it ends");
    assert_eq!(status.code(), Some(0), "{}", harness.printed());
}

/// The first night keeps the program, so the second has its baseline although that is gone.
#[needs(namespaces)]
#[tokio::test]
async fn the_last_green_program_is_the_baseline_of_the_next_night() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    let dir = target.file.parent().expect("a folder");
    let night = |name: &str| {
        let program = dir.join(name);
        std::fs::copy(crate::support::HARNESS, &program).expect("a copy");
        let hunt = format!(
            "hunt --target {} --broker-binary {} --label {name} --baseline last-green --state {} \
             --brokers 1 --nemesis none --time 1 --runs 1 --seed 1 --no-conform --no-restart \
             --workloads-per-run 1 --json",
            target.file.display(),
            program.display(),
            dir.join("state").display()
        );
        let output = run(&hunt, &target.out());
        std::fs::remove_file(program).expect("it can be removed");
        output
    };
    assert_exit(&night("first"), 0, "its own baseline");
    assert_exit(&night("second"), 0, r#""comparison":[]"#);
    let kept = std::fs::read(dir.join("state/builds-1/last-green.json"));
    let kept: Json = serde_json::from_slice(&kept.expect("a file")).expect("JSON");
    assert_eq!(kept["name"], "second");
}
