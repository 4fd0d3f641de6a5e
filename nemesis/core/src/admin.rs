//! Changes to a cluster in use: those that the brokers' administrative API makes, and those that
//! need the operator's own commands.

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

    /// Starts a reassignment, or with `None` cancels one. Success means only that it was accepted.
    async fn reassign(&self, partition: u32, replicas: Option<&[NodeId]>)
    -> Result<(), AdminError>;

    /// Asks for the election of the first replica.
    async fn elect_preferred(&self, partition: u32) -> Result<(), AdminError>;

    /// Has a new consumer read the partition from its start. Returns the number of records.
    async fn read(&self, partition: u32) -> u32;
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
}

impl ClusterChange {
    /// Its name in messages, and that of its command in a driver.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Upgrade(_) => "upgrade",
            Self::Downgrade(_) => "downgrade",
            Self::FinishUpgrade => "finish-upgrade",
            Self::AddBroker => "add-broker",
            Self::DecommissionBroker => "decommission-broker",
        }
    }
}
