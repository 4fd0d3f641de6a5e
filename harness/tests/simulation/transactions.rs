//! Transactions of both versions, processors and the consumer protocol in simulations.

use checker_verdict::Conclusion;
use harness_run::Outcome;

use super::{RunOptions, run};

const SMALL: &str = "--runtime sim --messages 1 --partitions 2 --producers 2 --consumers 1";

fn parse(flags: &str) -> Result<RunOptions, String> {
    let line = format!("{SMALL} {flags}");
    RunOptions::parsed(line.split_whitespace().map(str::to_owned))
}

fn valid(flags: &str) -> Outcome {
    let outcome = run(&parse(flags).expect("flags").for_simulation(), 1);
    let verdict = &outcome.verdict;
    assert_eq!(verdict.verdict, Conclusion::Valid, "{}", verdict.sentence);
    outcome
}

fn history(outcome: Outcome) -> String {
    String::from_utf8(outcome.history.expect("it is in memory").lines).expect("text")
}

/// Returns the history, in which each kind of transaction has occurred.
fn every_kind(version: u8, more: &str) -> String {
    let outcome = valid(&format!(
        "--transactions --transaction-version {version} --transaction-kinds all --members 0 \
         --transaction-timeout 1000 --processors 2 --time 9 --batch 2 --rate 120 {more}"
    ));
    for check in [
        "hanging-transaction",
        "wrongly-fenced",
        "search-past-lso",
        "double-consume",
    ] {
        let skipped = outcome.verdict.not_checked.get(check);
        assert!(skipped.is_none(), "{check}: {skipped:?}");
    }
    let history = history(outcome);
    for part in [
        &format!(r#""transaction-version":{version}"#),
        "with sends in flight",
        "after idling beyond the timeout",
        "after a successor",
        "left open",
        r#"["offsets","#,
    ] {
        assert!(history.contains(part), "{part}");
    }
    history
}

#[test]
fn every_kind_of_transaction_survives_a_kill_in_version_1() {
    every_kind(1, "--nemesis kill");
}

#[test]
fn version_2_and_the_consumer_protocol_repeat_byte_by_byte_as_epochs_run_out() {
    let flags = "--nemesis partition --group-protocol consumer \
                 --broker-config transaction-max-producer-epoch=10";
    assert!(every_kind(2, flags) == every_kind(2, flags));
}

#[test]
fn a_late_end_txn_is_a_known_flaw_of_version_1_and_harmless_in_version_2() {
    let late = |version: u8| {
        let outcome = valid(&format!(
            "--transactions --transaction-version {version} --brokers 1 --members 0 --time 12 \
             --batch 2 --rate 200 --nemesis delay-request,duplicate-request --requests end-txn \
             --optional nemesis"
        ));
        outcome.verdict
    };
    let (old, new) = (late(1), late(2));
    assert!(old.sentence.contains("KAFKA-17754"), "{}", old.sentence);
    assert!(!new.sentence.contains("KAFKA-17754"), "{}", new.sentence);
}

#[test]
fn flags_that_cannot_work_together_are_refused_by_name() {
    for (flags, named) in [
        ("--transactions --transaction-version 3", "1, 2"),
        ("--transactions --transaction-kinds poll,nap", "`nap`"),
        (
            "--transactions --client-library librdkafka",
            "--runtime sim",
        ),
        (
            "--transactions --processors 1 --delete-records",
            "--delete-records",
        ),
    ] {
        let checked = parse(flags).and_then(|args| args.validate());
        let why = checked.expect_err(flags);
        assert!(why.contains(named), "{flags}: {why}");
    }
}

#[test]
fn a_stuck_transactional_id_is_found_although_sends_time_out_before_the_recovery_limit() {
    let flags = "--transactions --members 0 --nemesis kill --time 9 --batch 2 --rate 400 \
                 --size 100 --delivery-timeout 5 --seeded-bug prepare-not-resumed";
    let options = parse(flags).expect("flags").for_simulation();
    let verdict = run(&options, 3).verdict;
    let is_found = verdict.anomalies.contains_key("producer-stuck");
    assert!(is_found, "{}", verdict.sentence);
}
