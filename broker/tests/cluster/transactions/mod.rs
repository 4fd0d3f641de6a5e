//! Transactions in both protocol versions. Starting a cluster takes longer than most scenarios, so
//! they share one, each with its own topics and transactional ids.

mod durability;
mod offsets;
mod operator;
mod protocol;
mod seeded;

use std::time::Duration;

use broker_rules::config::BrokerConfig;

use crate::support::client::Client;
use crate::support::nodes::Nodes;
use crate::support::producer::Protocol;
use crate::support::wait::wait_until;

const PROTOCOLS: [Protocol; 2] = [Protocol::V1, Protocol::V2];

fn start(count: i32, adjust: impl Fn(&mut BrokerConfig) + 'static) -> (Nodes, Client) {
    let nodes = Nodes::start_with(count, move |config| {
        config.groups.initial_rebalance_delay = Duration::ZERO;
        adjust(config);
    });
    let client = nodes.client();
    (nodes, client)
}

/// Waits until each of three brokers knows the topic, and sees all its replicas in sync.
fn wait_for_full_isrs(client: &mut Client, topic: &str) {
    for id in 1..=3 {
        wait_until("full ISRs", || {
            let partitions = client.describe(id, topic).partitions;
            let mut all = partitions.iter();
            !partitions.is_empty() && all.all(|it| it.isr_nodes.len() == it.replica_nodes.len())
        });
    }
}

#[test]
fn both_protocol_versions_run_side_by_side() {
    let (nodes, mut client) = start(3, |_| ());
    protocol::transactions_interleave(&mut client);
    // These time out while the other scenarios run.
    let abandoned = PROTOCOLS.map(|protocol| protocol::abandon(&mut client, protocol));
    for protocol in PROTOCOLS {
        protocol::a_successor_fences(&mut client, protocol);
        protocol::a_deleted_topic_is_skipped(&mut client, protocol);
        offsets::offsets_follow_their_transaction(&mut client, protocol);
        offsets::an_old_generation_is_fenced(&mut client, protocol);
        operator::an_operator_finds_and_aborts(&mut client, protocol);
    }
    protocol::errors_are_translated_for_older_clients(&mut client);
    protocol::a_late_end_txn_harms_only_version_1(&mut client);
    for producer in abandoned {
        protocol::a_timeout_aborts_and_fences(&mut client, producer);
    }
    nodes.stop();
}
