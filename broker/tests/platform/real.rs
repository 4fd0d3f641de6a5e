//! The platform of `suites`: the kernel's sockets, files, threads and clock.
//!
//! `simulated.rs` offers the same items, so a test that uses only these runs on either platform.

pub use std::net::TcpStream as Stream;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::Path;
use std::sync::Arc;
pub use std::thread::sleep as pause;

use broker::node::Node;
use broker_log::{LogConfig, LogStore, OpenError};
use broker_meta::{MetaNode, MetaOptions};
use broker_rules::config::BrokerConfig;
use broker_runtime::net::transport::Transport;
use broker_runtime::storage::Storage;
use tokio::runtime::Builder;
pub use tokio::runtime::Runtime;
use uuid::Uuid;

use crate::support::wait::{TIMEOUT, poll_async, until_released};

pub const HOST: Ipv4Addr = Ipv4Addr::LOCALHOST;

/// Returns a runtime that works only while its owner blocks on it.
pub fn client_runtime() -> Runtime {
    let mut builder = Builder::new_current_thread();
    builder.enable_all().build().expect("a runtime")
}

/// Returns a runtime whose tasks go on while the test waits for something else.
pub fn server_runtime() -> Runtime {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(2);
    builder.enable_all().build().expect("a runtime")
}

/// Runs an asynchronous test.
pub fn run(test: impl Future<Output = ()>) {
    server_runtime().block_on(test);
}

pub fn new_uuid() -> Uuid {
    Uuid::new_v4()
}

/// Reserves a port until this process ends. It lies below the ephemeral range (32768 and up), so
/// that no outgoing connection takes it.
///
/// The TCP port is unbound before its broker starts and while that broker is dead. The UDP port of
/// the same number therefore serves as its lock, which tests in other processes see too.
pub fn free_port() -> u16 {
    const FIRST: u32 = 10_000;
    const COUNT: u32 = 20_000;
    // Processes begin far apart, so that a test rarely inherits the ports of the one before.
    let start = std::process::id() * 61;
    for step in 0..COUNT {
        let port = u16::try_from(FIRST + (start + step) % COUNT).expect("a port number");
        let Ok(lock) = UdpSocket::bind((HOST, port)) else {
            continue;
        };
        if TcpListener::bind((HOST, port)).is_ok() {
            std::mem::forget(lock);
            return port;
        }
    }
    panic!("all {COUNT} ports from {FIRST} on are taken");
}

/// Opens a blocking connection with a timeout on every operation.
pub fn connect(address: SocketAddr) -> Stream {
    let stream = Stream::connect(address).expect("the broker listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    stream.set_write_timeout(Some(TIMEOUT)).expect("a timeout");
    stream
}

/// One broker's data directory.
pub struct Disk(tempfile::TempDir);

impl Disk {
    pub fn empty() -> Self {
        Self(tempfile::tempdir().expect("a directory"))
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    pub fn storage(&self) -> Arc<dyn Storage> {
        Arc::new(broker_runtime::storage::disk::Disk)
    }

    /// Opens the log once the broker's previous incarnation has released it.
    pub async fn open_log(&self) -> LogStore {
        let open = || match LogStore::open(LogConfig::new(self.path().join("log"))) {
            Err(OpenError::InUse { .. }) => None,
            opened => Some(opened.expect("a sound log")),
        };
        poll_async("the log to be released", open).await
    }
}

/// A whole broker, which has its own runtime and dies with it.
pub struct Broker {
    pub node: Node,
    runtime: Runtime,
}

impl Broker {
    pub fn start(config: BrokerConfig, _disk: &Disk) -> Self {
        let runtime = server_runtime();
        let node = runtime.block_on(until_released(|| Node::start(config.clone())));
        Self { node, runtime }
    }

    pub fn kill(self) {
        self.runtime.shutdown_background();
    }

    /// Returns whether the broker closed everything cleanly.
    pub fn stop(self) -> bool {
        self.runtime.block_on(self.node.stop())
    }
}

/// A member of the metadata quorum, without the rest of a broker.
pub struct QuorumMember {
    pub node: MetaNode,
}

impl QuorumMember {
    pub async fn start(config: Arc<BrokerConfig>, _disk: &Disk, snapshot_every: u64) -> Self {
        let options = || MetaOptions {
            snapshot_every,
            ..MetaOptions::new(Arc::clone(&config), true)
        };
        let node = until_released(|| broker_meta::start(Transport::default(), options())).await;
        Self { node }
    }

    pub async fn kill(self) {
        self.node.kill().await;
    }
}
