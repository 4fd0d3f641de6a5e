//! Routes a group's requests to its partition of the offsets topic, and to that partition's
//! coordinator task on this broker.

use std::sync::{Arc, OnceLock, Weak};

use broker_base::types::{BrokerId, TopicPartition};
use broker_config::BrokerConfig;
use broker_controller::image::MetadataImage;
pub use broker_controller::image::OFFSETS_TOPIC;
use broker_group::groups::{Groups, Outcome};
use broker_group::turn::{Answer, Ticket, Turn};
use broker_meta::handle::MetadataHandle;
use broker_replica::manager::ReplicaManager;
use broker_runtime::exec;
use kafka_protocol::ResponseError;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::coordinator::{Coordinator, Job};
/// Maximum queued requests per coordinator. Further ones get a retriable error.
const MAILBOX: usize = 16 << 10;

/// Returns a group's partition as Kafka computes it, from Java's hash of the id.
#[must_use]
pub fn partition_of(group: &str, partitions: usize) -> usize {
    let hash = group.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(unit.into())
    });
    hash.checked_abs().unwrap_or(0).unsigned_abs() as usize % partitions.max(1)
}

/// Returns the broker that coordinates a group, if there is one.
#[must_use]
pub fn coordinator_of(group: &str, image: &MetadataImage) -> Option<BrokerId> {
    let partitions = &image.topic_by_name(OFFSETS_TOPIC)?.partitions;
    partitions[partition_of(group, partitions.len())].leader
}

/// This broker's coordinators. They start once the offsets topic exists, and stop when this is
/// dropped.
pub struct Router {
    config: Arc<BrokerConfig>,
    meta: MetadataHandle,
    replicas: Arc<ReplicaManager>,
    mailboxes: OnceLock<Vec<mpsc::Sender<Job>>>,
}

impl Router {
    /// Creates the router without starting any coordinator.
    #[must_use]
    pub fn new(
        config: Arc<BrokerConfig>,
        meta: MetadataHandle,
        replicas: Arc<ReplicaManager>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config,
            meta,
            replicas,
            mailboxes: OnceLock::new(),
        })
    }

    /// Starts the coordinators as soon as the offsets topic exists, so that sessions expire even if
    /// no request arrives.
    pub async fn start_when_needed(router: Weak<Self>) {
        let Some(mut images) = router.upgrade().map(|router| router.meta.watch_image()) else {
            return;
        };
        while router
            .upgrade()
            .is_some_and(|router| router.mailboxes().is_empty())
            && images.changed().await.is_ok()
        {}
    }

    fn mailboxes(&self) -> &[mpsc::Sender<Job>] {
        let image = self.meta.image();
        let Some(topic) = image.topic_by_name(OFFSETS_TOPIC) else {
            return &[];
        };
        let start = |partition| {
            let (mailbox, jobs) = mpsc::channel(MAILBOX);
            let coordinator = Coordinator {
                tp: TopicPartition {
                    topic: topic.id,
                    partition,
                },
                // Everything is in memory twice: as state, and as records for compaction.
                max_size: self.config.groups.max_bytes / 2 / topic.partitions.len(),
                config: self.config.clone(),
                meta: self.meta.clone(),
                replicas: self.replicas.clone(),
                started: Instant::now(),
            };
            exec::spawn("group-coordinator", coordinator.run(jobs));
            mailbox
        };
        self.mailboxes
            .get_or_init(|| (0..).take(topic.partitions.len()).map(start).collect())
    }

    /// Returns a group's partition, or a nonexistent one while the offsets topic is unknown here.
    #[must_use]
    pub fn partition_for(&self, group: &str) -> usize {
        match self.mailboxes().len() {
            0 => usize::MAX,
            partitions => partition_of(group, partitions),
        }
    }

    /// Returns the partitions that this broker leads.
    #[must_use]
    pub fn led_partitions(&self) -> Vec<usize> {
        (0..self.mailboxes().len())
            .filter(|index| leads(&self.meta, self.config.id, *index))
            .collect()
    }

    /// Runs `decide` on a partition's coordinator. It is enqueued before this returns, so requests
    /// of one connection keep their order. After an error it may still take effect.
    pub fn submit<T, F>(
        &self,
        index: usize,
        decide: F,
    ) -> impl Future<Output = Outcome<T>> + use<T, F>
    where
        T: Send + 'static,
        F: FnOnce(&mut Groups, &mut Turn) -> T + Send + 'static,
    {
        let (reply, response) = oneshot::channel();
        let job = Job::Direct(Box::new(move |groups, _, turn| {
            // The client has given up, and may have sent a newer request on another connection.
            if reply.is_closed() {
                return Box::new(|| ());
            }
            let decided = decide(groups, turn);
            Box::new(move || drop(reply.send(decided)))
        }));
        self.send(index, job, response)
    }

    /// Like [`Router::submit`], for a request that may have to wait for other members.
    pub fn wait<F>(&self, index: usize, decide: F) -> impl Future<Output = Answer> + use<F>
    where
        F: FnOnce(&mut Groups, Ticket, &mut Turn) + Send + 'static,
    {
        let (reply, response) = oneshot::channel();
        let response = self.send(index, Job::Waiting(Box::new(decide), reply), response);
        async { response.await.unwrap_or_else(Answer::Refused) }
    }

    fn send<T>(
        &self,
        index: usize,
        job: Job,
        response: oneshot::Receiver<T>,
    ) -> impl Future<Output = Outcome<T>> + use<T> {
        let sent = self
            .mailboxes()
            .get(index)
            .map(|mailbox| mailbox.try_send(job).is_ok());
        let (meta, me) = (self.meta.clone(), self.config.id);
        async move {
            response.await.map_err(|_| match sent {
                Some(false) => ResponseError::CoordinatorLoadInProgress,
                Some(true) if leads(&meta, me, index) => ResponseError::CoordinatorNotAvailable,
                Some(true) | None => ResponseError::NotCoordinator,
            })
        }
    }
}

fn leads(meta: &MetadataHandle, me: BrokerId, index: usize) -> bool {
    let image = meta.image();
    let partition = image
        .topic_by_name(OFFSETS_TOPIC)
        .and_then(|topic| topic.partitions.get(index));
    partition.is_some_and(|partition| partition.leader == Some(me))
}

impl Router {
    #[doc(hidden)]
    #[deprecated = "renamed to `partition_for`"]
    pub fn place(&self, group: &str) -> usize {
        self.partition_for(group)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `led_partitions`"]
    pub fn led(&self) -> Vec<usize> {
        self.led_partitions()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `submit`"]
    pub fn ask<T, F>(&self, index: usize, decide: F) -> impl Future<Output = Outcome<T>> + use<T, F>
    where
        T: Send + 'static,
        F: FnOnce(&mut Groups, &mut Turn) -> T + Send + 'static,
    {
        self.submit(index, decide)
    }
}

#[cfg(test)]
mod tests {
    use super::partition_of;

    #[test]
    fn a_group_maps_to_the_same_partition_as_in_kafka() {
        // Java's hashes are 99162322, -1880044555 and `Integer.MIN_VALUE`.
        for (group, partition) in [
            ("hello", 22),
            ("Hello, world!", 5),
            ("polygenelubricants", 0),
        ] {
            assert_eq!(partition_of(group, 50), partition, "{group}");
        }
    }
}
