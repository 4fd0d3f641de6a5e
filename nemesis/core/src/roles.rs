//! Looks up which node currently has a role. The harness implements this over the protocol of the
//! broker under test. Nothing is cached: each result is used for one fault.

use std::sync::Arc;

use async_trait::async_trait;

use crate::admin::Admin;
use crate::node::NodeId;
use crate::replica::{PartitionState, Replica};

/// A partition's leader, according to one response from the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The leader.
    pub node: NodeId,
    /// Its leader epoch, or -1 if the broker does not report it.
    pub epoch: i32,
}

/// The replicas of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicaSet {
    /// The partition's name, such as `topic-0`.
    pub partition: String,
    /// The nodes that are assigned a replica.
    pub replicas: Vec<NodeId>,
    /// Its ISR.
    pub in_sync: Vec<NodeId>,
}

impl ReplicaSet {
    /// Describes a partition.
    pub fn new(partition: String, replicas: Vec<NodeId>, in_sync: Vec<NodeId>) -> Self {
        Self {
            partition,
            replicas,
            in_sync,
        }
    }
}

/// Resolves roles to nodes. `None` means that the role is vacant or that no broker responded. The
/// executor then retries for some seconds before it skips the fault.
#[async_trait]
pub trait Roles: Send + Sync {
    /// Maps a partition's number in the schedule to its name in the history (`"topic-0"`).
    fn partition_name(&self, partition: u32) -> String;

    /// The roles in another topic, for a fault that names one. With `None` they are all vacant.
    fn of_topic(&self, _topic: &str) -> Option<Arc<dyn Roles>> {
        None
    }

    /// The roles in which [`Roles::group_coordinator`] is that of another consumer group.
    fn of_group(&self, _group: &str) -> Option<Arc<dyn Roles>> {
        None
    }

    /// The leader of a partition.
    async fn leader(&self, partition: u32) -> Option<Leadership>;

    /// The in-sync replicas of a partition, leader included.
    async fn in_sync(&self, partition: u32) -> Option<Vec<NodeId>>;

    /// The replicas of every partition that holds data of the run.
    async fn replica_sets(&self) -> Option<Vec<ReplicaSet>> {
        None
    }

    /// Whether a shared store has all the cluster's data, so that no broker's disk is a last copy.
    fn has_shared_storage(&self) -> bool {
        false
    }

    /// A partition as one broker describes it. Chains call this many times a second.
    async fn partition_state(&self, _partition: u32, _broker: NodeId) -> Option<PartitionState> {
        None
    }

    /// A partition as it was seen last.
    async fn last_seen(&self, partition: u32) -> Option<PartitionState> {
        self.admin()?.state(partition).await
    }

    /// The administrative API, unless the topic must be left as it is.
    fn admin(&self) -> Option<&dyn Admin> {
        None
    }

    /// The replica that has this role in the running chain.
    fn replica(&self, _which: Replica) -> Option<NodeId> {
        None
    }

    /// A number that changes whenever a write to the partition is acknowledged.
    fn acknowledged(&self, _partition: u32) -> i64 {
        0
    }

    /// The leader of the metadata quorum.
    async fn controller(&self) -> Option<NodeId>;

    /// The coordinator of the consumer group.
    async fn group_coordinator(&self) -> Option<NodeId> {
        None
    }

    /// The coordinator of the first producer's transactions.
    async fn transaction_coordinator(&self) -> Option<NodeId> {
        None
    }
}

/// The roles of a topic that cannot be looked up.
pub(crate) struct Vacant(pub String);

#[async_trait]
impl Roles for Vacant {
    fn partition_name(&self, partition: u32) -> String {
        format!("{}-{partition}", self.0)
    }

    async fn leader(&self, _: u32) -> Option<Leadership> {
        None
    }

    async fn in_sync(&self, _: u32) -> Option<Vec<NodeId>> {
        None
    }

    async fn controller(&self) -> Option<NodeId> {
        None
    }
}
