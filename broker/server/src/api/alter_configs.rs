//! IncrementalAlterConfigs (44) changes some configs of a resource; AlterConfigs (33) replaces all.
//! Each resource is altered atomically, and the responding broker has applied the change before it
//! responds.
//!
//! Version notes: v1 of the first and v2 of the second are flexible.

use std::sync::Arc;

use broker_rules::config::dynamic;
use broker_rules::config::dynamic::{AlterConfigError, Change};
use broker_rules::config::topic::shown;
use broker_rules::controller::command::{Command, Rejected};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs_response,
};

use crate::api::proposal::{Refusal, refuse};
use crate::api::{Context, Reply, encode, proposal, resource};

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// These requests have no timeout field.
const TIMEOUT_MS: i32 = 25_000;

/// Whether configs that the request omits are kept or deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Others {
    Kept,
    Deleted,
}

/// Handles IncrementalAlterConfigs.
pub(crate) async fn handle_incremental(
    ctx: Arc<Context>,
    version: i16,
    request: IncrementalAlterConfigsRequest,
) -> Reply {
    let results = alter(&ctx, request.resources, Others::Kept, request.validate_only).await;
    let response = IncrementalAlterConfigsResponse::default().with_responses(results);
    encode(&response, version)
}

/// Handles AlterConfigs.
pub async fn handle(ctx: Arc<Context>, version: i16, request: AlterConfigsRequest) -> Reply {
    let resources = request.resources.into_iter().map(|resource| {
        let configs = resource.configs.into_iter().map(|config| {
            AlterableConfig::default()
                .with_name(config.name)
                .with_config_operation(SET)
                .with_value(config.value)
        });
        AlterConfigsResource::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name)
            .with_configs(configs.collect())
    });
    let resources = resources.collect();
    let results = alter(&ctx, resources, Others::Deleted, request.validate_only).await;
    let results = results.into_iter().map(|result| {
        alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(result.resource_type)
            .with_resource_name(result.resource_name)
            .with_error_code(result.error_code)
            .with_error_message(result.error_message)
    });
    let response = AlterConfigsResponse::default().with_responses(results.collect());
    encode(&response, version)
}

async fn alter(
    ctx: &Context,
    resources: Vec<AlterConfigsResource>,
    others: Others,
    validate_only: bool,
) -> Vec<AlterConfigsResourceResponse> {
    let deadline = proposal::deadline(TIMEOUT_MS);
    let current = proposal::catch_up(ctx, deadline).await;
    let name = |requested: &AlterConfigsResource| {
        (requested.resource_type, requested.resource_name.clone())
    };
    let mut results = Vec::new();
    for (requested, once) in proposal::deduplicate(resources, name) {
        tokio::task::consume_budget().await;
        let outcome = async {
            once.and(current.clone())?;
            loop {
                let command = command(ctx, &requested, others)?;
                if validate_only {
                    return proposal::dry_run(ctx, command).await;
                }
                match proposal::decision(ctx, command, deadline).await? {
                    Err(Rejected::ConfigsChanged) => {}
                    decided => return decided.map_err(proposal::translate),
                }
            }
        };
        let (code, message) = proposal::code_and_message(outcome.await);
        results.push(
            AlterConfigsResourceResponse::default()
                .with_resource_type(requested.resource_type)
                .with_resource_name(requested.resource_name)
                .with_error_code(code)
                .with_error_message(message),
        );
    }
    results
}

fn command(
    ctx: &Context,
    requested: &AlterConfigsResource,
    others: Others,
) -> Result<Command, Refusal> {
    let image = ctx.meta.image();
    let resource = resource::named(&image, requested.resource_type, &requested.resource_name)?;
    // `kafka-reassign-partitions.sh` does this to every topic that it has moved.
    let clears_throttles = others == Others::Kept
        && !requested.configs.is_empty()
        && requested.configs.iter().all(|config| {
            config.config_operation == DELETE && config.name.ends_with(".throttled.replicas")
        });
    if requested.resource_type == resource::TOPIC && !clears_throttles {
        proposal::not_internal(&requested.resource_name)?;
    }
    let changes: Vec<_> = requested
        .configs
        .iter()
        .map(change)
        .collect::<Result<_, _>>()?;
    let own = image.configs(&resource).filter(|_| others == Others::Kept);
    let own = own.cloned().unwrap_or_default();
    match dynamic::altered(&ctx.config, &image, &resource, own, &changes) {
        Ok(configs) => Ok(Command::SetConfigs {
            resource,
            seen: image.index,
            configs,
        }),
        Err(AlterConfigError::Request(text)) => Err(refuse(ResponseError::InvalidRequest, text)),
        Err(AlterConfigError::Config(text)) => Err(refuse(ResponseError::InvalidConfig, text)),
    }
}

fn change(requested: &AlterableConfig) -> Result<(&str, Change<'_>), Refusal> {
    let invalid = |what: &str| {
        let text = format!("{}: {what}", shown(&requested.name));
        refuse(ResponseError::InvalidRequest, text)
    };
    let value = || {
        requested
            .value
            .as_deref()
            .ok_or_else(|| invalid("a value is needed"))
    };
    let change = match requested.config_operation {
        SET => Change::Set(value()?),
        DELETE => Change::Delete,
        APPEND => Change::Append(value()?),
        SUBTRACT => Change::Subtract(value()?),
        other => return Err(invalid(&format!("operation {other} is unknown"))),
    };
    Ok((&requested.name, change))
}
