//! The replica fetcher for one leader broker. It serves all partitions that follow that broker,
//! with one connection to its replication listener and one long poll at a time. Requests use topic
//! ids and carry this broker's epoch.
//!
//! Each round reads the fetch positions from the published views, sends one request, passes each
//! partition's response to its actor, and waits until the records are held, since the next fetch
//! offsets acknowledge them. When a partition starts following this leader during a long poll, the
//! poll is cancelled and a new round starts immediately. The core ignores a response for an older
//! epoch or another position.
//!
//! In a fetch session (KIP-227), a request lists only the partitions that changed since the last.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_base::records::batch;
use broker_base::types::{BrokerId, EpochEnd, LeaderEpoch, Offset, TopicPartition};
use broker_rules::replication::core::Settings;
use broker_rules::replication::follower::{FetchAnswer, FetchPosition, LeaderResponse};
use broker_runtime::net::client::{CallError, Connection};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{
    FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, ReplicaState,
};
use kafka_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tracing::{debug, info, warn};

use crate::replica::changes::ViewWatch;
use crate::replica::manager::ReplicaManager;
use crate::replica::partition::{Cleaned, FollowOutcome, Message, PRODUCERS_TAG, Partition};
use crate::replica::routing::{Found, Routing};

/// From this version on, a follower reports its high watermark (KIP-1166).
pub const FETCH_VERSION: i16 = 18;
/// Maximum bytes per fetch, in total and per partition.
const MAX_BYTES: i32 = 10 << 20;
const PARTITION_MAX_BYTES: i32 = 2 << 20;
/// A response may exceed the requested size by one batch per partition.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// Initial and maximum timeout for connecting, and for a response beyond the long poll. It grows
/// with each failure, so that a slow link is not mistaken for a broken one.
const TIMEOUT: (Duration, Duration) = (Duration::from_millis(2500), Duration::from_secs(8));
/// Backoff after a failure of the connection (initial and maximum), and of one partition.
const RECONNECT_BACKOFF: (Duration, Duration) =
    (Duration::from_millis(20), Duration::from_millis(500));
const PARTITION_BACKOFF: Duration = Duration::from_millis(50);
/// Leader changes come in bursts, which end with a pause this long, or after this many periods.
const BURST: (Duration, u32) = (Duration::from_millis(2), 25);
/// Cancelling a poll costs a full fetch, so it is delayed by this much for each partition in it.
const CANCEL_DELAY: Duration = Duration::from_micros(100);

/// The dependencies of a fetcher.
pub(super) struct FetcherParts {
    /// The broker to fetch from.
    pub leader: BrokerId,
    /// Provides the partitions, the leader's address, and the store's backpressure.
    pub manager: Arc<ReplicaManager>,
    /// This broker's replication settings.
    pub settings: Settings,
    /// Changes when a partition starts following a leader.
    pub following: watch::Receiver<u64>,
    /// Set when this broker stops or registers again.
    pub ended: watch::Receiver<bool>,
}

/// Runs until `ended`.
pub(super) async fn run(parts: FetcherParts) {
    let mut ended = parts.ended.clone();
    let mut fetcher = Fetcher {
        parts,
        connection: None,
        reconnect_backoff: RECONNECT_BACKOFF.0,
        timeout: TIMEOUT.0,
        paused: BTreeMap::new(),
        session: Session::default(),
        routing: Arc::default(),
        replicas: Vec::new(),
        turn: 0,
    };
    tokio::select! {
        biased;
        _ = ended.wait_for(|ended| *ended) => {}
        () = fetcher.fetch_forever() => {}
    }
}

struct Fetcher {
    parts: FetcherParts,
    connection: Option<Connection>,
    reconnect_backoff: Duration,
    timeout: Duration,
    /// Partitions whose last response was an error, and the end of their backoff.
    paused: BTreeMap<TopicPartition, Instant>,
    session: Session,
    /// The routing table that `replicas` was made from.
    routing: Arc<Routing>,
    /// All partitions of this broker, in the order of their ids.
    replicas: Vec<Replica>,
    /// Rotates the partition order, so that full responses starve no partition.
    turn: usize,
}

/// The follower's side of a fetch session. It lasts no longer than its connection, since the leader
/// may or may not have seen a request that got no response.
#[derive(Default)]
struct Session {
    /// 0 until the leader has created the session.
    id: i32,
    /// The number of responses so far.
    epoch: i32,
    /// The partitions of the last request, omitted ones included, in the order of their ids.
    fetches: Vec<PartitionFetch>,
}

/// One partition's part of a fetch request.
#[derive(Clone, Copy, PartialEq, Eq)]
struct PartitionFetch {
    tp: TopicPartition,
    position: FetchPosition,
    hw: Offset,
    log_start: Offset,
    cleaned: Cleaned,
}

/// What the fetcher has read from a partition's view.
struct Replica {
    partition: Arc<Partition>,
    watch: ViewWatch,
    /// Set if it follows this leader and holds its whole log.
    fetch: Option<PartitionFetch>,
}

impl Replica {
    fn of(partition: &Arc<Partition>, leader: BrokerId) -> Self {
        let (watch, view) = partition.watched_view();
        let position = view.position.filter(|at| at.leader == leader);
        Self {
            partition: Arc::clone(partition),
            watch,
            fetch: position.map(|position| PartitionFetch {
                tp: view.tp,
                position,
                hw: view.hw,
                log_start: view.log_start(),
                cleaned: view.cleaned(),
            }),
        }
    }
}

impl Session {
    fn get(&self, tp: TopicPartition) -> Option<&PartitionFetch> {
        let at = self.fetches.binary_search_by_key(&tp, |fetch| fetch.tp);
        self.fetches.get(at.ok()?)
    }

    /// Replaces the partitions. Returns those that the leader must be told of, and must forget.
    fn update(
        &mut self,
        fetches: Vec<PartitionFetch>,
    ) -> (Vec<PartitionFetch>, Vec<TopicPartition>) {
        let mut known = std::mem::replace(&mut self.fetches, fetches);
        if self.id == 0 {
            known.clear();
        }
        let mut known = known.iter().peekable();
        let (mut changed, mut gone) = (Vec::new(), Vec::new());
        for fetch in &self.fetches {
            while let Some(old) = known.next_if(|old| old.tp < fetch.tp) {
                gone.push(old.tp);
            }
            if known.next_if(|old| old.tp == fetch.tp) != Some(fetch) {
                changed.push(*fetch);
            }
        }
        gone.extend(known.map(|old| old.tp));
        (changed, gone)
    }

    /// Handles a response's session id, which is 0 if the leader keeps no session.
    fn advance(&mut self, id: i32) {
        self.id = id;
        self.epoch = match id {
            0 => 0,
            _ => self.epoch.checked_add(1).unwrap_or(1),
        };
    }
}

impl Fetcher {
    async fn fetch_forever(&mut self) {
        loop {
            self.parts.following.mark_unchanged();
            let now = Instant::now();
            self.paused.retain(|_, until| *until > now);
            let fetches = self.ready_partitions();
            if fetches.is_empty() {
                self.wait_for_work().await;
                continue;
            }
            self.parts.manager.store.wait_for_room().await;
            match self.round(fetches).await {
                Ok(Some(response)) => {
                    self.reconnect_backoff = RECONNECT_BACKOFF.0;
                    self.timeout = (self.timeout * 9 / 10).max(TIMEOUT.0);
                    self.handle_response(response).await;
                }
                // Another partition started following, so restart with all of them.
                Ok(None) => {}
                Err(error) => {
                    let pause = self.reconnect_backoff;
                    info!(leader = %self.parts.leader, %error, ?pause, "fetch failed");
                    self.reconnect_backoff = (pause * 2).min(RECONNECT_BACKOFF.1);
                    self.timeout = (self.timeout * 3 / 2).min(TIMEOUT.1);
                    tokio::time::sleep(pause).await;
                }
            }
        }
    }

    /// The partitions that follow this leader, hold their whole log, and are not backing off.
    fn ready_partitions(&mut self) -> Vec<PartitionFetch> {
        let (routing, leader) = (self.parts.manager.routing(), self.parts.leader);
        if !Arc::ptr_eq(&routing, &self.routing) {
            let all = routing.partitions_from(None);
            self.replicas = all.map(|it| Replica::of(it, leader)).collect();
            self.routing = routing;
        }
        let ready = self.replicas.iter_mut().filter_map(|replica| {
            if replica.watch.has_changed() {
                *replica = Replica::of(&replica.partition, leader);
            }
            replica.fetch.filter(|it| !self.paused.contains_key(&it.tp))
        });
        ready.collect()
    }

    /// Waits until a partition may be ready to fetch from this leader.
    async fn wait_for_work(&mut self) {
        let next = self.paused.values().min().copied();
        let longest = self.parts.manager.config.replica_fetch_wait_max;
        let pause = next.map_or(longest, |until| {
            until.saturating_duration_since(Instant::now())
        });
        tokio::select! {
            biased;
            changed = self.parts.following.changed() => {
                if changed.is_err() {
                    // The incarnation is ending, and `ended` is about to be set.
                    tokio::time::sleep(pause).await;
                }
            }
            () = tokio::time::sleep(pause) => {}
        }
    }

    /// Sends one fetch and returns its response; `None` if it was cancelled for a new partition.
    /// Only a response keeps the connection.
    async fn round(
        &mut self,
        fetches: Vec<PartitionFetch>,
    ) -> Result<Option<FetchResponse>, CallError> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                self.session = Session::default();
                self.connect().await?
            }
        };
        let wait = self.poll_wait();
        let request = self.request(fetches, wait);
        let response = tokio::select! {
            biased;
            response = connection.call(&request, FETCH_VERSION, wait + self.timeout) => response?,
            () = self.new_partition() => return Ok(None),
        };
        self.connection = Some(connection);
        Ok(Some(response))
    }

    /// Completes when a position at this leader is missing from the request in flight.
    async fn new_partition(&mut self) {
        while self.parts.following.changed().await.is_ok() {
            for _ in 0..BURST.1 {
                self.parts.following.mark_unchanged();
                tokio::time::sleep(BURST.0).await;
                if !self.parts.following.has_changed().unwrap_or(false) {
                    break;
                }
            }
            let sent = u32::try_from(self.session.fetches.len()).unwrap_or(u32::MAX);
            tokio::time::sleep(CANCEL_DELAY * sent).await;
            let ready = self.ready_partitions();
            let is_new = |fetch: &PartitionFetch| {
                self.session.get(fetch.tp).map(|sent| sent.position) != Some(fetch.position)
            };
            if ready.iter().any(is_new) {
                return;
            }
        }
        // The incarnation is ending, and `ended` is about to be set.
        std::future::pending().await
    }

    /// The long poll's wait, capped at the earliest end of a partition's backoff.
    fn poll_wait(&self) -> Duration {
        let longest = self.parts.manager.config.replica_fetch_wait_max;
        let next = self.paused.values().min();
        next.map_or(longest, |until| {
            until.saturating_duration_since(Instant::now()).min(longest)
        })
    }

    async fn connect(&self) -> Result<Connection, CallError> {
        let image = self.parts.manager.meta.image();
        let Some(leader) = image.brokers.get(&self.parts.leader) else {
            return Err(CallError::Closed(format!("broker {}", self.parts.leader)));
        };
        let name = format!("replica-{}", self.parts.settings.me);
        let endpoint = &leader.replication;
        let transport = self.parts.manager.meta.transport();
        Connection::open(transport, endpoint, &name, MAX_RESPONSE_BYTES, self.timeout).await
    }

    /// Builds the request for `fetches`, which become the session's partitions.
    fn request(&mut self, fetches: Vec<PartitionFetch>, wait: Duration) -> FetchRequest {
        let (mut changed, gone) = self.session.update(fetches);
        if !changed.is_empty() {
            self.turn = (self.turn + 1) % changed.len();
            changed.rotate_left(self.turn);
        }
        let forgotten = gone.chunk_by(|a, b| a.topic == b.topic).map(|topic| {
            ForgottenTopic::default()
                .with_topic_id(topic[0].topic.0)
                .with_partitions(topic.iter().map(|tp| tp.partition).collect())
        });
        let mut topics: Vec<FetchTopic> = Vec::new();
        for new in changed {
            let (tp, position) = (new.tp, new.position);
            let fetch = FetchPartition::default()
                .with_partition(tp.partition)
                .with_current_leader_epoch(position.leader_epoch.get())
                .with_fetch_offset(position.offset.get())
                .with_last_fetched_epoch(position.last_epoch.map_or(-1, LeaderEpoch::get))
                .with_log_start_offset(new.log_start.get())
                .with_partition_max_bytes(PARTITION_MAX_BYTES)
                .with_high_watermark(new.hw.get())
                .with_unknown_tagged_fields(new.cleaned.tagged());
            match topics.last_mut() {
                Some(topic) if topic.topic_id == tp.topic.0 => topic.partitions.push(fetch),
                _ => topics.push(
                    FetchTopic::default()
                        .with_topic_id(tp.topic.0)
                        .with_partitions(vec![fetch]),
                ),
            }
        }
        let settings = &self.parts.settings;
        let replica = ReplicaState::default()
            .with_replica_id(settings.me.get().into())
            .with_replica_epoch(settings.broker_epoch.get());
        let wait_ms = i32::try_from(wait.as_millis()).unwrap_or(i32::MAX);
        // Epoch -1 asks for no session.
        let has_sessions = self.parts.manager.meta.image().has_fetch_sessions();
        FetchRequest::default()
            .with_session_id(self.session.id)
            .with_session_epoch(if has_sessions { self.session.epoch } else { -1 })
            .with_forgotten_topics_data(forgotten.collect())
            .with_replica_state(replica)
            .with_max_wait_ms(wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(MAX_BYTES)
            .with_topics(topics)
    }

    /// Passes each partition's response to its actor, and waits until the records are held.
    async fn handle_response(&mut self, response: FetchResponse) {
        if response.error_code != 0 {
            let error = response.error_code;
            let Session { id, fetches, .. } = std::mem::take(&mut self.session);
            // A lost session is no reason to delay the full fetch.
            if id == 0 {
                warn!(leader = %self.parts.leader, error, "the leader refuses all fetches");
                fetches.iter().for_each(|fetch| self.pause(fetch.tp));
            }
            return;
        }
        self.session.advance(response.session_id);
        let routing = Arc::clone(&self.routing);
        let mut settling = Vec::new();
        for topic in response.responses {
            for data in topic.partitions {
                let tp = TopicPartition {
                    topic: broker_base::types::TopicId(topic.topic_id),
                    partition: data.partition_index,
                };
                if let Some(fetch) = self.session.get(tp).copied()
                    && let Found::Here(partition) = routing.by_id(tp.topic, tp.partition)
                {
                    let taken = self.dispatch(partition, &fetch, data);
                    settling.extend(taken.map(|taken| (tp, taken)));
                }
            }
        }
        for (tp, taken) in settling {
            // An error means that the sender was dropped, so there is nothing to wait for.
            if let Ok(FollowOutcome::Refused) = taken.await {
                self.pause(tp);
            }
        }
    }

    /// Passes one partition's response to its actor, unless it is an error or has nothing new.
    fn dispatch(
        &mut self,
        partition: &Partition,
        fetch: &PartitionFetch,
        data: PartitionData,
    ) -> Option<oneshot::Receiver<FollowOutcome>> {
        let tp = fetch.tp;
        let log_start = Offset(data.log_start_offset);
        let cleaned = Cleaned::of(&data.unknown_tagged_fields);
        let producers = data.unknown_tagged_fields.get(&PRODUCERS_TAG).cloned();
        // The WAL record that stores them would prevent a downgrade.
        let producers = producers.filter(|_| self.parts.manager.meta.image().moves_replicas());
        let (said, records) = match parse_response(data) {
            Ok((said @ LeaderResponse::OutOfRange { .. }, _)) => {
                (said, producers.unwrap_or_default())
            }
            Ok(parsed) => parsed,
            Err(error) => {
                debug!(partition = %tp, leader = %self.parts.leader, error, "fetch refused");
                self.pause(tp);
                return None;
            }
        };
        if let LeaderResponse::Records { .. } = said {
            partition.report_cleaned(fetch.position.leader_epoch, self.parts.leader, cleaned);
        }
        let has_update = match said {
            LeaderResponse::Records {
                first: None,
                leader_hw,
            } => leader_hw != fetch.hw || log_start > fetch.log_start,
            _ => true,
        };
        if !has_update {
            return None;
        }
        let (taken, waits) = oneshot::channel();
        let answer = FetchAnswer {
            asked: fetch.position,
            said,
        };
        partition.send(Message::Fetched {
            answer,
            records,
            log_start,
            taken,
        });
        Some(waits)
    }

    fn pause(&mut self, tp: TopicPartition) {
        self.paused.insert(tp, Instant::now() + PARTITION_BACKOFF);
    }
}

/// Translates one partition's response for the core. Returns it with its records, or the error
/// code.
fn parse_response(data: PartitionData) -> Result<(LeaderResponse, Bytes), i16> {
    if data.error_code == ResponseError::OffsetOutOfRange.code() {
        let log_start = Offset(data.log_start_offset);
        return Ok((LeaderResponse::OutOfRange { log_start }, Bytes::new()));
    }
    if data.error_code != 0 {
        return Err(data.error_code);
    }
    if data.diverging_epoch.epoch >= 0 {
        let end = EpochEnd {
            epoch: LeaderEpoch(data.diverging_epoch.epoch),
            end: Offset(data.diverging_epoch.end_offset),
        };
        return Ok((LeaderResponse::Diverging(end), Bytes::new()));
    }
    let records = data.records.unwrap_or_default();
    let first = match batch::headers(&records).next() {
        None => None,
        Some(Ok(header)) => Some((header.base_offset, header.leader_epoch)),
        Some(Err(error)) => return Err(error.code()),
    };
    let leader_hw = Offset(data.high_watermark);
    Ok((LeaderResponse::Records { first, leader_hw }, records))
}
