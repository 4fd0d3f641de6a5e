//! This broker's coordinators of one kind, and the partition of their topic that a key belongs to.

use std::sync::{Arc, OnceLock, Weak};

use crate::replica::manager::ReplicaManager;
use broker_base::types::{BrokerId, TopicPartition};
use broker_meta::handle::MetadataHandle;
use broker_rules::controller::image::MetadataImage;
use broker_runtime::exec;
use kafka_protocol::ResponseError;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::coordinator::log::LocalLog;
use crate::coordinator::shell::{Coordinator, StateMachine};

/// Maximum queued requests per coordinator. Further ones get a retriable error.
const MAILBOX: usize = 16 << 10;

/// Returns the partition of a group id or transactional id as Kafka computes it, from Java's hash.
pub fn partition_of(id: &str, partitions: usize) -> usize {
    let hash = id.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(unit.into())
    });
    hash.checked_abs().unwrap_or(0).unsigned_abs() as usize % partitions.max(1)
}

/// Returns the partition of the internal `topic` that `id` belongs to, and its leader.
pub(crate) fn locate(
    topic: &str,
    id: &str,
    image: &MetadataImage,
) -> Option<(TopicPartition, Option<BrokerId>)> {
    let topic = image.topic_by_name(topic)?;
    let index = partition_of(id, topic.partitions.len());
    let tp = TopicPartition {
        topic: topic.id,
        partition: i32::try_from(index).ok()?,
    };
    Some((tp, topic.partitions[index].leader))
}

/// Creates the setup of one coordinator from the number of partitions and its own mailbox.
type Setup<M> = Box<
    dyn Fn(usize, mpsc::WeakSender<<M as StateMachine>::Job>) -> <M as StateMachine>::Setup
        + Send
        + Sync,
>;

/// The coordinators start once their topic exists, and stop when this is dropped.
pub(crate) struct Mailboxes<M: StateMachine> {
    replicas: Arc<ReplicaManager>,
    setup: Setup<M>,
    mailboxes: OnceLock<Vec<mpsc::Sender<M::Job>>>,
}

impl<M: StateMachine> Mailboxes<M> {
    pub fn new(replicas: Arc<ReplicaManager>, setup: Setup<M>) -> Self {
        Self {
            replicas,
            setup,
            mailboxes: OnceLock::new(),
        }
    }

    /// Starts the coordinators of `owner` as soon as their topic exists, so that timeouts expire
    /// even if no request arrives.
    pub async fn start_when_needed<T>(owner: Weak<T>, of: fn(&T) -> &Self) {
        let Some(mut images) = owner
            .upgrade()
            .map(|owner| of(&owner).replicas.meta.watch_image())
        else {
            return;
        };
        while owner
            .upgrade()
            .is_some_and(|owner| of(&owner).all().is_empty())
            && images.changed().await.is_ok()
        {}
    }

    fn all(&self) -> &[mpsc::Sender<M::Job>] {
        if let Some(started) = self.mailboxes.get() {
            return started;
        }
        let image = self.replicas.meta.image();
        let Some(topic) = image
            .topic_by_name(M::TOPIC)
            .filter(|_| M::is_enabled(&image))
        else {
            return &[];
        };
        let start = |(tp, _): (TopicPartition, _)| {
            let (mailbox, jobs) = mpsc::channel(MAILBOX);
            let coordinator = Coordinator::<M, _> {
                partition: tp.partition,
                log: LocalLog {
                    tp,
                    replicas: self.replicas.clone(),
                },
                setup: (self.setup)(topic.partitions.len(), mailbox.downgrade()),
                config: self.replicas.config.clone(),
                started: Instant::now(),
            };
            exec::spawn("coordinator", coordinator.run(jobs));
            mailbox
        };
        self.mailboxes
            .get_or_init(|| topic.numbered().map(start).collect())
    }

    /// Returns the partition of `id`, or a nonexistent one while the topic is unknown here.
    pub fn partition_for(&self, id: &str) -> usize {
        match self.all().len() {
            0 => usize::MAX,
            partitions => partition_of(id, partitions),
        }
    }

    /// Returns the partitions that this broker leads.
    pub fn led_partitions(&self) -> Vec<usize> {
        let (meta, me) = (&self.replicas.meta, self.replicas.config.id);
        (0..self.all().len())
            .filter(|index| leads(meta, me, M::TOPIC, *index))
            .collect()
    }

    /// Enqueues `job` before this returns, so requests of one connection keep their order. After an
    /// error it may still take effect.
    pub fn send<T>(
        &self,
        index: usize,
        job: M::Job,
        response: oneshot::Receiver<T>,
    ) -> impl Future<Output = Result<T, ResponseError>> + use<T, M> {
        let sent = self
            .all()
            .get(index)
            .map(|mailbox| mailbox.try_send(job).is_ok());
        let (meta, me) = (self.replicas.meta.clone(), self.replicas.config.id);
        async move {
            response.await.map_err(|_| match sent {
                Some(false) => ResponseError::CoordinatorLoadInProgress,
                Some(true) if leads(&meta, me, M::TOPIC, index) => {
                    ResponseError::CoordinatorNotAvailable
                }
                Some(true) | None => ResponseError::NotCoordinator,
            })
        }
    }
}

fn leads(meta: &MetadataHandle, me: BrokerId, topic: &str, index: usize) -> bool {
    let image = meta.image();
    let partition = image
        .topic_by_name(topic)
        .and_then(|topic| topic.partitions.get(index));
    partition.is_some_and(|partition| partition.leader == Some(me))
}
