//! Requests that a client sends without waiting take effect in their order, as in Kafka.

use std::io::{Read, Write};

use broker_runtime::net::client::{decode_response, encode_request};
use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;

use crate::platform::connect;
use crate::support::admin::TOPIC;
use crate::support::nodes::Nodes;
use crate::support::producer::{Producer, Protocol};
use crate::support::reader::{committed_fetch, offset_fetch_request};
use crate::support::records::{batch, numbered};
use crate::support::requests::{produce_request, text, topic_name};

/// Sends two requests in one write.
fn pair<A: Request, B: Request>(
    nodes: &Nodes,
    first: (i16, &A),
    second: (i16, &B),
) -> (A::Response, B::Response) {
    let mut stream = connect(nodes.config(1).client_listen);
    let frames = [
        encode_request(first.1, first.0, 1, &text("test")).unwrap(),
        encode_request(second.1, second.0, 2, &text("test")).unwrap(),
    ];
    stream.write_all(&frames.concat()).unwrap();
    let mut receive = || {
        let mut length = [0; 4];
        stream.read_exact(&mut length).unwrap();
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut frame).unwrap();
        Bytes::from(frame)
    };
    (
        decode_response::<A>(receive(), first.0, 1).unwrap(),
        decode_response::<B>(receive(), second.0, 2).unwrap(),
    )
}

fn commit(offset: i64) -> OffsetCommitRequest {
    use offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![partition]);
    OffsetCommitRequest::default()
        .with_group_id(text("g").into())
        .with_topics(vec![topic])
}

#[test]
fn group_requests_take_effect_in_order() {
    let nodes = Nodes::start(1);
    let mut client = nodes.client();
    client.create_topic("t", 1, 1);
    client.coordinator(0, "g");
    client.until("a commit", |client, id| {
        let response = client.call(id, 8, &commit(1))?;
        (response.topics[0].partitions[0].error_code == 0).then_some(())
    });
    let delete = DeleteGroupsRequest::default().with_groups_names(vec![text("g").into()]);
    let fetch = offset_fetch_request("g", "t");
    let offset = |response: OffsetFetchResponse| response.topics[0].partitions[0].committed_offset;

    let (deleted, _) = pair(&nodes, (2, &delete), (8, &commit(2)));
    assert_eq!(deleted.results[0].error_code, 0);
    assert_eq!(offset(pair(&nodes, (7, &fetch), (8, &commit(3))).0), 2);
    pair(&nodes, (8, &commit(4)), (8, &commit(5)));
    assert_eq!(offset(pair(&nodes, (7, &fetch), (2, &delete)).0), 5);
    let describe = DescribeGroupsRequest::default().with_groups(vec![text("g").into()]);
    let (described, _) = pair(&nodes, (5, &describe), (8, &commit(6)));
    assert_eq!(&*described.groups[0].group_state, "Dead");

    let mut producer = Producer::init(&client, "id", Protocol::V2);
    producer.send("t", 0, "a");
    let (in_transaction, end) = (
        producer.offset_request("g", "t", 7),
        producer.end_request(true),
    );
    let (committed, ended) = pair(&nodes, (5, &in_transaction), (5, &end));
    assert_eq!(
        (
            committed.topics[0].partitions[0].error_code,
            ended.error_code
        ),
        (0, 0)
    );
    client.until("the transaction's offset", |client, _| {
        (client.committed_offset("g", "t", true) == Ok(7)).then_some(())
    });
    nodes.stop();
}

#[test]
fn topic_requests_take_effect_in_order() {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let nodes = Nodes::start(1);
    let mut client = nodes.client();
    client.create_topic("t", 1, 1);
    let produce = |partition| produce_request("t", partition, batch(&numbered("a", 3)));
    let error = |response: ProduceResponse| response.responses[0].partition_responses[0].error_code;
    let end = |response: FetchResponse| response.responses[0].partitions[0].high_watermark;
    client.produce("t", 0, -1, batch(&numbered("a", 3)));

    let fetch = committed_fetch("t", 0, 0, 1 << 20);
    assert_eq!(end(pair(&nodes, (9, &produce(0)), (11, &fetch)).1), 6);
    let waiting = committed_fetch("t", 0, 6, 1 << 20)
        .with_min_bytes(1)
        .with_max_wait_ms(200);
    assert_eq!(end(pair(&nodes, (11, &waiting), (9, &produce(0))).0), 6);

    let more = create_partitions_request::CreatePartitionsTopic::default()
        .with_name(topic_name("t"))
        .with_count(2)
        .with_assignments(None);
    let grow = CreatePartitionsRequest::default().with_topics(vec![more]);
    let all = MetadataRequest::default().with_topics(None);
    assert_eq!(
        pair(&nodes, (3, &grow), (12, &all)).1.topics[0]
            .partitions
            .len(),
        2
    );

    let small = AlterableConfig::default()
        .with_name(text("max.message.bytes"))
        .with_value(Some(text("1")));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("t"))
        .with_configs(vec![small]);
    let alter = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(error(pair(&nodes, (1, &alter), (9, &produce(0))).1), 10);

    let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic_name("t")]);
    assert_eq!(error(pair(&nodes, (5, &delete), (9, &produce(0))).1), 3);
    nodes.stop();
}
