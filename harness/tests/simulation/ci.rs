//! The harness as a CI job: merging shards, and reporting to the CI server.

use std::path::Path;
use std::process::Command;

use serde_json::Value as Json;

const SHORT: &str = "--runtime sim --nemesis none --time 2 --messages 100 --seed 1";

/// Runs a GitHub step as pod 1 of a job. Returns exit code, last JSON object and standard error.
pub fn step(dir: &Path, line: &str) -> (i32, Json, String) {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness
        .current_dir(dir)
        .args(line.split(' '))
        .arg("--json")
        .env_clear();
    harness.envs([
        ("GITHUB_ACTIONS", "true"),
        ("GITHUB_STEP_SUMMARY", "step.md"),
        ("JOB_COMPLETION_INDEX", "1"),
    ]);
    let output = harness.output().expect("the binary runs");
    let told = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    let told = told.last().unwrap_or(Ok(Json::Null)).expect("JSON alone");
    (
        output.status.code().expect("no signal"),
        told,
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

pub fn read(dir: &Path, name: &str) -> String {
    std::fs::read_to_string(dir.join(name)).expect(name)
}

#[test]
fn shards_put_together_are_the_undivided_series() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let series = |more: &str| assert_eq!(step(dir, &format!("{SHORT} --seeds 3 {more}")).0, 0);
    series("--out whole");
    series("--out parts/a --shard 1/2");
    assert!(read(dir, "parts/a/junit.xml").contains(r#"tests="2" failures="0" errors="0""#));
    let (code, half, said) = step(dir, "index parts --fail-on any");
    assert!(
        code == 2 && said.contains("::error title=Results are missing::No result for 1 of 3"),
        "{said}"
    );
    series("--out parts/b --shard auto/2");
    let [(_, whole, _), (code, parts, _)] =
        ["whole", "parts"].map(|of| step(dir, &format!("index {of} --fail-on any")));
    assert_eq!((code, &parts["runs"]), (0, &Json::from(3)));
    for field in ["fingerprint", "setups", "failures", "missing"] {
        assert_eq!(whole[field], parts[field], "{field}");
    }
    assert_ne!(whole["fingerprint"], half["fingerprint"]);
    assert_eq!(
        step(dir, "--runtime sim --seeds 3 --shard 1/2 --fail-on none").0,
        64
    );
}

#[test]
fn a_failure_is_told_whether_or_not_it_turns_the_job_red() {
    let dir = tempfile::tempdir().expect("a folder");
    let (dir, buggy) = (dir.path(), format!("{SHORT} --seeded-bug hw-sync-5s"));
    let (code, _, said) = step(dir, &buggy);
    assert!(
        code == 1 && said.contains("::error title=invalid"),
        "{said}"
    );
    assert_eq!(
        read(dir, "step.md").trim(),
        read(dir, "results/latest/summary.md").trim()
    );
    assert!(read(dir, "results/index.html").contains("1 run: 1 invalid"));
    let (code, told, said) = step(dir, &format!("{buggy} --seeds 2 --fail-on lost-write"));
    assert_eq!((code, &told["seeds"]), (0, &Json::from(2)));
    assert!(
        said.contains("::warning ") && !said.contains("::error"),
        "{said}"
    );
    assert!(read(dir, "results/index.html").contains("3 runs: 3 invalid"));
    assert!(!read(dir, "results/junit.xml").contains("--fail-on"));
}

#[test]
fn real_runs_that_never_begin_are_errors_of_their_shard() {
    let dir = tempfile::tempdir().expect("a folder");
    let line =
        "--runtime local --broker-binary absent --seed 7 --seeds 4 --shard auto/2 --keep-going";
    let (code, _, said) = step(dir.path(), line);
    assert_eq!((code, said.matches("::error ").count()), (5, 1), "{said}");
    let xml = read(dir.path(), "results/junit.xml");
    for part in [
        r#"tests="2" failures="0" errors="2""#,
        "seed 8: infrastructure",
        "seed 10: infrastructure",
        "absent",
    ] {
        assert!(xml.contains(part), "{part}: {xml}");
    }
}
