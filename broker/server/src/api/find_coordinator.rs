//! FindCoordinator (10): the coordinator of a group or a transactional id is the leader of its
//! partition of an internal topic, which the first such request creates.
//!
//! Version notes: v1 adds the key type, v4 batches keys.

use std::sync::Arc;

use crate::coordinator::{router, transactions};
use broker_rules::controller::image::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use broker_rules::group::turn::{Refusal, text};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::{Context, Reply, encode, internal_topics};

const NO_NODE: i32 = -1;
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// Responds with the coordinator of each key.
pub async fn handle(ctx: Arc<Context>, version: i16, request: FindCoordinatorRequest) -> Reply {
    let is_group = request.key_type == GROUP;
    let topic = if is_group {
        OFFSETS_TOPIC
    } else {
        TRANSACTION_STATE_TOPIC
    };
    let served: Result<(), Refusal> = match request.key_type {
        GROUP | TRANSACTION => internal_topics::ensure(&ctx, topic).await.map_err(|why| {
            (
                ResponseError::CoordinatorNotAvailable,
                format!("{topic} cannot be created yet: {why}"),
            )
        }),
        _ => Err((ResponseError::InvalidRequest, "unknown key type".to_owned())),
    };
    let image = ctx.meta.image();
    let one = |key: StrBytes| {
        let found = served.clone().and_then(|()| {
            let leader = match is_group {
                true => router::coordinator_of(&key, &image),
                false => transactions::coordinator_of(&key, &image),
            };
            let broker = leader.and_then(|id| image.live_broker(id));
            let why = || format!("its partition of {topic} has no leader");
            broker.ok_or_else(|| (ResponseError::CoordinatorNotAvailable, why()))
        });
        let entry = Coordinator::default().with_key(key);
        match found {
            Ok(broker) => entry
                .with_node_id(broker.id.get().into())
                .with_host(text(&broker.client.host))
                .with_port(broker.client.port.into())
                .with_error_message(None),
            Err((error, why)) => entry
                .with_node_id(NO_NODE.into())
                .with_port(NO_NODE)
                .with_error_code(error.code())
                .with_error_message(Some(why.into())),
        }
    };
    let response = FindCoordinatorResponse::default();
    let response = if version >= 4 {
        response.with_coordinators(request.coordinator_keys.into_iter().map(one).collect())
    } else {
        let found = one(request.key);
        response
            .with_error_code(found.error_code)
            .with_error_message(found.error_message)
            .with_node_id(found.node_id)
            .with_host(found.host)
            .with_port(found.port)
    };
    encode(&response, version)
}
