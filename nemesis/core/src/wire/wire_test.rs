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
        WireFault::DelayRequest { percent, delay_ms }
    );
    assert_eq!(json!(read(&written)), written);
    written["request"] = json!("produce");
    assert_eq!(
        read(&written),
        WireFault::DelayRequest { percent, delay_ms }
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
    let invalid = |request, lie, partition: Option<u32>| {
        let fault = json!({
            "wire": "error-code", "request": request, "percent": 5, "lie": lie,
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
