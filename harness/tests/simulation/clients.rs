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

/// The values of the ok operations of a valid run, with their `f`.
fn operations(flags: &str) -> Vec<(Json, Json)> {
    let Outcome {
        verdict, history, ..
    } = simulate(flags);
    assert_eq!(verdict.verdict, Conclusion::Valid, "{}", verdict.sentence);
    let lines = history.expect("it is in memory").lines;
    let events = serde_json::Deserializer::from_slice(&lines).into_iter::<Json>();
    let events = events
        .map(|it| it.expect("JSON"))
        .filter(|it| it["type"] == "ok");
    events
        .map(|mut it| (it["f"].take(), it["value"].take()))
        .collect()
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
        ("drain", ".grown-4"),
        ("drain", ".recreated-2"),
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
