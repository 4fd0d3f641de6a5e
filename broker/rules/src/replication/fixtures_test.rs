//! A partition on three brokers, for the tests of the rules and of the actor that runs them.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_base::seeded_bug::BugSet;
use broker_base::types::{BrokerEpoch, BrokerId, Durability, LeaderEpoch, Offset, PartitionEpoch};

use super::{FollowerFetch, PartitionMeta, Peer, Settings};

pub const LAG_MAX: Duration = Duration::from_secs(5);

pub fn settings(me: i32) -> Settings {
    Settings {
        me: BrokerId(me),
        broker_epoch: BrokerEpoch(i64::from(me) * 100),
        durability: Durability::Fsync,
        lag_time_max: LAG_MAX,
        bugs: BugSet::NONE,
    }
}

pub fn ids(ids: &[i32]) -> BTreeSet<BrokerId> {
    ids.iter().map(|&id| BrokerId(id)).collect()
}

/// Replicas 1, 2 and 3, all eligible, `min.insync.replicas` 2.
pub fn meta(leader: i32, leader_epoch: i32, partition_epoch: i32, isr: &[i32]) -> PartitionMeta {
    let peers = (1..=3).map(|id| {
        let broker_epoch = BrokerEpoch(i64::from(id) * 100);
        (
            BrokerId(id),
            Peer {
                broker_epoch,
                eligible: true,
            },
        )
    });
    PartitionMeta {
        replicas: ids(&[1, 2, 3]),
        isr: ids(isr),
        leader: Some(BrokerId(leader)),
        leader_epoch: LeaderEpoch(leader_epoch),
        partition_epoch: PartitionEpoch(partition_epoch),
        min_isr: 2,
        last_known_elr: BTreeSet::new(),
        recovered_by: None,
        peers: peers.collect(),
    }
}

pub fn fetch(replica: i32, leader_epoch: i32, offset: i64, last: Option<i32>) -> FollowerFetch {
    FollowerFetch {
        replica: BrokerId(replica),
        broker_epoch: BrokerEpoch(i64::from(replica) * 100),
        leader_epoch: LeaderEpoch(leader_epoch),
        offset: Offset(offset),
        last_epoch: last.map(LeaderEpoch),
    }
}
