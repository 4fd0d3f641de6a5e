//! The metadata actor starts on real ports and files, with or without a thread of its own.

use std::sync::Arc;
use std::time::Duration;

use broker_base::types::BrokerId;
use broker_meta::{MetaOptions, start_here};
use broker_runtime::net::transport::Transport;

use super::cluster::{self, Cluster};
use super::topics::create;
use crate::support::wait::TIMEOUT;

#[tokio::test]
async fn contradictory_settings_and_a_taken_port_are_refused_with_the_reason() {
    let mut cluster = Cluster::new(1);
    let config = cluster.configs[&1].clone();
    let attempt = async |config: broker_rules::config::BrokerConfig| {
        let options = MetaOptions::new(Arc::new(config), true);
        let started = broker_meta::start(Transport::default(), options).await;
        started.err().expect("refused").to_string()
    };
    let mut stranger = config.clone();
    stranger.id = BrokerId(7);
    assert!(attempt(stranger).await.contains("broker 7"));
    let mut hasty = config.clone();
    hasty.raft_election_timeout = (Duration::from_millis(1), Duration::from_millis(2));
    assert!(attempt(hasty).await.contains("election timeout"));
    cluster.start(1).await;
    let mut second = config.clone();
    second.data_dir = config.data_dir.join("second");
    let reason = attempt(second).await;
    assert!(
        reason.contains(&config.controller_listen.to_string()),
        "{reason}"
    );
    let reason = attempt(config).await;
    assert!(reason.contains("raft.redb"), "{reason}");
}

#[tokio::test]
async fn everything_runs_on_one_thread_when_asked_to() {
    let cluster = Cluster::new(3);
    let mut nodes = Vec::new();
    for config in cluster.configs.values() {
        let options = MetaOptions::new(Arc::new(config.clone()), true);
        nodes.push(start_here(options).await.expect("started"));
    }
    for node in &nodes {
        let mut images = node.handle().watch_image();
        let live = images.wait_for(|image| cluster::live(image) == 3);
        let live = tokio::time::timeout(TIMEOUT, live).await;
        assert!(live.expect("in time").is_ok());
    }
    create(&nodes[0].handle(), "t", 3).await;
    for node in nodes {
        node.stop(true).await;
    }
}
