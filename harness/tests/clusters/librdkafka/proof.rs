//! Each error code that proves a failure, as librdkafka reports it, and similar ones that prove
//! nothing. Produce errors are in `classify.rs`, for both clients; OffsetCommit errors in
//! `group.rs`.

use std::time::Duration;

use harness_base::history::Kind;
use harness_workload::clients::{
    BatchOutcome, BatchProducer, ClientSettings, DeliveryOutcome, Library,
};
use rdkafka::mocking::MockCluster;
use rdkafka::producer::DefaultProducerContext;
use rdkafka::types::{RDKafkaApiKey, RDKafkaErrorCode as Code, RDKafkaRespErr};

use super::scripted::{Script, Scripted, TOPIC};
use super::testing::{Silent, cluster, errors, one_each, run_all, send, settings};

const WITHIN: Duration = Duration::from_secs(10);

/// The outcome of a batch that is sent to these brokers in turn.
fn scripted(script: &[Script]) -> BatchOutcome {
    let brokers = Scripted::start(script);
    let settings = settings(&brokers.bootstrap, WITHIN);
    let outcome = send(&settings, TOPIC, &one_each(0..1));
    assert_eq!(brokers.produced(), script.len(), "{outcome:?}");
    outcome
}

#[test]
fn a_batch_whose_broker_is_named_no_more_may_be_stored() {
    let refused = Script::Code(Code::MessageSizeTooLarge as i16, -1);
    let outcome = scripted(&[Script::Nothing, refused]);
    let expected = DeliveryOutcome::Unknown(Code::MessageSizeTooLarge);
    assert_eq!((outcome.kind, outcome.fates[0]), (Kind::Info, expected));
}

#[test]
fn a_batch_with_a_malformed_response_may_be_stored() {
    let outcome = scripted(&[Script::Half]);
    let expected = DeliveryOutcome::Unknown(Code::Underflow);
    assert_eq!((outcome.kind, outcome.fates[0]), (Kind::Info, expected));
}

#[test]
fn an_unknown_error_code_proves_nothing() {
    for code in [120, 999, -5] {
        let outcome = scripted(&[Script::Code(code, -1)]);
        let expected = DeliveryOutcome::Unknown(Code::Unknown);
        assert_eq!((outcome.kind, outcome.fates[0]), (Kind::Info, expected));
    }
}

#[test]
fn an_error_after_a_lost_response_proves_nothing() {
    let refused = RDKafkaRespErr::RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE;
    let lost = RDKafkaRespErr::RD_KAFKA_RESP_ERR__TRANSPORT;
    for library in [Library::Librdkafka, Library::Own] {
        let cluster = cluster(1, 1);
        cluster.request_errors(RDKafkaApiKey::Produce, &[lost, refused]);
        let settings = ClientSettings {
            library,
            ..settings(&cluster.bootstrap_servers(), WITHIN)
        };
        let outcome = send(&settings, TOPIC, &one_each(0..1));
        let expected = DeliveryOutcome::Unknown(Code::MessageSizeTooLarge);
        assert_eq!(outcome.fates, [expected], "{library:?}");
    }
}

#[test]
fn a_send_names_its_broker_and_says_whether_it_was_retried() {
    let lost = RDKafkaRespErr::RD_KAFKA_RESP_ERR__TRANSPORT;
    let refused = RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION;
    for library in [Library::Librdkafka, Library::Own] {
        for errors in [&[][..], &[lost], &[refused]] {
            let cluster = cluster(2, 1);
            cluster
                .partition_leader(TOPIC, 0, Some(2))
                .expect("a leader");
            cluster.request_errors(RDKafkaApiKey::Produce, errors);
            let settings = ClientSettings {
                library,
                idempotence: false,
                ..settings(&cluster.bootstrap_servers(), WITHIN)
            };
            let outcome = send(&settings, TOPIC, &one_each(0..1));
            let case = format!("{library:?} after {errors:?}");
            assert_eq!(
                Vec::from_iter(outcome.acknowledged_by.sole()),
                [(0, 2)],
                "{case}"
            );
            let retried = outcome.retried.map(|partitions| partitions.len());
            assert_eq!(retried, Some(errors.len()), "{case}");
        }
    }
}

#[test]
fn a_message_without_a_partition_is_never_sent() {
    let cluster = cluster(1, 1);
    let settings = settings(&cluster.bootstrap_servers(), WITHIN);
    let outcome = send(&settings, TOPIC, &one_each(5..6));
    let expected = DeliveryOutcome::NotPersisted(Code::UnknownPartition);
    assert_eq!(outcome.fates, [expected]);
}

#[test]
fn a_message_purged_before_it_was_sent_is_not_stored() {
    let silent = Silent::start();
    let settings = settings(&silent.bootstrap(), Duration::from_secs(60));
    let mut producer = BatchProducer::new(&settings).expect("a producer");
    let outcome = producer.send_batch(TOPIC, 7, &one_each(0..3), &|| true);
    assert_eq!(
        outcome.fates,
        [DeliveryOutcome::NotPersisted(Code::PurgeQueue); 3]
    );
}

/// One request per partition. Five are in flight, the limit of a connection; one is queued for the
/// connection, and the messages of the others wait for that one.
const REQUESTS: std::ops::Range<i32> = 0..8;
const IN_FLIGHT: usize = 5;

/// Counts the messages that definitely are not stored, with broker 1 as a leader that is slower
/// than every timeout. `then` runs before the client gets a response.
fn waiting(within: Duration, then: impl Fn(&MockCluster<'_, DefaultProducerContext>)) -> usize {
    let cluster = cluster(3, REQUESTS.end);
    let lead = |broker| {
        for partition in REQUESTS {
            let led = cluster.partition_leader(TOPIC, partition, Some(broker));
            led.expect("the broker is there");
        }
    };
    lead(1);
    let settings = settings(&cluster.bootstrap_servers(), within);
    let mut producer = BatchProducer::new(&settings).expect("a producer");
    let warm = producer.send_batch(TOPIC, 7, &one_each(REQUESTS), &|| false);
    assert_eq!(warm.kind, Kind::Ok, "{:?}", warm.errors);
    let slow = cluster.broker_round_trip_time(1, Duration::from_secs(60));
    slow.expect("broker 1 is there");
    then(&cluster);
    let outcome = producer.send_batch(TOPIC, 7, &one_each(REQUESTS), &|| false);
    let timed_out = |delivery: &DeliveryOutcome| match delivery {
        DeliveryOutcome::NotPersisted(Code::MessageTimedOut) => true,
        DeliveryOutcome::Unknown(Code::MessageTimedOut) => false,
        other => panic!("{other:?}"),
    };
    outcome
        .fates
        .iter()
        .filter(|delivery| timed_out(delivery))
        .count()
}

#[test]
fn what_waits_for_its_connection_has_not_left() {
    let waited = waiting(Duration::from_millis(1500), |_| ());
    assert_eq!(waited, REQUESTS.len() - IN_FLIGHT);
}

#[test]
fn what_is_called_back_from_a_connection_has_not_left() {
    // The next leader accepts no connection, so nothing is sent to it either.
    let waited = waiting(Duration::from_millis(3500), |cluster| {
        cluster.broker_down(2).expect("broker 2 is there");
        for partition in REQUESTS {
            let led = cluster.partition_leader(TOPIC, partition, Some(2));
            led.expect("broker 2 is there");
        }
    });
    // More, if the client learns of the next leader before it sends anything.
    assert!(waited >= REQUESTS.len() - IN_FLIGHT, "{waited}");
}

/// The outcome of a transaction of one message, whose commit gets these errors.
fn transaction(responses: &[RDKafkaRespErr]) -> (Kind, bool, Option<String>) {
    let cluster = cluster(1, 1);
    let settings = settings(&cluster.bootstrap_servers(), WITHIN);
    let mut producer = BatchProducer::transactional(&settings, "id").expect("a producer");
    producer.begin().expect("a transaction");
    cluster.request_errors(RDKafkaApiKey::EndTxn, responses);
    producer.send_batch(TOPIC, 7, &one_each(0..1), &|| false);
    producer.commit()
}

#[test]
fn a_transaction_without_one_of_its_messages_is_not_committed() {
    let cluster = cluster(1, 1);
    // Without a leader the message stays in its queue until it is purged. A message for an unknown
    // partition would not do, because it may be refused before it is part of the transaction.
    let leaderless = cluster.partition_leader(TOPIC, 0, None);
    leaderless.expect("the partition is there");
    let settings = settings(&cluster.bootstrap_servers(), WITHIN);
    let mut producer = BatchProducer::transactional(&settings, "id").expect("a producer");
    producer.begin().expect("a transaction");
    producer.send_batch(TOPIC, 7, &one_each(0..1), &|| true);
    let (kind, clean, why) = producer.commit();
    assert_eq!((kind, clean), (Kind::Fail, true), "{why:?}");
}

#[test]
fn no_error_of_a_commit_proves_that_a_transaction_is_not_committed() {
    for (kind, _, why) in run_all(&errors(), |error| transaction(&[*error])) {
        assert!(matches!(kind, Kind::Ok | Kind::Info), "{kind:?}: {why:?}");
    }
}
