//! What `replay` says about a stored finding, in simulation.

use std::path::Path;

use serde_json::{Value as Json, json};

use crate::ci::{read, step};
use crate::search::{BRIEF, CALM, SMALL};

pub const BUG: &str = "--seeded-bug=hw-sync-5s";
pub const RUN: &str = "--runtime sim --nemesis none --seed 1 --time 1 --messages 1 --rate 80 \
                   --brokers 1 --partitions 1 --producers 1 --consumers 1 --members 0";

fn ok(dir: &Path, line: &str, code: i32) -> Json {
    let (actual, result, errors) = step(dir, line);
    assert_eq!(actual, code, "{line}: {errors}");
    result
}

/// Takes the seeded bug out of a stored run's flags, as if the broker had been fixed.
fn fix_broker(dir: &Path, run: &str) {
    let path = format!("{run}/schedule.toml");
    let schedule = read(dir, &path).replace("seeded-bug", "# seeded-bug");
    std::fs::write(dir.join(path), schedule).expect("a writable file");
}

#[test]
fn a_replay_says_whether_the_finding_showed_again_and_exits_with_its_verdict() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    ok(dir, &format!("{RUN} {BUG} --out bad"), 1);
    for replay in ["replay bad/latest", "replay bad/latest --for 1h"] {
        let reproduction = &ok(dir, replay, 1)["reproduction"];
        assert_eq!(reproduction["showed-again"], true, "{reproduction}");
        assert_eq!(reproduction["runs"], json!({"same-finding": 1}));
        assert!(reproduction["finding"]["fingerprint"].is_object());
    }

    fix_broker(dir, "bad/latest");
    for replay in ["replay bad/latest", "replay bad/latest --for 1s"] {
        let reproduction = &ok(dir, replay, 0)["reproduction"];
        assert_eq!(reproduction["showed-again"], false, "{reproduction}");
        assert!(reproduction["probability-below"].is_f64());
        assert_eq!(reproduction["rarer-than-before"], Json::Null);
    }
}

#[test]
fn a_replay_that_has_no_finding_to_look_for_is_refused() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    ok(dir, &format!("{RUN} --out good"), 0);
    assert_eq!(ok(dir, "replay good/latest", 0)["reproduction"], Json::Null);
    let (code, _, errors) = step(dir, "replay good/latest --for 1m");
    assert_eq!(code, 64);
    assert!(errors.contains("give a run that is invalid or stalled"));

    ok(dir, &format!("{RUN} {BUG} --out bad"), 1);
    let (code, _, errors) = step(dir, "replay bad/latest --anomaly duplicate");
    assert_eq!(code, 64);
    assert!(errors.contains("shows only"), "{errors}");
}

#[test]
fn the_finding_of_a_hunt_is_the_one_that_it_reported() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let hunt = format!(
        "hunt --runtime sim --seed 1 --runs 1 --no-shrink --no-conform {SMALL} {CALM} {BRIEF} \
         {BUG} --out bad"
    );
    let group = &ok(dir, &hunt, 1)["groups"][0];
    let path = "bad/latest/finding.json";
    let mut finding: Json = serde_json::from_str(&read(dir, path)).expect("JSON");
    assert_eq!(finding["fingerprint"], group["fingerprints"][0]);

    finding["fingerprint"]["invariants"] = json!(["of-another-bug"]);
    std::fs::write(dir.join(path), finding.to_string()).expect("a writable file");
    let reproduction = &ok(dir, "replay bad/latest", 1)["reproduction"];
    assert_eq!(reproduction["showed-again"], false);
    assert_eq!(reproduction["runs"], json!({"same-anomaly": 1}));
}
