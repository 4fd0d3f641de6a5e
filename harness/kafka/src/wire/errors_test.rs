use std::fmt::Debug;
use std::ops::RangeInclusive;

use kafka_protocol::protocol::{Decodable as _, Request as KafkaRequest};
use nemesis_core::wire::{InjectedError, Request};

use super::*;

const CODE: i16 = 1234;

/// In each version, the response has the error exactly once, and a client can decode it.
fn fails<R>(versions: RangeInclusive<i16>, request: impl Fn(&mut R, i16)) -> i16
where
    R: KafkaRequest + Default,
    R::Response: Debug,
{
    let api = ApiKey::try_from(R::KEY).unwrap();
    for version in versions.filter(|it| (R::VERSIONS.min..=R::VERSIONS.max).contains(it)) {
        let header = kafka::RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(7);
        let header = encode(api.request_header_version(version), &[], &header).unwrap();
        let mut body = R::default();
        request(&mut body, version);
        let frame = encode(version, &header, &body).unwrap();
        let head = RequestHead::of(&frame).unwrap();
        let bytes = response(head, &frame, CODE);
        let mut bytes = bytes.unwrap_or_else(|| panic!("{api:?} v{version}"));
        let header =
            kafka::ResponseHeader::decode(&mut bytes, api.response_header_version(version));
        assert_eq!(header.unwrap().correlation_id, 7);
        let decoded = format!("{:?}", R::Response::decode(&mut bytes, version).unwrap());
        assert_eq!(decoded.matches("error_code: 1234").count(), 1, "{decoded}");
        assert!(bytes.is_empty(), "{api:?} v{version}");
    }
    R::KEY
}

#[test]
fn every_request_with_an_error_code_gets_a_valid_response() {
    macro_rules! plain {
        ($($request:ident),+) => { [$(fails::<kafka::$request>(0..=99, |_, _| ())),+] };
    }
    macro_rules! of_a_partition {
        ($request:ident.$topics:ident, $versions:expr) => {
            fails::<kafka::$request>($versions, |it, _| {
                _ = add(&mut add(&mut it.$topics).partitions)
            })
        };
    }
    let mut keys = Vec::from(plain!(
        JoinGroupRequest,
        SyncGroupRequest,
        HeartbeatRequest,
        LeaveGroupRequest,
        ConsumerGroupHeartbeatRequest,
        InitProducerIdRequest,
        AddOffsetsToTxnRequest,
        EndTxnRequest,
        AlterPartitionRequest,
        BrokerHeartbeatRequest,
        BrokerRegistrationRequest,
        AllocateProducerIdsRequest
    ));
    keys.extend([
        of_a_partition!(OffsetCommitRequest.topics, 0..=9),
        of_a_partition!(TxnOffsetCommitRequest.topics, 0..=99),
        of_a_partition!(AddPartitionsToTxnRequest.v3_and_below_topics, 0..=3),
        of_a_partition!(ListOffsetsRequest.topics, 0..=99),
        of_a_partition!(OffsetForLeaderEpochRequest.topics, 0..=99),
        of_a_partition!(DeleteRecordsRequest.topics, 0..=99),
        fails::<kafka::FindCoordinatorRequest>(0..=99, |it, version| {
            if version >= 4 {
                add(&mut it.coordinator_keys);
            }
        }),
        fails::<kafka::OffsetFetchRequest>(2..=99, |it, version| {
            if version >= 8 {
                let topics = add(&mut it.groups).topics.get_or_insert_default();
                add(&mut add(topics).partition_indexes);
            }
        }),
        ApiKey::Produce as i16,
        ApiKey::Fetch as i16,
    ]);
    for request in Request::ALL {
        let has_code = request.error_code(InjectedError::NotLeader).is_some();
        // These have the key of a client's request, but other versions or another receiver.
        let gets_none = matches!(
            request,
            Request::ReplicaAddPartitionsToTxn | Request::ControllerFetch
        );
        let has_response = keys.contains(&request.api_key()) && !gets_none;
        assert_eq!(has_code, has_response, "{request}");
    }
}

#[test]
fn a_producer_without_a_transactional_id_gets_no_error_of_a_coordinator() {
    let header = kafka::RequestHeader::default()
        .with_request_api_key(ApiKey::InitProducerId as i16)
        .with_request_api_version(4);
    let header = encode(2, &[], &header).unwrap();
    let body = kafka::InitProducerIdRequest::default().with_transactional_id(None);
    let frame = encode(4, &header, &body).unwrap();
    let head = RequestHead::of(&frame).unwrap();
    assert_eq!(response(head, &frame, CODE), None);
}

#[test]
fn every_api_has_its_name_and_key() {
    for api in ApiKey::iter() {
        let request: Request = format!("{api:?}").parse().unwrap();
        assert_eq!(request.api_key(), api as i16);
    }
}
