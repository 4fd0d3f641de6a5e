//! The messages that the proxy decodes. They are validated first, so that a length beyond the end
//! of its message causes no allocation.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{self as kafka, ApiKey};
use kafka_protocol::protocol::{Decodable, Encodable, Message};

use super::frame::RequestHead;
use crate::schema;

/// A message that the proxy can decode.
pub trait Shaped: Message + Decodable + Encodable {
    fn schema() -> Option<&'static schema::Message>;
}

macro_rules! shaped {
    ($($api:ident: $request:ident, $response:ident;)+) => {$(
        impl Shaped for kafka::$request {
            fn schema() -> Option<&'static schema::Message> {
                schema::Message::of(ApiKey::$api as i16)?.first()
            }
        }
        impl Shaped for kafka::$response {
            fn schema() -> Option<&'static schema::Message> {
                schema::Message::of(ApiKey::$api as i16)?.last()
            }
        }
    )+};
}

shaped! {
    AddPartitionsToTxn: AddPartitionsToTxnRequest, AddPartitionsToTxnResponse;
    ApiVersions: ApiVersionsRequest, ApiVersionsResponse;
    CreateTopics: CreateTopicsRequest, CreateTopicsResponse;
    DeleteRecords: DeleteRecordsRequest, DeleteRecordsResponse;
    DescribeCluster: DescribeClusterRequest, DescribeClusterResponse;
    Fetch: FetchRequest, FetchResponse;
    FindCoordinator: FindCoordinatorRequest, FindCoordinatorResponse;
    InitProducerId: InitProducerIdRequest, InitProducerIdResponse;
    ListOffsets: ListOffsetsRequest, ListOffsetsResponse;
    Metadata: MetadataRequest, MetadataResponse;
    OffsetCommit: OffsetCommitRequest, OffsetCommitResponse;
    OffsetFetch: OffsetFetchRequest, OffsetFetchResponse;
    OffsetForLeaderEpoch: OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse;
    Produce: ProduceRequest, ProduceResponse;
    TxnOffsetCommit: TxnOffsetCommitRequest, TxnOffsetCommitResponse;
}

/// Decodes the body of a message; `None` if it is malformed or its version is unknown.
pub fn decode<M: Shaped>(version: i16, body: &Bytes) -> Option<M> {
    let known = (M::VERSIONS.min..=M::VERSIONS.max).contains(&version);
    if !known || M::schema()?.check_lengths(version, body).is_err() {
        return None;
    }
    M::decode(&mut body.clone(), version).ok()
}

/// Decodes the body of a request from its frame.
pub fn decode_request<M: Shaped>(head: RequestHead, frame: &Bytes) -> Option<M> {
    decode(head.version, &frame.slice(head.body_at(frame)?..))
}

/// Splits the response to a request into its header and its decoded body.
pub fn decode_response<M: Shaped>(head: RequestHead, frame: &Bytes) -> Option<(&[u8], M)> {
    let at = head.response_body_at(frame)?;
    Some((&frame[..at], decode(head.version, &frame.slice(at..))?))
}

/// Encodes a message after `head`; `None` if the version cannot represent it.
pub fn encode<M: Encodable>(version: i16, head: &[u8], message: &M) -> Option<Bytes> {
    let mut frame = BytesMut::from(head);
    message.encode(&mut frame, version).ok()?;
    Some(frame.freeze())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{
        ApiVersionsResponse, DescribeClusterResponse, FetchResponse, FindCoordinatorResponse,
        ListOffsetsRequest, ListOffsetsResponse, MetadataResponse, ProduceRequest, ProduceResponse,
    };
    use proptest::prelude::*;

    use super::*;

    /// In every version, the encoding of a default message matches the declared shape.
    fn shape_is_true<M: Shaped + Default + PartialEq + std::fmt::Debug>() {
        for version in M::VERSIONS.min..=M::VERSIONS.max {
            let Some(body) = encode(version, &[], &M::default()) else {
                continue;
            };
            assert_eq!(
                M::schema().unwrap().decode(version, &body).map(|it| it.1),
                Ok(0),
                "v{version}"
            );
            assert!(decode::<M>(version, &body).is_some(), "v{version}");
        }
    }

    #[test]
    fn shapes_are_those_of_the_protocol() {
        shape_is_true::<ProduceRequest>();
        shape_is_true::<ProduceResponse>();
        shape_is_true::<FetchResponse>();
        shape_is_true::<ListOffsetsRequest>();
        shape_is_true::<ListOffsetsResponse>();
        shape_is_true::<MetadataResponse>();
        shape_is_true::<FindCoordinatorResponse>();
        shape_is_true::<DescribeClusterResponse>();
        shape_is_true::<ApiVersionsResponse>();
    }

    proptest! {
        #[test]
        fn no_bytes_make_the_decoders_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..256), version in -1_i16..=20,
        ) {
            let body = Bytes::from(bytes);
            decode::<ProduceRequest>(version, &body);
            decode::<ProduceResponse>(version, &body);
            decode::<FetchResponse>(version, &body);
            decode::<ListOffsetsRequest>(version, &body);
            decode::<ListOffsetsResponse>(version, &body);
            decode::<MetadataResponse>(version, &body);
            decode::<FindCoordinatorResponse>(version, &body);
            decode::<DescribeClusterResponse>(version, &body);
            decode::<ApiVersionsResponse>(version, &body);
        }
    }
}
