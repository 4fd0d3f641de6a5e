//! A transactional producer's requests to its coordinator: InitProducerId (22) with a transactional
//! id, AddPartitionsToTxn (24), AddOffsetsToTxn (25) and EndTxn (26).

use std::sync::Arc;

use crate::coordinator::router::{OFFSETS_TOPIC, offsets_partition};
use broker_base::types::{ProducerId, ProducerIdAndEpoch, TopicPartition};
use broker_rules::txn::Outcome;
use broker_rules::txn::transaction::TransactionVersion::{V1, V2};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, EndTxnRequest, EndTxnResponse, InitProducerIdRequest,
};

use super::{for_fencing_since, writable};
use crate::api::group::code;
use crate::api::{Context, Pending, encode, internal_topics};

/// InitProducerId. v3 may carry the producer's identity, v4 knows PRODUCER_FENCED.
pub(crate) async fn init(
    ctx: &Context,
    version: i16,
    id: &str,
    request: &InitProducerIdRequest,
) -> Outcome<ProducerIdAndEpoch> {
    let expected = match (request.producer_id.0, request.producer_epoch) {
        (-1, -1) => None,
        (id @ 0.., epoch @ 0..) => Some(ProducerIdAndEpoch::new(id, epoch)),
        _ => return Err(ResponseError::InvalidRequest),
    };
    // The coordinator cannot wait for the controller, and an id that it does not need is no loss.
    let mut spare = Some(ctx.producer_ids.allocate().await?);
    let timeout_ms = request.transaction_timeout_ms;
    let outcome = ctx.transactions.submit(id, move |state, id, turn| {
        state.init_producer_id(id, timeout_ms, expected, &mut spare, turn)
    });
    outcome
        .await
        .map_err(|error| for_fencing_since(4, version, error))
}

fn add(
    ctx: &Context,
    version: i16,
    id: &str,
    producer: ProducerIdAndEpoch,
    partitions: Vec<TopicPartition>,
) -> BoxFuture<'static, Outcome> {
    let added = ctx.transactions.submit(id, move |state, id, turn| {
        state
            .add_partitions(id, producer, &partitions, V1, turn)
            .map(drop)
    });
    added
        .map(move |added| added.map_err(|error| for_fencing_since(2, version, error)))
        .boxed()
}

/// AddPartitionsToTxn from a client. All partitions are added, or none.
pub fn add_partitions(
    ctx: &Arc<Context>,
    version: i16,
    request: AddPartitionsToTxnRequest,
) -> Pending {
    let (image, topics) = (ctx.meta.image(), request.v3_and_below_topics);
    let found = topics.iter().flat_map(|topic| {
        let indexes = topic.partitions.iter();
        indexes.map(|index| writable(&image, &topic.name, *index))
    });
    let found: Vec<_> = found.collect();
    let producer = ProducerIdAndEpoch::new(
        request.v3_and_below_producer_id.0,
        request.v3_and_below_producer_epoch,
    );
    let added = match found.iter().copied().collect::<Outcome<Vec<_>>>() {
        Ok(all) if !all.is_empty() => add(
            ctx,
            version,
            &request.v3_and_below_transactional_id,
            producer,
            all,
        ),
        _ => std::future::ready(Err(ResponseError::OperationNotAttempted)).boxed(),
    };
    Box::pin(async move {
        let added = added.await;
        let mut codes = found.into_iter().map(|found| code(&found.and(added)));
        let topics = topics.into_iter().map(|topic| {
            let partitions = topic
                .partitions
                .iter()
                .zip(&mut codes)
                .map(|(index, code)| {
                    AddPartitionsToTxnPartitionResult::default()
                        .with_partition_index(*index)
                        .with_partition_error_code(code)
                });
            AddPartitionsToTxnTopicResult::default()
                .with_results_by_partition(partitions.collect())
                .with_name(topic.name)
        });
        let response = AddPartitionsToTxnResponse::default();
        let response = response.with_results_by_topic_v3_and_below(topics.collect());
        encode(&response, version)
    })
}

/// AddOffsetsToTxn: adds the group's partition of the offsets topic.
pub fn add_offsets(ctx: &Arc<Context>, version: i16, request: AddOffsetsToTxnRequest) -> Pending {
    let try_add = move |ctx: &Context| {
        let partition = offsets_partition(&request.group_id, &ctx.meta.image())?;
        let producer = ProducerIdAndEpoch::new(request.producer_id.0, request.producer_epoch);
        Some(add(
            ctx,
            version,
            &request.transactional_id,
            producer,
            vec![partition],
        ))
    };
    let (started, ctx) = (try_add(ctx), ctx.clone());
    Box::pin(async move {
        let added = match started {
            Some(added) => Some(added),
            None => internal_topics::ensure(&ctx, OFFSETS_TOPIC)
                .await
                .ok()
                .and_then(|()| try_add(&ctx)),
        };
        let added = match added {
            Some(added) => added.await,
            None => Err(ResponseError::CoordinatorLoadInProgress),
        };
        let response = AddOffsetsToTxnResponse::default().with_error_code(code(&added));
        encode(&response, version)
    })
}

/// EndTxn. The response is sent once the decision is committed, before the markers are written. v5
/// bumps the epoch, and returns the identity for the next transaction.
pub fn end(ctx: &Arc<Context>, version: i16, request: EndTxnRequest) -> Pending {
    let producer = ProducerIdAndEpoch::new(request.producer_id.0, request.producer_epoch);
    let protocol = if version >= 5 { V2 } else { V1 };
    let submit = move |ctx: &Context, mut spare: Option<ProducerId>| {
        let committed = request.committed;
        ctx.transactions
            .submit(&request.transactional_id, move |state, id, turn| {
                state.end(id, producer, committed, protocol, &mut spare, turn)
            })
    };
    let is_last_epoch = producer.epoch.get() >= ctx.config.transactions.max_producer_epoch;
    let ended = if protocol == V2 && is_last_epoch {
        let ctx = ctx.clone();
        async move { submit(&ctx, ctx.producer_ids.allocate().await.ok()).await }.boxed()
    } else {
        submit(ctx, None).boxed()
    };
    Box::pin(async move {
        let response = EndTxnResponse::default();
        let response = match ended.await {
            Ok(next) if protocol == V2 => response
                .with_producer_id(next.id.get().into())
                .with_producer_epoch(next.epoch.get()),
            Ok(_) => response,
            Err(error) => response.with_error_code(for_fencing_since(2, version, error).code()),
        };
        encode(&response, version)
    })
}
