//! Passes the connections between nodes through their agents' proxies for a whole run.
//!
//! Diverting a connection resets it. So this is done before the clients start, and a hold then
//! resets none. The proxy of an object store also sees the points of every request.

use std::net::SocketAddrV4;

use nemesis_core::agent::AgentCommand;
use nemesis_core::agent::intercept::Intercept;
use nemesis_core::hold::{HeldRequest, Hold};
use nemesis_core::http::{HttpEffect, HttpFault, HttpRequests};
use nemesis_core::wire::Request;
use nemesis_core::{Action, Cluster, Listener, NodeId, Schedule, Service};
use serde_json::{Value as Json, json};

/// The listeners that have been diverted, each with the tag of its rules.
#[derive(Default)]
pub(crate) struct Proxies {
    diverted: Vec<(NodeId, String)>,
    /// Whether a service's HTTP requests are among them.
    pub sees_http: bool,
}

impl Proxies {
    /// Diverts what the faults of a schedule need. A listener that refuses is left to the fault,
    /// which reports the reason.
    pub async fn start(cluster: &dyn Cluster, schedule: &Schedule) -> Self {
        let mut proxies = Self::default();
        let actions = || schedule.faults.iter().map(|fault| &fault.action);
        let services = ports_of_services(cluster);

        for listener in [Listener::Replication, Listener::Controller] {
            if !actions().any(|action| holds_at(action, listener)) {
                continue;
            }
            let of_broker = |node| Some((node, cluster.endpoint(node, listener).ok()?));
            let mut receivers = Vec::from_iter(cluster.nodes().into_iter().filter_map(of_broker));
            if listener == Listener::Controller {
                receivers.extend(&services);
            }
            for (node, at) in receivers {
                proxies.divert(cluster, node, at, idle_hold()).await;
            }
        }

        if actions().any(|action| action.kind().is_at_points()) {
            for (node, at) in services {
                let diverted = proxies.divert(cluster, node, at, idle_http_fault()).await;
                proxies.sees_http |= diverted.is_some();
            }
        }
        proxies
    }

    async fn divert(
        &mut self,
        cluster: &dyn Cluster,
        node: NodeId,
        at: SocketAddrV4,
        fault: Json,
    ) -> Option<()> {
        let services = cluster.services().into_iter().map(|service| service.node);
        let senders = cluster.nodes().into_iter().chain(services);
        let mut peers = Vec::from_iter(senders.filter_map(|sender| cluster.address(sender).ok()));
        // The proxy's own connections come from the node's address.
        peers.retain(|peer| peer != at.ip());
        if peers.is_empty() || at.port() == 0 {
            return None;
        }
        let tag = format!("proxy{}", at.port());
        self.diverted.push((node, tag.clone()));
        let command = AgentCommand::Intercept(Intercept::new(tag, at, peers, fault.to_string()));
        let reply = cluster.agent(node, &command).await.ok()?;
        reply.ok.then_some(())
    }

    /// Lets new connections bypass the proxies again.
    pub async fn end(self, cluster: &dyn Cluster) {
        for (node, tag) in self.diverted {
            // Rules that stay affect no request, and end with the cluster.
            let heal = AgentCommand::Heal { tag: Some(tag) };
            let _ = cluster.agent(node, &heal).await;
        }
    }
}

fn ports_of_services(cluster: &dyn Cluster) -> Vec<(NodeId, SocketAddrV4)> {
    let port_of = |service: Service| {
        let address = cluster.address(service.node).ok()?;
        let port = service.port.filter(|_| service.is_drawn)?;
        Some((service.node, SocketAddrV4::new(address, port)))
    };
    cluster.services().into_iter().filter_map(port_of).collect()
}

fn holds_at(action: &Action, listener: Listener) -> bool {
    match action {
        Action::HoldRequest { held, .. } | Action::HoldResponse { held, .. } => {
            held.request.listener() == listener
        }
        _ => false,
    }
}

/// A hold that lets every request pass.
fn idle_hold() -> Json {
    let mut held = HeldRequest::new(Request::WriteTxnMarkers);
    held.skip = u32::MAX;
    json!(Hold::new(&held, None, None))
}

/// An HTTP fault that affects no request.
fn idle_http_fault() -> Json {
    json!(HttpFault::new(
        HttpRequests::new(0),
        HttpEffect::DropResponse
    ))
}
