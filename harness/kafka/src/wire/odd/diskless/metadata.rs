//! The brokers, leaders and replicas that clients are told about.

use std::ops::RangeInclusive;

use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, FindCoordinatorResponse, MetadataResponse,
};

use crate::wire::odd::{Odd, Oddity};

/// No real broker of a test has one of these ids.
const VIRTUAL_IDS: RangeInclusive<i32> = 101..=106;

/// Rewrites the response of the broker that advertises `own_port`.
pub(super) fn rewrite(response: &mut MetadataResponse, odd: &Odd, own_port: u16) {
    if odd.is(Oddity::FullIsr) {
        let topics = response.topics.iter_mut();
        for partition in topics.flat_map(|topic| &mut topic.partitions) {
            partition.isr_nodes = partition.replica_nodes.clone();
        }
    }
    if !odd.is_leaderless() {
        return;
    }
    let mut brokers = response.brokers.iter();
    let Some(own_broker) = brokers.find(|broker| broker.port == i32::from(own_port)) else {
        return;
    };
    let mut serving = vec![own_broker.clone()];
    if odd.is(Oddity::VirtualBrokers) {
        let with_id = |id| own_broker.clone().with_node_id(BrokerId(id));
        serving = VIRTUAL_IDS.map(with_id).collect();
    }
    for topic in &mut response.topics {
        for (partition, broker) in topic.partitions.iter_mut().zip(serving.iter().cycle()) {
            if partition.leader_id.0 >= 0 {
                partition.leader_id = broker.node_id;
            }
            partition.replica_nodes = vec![broker.node_id];
            partition.isr_nodes = vec![broker.node_id];
            partition.offline_replicas.clear();
        }
    }
    if odd.is(Oddity::OneZone) || odd.is(Oddity::VirtualBrokers) {
        response.controller_id = serving[0].node_id;
        response.brokers = serving;
    }
}

/// Gives each coordinator an id that Metadata lists. librdkafka drops any other broker at its next
/// Metadata response, and with it a pending JoinGroup.
pub(super) fn name_virtual_coordinators(response: &mut FindCoordinatorResponse) {
    let rename = |id: &mut BrokerId| {
        if id.0 >= 0 {
            *id = BrokerId(*VIRTUAL_IDS.start());
        }
    };
    // Up to version 3 there is a single coordinator.
    if response.coordinators.is_empty() {
        rename(&mut response.node_id);
    }
    for coordinator in &mut response.coordinators {
        rename(&mut coordinator.node_id);
    }
}

pub(super) fn ask_for_one_replica(request: &mut CreateTopicsRequest) {
    for topic in &mut request.topics {
        if topic.assignments.is_empty() {
            topic.replication_factor = 1;
        }
        for assignment in &mut topic.assignments {
            assignment.broker_ids.truncate(1);
        }
    }
}
