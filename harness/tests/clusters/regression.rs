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

#[needs(namespaces, fuse)]
#[tokio::test]
async fn each_seeded_bug_fails_its_test_and_leaves_its_data_and_requests() {
    for entry in std::fs::read_dir(TESTS).expect("a folder") {
        let test = entry.expect("a file").path();
        let bug = test.file_stem().expect("a name").to_string_lossy();
        let target = Target::new(RuntimeKind::Namespaces).await;
        let (file, out) = (target.file.display(), target.out());
        let flags = format!("--target {file} --broker-config seeded-bug={bug} --label 1a2b");
        let output = run(&format!("test {} {flags}", test.display()), &out);
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(printed.contains(&format!("failed: {bug}: ")), "{printed}");
        assert!(!printed.contains("The test expects"), "{printed}");

        let run_file = stored(&out, "run.json");
        assert!(run_file["label"] == "1a2b" && run_file["build"].is_string());
        assert!(out.join("latest/.broker-data/1/log").is_dir());
        assert!(stored_text(&out, "requests.jsonl").contains("Produce"));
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
