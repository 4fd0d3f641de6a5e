//! The replicated log under a coordinator: one partition of an internal topic. The shell sees it
//! through two traits, so that its tests can decide when an append commits or fails.

use std::sync::Arc;

use crate::replica::manager::ReplicaManager;
use crate::replica::partition::Partition;
use crate::replica::routing::Found;
use crate::replica::view::{Isolation, PartitionView};
use broker_base::records::batch::ProducedBatch;
use broker_base::types::{Acks, LeaderEpoch, Offset, TopicPartition};
use broker_log::ReadError;
use broker_rules::controller::image::MetadataImage;
use bytes::Bytes;

/// Bytes per read while loading. Other tasks run between reads.
const READ_BYTES: usize = 1 << 20;

pub(crate) trait Log: Send + Sync + 'static {
    type Replica: Replica;

    /// Whether the metadata names this broker as the leader.
    fn is_leader(&self) -> bool;

    /// A snapshot of the leadership, once it has begun and has enough in-sync replicas to commit.
    fn leadership(&self) -> Option<Leadership<Self::Replica>>;
}

/// The leader's replica.
pub(crate) trait Replica: Send + Sync {
    /// Reads some batches from `at` on.
    fn read(&self, at: Offset) -> Result<Bytes, String>;

    /// Appends `batch` if it gets the offset `at`. Returns its base offset once it is acknowledged.
    fn append_at(
        &self,
        at: Offset,
        batch: ProducedBatch,
        acks: Acks,
    ) -> impl Future<Output = Result<Offset, String>> + Send;

    /// Tries to advance the log start offset.
    fn delete_before(&self, start: Offset);
}

pub(crate) struct Leadership<R> {
    pub replica: R,
    /// The metadata of this same leader epoch. Every topic that a record names is therefore known
    /// to all later coordinators, which may treat an unknown topic as deleted.
    pub image: Arc<MetadataImage>,
    pub epoch: LeaderEpoch,
    pub log_start: Offset,
    pub hw: Offset,
    pub end: Offset,
    pub has_followers: bool,
}

/// A partition of this broker.
pub(crate) struct LocalLog {
    pub tp: TopicPartition,
    pub replicas: Arc<ReplicaManager>,
}

pub(crate) struct LocalReplica(Arc<Partition>, Arc<PartitionView>);

impl Log for LocalLog {
    type Replica = LocalReplica;

    fn is_leader(&self) -> bool {
        let image = self.replicas.meta.image();
        image
            .partition(self.tp)
            .is_some_and(|known| known.leader == Some(self.replicas.config.id))
    }

    fn leadership(&self) -> Option<Leadership<LocalReplica>> {
        let (image, routing) = (self.replicas.meta.image(), self.replicas.routing());
        let Found::Here(partition) = routing.by_id(self.tp.topic, self.tp.partition) else {
            return None;
        };
        let view = partition.view();
        let led = view.leadership.as_ref()?;
        let is_current = view.epoch == image.partition(self.tp)?.leader_epoch;
        (is_current && led.isr.len() >= led.min_isr).then(|| Leadership {
            image,
            epoch: view.epoch,
            log_start: view.log_start(),
            hw: view.hw,
            end: view.end(),
            has_followers: !led.followers.is_empty(),
            replica: LocalReplica(partition.clone(), view.clone()),
        })
    }
}

impl Replica for LocalReplica {
    fn read(&self, at: Offset) -> Result<Bytes, String> {
        let Self(partition, view) = self;
        let read = view.bound(Isolation::Replica).read(at, READ_BYTES, true);
        if let Err(ReadError::Corrupt { .. } | ReadError::Io { .. }) = read {
            partition.damaged_at(at);
        }
        Ok(read.map_err(|error| error.to_string())?.into_bytes())
    }

    async fn append_at(
        &self,
        at: Offset,
        batch: ProducedBatch,
        acks: Acks,
    ) -> Result<Offset, String> {
        let outcome = self.0.append_at(at, batch, acks).await;
        let outcome = outcome.map_err(|_| "this broker gave the partition up".to_owned())?;
        Ok(outcome.map_err(|failure| failure.message)?.base_offset)
    }

    fn delete_before(&self, start: Offset) {
        drop(self.0.delete_records(Some(start)));
    }
}
