//! Executes the nemesis agent's commands on the links between plain processes.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::join_all;
use nemesis_core::agent::intercept::Intercept;
use nemesis_core::agent::pressure::{self, Pressure};
use nemesis_core::agent::{AgentCommand, AgentReply, Impair, Press, Probe, Strain};
use nemesis_core::{Listener, NodeId, Ports};

use super::links::{End, Order};
use super::probe::{self, Path};
use super::{LISTENERS, Loopback, address};
use crate::runtime::lock;

/// CPU and memory that faults are consuming, by node.
pub type Taken = Mutex<Vec<(NodeId, Pressure)>>;

impl Loopback {
    pub(super) async fn execute(&self, node: NodeId, command: &AgentCommand) -> AgentReply {
        let done = self.dispatch(node, command).await;
        let (mut rules, held) = self.links.status(node);
        rules.extend(self.peers.counters(node));
        match done {
            Ok(mut reply) => {
                reply.ok = true;
                reply.rules = rules;
                reply.held = held;
                reply
            }
            Err(error) => AgentReply {
                error: Some(error),
                rules,
                ..AgentReply::default()
            },
        }
    }

    async fn dispatch(&self, node: NodeId, command: &AgentCommand) -> Result<AgentReply, String> {
        let mut reply = AgentReply::default();
        let order = match command {
            AgentCommand::Cut(cut) => (&cut.tag, self.cut(cut)?),
            AgentCommand::Delay(delay) => {
                let ms = |ms: u32| Duration::from_millis(ms.into());
                let order = Order::Delay {
                    ports: delay.ports.clone(),
                    peers: self.ends(&delay.peers)?,
                    inbound: ms(delay.inbound_ms),
                    outbound: ms(delay.outbound_ms),
                };
                (&delay.tag, order)
            }
            AgentCommand::Impair(impair) => (&impair.tag, self.impair(impair)?),
            AgentCommand::Silence(_) => {
                let why = "power loss needs disk faults: use --runtime docker or namespaces";
                return Err(why.to_owned());
            }
            AgentCommand::Reset(ports) => {
                let peers = self.ends(&ports.peers)?;
                let ports_of = ports.ports.clone();
                let order = Order::Reset {
                    ports: ports_of,
                    peers,
                };
                (&ports.tag, order)
            }
            AgentCommand::Strand(ports) => {
                let peers = self.ends(&ports.peers)?;
                let routes = self.links.open_connections(node, &ports.ports, &peers);
                (&ports.tag, Order::HalfOpen { routes })
            }
            AgentCommand::Heal { tag } => {
                self.links.heal(node, tag.as_deref());
                self.release(node, tag.as_deref());
                self.peers.end(node, tag.as_deref());
                return Ok(reply);
            }
            AgentCommand::Intercept(it) => return self.intercept(node, it).await.map(|()| reply),
            AgentCommand::Status => return Ok(reply),
            AgentCommand::Fetches(it) => {
                return Ok(AgentReply::reporting(self.peers.fetches(node, &it.topics)));
            }
            AgentCommand::HttpPoints(_) | AgentCommand::ProcessCounters(_) => {
                return Err(format!("`{}` needs a real agent", command.name()));
            }
            AgentCommand::Probe(order) => {
                reply.probes = self.probe_all(node, order).await?;
                return Ok(reply);
            }
            AgentCommand::Flood(order) => {
                let (path, address) = self.path(End::Node(node), order.to)?;
                reply.probes = vec![probe::flood(path, address, order).await];
                return Ok(reply);
            }
            AgentCommand::Press(order) => return self.press(node, order).map(|()| reply),
            AgentCommand::Strain => {
                reply.strain = Some(self.measure_pressure(node).await?);
                return Ok(reply);
            }
        };
        let (tag, order) = order;
        self.links.execute(node, tag, order);
        Ok(reply)
    }

    async fn intercept(&self, node: NodeId, command: &Intercept) -> Result<(), String> {
        let (ports, peers) = (vec![command.at.port()], self.ends(&command.peers)?);
        let behind = SocketAddr::from((address(self.number, 1, node), ports[0]));
        self.peers.begin(node, behind, command).await?;
        // The peers reconnect through the proxy.
        self.links
            .execute(node, &command.tag, Order::Reset { ports, peers });
        self.links.heal(node, Some(&command.tag));
        Ok(())
    }

    fn cut(&self, cut: &nemesis_core::agent::Cut) -> Result<Order, String> {
        Ok(Order::Cut {
            from: self.ends(&cut.from)?,
            spare: cut.spare.clone(),
            only: cut.only.clone(),
        })
    }

    fn impair(&self, impair: &Impair) -> Result<Order, String> {
        let manner = impair.manner;
        if manner.loss_percent > 0 || manner.reorder_percent > 0 {
            let why = "`loss` and `reorder` act on packets, so they need --runtime docker or \
                       namespaces";
            return Err(why.to_owned());
        }
        Ok(Order::Impair {
            peers: self.ends(&impair.peers)?,
            spare: impair.spare.clone(),
            manner,
        })
    }

    fn node_at(&self, ip: Ipv4Addr) -> Result<NodeId, String> {
        let node = self.nodes.iter().find(|node| node.ip == ip);
        Ok(node.ok_or(format!("no node has the address {ip}"))?.id)
    }

    /// Maps addresses to link ends.
    fn ends(&self, addresses: &[Ipv4Addr]) -> Result<Vec<End>, String> {
        let end = |address: &Ipv4Addr| {
            if *address == Ipv4Addr::LOCALHOST {
                return Ok(End::Clients);
            }
            self.node_at(*address).map(End::Node)
        };
        addresses.iter().map(end).collect()
    }

    /// The path and the real address by which `from` reaches the advertised address `to`.
    pub(super) fn path(&self, from: End, to: SocketAddrV4) -> Result<(Path, SocketAddr), String> {
        let node = self.node_at(*to.ip())?;
        let is_proxied = LISTENERS
            .iter()
            .any(|l| Ports::REFERENCE.of(*l) == to.port());
        if !is_proxied || from == End::Node(node) {
            let behind = SocketAddr::from((address(self.number, 1, node), to.port()));
            return Ok((Path::Direct, behind));
        }
        let proxy = Path::LinkProxy(self.tickets.clone(), from);
        Ok((proxy, SocketAddr::V4(to)))
    }

    async fn probe_all(
        &self,
        node: NodeId,
        order: &Probe,
    ) -> Result<Vec<nemesis_core::agent::ProbeResult>, String> {
        let limit = Duration::from_millis(order.timeout_ms.max(1).into());
        let mut all = Vec::with_capacity(order.to.len());
        for to in &order.to {
            let (path, address) = self.path(End::Node(node), *to)?;
            all.push(probe::probe(
                path,
                address,
                *to,
                limit,
                order.say.as_deref(),
            ));
        }
        Ok(join_all(all).await)
    }

    fn press(&self, node: NodeId, order: &Press) -> Result<(), String> {
        let mut taken = lock(&self.taken);
        let same = |(at, pressed): &(NodeId, Pressure)| *at == node && pressed.tag == order.tag;
        if taken.iter().any(same) {
            return Ok(());
        }
        let pressed = Pressure::begin(&order.tag, order.threads_per_cpu, order.mib);
        taken.push((node, pressed.map_err(|error| error.to_string())?));
        Ok(())
    }

    /// Releases the CPU and memory that a node's faults consume.
    fn release(&self, node: NodeId, tag: Option<&str>) {
        let mut taken = lock(&self.taken);
        let mine = |(at, pressed): &(NodeId, Pressure)| {
            *at == node && tag.is_none_or(|tag| pressed.tag == tag)
        };
        taken.retain(|pressed| !mine(pressed));
    }

    async fn measure_pressure(&self, node: NodeId) -> Result<Strain, String> {
        let stretch = tokio::task::spawn_blocking(pressure::stretch).await;
        let stretch = stretch.map_err(|error| error.to_string())?;
        let mut strain = Strain {
            stretch: stretch.map_err(|error| error.to_string())?,
            ..Strain::default()
        };
        let taken = lock(&self.taken);
        for (_, pressed) in taken.iter().filter(|(at, _)| *at == node) {
            let (threads, mib) = pressed.taken();
            strain.threads += threads;
            strain.mib += mib;
        }
        Ok(strain)
    }
}

/// The address of a listener at `ip`.
pub fn at(ip: Ipv4Addr, listener: Listener) -> SocketAddrV4 {
    SocketAddrV4::new(ip, Ports::REFERENCE.of(listener))
}
