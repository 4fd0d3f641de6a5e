//! Elections and holds, and the file of Kafka's known bugs.

use std::path::Path;

use serde_json::Value as Json;

use crate::ci::{read, step};
use crate::search::SMALL;

const RUN: &str = "--runtime sim --schedule faults.toml --seed 1 --partitions 2 --members 0 \
                   --time 4 --messages 1 --rate 40 --no-restart --out out";
const KNOWN_BUGS: &str = include_str!("../../../targets/kafka/known-bugs.toml");

const ELECTIONS: &str = r#"
[[fault]]
at-ms = 500
for-ms = 3_000
kind = "elect-leaders"
except-partition = 1
rounds = 3
every-ms = 100
rest-ms = 400
"#;

/// A follower's records are held until their leader has been deposed.
const HOLD: &str = r#"
[[chain]]
at-ms = 500

[[chain.fault]]
kind = "hold-response"
request = "replica-fetch"
response = "records"
skip = 5
target = { role = "leader", partition = 0 }
from = { role = "replica", which = "last-follower" }
until = "new-leader"
for-ms = 200

[[chain.fault]]
when = "held"
kind = "elect-leaders"
partition = 0
rounds = 1
every-ms = 100
rest-ms = 5_000
for-ms = 100
"#;

/// The next coordinator writes the marker again, and the producer goes on before the first arrives.
const LATE_MARKER: &str = r#"
[run]
transactions = true
transaction-kinds = "all"
transaction-version = 1
members = 0
partitions = 3
producers = 2
batch = 3
rate = 200
size = 100
messages = 1
time = 4
no-restart = true

[[chain]]
at-ms = 500
timeout-ms = 2_000

[[chain.fault]]
kind = "hold-request"
request = "write-txn-markers"
until = "last-fault"
for-ms = 400

[[chain.fault]]
when = "held"
kind = "elect-leaders"
partition = 0
coordinators = true
rounds = 1
every-ms = 100
rest-ms = 5_000
for-ms = 100
"#;

/// The only follower does not get a batch, whose producer sends it again. Then it is elected.
const HELD_RECORDS: &str = r#"
[run]
members = 0
replication-factor = 2
request-timeout = 200
partitions = 1
producers = 4
batch = 2
rate = 200
size = 100
messages = 1
time = 4
no-restart = true

[[chain]]
at-ms = 500
timeout-ms = 2_000

[[chain.fault]]
kind = "hold-response"
request = "replica-fetch"
response = "records"
target = { role = "leader", partition = 0 }
until = "last-fault"
for-ms = 1_000

[[chain.fault]]
when = "held"
wait-ms = 600
kind = "elect-leaders"
partition = 0
rounds = 1
every-ms = 100
rest-ms = 5_000
for-ms = 200
"#;

fn run(dir: &Path, schedule: &str) -> (i32, String) {
    std::fs::write(dir.join("faults.toml"), schedule).expect("a schedule file");
    let (code, _, errors) = step(dir, &Vec::from_iter(RUN.split_whitespace()).join(" "));
    (code, errors)
}

fn executed(dir: &Path) -> Json {
    let schedule = read(dir, "out/latest/schedule.json");
    let mut schedule: Json = serde_json::from_str(&schedule).expect("JSON");
    schedule["executed"].take()
}

/// The leaders of a partition that the history has seen, in order.
fn leaders(dir: &Path, partition: u32) -> Vec<Json> {
    let mut leaders = Vec::new();
    for line in read(dir, "out/latest/history.jsonl").lines() {
        let event: Json = serde_json::from_str(line).expect("JSON");
        let samples = event["value"].as_object();
        let samples = samples.filter(|_| event["f"] == "list-offsets");
        for (key, sample) in samples.into_iter().flatten() {
            if key.ends_with(&format!("-{partition}")) && sample["leader"].is_u64() {
                leaders.push(sample["leader"].clone());
            }
        }
    }
    leaders.dedup();
    leaders
}

fn assert_replay_is_equal(dir: &Path) {
    assert_eq!(step(dir, "replay out/latest --out again").0, 0);
    let history = |out| read(dir, &format!("{out}/latest/history.jsonl"));
    assert!(history("out") == history("again"));
}

#[test]
fn elections_move_the_leaders_of_the_chosen_partitions_many_times() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let (code, errors) = run(dir, ELECTIONS);
    assert_eq!(code, 0, "{errors}");
    assert!(leaders(dir, 0).len() > 3, "{:?}", leaders(dir, 0));
    assert_eq!(leaders(dir, 1).len(), 1);
    assert_replay_is_equal(dir);
}

#[test]
fn a_fault_waits_until_one_response_is_held() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let (code, errors) = run(dir, HOLD);
    assert_eq!(code, 0, "{errors}");
    let executed = executed(dir);
    let [hold, election] = [&executed[0], &executed[1]];
    let ms = |fault: &Json, name: &str| fault[name].as_u64().expect(name);
    let counts = &hold["measured"]["verified"]["all-in-all"];
    assert_eq!(counts["seen"], 6, "{hold}");
    assert_eq!(counts["hit"], 1, "{hold}");
    let held = ms(hold, "asked-ms") + 50..ms(hold, "healed-ms");
    assert!(held.contains(&ms(election, "asked-ms")), "{executed}");
    assert_eq!(leaders(dir, 0).len(), 2);
    assert_replay_is_equal(dir);
}

#[test]
fn a_marker_that_is_held_while_its_coordinator_moves_shows_a_seeded_bug() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    std::fs::write(dir.join("marker.toml"), LATE_MARKER).expect("a schedule file");
    let run = |seed: u64, more: &str| {
        let line = format!("--runtime sim --schedule marker.toml --seed {seed} --out out{more}");
        let (_, mut said, _) = step(dir, &line);
        said["stored"][0]["verdict"].take()
    };
    // The late marker does harm only if it meets an open transaction with the other outcome. Few
    // transactions abort, so about one seed in eight shows the bug.
    let seed = 4;
    let broken = run(seed, " --seeded-bug marker-unfenced");
    assert!(broken["totals"]["torn-transaction"].is_u64(), "{broken}");
    let control = run(seed, "");
    assert_eq!(control["verdict"], "valid", "{control}");
}

#[test]
fn a_held_response_shows_a_seeded_bug_that_the_election_alone_does_not() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let run = |schedule: &str, more: &str| {
        std::fs::write(dir.join("held.toml"), schedule).expect("a schedule file");
        let line = format!("--runtime sim --schedule held.toml --seed 1 --out out{more}");
        step(dir, &line).0
    };
    let bug = " --seeded-bug duplicate-acked-early";
    let holds_nothing = HELD_RECORDS.replace("response = \"records\"", "skip = 1_000_000");
    assert_eq!(run(HELD_RECORDS, bug), 1);
    assert_eq!(run(HELD_RECORDS, ""), 0);
    assert_ne!(run(&holds_nothing, bug), 1);
}

#[test]
fn elections_find_a_seeded_bug_that_kills_miss() {
    let dir = tempfile::tempdir().expect("a folder");
    let hunt = |kinds: &str| {
        let line = format!(
            "hunt --runtime sim --for 1h --seed 1 --runs 4 --fail-fast --no-shrink --no-conform \
             --seeded-bug waiters-outlive-epoch --nemesis {kinds}"
        );
        step(dir.path(), &line).0
    };
    assert_eq!(hunt("elect-leaders"), 1);
    assert_eq!(hunt("kill"), 0);
}

#[test]
fn a_mistake_in_a_hold_or_an_election_names_the_fix() {
    let dir = tempfile::tempdir().expect("a folder");
    for (schedule, right, wrong, fix) in [
        (HOLD, "replica-fetch", "produce", "use delay-response"),
        (HOLD, "replica-fetch", "vote", "remove `response`"),
        (HOLD, "\"records\"", "\"recods\"", "records"),
        (HOLD, "\"held\"", "\"recovered\"", "`when` must be one of"),
        (ELECTIONS, "rounds = 3", "rounds = 0", "at least 1"),
        (ELECTIONS, "partition = 1", "partition = 2", "--partitions"),
    ] {
        let (code, errors) = run(dir.path(), &schedule.replace(right, wrong));
        assert_eq!(code, 64, "{wrong}: {errors}");
        assert!(errors.contains("faults.toml:"), "{errors}");
        assert!(errors.contains(fix), "{errors}");
    }
}

#[test]
fn the_known_bugs_of_kafka_do_not_accept_another_loss_with_their_anomaly() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let hunt = |accepted: &str| {
        std::fs::write(dir.join("known.toml"), accepted).expect("a file");
        let line = format!(
            "hunt --runtime sim --for 1h --seed 2 --runs 1 --no-shrink --no-conform {SMALL} \
             --nemesis kill --seeded-bug hw-from-metadata --accepted known.toml"
        );
        let (_, summary, errors) = step(dir, &line);
        let groups = summary["groups"].as_array().expect("groups").iter();
        let mut anomalies = groups.flat_map(|group| group["anomalies"].as_array().expect("a list"));
        (anomalies.any(|anomaly| anomaly == "vanished"), errors)
    };
    let (is_reported, errors) = hunt(KNOWN_BUGS);
    assert!(is_reported && !errors.contains("known.toml:"), "{errors}");

    let (is_reported, errors) =
        hunt("[[accepted]]\nanomalies = ['vanished']\nsignature = ''\nreason = 'any'");
    assert!(!is_reported, "{errors}");
    let warning = "known.toml:3: an empty text matches everything";
    assert!(errors.contains(warning), "{errors}");
}

#[test]
fn nor_do_they_accept_a_fencing_by_a_coordinator_that_has_lost_an_epoch() {
    let dir = tempfile::tempdir().expect("a folder");
    std::fs::write(dir.path().join("known.toml"), KNOWN_BUGS).expect("a file");
    let hunt = "hunt --runtime sim --seed 5 --runs 1 --no-shrink --no-conform \
                --seeded-bug acks-all-as-1 --accepted known.toml";
    let (_, summary, _) = step(dir.path(), hunt);
    let anomalies = summary["groups"][0]["anomalies"].to_string();
    assert!(anomalies.contains("wrongly-fenced"), "{summary}");
    let accepted = summary["accepted"].as_object().expect("the reasons");
    assert!(accepted.values().all(|runs| runs == 0), "{accepted:?}");
}

/// A run with one fault at a point, and further lines of its `[run]` table.
fn at_point(settings: &str, kind: &str, point: &str) -> String {
    let torn = match kind {
        "power-loss-at-point" => "torn = false",
        _ => "",
    };
    format!(
        "[run]\nsize = 4000\nbatch = 4\n{settings}\n[[fault]]\nat-ms = 1_000\nfor-ms = 300\n\
         kind = '{kind}'\npoints = ['{point}']\nwithin-ms = 2_000\n{torn}\n"
    )
}

#[test]
fn a_correct_cluster_survives_a_crash_at_a_point_of_one_of_its_disks() {
    for kind in ["kill-at-point", "power-loss-at-point", "io-error-at-point"] {
        let dir = tempfile::tempdir().expect("temp dir");
        let (code, errors) = run(dir.path(), &at_point("", kind, "fsync /log"));
        assert_eq!(code, 0, "{kind}: {errors}");
        let fault = &executed(dir.path())[0];
        assert_eq!(fault["measured"]["about"]["path"], "/log", "{fault}");
        assert_eq!(fault["targets"].as_array().map(Vec::len), Some(1));
    }
}

#[test]
fn a_crash_between_the_creation_of_a_file_and_its_header_shows_a_bug_of_recovery() {
    let dir = tempfile::tempdir().expect("temp dir");
    let bug = "seeded-bug = 'empty-file-refused'";
    let (code, errors) = run(dir.path(), &at_point(bug, "kill-at-point", "fsync /log"));
    assert_ne!(code, 0, "{errors}");
    assert!(errors.contains("header is not right"), "{errors}");
    let history = read(dir.path(), "out/latest/history.jsonl");
    assert!(!history.contains("limit-expired"), "an exit ends the wait");
}

#[test]
fn a_simulated_point_that_never_occurs_makes_the_run_vacuous() {
    let dir = tempfile::tempdir().expect("temp dir");
    let misspelt = at_point("", "kill-at-point", "write /log/N.wall");
    let (_, errors) = run(dir.path(), &misspelt);
    let verdict = read(dir.path(), "out/latest/verdict.json");
    let verdict: Json = serde_json::from_str(&verdict).expect("JSON");
    assert_eq!(verdict["verdict"], "vacuous", "{errors}");
    assert!(errors.contains("`write /log/N.wal`"), "{errors}");
}
