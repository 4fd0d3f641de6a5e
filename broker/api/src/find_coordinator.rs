//! FindCoordinator (10): a group's coordinator is the leader of its partition of the offsets topic,
//! which the first such request creates.
//!
//! Transactions are not supported. TRANSACTIONAL_ID_AUTHORIZATION_FAILED is the only error that
//! stops every client at once; librdkafka retries the others forever.
//!
//! Version notes: v1 adds the key type, v4 batches keys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_base::types::TopicId;
use broker_controller::command::{Command, Rejected};
use broker_controller::image::MIN_INSYNC_REPLICAS;
use broker_coordinator::router::{OFFSETS_TOPIC, coordinator_of};
use broker_group::turn::{Refusal, text};
use broker_meta::handle::ProposeError;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

use crate::{Context, Pending, encode, proposal};

const NO_NODE: i32 = -1;
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
/// Timeout for creating the offsets topic. Clients retry.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Replication factor of the offsets topic, if there are enough brokers.
const REPLICAS: i16 = 3;

/// Responds with the coordinator of each key.
#[must_use]
pub fn handle(ctx: &Arc<Context>, version: i16, request: FindCoordinatorRequest) -> Pending {
    let ctx = ctx.clone();
    Box::pin(async move {
        let served: Result<(), Refusal> = match request.key_type {
            GROUP => make_offsets_topic(&ctx).await.map_err(|why| {
                (
                    ResponseError::CoordinatorNotAvailable,
                    format!("{OFFSETS_TOPIC} cannot be made yet: {why}"),
                )
            }),
            TRANSACTION => Err((
                ResponseError::TransactionalIdAuthorizationFailed,
                "this broker has no transactions: leave transactional.id unset".to_owned(),
            )),
            _ => Err((ResponseError::InvalidRequest, "unknown key type".to_owned())),
        };
        let image = ctx.meta.image();
        let one = |key: StrBytes| {
            let found = served.clone().and_then(|()| {
                let broker = coordinator_of(&key, &image).and_then(|id| image.live_broker(id));
                let why = || format!("the group's partition of {OFFSETS_TOPIC} has no leader");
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
    })
}

async fn make_offsets_topic(ctx: &Context) -> Result<(), String> {
    if ctx.meta.image().topic_by_name(OFFSETS_TOPIC).is_some() {
        return Ok(());
    }
    if ctx.replicas.disk_is_full() {
        return Err(format!("the disk of broker {} is full", ctx.config.id));
    }
    if !ctx.meta.image().all_upgraded() {
        // An older broker would lead some of its partitions without running a coordinator.
        let upgraded = proposal::catch_up(ctx, tokio::time::Instant::now() + TIMEOUT).await;
        upgraded.map_err(|(_, why)| why)?;
    }
    let replicas = i16::try_from(ctx.config.voters.len()).map_or(REPLICAS, |all| all.min(REPLICAS));
    let command = Command::CreateTopic {
        name: OFFSETS_TOPIC.to_owned(),
        id: TopicId(ctx.draw_uuid()),
        partitions: ctx.config.groups.partitions,
        replication_factor: replicas,
        configs: BTreeMap::from([
            ("cleanup.policy".to_owned(), "compact".to_owned()),
            // A majority, whatever other topics use, so that offsets survive the loss of one disk.
            (
                MIN_INSYNC_REPLICAS.to_owned(),
                (replicas / 2 + 1).to_string(),
            ),
        ]),
    };
    match tokio::time::timeout(TIMEOUT, ctx.meta.propose(command)).await {
        Ok(Ok(_) | Err(ProposeError::Rejected(Rejected::TopicExists(_)))) => Ok(()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err("the controller does not answer".to_owned()),
    }
}
