//! Runs whole clusters in simulated time: a few seeds, and one seed twice, compared byte by byte.
//! An unoptimised seed takes seconds; the nightly jobs `simulated` and `odd` run thousands.

#[path = "simulation/agreement.rs"]
mod agreement;
#[path = "simulation/aimed.rs"]
mod aimed;
#[path = "simulation/asked.rs"]
mod asked;
#[path = "simulation/binary.rs"]
mod binary;
#[path = "simulation/chains.rs"]
mod chains;
#[path = "simulation/ci.rs"]
mod ci;
#[path = "simulation/clients.rs"]
mod clients;
#[path = "simulation/command_line.rs"]
mod command_line;
#[path = "simulation/compaction.rs"]
mod compaction;
#[path = "simulation/comparison.rs"]
mod comparison;
#[path = "simulation/diskless.rs"]
mod diskless;
#[path = "simulation/disks.rs"]
mod disks;
#[path = "simulation/dry_runs.rs"]
mod dry_runs;
#[path = "simulation/endings.rs"]
mod endings;
#[path = "simulation/excuses.rs"]
mod excuses;
#[path = "simulation/faults.rs"]
mod faults;
#[path = "simulation/figures.rs"]
mod figures;
#[path = "simulation/flags.rs"]
mod flags;
#[path = "simulation/incidents.rs"]
mod incidents;
#[path = "simulation/inputs.rs"]
mod inputs;
#[path = "simulation/limits.rs"]
mod limits;
#[path = "simulation/reassignments.rs"]
mod reassignments;
#[path = "simulation/regression.rs"]
mod regression;
#[path = "simulation/released/mod.rs"]
mod released;
#[path = "simulation/reproduction.rs"]
mod reproduction;
#[path = "simulation/requests.rs"]
mod requests;
#[path = "simulation/search.rs"]
mod search;
#[path = "simulation/small_runs.rs"]
mod small_runs;
#[path = "simulation/transactions.rs"]
mod transactions;
#[path = "simulation/without_cluster/mod.rs"]
mod without_cluster;

use checker_verdict::Conclusion;
use harness_options::{RunOptions, schedule_of};
use harness_run::Outcome;

fn arguments(flags: &str) -> RunOptions {
    let words = ["--runtime", "sim"]
        .into_iter()
        .chain(flags.split_whitespace());
    let options = RunOptions::parsed(words.map(str::to_owned));
    options.expect("flags").for_simulation()
}

fn run(args: &RunOptions, seed: u64) -> Outcome {
    let schedule = schedule_of(args, seed).expect("a schedule");
    let outcome = harness_run::run(&args.resolve(seed), &schedule, std::sync::Arc::new(|_| {}));
    outcome.expect("a runtime")
}

#[test]
fn whole_runs_are_valid_and_repeat_themselves_byte_by_byte() {
    let args = arguments("--nemesis partition,kill,pause,delay-watermark");
    let history = |seed| {
        let outcome = run(&args, seed);
        let (verdict, summary) = (outcome.verdict, outcome.summary);
        let failures = [&summary.panics, &summary.exits, &summary.testbed_failures];
        assert_eq!(failures, [&[""; 0]; 3], "seed {seed}");
        let sentence = &verdict.sentence;
        assert_eq!(
            verdict.verdict,
            Conclusion::Valid,
            "seed {seed}: {sentence}"
        );
        assert!(summary.is_substantial(), "seed {seed} did too little");
        outcome.history.expect("it is in memory").lines
    };
    let all = std::env::var("ALL_FAULTS").is_ok_and(|value| value == "1");
    let (seeds, repeated) = if all { (6, 6) } else { (2, 1) };
    let histories: Vec<_> = (1..=seeds).map(history).collect();
    for (seed, first) in (1..=repeated).zip(&histories) {
        assert!(history(seed) == *first, "seed {seed} differs from itself");
    }
    assert!(histories[0] != histories[1], "two seeds are one");
}

/// The Raft leader must send a voter with a new disk the entries that it had already accepted.
#[test]
fn the_replicas_are_compared_after_a_restart_behind_proxies() {
    let args = arguments("--nemesis drop-response --time 8 --messages 1 --rate 50 --partitions 1");
    let history = run(&args, 1).history.expect("it is in memory").parsed;
    let audits = history.audits.iter();
    let brokers = audits.filter(|audit| !audit.records.is_empty());
    assert_eq!(Vec::from_iter(brokers.map(|audit| audit.broker)), [1, 2, 3]);
}

#[test]
fn brokers_catch_up_after_losing_their_disks() {
    let args = arguments("--nemesis new-disk --time 20 --messages 200");
    let outcome = run(&args, 1);
    let (verdict, faults) = (outcome.verdict, outcome.summary.executed.expect("faults"));
    assert_eq!(verdict.verdict, Conclusion::Valid, "{}", verdict.sentence);
    assert_eq!(faults.len(), 2);
    for fault in faults {
        assert_eq!(fault.measured["verified"]["in-sync"], true, "{fault:?}");
    }
}

/// Asserts that one of a few short seeds shows the anomaly with the bug, and none without it.
fn is_caught(bug: &str, flags: &str, anomaly: &str) {
    let found = |more: &str, seed| {
        let args = arguments(&format!("--messages 200 {flags} {more}"));
        run(&args, seed).verdict.anomalies
    };
    let with_bug = format!("--seeded-bug {bug}");
    let seed = (1..=20).find(|seed| found(&with_bug, *seed).contains_key(anomaly));
    let control = found("", seed.unwrap_or_else(|| panic!("{bug} escapes")));
    assert!(control.is_empty(), "seed {seed:?}: {control:?}");
}

#[test]
fn bugs_of_groups_are_caught_by_the_history() {
    let short = "--nemesis none --time 4";
    is_caught("serve-while-loading", short, "committed-offset-regression");
    is_caught("dual-owner", "--nemesis none --time 10", "double-ownership");
    is_caught(
        "generation-unfenced",
        "--nemesis none --time 20",
        "zombie-commit",
    );
}

#[test]
fn bugs_of_topics_are_caught_by_the_history() {
    let flags = "--nemesis none --members 0 --change-topics --time 4";
    is_caught("deleted-topic-returns", flags, "deleted-topic-returned");
    is_caught("settings-forgotten", flags, "setting-forgotten");
}

#[test]
fn a_run_that_was_stored_without_members_is_replayed_without() {
    let out = tempfile::tempdir().expect("temp dir");
    let out = out.path().to_str().expect("UTF-8");
    let stored = |line: &str| {
        let (_, said) = run_for_json(&format!("{line} --out {out}"));
        let folder = said["stored"][0]["folder"].as_str();
        folder.expect("a folder").to_owned()
    };
    let first = stored("--runtime=sim --nemesis=none --time=2 --messages=50 --members=0 --seed=1");
    let read = |folder: &str, name| {
        std::fs::read_to_string(format!("{folder}/{name}")).expect("it is stored")
    };
    let (history, summary) = (read(&first, "history.jsonl"), read(&first, "run.json"));
    // Imitate a run stored by a harness without that flag.
    let mut older: serde_json::Value = serde_json::from_str(&summary).expect("JSON");
    let flags = older["flags"].as_array_mut().expect("flags");
    flags.retain(|flag| flag != "--members=0");
    std::fs::write(format!("{first}/run.json"), older.to_string()).expect("writable");
    let older = read(&first, "schedule.toml").replace("members = 0\n", "");
    std::fs::write(format!("{first}/schedule.toml"), older).expect("writable");
    assert!(history == read(&stored(&format!("replay {first}")), "history.jsonl"));
}

#[test]
fn fail_fast_ends_a_run_at_its_first_violation() {
    let flags = "--nemesis partition --seeded-bug hw-is-leo --members 0 --time 20";
    let args = arguments(&format!("{flags} --fail-fast"));
    let mut runs = (1..=20).map(|seed| (seed, run(&args, seed)));
    let stopped = runs.find(|(_, outcome)| outcome.summary.interrupted);
    let (seed, stopped) = stopped.expect("consumers see records that are truncated later");
    let history = String::from_utf8(stopped.history.expect("in memory").lines);
    assert!(history.expect("UTF-8").contains(r#""value":"interrupted""#));
    let verdict = stopped.verdict;
    let sentence = &verdict.sentence;
    assert_eq!(
        verdict.verdict,
        Conclusion::Invalid,
        "seed {seed}: {sentence}"
    );
    let patient = arguments(flags);
    let whole = run(&patient, seed);
    assert!(
        stopped.summary.elapsed < whole.summary.elapsed,
        "seed {seed} was not cut short"
    );
}

/// Runs the harness with `--json`. Its standard output must be exactly one JSON object.
fn run_for_json(line: &str) -> (Option<i32>, serde_json::Value) {
    let mut harness = std::process::Command::new(env!("CARGO_BIN_EXE_harness"));
    // Otherwise `heal` would report what other tests leave in the container engine.
    harness.env("DOCKER_HOST", "unix:///dev/null/absent");
    harness.args(line.split_whitespace()).arg("--json");
    let output = harness.output().expect("the binary runs");
    let said = serde_json::from_slice(&output.stdout);
    let said = said.unwrap_or_else(|error| panic!("{line}: {error}: {output:?}"));
    (output.status.code(), said)
}

#[test]
fn every_result_can_be_had_as_json() {
    let out = tempfile::tempdir().expect("temp dir");
    let out = out.path().to_str().expect("UTF-8");
    let flags = format!("--runtime sim --members 0 --seed 3 --out {out}");
    let series = |more| run_for_json(&format!("{flags} {more}"));
    let (code, said) = series("--nemesis=kill --messages=1000 --seeds=2");
    assert_eq!(code, Some(0));
    assert_eq!(said["seeds"], 2);
    assert_eq!(said["failed"], serde_json::json!([]));
    let bound = said["failure-probability-below"].as_f64();
    assert!(bound.expect("it counts") < 1.0);
    let (code, said) = series("--nemesis=none --messages=100 --time=2");
    let stored = &said["stored"][0];
    assert_eq!((code, &stored["seed"]), (Some(0), &serde_json::json!(3)));
    assert_eq!(stored["verdict"]["verdict"], "valid");
    let folder = stored["folder"].as_str().expect("a folder");
    let (code, said) = run_for_json(&format!("report {folder}"));
    let page = said["report"].as_str().expect("a page");
    assert!(code == Some(0) && std::path::Path::new(page).is_file());
    let (code, said) = run_for_json(&format!("heal --out {out}"));
    assert_eq!(code, Some(0));
    assert_eq!(said["removed"], serde_json::json!([]));
}
