//! From a finding to its test: `shrink`, `test` and `replay --bisect`, in simulation.

use std::path::Path;

use serde_json::{Value as Json, json};

use crate::binary::{assert_exit, run_in};
use crate::ci::{read, step};
use crate::reproduction::{BUG, RUN};

const TEST: &str = "test regress --runtime sim";
const SMALL: &str = "[run]\ntime = 1\nmessages = 1\nrate = 80\nbrokers = 1\nmembers = 0\n";

fn ok(dir: &Path, line: &str, code: i32) -> Json {
    let (actual, result, errors) = step(dir, line);
    assert_eq!(actual, code, "{line}: {result} {errors}");
    result
}

fn write_test(dir: &Path, name: &str, text: &str) {
    std::fs::create_dir_all(dir.join("regress")).expect("a folder");
    std::fs::write(dir.join("regress").join(name), text).expect("a file");
}

/// The status of each test, by its name.
fn statuses(result: &Json) -> Json {
    let tests = result["tests"].as_array().expect("tests").iter();
    let name = |test: &Json| test["name"].as_str().expect("a name").to_owned();
    tests
        .map(|test| (name(test), test["status"].clone()))
        .collect()
}

#[test]
fn a_shrunk_finding_is_a_test_that_follows_its_bug_to_the_fix() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    ok(dir, &format!("{RUN} {BUG} --label 1a2b3c --out bad"), 1);
    let stored: Json = serde_json::from_str(&read(dir, "bad/latest/run.json")).expect("JSON");
    assert!(stored["label"] == "1a2b3c" && stored["build"].is_string());

    let shrunk = ok(dir, "shrink bad/latest --for 1h", 0);
    let test = read(dir, shrunk["test"].as_str().expect("a path"));
    for of_cluster in ["runtime", "seeded-bug", "1a2b3c", "optional"] {
        assert!(!test.contains(of_cluster), "{test}");
    }
    write_test(dir, "lag.toml", &test);
    let case = r#"<testcase classname="harness.regression tests" name="lag" "#;
    let has_status = |flags: &str, status: &str, code| {
        let result = ok(dir, format!("{TEST} --out {status} {flags}").trim(), code);
        assert_eq!(statuses(&result), json!({"lag": status}));
        let junit = read(dir, &format!("{status}/junit.xml"));
        assert!(
            junit.contains(case) && junit.contains(r#"tests="1""#),
            "{junit}"
        );
        ok(dir, &format!("index {status}"), code);
        junit
    };
    assert!(has_status(BUG, "failed", 1).contains("<failure"));
    assert!(dir.join("failed/latest/report.html").is_file());
    assert!(!has_status("", "passed", 0).contains("<skipped"));

    write_test(
        dir,
        "lag.toml",
        &test.replace("[test]\n", "[test]\nopen = true\n"),
    );
    assert!(has_status(BUG, "expected-failure", 0).contains("<skipped"));
    has_status("", "fixed", 0);
}

#[test]
fn a_test_that_cannot_run_is_no_pass_and_stops_no_other() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    write_test(dir, "plain.toml", SMALL);
    write_test(
        dir,
        "versions.toml",
        &format!("{SMALL}max-versions = 'Fetch=4'\n"),
    );
    write_test(
        dir,
        "of-application.toml",
        &format!("[test]\nneeds = ['exec']\n{SMALL}"),
    );
    let mut expected =
        json!({"plain": "passed", "versions": "unsupported", "of-application": "unsupported"});
    assert_eq!(statuses(&ok(dir, TEST, 3)), expected);

    write_test(dir, "typo.toml", "[test]\nanomaly = 'lost-wrte'\n");
    write_test(
        dir,
        "never.toml",
        "[test]\nrate = { failed = 0, runs = 9 }\n",
    );
    expected["typo"] = json!("malformed");
    expected["never"] = json!("malformed");
    let result = ok(dir, &format!("{TEST} --out second"), 65);
    assert_eq!(statuses(&result), expected);
    let told = result.to_string();
    assert!(
        told.contains("typo.toml:2") && told.contains("`lost-write`?"),
        "{told}"
    );
    assert!(read(dir, "second/junit.xml").contains(r#"tests="5" failures="0" errors="4""#));
}

#[test]
fn a_bisection_blames_only_the_build_with_this_finding() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    ok(dir, &format!("{RUN} {BUG} --out bad"), 1);
    for (build, code, word) in [
        ("", 1, "bad: Invalid"),
        ("--target broker", 0, "good: 3 runs"),
        ("--seeded-bug segment-boundary", 0, "good: 3 runs"),
        ("--target absent.toml", 125, "skip: "),
    ] {
        let output = run_in(dir, &format!("replay bad/latest --bisect {build}"));
        assert_exit(&output, code, word);
    }
    assert_exit(&run_in(dir, "replay absent --bisect"), 128, "stop: ");
    let fixed = ok(dir, "replay bad/latest --target broker --label fixed", 0);
    assert_eq!(fixed["reproduction"]["showed-again"], false);
    assert!(read(dir, "results/latest/report.html").contains("fixed"));
}

#[test]
fn each_conformance_case_has_its_name_in_the_junit_file_of_a_folder() {
    let dir = tempfile::tempdir().expect("a folder");
    let conform = "conform --runtime sim --only idempotence --seeded-bug dedupe-window-1";
    ok(dir.path(), conform, 1);
    let junit = read(dir.path(), "results/junit.xml");
    let case = |name: &str| {
        let start = format!(r#"classname="harness.conform" name="idempotence/{name}"#);
        junit
            .lines()
            .find(|line| line.contains(&start))
            .expect(name)
    };
    assert!(case("retry-of-five").contains("<failure"));
    assert!(!case("producer-id").contains("<failure"));
}
