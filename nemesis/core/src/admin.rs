//! Changes to a cluster in use: those that the brokers' administrative API makes, and those that
//! need the operator's own commands.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;

use crate::node::NodeId;
use crate::replica::PartitionState;

/// The reason why an administrative request did not succeed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AdminError {
    /// The cluster has refused it, and would do so again.
    Refused(String),
    /// The cluster refuses every such request: it lacks the API, or forbids it to this user.
    Unsupported(String),
    /// It may have taken effect, or may still do so.
    Indeterminate(String),
}

/// Administers the partitions of a topic that the run has created.
#[async_trait]
pub trait Admin: Send + Sync {
    /// The topic's replication factor.
    fn replication_factor(&self) -> usize;

    /// The topic's `min.insync.replicas`.
    fn min_in_sync(&self) -> usize;

    /// The time for which a reassignment may make no progress in a healthy cluster.
    fn recovery_limit(&self) -> Duration;

    /// The brokers that any Metadata response lists.
    async fn brokers(&self) -> Vec<NodeId>;

    /// A partition according to the brokers that know its newest leader epoch.
    async fn state(&self, partition: u32) -> Option<PartitionState>;

    /// Whether the controller lists a reassignment of the partition; `None` if it did not say.
    async fn is_reassigning(&self, partition: u32) -> Option<bool>;

    /// The brokers that the partition's reassignment is listed as both adding and removing.
    async fn added_and_removed(&self, _partition: u32) -> Vec<NodeId> {
        Vec::new()
    }

    /// Starts a reassignment, or with `None` cancels one. Success means only that it was accepted.
    async fn reassign(&self, partition: u32, replicas: Option<&[NodeId]>)
    -> Result<(), AdminError>;

    /// Asks for the election of the first replica.
    async fn elect_preferred(&self, partition: u32) -> Result<(), AdminError>;

    /// Has a new consumer read the partition from its start. Returns the number of records.
    async fn read(&self, partition: u32) -> u32;

    /// The topics whose leaders may be changed, this one first. Partitions that are being
    /// reassigned are left out.
    async fn electable_topics(&self, _with_coordinators: bool) -> Vec<TopicState> {
        Vec::new()
    }

    /// Puts the replicas of some partitions of a topic in a new order, and elects the first.
    async fn elect(
        &self,
        _topic: &str,
        _replicas: &BTreeMap<u32, Vec<NodeId>>,
    ) -> Result<(), AdminError> {
        let why = "this cluster cannot change its leaders".to_owned();
        Err(AdminError::Unsupported(why))
    }
}

/// A topic according to the brokers that know its newest leader epochs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicState {
    /// Its name.
    pub name: String,
    /// Whether it belongs to the coordinators.
    pub is_internal: bool,
    /// Its partitions, by their numbers.
    pub partitions: BTreeMap<u32, PartitionState>,
}

impl TopicState {
    /// Describes a topic that is not internal.
    pub fn new(name: String, partitions: BTreeMap<u32, PartitionState>) -> Self {
        Self {
            name,
            is_internal: false,
            partitions,
        }
    }
}

/// A change that the commands of a target file or a driver make.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterChange {
    /// Makes a stopped broker run the second release from its next start.
    Upgrade(NodeId),
    /// Makes it run the first release again.
    Downgrade(NodeId),
    /// Enables the second release's formats and protocols, once every broker runs it.
    FinishUpgrade,
    /// Starts a further broker with an empty disk, and gives it replicas.
    AddBroker,
    /// Moves all replicas off that broker, and removes it.
    DecommissionBroker,
    /// Has Kubernetes replace every pod in turn, and waits until all are new and ready.
    RolloutRestart,
}

impl ClusterChange {
    /// Its name in messages, and that of its command in a driver.
    pub fn name(self) -> &'static str {
        match self {
            Self::Upgrade(_) => "upgrade",
            Self::Downgrade(_) => "downgrade",
            Self::FinishUpgrade => "finish-upgrade",
            Self::AddBroker => "add-broker",
            Self::DecommissionBroker => "decommission-broker",
            Self::RolloutRestart => "rollout-restart",
        }
    }
}
