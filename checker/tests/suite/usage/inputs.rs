//! A command uses the history that it was given, and leaves it as it is.

use std::fs;

use tempfile::TempDir;

use super::explain::{LOST, checker};

/// A folder with `run/history.jsonl`, and the verdict of `checker check` with these flags.
fn checked(history: &str, flags: &[&str]) -> TempDir {
    let top = tempfile::tempdir().expect("a folder");
    fs::create_dir(top.path().join("run")).expect("writable");
    fs::write(top.path().join("run/history.jsonl"), history).expect("writable");
    let (_, verdict, _) = checker(top.path(), &[&["check", "run", "--json"], flags].concat());
    fs::write(top.path().join("run/verdict.json"), verdict).expect("writable");
    top
}

fn reported_verdict(top: &TempDir) -> serde_json::Value {
    let (code, _, errors) = checker(top.path(), &["report", "run"]);
    assert_eq!(code, 0, "{errors}");
    let digest = fs::read(top.path().join("run/digest.json")).expect("a digest");
    serde_json::from_slice::<serde_json::Value>(&digest).expect("JSON")["verdict"].take()
}

#[cfg(unix)]
#[test]
fn no_output_replaces_an_input_however_its_path_is_spelled() {
    use std::os::unix::fs::symlink;

    let top = checked(LOST, &[]);
    let path = |name: &str| top.path().join(name);
    symlink("run/history.jsonl", path("soft.jsonl")).expect("a link");
    fs::hard_link(path("run/history.jsonl"), path("hard.jsonl")).expect("a link");
    for input in ["run", "run/history.jsonl", "soft.jsonl"] {
        for output in ["run/../run/history.jsonl", "soft.jsonl", "hard.jsonl"] {
            for command in [
                "explain IN lost-write/1 --witness",
                "explain IN --svg",
                "trace IN --key x --value 1 --png",
                "convert IN",
            ] {
                let line = format!("{} {output}", command.replace("IN", input));
                let (code, _, errors) = checker(top.path(), &Vec::from_iter(line.split(' ')));
                assert_eq!(code, 64, "{line}");
                assert!(errors.contains("would overwrite the input"), "{errors}");
            }
        }
    }
    let over_verdict = ["explain", "run", "--svg", "run/verdict.json"];
    assert_eq!(checker(top.path(), &over_verdict).0, 64);
    symlink("history.jsonl", path("run/summary.md")).expect("a link");
    assert_eq!(checker(top.path(), &["report", "run"]).0, 65);
    assert_eq!(fs::read_to_string(path("hard.jsonl")).expect("there"), LOST);

    for _ in 0..2 {
        let beside = ["explain", "run", "--witness", "run/witness.jsonl"];
        assert_eq!(checker(top.path(), &beside).0, 0);
    }
}

#[test]
fn a_report_judges_the_history_instead_of_repeating_an_old_verdict() {
    let top = checked(&LOST.replace("[[1,2]]", "[[0,1],[1,2]]"), &[]);
    fs::write(top.path().join("run/history.jsonl"), LOST).expect("writable");
    assert_eq!(reported_verdict(&top), "invalid");
    let page = fs::read_to_string(top.path().join("run/report.html")).expect("a page");
    assert!(page.contains("The stored verdict.json differs: Valid"));
}

#[test]
fn a_history_is_judged_again_with_the_options_of_its_verdict() {
    let lists = r#"{"process":0,"type":"invoke","f":"txn","value":[["append",1,1]]}
{"process":0,"type":"fail","f":"txn","value":[["append",1,1]]}
{"process":1,"type":"invoke","f":"txn","value":[["r",1,null]]}
{"process":1,"type":"ok","f":"txn","value":[["r",1,[1]]]}
"#;
    let top = checked(
        lists,
        &["--model=list-append", "--consistency-model=serializable"],
    );
    assert_eq!(reported_verdict(&top), "invalid");

    // Release 0.1.2 did not record them.
    let path = top.path().join("run/verdict.json");
    let mut verdict: serde_json::Map<_, _> =
        serde_json::from_slice(&fs::read(&path).expect("there")).expect("JSON");
    assert_eq!(
        verdict.remove("options").expect("options")["model"],
        "list-append"
    );
    fs::write(&path, format!("\u{feff}{}", serde_json::json!(verdict))).expect("writable");
    assert_eq!(checker(top.path(), &["explain", "run", "G1a/1"]).0, 0);

    fs::write(&path, "{").expect("writable");
    let (code, _, errors) = checker(top.path(), &["explain", "run"]);
    assert_eq!(code, 65);
    assert!(errors.contains("run/verdict.json is damaged"), "{errors}");
}

#[test]
fn a_users_history_is_told_that_sequence_errors_are_not_judged() {
    let top = checked(LOST, &[]);
    let (_, text, _) = checker(top.path(), &["check", "run"]);
    assert!(text.contains("OUT_OF_ORDER_SEQUENCE_NUMBER"), "{text}");
}
