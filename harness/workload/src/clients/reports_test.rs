use super::*;

#[test]
fn a_run_that_began_below_zero_goes_on_until_an_offset_does_not_follow() {
    let mut offsets = Offsets::default();
    let pending = [(0, -1), (0, 0), (0, 1), (0, 40), (0, 41), (0, -1), (0, 41)];
    let given = pending.map(|(partition, offset)| offsets.given(partition, offset));
    let expected = [None, None, None, Some(40), Some(41), None, Some(41)];
    assert_eq!(given, expected);
    // Another partition has its own.
    assert_eq!(offsets.given(1, -1), None);
    assert_eq!(offsets.given(2, 0), Some(0));
    assert_eq!(offsets.given(1, 0), None);
}

#[test]
fn a_refusal_in_the_log_is_about_a_partition() {
    let line = |partition: i32, error: &str, actions: &str| {
        format!(
            "[thrd:127.0.0.1:9092/1]: 127.0.0.1:9092/1: or]ders [{partition}]: MessageSet with 20 \
             message(s) (MsgId 1, BaseSeq 0) encountered error: {error} (actions {actions}) \
             [NOT LEADER]"
        )
    };
    let mut caveats = Caveats::default();
    let refresh = "Refresh,MsgNotPersisted";
    caveats.handle("MSGSET", &line(1, &code_text(Code::DestroyBroker), refresh));
    caveats.handle(
        "MSGSET",
        &line(2, &code_text(Code::NotEnoughReplicas), refresh),
    );
    caveats.handle("MSGSET", &line(3, "Err-1234?", refresh));
    // librdkafka correctly reports unsent messages as not persisted.
    let possibly = "Refresh,MsgPossiblyPersisted";
    let transport = code_text(Code::BrokerTransportFailure);
    caveats.handle("MSGSET", &line(4, &transport, possibly));
    caveats.handle("REQERR", &line(5, &code_text(Code::DestroyBroker), refresh));
    // librdkafka reclassifies this one later.
    caveats.handle(
        "MSGSET",
        &line(6, &code_text(Code::OutOfOrderSequenceNumber), possibly),
    );
    let expected = Caveats {
        stored: BTreeSet::from([1, 3, 6]),
        offsets: BTreeSet::new(),
        epoch_bumped: false,
        retried: BTreeSet::from([1, 2, 3, 4, 6]),
    };
    assert_eq!(caveats, expected);
    let drain = "Beginning partition drain in state Assigned for PID{Id:3,Epoch:0} epoch bump for 1 \
                 partition(s) with in-flight requests: message sequence gap";
    caveats.handle("DRAIN", drain);
    assert!(caveats.epoch_bumped);
}

#[test]
fn a_persisted_message_with_an_error_is_indeterminate() {
    use rd_kafka_msg_status_t::{
        RD_KAFKA_MSG_STATUS_NOT_PERSISTED, RD_KAFKA_MSG_STATUS_PERSISTED,
        RD_KAFKA_MSG_STATUS_POSSIBLY_PERSISTED,
    };
    let code = Code::MessageTimedOut;
    let not = RD_KAFKA_MSG_STATUS_NOT_PERSISTED;
    assert_eq!(outcome_of(not, code), DeliveryOutcome::NotPersisted(code));
    assert_eq!(
        outcome_of(not, Code::Underflow),
        DeliveryOutcome::Unknown(Code::Underflow)
    );
    for status in [
        RD_KAFKA_MSG_STATUS_POSSIBLY_PERSISTED,
        RD_KAFKA_MSG_STATUS_PERSISTED,
    ] {
        assert_eq!(outcome_of(status, code), DeliveryOutcome::Unknown(code));
    }
}
