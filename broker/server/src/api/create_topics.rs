//! CreateTopics (19): each topic is created by a command in the metadata log.
//!
//! Version notes: v4 allows -1 for the default partition count and replication factor; v5 is
//! flexible and returns both numbers and the effective configs; v7 returns the topic id.
//!
//! The response is sent once the topic exists, with a leader for each partition. If the timeout
//! expires before the controller decides, the error is REQUEST_TIMED_OUT, and the topic may still
//! be created. On a full disk nothing is proposed: KAFKA_STORAGE_ERROR.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_base::types::{BrokerId, TopicId};
use broker_rules::config::in_force::EffectiveConfig;
use broker_rules::config::topic;
use broker_rules::config::topic::TOPIC_SETTINGS;
use broker_rules::controller::command::{Command, Rejected};
use broker_rules::controller::image::MetadataImage;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;
use uuid::Uuid;

use crate::api::proposal::{Refusal, refuse};
use crate::api::{Context, Reply, encode, proposal};

/// Timeout for refreshing metadata, to check whether a name is still taken.
const CATCH_UP: Duration = Duration::from_secs(1);
/// Maximum partitions per topic, and per request (as in Kafka).
const PARTITIONS_MAX: i32 = 10_000;
/// Longest topic name, in characters, as in Kafka.
const NAME_MAX: usize = 249;

/// A topic's name, and its plan or validation error.
type Planned = (TopicName, Result<Plan, Refusal>);

/// A topic that passed every check that can be made before the controller decides.
#[derive(Debug)]
struct Plan {
    name: String,
    partitions: i32,
    replication_factor: i16,
    placed: Option<Vec<Vec<BrokerId>>>,
    configs: BTreeMap<String, String>,
}

impl Plan {
    fn command(&self, id: Uuid) -> Command {
        let (name, id, configs) = (self.name.clone(), TopicId(id), self.configs.clone());
        match self.placed.clone() {
            Some(replicas) => Command::CreatePlacedTopic {
                name,
                id,
                replicas,
                configs,
            },
            None => Command::CreateTopic {
                name,
                id,
                partitions: self.partitions,
                replication_factor: self.replication_factor,
                configs,
            },
        }
    }
}

/// Handles CreateTopics.
pub async fn handle(ctx: Arc<Context>, version: i16, request: CreateTopicsRequest) -> Reply {
    let deadline = proposal::deadline(request.timeout_ms);
    let image = ctx.meta.image();
    let taken = |topic: &CreatableTopic| image.topic_by_name(&topic.name).is_some();
    if image.all_upgraded() && request.topics.iter().any(taken) {
        // Another broker may have just deleted it. Without a controller, use local metadata.
        let _ = proposal::catch_up(&ctx, deadline.min(Instant::now() + CATCH_UP)).await;
    }
    let mut plans = Vec::new();
    for (topic, once) in proposal::deduplicate(request.topics, |topic| topic.name.clone()) {
        tokio::task::consume_budget().await;
        plans.push((
            topic.name.clone(),
            once.and_then(|()| plan(&ctx, version, topic)),
        ));
    }
    let plans = refuse_excess(plans);
    let validate_only = request.validate_only;
    let created = plans.into_iter().map(|(name, planned)| {
        let ctx = ctx.clone();
        async move {
            let outcome = match planned {
                Ok(plan) if validate_only => dry_run(&ctx, plan).await,
                Ok(plan) => create(&ctx, plan, deadline).await,
                Err(refusal) => Err(refusal),
            };
            topic_result(&ctx, version, name, outcome)
        }
    });
    let topics = proposal::run_bounded(created.collect()).await;
    let response = CreateTopicsResponse::default().with_topics(topics);
    encode(&response, version)
}

/// Auto-creates topics with the broker's defaults. Topics that cannot be created are skipped, and
/// the caller's response shows them as missing.
pub async fn create_with_defaults(ctx: &Arc<Context>, mut names: Vec<String>, timeout: Duration) {
    let deadline = Instant::now() + timeout;
    names.truncate(usize::try_from(PARTITIONS_MAX / ctx.config.num_partitions.max(1)).unwrap_or(0));
    let one = |name: String| async move {
        let defaults = CreatableTopic::default()
            .with_name(StrBytes::from_string(name.clone()).into())
            .with_num_partitions(-1)
            .with_replication_factor(-1);
        let created = match plan(ctx, 7, defaults) {
            Ok(plan) => create(ctx, plan, deadline).await.map(|_| ()),
            Err(refusal) => Err(refusal),
        };
        if let Err((error, message)) = created {
            tracing::debug!(name, ?error, message, "a topic was not made on request");
        }
    };
    proposal::run_bounded(names.into_iter().map(one).collect()).await;
}

/// Checks Kafka's rules for topic names.
///
/// # Errors
/// The reason why the name is invalid.
pub fn check_name(name: &str) -> Result<(), String> {
    let legal = |c: char| c.is_ascii_alphanumeric() || c == '.' || c == '_' || c == '-';
    match name {
        "" => Err("a topic name cannot be empty".to_owned()),
        "." | ".." => Err(format!("{name:?} cannot be a topic name")),
        _ if name.len() > NAME_MAX => {
            let length = name.len();
            Err(format!(
                "{length} characters: a topic name has at most {NAME_MAX}"
            ))
        }
        _ if !name.chars().all(legal) => {
            Err("a topic name has only ASCII letters, digits, '.', '_' and '-'".to_owned())
        }
        _ => Ok(()),
    }
}

/// Rejects every topic if the request exceeds the partition limit in total.
fn refuse_excess(mut plans: Vec<Planned>) -> Vec<Planned> {
    let planned = plans.iter().filter_map(|(_, plan)| plan.as_ref().ok());
    let all: i64 = planned.map(|plan| i64::from(plan.partitions)).sum();
    if all > i64::from(PARTITIONS_MAX) {
        for (_, plan) in plans.iter_mut().filter(|(_, plan)| plan.is_ok()) {
            let text = format!("{all} partitions in one request: {PARTITIONS_MAX} are allowed");
            *plan = Err(refuse(ResponseError::PolicyViolation, text));
        }
    }
    plans
}

/// Returns the manual replica assignment, if the client gave one.
fn placed(topic: &CreatableTopic) -> Result<Option<Vec<Vec<BrokerId>>>, Refusal> {
    if topic.assignments.is_empty() {
        return Ok(None);
    }
    if (topic.num_partitions, topic.replication_factor) != (-1, -1) {
        let text = "where replicas are placed by hand, partitions and replication factor are -1";
        return Err(refuse(ResponseError::InvalidRequest, text));
    }
    let mut placed: Vec<_> = topic.assignments.iter().collect();
    placed.sort_by_key(|one| one.partition_index);
    if placed
        .iter()
        .zip(0..)
        .any(|(one, index)| one.partition_index != index)
    {
        let text = "place each partition once, numbered from 0 without a gap";
        return Err(refuse(ResponseError::InvalidReplicaAssignment, text));
    }
    Ok(Some(
        placed
            .iter()
            .map(|one| proposal::broker_ids(&one.broker_ids))
            .collect(),
    ))
}

fn plan(ctx: &Context, version: i16, topic: CreatableTopic) -> Result<Plan, Refusal> {
    let name = topic.name.to_string();
    check_name(&name).map_err(|text| refuse(ResponseError::InvalidTopicException, text))?;
    proposal::not_internal(&name)?;
    let image = ctx.meta.image();
    check_collision(&image, &name)?;
    let placed = placed(&topic)?;
    let config = &ctx.config;
    // -1 is defined only from v4, but has no other sensible meaning in earlier versions.
    let partitions = match topic.num_partitions {
        -1 => config.num_partitions,
        given if (1..=PARTITIONS_MAX).contains(&given) => given,
        given => {
            let text = format!("{given} partitions: 1 to {PARTITIONS_MAX} are allowed");
            return Err(refuse(ResponseError::InvalidPartitions, text));
        }
    };
    let voters = i16::try_from(config.voters.len()).unwrap_or(i16::MAX);
    let replication_factor = match topic.replication_factor {
        -1 => config.default_replication_factor.min(voters),
        given if (1..=voters).contains(&given) => given,
        given => {
            let text = format!("replication factor {given}: this cluster has {voters} brokers");
            return Err(refuse(ResponseError::InvalidReplicationFactor, text));
        }
    };
    let wanted = topic.configs.iter();
    let wanted = wanted.map(|setting| (&*setting.name, setting.value.as_deref()));
    let configs =
        topic::check(config, wanted).map_err(|text| refuse(ResponseError::InvalidConfig, text))?;
    tracing::trace!(
        version,
        name,
        partitions,
        replication_factor,
        "topic planned"
    );
    EffectiveConfig::new(config, &image, &configs)
        .check()
        .map_err(|text| refuse(ResponseError::InvalidConfig, text))?;
    if !image.all_upgraded() && !topic::is_of_format_1(config, &configs) {
        return Err(proposal::translate(Rejected::NotUpgraded));
    }
    let (partitions, replication_factor) = match &placed {
        Some(placed) => (
            i32::try_from(placed.len()).unwrap_or(i32::MAX),
            i16::try_from(placed[0].len()).unwrap_or(i16::MAX),
        ),
        None => (partitions, replication_factor),
    };
    Ok(Plan {
        placed,
        name,
        partitions,
        replication_factor,
        configs,
    })
}

/// '.' and '_' collide in metric names, so Kafka forbids topics that differ only in them.
fn check_collision(image: &MetadataImage, name: &str) -> Result<(), Refusal> {
    if image.topic_ids.contains_key(name) {
        let text = format!("topic {name} exists already");
        return Err(refuse(ResponseError::TopicAlreadyExists, text));
    }
    if !name.contains(['.', '_']) {
        return Ok(());
    }
    let folded = name.replace('.', "_");
    let mut others = image.topic_ids.keys();
    match others.find(|other| other.replace('.', "_") == folded) {
        Some(other) => {
            let text = format!("{name} differs from the topic {other} only in '.' and '_'");
            Err(refuse(ResponseError::InvalidTopicException, text))
        }
        None => Ok(()),
    }
}

/// Proposes the topic and waits for the controller's decision.
async fn create(ctx: &Context, plan: Plan, deadline: Instant) -> Result<(Plan, Uuid), Refusal> {
    if ctx.replicas.disk_is_full() {
        // Nothing can be committed until space is freed, so fail now instead of timing out.
        let text = format!(
            "the disk of broker {} is full: free some space, then ask again",
            ctx.config.id
        );
        return Err(refuse(ResponseError::KafkaStorageError, text));
    }
    let id = ctx.draw_uuid();
    proposal::decide(ctx, plan.command(id), deadline).await?;
    Ok((plan, id))
}

/// Handles `validate_only`. Only the controller's rules can validate a manual assignment.
async fn dry_run(ctx: &Context, plan: Plan) -> Result<(Plan, Uuid), Refusal> {
    if plan.placed.is_some() {
        proposal::dry_run(ctx, plan.command(Uuid::nil())).await?;
    }
    Ok((plan, Uuid::nil()))
}

fn topic_result(
    ctx: &Context,
    version: i16,
    name: TopicName,
    outcome: Result<(Plan, Uuid), Refusal>,
) -> CreatableTopicResult {
    let topic_result = CreatableTopicResult::default().with_name(name);
    match outcome {
        Ok((plan, id)) => {
            let image = ctx.meta.image();
            let settings = EffectiveConfig::new(&ctx.config, &image, &plan.configs);
            let settings = TOPIC_SETTINGS.iter().map(|setting| {
                let counts = settings.layers(setting).swap_remove(0);
                CreatableTopicConfigs::default()
                    .with_name(StrBytes::from_static_str(setting.name))
                    .with_value(Some(StrBytes::from_string(counts.value)))
                    .with_config_source(counts.source as i8)
            });
            let settings = (version >= 5).then(|| settings.collect());
            let topic_result = topic_result
                .with_error_message(None)
                .with_num_partitions(if version >= 5 { plan.partitions } else { -1 })
                .with_replication_factor(if version >= 5 {
                    plan.replication_factor
                } else {
                    -1
                })
                .with_configs(settings);
            let id = if version >= 7 { id } else { Uuid::nil() };
            topic_result.with_topic_id(id)
        }
        Err((error, message)) => topic_result
            .with_error_code(error.code())
            .with_error_message(Some(StrBytes::from_string(message)))
            .with_configs((version >= 5).then(Vec::new)),
    }
}

#[cfg(test)]
#[path = "create_topics_test.rs"]
mod tests;
