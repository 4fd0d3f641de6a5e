//! The transaction requests of the replication listener: AddPartitionsToTxn (24) from a partition's
//! leader, and WriteTxnMarkers (27) from a coordinator.

use std::sync::Arc;

use crate::coordinator::transactions::peer_requests::{PartitionMarker, Verification};
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};

use crate::api::group::code;
use crate::api::{Context, Pending, Reply, encode, ready};

fn not_from_a_broker() -> Pending {
    let why = "only brokers of this cluster may use the replication listener";
    ready(Reply::Close(why.to_owned()))
}

/// Verifies transactions, or adds a partition to each.
pub fn verify(ctx: &Arc<Context>, version: i16, request: AddPartitionsToTxnRequest) -> Pending {
    let entries = request.transactions.iter().map(Verification::decode);
    let Some(entries) = entries.collect::<Option<Vec<_>>>() else {
        return not_from_a_broker();
    };
    let started: Vec<_> = entries
        .into_iter()
        .map(|it| ctx.transactions.verify_here(it))
        .collect();
    Box::pin(async move {
        let mut response = AddPartitionsToTxnResponse::default();
        for verified in started {
            response
                .results_by_transaction
                .push(Verification::result(verified.await));
        }
        encode(&response, version)
    })
}

/// Writes markers, and responds when they are committed.
pub fn write_markers(ctx: &Arc<Context>, version: i16, request: WriteTxnMarkersRequest) -> Pending {
    let entries = request.markers.iter().map(PartitionMarker::decode);
    let Some(entries) = entries.collect::<Option<Vec<_>>>() else {
        return not_from_a_broker();
    };
    let write = |it: PartitionMarker| ctx.transactions.write_marker_here(it.partition, it.marker);
    let started: Vec<_> = entries.into_iter().map(write).collect();
    Box::pin(async move {
        let mut response = WriteTxnMarkersResponse::default();
        for written in started {
            let result =
                WritableTxnMarkerPartitionResult::default().with_error_code(code(&written.await));
            let topic = WritableTxnMarkerTopicResult::default().with_partitions(vec![result]);
            response
                .markers
                .push(WritableTxnMarkerResult::default().with_topics(vec![topic]));
        }
        encode(&response, version)
    })
}
