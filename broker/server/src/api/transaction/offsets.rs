//! TxnOffsetCommit (28). The group coordinator first has the transaction verified, as the leader of
//! any other partition does.
//!
//! Version notes: v2 adds leader epochs, v3 the member and its generation (KIP-447), v4 knows
//! TRANSACTION_ABORTABLE, and v5 needs no AddOffsetsToTxn.

use std::sync::Arc;

use crate::coordinator::router::offsets_partition;
use crate::coordinator::transactions::peer_requests::Verification;
use broker_base::types::ProducerIdAndEpoch;
use broker_rules::group::Identity;
use broker_rules::group::offsets::{Named, Position};
use broker_rules::txn::Outcome;
use broker_rules::txn::coordinator::ID_MAX;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use super::for_abortable_since;
use crate::api::group::code;
use crate::api::group::offsets::{named, position};
use crate::api::{Context, Pending, encode};

/// Handles TxnOffsetCommit.
pub fn commit(ctx: &Arc<Context>, version: i16, mut request: TxnOffsetCommitRequest) -> Pending {
    let topics = std::mem::take(&mut request.topics);
    let positions = topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| {
            let metadata = one.committed_metadata.as_deref();
            let position = position(one.committed_offset, one.committed_leader_epoch, metadata);
            (named(&topic.name, one.partition_index), position)
        })
    });
    let positions: Vec<_> = positions.collect();
    let ctx = ctx.clone();
    Box::pin(async move {
        let count = positions.len();
        let outcomes = verify_and_commit(&ctx, version, request, positions).await;
        let outcomes = outcomes.unwrap_or_else(|error| vec![Err(error); count]);
        let translated = |error| for_abortable_since(4, version, error);
        let mut codes = outcomes.into_iter().map(|it| code(&it.map_err(translated)));
        let topics = topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().zip(&mut codes).map(|(one, code)| {
                TxnOffsetCommitResponsePartition::default()
                    .with_partition_index(one.partition_index)
                    .with_error_code(code)
            });
            TxnOffsetCommitResponseTopic::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name)
        });
        let response = TxnOffsetCommitResponse::default().with_topics(topics.collect());
        encode(&response, version)
    })
}

async fn verify_and_commit(
    ctx: &Context,
    version: i16,
    request: TxnOffsetCommitRequest,
    positions: Vec<(Named, Position)>,
) -> Outcome<Vec<Outcome>> {
    if !(1..=ID_MAX).contains(&request.transactional_id.len()) {
        return Err(ResponseError::InvalidProducerIdMapping);
    }
    let partition = offsets_partition(&request.group_id, &ctx.meta.image());
    let partition = partition.ok_or(ResponseError::NotCoordinator)?;
    let producer = ProducerIdAndEpoch::new(request.producer_id.0, request.producer_epoch);
    let verification =
        Verification::new(&request.transactional_id, producer, partition, version >= 5);
    let number = ctx
        .transactions
        .verify(verification)
        .await
        .map_err(|error| match error {
            ResponseError::ProducerFenced => ResponseError::InvalidProducerEpoch,
            ResponseError::InvalidProducerIdMapping | ResponseError::TransactionAbortable => error,
            // The client retries, without looking for another group coordinator.
            _ => ResponseError::CoordinatorLoadInProgress,
        })?;
    let index = ctx.groups.partition_for(&request.group_id);
    let committed = ctx.groups.submit(index, move |groups, turn| {
        let who = Identity {
            member: &request.member_id,
            instance: request.group_instance_id.as_deref(),
            generation: request.generation_id,
        };
        groups.commit_in_transaction(
            &request.group_id,
            who,
            (producer.id, number),
            positions,
            turn,
        )
    });
    committed.await
}
