//! Where a node is in the network.

use std::net::{Ipv4Addr, SocketAddr};

use nemesis::{Listener, NodeId, Ports};

/// One node's place in the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    /// Which.
    pub id: NodeId,
    /// Its address among the nodes.
    pub ip: Ipv4Addr,
    /// Where clients outside reach its client listener.
    pub client: SocketAddr,
    /// Where its admin listener is reached from outside.
    pub admin: SocketAddr,
}

impl Node {
    /// A node that is reached from outside at its own address.
    pub fn direct(id: NodeId, ip: Ipv4Addr) -> Self {
        let at = |listener| SocketAddr::from((ip, Ports::REFERENCE.of(listener)));
        Self {
            id,
            ip,
            client: at(Listener::Client),
            admin: at(Listener::Admin),
        }
    }
}
