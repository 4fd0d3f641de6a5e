//! Fetch (key 1) for followers: versions 15 to 18, by topic id, on the replication listener only.
//!
//! Version notes: 15 moves the replica id into a tagged field and adds its broker epoch (KIP-903).
//! 18 adds the follower's high watermark (KIP-1166): the long poll also ends when the leader's is
//! higher, so that the follower's does not lag by one poll.
//! In a tagged field of our own, each side tells how far it has compacted a partition. In
//! another, a follower that must start at the log start offset gets the producer state there.
//!
//! The first phase sends each fetch position to its partition's actor, which validates and records
//! it (rules R2 to R5). The second phase reads from the views. A position that the follower only
//! repeats, by omitting it in a fetch session, does not wake the actor of an idle partition. From
//! the second repetition on, not even its view is read until it changes.

use std::sync::Arc;
use std::time::Duration;

use crate::replica::partition::{Cleaned, PRODUCERS_TAG, Partition};
use crate::replica::routing::{Found, Routing};
use crate::replica::view::{Isolation, Seen};
use broker_base::types::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};
use broker_rules::replication::leader::{FetchOutcome, FetchRefusal, FollowerFetch};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::FetchRequest;
use kafka_protocol::messages::fetch_response::{FetchResponse, FetchableTopicResponse};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::api::fetch::{WAIT_MAX, partition_data, refuse};
use crate::api::fetch_sessions::{Cached, Idle, Session};
use crate::api::fetch_wait::{FetchResult, Fetcher, Limits, PartitionFetch};
use crate::api::{Context, Pending, encode_sharing, fetch_wait};

/// With this much producer state in a response, further partitions must ask again for theirs.
const PRODUCERS_BYTES: usize = 16 << 20;

/// The state of one partition of the request.
enum State {
    /// Waiting for the partition's actor to validate the position.
    Validating(Arc<Partition>, oneshot::Receiver<FetchOutcome>),
    /// The result is known without reading.
    Ended(Box<FetchResult>),
    /// The position is valid, and the log is read.
    Accepted(Arc<Partition>),
    /// The same, for a repeated position. The partition is idle if there is nothing to send.
    Repeated(Arc<Partition>, Idle, Seen),
}

/// The partitions of a request that are not idle, by their index in the session.
type Active = Vec<(usize, State)>;

/// Handles a follower's Fetch.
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
    session.use_routing(&routing);
    let mut active = Vec::new();
    for (at, cached) in session.partitions.iter_mut().enumerate() {
        cached.idle.take_if(|idle| idle.watch.has_changed());
        match &cached.idle {
            Some(idle) => idle.repeated.note(now),
            None => active.push((at, start(&routing, cached, (replica, broker_epoch), now))),
        }
    }
    let ctx = Arc::clone(ctx);
    Box::pin(async move {
        let results = wait_and_read(&routing, replica, &mut session, &mut active, limits).await;
        let reply = encode_results(version, &mut session, active, results);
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
    if cached.is_accepted {
        let (watch, view) = partition.watched_view();
        if let Some(repeated) = view.repeatable(&position).cloned() {
            repeated.note(now);
            let seen = Seen::of(&view, Isolation::Replica);
            return State::Repeated(Arc::clone(partition), Idle { watch, repeated }, seen);
        }
    }
    let outcome = partition.fetch(position, Offset(fetch.log_start_offset));
    State::Validating(Arc::clone(partition), outcome)
}

fn refused(error: ResponseError) -> State {
    State::Ended(Box::new(FetchResult::refused(error)))
}

/// The state after the actor's `outcome`; `None` if it has exited.
fn validated(partition: &Arc<Partition>, outcome: Option<FetchOutcome>) -> State {
    let view = partition.view();
    match outcome {
        None => refused(ResponseError::NotLeaderOrFollower),
        Some(FetchOutcome::Refused(refusal)) => refused(refusal_code(refusal)),
        // The view's producer state is that of another offset, so the follower must ask again.
        Some(FetchOutcome::OutOfRange { log_start }) if log_start != view.log_start() => {
            refused(ResponseError::OffsetNotAvailable)
        }
        Some(FetchOutcome::OutOfRange { log_start }) => State::Ended(Box::new(FetchResult {
            error: Some(ResponseError::OffsetOutOfRange),
            log_start,
            producers: view.deleted_producers(),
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
        Some(FetchOutcome::Recorded) => State::Accepted(Arc::clone(partition)),
    }
}

fn to_read(partition: &Arc<Partition>, Cached { fetch, .. }: &Cached) -> PartitionFetch {
    PartitionFetch {
        partition: Arc::clone(partition),
        offset: Offset(fetch.fetch_offset),
        max_bytes: usize::try_from(fetch.partition_max_bytes).unwrap_or(0),
        fetcher: Fetcher::Follower {
            // The epoch that was validated: this broker may have been re-elected since.
            epoch: LeaderEpoch(fetch.current_leader_epoch),
            hw: Offset(fetch.high_watermark),
            log_start: Offset(fetch.log_start_offset),
        },
    }
}

/// Returns one result for each valid position in `active`. Idle partitions that change during the
/// long poll are added to it.
async fn wait_and_read(
    routing: &Routing,
    replica: BrokerId,
    session: &mut Session,
    active: &mut Active,
    mut limits: Limits,
) -> Vec<FetchResult> {
    let mut fetches = Vec::with_capacity(active.len());
    for (at, state) in active.iter_mut() {
        let cached = &mut session.partitions[*at];
        if let State::Validating(partition, outcome) = state {
            *state = validated(partition, outcome.await.ok());
            if let State::Accepted(partition) = state {
                let epoch = LeaderEpoch(cached.fetch.current_leader_epoch);
                partition.report_cleaned(epoch, replica, cleaned(cached));
            }
        }
        cached.is_accepted = !matches!(state, State::Ended(_));
        match state {
            State::Accepted(it) | State::Repeated(it, ..) => fetches.push(to_read(it, cached)),
            State::Ended(_) | State::Validating(..) => limits.deadline = Instant::now(),
        }
    }
    loop {
        tokio::select! {
            biased;
            () = session.wake.notified() => {}
            results = fetch_wait::wait_and_read(&fetches, &limits) => return results,
        }
        for (at, cached) in session.partitions.iter_mut().enumerate() {
            if cached.idle.take_if(|it| it.watch.has_changed()).is_some()
                && let Found::Here(partition) = routing.by_id(cached.tp.topic, cached.tp.partition)
            {
                fetches.push(to_read(partition, cached));
                active.push((at, State::Accepted(Arc::clone(partition))));
            }
        }
    }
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
    active: Active,
    results: Vec<FetchResult>,
) -> crate::api::Reply {
    let mut results = results.into_iter();
    let mut shared = Vec::new();
    let mut topics: Vec<FetchableTopicResponse> = Vec::new();
    let (is_incremental, mut served) = (session.is_incremental(), 0);
    let mut producers_bytes = 0;
    for (at, mut state) in active {
        let cached = &mut session.partitions[at];
        let result = match &mut state {
            State::Ended(it) if !it.producers.is_empty() && producers_bytes >= PRODUCERS_BYTES => {
                FetchResult::refused(ResponseError::OffsetNotAvailable)
            }
            State::Ended(result) => std::mem::take(&mut **result),
            _ => results
                .next()
                .expect("one answer for each accepted position"),
        };
        if is_incremental && !has_update(cached, &result) {
            if let State::Repeated(partition, idle, seen) = state {
                // The registration lasts until the state changes, so one for each state is enough.
                // The next request notices a change that precedes it.
                if cached.parked.replace(seen) != Some(seen) {
                    let _ = partition.park(seen, &session.wake);
                }
                cached.idle = Some(idle);
            }
            continue;
        }
        if !result.records.is_empty() {
            served = at + 1;
            shared.push(result.records.clone());
        }
        let mut tagged = result.cleaned.tagged();
        if !result.producers.is_empty() {
            producers_bytes += result.producers.len();
            tagged.insert(PRODUCERS_TAG, result.producers.clone());
        }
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
