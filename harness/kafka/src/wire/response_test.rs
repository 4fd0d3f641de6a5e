use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{RequestHeader, TopicName};
use kafka_protocol::protocol::{Encodable, Message, StrBytes};
use proptest::prelude::*;

use super::*;

const CORRELATION: i32 = 77;

fn name(name: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(name))
}

/// A Produce request for these partitions of a topic.
fn request(version: i16, acks: i16, partitions: &[i32]) -> (RequestHead, Bytes) {
    let data = partitions.iter().map(|index| {
        PartitionProduceData::default()
            .with_index(*index)
            .with_records(Some(Bytes::from_static(b"records")))
    });
    let topic = TopicProduceData::default()
        .with_name(if version <= 12 {
            name("t")
        } else {
            TopicName::default()
        })
        .with_partition_data(data.collect());
    let body = ProduceRequest::default()
        .with_acks(acks)
        .with_transactional_id(None)
        .with_topic_data(vec![topic]);
    let mut frame = bytes::BytesMut::new();
    let header = RequestHeader::default()
        .with_request_api_key(ApiKey::Produce as i16)
        .with_request_api_version(version)
        .with_correlation_id(CORRELATION)
        .with_client_id(Some(StrBytes::from_static_str("a client")));
    header
        .encode(&mut frame, ApiKey::Produce.request_header_version(version))
        .unwrap();
    body.encode(&mut frame, version).unwrap();
    let frame = frame.freeze();
    (RequestHead::of(&frame).unwrap(), frame)
}

fn produced(head: RequestHead, response: &Bytes) -> Vec<(i32, i16)> {
    let at = head.response_header_len().unwrap();
    assert_eq!(response[..4], CORRELATION.to_be_bytes());
    let response: ProduceResponse = decode(head.version, &response.slice(at..)).unwrap();
    let partitions = response
        .responses
        .iter()
        .flat_map(|t| &t.partition_responses);
    partitions.map(|p| (p.index, p.error_code)).collect()
}

#[test]
fn an_error_for_one_partition_leaves_the_others_to_the_broker() {
    for version in ProduceRequest::VERSIONS.min..=ProduceRequest::VERSIONS.max {
        let (head, frame) = request(version, -1, &[0, 1, 2]);
        assert!(split(head, &frame, Some(5), 6).is_none());
        let split = split(head, &frame, Some(1), 6).unwrap();
        let rest = split.rest.expect("two partitions are left");
        let rest_head = RequestHead::of(&rest).unwrap();
        assert_eq!(rest_head, head);
        let body = rest.slice(rest_head.body_at(&rest).unwrap()..);
        let left: ProduceRequest = decode(version, &body).unwrap();
        let left = left.topic_data[0].partition_data.iter().map(|p| p.index);
        assert_eq!(left.collect::<Vec<_>>(), [0, 2]);
        // As if the broker had stored them.
        let all = super::split(head, &rest, None, 6).unwrap();
        let mut response = all.instead;
        for topic in &mut response.responses {
            topic
                .partition_responses
                .iter_mut()
                .for_each(|p| p.error_code = 0);
        }
        let response = whole(head, &response).unwrap();
        let joined = joined(head, &response, split.instead).unwrap();
        assert_eq!(
            produced(head, &joined),
            [(0, 0), (2, 0), (1, 6)],
            "v{version}"
        );
    }
}

#[test]
fn an_error_for_all_partitions_is_a_whole_response() {
    let (head, frame) = request(9, -1, &[3]);
    let split = split(head, &frame, None, 6).unwrap();
    assert!(split.rest.is_none());
    let response = whole(head, &split.instead).unwrap();
    assert_eq!(produced(head, &response), [(3, 6)]);
}

#[test]
fn successes_are_replaced_and_the_brokers_own_errors_stay() {
    let (head, frame) = request(7, -1, &[0, 1, 2]);
    let mut said = split(head, &frame, None, 6).unwrap().instead;
    for p in &mut said.responses[0].partition_responses {
        p.error_code = if p.index == 2 { 3 } else { 0 };
    }
    let response = whole(head, &said).unwrap();
    let lie = with_error(head, &response, None, 7).unwrap();
    assert_eq!(produced(head, &lie), [(0, 7), (1, 7), (2, 3)]);
    let lie = with_error(head, &response, Some(1), 20).unwrap();
    assert_eq!(produced(head, &lie), [(0, 0), (1, 20), (2, 3)]);
    assert!(with_error(head, &response, Some(9), 7).is_none());
}

#[test]
fn what_was_fetched_is_kept_from_the_client() {
    let head = RequestHead {
        key: ApiKey::Fetch as i16,
        version: 12,
        correlation: CORRELATION,
    };
    let partition = PartitionData::default()
        .with_partition_index(4)
        .with_records(Some(Bytes::from_static(b"records")));
    let topic = FetchableTopicResponse::default()
        .with_topic(name("t"))
        .with_partitions(vec![partition]);
    let response = FetchResponse::default().with_responses(vec![topic]);
    let response = encode(12, &response_header(head).unwrap(), &response).unwrap();
    let lie = with_error(head, &response, Some(4), 6).unwrap();
    let told: FetchResponse = decode(12, &lie.slice(5..)).unwrap();
    let told = &told.responses[0].partitions[0];
    assert_eq!(
        (told.error_code, told.records.clone()),
        (6, Some(Bytes::new()))
    );
}

#[test]
fn only_acks_0_has_no_response() {
    for version in ProduceRequest::VERSIONS.min..=ProduceRequest::VERSIONS.max {
        for acks in [-1, 0, 1] {
            let (head, frame) = request(version, acks, &[0]);
            assert_eq!(
                expects_response(head, &frame),
                acks != 0,
                "v{version}, acks {acks}"
            );
        }
    }
}

#[test]
fn acks_are_read_from_a_request_of_kafka_0_10() {
    for acks in [-1_i16, 0, 1] {
        // API key, version, correlation id, no client id, acks, and a timeout of 30 s.
        let fields = [0, 2, 0, 77, -1, acks, 0, 30_000];
        let frame = Bytes::from(fields.map(i16::to_be_bytes).concat());
        let head = RequestHead::of(&frame).unwrap();
        assert_eq!(expects_response(head, &frame), acks != 0, "acks {acks}");
    }
}

proptest! {
    #[test]
    fn no_bytes_make_anything_here_panic(
        bytes in proptest::collection::vec(any::<u8>(), 8..200),
        key in prop_oneof![Just(0_i16), Just(1), Just(3), any::<i16>()],
        version in -1_i16..=20,
    ) {
        let mut bytes = bytes;
        bytes[..2].copy_from_slice(&key.to_be_bytes());
        bytes[2..4].copy_from_slice(&version.to_be_bytes());
        let frame = Bytes::from(bytes);
        let head = RequestHead::of(&frame).unwrap();
        expects_response(head, &frame);
        split(head, &frame, Some(0), 6);
        with_error(head, &frame, None, 7);
        joined(head, &frame, ProduceResponse::default());
        repeated(head, &frame);
    }

    /// A valid request with some bytes changed.
    #[test]
    fn no_damage_makes_anything_here_panic(
        version in 3_i16..=13, at in any::<prop::sample::Index>(), byte: u8,
    ) {
        let (head, frame) = request(version, -1, &[0, 1]);
        let mut bytes = frame.to_vec();
        let at = 8 + at.index(bytes.len() - 8);
        bytes[at] = byte;
        let frame = Bytes::from(bytes);
        expects_response(head, &frame);
        split(head, &frame, Some(0), 6);
        with_error(head, &frame, None, 7);
    }
}
