//! CreatePartitions (37): adds partitions to a topic, with its existing replication factor.
//!
//! Version notes: v2 is flexible.

use std::sync::Arc;

use broker_controller::command::{Command, Rejected};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

use crate::deciding::Refusal;
use crate::{Context, Pending, deciding, encode};

/// Handles CreatePartitions.
#[must_use]
pub fn handle(ctx: &Arc<Context>, version: i16, request: CreatePartitionsRequest) -> Pending {
    let ctx = Arc::clone(ctx);
    Box::pin(async move {
        let deadline = deciding::deadline(request.timeout_ms);
        let current = deciding::catch_up(&ctx, deadline).await;
        let mut response = CreatePartitionsResponse::default();
        for (topic, once) in deciding::once_each(request.topics, |topic| topic.name.clone()) {
            let command = once
                .and(current.clone())
                .and_then(|()| command(&ctx, &topic));
            let (code, message) = deciding::code_and_message(match command {
                Ok(command) if request.validate_only => deciding::rehearse(&ctx, command).await,
                Ok(command) => deciding::decide(&ctx, command, deadline).await,
                Err(refusal) => Err(refusal),
            });
            let result = CreatePartitionsTopicResult::default().with_name(topic.name);
            response
                .results
                .push(result.with_error_code(code).with_error_message(message));
        }
        encode(&response, version)
    })
}

fn command(ctx: &Context, asked: &CreatePartitionsTopic) -> Result<Command, Refusal> {
    deciding::not_internal(&asked.name)?;
    let image = ctx.meta.image();
    let topic = deciding::topic(&image, &asked.name)?;
    // The controller cannot distinguish this from a retry of a command that it has applied.
    if usize::try_from(asked.count) == Ok(topic.partitions.len()) {
        return Err(deciding::translate(Rejected::HasPartitions(
            topic.partitions.len(),
        )));
    }
    // Some clients send an empty list instead of null.
    let placed = asked
        .assignments
        .as_ref()
        .filter(|placed| !placed.is_empty());
    let replicas = placed.map(|placed| {
        placed
            .iter()
            .map(|one| deciding::broker_ids(&one.broker_ids))
            .collect()
    });
    Ok(Command::CreatePartitions {
        topic: topic.id,
        count: asked.count,
        replicas,
    })
}
