//! The parts of a cluster that runtimes share: addresses, broker arguments and disks.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use nemesis_core::agent::disk::{PointReport, PointRequest};
use nemesis_core::{ClusterError, Listener, NodeId, Ports};

use super::disks::Disk;
pub use super::node::Node;
use super::{ClusterSpec, RuntimeError, data, refused};
use crate::artifacts::{Artifacts, Executable};
use crate::target::Target;

/// An ApiVersions v0 request with an empty client id, to which any Kafka broker responds.
pub const API_VERSIONS: &str = "\0\0\0\x0a\0\x12\0\0\0\0\0\x01\0\0";

/// A process exits within this time of SIGKILL, unless its disk hangs.
pub const KILL_TIMEOUT: Duration = Duration::from_secs(10);

pub const NO_DISKS: &str = "this run was started without support for disk faults";

/// The program that runs as the broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Program {
    #[default]
    Broker,
    /// The broker of a target file, by default Apache Kafka. Its settings are `KEY=VALUE`.
    Kafka,
    /// The agent's `echo`, for tests of runtimes and faults that need no broker.
    Echo,
}

impl Target {
    /// What plays the broker.
    pub fn program(self) -> Program {
        match self {
            Self::Broker => Program::Broker,
            Self::Kafka => Program::Kafka,
        }
    }
}

impl Program {
    /// A liveness request, and the listener to send it to.
    pub(crate) fn liveness_request(self) -> (Listener, String) {
        match self {
            Self::Broker => (
                Listener::Admin,
                "GET /healthz HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n".to_owned(),
            ),
            Self::Kafka => (Listener::Client, API_VERSIONS.to_owned()),
            Self::Echo => (Listener::Client, "alive?\n".to_owned()),
        }
    }

    /// The longest time from start to first response on a busy machine.
    pub(crate) fn comes_up_within(self) -> Duration {
        match self {
            Self::Broker | Self::Echo => Duration::from_secs(15),
            // Three JVMs that start at once need a minute on two busy cores.
            Self::Kafka => Duration::from_secs(120),
        }
    }

    /// The binary to run outside containers.
    pub(super) fn executable(self, artifacts: &Artifacts) -> Result<Executable, RuntimeError> {
        match self {
            Self::Broker => Ok(artifacts.broker.clone()),
            Self::Echo => Ok(artifacts.agent.clone()),
            Self::Kafka => Err(RuntimeError::failed(
                "starting a target file's broker on the loopback interface",
                "it needs --runtime docker or --runtime namespaces",
            )),
        }
    }

    pub fn arguments(
        self,
        nodes: &[Node],
        node: &Node,
        data_dir: &str,
        more: &[String],
    ) -> Vec<String> {
        let ports = Ports::REFERENCE;
        match self {
            Self::Broker => {
                let voter = |n: &Node| format!("{}@{}:{}", n.id.0, n.ip, ports.controller);
                let voters: Vec<String> = nodes.iter().map(voter).collect();
                let mut arguments = vec![
                    format!("--id={}", node.id.0),
                    format!("--voters={}", voters.join(",")),
                    format!("--data-dir={data_dir}"),
                    format!("--client-listen=0.0.0.0:{}", ports.client),
                    format!("--client-advertised={}", node.client),
                    format!("--replication-listen={}:{}", node.ip, ports.replication),
                    format!("--controller-listen={}:{}", node.ip, ports.controller),
                    format!("--admin-listen=0.0.0.0:{}", ports.admin),
                ];
                arguments.extend(more.iter().cloned());
                arguments
            }
            // The target file has the rest.
            Self::Kafka => more.to_vec(),
            Self::Echo => {
                let listeners = [
                    ports.client,
                    ports.replication,
                    ports.controller,
                    ports.admin,
                ];
                let listeners = listeners.map(|port| port.to_string());
                let others = nodes.iter().filter(|other| other.id != node.id);
                let used = |other: &Node| {
                    let of = [ports.client, ports.replication];
                    of.map(|port| format!("{}:{port}", other.ip))
                };
                let peers: Vec<String> = others.flat_map(used).collect();
                let mut arguments = vec![
                    "echo".to_owned(),
                    format!("--port={}", listeners.join(",")),
                    format!("--data={data_dir}"),
                ];
                if !peers.is_empty() {
                    arguments.push(format!("--peer={}", peers.join(",")));
                }
                arguments
            }
        }
    }
}

/// The fault-injecting disks of a cluster: one per node, or none if the run has no disk faults.
#[derive(Clone, Default)]
pub struct Disks(pub BTreeMap<NodeId, Arc<Disk>>);

impl Disks {
    /// If this fails, the disks mounted so far still need [`Disks::unmount`].
    pub async fn mount(
        &mut self,
        spec: &ClusterSpec,
        nodes: Vec<NodeId>,
        agent: &Executable,
    ) -> Result<(), RuntimeError> {
        if !spec.disks {
            return Ok(());
        }
        let dir = data::make(&spec.dir)?;
        // Brokers such as Kafka do not sync a new partition's parent directory: they rely on the
        // ordering of ext4 and XFS. The reference broker gets only what POSIX guarantees.
        let ordered = spec.program == Program::Kafka;
        let seed = u64::from(crc32c::crc32c(spec.run_id.as_bytes()));
        for node in nodes {
            let what = format!("mounting a fault-injecting disk (FUSE) for {node:#}");
            let disk = Disk::mount(agent, &dir, node, (ordered, seed)).await;
            let disk = disk.map_err(|why| format!("{why}; only disk faults need such a disk"));
            let disk = disk.map_err(RuntimeError::at(what))?;
            self.0.insert(node, Arc::new(disk));
        }
        Ok(())
    }

    pub async fn points(
        &self,
        node: NodeId,
        request: &PointRequest,
    ) -> Result<PointReport, ClusterError> {
        match self.0.get(&node) {
            Some(disk) => disk.points(request).await,
            // A broker without a data directory, beside a service that has one.
            None if !self.0.is_empty() => Ok(PointReport::default()),
            None => Err(refused("watching the points of the disk", node, NO_DISKS)),
        }
    }

    /// Describes each disk whose process does not respond.
    pub async fn failures(&self) -> Vec<String> {
        let mut failures = Vec::new();
        for disk in self.0.values() {
            if let Err(error) = disk.report().await {
                failures.push(format!("a FUSE disk of the harness has failed: {error}"));
            }
        }
        failures
    }

    pub async fn unmount(&self) -> Result<(), RuntimeError> {
        for (node, disk) in &self.0 {
            let unmounting = format!("unmounting the disk of {node:#}");
            disk.down().await.map_err(RuntimeError::at(unmounting))?;
        }
        Ok(())
    }
}

pub fn ids(count: u32) -> impl Iterator<Item = NodeId> {
    (1..=count).map(NodeId)
}

/// The address of a node, or of the host (`number` 0), in a network `a.b.c.0/24`.
pub fn address_in(network: Ipv4Addr, number: u32) -> Ipv4Addr {
    let [a, b, c, _] = network.octets();
    let host = if number == 0 { 1 } else { 10 + number };
    Ipv4Addr::new(a, b, c, u8::try_from(host).unwrap_or(u8::MAX))
}

/// The number of node addresses in a /24 network.
pub const NODES_MAX: u32 = 240;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_given_every_controller_and_its_own_addresses() {
        let network = Ipv4Addr::new(10, 1, 2, 0);
        let node = |id: NodeId| Node::direct(id, address_in(network, id.0));
        let nodes: Vec<Node> = ids(3).map(node).collect();
        let more = ["--wal-roll-bytes=8388608".to_owned()];
        let arguments = Program::Broker.arguments(&nodes, &nodes[1], "/data", &more);
        for expected in [
            "--id=2",
            "--voters=1@10.1.2.11:9094,2@10.1.2.12:9094,3@10.1.2.13:9094",
            "--client-advertised=10.1.2.12:9092",
            "--replication-listen=10.1.2.12:9093",
            "--wal-roll-bytes=8388608",
        ] {
            assert!(arguments.iter().any(|a| a == expected), "no {expected}");
        }
        // The broker's own parser accepts all of them.
        let mut command = vec!["broker".to_owned()];
        command.extend(arguments);
        let parsed = broker::cli::parse(command, []).expect("they parse");
        let broker::cli::Invocation::Serve(serve) = parsed else {
            panic!("it is told to serve");
        };
        assert!(serve.warnings.is_empty(), "{:?}", serve.warnings);
        assert_eq!(serve.config.wal_roll_bytes, 8 << 20);
    }
}
