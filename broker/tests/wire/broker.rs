//! A single broker with id 1, and raw connections to it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_base::types::BrokerId;
use broker_rules::config::BrokerConfig;
use broker_rules::controller::command::Command;
use broker_rules::controller::image::{Endpoint, Profile};
use broker_runtime::net::ListenerKind;
use broker_runtime::net::connection::{Budget, Limits};
use broker_runtime::net::listener::{Listener, ListenerCounts};
use broker_server::api::Context;
use broker_server::api::dispatch::Dispatcher;
use broker_server::api::metrics::RequestMetrics;
use broker_server::replica::manager::ReplicaManager;
use tokio::sync::watch;

use crate::platform::{Disk, HOST, Runtime, server_runtime};
use crate::support::controller::Controller;
use crate::support::hex::hex;
use crate::support::raw::Raw;
use crate::support::wait::wait_until;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Identity of the topic that [`Single::topic`] makes.
pub const TOPIC_ID: uuid::Uuid = uuid::Uuid::from_u128(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10);

pub struct Single {
    pub address: SocketAddr,
    controller: Arc<Controller>,
    _stop: watch::Sender<bool>,
    // Dropped before the directory, because its tasks have the log open.
    _runtime: Runtime,
    _disk: Disk,
}

impl Single {
    pub fn start() -> Self {
        let runtime = server_runtime();
        let disk = Disk::empty();
        let listening = broker_runtime::net::bind(SocketAddr::from((HOST, 0)));
        let socket = runtime.block_on(listening).expect("a port");
        let address = socket.local_addr().expect("bound");
        let controller = Arc::<Controller>::default();
        let endpoint = |port| Endpoint {
            host: "kafka".to_owned(),
            port,
        };
        let meta =
            runtime.block_on(async { controller.register(1, endpoint(9092), endpoint(9093)) });
        controller.unfence(1);
        let profile = Profile {
            rack: None,
            min_insync_replicas: 2,
        };
        let upgrade = Command::SetProfiles(vec![(BrokerId(1), controller.epoch(1), profile)]);
        controller.apply(upgrade).expect("registered");
        let config = Arc::new(BrokerConfig::default());
        let store = runtime.block_on(disk.open_log());
        let replicas = ReplicaManager::new(config.clone(), meta.clone(), store);
        runtime.spawn(replicas.clone().run());
        let context = Arc::new(Context::new(config, meta, replicas));
        let kind = ListenerKind::Client;
        let metrics = Arc::new(RequestMetrics::new(kind));
        let listener = Listener {
            kind,
            max_connections: 300,
            limits: Limits {
                max_frame_bytes: 2 << 20,
                max_in_flight: 64,
                first_request: TIMEOUT,
                idle: TIMEOUT,
                write_stall: TIMEOUT,
                after_end: TIMEOUT,
                budget: Budget::new(64 << 20),
                bugs: broker_base::seeded_bug::BugSet::NONE,
            },
            service: Arc::new(Dispatcher::new(context, kind, metrics)),
            counts: Arc::new(ListenerCounts::default()),
        };
        let (stop, stopped) = watch::channel(false);
        runtime.spawn(listener.run(None, socket, stopped));
        Self {
            address,
            controller,
            _stop: stop,
            _runtime: runtime,
            _disk: disk,
        }
    }

    /// A topic of one partition named `t`, which broker 1 leads in epoch 0, ready to be used.
    pub fn topic(&self) -> &Self {
        self.controller.create_topic("t", TOPIC_ID, 1);
        self.wait_for_leader();
        self
    }

    /// Finalizes `transaction.version`, as the controller does once all brokers support it.
    pub fn enable_transactions(&self) {
        let enable = Command::EnableTransactions(Vec::new());
        self.controller.apply(enable).expect("enabled");
    }

    fn wait_for_leader(&self) {
        let round_trip = hex(&[
            "0002 0001 00000000 ffff", // ListOffsets v1
            "ffffffff",                // replica: none
            "00000001 0001",
            "'t'",
            "00000001 00000000 ffffffffffffffff", // partition 0, latest
        ]);
        wait_until("a leader of t-0", || {
            let response = self.connect().round_trip(&round_trip);
            // correlation id, one topic "t", one partition 0, then the error.
            response[4 + 4 + 3 + 4 + 4..][..2] == [0, 0]
        });
    }

    pub fn connect(&self) -> Raw {
        Raw::connect(self.address)
    }
}
