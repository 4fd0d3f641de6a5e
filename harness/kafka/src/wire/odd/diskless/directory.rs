//! What all gateways know about the brokers and leaders behind them.

use std::collections::BTreeMap;

use broker_rules::controller::image::Endpoint;
use kafka_protocol::messages::MetadataResponse;
use uuid::Uuid;

use crate::wire::odd::PartitionKey;

struct Leader {
    topic_id: Uuid,
    epoch: i32,
    port: u16,
}

/// Each broker advertises its proxy, so it is known by that proxy's port.
///
/// The gateways share this as diskless brokers share a database. Once one of them has written to a
/// new leader, no other reads from the deposed one.
#[derive(Default)]
pub(in crate::wire::odd) struct Directory {
    brokers: BTreeMap<u16, Endpoint>,
    leaders: BTreeMap<PartitionKey, Leader>,
}

impl Directory {
    pub fn add_broker(&mut self, port: u16, broker: Endpoint) {
        self.brokers.insert(port, broker);
    }

    pub(super) fn leader_of(&self, partition: &PartitionKey) -> Option<(u16, Endpoint)> {
        let port = self.leaders.get(partition)?.port;
        Some((port, self.brokers.get(&port)?.clone()))
    }

    /// Adopts the leaders of a response, except those that are known to be deposed.
    pub(super) fn learn(&mut self, response: &MetadataResponse) {
        for topic in &response.topics {
            let name = topic.name.clone().unwrap_or_default();
            for partition in &topic.partitions {
                let mut brokers = response.brokers.iter();
                let broker = brokers.find(|broker| broker.node_id == partition.leader_id);
                let Some(port) = broker.and_then(|broker| broker.port.try_into().ok()) else {
                    continue;
                };
                let leader = Leader {
                    topic_id: topic.topic_id,
                    epoch: partition.leader_epoch,
                    port,
                };
                let key = (name.to_string(), partition.partition_index);
                let is_deposed = self.leaders.get(&key).is_some_and(|known| {
                    known.topic_id == leader.topic_id && known.epoch > leader.epoch
                });
                if !is_deposed {
                    self.leaders.insert(key, leader);
                }
            }
        }
    }
}
