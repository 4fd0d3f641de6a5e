//! Sample transaction requests with every list non-empty, for the shape tests.

use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Decodable;

use super::{encoded, text};

pub fn sample(key: ApiKey, version: i16) -> Bytes {
    match key {
        ApiKey::AddPartitionsToTxn => {
            use add_partitions_to_txn_request::*;
            let topics = vec![AddPartitionsToTxnTopic::default().with_partitions(vec![1, 2]); 2];
            let request = AddPartitionsToTxnRequest::default();
            let request = match version {
                0..=3 => request.with_v3_and_below_topics(topics),
                _ => request.with_transactions(vec![
                    AddPartitionsToTxnTransaction::default().with_topics(topics),
                ]),
            };
            encoded(&request, version)
        }
        ApiKey::AddOffsetsToTxn => encoded(&AddOffsetsToTxnRequest::default(), version),
        ApiKey::EndTxn => encoded(&EndTxnRequest::default(), version),
        ApiKey::WriteTxnMarkers => {
            use write_txn_markers_request::*;
            let topic = WritableTxnMarkerTopic::default().with_partition_indexes(vec![1, 2]);
            let marker = WritableTxnMarker::default().with_topics(vec![topic; 2]);
            encoded(
                &WriteTxnMarkersRequest::default().with_markers(vec![marker; 2]),
                version,
            )
        }
        ApiKey::TxnOffsetCommit => {
            let topic = txn_offset_commit_request::TxnOffsetCommitRequestTopic::default()
                .with_partitions(vec![Default::default(); 2]);
            encoded(
                &TxnOffsetCommitRequest::default().with_topics(vec![topic; 2]),
                version,
            )
        }
        ApiKey::DescribeProducers => {
            let topic = describe_producers_request::TopicRequest::default()
                .with_partition_indexes(vec![1, 2]);
            encoded(
                &DescribeProducersRequest::default().with_topics(vec![topic; 2]),
                version,
            )
        }
        ApiKey::DescribeTransactions => {
            let ids = vec![text("id").into(); 2];
            encoded(
                &DescribeTransactionsRequest::default().with_transactional_ids(ids),
                version,
            )
        }
        ApiKey::ListTransactions => {
            let request = ListTransactionsRequest::default()
                .with_state_filters(vec![text("Ongoing"); 2])
                .with_producer_id_filters(vec![7.into(); 2]);
            encoded(&request, version)
        }
        other => panic!("{other:?} is served but has no sample"),
    }
}

pub fn decodes(key: ApiKey, version: i16, rest: &mut Bytes) -> bool {
    match key {
        ApiKey::AddPartitionsToTxn => AddPartitionsToTxnRequest::decode(rest, version).is_ok(),
        ApiKey::AddOffsetsToTxn => AddOffsetsToTxnRequest::decode(rest, version).is_ok(),
        ApiKey::EndTxn => EndTxnRequest::decode(rest, version).is_ok(),
        ApiKey::WriteTxnMarkers => WriteTxnMarkersRequest::decode(rest, version).is_ok(),
        ApiKey::TxnOffsetCommit => TxnOffsetCommitRequest::decode(rest, version).is_ok(),
        ApiKey::DescribeProducers => DescribeProducersRequest::decode(rest, version).is_ok(),
        ApiKey::DescribeTransactions => DescribeTransactionsRequest::decode(rest, version).is_ok(),
        ApiKey::ListTransactions => ListTransactionsRequest::decode(rest, version).is_ok(),
        other => panic!("{other:?}"),
    }
}
