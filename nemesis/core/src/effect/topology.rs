//! The nodes and ports of a running cluster: brokers and supporting services, which may have
//! different ports on each node, or one port for several listeners.

use std::net::{Ipv4Addr, SocketAddrV4};

use serde_json::{Value, json};

use super::{Context, Failure};
use crate::node::{Listener, NodeId};
use crate::service::Service;

/// Stands in for the port of a service that has none. A refused connection still shows that packets
/// pass both ways.
const CLOSED_PORT: u16 = 1;

impl Context {
    /// Returns the service that runs on a node, or `None` for a broker.
    pub fn service(&self, node: NodeId) -> Option<Service> {
        let mut services = self.cluster.services().into_iter();
        services.find(|service| service.node == node)
    }

    pub fn is_service(&self, node: NodeId) -> bool {
        self.service(node).is_some()
    }

    pub(crate) fn service_nodes(&self) -> Vec<NodeId> {
        let services = self.cluster.services();
        services.iter().map(|service| service.node).collect()
    }

    /// Whether the node is held to the reference broker's promises about exits and disk errors.
    pub fn is_reference(&self, node: NodeId) -> bool {
        !self.foreign && !self.is_service(node)
    }

    /// The name of a service's instance: `zookeeper`, or `zookeeper-2` if there are several.
    fn service_name(&self, node: NodeId) -> Option<String> {
        let name = self.service(node)?.name;
        let mut instances = self.cluster.services();
        instances.retain(|other| other.name == name);
        let at = instances.iter().position(|other| other.node == node)?;
        Some(match instances.len() {
            1 => name,
            _ => format!("{name}-{}", at + 1),
        })
    }

    /// A node as the history lists it: a broker's id, or a service's name.
    pub fn label(&self, node: NodeId) -> Value {
        self.service_name(node).map_or(json!(node), Value::String)
    }

    /// Replaces the node numbers of services in a message by their names.
    pub(crate) fn with_names(&self, text: &str) -> String {
        let rename = |text: String, node: NodeId| match self.service_name(node) {
            Some(name) => {
                let text = text.replace(&format!("{node:#}"), &name);
                text.replace(&node.to_string(), &name)
            }
            None => text,
        };
        let services = self.service_nodes().into_iter();
        services.fold(text.to_owned(), rename)
    }

    /// The address of a broker's listener. For a service, every listener stands for its port.
    pub fn endpoint(&self, node: NodeId, listener: Listener) -> Result<SocketAddrV4, Failure> {
        let Some(service) = self.service(node) else {
            return Ok(self.cluster.endpoint(node, listener)?);
        };
        let port = service.port.unwrap_or(CLOSED_PORT);
        Ok(SocketAddrV4::new(self.cluster.address(node)?, port))
    }

    /// The distinct ports of some listeners on some nodes.
    pub fn ports(&self, nodes: &[NodeId], listeners: &[Listener]) -> Result<Vec<u16>, Failure> {
        let mut ports = Vec::new();
        for node in nodes {
            for listener in listeners {
                let port = self.endpoint(*node, *listener)?.port();
                if !ports.contains(&port) {
                    ports.push(port);
                }
            }
        }
        Ok(ports)
    }

    /// Whether one of `others` has the port of `listener` on this node, so that rules can tell
    /// their traffic apart only by the peer's address.
    pub(crate) fn shares_port(
        &self,
        node: NodeId,
        listener: Listener,
        others: &[Listener],
    ) -> bool {
        let port = |listener| self.endpoint(node, listener).ok().map(|it| it.port());
        let own = port(listener);
        own.is_some() && others.iter().any(|other| port(*other) == own)
    }

    /// The other brokers, followed by the other services.
    fn others(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let all = self.cluster.nodes().into_iter().chain(self.service_nodes());
        all.filter(move |other| *other != node)
    }

    /// The addresses of all other brokers and services.
    pub(crate) fn other_addresses(&self, node: NodeId) -> Result<Vec<Ipv4Addr>, Failure> {
        let addresses = self.others(node).map(|other| self.cluster.address(other));
        Ok(addresses.collect::<Result<_, _>>()?)
    }

    /// The addresses of the clients, and of all other brokers and services.
    pub fn peers_of(&self, node: NodeId) -> Result<Vec<Ipv4Addr>, Failure> {
        let mut addresses = self.cluster.client_addresses();
        addresses.extend(self.other_addresses(node)?);
        Ok(addresses)
    }

    /// Returns the node from which to measure this one: a broker if possible, or else a service.
    /// A node without one is measured from the clients' side.
    pub fn neighbor(&self, node: NodeId) -> Option<NodeId> {
        self.others(node).next()
    }
}
