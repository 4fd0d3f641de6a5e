//! A command on a stored run uses what that run's folder holds now, or refuses.

use std::fs;
use std::path::Path;

use serde_json::Value as Json;
use tempfile::TempDir;

use crate::ci::{read, step};
use crate::reproduction::{BUG, RUN};

const SCHEDULE: &str = "out/latest/schedule.toml";

/// A folder with one run in `out`.
fn stored(flags: &str, code: i32) -> TempDir {
    let dir = tempfile::tempdir().expect("a folder");
    ends(dir.path(), &format!("{RUN} --out out {flags}"), code, "");
    dir
}

#[track_caller]
fn ends(dir: &Path, line: &str, code: i32, says: &str) -> Json {
    let (actual, result, errors) = step(dir, line.trim_end());
    assert_eq!(actual, code, "{line}: {errors}");
    assert!(errors.contains(says), "{line}: {errors}");
    result
}

fn edit(dir: &Path, file: &str, old: &str, new: &str) {
    let text = read(dir, file);
    assert!(text.contains(old), "{text}");
    fs::write(dir.join(file), text.replacen(old, new, 1)).expect("writable");
}

#[test]
fn a_replay_of_edited_settings_is_the_run_of_that_schedule() {
    let dir = stored("", 0);
    let dir = dir.path();
    let (_, _, errors) = step(dir, "replay out/latest --dry-run");
    assert!(!errors.contains("edited"), "{errors}");

    edit(
        dir,
        SCHEDULE,
        "seed = 1",
        "seed = 2\nseeded-bug = 'hw-sync-5s'",
    );
    edit(dir, SCHEDULE, "partitions = 1", "partitions = 2");
    edit(dir, SCHEDULE, "time = 1.0", "time = 2");
    edit(dir, SCHEDULE, "consumers = 1\n", "");
    ends(dir, "replay out/latest --out again", 1, "omits `consumers`");
    ends(dir, &format!("run --schedule {SCHEDULE} --out same"), 1, "");
    assert!(read(dir, "again/latest/history.jsonl") == read(dir, "same/latest/history.jsonl"));

    for setting in [
        "seeds = 3",
        "prefix = 'mine'",
        "produsers = 2",
        "allow-data-loss = true",
    ] {
        edit(dir, SCHEDULE, "[run]", &format!("[run]\n{setting}"));
        ends(dir, "replay out/latest", 64, "schedule.toml:");
        edit(dir, SCHEDULE, &format!("\n{setting}"), "");
    }
}

#[test]
fn a_kind_of_fault_that_was_removed_from_the_schedule_is_not_missed() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let run = RUN
        .replace("none", "pause")
        .replace("--time 1", "--time 12");
    step(dir, &format!("{run} --out out"));
    let schedule = read(dir, SCHEDULE);
    let (settings, _) = schedule.split_once("[[fault]]").expect("a fault");
    fs::write(dir.join(SCHEDULE), settings).expect("writable");
    ends(dir, "replay out/latest --out again", 0, "has other faults");
}

#[test]
fn an_edit_of_a_shrunk_run_is_applied_and_a_later_one_of_its_original_is_refused() {
    let dir = stored(BUG, 1);
    let dir = dir.path();
    let pause = "[[fault]]\nat-ms = 300\nfor-ms = 200\nkind = 'pause'\n\
                 target = { role = 'node', node = 1 }\n[run]";
    edit(dir, SCHEDULE, "[run]", pause);
    let shrunk = ends(dir, "shrink out/latest --for 1h", 0, "has other faults");
    assert_eq!(shrunk["faults-before"], 1);
    let bug = "seeded-bug = \"hw-sync-5s\"\n";
    edit(dir, "out/latest/shrunk/schedule.toml", bug, "");
    let (code, result, errors) = step(dir, "replay out/latest/shrunk --out again");
    assert_ne!(code, 1, "{errors}");
    assert_eq!(result["reproduction"]["showed-again"], false);
    assert_eq!(result["reproduction"]["earlier-rate"], Json::Null);
    ends(dir, "shrink out/latest --for 1s", 2, "omits `seeded-bug`");

    edit(dir, SCHEDULE, bug, "");
    for command in ["shrink", "cause"] {
        ends(
            dir,
            &format!("{command} out/latest"),
            64,
            "was edited after",
        );
    }
}

#[test]
fn a_stored_file_may_have_a_byte_order_mark_and_is_refused_if_it_is_damaged() {
    let dir = stored(BUG, 1);
    let dir = dir.path();
    let path = |name: &str| dir.join("out/latest").join(name);
    let finding = "\u{feff}{\"anomaly\": \"duplicate\"}";
    fs::write(path("finding.json"), finding).expect("writable");
    ends(dir, "replay out/latest", 65, "was stored for duplicate");
    fs::remove_file(path("finding.json")).expect("removed");

    for name in ["finding.json", "shrink.json", "verdict.json"] {
        let intact = fs::read(path(name));
        fs::write(path(name), "{\"anomaly\": ").expect("writable");
        for command in ["replay", "shrink", "cause"] {
            ends(
                dir,
                &format!("{command} out/latest"),
                65,
                &format!("{name} is damaged"),
            );
        }
        let restored = match intact {
            Ok(bytes) => fs::write(path(name), bytes),
            Err(_) => fs::remove_file(path(name)),
        };
        restored.expect("writable");
    }
}

#[test]
fn every_command_follows_a_history_that_has_changed_since_its_verdict() {
    let failed = stored(BUG, 1);
    let dir = stored("", 0);
    let dir = dir.path();
    ends(dir, "index out --fail-on any", 0, "");
    let history = "out/latest/history.jsonl";
    fs::copy(failed.path().join(history), dir.join(history)).expect("copied");

    let difference = ends(dir, "diff out/latest out/latest", 0, "");
    assert_eq!(difference["a"]["verdict"], "invalid");
    ends(dir, "index out --fail-on any", 1, "");
    assert!(read(dir, "out/latest/junit.xml").contains("<failure"));
    ends(dir, "shrink out/latest --dry-run", 0, "");
    ends(
        dir,
        "bundle out/latest",
        0,
        "the stored verdict.json differs",
    );

    for command in ["diff out/latest out/latest", "bundle out/latest"] {
        for input in [history, SCHEDULE, "out/latest/run.json"] {
            ends(dir, &format!("{command} -o {input}"), 64, "would overwrite");
        }
    }
}
