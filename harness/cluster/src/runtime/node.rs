//! A node's network addresses.

use std::net::{Ipv4Addr, SocketAddr};

use nemesis_core::{Listener, NodeId, Ports};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: NodeId,
    /// The address that other nodes use.
    pub ip: Ipv4Addr,
    /// The client listener, as reached from outside the cluster.
    pub client: SocketAddr,
    /// The admin listener, as reached from outside the cluster.
    pub admin: SocketAddr,
    /// The ports at `ip`; `None` if only the client listener is known.
    pub ports: Option<Ports>,
}

impl Node {
    /// A node that is reached from outside at its own address.
    pub fn direct(id: NodeId, ip: Ipv4Addr) -> Self {
        Self::at(id, ip, Ports::REFERENCE)
    }

    /// [`Node::direct`] for a broker with other ports.
    pub fn at(id: NodeId, ip: Ipv4Addr, ports: Ports) -> Self {
        let at = |listener| SocketAddr::from((ip, ports.of(listener)));
        Self {
            id,
            ip,
            client: at(Listener::Client),
            admin: at(Listener::Admin),
            ports: Some(ports),
        }
    }
}
