//! The shapes of diskless brokers, which the proxy gives to the reference broker.

use checker::api::Verdict;
use checker_verdict::Conclusion;

use crate::ci::step;
use crate::{arguments, run};

const LIGHT: &str = "--messages 1 --partitions 3 --producers 3 --consumers 2 --batch 4 --rate 60 \
                     --size 100..400 --time 8";

fn verdict(flags: &str) -> Verdict {
    run(&arguments(&format!("{LIGHT} {flags}")), 1).verdict
}

#[track_caller]
fn assert_valid(flags: &str) -> Verdict {
    let verdict = verdict(flags);
    let sentence = &verdict.sentence;
    assert_eq!(verdict.verdict, Conclusion::Valid, "{flags}: {sentence}");
    verdict
}

#[track_caller]
fn assert_finds(flags: &str, anomaly: &str) {
    let verdict = verdict(flags);
    let is_found = verdict.anomalies.contains_key(anomaly);
    assert!(is_found, "{flags}: {}", verdict.sentence);
}

#[test]
fn each_shape_without_leaders_is_valid_once_it_is_declared() {
    for shape in ["leaderless", "one-zone", "virtual-brokers"] {
        let verdict = assert_valid(&format!("--odd {shape} --leaderless --nemesis none"));
        let not_checked = &verdict.not_checked;
        assert!(not_checked.contains_key("dual-leader"), "{not_checked:?}");
        for anomaly in ["lost-write", "lost-tail", "duplicate", "stale-watermark"] {
            assert!(!not_checked.contains_key(anomaly), "{not_checked:?}");
        }
    }
}

#[test]
fn a_leaderless_run_with_faults_is_valid_and_repeats_itself() {
    let flags = format!(
        "{LIGHT} --odd leaderless --leaderless --nemesis partition,kill --optional nemesis"
    );
    let history = || {
        let outcome = run(&arguments(&flags), 1);
        let verdict = outcome.verdict;
        assert_eq!(verdict.verdict, Conclusion::Valid, "{}", verdict.sentence);
        outcome.history.expect("it is in memory").lines
    };
    assert!(history() == history(), "the run differs from itself");
}

#[test]
fn a_partition_behind_a_leaderless_front_loses_nothing_with_acks_1() {
    assert_valid("--odd leaderless --leaderless --acks 1 --nemesis partition");
}

#[test]
fn without_the_declaration_a_run_stops_and_suggests_it() {
    for (shape, advice) in [
        ("leaderless", "--leaderless"),
        ("one-zone", "for 10 s (only a cluster that is declared"),
        ("virtual-brokers", "--leaderless"),
    ] {
        let dir = tempfile::tempdir().expect("a folder");
        let line = format!("--runtime sim {LIGHT} --odd {shape} --nemesis kill --seed 1");
        let (code, result, errors) = step(dir.path(), &line);
        assert_eq!(code, 5, "{errors}");
        assert!(result.to_string().contains(advice), "{result}");
    }
}

#[test]
fn losses_duplicates_and_aborted_reads_are_found_without_leaders() {
    for (flags, anomaly) in [
        (
            "--nemesis partition --seeded-bug acks-all-as-1",
            "lost-write",
        ),
        (
            "--nemesis none --idle-clients --seeded-bug producer-state-not-rebuilt",
            "duplicate",
        ),
        (
            "--nemesis none --transactions --seeded-bug read-past-lso",
            "G1a",
        ),
    ] {
        assert_finds(&format!("--odd leaderless --leaderless {flags}"), anomaly);
    }
}

#[test]
fn a_delay_of_visibility_is_allowed_up_to_its_declared_bound() {
    for shape in ["late-visibility", "late-visibility,leaderless --leaderless"] {
        let flags = format!("--odd {shape} --nemesis none");
        assert_finds(&flags, "stale-watermark");
        assert_finds(
            &format!("{flags} --visibility-delay 100ms"),
            "stale-watermark",
        );
        assert_valid(&format!("{flags} --visibility-delay 350ms"));
    }
}

#[test]
fn a_delay_of_visibility_neither_causes_nor_excuses_a_search_past_the_last_stable_offset() {
    // With this seed, a record becomes visible right after a search has found it.
    const SEED: u64 = 10;
    let flags = "--odd late-visibility --visibility-delay 350ms --nemesis none --transactions";
    let verdict = run(&arguments(&format!("{LIGHT} {flags}")), SEED).verdict;
    assert_eq!(verdict.verdict, Conclusion::Valid, "{}", verdict.sentence);

    // The bug shows only if a search meets a transaction that stays open beyond the delay.
    let bug = "--transaction-kinds all --seeded-bug time-search-past-lso";
    let with_bug = arguments(&format!("{LIGHT} {flags} {bug}"));
    let mut verdicts = (1..=8).map(|seed| run(&with_bug, seed).verdict);
    assert!(verdicts.any(|verdict| verdict.anomalies.contains_key("search-past-lso")));
}

#[test]
fn a_search_that_finds_the_start_of_a_batch_needs_a_tolerance() {
    let flags = "--odd batch-search --nemesis none --random-reads --random-records";
    assert_finds(flags, "search-too-early");
    assert_valid(&format!("{flags} --search-tolerance 1h"));
}

#[test]
fn slow_offsets_a_constant_isr_and_a_single_replica_cause_no_alarm() {
    assert_valid("--odd slow-offsets,full-isr --nemesis kill");
    assert_valid("--odd one-replica --nemesis none");
}
