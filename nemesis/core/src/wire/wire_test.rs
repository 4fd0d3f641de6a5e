use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::*;
use crate::{Action, FaultKind, Schedule, ScheduleSpec};

const KINDS: [FaultKind; 6] = [
    FaultKind::DropResponse,
    FaultKind::DelayResponse,
    FaultKind::DuplicateRequest,
    FaultKind::DelayRequest,
    FaultKind::ErrorCode,
    FaultKind::Kill,
];

fn read(written: &Value) -> WireFault {
    serde_json::from_value(written.clone()).unwrap()
}

#[test]
fn a_request_is_written_only_if_it_is_not_produce() {
    let mut written = json!({"wire": "delay-request", "percent": 5, "delay-ms": 9});
    let (percent, delay_ms) = (5, 9);
    assert_eq!(
        read(&written),
        WireFault::DelayRequest {
            request: Request::Produce,
            percent,
            delay_ms
        }
    );
    assert_eq!(json!(read(&written)), written);
    written["request"] = json!("produce");
    assert_eq!(
        read(&written),
        WireFault::DelayRequest {
            request: Request::Produce,
            percent,
            delay_ms
        }
    );
    written["request"] = json!("end-txn");
    assert_eq!(read(&written).share(), Some((Request::EndTxn, 5)));
    assert_eq!(json!(read(&written)), written);
}

#[test]
fn names_are_distinct_and_kafkas_spellings_are_read() {
    for request in Request::ALL {
        assert_eq!(request.name().parse(), Ok(*request));
    }
    for name in ["EndTxn", "END_TXN"] {
        assert_eq!(name.parse(), Ok(Request::EndTxn));
    }
    assert_eq!(
        "OffsetsForLeaderEpoch".parse(),
        Ok(Request::OffsetForLeaderEpoch)
    );
    assert!("end-tx".parse::<Request>().is_err());
}

#[test]
fn an_error_that_does_not_fit_its_request_is_refused() {
    let invalid = |request, error, partition: Option<u32>| {
        let fault = json!({
            "wire": "error-code", "request": request, "percent": 5, "lie": error,
            "partition": partition,
        });
        let (target, wire) = (None, read(&fault));
        Action::Wire { target, wire }.invalid_field().map(|it| it.0)
    };
    assert_eq!(invalid("end-txn", "timed-out", None), None);
    assert_eq!(invalid("fetch", "too-few-replicas", Some(1)), None);
    assert_eq!(invalid("metadata", "not-leader", None), Some("request"));
    assert_eq!(invalid("end-txn", "too-few-replicas", None), Some("lie"));
    assert_eq!(invalid("end-txn", "not-leader", Some(1)), Some("partition"));
}

/// Every pair of a request and an error that the proxy can inject.
fn injectable() -> Vec<(Request, InjectedError)> {
    use InjectedError::{NotLeader, TimedOut, TooFewReplicas};
    let mut pairs = Vec::new();
    for &request in Request::ALL {
        for error in [NotLeader, TimedOut, TooFewReplicas] {
            if request.error_code(error).is_some() {
                pairs.push((request, error));
            }
        }
    }
    pairs
}

#[test]
fn only_three_released_pairs_have_a_code_that_kafka_does_not_send() {
    let mut unreal = Vec::new();
    for (request, error) in injectable() {
        // A hunt may turn any error into a refusal.
        assert!(request.can_fail_with(InjectedError::NotLeader), "{request}");
        if !request.can_fail_with(error) {
            unreal.push((request, error, request.error_code(error)));
        }
    }
    let released = [
        (Request::Fetch, InjectedError::TimedOut, Some(7)),
        (Request::Fetch, InjectedError::TooFewReplicas, Some(20)),
        (Request::ReplicaFetch, InjectedError::TimedOut, Some(7)),
    ];
    assert_eq!(unreal, released);
}

#[test]
fn exactly_the_errors_of_kafka_are_drawn() {
    let spec = ScheduleSpec::new(vec![FaultKind::ErrorCode], 3, 3, 600_000);
    let mut drawn = BTreeSet::new();
    for seed in 0..20 {
        let unaimed = Schedule::generate(seed, &spec).unwrap();
        let mut aimed = unaimed.clone();
        aimed.aim_at(Request::ALL);
        for fault in unaimed.faults.iter().chain(&aimed.faults) {
            assert_eq!(fault.action.invalid_field(), None);
            if let Action::Wire { wire, .. } = fault.action
                && let WireFault::ErrorCode { request, error, .. } = wire
            {
                drawn.insert((request.name(), error.name()));
            }
        }
    }
    let mut of_kafka = BTreeSet::new();
    for (request, error) in injectable() {
        if request.can_fail_with(error) {
            of_kafka.insert((request.name(), error.name()));
        }
    }
    assert_eq!(drawn, of_kafka);
}

#[test]
fn aiming_a_schedule_changes_only_its_request_faults() {
    let spec = ScheduleSpec::new(KINDS.to_vec(), 3, 3, 300_000);
    let requests = [Request::EndTxn, Request::Metadata, Request::ReplicaFetch];
    for seed in 0..20 {
        let drawn = Schedule::generate(seed, &spec).unwrap();
        let mut aimed = drawn.clone();
        aimed.aim_at(&[]);
        assert_eq!(aimed, drawn);
        aimed.aim_at(&requests);
        let mut met = BTreeSet::new();
        for (old, new) in drawn.faults.iter().zip(&aimed.faults) {
            let Action::Wire { wire, .. } = new.action else {
                assert_eq!(old, new);
                continue;
            };
            let kept = |it: &crate::Fault| (it.at_ms, it.for_ms, it.action.kind());
            assert_eq!(kept(old), kept(new));
            assert_eq!(new.action.invalid_field(), None);
            met.insert(wire.share().unwrap().0.name());
        }
        assert_eq!(met, requests.map(Request::name).into());
    }
}
