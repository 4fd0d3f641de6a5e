//! The pure cores' view of cluster metadata: one partition as committed by the controller, and the
//! brokers that host its replicas.

use std::collections::{BTreeMap, BTreeSet};

use crate::controller::image::MetadataImage;
use broker_base::types::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, TopicPartition};

/// A broker that holds a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Peer {
    /// The epoch of its current registration.
    pub broker_epoch: BrokerEpoch,
    /// Neither fenced nor in controlled shutdown, so it may be in an ISR (KIP-841).
    pub eligible: bool,
}

/// One partition in one metadata image.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionMeta {
    /// Assigned replicas.
    pub replicas: BTreeSet<BrokerId>,
    /// Committed in-sync replicas.
    pub isr: BTreeSet<BrokerId>,
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// The last known ELR: replicas that had every committed record before an unclean restart.
    pub last_known_elr: BTreeSet<BrokerId>,
    /// The replica that compares their logs, while that is needed to find a leader.
    pub recovered_by: Option<BrokerId>,
    /// Incremented by every election.
    pub leader_epoch: LeaderEpoch,
    /// Incremented by every committed change.
    pub partition_epoch: PartitionEpoch,
    /// `min.insync.replicas` of the topic, at most the number of replicas.
    pub min_isr: usize,
    /// The registered brokers among the replicas.
    pub peers: BTreeMap<BrokerId, Peer>,
}

impl PartitionMeta {
    /// The partition in `image`, if it exists there.
    pub fn of(image: &MetadataImage, tp: TopicPartition) -> Option<Self> {
        let partition = image.partition(tp)?;
        let min_isr = image.topics.get(&tp.topic)?.min_isr(partition);
        let replicas: BTreeSet<_> = partition.replicas.iter().copied().collect();
        let peers = replicas
            .iter()
            .filter_map(|id| {
                let broker = image.brokers.get(id)?;
                let peer = Peer {
                    broker_epoch: broker.epoch,
                    eligible: broker.active(),
                };
                Some((*id, peer))
            })
            .collect();
        Some(Self {
            replicas,
            isr: partition.isr.iter().copied().collect(),
            leader: partition.leader,
            last_known_elr: partition.last_known_elr.iter().copied().collect(),
            recovered_by: partition.recovered_by(),
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            min_isr,
            peers,
        })
    }
}
