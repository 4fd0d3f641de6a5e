//! Finds out through the agents which pod runs which broker, what its ports are for, and which
//! faults the pods rule out.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use harness_kafka::kafka::{BrokerView, Conn};
use harness_kafka::security::Connector;
use nemesis_core::agent::pod::{Process, ProcessKey, ProcessRequest, User};
use nemesis_core::{NodeId, Ports, Service};
use serde::{Deserialize, Serialize};

use super::containers::{Inspected, Launcher, ask};
use super::listeners::{Listener, Outline, REPLICATION_NAMES};
use super::objects::{Pod, Workload};
use super::obstacles::Obstacles;
use crate::runtime::driver::ports::{self, Host, PortRoles, Surveyed};

const CONTROLLER_NAMES: [&str; 2] = ["ctrlplane", "controller"];
/// So many connections at once stand out from those of probes and other clients.
const TRACING_CONNECTIONS: usize = 5;
const TRACING_ATTEMPTS: usize = 4;
/// Drawn faults last up to this long.
const LONGEST_FAULT: Duration = Duration::from_secs(12);
const SHORTEST_PAUSE: Duration = Duration::from_secs(6);

/// A broker or an instance of a supporting service, through all the pods that it will have.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Node {
    pub id: NodeId,
    /// `None` for a broker.
    pub service: Option<String>,
    /// The name of its first pod.
    pub pod: String,
    /// The address of its first pod, by which faults know it.
    pub address: Ipv4Addr,
    /// How to recognise the later pods, if they have other names.
    pub succession: Option<Succession>,
    pub container: String,
    /// The ids of its process agent.
    pub user: User,
    pub process: ProcessKey,
    pub replication_port: u16,
    pub controller_port: u16,
    /// Why its pod must never be deleted.
    pub why_irreplaceable: Option<String>,
}

/// What the pods of a Deployment or an operator have in common with those that replace them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Succession {
    workload: Workload,
    claims: Vec<String>,
}

impl Succession {
    fn of(pod: &Pod) -> Option<Self> {
        let workload = pod.workload().filter(|owner| !owner.keeps_names())?.clone();
        let claims = pod.claims();
        Some(Self { workload, claims })
    }
}

impl Node {
    pub fn runs_in(&self, pod: &Pod) -> bool {
        pod.name() == self.pod
            || (self.succession.is_some() && self.succession == Succession::of(pod))
    }

    pub fn ports(&self) -> Ports {
        Ports {
            client: self.process.port,
            replication: self.replication_port,
            controller: self.controller_port,
            admin: 0,
        }
    }
}

/// What the agents have found.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Topology {
    #[serde(flatten)]
    pub launcher: Launcher,
    pub nodes: Vec<Node>,
    pub has_network_agents: bool,
    /// The source addresses of our connections, as the brokers see them.
    pub clients: BTreeSet<Ipv4Addr>,
}

/// Where the connections to a broker's advertised address arrive.
struct Arrival {
    broker: NodeId,
    /// An index of the inspected pods.
    pod: usize,
    port: u16,
    sources: Vec<Ipv4Addr>,
}

/// Examines the pods, and adds what it finds to `obstacles`.
pub async fn survey(
    launcher: Launcher,
    outline: &Outline,
    listener: &Listener,
    connector: Option<&Connector>,
    obstacles: &mut Obstacles,
) -> Result<Topology, String> {
    let inspect = |pod| {
        let is_broker = outline.broker_pods.contains(Pod::name(pod));
        launcher.inspect(pod, is_broker.then_some(listener.port))
    };
    // Exporters, consoles and operators have no state, and get no agent.
    let candidates = Vec::from_iter(
        outline
            .pods
            .iter()
            .filter(|pod| outline.broker_pods.contains(pod.name()) || pod.has_state()),
    );
    // If agents cannot run, only one pod gets a container that has failed.
    let mut all = vec![inspect(candidates[0]).await?];
    all.extend(try_join_all(candidates[1..].iter().copied().map(inspect)).await?);
    let mut arrivals = BTreeMap::new();
    for broker in &listener.brokers {
        let arrival = trace(broker, &all, connector, outline.request_timeout).await?;
        if let Some(other) = arrivals.insert(arrival.pod, arrival) {
            return Err(format!(
                "the addresses of the brokers {} and {} both lead to pod {}; each broker must \
                 advertise an address of its own",
                other.broker.0,
                broker.id,
                all[other.pod].pod.name()
            ));
        }
    }
    join_all(all.iter().map(|found| found.session.close())).await;

    let roles = roles(&all, &arrivals);
    let is_free = |id: &NodeId| arrivals.values().all(|arrival| arrival.broker != *id);
    let mut service_ids = (Service::FIRST_NODE..).map(NodeId).filter(is_free);
    let (mut nodes, mut pods) = (Vec::new(), Vec::new());
    for (index, found) in all.iter().enumerate() {
        let arrival = arrivals.get(&index);
        if arrival.is_none() && !roles.supporting.contains(found.pod.group()) {
            continue;
        }
        let id = arrival
            .map(|arrival| arrival.broker)
            .or_else(|| service_ids.next());
        let id = id.expect("there are more numbers than pods");
        let mut node = node(id, found, roles.ports[index], &outline.pods)?;
        note_process_obstacles(&node, found, obstacles);
        match arrival {
            Some(arrival) => note_network_obstacles(&node, found, arrival, outline, obstacles),
            None => node.service = Some(found.pod.group().to_owned()),
        }
        nodes.push(node);
        pods.push(&found.pod);
    }
    if !roles.knows_replication {
        let why = "the replication port cannot be identified; declare it as a containerPort whose \
                   name contains `replication`";
        obstacles.replication_port.push(why.to_owned());
    }
    if obstacles.network_agents.is_empty() {
        let tried = try_join_all(pods.iter().map(|pod| launcher.try_network(pod))).await;
        obstacles.network_agents.extend(tried.err());
    }
    let clients = arrivals.into_values().flat_map(|arrival| arrival.sources);
    Ok(Topology {
        launcher,
        nodes,
        has_network_agents: obstacles.network_agents.is_empty(),
        clients: clients.collect(),
    })
}

/// Opens connections to a broker, and looks for the pod that gets them. This needs no rule about
/// names, and sees through Services, load balancers and ingresses.
async fn trace(
    broker: &BrokerView,
    all: &[Inspected],
    connector: Option<&Connector>,
    within: Duration,
) -> Result<Arrival, String> {
    type Connections = BTreeSet<(SocketAddrV4, SocketAddrV4)>;
    let BrokerView { id, address } = broker;
    let broker = NodeId(u32::try_from(*id).map_err(|_| format!("invalid broker id {id}"))?);
    let connections = || {
        let sessions = all.iter().map(|found| &found.session);
        try_join_all(
            sessions.map(|session| ask::<Connections>(session, ProcessRequest::Connections)),
        )
    };
    for _ in 0..TRACING_ATTEMPTS {
        let before = connections().await?;
        let opening = (0..TRACING_CONNECTIONS).map(|_| Conn::secured(address, connector, within));
        let _open = try_join_all(opening)
            .await
            .map_err(|error| error.to_string())?;
        let mut arrivals = Vec::new();
        for (pod, now) in connections().await?.iter().enumerate() {
            for &(port, _) in &all[pod].inspection.survey.listeners {
                let new = now
                    .difference(&before[pod])
                    .filter(|(local, _)| local.port() == port);
                let mut sources = Vec::from_iter(new.map(|(_, remote)| *remote.ip()));
                sources.retain(|source| {
                    all.iter().all(|peer| {
                        peer.pod.spec.host_network || peer.pod.address() != Some(*source)
                    })
                });
                // Ours have one source, unless a load balancer spreads them over the nodes.
                sources.sort_unstable();
                let mut by_source = sources.chunk_by(Ipv4Addr::eq);
                let ours = by_source.find(|same| same.len() >= TRACING_CONNECTIONS);
                let sources = ours.unwrap_or(&sources).to_vec();
                if sources.len() >= TRACING_CONNECTIONS {
                    arrivals.push(Arrival {
                        broker,
                        pod,
                        port,
                        sources,
                    });
                }
            }
        }
        if let Ok([arrival]) = <[Arrival; 1]>::try_from(arrivals) {
            return Ok(arrival);
        }
    }
    Err(format!(
        "broker {id} advertises {address}, but connections to that address do not arrive in one \
         selected pod, so a fault could hit the wrong broker; give each broker an address of its \
         own, or use --bootstrap"
    ))
}

/// The roles by the sockets, corrected by the ports' names: a port with TLS shows no APIs.
fn roles(all: &[Inspected], arrivals: &BTreeMap<usize, Arrival>) -> PortRoles {
    let surveyed = all.iter().enumerate().map(|(index, found)| Surveyed {
        host: Host {
            name: found.pod.name().to_owned(),
            service: found.pod.group().to_owned(),
            addresses: Vec::from_iter(found.pod.address()),
        },
        survey: found.inspection.survey.clone(),
        client: arrivals.get(&index).map(|arrival| arrival.port),
        settings: Vec::new(),
    });
    let mut roles = ports::roles(&Vec::from_iter(surveyed));
    let named = |found: &Inspected, words: &[&str]| {
        let port = found.container.port_named(words);
        port.filter(|port| server_at(found, *port).is_some())
    };
    let controller = all.iter().find_map(|found| named(found, &CONTROLLER_NAMES));
    let mut are_all_named = true;
    for (index, found) in all.iter().enumerate() {
        let ports = &mut roles.ports[index];
        if arrivals.contains_key(&index) {
            let replication = named(found, &REPLICATION_NAMES);
            are_all_named &= replication.is_some();
            ports.replication = replication.unwrap_or(ports.replication);
            ports.controller = controller.unwrap_or(ports.controller);
        } else if let Some(port) = named(found, &CONTROLLER_NAMES) {
            (ports.client, ports.replication, ports.controller) = (port, port, port);
            roles.supporting.insert(found.pod.group().to_owned());
        }
    }
    roles.knows_replication |= are_all_named;
    roles
}

fn server_at(found: &Inspected, port: u16) -> Option<&Process> {
    let mut servers = found.inspection.servers.iter();
    servers.find(|server| server.ports.contains(&port))
}

fn node(id: NodeId, found: &Inspected, ports: Ports, pods: &[Pod]) -> Result<Node, String> {
    let Inspected { pod, container, .. } = found;
    let name = pod.name();
    let server = server_at(found, ports.client);
    let server = server.ok_or(format!("the agent sees no server's process in pod {name}"))?;
    let succession = Succession::of(pod);
    let alike = pods
        .iter()
        .filter(|other| Succession::of(other) == succession);
    let is_ambiguous = succession.is_some() && alike.count() > 1;
    let why_irreplaceable = match pod.workload() {
        None => Some(format!(
            "nothing would replace pod {name}; run it in a StatefulSet"
        )),
        Some(Workload { kind, .. }) if is_ambiguous => Some(format!(
            "the successor of pod {name} could not be told from the other pods of its {kind}; run \
             them in a StatefulSet"
        )),
        Some(_) => None,
    };
    Ok(Node {
        id,
        service: None,
        pod: name.to_owned(),
        address: pod.address().ok_or(format!(
            "pod {name} has no primary IPv4 address, which faults need"
        ))?,
        succession: succession.filter(|_| !is_ambiguous),
        container: container.name.clone(),
        user: found.user,
        process: ProcessKey {
            port: ports.client,
            command: server.command,
        },
        replication_port: ports.replication,
        controller_port: ports.controller,
        why_irreplaceable,
    })
}

fn note_process_obstacles(node: &Node, found: &Inspected, obstacles: &mut Obstacles) {
    let name = &node.pod;
    obstacles.replacement.extend(node.why_irreplaceable.clone());
    if let Some(server) = server_at(found, node.process.port) {
        let explain = |why: &String| {
            format!(
                "the agent may not control the process in pod {name} ({why}); allow SYS_PTRACE \
                 in the namespace, or set shareProcessNamespace in the pod"
            )
        };
        obstacles.kill.extend(server.kill_error.iter().map(explain));
        obstacles
            .pause
            .extend(server.pause_error.iter().map(explain));
    }
    obstacles
        .pause
        .extend(why_probe_fails(found, SHORTEST_PAUSE));
    let mut containers = found.pod.spec.containers.iter();
    if containers.all(|container| !container.resources["limits"]["memory"].is_null()) {
        obstacles.memory.push(format!(
            "the agent's memory would count against the limit of pod {name}, and get its broker \
             killed"
        ));
    }
    if found.pod.spec.host_network {
        obstacles.network_agents.push(format!(
            "pod {name} has hostNetwork, so its rules would affect the whole node"
        ));
    }
}

fn why_probe_fails(found: &Inspected, silence: Duration) -> Option<String> {
    let limit = found
        .container
        .liveness_limit()
        .filter(|limit| *limit < silence)?;
    Some(format!(
        "the liveness probe of pod {} would restart it after {} s without a response; raise its \
         failureThreshold to allow {} s",
        found.pod.name(),
        limit.as_secs(),
        silence.as_secs()
    ))
}

fn note_network_obstacles(
    node: &Node,
    found: &Inspected,
    arrival: &Arrival,
    outline: &Outline,
    obstacles: &mut Obstacles,
) {
    let name = &node.pod;
    if arrival.sources.iter().any(Ipv4Addr::is_loopback) {
        obstacles.links.push(format!(
            "connections reach the broker of pod {name} through a proxy in that pod, as in a \
             service mesh, which hides their senders; exclude the broker's ports from it"
        ));
    }
    let is_node_port = |remote: &SocketAddrV4| {
        let mut advertised = outline.listeners.iter().flat_map(|found| &found.brokers);
        outline
            .pods
            .iter()
            .any(|pod| pod.status.host_ip == remote.ip().to_string())
            && advertised.any(|broker| broker.address.ends_with(&format!(":{}", remote.port())))
    };
    let connections = found.inspection.survey.connections.iter();
    let mut outbound = connections.filter(|(local, _)| server_at(found, local.port()).is_none());
    if let Some((_, remote)) = outbound.find(|(_, remote)| is_node_port(remote)) {
        obstacles.links.push(format!(
            "pod {name} reaches a peer through a node ({remote}), so its traffic looks like a \
             client's; let the brokers use a headless Service"
        ));
    }
    // Behind a NodePort, the clients and the kubelet have the same address.
    if found.container.liveness_port() == Some(arrival.port) {
        obstacles
            .clients
            .extend(why_probe_fails(found, LONGEST_FAULT));
    }
    if node.replication_port == arrival.port {
        obstacles
            .separate_ports
            .push("clients and replication share one port".to_owned());
    }
    if node.controller_port == 0 {
        let why = "the controller port cannot be identified; select the controllers' pods too, \
                   and declare it as a containerPort whose name contains `controller`";
        obstacles.separate_ports.push(why.to_owned());
    }
}
