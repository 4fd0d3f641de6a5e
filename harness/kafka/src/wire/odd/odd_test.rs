use bytes::BytesMut;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    FetchResponse, ListOffsetsRequest, ListOffsetsResponse, ProduceRequest, ProduceResponse,
    RequestHeader, TopicName,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use kafka_protocol::records::{
    Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};

use super::*;
use crate::wire::shapes::{Shaped, decode};

const VERSION: i16 = 7;
/// Encoded as in the request header and the response header.
const CORRELATION: [u8; 4] = 9_i32.to_be_bytes();

fn odd(way: Oddity) -> Arc<Odd> {
    Odd::new(&[way], 1).expect("there is a way")
}

fn topic() -> TopicName {
    TopicName(StrBytes::from_static_str("t"))
}

fn request(api: ApiKey, body: &impl Encodable) -> (RequestHead, Bytes) {
    let mut frame = BytesMut::new();
    let header = RequestHeader::default()
        .with_request_api_key(api as i16)
        .with_request_api_version(VERSION)
        .with_correlation_id(9);
    header
        .encode(&mut frame, api.request_header_version(VERSION))
        .unwrap();
    body.encode(&mut frame, VERSION).unwrap();
    (RequestHead::of(&frame).unwrap(), frame.freeze())
}

fn response(head: RequestHead, body: &impl Encodable) -> Bytes {
    let mut frame = BytesMut::from(&CORRELATION[..]);
    frame.resize(head.response_header_len().unwrap(), 0);
    body.encode(&mut frame, VERSION).unwrap();
    frame.freeze()
}

fn read<M: Shaped>(head: RequestHead, response: &Bytes) -> M {
    decode(
        VERSION,
        &response.slice(head.response_header_len().unwrap()..),
    )
    .expect("an answer")
}

/// A batch of two records of one producer, as the log has it at that offset.
fn batch(sequence: i32, offset: i64) -> Bytes {
    let record = |number: i32| Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: 0,
        producer_id: 5,
        producer_epoch: 0,
        timestamp_type: TimestampType::Creation,
        offset: offset + i64::from(number),
        sequence: sequence + number,
        timestamp: 7,
        key: None,
        value: Some(Bytes::from_static(b"value")),
        headers: Default::default(),
    };
    let options = RecordEncodeOptions {
        version: 2,
        compression: Compression::None,
    };
    let mut bytes = BytesMut::new();
    RecordBatchEncoder::encode(&mut bytes, &[record(0), record(1)], &options).unwrap();
    bytes.freeze()
}

fn produce(records: Bytes) -> (RequestHead, Bytes) {
    let data = PartitionProduceData::default().with_records(Some(records));
    let data = TopicProduceData::default()
        .with_name(topic())
        .with_partition_data(vec![data]);
    let body = ProduceRequest::default()
        .with_acks(-1)
        .with_topic_data(vec![data]);
    request(ApiKey::Produce, &body)
}

fn stored_at(head: RequestHead, offset: i64) -> Bytes {
    let told = PartitionProduceResponse::default().with_base_offset(offset);
    let told = TopicProduceResponse::default()
        .with_name(topic())
        .with_partition_responses(vec![told]);
    response(head, &ProduceResponse::default().with_responses(vec![told]))
}

/// The error code and offset that a producer gets for a batch that is stored at `offset`.
fn told(odd: &Odd, sequence: i32, offset: i64) -> (i16, i64) {
    let (head, frame) = produce(batch(sequence, 0));
    let delivery = odd.on_response(head, odd.on_request(head, &frame), stored_at(head, offset));
    let response: ProduceResponse = read(head, &delivery.answer);
    let told = &response.responses[0].partition_responses[0];
    (told.error_code, told.base_offset)
}

#[test]
fn a_retried_batch_gets_no_offset() {
    let odd = odd(Oddity::DuplicateWithoutOffset);
    let responses = [(0, 4), (2, 6), (0, 4), (2, 6), (4, 8)].map(|(at, to)| told(&odd, at, to));
    assert_eq!(responses, [(0, 4), (0, 6), (46, -1), (46, -1), (0, 8)]);
}

#[test]
fn a_stored_batch_gets_an_error() {
    let odd = odd(Oddity::OtherCodes);
    let responses: Vec<(i16, i64)> = (0..400).map(|at| told(&odd, at * 2, 4)).collect();
    let errors = responses.iter().filter(|(code, _)| *code != 0);
    assert!(
        errors.clone().all(|(_, offset)| *offset == -1),
        "{responses:?}"
    );
    assert!((10..80).contains(&errors.count()), "{responses:?}");
}

#[test]
fn the_latest_offset_is_reported_once_it_is_stale() {
    let info = ListOffsetsPartition::default().with_timestamp(-1);
    let info = ListOffsetsTopic::default()
        .with_name(topic())
        .with_partitions(vec![info]);
    let info = ListOffsetsRequest::default().with_topics(vec![info]);
    let (head, frame) = request(ApiKey::ListOffsets, &info);
    let odd = odd(Oddity::LaggingEnds);
    let responses = [0, 10, 20].map(|end| {
        let told = ListOffsetsPartitionResponse::default().with_offset(end);
        let told = ListOffsetsTopicResponse::default()
            .with_name(topic())
            .with_partitions(vec![told]);
        let told = response(
            head,
            &ListOffsetsResponse::default().with_topics(vec![told]),
        );
        let delivery = odd.on_response(head, odd.on_request(head, &frame), told);
        let told: ListOffsetsResponse = read(head, &delivery.answer);
        told.topics[0].partitions[0].offset
    });
    assert!(responses.is_sorted() && responses[2] < 20, "{responses:?}");
}

#[test]
fn offsets_have_gaps_and_the_records_around_them_are_intact() {
    let odd = odd(Oddity::Gaps);
    let (head, frame) = produce(batch(0, 0));
    let before = (0..100).find_map(|_| odd.goes_before(head, &frame));
    let before: ProduceRequest = {
        let before = before.expect("one in six");
        decode(VERSION, &before.slice(head.body_at(&before).unwrap()..)).unwrap()
    };
    let filler = before.topic_data[0].partition_data[0]
        .records
        .clone()
        .unwrap();
    let log = [batch(0, 0), filler, batch(2, 3)].concat();
    let data = PartitionData::default().with_records(Some(log.into()));
    let data = FetchableTopicResponse::default()
        .with_topic(topic())
        .with_partitions(vec![data]);
    let body = FetchResponse::default().with_responses(vec![data]);
    let head = RequestHead {
        key: ApiKey::Fetch as i16,
        ..head
    };
    let delivery = odd.on_response(head, None, response(head, &body));
    let response: FetchResponse = read(head, &delivery.answer);
    let mut records = response.responses[0].partitions[0].records.clone().unwrap();
    let sets = RecordBatchDecoder::decode_all(&mut records).expect("checksums hold");
    let offsets = sets
        .iter()
        .map(|set| set.records.iter().map(|r| r.offset).collect());
    let offsets: Vec<Vec<i64>> = offsets.collect();
    assert_eq!(offsets, [vec![0, 1], vec![], vec![3, 4]]);
}

#[test]
fn some_responses_are_delayed_truncated_or_duplicated() {
    let (head, _) = produce(batch(0, 0));
    let whole = stored_at(head, 4);
    for way in [Oddity::Late, Oddity::Cut, Oddity::Twice] {
        let odd = odd(way);
        let is_odd = |_: &i32| {
            let delivery = odd.on_response(head, None, whole.clone());
            assert_eq!(delivery.answer, whole);
            let cut = delivery.cut_at.is_some();
            let seen = [delivery.late > Duration::ZERO, cut, delivery.times == 2];
            let wanted = [Oddity::Late, Oddity::Cut, Oddity::Twice].map(|one| one == way);
            assert!(seen == wanted || seen == [false; 3], "{way:?}: {seen:?}");
            seen == wanted
        };
        let count = (0..1_000).filter(is_odd).count();
        assert!((20..100).contains(&count), "{way:?}: {count}");
    }
}
