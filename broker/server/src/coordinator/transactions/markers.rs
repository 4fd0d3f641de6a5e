//! Writes the markers of a decided transaction to the leaders of its partitions, and retries until
//! each is committed or its topic is deleted.

use std::sync::Arc;
use std::time::Duration;

use crate::replica::manager::ReplicaManager;
use crate::replica::routing::Found;
use broker_base::records::marker::Marker;
use broker_base::seeded_bug::SeededBug;
use broker_base::types::TopicPartition;
use broker_rules::controller::image::{OFFSETS_TOPIC, is_internal};
use broker_rules::txn::Outcome;
use broker_rules::txn::coordinator::Decision;
use broker_runtime::exec;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all, ready};
use kafka_protocol::ResponseError;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{debug, warn};

use super::peer_requests::PartitionMarker;
use super::peers::Peers;
use crate::coordinator::router::Router;

/// How long a leader waits for a marker to be committed, before the coordinator must retry. Other
/// markers of the same request wait with it.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(1);
/// Initial and maximum backoff between attempts.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(250));
/// A transaction that takes longer to complete is logged, since it blocks consumers.
const WARN_AFTER: Duration = Duration::from_secs(10);

pub(crate) struct MarkerWriter {
    replicas: Arc<ReplicaManager>,
    groups: Arc<Router>,
    first_attempts: Peers<PartitionMarker>,
    /// Retries have their own connections, so that an unavailable partition delays no other.
    retries: Peers<PartitionMarker>,
}

impl MarkerWriter {
    pub fn new(replicas: Arc<ReplicaManager>, groups: Arc<Router>) -> Arc<Self> {
        Arc::new(Self {
            first_attempts: Peers::new(&replicas),
            retries: Peers::new(&replicas),
            replicas,
            groups,
        })
    }

    /// Returns when every partition that still exists has committed the marker.
    pub async fn write_all(&self, decision: &Decision) {
        let (id, mut left) = (&*decision.id, decision.partitions.clone());
        let (mut peers, mut backoff) = (&self.first_attempts, BACKOFF.0);
        let mut warn_at = Some(Instant::now() + WARN_AFTER);
        loop {
            let attempts = left
                .iter()
                .map(|tp| self.write(peers, *tp, decision.marker));
            let outcomes = join_all(attempts).await.into_iter();
            let failed = left.iter().zip(outcomes);
            let failed: Vec<_> = failed
                .filter_map(|(tp, it)| Some((*tp, it.err()?)))
                .collect();
            let Some((partition, error)) = failed.first() else {
                return;
            };
            match warn_at.take_if(|at| *at <= Instant::now()) {
                Some(_) => warn!(id, %partition, %error, "a marker is still not written; retrying"),
                None => debug!(id, %partition, %error, "a marker was not written; retrying"),
            }
            left = failed.into_iter().map(|(tp, _)| tp).collect();
            sleep(backoff).await;
            (peers, backoff) = (&self.retries, (2 * backoff).min(BACKOFF.1));
        }
    }

    async fn write(
        &self,
        peers: &Peers<PartitionMarker>,
        partition: TopicPartition,
        marker: Marker,
    ) -> Outcome {
        let image = self.replicas.meta.image();
        if image.deleted_topics.contains(&partition.topic) {
            return Ok(());
        }
        let leader = image.partition(partition).and_then(|known| known.leader);
        drop(image);
        match leader.ok_or(ResponseError::LeaderNotAvailable)? {
            id if id == self.replicas.config.id => self.write_here(partition, marker).await,
            id => peers.call(id, PartitionMarker { partition, marker }).await,
        }
    }

    /// Enqueues the marker on this broker before it returns.
    pub fn write_here(
        &self,
        tp: TopicPartition,
        marker: Marker,
    ) -> impl Future<Output = Outcome> + use<> {
        let routing = self.replicas.routing();
        let written = match routing.by_id(tp.topic, tp.partition) {
            Found::Here(partition) if partition.topic() == OFFSETS_TOPIC => {
                self.end_offsets(tp.partition, marker)
            }
            Found::Here(partition) if is_internal(partition.topic()) => {
                ready(Err(ResponseError::InvalidTopicException)).boxed()
            }
            Found::Here(partition) => {
                let appended = partition
                    .append_marker(marker)
                    .map(|outcome| match outcome {
                        Ok(outcome) => outcome.map(drop).map_err(|failure| failure.error),
                        Err(_) => Err(ResponseError::NotLeaderOrFollower),
                    });
                appended.boxed()
            }
            Found::Elsewhere => ready(Err(ResponseError::NotLeaderOrFollower)).boxed(),
            Found::Unknown => ready(Err(ResponseError::UnknownTopicOrPartition)).boxed(),
        };
        timeout_at(Instant::now() + COMMIT_TIMEOUT, written)
            .map(|written| written.unwrap_or(Err(ResponseError::RequestTimedOut)))
    }

    /// Hands the marker to the group coordinator, which is the only writer of its partition.
    fn end_offsets(&self, partition: i32, marker: Marker) -> BoxFuture<'static, Outcome> {
        let (Ok(index), Some(number)) = (usize::try_from(partition), marker.number) else {
            // An operator removes pending offsets with OffsetDelete or a plain commit.
            return ready(Err(ResponseError::InvalidTxnState)).boxed();
        };
        let applied = self.groups.submit(index, move |groups, turn| {
            groups.end_transaction(marker.producer.id, number, marker.committed, turn);
        });
        let bugs = self.replicas.config.bugs;
        if bugs.has(SeededBug::MarkerAckedBeforeOffsets) {
            exec::spawn("apply-marker", applied);
            return ready(Ok(())).boxed();
        }
        applied.boxed()
    }
}
