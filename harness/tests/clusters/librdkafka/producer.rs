//! The producer against librdkafka's own mock cluster.

use std::time::Duration;

use harness_base::history::Kind;
use harness_workload::clients::{BatchProducer, DeliveryOutcome, Library};
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};
use tokio::time::Instant;

use super::scripted::{Script, Scripted};
use super::testing::{Silent, TOPIC, batch, cluster, run_all, send, settings};

const RUN: u64 = 7;

#[test]
fn a_batch_is_acknowledged_at_distinct_offsets() {
    let cluster = cluster(3, 3);
    let settings = settings(&cluster.bootstrap_servers(), Duration::from_secs(20));
    let mut producer = BatchProducer::new(&settings).expect("producer");
    let messages = batch(900, 3, 100);
    for round in 0..2 {
        let before = Instant::now();
        let outcome = producer.send_batch(TOPIC, RUN, &messages, &|| false);
        assert_eq!(outcome.kind, Kind::Ok, "{:?}", outcome.errors);
        let during = |at: &Option<Instant>| at.is_some_and(|at| at >= before);
        assert_eq!(outcome.heard.len(), messages.len());
        assert!(outcome.heard.iter().all(during), "each has its own time");
        for partition in 0..3 {
            let offsets: Vec<i64> = messages
                .iter()
                .zip(&outcome.fates)
                .filter(|(message, _)| message.partition == partition)
                .map(|(_, delivery)| match delivery {
                    DeliveryOutcome::Acknowledged(Some(offset)) => *offset,
                    other => panic!("not acknowledged: {other:?}"),
                })
                .collect();
            let expected: Vec<i64> = (round * 300..round * 300 + 300).collect();
            assert_eq!(offsets, expected, "round {round}, partition {partition}");
        }
    }
}

#[test]
fn a_pipelining_producer_sends_that_many_requests_before_the_first_response() {
    let libraries = [Library::Librdkafka, Library::Own];
    let cases = libraries.map(|library| [1, 3, 5].map(|depth| (library, depth)));
    run_all(cases.as_flattened(), |&(library, depth)| {
        let broker = Scripted::start(&[Script::Nothing]);
        let mut settings = settings(&broker.bootstrap, Duration::from_secs(3));
        (settings.library, settings.options.pipeline) = (library, depth);
        send(&settings, TOPIC, &batch(30, 1, 100));
        assert_eq!(broker.most_in_flight(), depth, "{library:?}");
    });
}

#[test]
fn what_never_left_the_client_certainly_failed() {
    let silent = Silent::start();
    let settings = settings(&silent.bootstrap(), Duration::from_millis(300));
    let mut producer = BatchProducer::new(&settings).expect("producer");
    let outcome = producer.send_batch(TOPIC, RUN, &batch(10, 1, 100), &|| false);
    assert_eq!(outcome.kind, Kind::Fail, "{:?}", outcome.fates);
    assert!(outcome.heard.iter().all(Option::is_none));
}

#[test]
fn a_missing_response_is_indeterminate() {
    let cluster = cluster(1, 1);
    let settings = settings(&cluster.bootstrap_servers(), Duration::from_millis(1500));
    let mut producer = BatchProducer::new(&settings).expect("producer");
    let warm = producer.send_batch(TOPIC, RUN, &batch(1, 1, 100), &|| false);
    assert_eq!(warm.kind, Kind::Ok);
    // The request is sent, and the client times out before the response.
    cluster
        .broker_round_trip_time(1, Duration::from_secs(30))
        .expect("slow broker");
    let outcome = producer.send_batch(TOPIC, RUN, &batch(10, 1, 100), &|| false);
    assert_eq!(outcome.kind, Kind::Info, "{:?}", outcome.fates);
    let unknown = |delivery| matches!(delivery, DeliveryOutcome::Unknown(_));
    assert!(outcome.fates.into_iter().all(unknown));
}

#[test]
fn a_refusal_by_the_broker_is_a_failure_and_named() {
    let cluster = cluster(1, 1);
    let settings = settings(&cluster.bootstrap_servers(), Duration::from_secs(10));
    let mut producer = BatchProducer::new(&settings).expect("producer");
    let refusals = [RDKafkaRespErr::RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE; 20];
    cluster.request_errors(RDKafkaApiKey::Produce, &refusals);
    let outcome = producer.send_batch(TOPIC, RUN, &batch(5, 1, 100), &|| false);
    assert_eq!(outcome.kind, Kind::Fail, "{:?}", outcome.fates);
    let error = outcome.errors.to_json().expect("an error");
    assert_eq!(error["code"], "MSG_SIZE_TOO_LARGE");
}

#[test]
fn giving_up_ends_a_batch_at_once() {
    let cluster = cluster(1, 1);
    cluster
        .broker_round_trip_time(1, Duration::from_secs(30))
        .expect("slow broker");
    let settings = settings(&cluster.bootstrap_servers(), Duration::from_secs(60));
    let mut producer = BatchProducer::new(&settings).expect("producer");
    let began = Instant::now();
    let outcome = producer.send_batch(TOPIC, RUN, &batch(10, 1, 100), &|| true);
    assert_ne!(outcome.kind, Kind::Ok);
    assert!(began.elapsed() < Duration::from_secs(20));
}
