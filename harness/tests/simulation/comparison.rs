//! `hunt --baseline`, in simulation.

use std::path::Path;

use serde_json::Value as Json;

use crate::ci::{read, step};

const HUNT: &str = "hunt --runtime sim --nemesis none --time 1 --messages 1 --rate 80 --brokers 1 \
                    --members 0 --no-conform --for 1h --no-shrink";
/// Each plan shows it.
const BUG: &str = "--seeded-bug=hw-sync-5s";

fn night(dir: &Path, flags: &str, code: i32) -> (Vec<Json>, String) {
    let (actual, result, errors) = step(dir, &format!("{HUNT} {flags}"));
    assert_eq!(actual, code, "{flags}: {} {errors}", result["comparison"]);
    let compared = result["comparison"].as_array().cloned();
    (compared.unwrap_or_default(), errors)
}

fn standings(compared: &[Json]) -> Vec<&str> {
    let all = compared.iter().filter_map(|one| one["standing"].as_str());
    let mut all = Vec::from_iter(all);
    all.dedup();
    all
}

#[test]
fn an_old_bug_fails_no_job_but_its_build_is_not_called_valid() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let flags = format!("{BUG} --baseline label=v1 --seed 1 --runs 1");
    let (compared, _) = night(dir, &flags, 0);
    assert!(standings(&compared).contains(&"old"), "{compared:?}");
    assert!(read(dir, "results/junit.xml").contains(r#"failures="0" errors="0""#));
    assert!(read(dir, "results/summary.md").contains("1 invalid; no regression"));

    let (code, index, _) = step(dir, "index results --fail-on any");
    assert_eq!((code, &index["verdict"]), (0, &Json::from("invalid")));
    assert_eq!(step(dir, "index results --fail-on old").0, 1);
}

#[test]
fn a_regression_is_red_until_it_is_fixed_and_arrives_as_a_test() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let nightly = |number: u32, build: &str, code| {
        let flags = format!(
            "--baseline last-green --state state --runs 1 --seed {number} --out {number} \
             --label night-{number} {build}"
        );
        night(dir, flags.trim(), code).0
    };
    assert!(nightly(1, "", 0).is_empty());

    let regression = &nightly(2, BUG, 1)[0];
    assert_eq!(regression["standing"], "regression");
    assert_eq!(regression["trials"]["baseline-failures"], 0);
    let bisect = regression["bisect"].as_str().expect("a command");
    assert!(
        bisect.starts_with("git bisect start night-2 night-1 "),
        "{bisect}"
    );
    let test = regression["test"].as_str().expect("a path");
    assert_eq!(step(dir, &format!("test {test} --runtime sim {BUG}")).0, 1);
    assert_eq!(step(dir, &format!("test {test} --runtime sim")).0, 0);
    assert_eq!(step(dir, "index 2").0, 1);
    assert!(read(dir, "2/junit.xml").contains(r#"failures="1" "#));

    assert_eq!(nightly(3, BUG, 1)[0]["baseline"], "night-1");
    assert!(!standings(&nightly(4, "", 0)).contains(&"regression"));
}

#[test]
fn an_undecided_finding_keeps_its_baseline() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let hurried = HUNT.replace("--for 1h", "--for 1ms");
    let first = format!("{hurried} {BUG} --baseline seeded-bug= --state state --seed 1");
    let (code, result, errors) = step(dir, &first);
    assert_eq!(code, 0, "{errors}");
    assert_eq!(result["comparison"][0]["standing"], "undecided");
    assert_eq!(step(dir, "index results --fail-on undecided").0, 1);

    // Tonight's baseline has the bug too.
    let second = format!("{BUG} --baseline label=v2 --state state --seed 2 --runs 1 --out second");
    let (compared, _) = night(dir, &second, 1);
    assert_eq!(compared[0]["baseline"], "seeded-bug=");
}

#[test]
fn damaged_state_is_set_aside_and_a_baseline_that_does_not_start_is_not_green() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    std::fs::create_dir(dir.join("state")).expect("a folder");
    std::fs::write(dir.join("state/comparison-1.json"), "{").expect("a file");
    let (_, errors) = night(
        dir,
        "--baseline label=v1 --state state --seed 1 --runs 1",
        0,
    );
    assert!(errors.contains("comparison-1.json is damaged"), "{errors}");
    assert_eq!(read(dir, "state/comparison-1.json.damaged"), "{");

    for (flags, code, text) in [
        (
            "--runtime local --baseline broker-binary=absent",
            5,
            "does not start",
        ),
        ("--runtime sim --baseline v1.2", 64, "FLAG=VALUE"),
        ("--runtime sim --baseline last-green", 64, "needs --state"),
        (
            "--runtime sim --baseline brokers=5",
            64,
            "give --brokers too",
        ),
    ] {
        let (actual, result, errors) = step(dir, &format!("hunt {flags}"));
        assert_eq!(actual, code, "{flags}: {errors}");
        assert!(format!("{result} {errors}").contains(text), "{errors}");
    }
}
