//! The shapes of the messages that the proxy decodes. They are validated first, so that a length
//! beyond the end of its message causes no allocation (see [`broker::wire::shape`]).

use broker::wire::shape::Field::{Blob, Struct, Structs, Text, Values};
use broker::wire::shape::{INT8, INT16, INT32, INT64, UUID};
use broker::wire::shape::{Row, Shape, always, between, shape, since, tagged, walk};
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{self as kafka, ApiKey};
use kafka_protocol::protocol::{Decodable, Encodable, Message};

/// Node, host, port, rack.
const ENDPOINTS: &[Row] = &[always(INT32), always(Text), always(INT32), always(Text)];
/// Node, epoch.
const LEADER: &[Row] = &[always(INT32), always(INT32)];

/// A message that the proxy can decode.
pub trait Shaped: Message + Decodable + Encodable {
    const SHAPE: &'static Shape;
}

/// Requests have the shapes by which the reference broker validates them.
macro_rules! requests {
    ($($request:ident: $api:ident,)+) => {$(
        impl Shaped for kafka::$request {
            const SHAPE: &Shape = shape(ApiKey::$api).expect("the reference broker serves it");
        }
    )+};
}

requests! {
    AddPartitionsToTxnRequest: AddPartitionsToTxn,
    DeleteRecordsRequest: DeleteRecords,
    FindCoordinatorRequest: FindCoordinator,
    ListOffsetsRequest: ListOffsets,
    OffsetCommitRequest: OffsetCommit,
    OffsetFetchRequest: OffsetFetch,
    OffsetForLeaderEpochRequest: OffsetForLeaderEpoch,
    ProduceRequest: Produce,
    TxnOffsetCommitRequest: TxnOffsetCommit,
}

impl Shaped for kafka::ProduceResponse {
    const SHAPE: &Shape = &Shape {
        flexible_since: 9,
        rows: &[
            always(Structs(&[
                between(0, 12, Text),
                since(13, UUID),
                always(Structs(&[
                    always(INT32),
                    always(INT16),
                    always(INT64),
                    since(2, INT64),
                    since(5, INT64),
                    since(8, Structs(&[always(INT32), always(Text)])),
                    since(8, Text),
                    tagged(0, 10, Struct(LEADER)),
                ])),
            ])),
            since(1, INT32),
            tagged(0, 10, Structs(ENDPOINTS)),
        ],
    };
}

impl Shaped for kafka::FetchResponse {
    const SHAPE: &Shape = &Shape {
        flexible_since: 12,
        rows: &[
            since(1, INT32),
            since(7, INT16),
            since(7, INT32),
            always(Structs(&[
                between(0, 12, Text),
                since(13, UUID),
                always(Structs(&[
                    always(INT32),
                    always(INT16),
                    always(INT64),
                    since(4, INT64),
                    since(5, INT64),
                    since(4, Structs(&[always(INT64), always(INT64)])),
                    since(11, INT32),
                    always(Blob),
                    tagged(0, 12, Struct(&[always(INT32), always(INT64)])),
                    tagged(1, 12, Struct(LEADER)),
                    tagged(2, 12, Struct(&[always(INT64), always(INT32)])),
                ])),
            ])),
            tagged(0, 16, Structs(ENDPOINTS)),
        ],
    };
}

impl Shaped for kafka::ListOffsetsResponse {
    const SHAPE: &Shape = &Shape {
        flexible_since: 6,
        rows: &[
            since(2, INT32),
            always(Structs(&[
                always(Text),
                always(Structs(&[
                    always(INT32),
                    always(INT16),
                    always(INT64),
                    always(INT64),
                    since(4, INT32),
                ])),
            ])),
        ],
    };
}

impl Shaped for kafka::MetadataResponse {
    const SHAPE: &Shape = &Shape {
        flexible_since: 9,
        rows: &[
            since(3, INT32),
            always(Structs(&[
                always(INT32),
                always(Text),
                always(INT32),
                since(1, Text),
            ])),
            since(2, Text),
            since(1, INT32),
            always(Structs(&[
                always(INT16),
                always(Text),
                since(10, UUID),
                since(1, INT8),
                always(Structs(&[
                    always(INT16),
                    always(INT32),
                    always(INT32),
                    since(7, INT32),
                    always(Values(&INT32)),
                    always(Values(&INT32)),
                    since(5, Values(&INT32)),
                ])),
                since(8, INT32),
            ])),
            between(8, 10, INT32),
            since(13, INT16),
        ],
    };
}

impl Shaped for kafka::FindCoordinatorResponse {
    const SHAPE: &Shape = &Shape {
        flexible_since: 3,
        rows: &[
            since(1, INT32),
            between(0, 3, INT16),
            between(1, 3, Text),
            between(0, 3, INT32),
            between(0, 3, Text),
            between(0, 3, INT32),
            since(
                4,
                Structs(&[
                    always(Text),
                    always(INT32),
                    always(Text),
                    always(INT32),
                    always(INT16),
                    always(Text),
                ]),
            ),
        ],
    };
}

impl Shaped for kafka::DescribeClusterResponse {
    const SHAPE: &Shape = &Shape {
        flexible_since: 0,
        rows: &[
            always(INT32),
            always(INT16),
            always(Text),
            since(1, INT8),
            always(Text),
            always(INT32),
            always(Structs(&[
                always(INT32),
                always(Text),
                always(INT32),
                always(Text),
                since(2, INT8),
            ])),
            always(INT32),
        ],
    };
}

impl Shaped for kafka::ApiVersionsResponse {
    const SHAPE: &Shape = &Shape {
        flexible_since: 3,
        rows: &[
            always(INT16),
            always(Structs(&[always(INT16), always(INT16), always(INT16)])),
            since(1, INT32),
            tagged(0, 3, Structs(&[always(Text), always(INT16), always(INT16)])),
            tagged(1, 3, INT64),
            tagged(2, 3, Structs(&[always(Text), always(INT16), always(INT16)])),
            tagged(3, 3, INT8),
        ],
    };
}

/// Decodes the body of a message; `None` if it is malformed or its version is unknown.
pub fn decode<M: Shaped>(version: i16, body: &Bytes) -> Option<M> {
    let known = (M::VERSIONS.min..=M::VERSIONS.max).contains(&version);
    if !known || walk(M::SHAPE, version, body).is_err() {
        return None;
    }
    M::decode(&mut body.clone(), version).ok()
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
            assert_eq!(walk(M::SHAPE, version, &body), Ok(body.len()), "v{version}");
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
