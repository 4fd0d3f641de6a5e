//! The replica fetcher for one leader broker. It serves all partitions that follow that broker,
//! with one connection to its replication listener and one long poll at a time. Requests use topic
//! ids and carry this broker's epoch.
//!
//! Each round reads the fetch positions from the published views, sends one request, passes each
//! partition's response to its actor, and waits until the records are held, since the next fetch
//! offsets acknowledge them. When a partition starts following this leader during a long poll, the
//! poll is cancelled and a new round starts immediately. The core ignores a response for an older
//! epoch or another position.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_base::types::{BrokerId, EpochEnd, LeaderEpoch, Offset, TopicPartition};
use broker_config::BrokerConfig;
use broker_log::LogStore;
use broker_meta::handle::MetadataHandle;
use broker_net::client::{CallError, Connection};
use broker_records::batch;
use broker_replication::core::Settings;
use broker_replication::follower::{FetchAnswer, FetchPosition, LeaderSaid};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{
    FetchPartition, FetchRequest, FetchTopic, ReplicaState,
};
use kafka_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tracing::{debug, info, warn};

use crate::manager::ReplicaManager;
use crate::partition::{FollowOutcome, Message, Partition};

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
/// Leader changes come in bursts. The fetcher waits this long for the rest of one.
const BURST: Duration = Duration::from_millis(2);

/// The dependencies of a fetcher.
pub(super) struct FetcherParts {
    /// The broker to fetch from.
    pub leader: BrokerId,
    /// Provides the partitions.
    pub manager: Arc<ReplicaManager>,
    /// This broker's replication settings.
    pub settings: Settings,
    /// Provides the maximum fetch wait.
    pub config: Arc<BrokerConfig>,
    /// Provides the leader's address.
    pub meta: MetadataHandle,
    /// Its queue provides backpressure.
    pub store: LogStore,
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
    /// Rotates the partition order, so that full responses starve no partition.
    turn: usize,
}

/// One partition's part of a fetch request.
struct PartitionFetch {
    partition: Arc<Partition>,
    position: FetchPosition,
    hw: Offset,
    log_start: Offset,
}

impl Fetcher {
    async fn fetch_forever(&mut self) {
        loop {
            self.parts.following.mark_unchanged();
            let fetches = self.ready_partitions();
            if fetches.is_empty() {
                self.wait_for_work().await;
                continue;
            }
            self.parts.store.wait_for_room().await;
            match self.round(&fetches).await {
                Ok(Some(response)) => {
                    self.reconnect_backoff = RECONNECT_BACKOFF.0;
                    self.timeout = (self.timeout * 9 / 10).max(TIMEOUT.0);
                    self.handle_response(fetches, response).await;
                }
                Ok(None) => {
                    // Another partition started following, so restart with all of them.
                    self.connection = None;
                    tokio::time::sleep(BURST).await;
                }
                Err(error) => {
                    let pause = self.reconnect_backoff;
                    info!(leader = %self.parts.leader, %error, ?pause, "fetch failed");
                    self.connection = None;
                    self.reconnect_backoff = (pause * 2).min(RECONNECT_BACKOFF.1);
                    self.timeout = (self.timeout * 3 / 2).min(TIMEOUT.1);
                    tokio::time::sleep(pause).await;
                }
            }
        }
    }

    /// The partitions that follow this leader, hold their whole log, and are not backing off.
    fn ready_partitions(&mut self) -> Vec<PartitionFetch> {
        let now = Instant::now();
        self.paused.retain(|_, until| *until > now);
        let mut fetches: Vec<_> = self
            .parts
            .manager
            .routing()
            .partitions()
            .filter_map(|partition| {
                let view = partition.view();
                let position = view.position.filter(|at| at.leader == self.parts.leader)?;
                (!self.paused.contains_key(&partition.tp())).then(|| PartitionFetch {
                    partition: Arc::clone(partition),
                    position,
                    hw: view.hw,
                    log_start: view.log_start(),
                })
            })
            .collect();
        if !fetches.is_empty() {
            self.turn = (self.turn + 1) % fetches.len();
            fetches.rotate_left(self.turn);
        }
        fetches
    }

    /// Waits until a partition may be ready to fetch from this leader.
    async fn wait_for_work(&mut self) {
        let next = self.paused.values().min().copied();
        let pause = next.map_or(self.parts.config.replica_fetch_wait_max, |until| {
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
    async fn round(
        &mut self,
        fetches: &[PartitionFetch],
    ) -> Result<Option<FetchResponse>, CallError> {
        let wait = self.poll_wait();
        let request = self.request(fetches, wait);
        let timeout = wait + self.timeout;
        if self.connection.is_none() {
            self.connection = Some(self.connect().await?);
        }
        let connection = self.connection.as_mut().expect("just connected");
        tokio::select! {
            biased;
            response = connection.call(&request, FETCH_VERSION, timeout) => response.map(Some),
            _ = self.parts.following.changed() => Ok(None),
        }
    }

    /// The long poll's wait, capped at the earliest end of a partition's backoff.
    fn poll_wait(&self) -> Duration {
        let longest = self.parts.config.replica_fetch_wait_max;
        let next = self.paused.values().min();
        next.map_or(longest, |until| {
            until.saturating_duration_since(Instant::now()).min(longest)
        })
    }

    async fn connect(&self) -> Result<Connection, CallError> {
        let image = self.parts.meta.image();
        let Some(leader) = image.brokers.get(&self.parts.leader) else {
            return Err(CallError::Closed(format!("broker {}", self.parts.leader)));
        };
        let name = format!("replica-{}", self.parts.settings.me);
        let endpoint = &leader.replication;
        let transport = self.parts.meta.transport();
        Connection::open_over(transport, endpoint, &name, MAX_RESPONSE_BYTES, self.timeout).await
    }

    fn request(&self, fetches: &[PartitionFetch], wait: Duration) -> FetchRequest {
        let mut topics: Vec<FetchTopic> = Vec::new();
        for PartitionFetch {
            partition,
            position,
            hw,
            log_start,
        } in fetches
        {
            let tp = partition.tp();
            let fetch = FetchPartition::default()
                .with_partition(tp.partition)
                .with_current_leader_epoch(position.leader_epoch.get())
                .with_fetch_offset(position.offset.get())
                .with_last_fetched_epoch(position.last_epoch.map_or(-1, LeaderEpoch::get))
                .with_log_start_offset(log_start.get())
                .with_partition_max_bytes(PARTITION_MAX_BYTES)
                .with_high_watermark(hw.get());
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
        FetchRequest::default()
            .with_replica_state(replica)
            .with_max_wait_ms(wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(MAX_BYTES)
            .with_topics(topics)
    }

    /// Passes each partition's response to its actor, and waits until the records are held.
    async fn handle_response(&mut self, fetches: Vec<PartitionFetch>, response: FetchResponse) {
        if response.error_code != 0 {
            let error = response.error_code;
            warn!(leader = %self.parts.leader, error, "the leader refuses all fetches");
            for fetch in &fetches {
                self.pause(fetch.partition.tp());
            }
            return;
        }
        let mut fetches: BTreeMap<_, _> = fetches
            .into_iter()
            .map(|fetch| (fetch.partition.tp(), fetch))
            .collect();
        let mut settling = Vec::new();
        for topic in response.responses {
            for data in topic.partitions {
                let tp = TopicPartition {
                    topic: broker_base::types::TopicId(topic.topic_id),
                    partition: data.partition_index,
                };
                if let Some(fetch) = fetches.remove(&tp) {
                    settling.extend(self.dispatch(&fetch, data).map(|taken| (tp, taken)));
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
        fetch: &PartitionFetch,
        data: PartitionData,
    ) -> Option<oneshot::Receiver<FollowOutcome>> {
        let tp = fetch.partition.tp();
        let log_start = Offset(data.log_start_offset);
        let (said, records) = match parse_response(data) {
            Ok(parsed) => parsed,
            Err(error) => {
                debug!(partition = %tp, leader = %self.parts.leader, error, "fetch refused");
                self.pause(tp);
                return None;
            }
        };
        let has_update = match said {
            LeaderSaid::Records {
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
        fetch.partition.send(Message::Fetched {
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
fn parse_response(data: PartitionData) -> Result<(LeaderSaid, Bytes), i16> {
    if data.error_code == ResponseError::OffsetOutOfRange.code() {
        let log_start = Offset(data.log_start_offset);
        return Ok((LeaderSaid::OutOfRange { log_start }, Bytes::new()));
    }
    if data.error_code != 0 {
        return Err(data.error_code);
    }
    if data.diverging_epoch.epoch >= 0 {
        let end = EpochEnd {
            epoch: LeaderEpoch(data.diverging_epoch.epoch),
            end: Offset(data.diverging_epoch.end_offset),
        };
        return Ok((LeaderSaid::Diverging(end), Bytes::new()));
    }
    let records = data.records.unwrap_or_default();
    let first = match batch::headers(&records).next() {
        None => None,
        Some(Ok(header)) => Some((header.base_offset, header.leader_epoch)),
        Some(Err(error)) => return Err(error.code()),
    };
    let leader_hw = Offset(data.high_watermark);
    Ok((LeaderSaid::Records { first, leader_hw }, records))
}
