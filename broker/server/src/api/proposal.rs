//! Shared by the APIs that change metadata: proposes commands to the controller within the
//! request's timeout, and maps rejections to Kafka error codes. Any broker accepts these requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_base::types::{BrokerId, TopicPartition};
use broker_meta::handle::ProposeError;
use broker_rules::controller::command::{Command, Rejected};
use broker_rules::controller::image::{MetadataImage, PartitionImage, TopicImage, is_internal};
use broker_rules::controller::state::MetadataState;
use futures_util::{StreamExt, stream};
use kafka_protocol::error::ResponseError;
use kafka_protocol::protocol::StrBytes;
use tokio::time::{Instant, timeout_at};

use crate::api::Context;

/// Upper limit on a request's timeout.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);
/// Used when a request has no timeout. Clients send 0 by default, and expect completion.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The error code and message of a failed operation.
pub(super) type Refusal = (ResponseError, String);

pub(super) fn refuse(error: ResponseError, message: impl Into<String>) -> Refusal {
    (error, message.into())
}

/// Returns the error code and message for a response.
pub(super) fn code_and_message(outcome: Result<(), Refusal>) -> (i16, Option<StrBytes>) {
    match outcome {
        Ok(()) => (0, None),
        Err((error, message)) => (error.code(), Some(StrBytes::from_string(message))),
    }
}

/// Returns the deadline of a request that arrives now.
pub(super) fn deadline(timeout_ms: i32) -> Instant {
    Instant::now()
        + match u64::try_from(timeout_ms) {
            Ok(0) | Err(_) => TIMEOUT,
            Ok(millis) => Duration::from_millis(millis).min(MAX_TIMEOUT),
        }
}

/// Keeps the first item of each key, paired with an error if the key is duplicated.
pub(super) fn deduplicate<T, K: Ord>(
    items: Vec<T>,
    key: impl Fn(&T) -> K,
) -> Vec<(T, Result<(), Refusal>)> {
    let mut positions: BTreeMap<K, usize> = BTreeMap::new();
    let mut firsts: Vec<(T, Result<(), Refusal>)> = Vec::new();
    for item in items {
        let position = *positions.entry(key(&item)).or_insert(firsts.len());
        match firsts.get_mut(position) {
            Some((_, once)) => {
                *once = Err(refuse(
                    ResponseError::InvalidRequest,
                    "the request names it more than once",
                ))
            }
            None => firsts.push((item, Ok(()))),
        }
    }
    firsts
}

/// Runs `decisions` with limited concurrency and returns the results in order. Hundreds at once
/// would time out at the controller, be proposed again, and delay leader elections.
pub(super) async fn run_bounded<F: Future>(decisions: Vec<F>) -> Vec<F::Output> {
    const AT_A_TIME: usize = 8;
    stream::iter(decisions).buffered(AT_A_TIME).collect().await
}

pub(super) fn broker_ids(ids: &[kafka_protocol::messages::BrokerId]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId(id.0)).collect()
}

pub(super) fn topic<'i>(
    image: &'i MetadataImage,
    name: &str,
) -> Result<&'i Arc<TopicImage>, Refusal> {
    let unknown = || {
        refuse(
            ResponseError::UnknownTopicOrPartition,
            "there is no such topic",
        )
    };
    image.topic_by_name(name).ok_or_else(unknown)
}

pub(super) fn partition<'i>(
    image: &'i MetadataImage,
    name: &str,
    partition: i32,
) -> Result<(TopicPartition, &'i Arc<PartitionImage>), Refusal> {
    let topic = topic(image, name)?.id;
    let at = TopicPartition { topic, partition };
    let unknown = || translate(Rejected::UnknownPartition);
    Ok((at, image.partition(at).ok_or_else(unknown)?))
}

pub(super) fn not_internal(name: &str) -> Result<(), Refusal> {
    if is_internal(name) {
        let text = format!("{name} is the brokers' own topic: clients may only read it");
        return Err(refuse(ResponseError::InvalidTopicException, text));
    }
    Ok(())
}

/// Waits until this broker has applied every metadata change that any broker has acknowledged.
pub(super) async fn catch_up(ctx: &Context, deadline: Instant) -> Result<(), Refusal> {
    decide(ctx, Command::Barrier, deadline).await
}

/// Proposes `command`, and waits until this broker's partitions have applied it.
pub(super) async fn decide(
    ctx: &Context,
    command: Command,
    deadline: Instant,
) -> Result<(), Refusal> {
    decision(ctx, command, deadline).await?.map_err(translate)
}

/// Like [`decide`], but returns the controller's rejection for the caller to handle.
pub(super) async fn decision(
    ctx: &Context,
    command: Command,
    deadline: Instant,
) -> Result<Result<(), Rejected>, Refusal> {
    if Instant::now() >= deadline {
        let text = "the request's time was up before it was its turn";
        return Err(refuse(ResponseError::RequestTimedOut, text));
    }
    // A proposal times out after a few seconds; the request may have longer. Duplicates are
    // harmless.
    let proposed = async {
        loop {
            match ctx.meta.propose(command.clone()).await {
                Err(ProposeError::Unknown(why)) => tracing::debug!(why, "proposing again"),
                outcome => return outcome,
            }
        }
    };
    match timeout_at(deadline, proposed).await {
        Ok(Ok(_)) => {
            // The command is committed, even if the partitions apply it after the deadline.
            let _ = timeout_at(deadline, ctx.replicas.has_applied(ctx.meta.image().index)).await;
            Ok(Ok(()))
        }
        Ok(Err(ProposeError::Rejected(rejected))) => Ok(Err(rejected)),
        Ok(Err(error @ (ProposeError::Unknown(_) | ProposeError::Stopping))) => {
            Err(refuse(ResponseError::RequestTimedOut, error.to_string()))
        }
        Err(_) => {
            let text = "the controller has not decided in time: it may yet be done";
            Err(refuse(ResponseError::RequestTimedOut, text))
        }
    }
}

/// Applies `command` to a copy of the current metadata (`validate_only`).
pub(super) async fn dry_run(ctx: &Context, command: Command) -> Result<(), Refusal> {
    // This copies the image, and one request may contain thousands of commands.
    tokio::task::consume_budget().await;
    command.check_size().map_err(translate)?;
    let image = ctx.meta.image();
    let next = image.index + 1;
    MetadataState::from_image(image)
        .apply(next, command)
        .map(drop)
        .map_err(translate)
}

pub(super) fn translate(rejected: Rejected) -> Refusal {
    let error = match rejected {
        Rejected::TopicExists(_) => ResponseError::TopicAlreadyExists,
        Rejected::UnknownPartition => ResponseError::UnknownTopicOrPartition,
        Rejected::InvalidTopicName(_) => ResponseError::InvalidTopicException,
        Rejected::InvalidPartitions(_) | Rejected::HasPartitions(_) => {
            ResponseError::InvalidPartitions
        }
        Rejected::InvalidReplicationFactor { .. } => ResponseError::InvalidReplicationFactor,
        Rejected::InvalidAssignment(_) => ResponseError::InvalidReplicaAssignment,
        Rejected::InvalidConfig(_) => ResponseError::InvalidConfig,
        Rejected::TooManyPartitions { .. } => ResponseError::PolicyViolation,
        Rejected::NotUpgraded => ResponseError::UnsupportedVersion,
        Rejected::UnknownBroker(_)
        | Rejected::StaleBrokerEpoch { .. }
        | Rejected::FencedLeaderEpoch { .. }
        | Rejected::InvalidUpdateVersion { .. }
        | Rejected::IneligibleReplica(_)
        | Rejected::ConfigsChanged
        | Rejected::InvalidRequest(_) => ResponseError::InvalidRequest,
    };
    (error, rejected.to_string())
}
