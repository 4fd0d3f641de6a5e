//! An operator's tools against hanging transactions (KIP-664): DescribeProducers (61),
//! DescribeTransactions (65), ListTransactions (66), and WriteTxnMarkers (27) to abort one.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_base::records::marker::Marker;
use broker_base::types::{LeaderEpoch, ProducerIdAndEpoch};
use broker_rules::controller::image::MetadataImage;
use broker_rules::group::turn::text;
use broker_rules::txn::Outcome;
use broker_rules::txn::transaction::Transaction;
use futures_util::{StreamExt, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest,
    DescribeTransactionsResponse, ListTransactionsRequest, ListTransactionsResponse,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse, list_transactions_response,
};

use super::writable;
use crate::api::group::{MAX_CONCURRENT, code, distinct};
use crate::api::{Context, Pending, Reply, encode};

/// DescribeProducers, for partitions that this broker leads.
pub async fn describe_producers(
    ctx: Arc<Context>,
    version: i16,
    request: DescribeProducersRequest,
) -> Reply {
    let (mut response, mut seen) = (DescribeProducersResponse::default(), BTreeSet::new());
    for topic in request.topics {
        let mut partitions = Vec::new();
        // Repeating a partition must not inflate the response.
        for index in topic.partition_indexes {
            if seen.insert((topic.name.clone(), index)) {
                let producers = producers_of(&ctx, &topic.name, index).await;
                let partition = PartitionResponse::default()
                    .with_partition_index(index)
                    .with_error_code(code(&producers))
                    .with_active_producers(producers.unwrap_or_default());
                partitions.push(partition);
            }
        }
        let topic = TopicResponse::default().with_name(topic.name);
        response.topics.push(topic.with_partitions(partitions));
    }
    encode(&response, version)
}

async fn producers_of(ctx: &Context, topic: &str, index: i32) -> Outcome<Vec<ProducerState>> {
    let routing = ctx.replicas.routing();
    let described = routing.by_name(topic, index).here()?.describe_producers();
    drop(routing);
    described
        .await
        .unwrap_or(Err(ResponseError::NotLeaderOrFollower))
}

/// DescribeTransactions, for ids that this broker coordinates.
pub async fn describe(
    ctx: Arc<Context>,
    version: i16,
    request: DescribeTransactionsRequest,
) -> Reply {
    let states = stream::iter(distinct(request.transactional_ids)).map(|id| {
        let found = ctx.transactions.submit(&id, |state, id, _| {
            state
                .get(id)
                .cloned()
                .ok_or(ResponseError::TransactionalIdNotFound)
        });
        let meta = &ctx.meta;
        async move {
            let state = match found.await {
                Ok(txn) => state_of(&txn, &meta.image()),
                Err(error) => TransactionState::default().with_error_code(error.code()),
            };
            state.with_transactional_id(id)
        }
    });
    let states = states.buffered(MAX_CONCURRENT).collect().await;
    let response = DescribeTransactionsResponse::default().with_transaction_states(states);
    encode(&response, version)
}

fn state_of(txn: &Transaction, image: &MetadataImage) -> TransactionState {
    let partitions: Vec<_> = txn.partitions.iter().collect();
    let topics = partitions
        .chunk_by(|a, b| a.topic == b.topic)
        .filter_map(|partitions| {
            let topic = image.topics.get(&partitions[0].topic)?;
            let indexes = partitions.iter().map(|one| one.partition).collect();
            Some(
                TopicData::default()
                    .with_topic(text(&topic.name).into())
                    .with_partitions(indexes),
            )
        });
    TransactionState::default()
        .with_transaction_state(text(txn.state_name()))
        .with_transaction_timeout_ms(i32::try_from(txn.timeout.as_millis()).unwrap_or(i32::MAX))
        .with_transaction_start_time_ms(txn.started_ms)
        .with_producer_id(txn.producer.id.get().into())
        .with_producer_epoch(txn.producer.epoch.get())
        .with_topics(topics.collect())
}

/// ListTransactions, of all coordinators of this broker. v1 filters by duration (KIP-994).
pub fn list(ctx: &Arc<Context>, version: i16, request: ListTransactionsRequest) -> Pending {
    let any_state = request.state_filters.is_empty();
    let (states, unknown): (Vec<_>, Vec<_>) = distinct(request.state_filters)
        .into_iter()
        .partition(|name| Transaction::STATE_NAMES.contains(&name.as_str()));
    let producers = request.producer_id_filters.iter().map(|id| id.0);
    let producers: Arc<BTreeSet<i64>> = Arc::new(producers.collect());
    let min_duration = request.duration_filter;
    let ctx = ctx.clone();
    Box::pin(async move {
        let listed = ctx.transactions.read_all(move |state, turn| {
            let matching = state.iter().filter(|(_, txn)| {
                (any_state || states.iter().any(|name| name.as_str() == txn.state_name()))
                    && (producers.is_empty() || producers.contains(&txn.producer.id.get()))
                    && (min_duration < 0 || turn.unix_millis - txn.started_ms > min_duration)
            });
            let entry = |(id, txn): (&str, &Transaction)| {
                list_transactions_response::TransactionState::default()
                    .with_transactional_id(text(id).into())
                    .with_producer_id(txn.producer.id.get().into())
                    .with_transaction_state(text(txn.state_name()))
            };
            matching.map(entry).collect()
        });
        // Clients retry only this error.
        let listed = listed
            .await
            .map_err(|_| ResponseError::CoordinatorLoadInProgress);
        let response = ListTransactionsResponse::default()
            .with_error_code(code(&listed))
            .with_unknown_state_filters(unknown)
            .with_transaction_states(listed.unwrap_or_default());
        encode(&response, version)
    })
}

/// WriteTxnMarkers from a client: aborts a producer's open transaction in single partitions. Only a
/// coordinator may commit.
pub async fn abort(ctx: Arc<Context>, version: i16, request: WriteTxnMarkersRequest) -> Reply {
    let mut response = WriteTxnMarkersResponse::default();
    for entry in &request.markers {
        let mut result = WritableTxnMarkerResult::default().with_producer_id(entry.producer_id);
        for topic in &entry.topics {
            let mut partitions = Vec::new();
            for index in &topic.partition_indexes {
                let aborted = abort_one(&ctx, entry, &topic.name, *index).await;
                let partition = WritableTxnMarkerPartitionResult::default()
                    .with_partition_index(*index)
                    .with_error_code(code(&aborted));
                partitions.push(partition);
            }
            let topic = WritableTxnMarkerTopicResult::default().with_name(topic.name.clone());
            result.topics.push(topic.with_partitions(partitions));
        }
        response.markers.push(result);
    }
    encode(&response, version)
}

async fn abort_one(ctx: &Context, entry: &WritableTxnMarker, topic: &str, index: i32) -> Outcome {
    if entry.transaction_result {
        return Err(ResponseError::InvalidRequest);
    }
    let partition = writable(&ctx.meta.image(), topic, index)?;
    let producer = ProducerIdAndEpoch::new(entry.producer_id.0, entry.producer_epoch);
    let marker = Marker::new(producer, false, LeaderEpoch(entry.coordinator_epoch), None);
    tracing::info!(topic, index, producer = %producer.id, "an operator aborts a transaction");
    ctx.transactions.write_marker_here(partition, marker).await
}
