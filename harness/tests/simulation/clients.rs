//! The flags of `docs/workloads.md` in simulations.

use std::collections::BTreeSet;

use checker::api::Conclusion;
use harness_run::Outcome;
use serde_json::Value as Json;

use super::{RunOptions, run};

fn simulate(flags: &str) -> Outcome {
    let line = format!(
        "--runtime sim --messages 1 --partitions 2 --producers 2 --consumers 1 \
         --batch 4 --rate 60 --size 100..400 {flags}"
    );
    let args = RunOptions::parsed(line.split_whitespace().map(str::to_owned)).expect("flags");
    run(&args.for_simulation(), 1)
}

/// The events of a valid run.
fn events(flags: &str) -> Vec<Json> {
    let Outcome {
        verdict, history, ..
    } = simulate(flags);
    assert_eq!(verdict.verdict, Conclusion::Valid, "{}", verdict.sentence);
    let lines = history.expect("it is in memory").lines;
    let events = serde_json::Deserializer::from_slice(&lines).into_iter::<Json>();
    events.map(|event| event.expect("JSON")).collect()
}

/// The values of the ok operations of a valid run, with their `f`.
fn operations(flags: &str) -> Vec<(Json, Json)> {
    let successes = events(flags)
        .into_iter()
        .filter(|event| event["type"] == "ok");
    successes
        .map(|mut event| (event["f"].take(), event["value"].take()))
        .collect()
}

#[test]
fn transactions_are_processed_once_although_clients_crash_and_return_as_zombies() {
    let all = events(
        "--transactions --processors 2 --static-members --random-arguments --members 0 \
         --transaction-timeout 2s --nemesis client-crash,zombie-client --time 16",
    );
    for fault in ["client-crash", "zombie-client"] {
        let took_effect =
            |event: &Json| event["f"] == fault && event["value"]["step"] == "effective";
        assert!(all.iter().any(took_effect), "{fault}");
    }
    let was_cut_off = |event: &Json| event["error"].to_string().contains("CRASHED");
    assert!(all.iter().any(was_cut_off));
}

#[test]
fn a_static_member_keeps_its_instance_id_under_new_member_ids() {
    for protocol in ["classic", "consumer"] {
        let all = events(&format!(
            "--members 1 --static-members --random-arguments --group-churn --group-protocol \
             {protocol} --nemesis none --time 20"
        ));
        let is_commit = |event: &&Json| event["f"] == "commit-offsets" && event["type"] == "ok";
        let commits = all.iter().filter(is_commit);
        let commits = commits.filter(|commit| commit["instance"] == "consumer-1");
        let members = BTreeSet::from_iter(commits.map(|commit| commit["member"].as_str()));
        assert!(members.len() > 1, "{protocol}: {members:?}");
    }
}

#[test]
fn settings_change_during_faults_and_get_their_first_values_back() {
    let all = operations(
        "--change-settings min-insync-replicas,retention --topic-config retention.ms=3000 \
         --topic-config segment.ms=200 --members 0 --nemesis kill --time 14",
    );
    for (name, first) in [("min.insync.replicas", "2"), ("retention.ms", "3000")] {
        let values_of = |wanted: &str| {
            let states = all.iter().filter(|(f, _)| f == wanted);
            Vec::from_iter(states.filter_map(|(_, state)| state["settings"][name].as_str()))
        };
        let changes = values_of("change-topic");
        assert!(changes.iter().any(|value| *value != first), "{changes:?}");
        assert_eq!(changes.last(), Some(&first));
        assert!(
            values_of("inspect-topic")
                .iter()
                .all(|value| *value == first)
        );
    }
}

#[test]
fn an_incident_tells_of_the_fetches_that_passed_through_the_proxies() {
    let line = "--runtime sim --seeded-bug hw-at-local-fsync --overlap \
                --nemesis hold-response,kill,partition";
    let args = RunOptions::parsed(line.split_whitespace().map(str::to_owned)).expect("flags");
    let outcome = run(&args.for_simulation(), 1);
    let incidents = outcome.verdict.incidents;
    let has_fetches =
        |incident: &checker::api::Incident| incident.fetches.contains("it asked broker");
    assert!(incidents.iter().any(has_fetches), "{incidents:?}");
}

#[test]
fn any_record_comes_back_in_any_version_from_any_offset() {
    let all = operations(
        "--random-records --compression none,gzip,snappy,lz4 --random-versions --random-reads \
         --transactions --nemesis kill --time 9",
    );
    for f in ["fetch-at", "offset-for-time", "offset-for-epoch"] {
        let reads = all.iter().filter(|it| it.0 == f && it.1["offset"].is_i64());
        let versions = BTreeSet::from_iter(reads.map(|it| it.1["version"].as_i64()));
        assert!(versions.len() > 1, "{f}: {versions:?}");
    }
}

#[test]
fn changed_topics_and_idle_groups_are_read_before_and_after_the_restart() {
    let all = operations(
        "--administer --idle-clients --fast-aging --group-churn --members 2 --nemesis none --time 9",
    );
    for (f, name) in [
        ("drain", ".grown-2"),
        ("drain", ".recreated-0"),
        ("fetch-offsets", "-idle"),
        ("fetch-offsets", "-deleted"),
    ] {
        let reads = all
            .iter()
            .filter(|it| it.0 == f && it.1.to_string().contains(name));
        assert_eq!(reads.count(), 2, "{name}");
    }
}

#[test]
fn consumers_go_on_when_retention_overtakes_them() {
    let all = operations(
        "--topic-config retention.ms=1500 --topic-config segment.ms=200 --group-churn \
         --members 2 --random-reads --nemesis kill --time 9",
    );
    let samples = all
        .iter()
        .filter_map(|it| it.1.as_object())
        .flat_map(|it| it.values());
    assert!(samples.map(|it| it["log-start"].as_i64()).max() > Some(Some(100)));
}

#[test]
fn they_show_bugs_without_any_fault() {
    for (flags, anomaly) in [
        (
            "--random-reads --seeded-bug time-index-strict",
            "search-skip",
        ),
        (
            "--idle-clients --seeded-bug producer-state-not-rebuilt",
            "duplicate",
        ),
    ] {
        let verdict = simulate(&format!("{flags} --members 0 --nemesis none --time 2")).verdict;
        assert!(
            verdict.anomalies.contains_key(anomaly),
            "{flags}: {}",
            verdict.sentence
        );
    }
}

#[test]
fn a_change_of_settings_that_the_topic_does_not_use_is_noted() {
    let flags = "--change-settings retention,segments --optional change-settings";
    let all = events(&format!("{flags} --nemesis none --time 3"));
    let notes = all.iter().filter(|event| event["value"]["kind"] == "note");
    let notes = Vec::from_iter(notes.map(|event| event["value"].to_string())).join("\n");
    assert!(notes.contains("retention was not tested"), "{notes}");
    assert!(!notes.contains("segments"), "{notes}");
}
