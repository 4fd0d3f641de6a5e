//! Translates the addresses in commands to the agent.
//!
//! Faults know a node by one fixed address: the one that it had when the run began. A container
//! has an address on each of its networks, and may get others when it restarts.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};

use nemesis_core::agent::{AgentCommand, AgentReply, ProbeResult};

/// A container's addresses, by network.
pub type Addresses = BTreeMap<String, Ipv4Addr>;

/// The current addresses of all nodes, by their fixed addresses.
#[derive(Clone, Debug, Default)]
pub struct AddressBook(pub BTreeMap<Ipv4Addr, Addresses>);

impl AddressBook {
    /// The addresses under which the node `from` sees `peer`. Those of clients are unchanged.
    fn seen_from(&self, from: Ipv4Addr, peer: Ipv4Addr) -> Vec<Ipv4Addr> {
        let (Some(ours), Some(theirs)) = (self.0.get(&from), self.0.get(&peer)) else {
            return vec![peer];
        };
        let shared = theirs.iter().filter(|(name, _)| ours.contains_key(*name));
        match Vec::from_iter(shared.map(|(_, ip)| *ip)) {
            none if none.is_empty() => vec![theirs.values().next().copied().unwrap_or(peer)],
            shared => shared,
        }
    }

    /// Sends a command to the agent of the node `at`, and translates it and its reply.
    pub async fn send(
        &self,
        at: Ipv4Addr,
        command: &AgentCommand,
        agent: impl AsyncFnOnce(AgentCommand) -> Result<AgentReply, String>,
    ) -> Result<AgentReply, String> {
        let mut reply = agent(self.translate(at, command)).await?;
        if let AgentCommand::Probe(probe) = command {
            reply.probes = self.results(at, &probe.to, reply.probes);
        }
        Ok(reply)
    }

    /// The command for the agent of the node `at`. A probe goes over every shared network.
    fn translate(&self, at: Ipv4Addr, command: &AgentCommand) -> AgentCommand {
        let sockets = |to: &SocketAddrV4| {
            let (addresses, port) = (self.seen_from(at, *to.ip()), to.port());
            Vec::from_iter(addresses.into_iter().map(|ip| SocketAddrV4::new(ip, port)))
        };
        let mut command = command.clone();
        let peers = match &mut command {
            AgentCommand::Cut(it) => &mut it.from,
            AgentCommand::Silence(it) => &mut it.peers,
            AgentCommand::Delay(it) => &mut it.peers,
            AgentCommand::Impair(it) => &mut it.peers,
            AgentCommand::Reset(it) | AgentCommand::Strand(it) => &mut it.peers,
            AgentCommand::Intercept(it) => {
                it.at = sockets(&it.at)[0];
                &mut it.peers
            }
            AgentCommand::Probe(it) => {
                it.to = it.to.iter().flat_map(sockets).collect();
                return command;
            }
            AgentCommand::Flood(it) => {
                it.to = sockets(&it.to)[0];
                return command;
            }
            _ => return command,
        };
        *peers = Vec::from_iter(peers.iter().flat_map(|peer| self.seen_from(at, *peer)));
        command
    }

    /// Reduces the results of a translated probe to one for each address in `to`: the one that got
    /// furthest, so that a link counts as cut only if it is cut on every network.
    fn results(
        &self,
        at: Ipv4Addr,
        to: &[SocketAddrV4],
        all: Vec<ProbeResult>,
    ) -> Vec<ProbeResult> {
        let mut all = all.into_iter();
        let progress = |it: &ProbeResult| {
            let connected = it.connect_us.is_some();
            (it.answer_us.is_some(), connected, !it.is_too_late())
        };
        let best = |to: &SocketAddrV4| {
            let results = all.by_ref().take(self.seen_from(at, *to.ip()).len());
            let best = results.max_by_key(progress)?;
            Some(ProbeResult { to: *to, ..best })
        };
        to.iter().filter_map(best).collect()
    }
}

#[cfg(test)]
mod tests {
    use nemesis_core::agent::intercept::Intercept;
    use nemesis_core::agent::{Probe, Silence};

    use super::*;

    fn ip(network: u8, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, network, host)
    }

    /// Node 3 has moved to .7, and is also on a network that node 2 is not on.
    fn book() -> AddressBook {
        let on = |networks: &[u8], host| {
            Addresses::from_iter(networks.iter().map(|it| (it.to_string(), ip(*it, host))))
        };
        let all = [(ip(1, 2), on(&[1, 2], 2)), (ip(1, 3), on(&[1, 2, 3], 7))];
        AddressBook(all.into())
    }

    #[test]
    fn rules_name_the_current_addresses_on_shared_networks() {
        let silence = |peers| {
            let tag = "f1".to_owned();
            AgentCommand::Silence(Silence { tag, peers })
        };
        assert_eq!(
            book().translate(ip(1, 2), &silence(vec![ip(1, 1), ip(1, 3)])),
            silence(vec![ip(1, 1), ip(1, 7), ip(2, 7)])
        );
    }

    #[test]
    fn a_link_that_is_open_on_one_network_is_open() {
        let to = vec![SocketAddrV4::new(ip(1, 3), 9093)];
        let probe = AgentCommand::Probe(Probe {
            to: to.clone(),
            timeout_ms: 1,
            say: None,
        });
        let AgentCommand::Probe(sent) = book().translate(ip(1, 2), &probe) else {
            panic!("it stays a probe");
        };
        let mut results = Vec::from_iter(sent.to.into_iter().map(ProbeResult::new));
        results[0].error = Some("refused".to_owned());
        results[1].error = Some("timeout".to_owned());
        let results = book().results(ip(1, 2), &to, results);
        assert_eq!(results.len(), 1);
        assert_eq!((results[0].to, results[0].is_too_late()), (to[0], false));
    }

    #[test]
    fn the_proxy_gets_the_current_addresses() {
        let intercept = |own, peers| {
            let at = SocketAddrV4::new(own, 9093);
            AgentCommand::Intercept(Intercept::new("f1".to_owned(), at, peers, String::new()))
        };
        assert_eq!(
            book().translate(ip(1, 3), &intercept(ip(1, 3), vec![ip(1, 2)])),
            intercept(ip(1, 7), vec![ip(1, 2), ip(2, 2)])
        );
    }
}
