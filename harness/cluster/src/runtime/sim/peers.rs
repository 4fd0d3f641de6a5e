//! Request faults between simulated brokers. A Kafka proxy takes over each machine's replication
//! port, so the rules of other faults apply to it as they would to the broker.

use std::io;
use std::net::SocketAddr;

use broker_runtime::sim::process::on_machine;
use harness_kafka::wire::peers::PeerProxy;
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::{NodeId, Ports};

use super::{SimCluster, address_of};
use crate::runtime::lock;

/// The broker's replication port behind the proxy.
const BEHIND: u16 = 19_093;

impl SimCluster {
    /// Puts a proxy in front of every replication listener, before the brokers start.
    pub async fn proxy_replication(&self) -> io::Result<()> {
        for (node, machine) in &self.machines {
            let at = |port| SocketAddr::from((address_of(*node), port));
            let open = async {
                let listener = broker_runtime::net::bind(at(Ports::REFERENCE.replication)).await?;
                PeerProxy::on(listener, Some(at(BEHIND)))
            };
            let proxy = on_machine(address_of(*node), open).await?;
            lock(machine).listen_for_followers_at(at(BEHIND));
            lock(&self.peer_proxies).insert(*node, proxy);
        }
        Ok(())
    }

    /// Executes the proxy's part of an agent's command, and adds its counters to the response.
    pub(super) fn tell_proxy(&self, node: NodeId, command: &AgentCommand, reply: &mut AgentReply) {
        let proxies = lock(&self.peer_proxies);
        let proxy = proxies.get(&node);
        match (command, proxy) {
            (AgentCommand::Intercept(intercept), _) => {
                let port = intercept.at.port();
                let begun = match proxy.filter(|proxy| proxy.address().port() == port) {
                    Some(proxy) => proxy.begin(intercept),
                    None => Err(format!("port {port} does not speak Kafka's protocol")),
                };
                (reply.ok, reply.error) = (begun.is_ok(), begun.err());
            }
            (AgentCommand::Heal { tag }, Some(proxy)) => proxy.end(tag.as_deref()),
            _ => {}
        }
        reply
            .rules
            .extend(proxy.into_iter().flat_map(PeerProxy::counters));
    }
}
