//! The runtime that needs no privileges: brokers are plain processes on the loopback interface.
//!
//! Each broker listens on 127.N.1.ID but advertises 127.N.0.ID, where this process runs a proxy for
//! each listener ([`proxy`]). A proxied connection belongs to a link between two nodes, or between
//! the clients and a node, which can be cut, slowed and reset ([`links`]). The kernel reveals who
//! opened a connection ([`caller`]), so brokers need no special settings.
//!
//! This is less faithful than packet filtering. The kernel accepts connections and acknowledges
//! writes whatever the link's state, nothing is lost or reordered, and a broker's real address
//! bypasses the faults. `harness list nemeses` shows each fault's fidelity.
//!
//! When the harness dies, the kernel kills the brokers; [`ledger`] finds any that survive.

mod agent;
mod caller;
pub mod ledger;
mod links;
mod peers;
mod probe;
mod proxy;

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::{ClusterError, Listener, NodeId, Platform, Ports};
use tokio::net::TcpListener;
use tokio::task::AbortHandle;

use self::agent::{Taken, at};
use self::caller::Callers;
use self::links::{End, Links};
use self::peers::PeerProxies;
use self::probe::Tickets;
use self::proxy::LinkProxy;
use super::layout::Layout;
use super::plan::{self, Node, Program};
use super::processes::{Network, ProcessCluster};
use super::{Definition, Healed, Runtime, RuntimeError, RuntimeKind, refused};
use crate::artifacts::Artifacts;

pub(super) const RUNTIME: Definition = Definition {
    auto: true,
    probe: Some(|_| {
        let why = "plain processes behind TCP proxies, so network faults are approximate";
        Box::pin(async move { allowed().map(|()| why.into()) })
    }),
    doctor: Some(("--runtime local", || {
        Box::pin(async { allowed().map(|()| "works, but network faults are approximate".into()) })
    })),
    up: |layout, artifacts| Box::pin(start(layout, artifacts)),
    heal: |journal, healed| Box::pin(async move { end_processes(&journal.path, healed) }),
    ..Definition::new(
        "local",
        "Plain processes on the loopback interface, behind TCP proxies. Needs no privileges, but \
         network faults are approximate (`harness list nemeses --details`)",
        Platform::Local,
    )
};

/// The proxied listeners. No fault affects the admin listener, which only the harness uses.
const LISTENERS: [Listener; 3] = [
    Listener::Client,
    Listener::Replication,
    Listener::Controller,
];
/// The values of N to try. Other software may use the lower ones.
const NETWORKS: std::ops::RangeInclusive<u8> = 16..=250;

/// A cluster of plain processes.
pub type Local = ProcessCluster<Loopback>;

/// The loopback network 127.N.0.0, with the proxies that make its links.
pub struct Loopback {
    number: u8,
    nodes: Vec<Node>,
    program: Program,
    journal: PathBuf,
    /// Bound, until `open` hands them to the proxies.
    listeners: Listeners,
    proxies: Vec<AbortHandle>,
    links: Arc<Links>,
    callers: Arc<Callers>,
    tickets: Arc<Tickets>,
    peers: Arc<PeerProxies>,
    taken: Taken,
}

/// Checks that this system supports the runtime.
pub fn allowed() -> Result<(), String> {
    let address = (Ipv4Addr::new(127, *NETWORKS.start(), 0, 1), 0);
    std::net::TcpListener::bind(address).map_err(|error| {
        format!(
            "the loopback interface does not cover all of 127.0.0.0/8 ({error}), as it does on \
             Linux; on other systems the addresses must be set up by hand"
        )
    })?;
    caller::check_support()
        .map_err(|error| format!("/proc does not show which process owns a connection ({error})"))
}

/// Kills the processes that a dead run left, and lists them in `healed`.
pub fn end_processes(journal: &Path, healed: &mut Healed) -> Result<(), RuntimeError> {
    let ledger = ledger::beside(journal);
    let ending = format!("stopping the processes of {}", ledger.display());
    let ended = ledger::end_all(&ledger).map_err(RuntimeError::at(ending))?;
    healed.removed.extend(ended);
    Ok(())
}

async fn start(layout: Layout, artifacts: &Artifacts) -> Result<Arc<dyn Runtime>, RuntimeError> {
    let spec = &layout.spec;
    let program = Some(spec.program.executable(artifacts)?);
    let (number, listeners) = network(spec.nodes).await?;
    let node = |id| Node {
        admin: at(address(number, 1, id), Listener::Admin).into(),
        ..Node::direct(id, address(number, 0, id))
    };
    let nodes: Vec<Node> = plan::ids(spec.nodes).map(node).collect();
    let loopback = Loopback {
        number,
        nodes: nodes.clone(),
        program: spec.program,
        journal: spec.journal.clone(),
        listeners,
        proxies: Vec::new(),
        links: Links::new(),
        callers: Arc::default(),
        tickets: Arc::default(),
        peers: Arc::default(),
        taken: Taken::default(),
    };
    ProcessCluster::up(layout, program, &artifacts.agent, nodes, loopback).await
}

/// 127.N.SIDE.ID: proxies are on side 0, and brokers on side 1.
fn address(network: u8, side: u8, id: NodeId) -> Ipv4Addr {
    let id = u8::try_from(id.0).unwrap_or(u8::MAX);
    Ipv4Addr::new(127, network, side, id)
}

type Listeners = Vec<(NodeId, Listener, TcpListener)>;

/// Finds an unused network, and reserves it by binding all its proxy ports.
async fn network(nodes: u32) -> Result<(u8, Listeners), RuntimeError> {
    // Start at an offset, so that clusters that start together rarely collide.
    let count = u32::from(NETWORKS.end() - NETWORKS.start()) + 1;
    let first = std::process::id() % count;
    let mut last = None;
    for step in 0..count {
        let offset = (first + step) % count;
        let network = NETWORKS.start() + u8::try_from(offset).unwrap_or(0);
        match take(network, nodes).await {
            Ok(listeners) => return Ok((network, listeners)),
            Err(error) => last = Some(error),
        }
    }
    let why = last.map(|error| error.to_string()).unwrap_or_default();
    Err(RuntimeError::failed(
        "finding an unused loopback network",
        format!(
            "{why}; another program may be listening on ports {} to {} of all addresses",
            Ports::REFERENCE.client,
            Ports::REFERENCE.admin
        ),
    ))
}

async fn take(network: u8, nodes: u32) -> io::Result<Listeners> {
    let mut listeners = Vec::new();
    for id in plan::ids(nodes) {
        for listener in LISTENERS {
            let port = Ports::REFERENCE.of(listener);
            let proxy = TcpListener::bind((address(network, 0, id), port)).await?;
            listeners.push((id, listener, proxy));
        }
        for listener in [LISTENERS.as_slice(), &[Listener::Admin]].concat() {
            // Only checks that the broker's port is free.
            let port = Ports::REFERENCE.of(listener);
            TcpListener::bind((address(network, 1, id), port)).await?;
        }
    }
    Ok(listeners)
}

#[async_trait]
impl Network for Loopback {
    const KIND: RuntimeKind = RuntimeKind::Local;
    const CLIENTS: Ipv4Addr = Ipv4Addr::LOCALHOST;
    const SUPPORTS_DISK_FAULTS: bool = false;

    async fn open(&mut self, _: &[Node]) -> Result<(), RuntimeError> {
        for (node, kind, listener) in self.listeners.drain(..) {
            let proxy = LinkProxy {
                node,
                listener,
                behind: at(address(self.number, 1, node), kind).into(),
                links: self.links.clone(),
                callers: self.callers.clone(),
                tickets: self.tickets.clone(),
                peers: self.peers.clone(),
            };
            self.proxies
                .push(tokio::spawn(proxy.serve()).abort_handle());
        }
        Ok(())
    }

    async fn close(&self) -> Result<(), RuntimeError> {
        self.proxies.iter().for_each(AbortHandle::abort);
        end_processes(&self.journal, &mut Healed::default())
    }

    fn own_failures(&self) -> Vec<String> {
        let has_ended = self.proxies.iter().any(AbortHandle::is_finished);
        Vec::from_iter(has_ended.then(|| "a link proxy of the harness has ended".to_owned()))
    }

    /// Makes the broker listen behind its proxies, and advertise the proxies.
    fn prepare(&self, node: &Node, arguments: &mut Vec<String>) -> Option<Arc<OwnedFd>> {
        let behind = address(self.number, 1, node.id);
        if self.program == Program::Echo {
            arguments.push(format!("--address={behind}"));
            return None;
        }
        let proxy = at(node.ip, Listener::Replication);
        arguments.push(format!("--replication-advertised={proxy}"));
        for (flag, listener) in [
            ("--client-listen", Listener::Client),
            ("--replication-listen", Listener::Replication),
            ("--controller-listen", Listener::Controller),
            ("--admin-listen", Listener::Admin),
        ] {
            arguments.retain(|argument| !argument.starts_with(flag));
            arguments.push(format!("{flag}={}", at(behind, listener)));
        }
        None
    }

    fn started(&self, node: NodeId, pid: u32) -> Result<(), ClusterError> {
        self.callers.register(node, pid);
        let noted = ledger::note(&ledger::beside(&self.journal), pid);
        noted.map_err(|error| refused("recording the broker's process id", node, error))
    }

    async fn agent(&self, id: NodeId, request: &AgentCommand) -> Result<AgentReply, ClusterError> {
        Ok(self.execute(id, request).await)
    }

    async fn reach(&self, node: &Node, to: Listener, limit: Duration) -> Option<Duration> {
        let to = at(node.ip, to);
        let (path, address) = self.path(End::Clients, to).ok()?;
        let result = probe::probe(path, address, to, limit, None).await;
        result.connect_us.map(Duration::from_micros)
    }
}
