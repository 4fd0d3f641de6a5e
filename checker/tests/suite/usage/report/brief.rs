//! Tests the outputs other than the HTML page: digest, JUnit, Markdown, and the diff of two runs.

use std::fs;
use std::path::Path;

use checker_report::ci::{junit, summary};
use checker_report::digest::{Digest, FaultCost, Figures};
use checker_report::{diff, folder};
use checker_verdict::Conclusion;
use serde_json::json;

use super::markup;
use super::synthetic::{self, Plot};

fn written(lost: usize) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a temporary folder");
    synthetic::write(
        dir.path(),
        Plot {
            seconds: 10,
            lost,
            ..Plot::default()
        },
    );
    dir
}

/// Asserts that the payload is not an element in `junit.xml`, and only code in `summary.md`.
pub fn assert_inert(dir: &Path, payload: &str) {
    let [xml, text] =
        [junit::FILE, summary::FILE].map(|name| fs::read_to_string(dir.join(name)).expect(name));
    let xml = &xml[xml.find("<testsuites").expect("a root")..];
    markup::assert_balanced(xml);
    for tag in markup::parse(xml).0 {
        assert!(
            ["testsuites", "testsuite", "testcase", "failure"].contains(&tag.name.as_str()),
            "{payload:?}"
        );
    }
    let (_mark, text) = text.split_once('\n').expect("lines");
    let outside: String = text.split('`').step_by(2).collect();
    assert!(!outside.contains(['<', '>', '=', '"']), "{outside}");
    assert!(![xml, text].concat().contains(['\u{1b}', '\u{202e}']));
}

#[test]
fn an_anomaly_is_a_failure_with_its_story_and_a_run_that_proves_nothing_is_an_error() {
    let run = folder::read(written(2).path()).expect("readable").digest();
    let xml = junit::document(&[("suite", vec![&run, &run])]);
    assert_eq!(xml.matches("<failure ").count(), 2 * run.findings.len());
    assert!(xml.contains("(run 2): lost-write\""), "{xml}");
    for text in [xml, summary::document(&run)] {
        for part in ["Lost writes: 2", "Violated: ", "acknowledged", "--seed 42"] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
    for (verdict, failures, errors) in [
        (Conclusion::Valid, 0, 0),
        (Conclusion::Invalid, 1, 0),
        (Conclusion::Stalled, 1, 0),
        (Conclusion::Infrastructure, 0, 1),
        (Conclusion::Vacuous, 0, 1),
        (Conclusion::Unknown, 0, 1),
    ] {
        let run = Digest {
            verdict,
            findings: Vec::new(),
            ..run.clone()
        };
        let xml = junit::document(&[("suite", vec![&run])]);
        assert!(
            xml.contains(&format!(
                r#"tests="1" failures="{failures}" errors="{errors}""#
            )),
            "{xml}"
        );
        assert_eq!(xml.matches("<error ").count(), errors);
    }
}

#[test]
fn one_of_two_partitions_waits_for_half_of_a_fault() {
    let step = |step| json!({"process": "nemesis", "type": "ok", "f": "kill", "value": {"fault": "kill", "id": 1, "step": step}});
    let send = |kind, key, value| json!({"process": 0, "type": kind, "f": "send", "value": [["send", key, value]]});
    let events = [
        (0, send("invoke", "a", json!(1))),
        (1, send("ok", "a", json!([0, 1]))),
        (1_000, step("effective")),
        (2_000, send("invoke", "b", json!(2))),
        (4_000, send("ok", "b", json!([0, 2]))),
        (5_000_i64, step("healed")),
    ];
    let lines = events.map(|(ms, mut event)| {
        event["time"] = json!(ms * 1_000_000);
        format!("{event}\n")
    });
    let history =
        checker_history::read::read_from(lines.concat().as_bytes(), "a test").expect("a history");
    let cost = FaultCost {
        kind: "kill".to_owned(),
        lasted_ms: 4_000,
        unavailable_ms: 1_000,
        recovery_ms: Some(3_000),
    };
    assert_eq!(Figures::of(&history).faults, [cost]);
}

#[test]
fn two_runs_are_compared_up_to_where_their_histories_part() {
    let (a, b) = (written(0), written(2));
    let page = a.path().join("diff.html");
    let same = diff::render(a.path(), a.path(), &page).expect("two runs");
    assert!(same.histories.ends_with("are the same in both.") && same.settings.is_empty());
    let other = diff::render(a.path(), b.path(), &page).expect("two runs");
    assert!(
        other.histories.starts_with("The first "),
        "{}",
        other.histories
    );
    let lost = &other.anomalies[0];
    assert_eq!([&lost.name, &lost.a, &lost.b], ["lost-write", "0", "2"]);
    markup::assert_balanced(&fs::read_to_string(&page).expect("written"));
    let error = diff::render(a.path(), &a.path().join("brokers"), &page).expect_err("no run");
    assert!(error.to_string().contains("No history"), "{error}");
}
