//! Small histories that are easy to misjudge: a violation that looks excusable, or an ordinary
//! client that looks like a broken broker. `hard-cases/expected.txt` has the verdicts, each
//! justified from the definitions and the protocol's documentation.

use std::collections::BTreeSet;
use std::path::Path;

use checker::api::{Options, check_path};

#[test]
fn every_hard_case_is_judged_as_it_should_be() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/hard-cases");
    let expected = std::fs::read_to_string(dir.join("expected.txt")).expect("the list");
    let mut wrong = Vec::new();
    let mut known = BTreeSet::new();
    for line in expected.lines().filter(|line| !line.starts_with('#')) {
        let (name, expected) = line.split_once(':').expect("name: verdict types");
        known.insert(format!("{name}.jsonl"));
        let history = dir.join(format!("{name}.jsonl"));
        let verdict = check_path(&history, &Options::default()).expect("a good history");
        let types: Vec<&str> = verdict.anomalies.keys().map(String::as_str).collect();
        let found = format!("{} {}", verdict.verdict.word(), types.join(","));
        if found.trim() != expected.trim() {
            wrong.push(format!(
                "{name}: {} instead of {}",
                found.trim(),
                expected.trim()
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let files = std::fs::read_dir(&dir).expect("the folder");
    let files = files.map(|file| {
        file.expect("a file")
            .file_name()
            .into_string()
            .expect("a name")
    });
    let unlisted: Vec<_> = files
        .filter(|name| name.ends_with("jsonl") && !known.contains(name))
        .collect();
    assert!(unlisted.is_empty(), "not in expected.txt: {unlisted:?}");
}

#[test]
fn a_vacuous_verdict_says_whether_the_run_would_otherwise_be_valid() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/hard-cases");
    let doubt_of = |name: &str| {
        let verdict = check_path(&dir.join(name), &Options::default());
        verdict.expect("a good history").doubt
    };
    assert_eq!(doubt_of("rolling-restart.jsonl"), None);
    let doubt = doubt_of("compaction-lag-lowered-from-the-default.jsonl");
    assert!(doubt.is_some_and(|reason| reason.contains("could not be judged")));
}
