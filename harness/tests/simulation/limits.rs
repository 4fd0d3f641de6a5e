//! A correct broker that is slow to respond to one API, in one part of a run.

use std::sync::Arc;
use std::time::Duration;

use checker_verdict::Conclusion;
use harness_kafka::wire::odd::Latency;
use harness_options::schedule_of;
use harness_run::{Event, Outcome};
use kafka_protocol::messages::ApiKey;

use super::arguments;

const SMALL: &str = "--brokers 1 --nemesis none --time 2 --messages 20 --batch 5 --rate 20 \
    --size 100..200 --partitions 1 --producers 1 --response-limit 15s";
const TRANSACTIONS: &str =
    "--transactions --transaction-version 1 --transaction-timeout 1m --processors 1 --members 0";
/// A recovery takes several responses in a row.
const FOR_SEVERAL_RESPONSES: &str = "--recovery-limit 2m";
const WITHIN_LIMIT: Duration = Duration::from_secs(14);
const BEYOND_LIMIT: Duration = Duration::from_secs(16);

/// Phases in a row during which an API is slow.
type Phases = &'static [&'static str];

const SETUP: Phases = &["setup"];
const MAIN: Phases = &["main"];
const HEALED: Phases = &["healed"];
/// A group that has formed in the main phase need not send these requests again.
const MAIN_AND_HEALED: Phases = &["main", "healed"];
const DRAIN: Phases = &["drain"];
const RESTART: Phases = &["restart"];
const DRAIN_AGAIN: Phases = &["drain-again"];
const EACH_PHASE: &[Phases] = &[SETUP, MAIN, HEALED, DRAIN, RESTART, DRAIN_AGAIN];

/// Each API of a run without transactions, with the phases that use it.
const PLAIN_APIS: &[(ApiKey, &[Phases])] = &[
    (ApiKey::ApiVersions, EACH_PHASE),
    (ApiKey::Metadata, EACH_PHASE),
    (ApiKey::CreateTopics, &[SETUP]),
    (ApiKey::InitProducerId, &[MAIN, HEALED, RESTART]),
    (ApiKey::Produce, &[MAIN, HEALED, RESTART]),
    (ApiKey::Fetch, &[MAIN, HEALED, DRAIN, DRAIN_AGAIN]),
    (
        ApiKey::ListOffsets,
        &[SETUP, MAIN, HEALED, DRAIN, DRAIN_AGAIN],
    ),
];
const GROUP_APIS: &[(ApiKey, &[Phases])] = &[
    (
        ApiKey::FindCoordinator,
        &[SETUP, MAIN, DRAIN, RESTART, DRAIN_AGAIN],
    ),
    (ApiKey::JoinGroup, &[MAIN_AND_HEALED]),
    (ApiKey::SyncGroup, &[MAIN_AND_HEALED]),
    (ApiKey::Heartbeat, &[MAIN_AND_HEALED]),
    (ApiKey::OffsetCommit, &[SETUP, MAIN, HEALED]),
    (
        ApiKey::OffsetFetch,
        &[SETUP, MAIN, DRAIN, RESTART, DRAIN_AGAIN],
    ),
];
const TRANSACTION_APIS: &[(ApiKey, &[Phases])] = &[
    (ApiKey::InitProducerId, &[MAIN, HEALED]),
    (ApiKey::AddPartitionsToTxn, &[MAIN, HEALED]),
    (ApiKey::AddOffsetsToTxn, &[MAIN, HEALED]),
    (ApiKey::TxnOffsetCommit, &[MAIN, HEALED]),
    (ApiKey::EndTxn, &[MAIN, HEALED]),
];

fn run_slowly(flags: &str, api: ApiKey, phases: Phases, delay: Duration) -> Outcome {
    let args = arguments(&format!("{SMALL} {flags}"));
    let latency = Latency::of(api);
    let mut config = args.resolve(1);
    config.latency = Some(latency.clone());
    let shared = latency.clone();
    let enter = move |phase: &str| match phases.contains(&phase) {
        true => shared.set(delay),
        false => shared.set(Duration::ZERO),
    };
    enter("setup");
    let observer = move |event: Event<'_>| {
        if let Event::Phase(phase) = event {
            enter(phase);
        }
    };
    let schedule = schedule_of(&args, 1).expect("a schedule");
    let outcome = harness_run::run(&config, &schedule, Arc::new(observer));
    let delayed = latency.delayed_responses();
    assert!(delayed > 0, "{api:?} is not used in {phases:?}");
    outcome.expect("a runtime")
}

fn assert_all_valid(flags: &str, apis: &[(ApiKey, &[Phases])]) {
    let flags = format!("{flags} {FOR_SEVERAL_RESPONSES}");
    for &(api, each) in apis {
        for &phases in each {
            let verdict = run_slowly(&flags, api, phases, WITHIN_LIMIT).verdict;
            let what = format!("{api:?} in {phases:?}: {}", verdict.sentence);
            assert_eq!(verdict.verdict, Conclusion::Valid, "{what}");
        }
    }
}

/// Asserts a stall whose verdict names exactly these limits, with their flags.
fn assert_stalled(outcome: &Outcome, expected: &[&str], case: &str) {
    let verdict = &outcome.verdict;
    let what = format!("{case}: {}", verdict.sentence);
    assert_eq!(verdict.verdict, Conclusion::Stalled, "{what}");
    let limits = &verdict.expired_limits;
    let names = Vec::from_iter(limits.iter().map(|expired| expired.limit.as_str()));
    assert_eq!(names, expected, "{what}");
    for expired in limits {
        let flag = match expired.limit.as_str() {
            "response" => "--response-limit",
            "start" => "--start-limit",
            _ => "--recovery-limit",
        };
        assert_eq!(expired.flag, flag, "{what}");
        assert!(verdict.sentence.contains(flag), "{what}");
    }
}

/// Each row has the limit that expires beside the response limit.
fn assert_all_stalled(flags: &str, rows: &[(ApiKey, Phases, &str)]) {
    for &(api, phases, limit) in rows {
        let outcome = run_slowly(flags, api, phases, BEYOND_LIMIT);
        let case = format!("{api:?} in {phases:?}");
        assert_stalled(&outcome, &["response", limit], &case);
    }
}

#[test]
fn slow_writes_reads_and_metadata_are_valid() {
    assert_all_valid("--members 0", PLAIN_APIS);
}

#[test]
fn a_slow_group_coordinator_is_valid() {
    assert_all_valid("", GROUP_APIS);
}

#[test]
fn a_slow_transaction_coordinator_is_valid() {
    assert_all_valid(TRANSACTIONS, TRANSACTION_APIS);
}

#[test]
fn writes_and_metadata_beyond_the_response_limit_stall() {
    let rows = [
        (ApiKey::ApiVersions, HEALED, "recovery"),
        (ApiKey::ApiVersions, DRAIN, "silence"),
        (ApiKey::ApiVersions, RESTART, "start"),
        (ApiKey::ApiVersions, DRAIN_AGAIN, "silence"),
        (ApiKey::Metadata, HEALED, "recovery"),
        (ApiKey::Metadata, DRAIN, "silence"),
        (ApiKey::Metadata, RESTART, "start"),
        (ApiKey::Metadata, DRAIN_AGAIN, "silence"),
        (ApiKey::InitProducerId, HEALED, "recovery"),
        (ApiKey::InitProducerId, RESTART, "recovery"),
        (ApiKey::Produce, HEALED, "recovery"),
        (ApiKey::Produce, RESTART, "recovery"),
    ];
    assert_all_stalled("--members 0 --start-limit 30s", &rows);
}

#[test]
fn a_group_coordinator_beyond_the_response_limit_stalls() {
    let rows = [
        (ApiKey::FindCoordinator, MAIN_AND_HEALED, "recovery"),
        (ApiKey::FindCoordinator, DRAIN, "recovery"),
        (ApiKey::FindCoordinator, DRAIN_AGAIN, "recovery"),
        (ApiKey::JoinGroup, MAIN_AND_HEALED, "recovery"),
        (ApiKey::SyncGroup, MAIN_AND_HEALED, "recovery"),
        (ApiKey::OffsetFetch, DRAIN, "recovery"),
        (ApiKey::OffsetFetch, DRAIN_AGAIN, "recovery"),
    ];
    assert_all_stalled("", &rows);
}

#[test]
fn a_transaction_coordinator_beyond_the_response_limit_stalls() {
    let rows = [
        (ApiKey::AddPartitionsToTxn, HEALED, "recovery"),
        (ApiKey::AddOffsetsToTxn, HEALED, "recovery"),
        (ApiKey::TxnOffsetCommit, HEALED, "recovery"),
    ];
    assert_all_stalled(TRANSACTIONS, &rows);
}

#[test]
fn a_cold_final_read_has_the_silence_limit() {
    let read_after = |seconds, phases| {
        let delay = Duration::from_secs(seconds);
        run_slowly("--members 0", ApiKey::Fetch, phases, delay)
    };
    for phases in [DRAIN, DRAIN_AGAIN] {
        let verdict = read_after(29, phases).verdict;
        assert_eq!(verdict.verdict, Conclusion::Valid, "{}", verdict.sentence);
        assert_stalled(&read_after(31, phases), &["silence"], phases[0]);
    }
}

/// Nothing has been promised yet, so the broker is not accused.
#[test]
fn a_setup_beyond_the_response_limit_names_the_flag() {
    for api in [
        ApiKey::ApiVersions,
        ApiKey::Metadata,
        ApiKey::CreateTopics,
        ApiKey::FindCoordinator,
        ApiKey::OffsetCommit,
        ApiKey::OffsetFetch,
    ] {
        let verdict = run_slowly("--start-limit 30s", api, SETUP, BEYOND_LIMIT).verdict;
        let what = format!("{api:?}: {}", verdict.sentence);
        assert_eq!(verdict.verdict, Conclusion::Infrastructure, "{what}");
        assert!(verdict.sentence.contains("--response-limit"), "{what}");
    }
}

#[test]
fn a_broker_that_never_responds_stalls_whatever_the_limits() {
    let never = Duration::from_secs(86_400);
    let flags = "--members 0 --recovery-limit 90s";
    let outcome = run_slowly(flags, ApiKey::Metadata, HEALED, never);
    assert_stalled(&outcome, &["response", "recovery"], "no response");
    assert_eq!(outcome.verdict.expired_limits[1].seconds, 90.0);
}
