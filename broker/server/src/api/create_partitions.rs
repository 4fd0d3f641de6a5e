//! CreatePartitions (37): adds partitions to a topic, with its existing replication factor.
//!
//! Version notes: v2 is flexible.

use std::sync::Arc;

use broker_rules::controller::command::{Command, Rejected};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

use crate::api::proposal::Refusal;
use crate::api::{Context, Reply, encode, proposal};

/// Handles CreatePartitions.
pub async fn handle(ctx: Arc<Context>, version: i16, request: CreatePartitionsRequest) -> Reply {
    let deadline = proposal::deadline(request.timeout_ms);
    let current = proposal::catch_up(&ctx, deadline).await;
    let mut response = CreatePartitionsResponse::default();
    for (topic, once) in proposal::deduplicate(request.topics, |topic| topic.name.clone()) {
        let command = once
            .and(current.clone())
            .and_then(|()| command(&ctx, &topic));
        let (code, message) = proposal::code_and_message(match command {
            Ok(command) if request.validate_only => proposal::dry_run(&ctx, command).await,
            Ok(command) => proposal::decide(&ctx, command, deadline).await,
            Err(refusal) => Err(refusal),
        });
        let result = CreatePartitionsTopicResult::default().with_name(topic.name);
        response
            .results
            .push(result.with_error_code(code).with_error_message(message));
    }
    encode(&response, version)
}

fn command(ctx: &Context, requested: &CreatePartitionsTopic) -> Result<Command, Refusal> {
    proposal::not_internal(&requested.name)?;
    let image = ctx.meta.image();
    let topic = proposal::topic(&image, &requested.name)?;
    // The controller cannot distinguish this from a retry of a command that it has applied.
    if usize::try_from(requested.count) == Ok(topic.partitions.len()) {
        return Err(proposal::translate(Rejected::HasPartitions(
            topic.partitions.len(),
        )));
    }
    // Some clients send an empty list instead of null.
    let placed = requested
        .assignments
        .as_ref()
        .filter(|placed| !placed.is_empty());
    let replicas = placed.map(|placed| {
        placed
            .iter()
            .map(|one| proposal::broker_ids(&one.broker_ids))
            .collect()
    });
    Ok(Command::CreatePartitions {
        topic: topic.id,
        count: requested.count,
        replicas,
    })
}
