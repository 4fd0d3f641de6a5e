//! ListConfigResources (74): lists the resources that have configs (KIP-1142).
//!
//! Version notes: v0 lists client metrics subscriptions, of which there are none; v1 filters by
//! resource type, and an empty list means all.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::resource::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};
use crate::api::{Context, Reply, encode};

/// Responds from the latest metadata image.
pub async fn handle(ctx: Arc<Context>, version: i16, request: ListConfigResourcesRequest) -> Reply {
    let mut kinds: BTreeSet<i8> = request.resource_types.into_iter().collect();
    if kinds.is_empty() && version >= 1 {
        kinds.extend([TOPIC, BROKER, GROUP]);
    }
    let image = ctx.meta.image();
    let response = ListConfigResourcesResponse::default();
    let mut found = Vec::new();
    for kind in kinds {
        let names: Vec<String> = match kind {
            TOPIC => image.topic_ids.keys().cloned().collect(),
            BROKER => image.brokers.keys().map(ToString::to_string).collect(),
            GROUP => image.group_configs.keys().cloned().collect(),
            BROKER_LOGGER | CLIENT_METRICS => Vec::new(),
            _ => {
                let code = ResponseError::UnsupportedVersion.code();
                return encode(&response.with_error_code(code), version);
            }
        };
        found.extend(names.into_iter().map(|name| {
            ConfigResource::default()
                .with_resource_type(kind)
                .with_resource_name(StrBytes::from_string(name))
        }));
    }
    encode(&response.with_config_resources(found), version)
}
