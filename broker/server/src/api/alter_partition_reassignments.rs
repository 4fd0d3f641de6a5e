//! AlterPartitionReassignments (45): starts, replaces or cancels the move of a partition's
//! replicas (KIP-455). Success means that the controller has accepted it, not that it is complete.
//!
//! Version notes: v1 can forbid a change of the replication factor.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_rules::controller::command::{Command, Rejected};
use broker_rules::controller::election;
use futures_util::{StreamExt, stream};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use tokio::time::Instant;

use crate::api::proposal::{Refusal, refuse};
use crate::api::{Context, Reply, encode, proposal};

/// Proposals in flight. They share the metadata log's syncs, and every broker applies them in one
/// pass over the topic's partitions.
const AT_A_TIME: usize = 64;

/// Handles AlterPartitionReassignments.
pub async fn handle(
    ctx: Arc<Context>,
    version: i16,
    request: AlterPartitionReassignmentsRequest,
) -> Reply {
    let deadline = proposal::deadline(request.timeout_ms);
    let (code, message) = proposal::code_and_message(proposal::catch_up(&ctx, deadline).await);
    let mut response = AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(request.allow_replication_factor_change)
        .with_error_code(code)
        .with_error_message(message);
    if code != 0 {
        return encode(&response, version);
    }
    let mut outcomes = reassign_all(&ctx, &request, deadline).await.into_iter();
    for topic in request.topics {
        let mut result = ReassignableTopicResponse::default();
        for (requested, outcome) in topic.partitions.iter().zip(&mut outcomes) {
            let (code, message) = proposal::code_and_message(outcome);
            result.partitions.push(
                ReassignablePartitionResponse::default()
                    .with_partition_index(requested.partition_index)
                    .with_error_code(code)
                    .with_error_message(message),
            );
        }
        response.responses.push(result.with_name(topic.name));
    }
    encode(&response, version)
}

/// Returns the outcome for each partition of the request, in its order.
async fn reassign_all(
    ctx: &Context,
    request: &AlterPartitionReassignmentsRequest,
    deadline: Instant,
) -> Vec<Result<(), Refusal>> {
    let may_change_factor = request.allow_replication_factor_change;
    let mut distinct = BTreeSet::new();
    let mut decisions = Vec::new();
    for topic in &request.topics {
        for requested in &topic.partitions {
            distinct.insert((&topic.name, requested.partition_index));
            decisions.push(reassign(
                ctx,
                &topic.name,
                requested,
                may_change_factor,
                deadline,
            ));
        }
    }
    // Of two entries for one partition, the later must win.
    let has_duplicates = distinct.len() < decisions.len();
    let at_a_time = if has_duplicates { 1 } else { AT_A_TIME };
    stream::iter(decisions).buffered(at_a_time).collect().await
}

async fn reassign(
    ctx: &Context,
    topic: &str,
    requested: &ReassignablePartition,
    may_change_factor: bool,
    deadline: Instant,
) -> Result<(), Refusal> {
    let target = requested.replicas.as_deref().map(proposal::broker_ids);
    // The replicas that were asked for, or that an earlier attempt to cancel would restore.
    let mut wanted = target.clone();
    loop {
        let image = ctx.meta.image();
        let (partition, known) = proposal::partition(&image, topic, requested.partition_index)?;
        let factor = known.replication_factor();
        match (&target, &known.reassignment) {
            (_, None) if wanted.as_ref() == Some(&known.replicas) => return Ok(()),
            (Some(target), Some(moving)) if *target == moving.target => return Ok(()),
            (Some(target), _) if !may_change_factor && target.len() != factor => {
                let text = format!("the request forbids another replication factor than {factor}");
                return Err(refuse(ResponseError::InvalidReplicationFactor, text));
            }
            (Some(_), _) => {}
            (None, Some(moving)) => wanted = Some(moving.original.clone()),
            (None, None) => {
                let text = "there is no reassignment to cancel";
                return Err(refuse(ResponseError::NoReassignmentInProgress, text));
            }
        }
        let partition_epoch = known.partition_epoch;
        let command = match target.clone() {
            // This works during an upgrade too.
            Some(replicas)
                if known.reassignment.is_none()
                    && election::reorder(known, partition_epoch, &replicas).is_ok() =>
            {
                Command::ReorderReplicas {
                    partition,
                    partition_epoch,
                    replicas,
                }
            }
            target => Command::Reassign {
                partition,
                partition_epoch,
                target,
            },
        };
        match proposal::decision(ctx, command, deadline).await? {
            Err(Rejected::InvalidUpdateVersion { .. }) => {}
            decided => return decided.map_err(proposal::translate),
        }
    }
}
