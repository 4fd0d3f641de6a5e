//! ElectLeaders (43): elects a partition's preferred replica or, in an unclean election that may
//! lose records, the first running replica of a leaderless partition (KIP-460).
//!
//! A null list means all partitions; the response then omits those that need no election.
//!
//! Version notes: v1 adds unclean elections, v2 is flexible.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_base::types::BrokerId;
use broker_rules::controller::command::{Command, MAX_ELECTIONS};
use broker_rules::controller::image::{MetadataImage, PartitionImage};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;

use crate::api::proposal::{Refusal, refuse};
use crate::api::{Context, Reply, encode, proposal};

#[derive(Clone, Copy)]
enum Election {
    Preferred,
    Unclean,
}

impl Election {
    fn is_needed(self, partition: &PartitionImage) -> bool {
        match self {
            Self::Preferred => partition.leader != Some(partition.replicas[0]),
            Self::Unclean => partition.leader.is_none(),
        }
    }

    fn impossible(self) -> Refusal {
        match self {
            Self::Preferred => refuse(
                ResponseError::PreferredLeaderNotAvailable,
                "the preferred replica is not in sync",
            ),
            Self::Unclean => refuse(
                ResponseError::EligibleLeadersNotAvailable,
                "no broker that holds a replica is running",
            ),
        }
    }
}

/// Runs the elections, and derives each partition's result from the metadata afterwards.
pub async fn handle(ctx: Arc<Context>, version: i16, request: ElectLeadersRequest) -> Reply {
    let deadline = proposal::deadline(request.timeout_ms);
    let mut response = ElectLeadersResponse::default();
    let election = match request.election_type {
        0 => Election::Preferred,
        1 => Election::Unclean,
        _ => {
            response.error_code = ResponseError::InvalidRequest.code();
            return encode(&response, version);
        }
    };
    let current = proposal::catch_up(&ctx, deadline).await;
    if let (Err((error, _)), 1..) = (&current, version) {
        response.error_code = error.code();
    }
    let before = ctx.meta.image();
    let requested = request
        .topic_partitions
        .unwrap_or_else(|| all_in_need(&before, election));
    let decided = match current {
        Ok(()) => elect(&ctx, &before, election, &requested, deadline).await,
        Err(refusal) => Err(refusal),
    };
    let after = ctx.meta.image();
    let outcome = |topic: &str, index| {
        if !election.is_needed(proposal::partition(&before, topic, index)?.1) {
            return Err(refuse(
                ResponseError::ElectionNotNeeded,
                "it has such a leader",
            ));
        }
        match election.is_needed(proposal::partition(&after, topic, index)?.1) {
            true => decided.clone().and(Err(election.impossible())),
            false => Ok(()),
        }
    };
    for topic in requested {
        let results = topic.partitions.iter().map(|index| {
            let (code, message) = proposal::code_and_message(outcome(&topic.topic, *index));
            PartitionResult::default()
                .with_partition_id(*index)
                .with_error_code(code)
                .with_error_message(message)
        });
        let result = ReplicaElectionResult::default().with_partition_result(results.collect());
        response
            .replica_election_results
            .push(result.with_topic(topic.topic));
    }
    encode(&response, version)
}

fn all_in_need(image: &MetadataImage, election: Election) -> Vec<TopicPartitions> {
    let topics = image.topics.values().map(|topic| {
        let candidates = topic
            .numbered()
            .filter(|(_, partition)| election.is_needed(partition));
        TopicPartitions::default()
            .with_topic(StrBytes::from_string(topic.name.clone()).into())
            .with_partitions(candidates.map(|(at, _)| at.partition).collect())
    });
    topics.collect()
}

async fn elect(
    ctx: &Context,
    image: &MetadataImage,
    election: Election,
    requested: &[TopicPartitions],
    deadline: Instant,
) -> Result<(), Refusal> {
    let mut candidates = BTreeMap::new();
    for topic in requested {
        let known = topic
            .partitions
            .iter()
            .filter_map(|index| proposal::partition(image, &topic.topic, *index).ok());
        candidates.extend(known.filter(|(_, partition)| election.is_needed(partition)));
    }
    match election {
        Election::Preferred => {
            let all: Vec<_> = candidates
                .iter()
                .map(|(at, known)| (*at, known.leader_epoch))
                .collect();
            for some in all.chunks(MAX_ELECTIONS) {
                proposal::decide(ctx, Command::ElectPreferred(some.to_vec()), deadline).await?;
            }
        }
        Election::Unclean => {
            for (partition, known) in candidates {
                let Some(leader) = unclean_candidate(image, known) else {
                    continue;
                };
                let command = Command::ElectUnclean { partition, leader };
                let decision = proposal::decision(ctx, command, deadline).await?;
                tracing::warn!(%partition, %leader, ?decision, "an unclean election was ordered");
            }
        }
    }
    Ok(())
}

/// The running replica that is most likely to have records. A new log has none, and one that is
/// still being added may have next to nothing.
fn unclean_candidate(image: &MetadataImage, partition: &PartitionImage) -> Option<BrokerId> {
    let adding = partition.adding_replicas();
    let replicas = partition.replicas.iter().copied();
    let running = replicas.filter(|id| image.is_active(*id));
    running.min_by_key(|id| (partition.new_logs.contains(id), adding.contains(id)))
}
