//! Routes a group's requests to its partition of the offsets topic, and to that partition's
//! coordinator task on this broker.

use std::sync::{Arc, Weak};

use crate::replica::manager::ReplicaManager;
use broker_base::types::{BrokerId, TopicPartition};
use broker_rules::controller::image::MetadataImage;
pub use broker_rules::controller::image::OFFSETS_TOPIC;
use broker_rules::group::groups::{Groups, Outcome};
use broker_rules::group::turn::{DelayedResponse, Ticket, Turn};
use tokio::sync::oneshot;

use crate::coordinator::groups::{GroupMachine, Job};
pub use crate::coordinator::mailboxes::partition_of;
use crate::coordinator::mailboxes::{Mailboxes, locate};

/// Returns the broker that coordinates a group, if there is one.
pub fn coordinator_of(group: &str, image: &MetadataImage) -> Option<BrokerId> {
    locate(OFFSETS_TOPIC, group, image)?.1
}

/// Returns a group's partition of the offsets topic, if that exists.
pub fn offsets_partition(group: &str, image: &MetadataImage) -> Option<TopicPartition> {
    locate(OFFSETS_TOPIC, group, image).map(|(partition, _)| partition)
}

/// This broker's group coordinators. They start once the offsets topic exists, and stop when this
/// is dropped.
pub struct Router {
    mailboxes: Mailboxes<GroupMachine>,
}

impl Router {
    /// Creates the router without starting any coordinator.
    pub fn new(replicas: Arc<ReplicaManager>) -> Arc<Self> {
        let max_bytes = replicas.config.groups.max_bytes;
        // Everything is in memory twice: as state, and as records for compaction.
        let max_size = move |partitions: usize, _| max_bytes / 2 / partitions;
        Arc::new(Self {
            mailboxes: Mailboxes::new(replicas, Box::new(max_size)),
        })
    }

    /// Starts the coordinators as soon as the offsets topic exists, so that sessions expire even if
    /// no request arrives.
    pub async fn start_when_needed(router: Weak<Self>) {
        Mailboxes::start_when_needed(router, |router| &router.mailboxes).await;
    }

    /// Returns a group's partition, or a nonexistent one while the offsets topic is unknown here.
    pub fn partition_for(&self, group: &str) -> usize {
        self.mailboxes.partition_for(group)
    }

    /// Returns the partitions that this broker leads.
    pub fn led_partitions(&self) -> Vec<usize> {
        self.mailboxes.led_partitions()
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
        self.mailboxes.send(index, job, response)
    }

    /// Like [`Router::submit`], for a request that may have to wait for other members.
    pub fn wait<F>(&self, index: usize, decide: F) -> impl Future<Output = DelayedResponse> + use<F>
    where
        F: FnOnce(&mut Groups, Ticket, &mut Turn) + Send + 'static,
    {
        let (reply, response) = oneshot::channel();
        let response = self
            .mailboxes
            .send(index, Job::Waiting(Box::new(decide), reply), response);
        async { response.await.unwrap_or_else(DelayedResponse::Refused) }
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
