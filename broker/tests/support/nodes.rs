//! A cluster of whole brokers in this process, which a test kills and restarts.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use broker_base::seeded_bug::BugSet;
use broker_base::types::BrokerId;
use broker_rules::config::{BrokerConfig, Voter};
use broker_rules::controller::image::Endpoint;

use super::client::Client;
use crate::platform::{Broker, Disk, HOST, client_runtime, free_port};

/// The brokers 1 to n.
pub struct Nodes {
    running: BTreeMap<i32, Broker>,
    disks: BTreeMap<i32, Disk>,
    ports: BTreeMap<i32, [u16; 4]>,
    adjust: Box<dyn Fn(&mut BrokerConfig)>,
}

impl Nodes {
    pub fn start(count: i32) -> Self {
        Self::start_with_bugs(count, BugSet::NONE)
    }

    pub fn start_with_bugs(count: i32, bugs: BugSet) -> Self {
        Self::start_with(count, move |config| config.bugs = bugs)
    }

    /// Starts with an adjusted configuration.
    pub fn start_with(count: i32, adjust: impl Fn(&mut BrokerConfig) + 'static) -> Self {
        let disks = (1..=count).map(|_| Disk::empty());
        Self::start_on(disks.collect(), adjust)
    }

    /// Starts one broker on each disk.
    pub fn start_on(disks: Vec<Disk>, adjust: impl Fn(&mut BrokerConfig) + 'static) -> Self {
        let count = i32::try_from(disks.len()).expect("few brokers");
        let mut nodes = Self {
            disks: (1..).zip(disks).collect(),
            ports: (1..=count).map(|id| (id, free_ports())).collect(),
            running: BTreeMap::new(),
            adjust: Box::new(adjust),
        };
        for id in 1..=count {
            nodes.restart(id);
        }
        nodes
    }

    /// The client listeners, by broker.
    pub fn addresses(&self) -> BTreeMap<i32, Endpoint> {
        let client = |(id, ports): (&i32, &[u16; 4])| (*id, endpoint(ports[0]));
        self.ports.iter().map(client).collect()
    }

    pub fn client(&self) -> Client {
        Client::new(self.addresses())
    }

    /// Returns a client once all brokers serve.
    pub fn ready_client(&self) -> Client {
        let mut client = self.client();
        for id in self.ports.keys() {
            client.describe(*id, "any");
        }
        client
    }

    /// Starts broker `id` from its existing disk.
    pub fn restart(&mut self, id: i32) {
        let broker = Broker::start(self.config(id), self.disk(id));
        self.running.insert(id, broker);
    }

    pub fn disk(&self, id: i32) -> &Disk {
        &self.disks[&id]
    }

    /// Broker `id`'s access to the cluster's metadata.
    pub fn metadata(&self, id: i32) -> broker_meta::handle::MetadataHandle {
        self.running[&id].node.metadata()
    }

    /// Forces an election through the new leader, as `broker elect-unclean` does.
    pub fn elect_unclean(&self, partition: broker_base::types::TopicPartition, id: i32) {
        let leader = BrokerId(id);
        let command =
            broker_rules::controller::command::Command::ElectUnclean { partition, leader };
        let elected = client_runtime().block_on(self.metadata(id).propose(command));
        elected.expect("it has no leader");
    }

    /// How often broker `id` has replaced damaged records.
    pub fn mended(&self, id: i32) -> u64 {
        self.running[&id].node.log_metrics().mended.get()
    }

    /// Kills broker `id` without a graceful shutdown.
    pub fn kill(&mut self, id: i32) {
        self.running.remove(&id).expect("it runs").kill();
    }

    /// Broker `id`, which is dead, gets an empty disk.
    pub fn replace_disk(&mut self, id: i32) -> Disk {
        self.disks.insert(id, Disk::empty()).expect("it had one")
    }

    /// Shuts all brokers down gracefully. Returns whether each closed everything cleanly.
    pub fn stop(self) -> bool {
        let mut all_clean = true;
        for broker in self.running.into_values() {
            all_clean &= broker.stop();
        }
        all_clean
    }

    pub fn config(&self, id: i32) -> BrokerConfig {
        let [client, replication, controller, admin] = self.ports[&id];
        let at = |port| SocketAddr::from((HOST, port));
        let voters = self.ports.iter().map(|(id, ports)| Voter {
            id: BrokerId(*id),
            controller: endpoint(ports[2]),
        });
        let mut config = BrokerConfig {
            id: BrokerId(id),
            voters: voters.collect(),
            data_dir: self.disk(id).path().to_owned(),
            client_listen: at(client),
            replication_listen: at(replication),
            controller_listen: at(controller),
            admin_listen: at(admin),
            client_advertised: endpoint(client),
            replication_advertised: endpoint(replication),
            replica_lag_time_max: Duration::from_secs(2),
            log_retention_check_interval: Duration::from_millis(100),
            // No cache, so that the scrubber reads the disk.
            log_cache_bytes: 0,
            log_scrub_bytes_per_second: 100 << 20,
            // Small, so that files roll and are removed.
            wal_roll_bytes: 64 << 10,
            log_checkpoint_bytes: 256 << 10,
            // Leaders stay where a test has put them.
            auto_leader_rebalance: false,
            seed: u64::from(id.unsigned_abs()),
            ..BrokerConfig::default()
        };
        (self.adjust)(&mut config);
        config
    }
}

pub fn endpoint(port: u16) -> Endpoint {
    Endpoint {
        host: HOST.to_string(),
        port,
    }
}

/// Reserves the ports of one broker: client, replication, controller and admin.
pub fn free_ports() -> [u16; 4] {
    std::array::from_fn(|_| free_port())
}
