//! AlterPartitionReassignments (45): reorders a partition's replicas, which sets its preferred
//! leader. Moving replicas to other brokers is rejected.
//!
//! Version notes: v1 can forbid a change of the replication factor.

use std::sync::Arc;

use broker_controller::command::{Command, Rejected};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use tokio::time::Instant;

use crate::proposal::{Refusal, refuse};
use crate::{Context, Pending, encode, proposal};

/// Handles AlterPartitionReassignments.
#[must_use]
pub fn handle(
    ctx: &Arc<Context>,
    version: i16,
    request: AlterPartitionReassignmentsRequest,
) -> Pending {
    let ctx = Arc::clone(ctx);
    Box::pin(async move {
        let deadline = proposal::deadline(request.timeout_ms);
        let (code, message) = proposal::code_and_message(proposal::catch_up(&ctx, deadline).await);
        let mut response = AlterPartitionReassignmentsResponse::default()
            .with_allow_replication_factor_change(request.allow_replication_factor_change)
            .with_error_code(code)
            .with_error_message(message);
        if code != 0 {
            return encode(&response, version);
        }
        for topic in request.topics {
            let mut result = ReassignableTopicResponse::default();
            for requested in &topic.partitions {
                let (code, message) = proposal::code_and_message(
                    reorder(&ctx, &topic.name, requested, deadline).await,
                );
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
    })
}

async fn reorder(
    ctx: &Context,
    topic: &str,
    requested: &ReassignablePartition,
    deadline: Instant,
) -> Result<(), Refusal> {
    loop {
        let image = ctx.meta.image();
        let (partition, known) = proposal::partition(&image, topic, requested.partition_index)?;
        let Some(replicas) = requested.replicas.as_deref().map(proposal::broker_ids) else {
            let text = "there is no reassignment to cancel";
            return Err(refuse(ResponseError::NoReassignmentInProgress, text));
        };
        if replicas == known.replicas {
            return Ok(());
        }
        let command = Command::ReorderReplicas {
            partition,
            partition_epoch: known.partition_epoch,
            replicas,
        };
        match proposal::decision(ctx, command, deadline).await? {
            Err(Rejected::InvalidUpdateVersion { .. }) => {}
            decided => return decided.map_err(proposal::translate),
        }
    }
}
