//! Fetch (key 1) for followers: versions 15 to 18, by topic id, on the replication listener only.
//!
//! Version notes: 15 moves the replica id into a tagged field and adds its broker epoch (KIP-903).
//! 18 adds the follower's high watermark (KIP-1166): the long poll also ends when the leader's is
//! higher, so that the follower's does not lag by one poll.
//! In a tagged field of our own, each side tells how far it has compacted a partition.
//!
//! The first phase sends each fetch position to its partition's actor, which validates and records
//! it (rules R2 to R5). The second phase reads from the views. A position that the follower only
//! repeats, by omitting it in a fetch session, does not wake the actor of an idle partition.

use std::sync::Arc;
use std::time::Duration;

use broker_base::types::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};
use broker_replica::partition::{Cleaned, Partition};
use broker_replica::routing::{Found, Routing};
use broker_replication::leader::{FetchOutcome, FetchRefusal, FollowerFetch};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::FetchRequest;
use kafka_protocol::messages::fetch_response::{FetchResponse, FetchableTopicResponse};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::fetch::{WAIT_MAX, partition_data, refuse};
use crate::fetch_sessions::{Cached, Session};
use crate::fetch_wait::{FetchResult, Fetcher, Limits, PartitionFetch};
use crate::{Context, Pending, encode_sharing, fetch_wait};

/// The state of one partition of the request.
enum State {
    /// Waiting for the partition's actor to validate the position.
    Validating(Arc<Partition>, oneshot::Receiver<FetchOutcome>),
    /// The result is known without reading.
    Ended(Box<FetchResult>),
    /// The position is valid, and the log is read.
    Accepted,
    /// An earlier request's position is still valid.
    Repeated(Arc<Partition>),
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
    let mut session = match ctx.fetch_sessions.take(replica, request) {
        Ok(session) => session,
        Err(error) => return refuse(version, error),
    };
    let (routing, now) = (ctx.replicas.routing(), Instant::now());
    let start = |cached| start(&routing, cached, (replica, broker_epoch), now);
    let states = session.partitions.iter().map(start).collect();
    let ctx = Arc::clone(ctx);
    Box::pin(async move {
        let reply = respond(version, replica, &mut session, states, limits).await;
        ctx.fetch_sessions.put_back(replica, session);
        reply
    })
}

/// Sends the fetch position to the partition's actor, unless only its time is new.
fn start(
    routing: &Routing,
    cached: &Cached,
    (replica, broker_epoch): (BrokerId, BrokerEpoch),
    now: Instant,
) -> State {
    let Cached { tp, fetch, .. } = cached;
    let partition = match routing.by_id(tp.topic, tp.partition) {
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
    if cached.is_accepted && partition.view().repeat_fetch(&position, now) {
        return State::Repeated(Arc::clone(partition));
    }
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

/// The state after the actor's `outcome`, if that is not a valid position.
fn ended(outcome: Option<FetchOutcome>, partition: &Partition) -> Option<State> {
    let view = partition.view();
    Some(match outcome {
        None => refused(ResponseError::NotLeaderOrFollower),
        Some(FetchOutcome::Refused(refusal)) => refused(refusal_code(refusal)),
        Some(FetchOutcome::OutOfRange { log_start }) => State::Ended(Box::new(FetchResult {
            error: Some(ResponseError::OffsetOutOfRange),
            log_start,
            hw: view.hw,
            ..FetchResult::default()
        })),
        Some(FetchOutcome::Diverging(end)) => State::Ended(Box::new(FetchResult {
            diverging: Some(end),
            hw: view.hw,
            lso: view.lso(),
            log_start: view.log_start(),
            ..FetchResult::default()
        })),
        Some(FetchOutcome::Recorded) => return None,
    })
}

async fn respond(
    version: i16,
    replica: BrokerId,
    session: &mut Session,
    mut states: Vec<State>,
    mut limits: Limits,
) -> crate::Reply {
    let mut fetches = Vec::with_capacity(states.len());
    for (cached, state) in session.partitions.iter_mut().zip(&mut states) {
        let accepted = match std::mem::replace(state, State::Accepted) {
            State::Repeated(partition) => Ok(partition),
            State::Validating(partition, outcome) => {
                let ended = ended(outcome.await.ok(), &partition);
                if ended.is_none() {
                    let epoch = LeaderEpoch(cached.fetch.current_leader_epoch);
                    partition.report_cleaned(epoch, replica, cleaned(cached));
                }
                ended.map_or(Ok(partition), Err)
            }
            known => Err(known),
        };
        cached.is_accepted = accepted.is_ok();
        let fetch = &cached.fetch;
        match accepted {
            Ok(partition) => fetches.push(PartitionFetch {
                partition,
                offset: Offset(fetch.fetch_offset),
                max_bytes: usize::try_from(fetch.partition_max_bytes).unwrap_or(0),
                fetcher: Fetcher::Follower {
                    // The epoch that was validated: this broker may have been re-elected since.
                    epoch: LeaderEpoch(fetch.current_leader_epoch),
                    hw: Offset(fetch.high_watermark),
                    log_start: Offset(fetch.log_start_offset),
                },
            }),
            Err(known) => {
                *state = known;
                limits.deadline = Instant::now();
            }
        }
    }
    let results = fetch_wait::wait_and_read(&fetches, &limits).await;
    encode_results(version, session, states, results)
}

/// How far the follower has compacted the partition. What it fetches again is dirty again.
fn cleaned(cached: &Cached) -> Cleaned {
    let mut cleaned = Cleaned::of(&cached.fetch.unknown_tagged_fields);
    cleaned.here = cleaned.here.min(Offset(cached.fetch.fetch_offset));
    cleaned
}

/// Whether `result` tells the follower anything that it did not report itself.
fn has_update(cached: &Cached, result: &FetchResult) -> bool {
    result.error.is_some()
        || result.diverging.is_some()
        || !result.records.is_empty()
        || result.hw.get() != cached.fetch.high_watermark
        || result.log_start.get() > cached.fetch.log_start_offset
        || result.cleaned.is_ahead_of(cleaned(cached))
}

fn encode_results(
    version: i16,
    session: &mut Session,
    states: Vec<State>,
    results: Vec<FetchResult>,
) -> crate::Reply {
    let mut results = results.into_iter();
    let mut shared = Vec::new();
    let mut topics: Vec<FetchableTopicResponse> = Vec::new();
    let mut served = 0;
    for (at, (cached, state)) in session.partitions.iter().zip(states).enumerate() {
        let result = match state {
            State::Ended(result) => *result,
            _ => results
                .next()
                .expect("one answer for each accepted position"),
        };
        if session.is_incremental() && !has_update(cached, &result) {
            continue;
        }
        if !result.records.is_empty() {
            served = at + 1;
            shared.push(result.records.clone());
        }
        let tagged = result.cleaned.tagged();
        let data =
            partition_data(cached.tp.partition, version, result).with_unknown_tagged_fields(tagged);
        match topics.last_mut() {
            Some(topic) if topic.topic_id == cached.tp.topic.0 => topic.partitions.push(data),
            _ => topics.push(
                FetchableTopicResponse::default()
                    .with_topic_id(cached.tp.topic.0)
                    .with_partitions(vec![data]),
            ),
        }
    }
    // Those that got records are read last next time, so that full responses starve no partition.
    session.partitions.rotate_left(served);
    let response = FetchResponse::default()
        .with_session_id(session.id)
        .with_responses(topics);
    encode_sharing(&response, version, &shared)
}

fn refusal_code(refusal: FetchRefusal) -> ResponseError {
    match refusal {
        FetchRefusal::FencedEpoch => ResponseError::FencedLeaderEpoch,
        FetchRefusal::UnknownEpoch => ResponseError::UnknownLeaderEpoch,
        FetchRefusal::NotLeader | FetchRefusal::StaleBroker => ResponseError::NotLeaderOrFollower,
    }
}
