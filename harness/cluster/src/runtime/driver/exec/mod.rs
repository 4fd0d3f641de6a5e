//! The agents of a `driver.toml` with `exec`: one resident agent on each node.
//!
//! [`install`] puts the agent on a node, and [`session`] talks to it. An agent that exits, as it
//! does with its pod, is started again.

mod install;
pub(super) mod session;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use nemesis_core::NodeId;
use nemesis_core::agent::serve::{self, Greeting, LEASE};
use nemesis_core::agent::{AgentCommand, AgentReply};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use self::session::Session;
use super::NodeNetwork;
use super::file::NodeEntry;
use super::network::{ExecSettings, ipv4};
use super::shell::{Shell, variables};
use crate::runtime::lock;

const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// How long a command waits for an agent that is being started again.
const RESTART_TIMEOUT: Duration = Duration::from_secs(15);

/// Starts agents.
#[derive(Clone, Debug)]
pub(super) struct Exec {
    pub settings: ExecSettings,
    pub shell: Shell,
}

/// A running agent, and what it found on its node.
#[derive(Debug)]
struct Agent {
    session: Session,
    greeting: Greeting,
    network: NodeNetwork,
}

/// A node's agent, or why there is none at the moment.
type Current = Result<Arc<Agent>, String>;

impl Exec {
    /// Starts a node's agent. Another agent there is waited for until `deadline`.
    async fn start(&self, node: &NodeEntry, deadline: Instant) -> Result<Agent, String> {
        let failed = |why| format!("`exec` on broker {}: {why}", node.id);
        let advertised = ipv4(&node.address).await.map_err(failed)?;
        let ports = self.settings.ports_of(node.id, advertised.port());
        let mut arguments = format!("{} --broker-port={}", serve::COMMAND, ports.client);
        for port in &self.settings.spare_ports {
            arguments.push_str(&format!(" --spare={port}"));
        }
        let (session, greeting) = loop {
            let command = format!("{} sh", self.settings.command.trim_end());
            let child = self
                .shell
                .pipe(&command, &variables(node))
                .map_err(failed)?;
            let program = self.settings.agent.as_deref();
            let started = install::start(child, program, &arguments, self.shell.limit).await;
            let (pipes, greeting) = started.map_err(failed)?;
            if !greeting.occupied {
                break (Session::new(pipes), greeting);
            }
            if Instant::now() >= deadline {
                return Err(failed(
                    "another agent runs in that network namespace: `exec` must lead each broker \
                     to its own, and no other run may use the cluster"
                        .to_owned(),
                ));
            }
            sleep(RETRY_BACKOFF).await;
        };
        let address = match (self.settings.peer_address(node.id), &greeting.addresses[..]) {
            (Some(host), _) => *ipv4(&format!("{host}:0")).await.map_err(failed)?.ip(),
            (None, [only]) => *only,
            (None, _) => *advertised.ip(),
        };
        Ok(Agent {
            session,
            greeting,
            network: NodeNetwork::new(address, ports),
        })
    }

    /// Starts a node's agent again whenever it exits.
    async fn supervise(self, node: NodeEntry, current: watch::Sender<Current>) {
        loop {
            let agent = current.borrow().clone();
            match agent {
                Ok(agent) => {
                    let why = agent.session.ended().await;
                    let id = node.id;
                    note!(
                        FaultCutShort,
                        "the agent on broker {id} exited, which ended its faults; restarting it: \
                         {why}"
                    );
                    current.send_modify(|it| *it = Err(why));
                }
                Err(_) => sleep(RETRY_BACKOFF).await,
            }
            let started = self.start(&node, Instant::now()).await;
            current.send_modify(|it| *it = started.map(Arc::new));
        }
    }

    /// Removes the rules that a killed agent left on a node, and returns their number.
    pub async fn clean(&self, node: &NodeEntry) -> Result<usize, String> {
        // An agent that still runs heals when its lease ends.
        let agent = self.start(node, Instant::now() + LEASE * 3 / 2).await?;
        agent.session.close().await;
        agent.check_filter(node.id)?;
        Ok(agent.greeting.removed)
    }
}

impl Agent {
    fn check_filter(&self, id: u32) -> Result<(), String> {
        match &self.greeting.filter_error {
            None => Ok(()),
            Some(why) => Err(format!(
                "the agent on broker {id} cannot use nftables: {why}; it needs CAP_NET_ADMIN, as \
                 from `sudo` at the end of `exec`, and a kernel with nf_tables"
            )),
        }
    }
}

#[derive(Debug)]
struct Supervised {
    current: watch::Receiver<Current>,
    supervisor: JoinHandle<()>,
    /// As first seen, for the time in which the node has no agent.
    network: NodeNetwork,
}

/// The agents of one run.
#[derive(Debug, Default)]
pub(super) struct Agents {
    nodes: Mutex<BTreeMap<NodeId, Supervised>>,
    clients: Mutex<Vec<Ipv4Addr>>,
}

impl Agents {
    /// Starts an agent on each node. With `for_links`, checks that they can apply network faults.
    pub async fn start(
        &self,
        exec: &Exec,
        nodes: &[NodeEntry],
        for_links: bool,
    ) -> Result<(), String> {
        let started = nodes.iter().map(|node| exec.start(node, Instant::now()));
        let agents = try_join_all(started).await?;
        if for_links {
            for (node, agent) in nodes.iter().zip(&agents) {
                agent.check_filter(node.id)?;
            }
            let clients = client_addresses(&exec.settings, nodes).await?;
            let addresses = agents.iter().map(|agent| agent.network.address);
            let ids = nodes.iter().map(|node| node.id);
            check_addresses(&Vec::from_iter(ids.zip(addresses)), &clients)?;
            *lock(&self.clients) = clients;
        }
        for (node, agent) in nodes.iter().zip(agents) {
            let (id, removed, network) = (node.id, agent.greeting.removed, agent.network);
            if removed > 0 {
                notice!("removed the rules that a killed agent left on broker {id} ({removed})");
            }
            let (sender, current) = watch::channel(Ok(Arc::new(agent)));
            let supervised = Supervised {
                current,
                supervisor: tokio::spawn(exec.clone().supervise(node.clone(), sender)),
                network,
            };
            lock(&self.nodes).insert(NodeId(id), supervised);
        }
        Ok(())
    }

    pub async fn send(&self, node: NodeId, request: &AgentCommand) -> Result<AgentReply, String> {
        let current = lock(&self.nodes).get(&node).map(|it| it.current.clone());
        let mut current = current.ok_or("this node has no agent")?;
        // After the timeout, the reason is in `current`.
        drop(timeout(RESTART_TIMEOUT, current.wait_for(Result::is_ok)).await);
        let agent = current.borrow().clone()?;
        agent.session.send(request).await
    }

    pub fn network(&self, node: NodeId) -> Option<NodeNetwork> {
        let nodes = lock(&self.nodes);
        let node = nodes.get(&node)?;
        let current = node.current.borrow();
        Some(current.as_ref().map_or(node.network, |it| it.network))
    }

    pub fn client_addresses(&self) -> Vec<Ipv4Addr> {
        lock(&self.clients).clone()
    }

    /// Ends the agents, which heal everything first.
    pub async fn stop(&self) {
        let nodes = std::mem::take(&mut *lock(&self.nodes));
        let stop = |node: Supervised| async move {
            node.supervisor.abort();
            let agent = node.current.borrow().clone();
            if let Ok(agent) = agent {
                agent.session.close().await;
            }
        };
        join_all(nodes.into_values().map(stop)).await;
    }
}

/// Those that the file names, or else this machine's source addresses towards the brokers.
async fn client_addresses(
    settings: &ExecSettings,
    nodes: &[NodeEntry],
) -> Result<Vec<Ipv4Addr>, String> {
    let mut addresses = settings.client_addresses.clone();
    for node in nodes
        .iter()
        .filter(|_| settings.client_addresses.is_empty())
    {
        let to = ipv4(&node.address).await?;
        let source = source_towards(to).map_err(|error| format!("no route to {to}: {error}"))?;
        if let IpAddr::V4(source) = source {
            addresses.push(source);
        }
    }
    addresses.sort_unstable();
    addresses.dedup();
    Ok(addresses)
}

/// Connecting a UDP socket selects a route, and sends nothing.
fn source_towards(to: SocketAddrV4) -> std::io::Result<IpAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    socket.connect(to)?;
    Ok(socket.local_addr()?.ip())
}

/// Rules tell nodes and clients apart by their addresses alone.
fn check_addresses(nodes: &[(u32, Ipv4Addr)], clients: &[Ipv4Addr]) -> Result<(), String> {
    for (at, (id, address)) in nodes.iter().enumerate() {
        if let Some((other, _)) = nodes[..at].iter().find(|(_, it)| it == address) {
            return Err(format!(
                "brokers {other} and {id} both have the address {address}; give each [[node]] \
                 the `peer-address` at which the other brokers reach it"
            ));
        }
        if clients.contains(address) {
            return Err(format!(
                "the clients have the address of broker {id}, {address}, so a fault would hit \
                 both; run the harness on another machine, or set `client-addresses`"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_and_clients_need_addresses_of_their_own() {
        let ip = |last| Ipv4Addr::new(10, 0, 0, last);
        let nodes = [(1, ip(1)), (2, ip(2))];
        assert_eq!(check_addresses(&nodes, &[ip(9)]), Ok(()));
        let why = check_addresses(&nodes, &[ip(2)]).unwrap_err();
        assert!(why.contains("address of broker 2"), "{why}");
        let why = check_addresses(&[(1, ip(1)), (7, ip(1))], &[]).unwrap_err();
        assert!(why.contains("brokers 1 and 7"), "{why}");
    }
}
