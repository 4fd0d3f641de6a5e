//! Killable brokers: each has its own runtime, and dies with it.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use broker::chaos::seeded_bug::BugSet;
use broker::config::{BrokerConfig, Voter};
use broker::meta::image::Endpoint;
use broker::node::Node;
use broker::types::BrokerId;
use tokio::runtime::Runtime;

use super::client::Client;
use super::wait::TIMEOUT;

struct Running {
    node: Node,
    runtime: Runtime,
}

/// The brokers 1 to n.
pub struct Nodes {
    dirs: BTreeMap<i32, tempfile::TempDir>,
    ports: BTreeMap<i32, [u16; 4]>,
    running: BTreeMap<i32, Running>,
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
        let dir = |id| (id, tempfile::tempdir().expect("a directory"));
        let mut nodes = Self {
            dirs: (1..=count).map(dir).collect(),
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

    /// Starts broker `id` from its existing disk.
    pub fn restart(&mut self, id: i32) {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .expect("a runtime");
        let config = self.config(id);
        let deadline = Instant::now() + TIMEOUT;
        let node = loop {
            // A killed broker may not have released its directory and ports yet.
            match runtime.block_on(Node::start(config.clone())) {
                Ok(node) => break node,
                Err(error) => assert!(Instant::now() < deadline, "broker {id}: {error}"),
            }
            // poll again soon
            std::thread::sleep(Duration::from_millis(20));
        };
        self.running.insert(id, Running { node, runtime });
    }

    /// The files of broker `id`'s write-ahead log, in order.
    pub fn wal_files(&self, id: i32) -> Vec<std::path::PathBuf> {
        let dir = self.dirs[&id].path().join("log");
        let entries = std::fs::read_dir(dir).expect("a log");
        let paths = entries.map(|entry| entry.expect("an entry").path());
        let mut files: Vec<_> = paths
            .filter(|path| path.extension().is_some_and(|ext| ext == "wal"))
            .collect();
        files.sort();
        files
    }

    /// Broker `id`'s access to the cluster's metadata.
    pub fn metadata(&self, id: i32) -> broker::meta::handle::MetadataHandle {
        self.running[&id].node.metadata()
    }

    /// Forces an election through the new leader, as `broker elect-unclean` does.
    pub fn elect_unclean(&self, partition: broker::types::TopicPartition, id: i32) {
        let Running { node, runtime } = &self.running[&id];
        let leader = BrokerId(id);
        let command = broker::meta::command::Command::ElectUnclean { partition, leader };
        let elected = runtime.block_on(node.metadata().propose(command));
        elected.expect("it has no leader");
    }

    /// How often broker `id` has replaced damaged records.
    pub fn mended(&self, id: i32) -> u64 {
        self.running[&id].node.log_metrics().mended.get()
    }

    /// Kills broker `id` without a graceful shutdown.
    pub fn kill(&mut self, id: i32) {
        let Running { node, runtime } = self.running.remove(&id).expect("it runs");
        runtime.shutdown_background();
        drop(node);
    }

    /// Broker `id`, which is dead, gets an empty disk.
    pub fn replace_disk(&mut self, id: i32) -> tempfile::TempDir {
        let empty = tempfile::tempdir().expect("a directory");
        self.dirs.insert(id, empty).expect("it had one")
    }

    /// Shuts all brokers down gracefully.
    pub fn stop(self) {
        for (_, Running { node, runtime }) in self.running {
            runtime.block_on(node.stop());
        }
    }

    pub fn config(&self, id: i32) -> BrokerConfig {
        let [client, replication, controller, admin] = self.ports[&id];
        let at = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let voters = self.ports.iter().map(|(id, ports)| Voter {
            id: BrokerId(*id),
            controller: endpoint(ports[2]),
        });
        let mut config = BrokerConfig {
            id: BrokerId(id),
            voters: voters.collect(),
            data_dir: self.dirs[&id].path().to_owned(),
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
        host: "127.0.0.1".to_owned(),
        port,
    }
}

/// Returns free ports below the ephemeral range (32768 and up), so that no outgoing connection
/// takes them. Each is returned once per process.
pub fn free_ports() -> [u16; 4] {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    let free = || loop {
        let number = std::process::id() * 61 + TAKEN.fetch_add(1, Ordering::Relaxed);
        let port = 10_000 + u16::try_from(number % 20_000).expect("small");
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    };
    std::array::from_fn(|_| free())
}
