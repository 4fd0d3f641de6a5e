//! A metadata quorum for tests: brokers that are started, stopped and killed one by one, each on a
//! port and a disk of its own.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_base::types::BrokerId;
use broker_meta::MetaNode;
use broker_meta::handle::MetadataHandle;
use broker_rules::config::{BrokerConfig, Voter};
use broker_rules::controller::image::MetadataImage;

use crate::platform::{Disk, HOST, QuorumMember, free_port};
use crate::support::nodes::endpoint;
use crate::support::wait::{TIMEOUT, poll_async, wait_for};

pub struct Cluster {
    pub configs: BTreeMap<i32, BrokerConfig>,
    pub snapshot_every: u64,
    nodes: BTreeMap<i32, QuorumMember>,
    disks: BTreeMap<i32, Disk>,
}

/// How many brokers are registered and not fenced.
pub fn live(image: &MetadataImage) -> usize {
    image.brokers.values().filter(|b| !b.fenced).count()
}

impl Cluster {
    /// Brokers 1 to `size`, none of them started.
    pub fn new(size: i32) -> Self {
        let disks: BTreeMap<_, _> = (1..=size).map(|id| (id, Disk::empty())).collect();
        let ports: BTreeMap<_, _> = (1..=size).map(|id| (id, free_port())).collect();
        let voters: Vec<Voter> = (1..=size)
            .map(|id| Voter {
                id: BrokerId(id),
                controller: endpoint(ports[&id]),
            })
            .collect();
        let config = |id: i32| BrokerConfig {
            id: BrokerId(id),
            voters: voters.clone(),
            data_dir: disks[&id].path().to_owned(),
            controller_listen: SocketAddr::from((HOST, ports[&id])),
            broker_session_timeout: Duration::from_millis(800),
            broker_heartbeat_interval: Duration::from_millis(100),
            raft_heartbeat_interval: Duration::from_millis(50),
            raft_election_timeout: (Duration::from_millis(300), Duration::from_millis(600)),
            ..BrokerConfig::default()
        };
        Self {
            configs: (1..=size).map(|id| (id, config(id))).collect(),
            snapshot_every: 1000,
            nodes: BTreeMap::new(),
            disks,
        }
    }

    pub async fn start(&mut self, id: i32) {
        let config = Arc::new(self.configs[&id].clone());
        let member = QuorumMember::start(config, &self.disks[&id], self.snapshot_every).await;
        self.nodes.insert(id, member);
    }

    pub async fn start_all(&mut self) {
        for id in self.configs.keys().copied().collect::<Vec<_>>() {
            self.start(id).await;
        }
    }

    /// Stops broker `id` as a crash would.
    pub async fn kill(&mut self, id: i32) {
        self.nodes.remove(&id).expect("running").kill().await;
    }

    pub async fn stop(&mut self, id: i32, logs_closed: bool) {
        let member = self.nodes.remove(&id).expect("running");
        member.node.stop(logs_closed).await;
    }

    /// Gives broker `id` an empty disk.
    pub fn replace_disk(&mut self, id: i32) {
        assert!(!self.nodes.contains_key(&id), "it is stopped");
        let disk = Disk::empty();
        let config = self.configs.get_mut(&id).expect("a voter");
        config.data_dir = disk.path().to_owned();
        self.disks.insert(id, disk);
    }

    pub fn node(&self, id: i32) -> &MetaNode {
        &self.nodes[&id].node
    }

    pub fn handle(&self, id: i32) -> MetadataHandle {
        self.node(id).handle()
    }

    pub fn image(&self, id: i32) -> Arc<MetadataImage> {
        self.handle(id).image()
    }

    /// Waits until broker `id` has an image that satisfies `wanted`.
    pub async fn image_where(&self, id: i32, wanted: impl Fn(&MetadataImage) -> bool) {
        let mut images = self.handle(id).watch_image();
        let reached = images.wait_for(|image| wanted(image));
        let reached = tokio::time::timeout(TIMEOUT, reached).await;
        let reached = reached.is_ok_and(|image| image.is_ok());
        assert!(reached, "broker {id} has {:#?}", self.image(id));
    }

    /// Waits until every running broker sees `count` live brokers, itself among them with its
    /// newest registration.
    pub async fn all_live(&self, count: usize) {
        for id in self.nodes.keys() {
            let mut epoch = self.handle(*id).watch_broker_epoch();
            let registered = epoch.wait_for(Option::is_some);
            let registered = tokio::time::timeout(TIMEOUT, registered).await;
            let mine = *registered.expect("registered in time").expect("running");
            self.image_where(*id, |image| {
                let me = image.live_broker(BrokerId(*id));
                live(image) == count && me.is_some_and(|me| Some(me.epoch) >= mine)
            })
            .await;
        }
    }

    /// Waits for a broker that considers itself the Raft leader.
    pub async fn leader(&self) -> i32 {
        let find = || {
            let leads = |id: &i32| self.node(*id).metrics().borrow().is_controller;
            self.nodes.keys().copied().find(leads)
        };
        poll_async("a leader", find).await
    }

    /// Waits until broker `witness` knows a leader other than `old`.
    pub async fn another_leader(&self, witness: i32, old: i32) {
        wait_for("another leader", || {
            let now = self.handle(witness).controller();
            now.is_some_and(|id| id != BrokerId(old))
        })
        .await;
    }

    /// Waits until all running brokers have applied the same entries, and compares.
    pub async fn converge(&self) {
        let newest = || self.nodes.keys().map(|id| self.image(*id).index).max();
        wait_for("all have applied the same", || {
            let newest = newest();
            self.nodes
                .keys()
                .all(|id| Some(self.image(*id).index) == newest)
        })
        .await;
        let mut images = self.nodes.keys().map(|id| self.image(*id));
        let first = images.next().expect("somebody runs");
        for image in images {
            if image.index == first.index {
                assert_eq!(image, first, "one log, one state");
            }
        }
    }
}
