//! The APIs with which an operator finds and aborts a hanging transaction (KIP-664).

use kafka_protocol::ResponseError::*;
use kafka_protocol::messages::*;

use crate::support::client::Client;
use crate::support::producer::{Outcome, Producer, Protocol, TIMEOUT_MS};
use crate::support::requests::{text, topic_name};

/// Each producer of partition 0: its id, epoch, last sequence, and its transaction's first offset.
fn producers(client: &mut Client, topic: &str) -> Vec<(i64, i32, i32, i64)> {
    let topic = describe_producers_request::TopicRequest::default()
        .with_name(topic_name(topic))
        .with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    let response = client.ask(0, &request, |it| it.topics[0].partitions[0].error_code);
    let response = response.expect("the producers");
    let active = response.topics[0].partitions[0].active_producers.iter();
    active
        .map(|it| {
            let start = it.current_txn_start_offset;
            (it.producer_id.0, it.producer_epoch, it.last_sequence, start)
        })
        .collect()
}

/// `ID STATE` of what all brokers list together.
fn list(client: &mut Client, request: &ListTransactionsRequest) -> Vec<String> {
    let listed = (1..=3).flat_map(|id| {
        client.until("a list", |client, _| {
            let response = client.call(id, 1, request)?;
            (response.error_code == 0).then_some(response.transaction_states)
        })
    });
    listed
        .map(|it| format!("{} {}", it.transactional_id.0, it.transaction_state))
        .collect()
}

fn write_marker(client: &mut Client, topic: &str, of: (i64, i16), committed: bool) -> Outcome {
    use write_txn_markers_request::*;
    let topic = WritableTxnMarkerTopic::default()
        .with_name(topic_name(topic))
        .with_partition_indexes(vec![0]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(of.0.into())
        .with_producer_epoch(of.1)
        .with_transaction_result(committed)
        .with_topics(vec![topic]);
    let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    let code = |it: &WriteTxnMarkersResponse| it.markers[0].topics[0].partitions[0].error_code;
    client.ask(1, &request, code).map(drop)
}

pub fn an_operator_finds_and_aborts(client: &mut Client, protocol: Protocol) {
    let name = &format!("operator-{protocol:?}");
    client.create_topic(name, 2, 3);
    super::wait_for_full_isrs(client, name);
    let mut producer = Producer::init(client, name, protocol);
    let id = producer.producer_id;
    assert_eq!(producer.state(), "Empty");
    for index in [0, 0, 1] {
        producer.send(name, index, "hanging");
    }

    assert_eq!(producers(client, name), [(id, 0, 1, 0)]);
    let described = client.describe_transaction(name).expect("a known id");
    assert_eq!(described.transaction_state.as_str(), "Ongoing");
    assert_eq!((described.producer_id.0, described.producer_epoch), (id, 0));
    assert_eq!(described.transaction_timeout_ms, TIMEOUT_MS);
    let age = broker_runtime::clock::unix_millis() - described.transaction_start_time_ms;
    assert!((0..i64::from(TIMEOUT_MS)).contains(&age), "{age} ms");
    let topics = described.topics.into_iter();
    let topics: Vec<_> = topics.map(|it| (it.topic, it.partitions)).collect();
    assert_eq!(topics, [(topic_name(name), vec![0, 1])]);
    assert_eq!(
        client.describe_transaction("unknown"),
        Err(TransactionalIdNotFound)
    );

    let own = ListTransactionsRequest::default().with_producer_id_filters(vec![id.into()]);
    let in_state = |state| own.clone().with_state_filters(vec![text(state)]);
    assert_eq!(list(client, &own), [format!("{name} Ongoing")]);
    assert_eq!(
        list(client, &in_state("Ongoing")),
        [format!("{name} Ongoing")]
    );
    assert_eq!(list(client, &in_state("Empty")), [""; 0]);
    let older = own.clone().with_duration_filter(TIMEOUT_MS.into());
    assert_eq!(list(client, &older), [""; 0]);
    let response = client.round_trip(1, 1, &in_state("Hanging"));
    assert_eq!(response.unknown_state_filters, [text("Hanging")]);

    assert_eq!(
        write_marker(client, name, (id, 0), true),
        Err(InvalidRequest)
    );
    assert_eq!(
        write_marker(client, name, (id, 1), false),
        Err(InvalidProducerEpoch)
    );
    assert_eq!(client.lso_and_hw(name, 0), (0, 2));
    assert_eq!(write_marker(client, name, (id, 0), false), Ok(()));
    assert_eq!(
        write_marker(client, name, (id, 0), false),
        Err(InvalidTxnState)
    );
    assert_eq!(client.lso_and_hw(name, 0), (3, 3));
    assert_eq!(
        client.lso_and_hw(name, 1),
        (0, 1),
        "only the named partition"
    );
    assert_eq!(producers(client, name), [(id, 0, 1, -1)]);

    // The coordinator's own marker follows, and the producer can go on.
    producer.end(false);
    producer.send(name, 0, "next");
    producer.end(true);
    assert_eq!(client.read_committed(name, 0), ["next"]);
    assert_eq!(list(client, &own), [format!("{name} CompleteCommit")]);
}
