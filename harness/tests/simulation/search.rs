//! `hunt`, `shrink` and `cause` in simulation. The tests limit runs, not time.

use std::path::Path;
use std::time::Duration;

use harness_kafka::wire::odd::Oddity;
use serde_json::{Value as Json, json};

use crate::binary::{assert_exit, run_in};
use crate::ci::{read, step};

const HUNT: &str = "hunt --runtime sim --for 1h --seed 1";
/// Few clients and records, for tests of what a hunt does with its results.
pub const SMALL: &str = "--brokers 3 --partitions 1 --producers 1 --consumers 1 --members 0 \
                         --transactions=false --size 100 --rate 20";
pub const CALM: &str = "--nemesis none --no-restart --compare-replicas off";
/// Long enough for a bug that needs no fault.
pub const BRIEF: &str = "--time 3 --messages 1";

fn ok(dir: &Path, line: &str, code: i32) -> Json {
    let (actual, result, errors) = step(dir, line);
    assert_eq!(actual, code, "{line}: {errors}");
    result
}

#[test]
fn a_final_read_outlasts_stale_and_late_responses() {
    for plan in [
        include_str!("plans/leader-learned-in-a-long-fetch.toml"),
        include_str!("plans/restart-at-a-wrong-log-start.toml"),
        include_str!("plans/log-start-above-a-stale-watermark.toml"),
        include_str!("plans/seek-over-a-gap-between-epochs.toml"),
        include_str!("plans/late-response-after-a-stale-watermark.toml"),
    ] {
        let dir = tempfile::tempdir().expect("a folder");
        std::fs::write(dir.path().join("plan.toml"), plan).expect("a schedule file");
        ok(dir.path(), "--schedule plan.toml", 1);
        let verdict: Json =
            serde_json::from_str(&read(dir.path(), "results/latest/verdict.json")).expect("JSON");
        let truths = Vec::from_iter(Oddity::ALL.iter().flat_map(|it| it.truths()).copied());
        for name in verdict["anomalies"].as_object().expect("anomalies").keys() {
            assert!(truths.contains(&name.as_str()), "{name}");
        }
    }
}

#[test]
fn a_consumer_is_not_reset_to_the_lower_log_start_of_the_next_leader() {
    let dir = tempfile::tempdir().expect("a folder");
    let plan = include_str!("plans/reset-beside-a-failover.toml");
    std::fs::write(dir.path().join("plan.toml"), plan).expect("a schedule file");
    // A hunt drew the plan, and one of its triggers never comes.
    ok(dir.path(), "--schedule plan.toml --optional nemesis", 0);
}

#[test]
fn a_consumer_skips_nothing_when_the_record_that_it_seeks_is_compacted() {
    let dir = tempfile::tempdir().expect("a folder");
    let plan = include_str!("plans/seek-to-a-compacted-record.toml");
    std::fs::write(dir.path().join("plan.toml"), plan).expect("a schedule file");
    ok(dir.path(), "--schedule plan.toml --optional nemesis", 0);
}

#[test]
fn processors_and_their_output_recover_although_transactional_ids_expire() {
    let dir = tempfile::tempdir().expect("a folder");
    let plan = include_str!("plans/id-expires-during-a-join.toml");
    std::fs::write(dir.path().join("plan.toml"), plan).expect("a schedule file");
    ok(dir.path(), "--schedule plan.toml", 0);
    let history = read(dir.path(), "results/latest/history.jsonl");
    let parse = |line| serde_json::from_str::<Json>(line).expect("an event");
    let events = Vec::from_iter(history.lines().map(parse));
    let first = |f: &str, text: &str| {
        let mut successes = events
            .iter()
            .filter(|event| event["f"] == f && event["type"] == "ok");
        let event = successes.find(|event| event["value"].to_string().contains(text));
        let nanoseconds = event.and_then(|event| event["time"].as_u64());
        Duration::from_nanos(nanoseconds.expect(text))
    };
    let processed = first("txn", ".output");
    assert!(first("recovered", ".output") < processed);
    assert!(processed < first("phase", "healed") + Duration::from_secs(10));
}

#[test]
fn a_wrong_log_start_in_a_final_read_is_not_taken_for_unseen_records() {
    let dir = tempfile::tempdir().expect("a folder");
    let hunt = "hunt --runtime sim --odd all --seed 6001827 --runs 1 --no-shrink";
    assert_eq!(ok(dir.path(), hunt, 0)["groups"], json!([]));
}

/// These bugs need a leader that the controller does not fence, which short timers rule out.
#[test]
fn a_hunt_lets_a_leader_miss_the_confirmation_of_an_isr_expansion() {
    let dir = tempfile::tempdir().expect("a folder");
    let hunt = "hunt --runtime sim --seed 15 --runs 1 --no-shrink --no-conform \
                --nemesis pause,kill,one-way,port-partition --optional nemesis";
    ok(dir.path(), hunt, 0);
    for bug in ["expand-after-commit", "rollback-on-unknown"] {
        ok(dir.path(), &format!("{hunt} --seeded-bug {bug}"), 1);
    }
}

#[test]
fn the_index_has_the_groups_of_its_hunt() {
    let dir = tempfile::tempdir().expect("a folder");
    let hunt = format!("{HUNT} --runs 8 --no-shrink --seeded-bug M04 --nemesis partition,kill");
    let found = ok(dir.path(), &hunt, 1);
    let index = ok(dir.path(), "index results", 1);
    let sizes = |groups: &Json, size: fn(&Json) -> (String, u64)| {
        let mut sizes = Vec::from_iter(groups.as_array().expect("groups").iter().map(size));
        sizes.sort();
        sizes
    };
    let of_hunt = sizes(&found["groups"], |group| {
        let runs = group["runs"].as_u64().expect("a number");
        (group["anomalies"][0].to_string(), runs)
    });
    let of_index = sizes(&index["failures"], |group| {
        let seeds = group["seeds"].as_array().expect("seeds");
        (group["symptom"].to_string(), seeds.len() as u64)
    });
    assert!(of_hunt.iter().any(|(_, runs)| *runs > 1), "{of_hunt:?}");
    assert_eq!(of_index, of_hunt);
}

#[test]
fn a_hunt_groups_its_failures_and_passes_once_they_are_accepted() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let hunt =
        format!("{HUNT} {SMALL} {CALM} {BRIEF} --runs 2 --no-shrink --seeded-bug hw-sync-5s");
    let found = ok(dir, &format!("{hunt} --out new"), 1);
    assert_eq!(found["groups"].as_array().map(Vec::len), Some(1), "{found}");
    let group = &found["groups"][0];
    assert_eq!((&found["runs"], &group["runs"]), (&json!(2), &json!(2)));
    assert!(read(dir, "new/junit.xml").contains("stale-watermark"));
    ok(dir, "replay new/latest --out again", 1);
    let history = |out| read(dir, &format!("{out}/latest/history.jsonl"));
    assert!(history("new") == history("again"), "the plan is stored");

    let accept = |faults: &str| {
        let anomalies = r#"["stale-watermark", "watermark-regression", "late-delivery"]"#;
        let entry = format!("[[accepted]]\nanomalies = {anomalies}\nfaults = {faults}");
        std::fs::write(dir.join("known.toml"), entry + "\nreason = \"known\"\n").expect("a file");
        format!("{hunt} --accepted known.toml --fail-fast --out known")
    };
    let passed = ok(
        dir,
        &accept("[]\nsettings = [\"secure=false\"]\nsignature = \"high watermark\""),
        0,
    );
    assert_eq!(passed["accepted"], json!({"known": 2}));
    assert!(read(dir, "known/junit.xml").contains(r#"tests="2" failures="0" errors="0""#));
    assert!(read(dir, "known/summary.md").contains("Accepted, in 2 runs"));
    let kept = dir.join("known/accepted-runs");
    assert!(!kept.exists());
    ok(dir, &format!("{} --keep-accepted", accept("[]")), 0);
    let entries = std::fs::read_dir(kept).expect("a folder");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let runs = paths.filter(|path| !path.is_symlink() && path.join("history.jsonl").exists());
    assert_eq!(runs.count(), 1, "only the first is kept");
    ok(dir, &accept(r#"["kill"]"#), 1);
    ok(dir, &accept("[]\nsignature = \"without an offset\""), 1);
    for (setting, fix) in [("transaction", "`transactions`?"), ("acks=some", "--acks")] {
        let (code, _, errors) = step(dir, &accept(&format!("[]\nsettings = [\"{setting}\"]")));
        assert_eq!(code, 65);
        assert!(
            errors.contains("known.toml:4") && errors.contains(fix),
            "{errors}"
        );
    }
    let (code, _, errors) = step(dir, &accept(r#"["kil"]"#));
    assert_eq!(code, 65);
    assert!(errors.contains("known.toml:3") && errors.contains("`kill`?"));
}

#[test]
fn fail_fast_ends_a_hunt_that_does_not_shrink() {
    let dir = tempfile::tempdir().expect("a folder");
    let flags = "--runs 5 --fail-fast --no-shrink --seeded-bug hw-sync-5s";
    let hunt = format!("{HUNT} {SMALL} {CALM} {BRIEF} {flags}");
    assert_eq!(ok(dir.path(), &hunt, 1)["runs"], 1);
}

#[test]
fn the_entry_that_check_prints_is_accepted_wherever_runs_are_judged() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let run = format!("--runtime sim --seed 1 {SMALL} {CALM} {BRIEF} --seeded-bug hw-sync-5s");
    ok(dir, &format!("{run} --out old"), 1);
    std::fs::write(dir.join("known.toml"), "").expect("a file");
    let checked = run_in(dir, "check old/latest --accepted known.toml");
    assert_exit(&checked, 1, "");
    let printed = String::from_utf8_lossy(&checked.stdout);
    let entry = &printed[printed.find("[[bug]]").expect("an entry")..];
    let entry = entry.replace("reason = \"\"", "reason = \"filed\"");
    std::fs::write(dir.join("known.toml"), entry).expect("a file");

    let verdict = ok(dir, "check old/latest --accepted known.toml", 0);
    assert_eq!(verdict["incidents"][0]["accepted"], "filed");
    ok(dir, "index old", 1);
    ok(dir, "index old --accepted known.toml", 0);
    for (command, out) in [
        (run.clone(), "one"),
        (format!("{run} --seeds 2"), "series"),
        ("replay old/latest".to_owned(), "again"),
    ] {
        ok(
            dir,
            &format!("{command} --accepted known.toml --out {out}"),
            0,
        );
        assert!(read(dir, &format!("{out}/junit.xml")).contains(r#"failures="0" errors="0""#));
    }
    let of_other_bug = "[[bug]]\nknown = 'late-marker'\nreason = 'filed'";
    std::fs::write(dir.join("known.toml"), of_other_bug).expect("a file");
    ok(dir, &format!("{run} --accepted known.toml"), 1);
}

#[test]
fn one_bug_with_many_symptoms_is_one_finding_in_the_summary_and_in_the_index() {
    let dir = tempfile::tempdir().expect("a folder");
    let hunt = "hunt --runtime sim --seeded-bug read-past-lso --nemesis kill,partition \
                --transactions --seed 1004 --runs 4 --no-shrink --no-conform";
    let groups = &ok(dir.path(), hunt, 1)["groups"];
    assert_eq!(groups.as_array().map(Vec::len), Some(1), "{groups}");
    assert!(groups[0]["variants"].is_array(), "{groups}");
    let failures = &ok(dir.path(), "index results", 1)["failures"];
    assert_eq!(failures.as_array().map(Vec::len), Some(1), "{failures}");
}

#[test]
fn a_simulated_hunt_has_the_same_runs_with_any_number_of_jobs() {
    let dir = tempfile::tempdir().expect("a folder");
    let hunt = format!("{HUNT} {SMALL} --runs 4 --nemesis kill --no-conform");
    let (_, mut one, _) = step(dir.path(), &format!("{hunt} --jobs 1"));
    let (_, mut many, errors) = step(dir.path(), &format!("{hunt} --jobs 4000"));
    assert!(errors.contains("--jobs 4000 is lowered to"), "{errors}");
    for summary in [&mut one, &mut many] {
        summary["jobs"].take();
        summary["seconds"].take();
    }
    assert_eq!(one["drawn-plans"], 4);
    assert_eq!(one, many);
}

#[test]
fn an_external_cluster_is_one_job() {
    let dir = tempfile::tempdir().expect("a folder");
    let series = "--bootstrap 127.0.0.1:1 --nemesis none --seeds 2 --jobs 2 --dry-run";
    let (exit, _, errors) = step(dir.path(), series);
    assert_eq!(exit, 64, "{errors}");
    assert!(
        errors.contains("an external cluster is one job"),
        "{errors}"
    );
}

#[test]
fn the_shards_of_a_hunt_have_different_seeds_and_one_index() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let hunt = "hunt --runtime sim --for 1h --seed 6 --runs 1 --nemesis kill";
    let first = ok(dir, &format!("{hunt} --shard 1/2 --out all/1"), 0);
    let situations = first["situations"].as_object().expect("situations");
    assert!(situations.values().any(|runs| runs == 0));
    assert!(situations.values().any(|runs| runs == 1));
    ok(dir, "index all --fail-on any", 2);
    ok(dir, &format!("{hunt} --shard 2/2 --out all/2"), 0);
    assert_eq!(ok(dir, "index all --fail-on any", 0)["runs"], 2);
    let junit = read(dir, "all/junit.xml");
    assert!(
        junit.contains("seed 6") && junit.contains("seed 7"),
        "{junit}"
    );
}

#[test]
fn shrinking_removes_faults_that_the_bug_does_not_need() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let pause = "[[fault]]\nat-ms = 300\nfor-ms = 200\nkind = \"pause\"\n\
                 target = { role = \"node\", node = 1 }\n";
    std::fs::write(dir.join("pause.toml"), pause).expect("a schedule file");
    let run = "--runtime sim --schedule pause.toml --seed 1 --time 1 --messages 1 --rate 80 \
               --brokers 1 --partitions 1 --producers 1 --consumers 1 --members 0";
    let run = Vec::from_iter(run.split_whitespace()).join(" ");
    ok(dir, &format!("{run} --seeded-bug hw-sync-5s --out bad"), 1);
    let shrunk = ok(dir, "shrink bad/latest --for 1h", 0);
    assert_eq!(shrunk["faults-before"], 1);
    assert_eq!(shrunk["faults"], json!([]));
    assert_eq!(shrunk["finished"], true);
    assert!(shrunk["rate"]["failed"].as_u64() > Some(20), "{shrunk}");
    ok(dir, "replay bad/latest/shrunk --out again", 1);
    ok(dir, "index bad", 1);
    assert!(read(dir, "bad/index.html").contains("shrunk/report.html"));
    assert!(read(dir, "bad/latest/summary.md").contains("fault"));
    assert!(read(dir, "bad/summary.md").contains("excluded acknowledged messages."));

    step(dir, &format!("{run} --out good"));
    let (code, _, errors) = step(dir, "shrink good/latest");
    assert!(code == 64 && errors.contains("give a run that is invalid or stalled"));
}

#[ignore = "a hunt and a few thousand simulations: ci/nightly simulation"]
#[test]
fn a_hunt_finds_a_bug_and_its_cause_names_the_fault_and_the_moment() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let hunt = format!("{HUNT} --runs 500 --fail-fast --seeded-bug zombie-self-isr --out out");
    let found = ok(dir, &hunt, 1);
    let faults = found["groups"][0]["shrunk"]["faults"].as_array();
    assert!((1..=3).contains(&faults.expect("a shrunk plan").len()));
    let cause = ok(dir, "cause out/latest --for 1h", 0);
    assert_eq!(cause["conditions"][0]["effect"], "less-often", "{cause}");
    let timeline = &cause["timeline"];
    assert!(timeline["moment"]["to-ms"].as_u64() > timeline["faults"][0]["from-ms"].as_u64());
    assert!(
        timeline["changes"]
            .as_array()
            .is_some_and(|it| !it.is_empty())
    );
    assert!(read(dir, "out/latest/report.html").contains("without fault 1"));
}

#[test]
fn the_conformance_cases_run_in_simulation_and_repeat_from_their_seed() {
    let dir = tempfile::tempdir().expect("a folder");
    let (dir, conform) = (
        dir.path(),
        "conform --runtime sim --seed 3 --only idempotence,retention",
    );
    ok(dir, &format!("{conform} --out correct"), 0);
    let verdict = read(dir, "correct/latest/verdict.json");
    assert!(!verdict.contains("does not apply retention"), "{verdict}");
    for out in ["first", "again"] {
        ok(
            dir,
            &format!("{conform} --seeded-bug dedupe-window-1 --out {out}"),
            1,
        );
    }
    let history = |out| read(dir, &format!("{out}/latest/history.jsonl"));
    assert!(history("first") == history("again"));
    assert!(read(dir, "first/latest/run.json").contains("idempotence,retention --seed 3"));
}

#[test]
fn a_simulated_hunt_reports_a_bug_that_only_a_conformance_case_meets() {
    let dir = tempfile::tempdir().expect("a folder");
    // Without faults, no producer retries.
    let hunt =
        format!("{HUNT} {SMALL} {CALM} {BRIEF} --runs 11 --fail-fast --seeded-bug dedupe-window-1");
    let found = ok(dir.path(), &hunt, 1);
    let cases = found["groups"][0]["cases"].as_array().expect("cases");
    assert!(
        cases.contains(&json!("idempotence/retry-of-five")),
        "{found}"
    );
}

#[test]
fn a_minimum_that_may_drop_to_one_rules_out_power_losses_without_fsync() {
    let dir = tempfile::tempdir().expect("a folder");
    let flags = "--runs 3 --no-conform --durability replicated --nemesis lose-unsynced,pause \
                 --change-settings min-insync-replicas --transactions=false --members 0";
    // The hunt is vacuous, because it was asked for a kind of fault that it cannot draw.
    let summary = ok(dir.path(), &format!("{HUNT} {flags}"), 3);
    assert_eq!(summary["faults"]["lose-unsynced"], Json::Null);
    let clients = &summary["clients"];
    assert_ne!(clients["actions"]["changed min.insync.replicas"], 0);
    let is_listed =
        |list: &Json, name: &str| list.as_array().expect("a list").contains(&json!(name));
    assert!(is_listed(
        &clients["unvaried-topic-settings"],
        "preallocate"
    ));
    assert!(!is_listed(
        &clients["unvaried-topic-settings"],
        "min.insync.replicas"
    ));
    assert!(is_listed(
        &clients["unvaried-fields"]["Produce"],
        "transactional_id"
    ));
    assert!(!is_listed(
        &clients["unvaried-fields"]["Fetch"],
        "topics.partitions.fetch_offset"
    ));
}

#[test]
#[ignore = "a hunt of a thousand plans: ci/nightly simulation"]
fn the_manual_gives_a_reason_for_whatever_a_long_hunt_never_varies() {
    let dir = tempfile::tempdir().expect("a folder");
    let summary = ok(dir.path(), &format!("{HUNT} --runs 1000 --no-conform"), 0);
    let page = include_str!("../../../docs/hunt-arguments.md");
    let (_, reasons) = page
        .split_once("## What is not drawn")
        .expect("that heading");
    let has_row = |words: &[&str]| {
        let names = |row: &str, word: &&str| row.contains(&format!("`{word}`"));
        (reasons.lines()).any(|row| words.iter().all(|word| names(row, word)))
    };
    let names = |list: &Json| serde_json::from_value::<Vec<String>>(list.clone()).expect("names");
    let clients = &summary["clients"];
    for list in ["unused-apis", "unvaried-topic-settings"] {
        for name in names(&clients[list]) {
            assert!(has_row(&[&name]), "{name}");
        }
    }
    for (api, fields) in clients["unvaried-fields"].as_object().expect("fields") {
        for field in names(fields) {
            assert!(has_row(&[api, &field]), "{api}: {field}");
        }
    }
}
