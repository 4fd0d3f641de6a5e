//! The replicas of a partition, as Metadata responses show them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::node::NodeId;

/// A partition as one Metadata response describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PartitionState {
    /// The leader, if there is one.
    pub leader: Option<NodeId>,
    /// The leader epoch, or -1 if the broker does not report it.
    pub epoch: i32,
    /// The in-sync replicas, sorted.
    pub isr: Vec<NodeId>,
    /// The assigned replicas, the preferred leader first.
    pub replicas: Vec<NodeId>,
}

impl PartitionState {
    /// The first of `brokers` that has no replica.
    pub(crate) fn spare(&self, brokers: &[NodeId]) -> Option<NodeId> {
        let mut brokers = brokers.iter().copied();
        brokers.find(|it| !self.replicas.contains(it))
    }
}

/// A replica of a chain's partition, by what has happened to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Replica {
    /// The first replica of the assignment other than the leader. Kafka would elect it next.
    FirstFollower,
    /// The last replica of the assignment other than the leader.
    LastFollower,
    /// The leader before the last election.
    OldLeader,
    /// The replica that joined the ISR last.
    Joiner,
    /// A replica that is not in the ISR.
    OutOfSync,
    /// The broker to which a reassignment would move a replica.
    Spare,
    /// The broker that had the first role at which a fault of the chain was aimed.
    Same,
}

impl fmt::Display for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::FirstFollower => "the first follower",
            Self::LastFollower => "the last follower",
            Self::OldLeader => "the old leader",
            Self::Joiner => "the replica that joined the ISR",
            Self::OutOfSync => "an out-of-sync replica",
            Self::Spare => "a broker without a replica",
            Self::Same => "the same broker",
        })
    }
}
