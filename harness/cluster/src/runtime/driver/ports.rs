//! Tells the roles of the brokers' ports from a survey of the containers' sockets, because a
//! Compose file or a pod may declare only the client port.
//!
//! The evidence is the APIs that a port advertises, and which containers are connected to it. A
//! role without evidence stays unknown, and the faults that need it are refused.
//!
//! The replication port serves Fetch but not Produce, or is the only Kafka port to which other
//! brokers are connected, or is Apache Kafka's only listener besides the clients'. The controller
//! port serves KRaft's Vote, or is ZooKeeper's, or is the only other port in use between brokers.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};

use nemesis_core::Ports;
use nemesis_core::agent::sidecar::Survey;

const PRODUCE: i16 = 0;
const FETCH: i16 = 1;
/// Only Apache Kafka with ZooKeeper has it.
const LEADER_AND_ISR: i16 = 4;
const VOTE: i16 = 52;
/// A broker of Apache Kafka with KRaft has it.
const DESCRIBE_QUORUM: i16 = 55;

/// A container or a pod.
#[derive(Clone, Debug, Default)]
pub struct Host {
    pub name: String,
    /// Its service in a Compose file, or its workload in Kubernetes.
    pub service: String,
    pub addresses: Vec<Ipv4Addr>,
}

impl Host {
    fn has(&self, address: Ipv4Addr) -> bool {
        self.addresses.contains(&address)
    }
}

/// A host with its sockets.
pub struct Surveyed {
    pub host: Host,
    pub survey: Survey,
    /// The client port inside the container, for a broker.
    pub client: Option<u16>,
    /// The environment and the arguments, for a broker.
    pub settings: Vec<String>,
}

impl Surveyed {
    fn ports_with(&self, wanted: impl Fn(&[i16]) -> bool) -> Vec<u16> {
        let matching = self.survey.listeners.iter().filter(|it| wanted(&it.1));
        matching.map(|it| it.0).collect()
    }

    fn listens_at(&self, port: u16) -> bool {
        self.survey.listeners.iter().any(|it| it.0 == port)
    }

    fn advertises(&self, key: i16) -> bool {
        !self.ports_with(|keys| keys.contains(&key)).is_empty()
    }

    /// The port of a KRaft controller.
    pub fn kraft_port(&self) -> Option<u16> {
        let ports = self.ports_with(|keys| keys.contains(&VOTE) && !keys.contains(&PRODUCE));
        ports.first().copied()
    }

    /// Its ports that any of `peers` is connected to.
    pub fn ports_used_by<'a>(
        &self,
        peers: impl IntoIterator<Item = &'a Host> + Clone,
    ) -> BTreeSet<u16> {
        let is_peer = |ip| !self.host.has(ip) && peers.clone().into_iter().any(|p| p.has(ip));
        let connections = self.survey.connections.iter();
        let inbound = connections.filter(|(_, remote)| is_peer(*remote.ip()));
        let ports = inbound.map(|(local, _)| local.port());
        ports.filter(|port| self.listens_at(*port)).collect()
    }

    /// Its port that the settings of a broker name, as in `http://minio:9000`. An idle broker has
    /// no connection to its object store.
    fn port_named_by(&self, brokers: &[&Surveyed]) -> Option<u16> {
        let is_separator = |letter: char| !letter.is_alphanumeric() && !"-_.:".contains(letter);
        let settings = brokers.iter().flat_map(|broker| &broker.settings);
        settings
            .flat_map(|setting| setting.split(is_separator))
            .filter_map(|word| word.split_once(':'))
            .filter(|(host, _)| *host == self.host.service || *host == self.host.name)
            .filter_map(|(_, port)| port.parse::<u16>().ok())
            .find(|port| self.listens_at(*port))
    }

    /// The remote addresses of the connections that it has opened.
    pub fn outbound(&self) -> impl Iterator<Item = SocketAddrV4> {
        let connections = self.survey.connections.iter();
        let outbound = connections.filter(|(local, _)| !self.listens_at(local.port()));
        outbound.map(|(_, remote)| *remote)
    }
}

/// The ports of a project's containers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PortRoles {
    /// In the order of the containers. All roles of a service have its main port.
    pub ports: Vec<Ports>,
    /// If not, `replication` is only some port that is open.
    pub knows_replication: bool,
    /// The services that a broker is connected to or names, and KRaft controllers.
    pub supporting: BTreeSet<String>,
}

/// Assigns the roles. An unknown port is 0.
pub fn roles(all: &[Surveyed]) -> PortRoles {
    let brokers = Vec::from_iter(all.iter().filter(|it| it.client.is_some()));
    let broker_containers = Vec::from_iter(brokers.iter().map(|it| &it.host));
    let used = |of: &Surveyed| of.ports_used_by(broker_containers.iter().copied());
    // A Raft leader connects to its followers, so one broker's evidence counts for all.
    let in_use = BTreeSet::from_iter(brokers.iter().flat_map(|it| used(it)));
    let knows_replication = brokers.iter().all(|it| replication(it, &in_use).is_some());
    let unexplained = |broker: &Surveyed| {
        let mut ports = broker.ports_with(<[i16]>::is_empty);
        ports.retain(|port| in_use.contains(port) && Some(*port) != broker.client);
        ports
    };
    let has_own_protocol = knows_replication && brokers.iter().all(|it| unexplained(it).len() == 1);
    let uses_zookeeper = brokers.iter().any(|it| it.advertises(LEADER_AND_ISR));
    let services = all.iter().filter(|it| it.client.is_none());
    let zookeeper = services.flat_map(used).next().filter(|_| uses_zookeeper);
    let elsewhere = all.iter().find_map(Surveyed::kraft_port).or(zookeeper);
    let ports = |it: &Surveyed| {
        let Some(client) = it.client else {
            let first = it.survey.listeners.first().map(|it| it.0);
            let port = used(it).first().copied().or(it.kraft_port());
            let port = port.or(it.port_named_by(&brokers)).or(first).unwrap_or(0);
            return Ports {
                client: port,
                replication: port,
                controller: port,
                admin: 0,
            };
        };
        let other = unexplained(it).first().copied();
        let own = other.filter(|_| has_own_protocol);
        Ports {
            client,
            replication: replication(it, &in_use).or(other).unwrap_or(client),
            controller: it.kraft_port().or(elsewhere).or(own).unwrap_or(0),
            admin: 0,
        }
    };
    let supporting = all
        .iter()
        .filter(|it| it.client.is_none())
        .filter(|service| {
            service.kraft_port().is_some()
                || !used(service).is_empty()
                || service.port_named_by(&brokers).is_some()
        });
    PortRoles {
        supporting: supporting.map(|it| it.host.service.clone()).collect(),
        ports: all.iter().map(ports).collect(),
        knows_replication,
    }
}

/// The port at which followers fetch.
fn replication(broker: &Surveyed, in_use: &BTreeSet<u16>) -> Option<u16> {
    let only = |ports: &[u16]| ports.first().copied().filter(|_| ports.len() == 1);
    let serves = |keys: &[i16]| keys.contains(&FETCH) && !keys.contains(&VOTE);
    let dedicated = broker.ports_with(|keys| serves(keys) && !keys.contains(&PRODUCE));
    let all = broker.ports_with(|keys| keys.contains(&FETCH) && keys.contains(&PRODUCE));
    let those = |wanted: &dyn Fn(u16) -> bool| {
        Vec::from_iter(all.iter().copied().filter(|port| wanted(*port)))
    };
    // Without a replicated topic there is no connection. Other brokers than Apache Kafka may have
    // a second listener for clients, and replicate by a protocol of their own.
    let is_apache = broker.advertises(LEADER_AND_ISR) || broker.advertises(DESCRIBE_QUORUM);
    let inner = only(&those(&|port| Some(port) != broker.client)).filter(|_| is_apache);
    let used = only(&those(&|port| in_use.contains(&port)));
    only(&dedicated).or(used).or(inner)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The (replication, controller) ports of the first container, and whether the first is known.
    /// Hosts are (client port, listeners, ports that the next container is connected to).
    fn roles_of(project: &[(Option<u16>, Value, &[u16])]) -> (u16, u16, bool) {
        let ip = |index: usize| format!("10.0.0.{}", index % project.len() + 2);
        let containers = Vec::from_iter((0..project.len()).map(|index| Host {
            addresses: vec![ip(index).parse().unwrap()],
            ..Host::default()
        }));
        let mut all = Vec::new();
        for (index, (client, listeners, used)) in project.iter().enumerate() {
            let ends = |port| [format!("{}:{port}", ip(index)), ip(index + 1) + ":50000"];
            let connections = Vec::from_iter(used.iter().map(ends));
            let survey = json!({"listeners": listeners, "connections": connections});
            all.push(Surveyed {
                host: containers[index].clone(),
                survey: serde_json::from_value(survey).unwrap(),
                client: *client,
                settings: Vec::new(),
            });
        }
        let found = roles(&all);
        let first = found.ports[0];
        (first.replication, first.controller, found.knows_replication)
    }

    fn two_brokers(listeners: Value, used: &[u16]) -> (u16, u16, bool) {
        roles_of(&[
            (Some(1), listeners.clone(), &[]),
            (Some(1), listeners, used),
        ])
    }

    #[test]
    fn idle_brokers_are_understood_by_their_apis() {
        let reference = json!([[1, [0, 1]], [2, [1]], [3, []], [4, []]]);
        assert_eq!(two_brokers(reference, &[3]), (2, 3, true));
        let kraft = json!([[1, [0, 1, 55]], [2, [1, 52, 55]], [3, [0, 1, 55]]]);
        assert_eq!(two_brokers(kraft, &[2]), (3, 2, true));
    }

    #[test]
    fn the_controller_port_may_be_that_of_a_service() {
        let broker = (Some(1), json!([[1, [0, 1, 4]], [2, [0, 1, 4]]]), &[][..]);
        let zookeeper = (None, json!([[80, []], [2181, []]]), &[2181][..]);
        let project = [broker.clone(), broker, zookeeper];
        assert_eq!(roles_of(&project), (2, 2181, true));
    }

    #[test]
    fn roles_without_evidence_stay_unknown() {
        let one_rpc_port = json!([[1, [0, 1]], [2, [0, 1]], [3, []]]);
        assert_eq!(two_brokers(one_rpc_port, &[3]), (3, 0, false));
        let three = json!([[1, [0, 1, 55]], [2, [0, 1, 55]], [3, [0, 1, 55]]]);
        assert_eq!(two_brokers(three.clone(), &[]), (1, 0, false));
        assert_eq!(two_brokers(three, &[3]), (3, 0, true));
    }

    #[test]
    fn only_controllers_and_what_a_broker_uses_are_supporting_services() {
        let from = |host: u8| json!([["10.0.0.9:80", format!("10.0.0.{host}:50000")]]);
        let project = [
            ("broker", json!([0, 1]), json!([])),
            ("grafana", json!([]), from(1)),
            ("store", json!([]), from(2)),
            ("idle", json!([]), json!([])),
            ("controller", json!([1, 52]), json!([])),
        ];
        let containers = Vec::from_iter(project.iter().zip(2u8..).map(|(it, host)| Host {
            service: it.0.to_owned(),
            addresses: vec![Ipv4Addr::new(10, 0, 0, host)],
            ..Host::default()
        }));
        let mut all = Vec::new();
        for ((name, keys, connections), container) in project.iter().zip(&containers) {
            let survey = json!({"listeners": [[80, keys]], "connections": connections});
            all.push(Surveyed {
                host: container.clone(),
                survey: serde_json::from_value(survey).unwrap(),
                client: (*name == "broker").then_some(80),
                settings: vec!["URLS=http://idle:80/a,my-grafana:80,grafana:81".to_owned()],
            });
        }
        let supporting = Vec::from_iter(roles(&all).supporting);
        assert_eq!(supporting, ["controller", "idle", "store"]);
    }
}
