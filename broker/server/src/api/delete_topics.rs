//! DeleteTopics (20): one entry in the metadata log deletes a topic. Each broker drops the records
//! when it applies that entry; an offline broker does so when it returns.
//!
//! Version notes: v4 is flexible, v5 has error messages, v6 also deletes by id.

use std::sync::Arc;

use broker_base::types::TopicId;
use broker_rules::controller::command::Command;
use broker_rules::controller::image::TRANSACTION_STATE_TOPIC;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;

use crate::api::proposal::{Refusal, refuse};
use crate::api::{Context, Reply, encode, proposal};

/// Handles DeleteTopics.
pub async fn handle(ctx: Arc<Context>, version: i16, request: DeleteTopicsRequest) -> Reply {
    let deadline = proposal::deadline(request.timeout_ms);
    let by_name = |name| DeleteTopicState::default().with_name(Some(name));
    let mut requested = request.topics;
    requested.extend(request.topic_names.into_iter().map(by_name));
    let requested = proposal::deduplicate(requested, |topic| (topic.name.clone(), topic.topic_id));
    let current = proposal::catch_up(&ctx, deadline).await;
    let each = requested.into_iter().map(|(mut topic, once)| {
        let (ctx, allowed) = (&ctx, once.and(current.clone()));
        async move {
            let (code, message) = proposal::code_and_message(match allowed {
                Ok(()) => delete(ctx, &mut topic, deadline).await,
                Err(refusal) => Err(refusal),
            });
            DeletableTopicResult::default()
                .with_name(topic.name)
                .with_topic_id(topic.topic_id)
                .with_error_code(code)
                .with_error_message(message)
        }
    });
    let results = proposal::run_bounded(each.collect()).await;
    let response = DeleteTopicsResponse::default().with_responses(results);
    encode(&response, version)
}

/// Deletes one topic, and fills in whichever of name and id the request omitted.
async fn delete(
    ctx: &Context,
    requested: &mut DeleteTopicState,
    deadline: Instant,
) -> Result<(), Refusal> {
    let image = ctx.meta.image();
    let topic = match (&requested.name, requested.topic_id.is_nil()) {
        (Some(name), true) => proposal::topic(&image, name)?,
        (None, false) => {
            let unknown = || refuse(ResponseError::UnknownTopicId, "no topic has this id");
            image
                .topics
                .get(&TopicId(requested.topic_id))
                .ok_or_else(unknown)?
        }
        (Some(_), false) | (None, true) => {
            let text = "give either the topic's name or its id";
            return Err(refuse(ResponseError::InvalidRequest, text));
        }
    };
    requested.name = Some(StrBytes::from_string(topic.name.clone()).into());
    requested.topic_id = topic.id.0;
    // Until transactions are enabled, a topic of that name is a client's, from an earlier release.
    if topic.name != TRANSACTION_STATE_TOPIC || image.transactions_since.is_some() {
        proposal::not_internal(&topic.name)?;
    }
    proposal::decide(ctx, Command::DeleteTopic(topic.id), deadline).await
}
