//! Fetch (key 1) for followers: versions 15 to 18, by topic id, on the replication listener only.
//!
//! Version notes: 15 moves the replica id into a tagged field and adds its broker epoch (KIP-903).
//! 18 adds the follower's high watermark (KIP-1166): the long poll also ends when the leader's is
//! higher, so that the follower's does not lag by one poll.
//!
//! The first phase sends each fetch position to its partition's actor, which validates and records
//! it (rules R2 to R5). The second phase reads from the views.

use std::sync::Arc;
use std::time::Duration;

use broker_base::types::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicId};
use broker_replica::partition::Partition;
use broker_replica::routing::{Found, Routing};
use broker_replication::leader::{FetchOutcome, FetchRefusal, FollowerFetch};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest};
use kafka_protocol::messages::fetch_response::{FetchResponse, FetchableTopicResponse};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::fetch::{WAIT_MAX, partition_data, refuse};
use crate::fetch_wait::{FetchResult, Fetcher, Limits, PartitionFetch};
use crate::{Context, Pending, encode_sharing, fetch_wait};

/// One partition of the request.
struct Part {
    topic: TopicId,
    fetch: FetchPartition,
    state: State,
}

enum State {
    /// Waiting for the partition's actor to validate the position.
    Validating(Arc<Partition>, oneshot::Receiver<FetchOutcome>),
    /// The result is known without reading.
    Ended(Box<FetchResult>),
    /// The position is valid, and the log is read.
    Accepted,
}

/// Handles a follower's Fetch.
#[must_use]
pub fn handle(ctx: &Arc<Context>, version: i16, request: FetchRequest) -> Pending {
    let replica = BrokerId(request.replica_state.replica_id.0);
    let broker_epoch = BrokerEpoch(request.replica_state.replica_epoch);
    if replica.get() < 0 || replica == ctx.config.id {
        return refuse(version, ResponseError::InvalidRequest);
    }
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let limits = Limits {
        min_bytes: usize::try_from(request.min_bytes).unwrap_or(0),
        deadline: Instant::now() + wait.min(WAIT_MAX),
        max_bytes: usize::try_from(request.max_bytes).unwrap_or(0),
        budget: ctx.replica_answers.clone(),
        bugs: ctx.config.bugs,
    };
    let routing = ctx.replicas.routing();
    let mut parts = Vec::new();
    for topic in request.topics {
        let id = TopicId(topic.topic_id);
        for fetch in topic.partitions {
            let state = start(&routing, id, &fetch, replica, broker_epoch);
            let topic = id;
            parts.push(Part {
                topic,
                fetch,
                state,
            });
        }
    }
    Box::pin(respond(version, parts, limits))
}

/// Sends the fetch position to the partition's actor.
fn start(
    routing: &Routing,
    topic: TopicId,
    fetch: &FetchPartition,
    replica: BrokerId,
    broker_epoch: BrokerEpoch,
) -> State {
    let partition = match routing.by_id(topic, fetch.partition) {
        Found::Here(partition) => partition,
        Found::Elsewhere => return refused(ResponseError::NotLeaderOrFollower),
        Found::Unknown => return refused(ResponseError::UnknownTopicId),
    };
    let last = fetch.last_fetched_epoch;
    let position = FollowerFetch {
        replica,
        broker_epoch,
        leader_epoch: LeaderEpoch(fetch.current_leader_epoch),
        offset: Offset(fetch.fetch_offset),
        last_epoch: (last >= 0).then_some(LeaderEpoch(last)),
    };
    let outcome = partition.fetch(position, Offset(fetch.log_start_offset));
    State::Validating(Arc::clone(partition), outcome)
}

fn refused(error: ResponseError) -> State {
    State::Ended(Box::new(FetchResult {
        error: Some(error),
        hw: Offset(-1),
        lso: Offset(-1),
        log_start: Offset(-1),
        ..FetchResult::default()
    }))
}

async fn respond(version: i16, mut parts: Vec<Part>, mut limits: Limits) -> crate::Reply {
    let mut fetches = Vec::new();
    for part in &mut parts {
        let State::Validating(partition, outcome) = &mut part.state else {
            limits.deadline = Instant::now();
            continue;
        };
        let outcome = outcome.await;
        let view = partition.view();
        part.state = match outcome {
            Err(_) => refused(ResponseError::NotLeaderOrFollower),
            Ok(FetchOutcome::Refused(refusal)) => refused(refusal_code(refusal)),
            Ok(FetchOutcome::OutOfRange { log_start }) => State::Ended(Box::new(FetchResult {
                error: Some(ResponseError::OffsetOutOfRange),
                log_start,
                hw: view.hw,
                ..FetchResult::default()
            })),
            Ok(FetchOutcome::Diverging(end)) => State::Ended(Box::new(FetchResult {
                diverging: Some(end),
                hw: view.hw,
                lso: view.lso(),
                log_start: view.log_start(),
                ..FetchResult::default()
            })),
            Ok(FetchOutcome::Recorded) => {
                fetches.push(PartitionFetch {
                    partition: Arc::clone(partition),
                    offset: Offset(part.fetch.fetch_offset),
                    max_bytes: usize::try_from(part.fetch.partition_max_bytes).unwrap_or(0),
                    fetcher: Fetcher::Follower {
                        // The epoch that was validated: this broker may have been re-elected since.
                        epoch: LeaderEpoch(part.fetch.current_leader_epoch),
                        hw: Offset(part.fetch.high_watermark),
                        log_start: Offset(part.fetch.log_start_offset),
                    },
                });
                State::Accepted
            }
        };
        if matches!(part.state, State::Ended(_)) {
            limits.deadline = Instant::now();
        }
    }
    let results = fetch_wait::wait_and_read(&fetches, &limits).await;
    encode_results(version, parts, results)
}

fn encode_results(version: i16, parts: Vec<Part>, results: Vec<FetchResult>) -> crate::Reply {
    let mut results = results.into_iter();
    let mut shared = Vec::new();
    let mut topics: Vec<FetchableTopicResponse> = Vec::new();
    for part in parts {
        let result = match part.state {
            State::Ended(result) => *result,
            State::Accepted | State::Validating(..) => results
                .next()
                .expect("one answer for each accepted position"),
        };
        shared.push(result.records.clone());
        let data = partition_data(part.fetch.partition, version, result);
        match topics.last_mut() {
            Some(topic) if topic.topic_id == part.topic.0 => topic.partitions.push(data),
            _ => topics.push(
                FetchableTopicResponse::default()
                    .with_topic_id(part.topic.0)
                    .with_partitions(vec![data]),
            ),
        }
    }
    let response = FetchResponse::default().with_responses(topics);
    encode_sharing(&response, version, &shared)
}

fn refusal_code(refusal: FetchRefusal) -> ResponseError {
    match refusal {
        FetchRefusal::FencedEpoch => ResponseError::FencedLeaderEpoch,
        FetchRefusal::UnknownEpoch => ResponseError::UnknownLeaderEpoch,
        FetchRefusal::NotLeader | FetchRefusal::StaleBroker => ResponseError::NotLeaderOrFollower,
    }
}
