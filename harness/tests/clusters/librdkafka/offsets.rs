//! Offsets that librdkafka synthesizes are not trusted.

use std::time::Duration;

use harness_workload::clients::{
    Acks, BatchOutcome, BatchProducer, ClientSettings, DeliveryOutcome,
};
use rdkafka::types::{RDKafkaApiKey, RDKafkaErrorCode as Code, RDKafkaRespErr};

use super::scripted::{Script, Scripted};
use super::testing::{TOPIC, batch, cluster, settings};

fn producer(bootstrap: &str, acks: Acks) -> BatchProducer {
    let settings = ClientSettings {
        acks,
        idempotence: acks == Acks::All,
        ..settings(bootstrap, Duration::from_secs(20))
    };
    BatchProducer::new(&settings).expect("producer")
}

fn send(producer: &mut BatchProducer, messages: i64) -> BatchOutcome {
    producer.send_batch(TOPIC, 7, &batch(messages, 1, 32), &|| false)
}

fn given(outcome: &BatchOutcome) -> Vec<Option<i64>> {
    let offset = |delivery: &DeliveryOutcome| match delivery {
        DeliveryOutcome::Acknowledged(offset) => *offset,
        other => panic!("not acknowledged: {other:?}"),
    };
    outcome.fates.iter().map(offset).collect()
}

#[test]
fn what_was_stored_before_has_no_offset() {
    let cluster = cluster(1, 1);
    let mut producer = producer(&cluster.bootstrap_servers(), Acks::All);
    let first = send(&mut producer, 50);
    assert_eq!(given(&first), (0..50).map(Some).collect::<Vec<_>>());
    let duplicate = RDKafkaRespErr::RD_KAFKA_RESP_ERR_DUPLICATE_SEQUENCE_NUMBER;
    cluster.request_errors(RDKafkaApiKey::Produce, &[duplicate]);
    assert_eq!(given(&send(&mut producer, 50)), [None; 50]);
    // The following offsets come from the broker again.
    let next = given(&send(&mut producer, 50));
    assert_eq!(next, (50..100).map(Some).collect::<Vec<_>>());
}

#[test]
fn an_offset_beside_a_duplicate_is_not_believed() {
    let duplicate = Code::DuplicateSequenceNumber as i16;
    let brokers = Scripted::start(&[Script::Code(duplicate, 0)]);
    let mut producer = producer(&brokers.bootstrap, Acks::All);
    assert_eq!(given(&send(&mut producer, 50)), [None; 50]);
}

#[test]
fn without_a_response_no_message_has_an_offset() {
    let cluster = cluster(1, 1);
    let mut producer = producer(&cluster.bootstrap_servers(), Acks::Zero);
    // The 1002nd of a set would be at 0.
    assert_eq!(given(&send(&mut producer, 5000)), vec![None; 5000]);
}
