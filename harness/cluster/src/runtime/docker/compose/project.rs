//! What is known about a running project: the role, addresses and ports of each container, and
//! the faults that its network rules out.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use futures_util::future::{join_all, try_join_all};
use harness_base::limits::Limits;
use harness_kafka::kafka::{Conn, describe_cluster};
use harness_kafka::security::Connector;
use nemesis_core::{Capability, FaultKind, NodeId, Ports, Service};

use super::containers::{self, Container};
use super::discovery::Member;
use crate::runtime::docker::launcher::Launcher;
use crate::runtime::docker::own_container;
use crate::runtime::driver::ports::{self, PortRoles, Surveyed};

/// The containers of a project, and the brokers among them.
#[derive(Clone, Debug, Default)]
pub struct Project {
    pub containers: Vec<Container>,
    pub members: Vec<Member>,
    /// `None` before a survey.
    pub roles: Option<PortRoles>,
    /// Whether connections from the harness reach the brokers from [`Self::client_addresses`].
    pub sees_clients: bool,
    /// Connections that leave the project: a container, an address and a port.
    pub outbound: Vec<(String, Ipv4Addr, u16)>,
}

impl Project {
    fn brokers_in(&self, container: &Container) -> impl Iterator<Item = &Member> {
        let name = container.name.clone();
        self.members.iter().filter(move |it| it.container == name)
    }

    pub fn is_broker(&self, container: &Container) -> bool {
        self.brokers_in(container).next().is_some()
    }

    fn is_proxy(&self, container: &Container) -> bool {
        let mut proxies = self.members.iter().flat_map(|it| &it.proxy);
        !self.is_broker(container) && proxies.any(|name| *name == container.name)
    }

    pub(crate) fn is_supporting(&self, container: &Container) -> bool {
        let roles = self.roles.as_ref();
        roles.is_some_and(|it| it.supporting.contains(&container.service))
    }

    fn index_of(&self, name: &str) -> Option<usize> {
        self.containers.iter().position(|it| it.name == name)
    }

    /// Why a container without a broker is not a service that faults can hit.
    fn why_spared(&self, index: usize) -> Option<&'static str> {
        let container = &self.containers[index];
        let mut brokers = self.containers.iter().filter(|it| self.is_broker(it));
        let shares = |it: &Container| {
            let mut networks = it.addresses.keys();
            networks.any(|name| container.addresses.contains_key(name))
        };
        match self.ports(index) {
            _ if self.is_proxy(container) => Some("it is a proxy for clients"),
            None => Some("there are no agents"),
            _ if !brokers.all(shares) => Some("it is not on the brokers' networks"),
            Some(ports) => (ports.client == 0).then_some("it listens on no port"),
        }
    }

    /// The brokers, then the services, each with the index of its container.
    pub fn nodes(&self) -> Vec<(NodeId, usize)> {
        let broker = |it: &Member| Some((NodeId(it.id), self.index_of(&it.container)?));
        let is_service =
            |at: &usize| !self.is_broker(&self.containers[*at]) && self.why_spared(*at).is_none();
        let services = (0..self.containers.len()).filter(is_service);
        let numbers = (Service::FIRST_NODE..).filter(|id| self.members.iter().all(|m| m.id != *id));
        let brokers = self.members.iter().filter_map(broker);
        brokers.chain(numbers.map(NodeId).zip(services)).collect()
    }

    pub fn services(&self) -> Vec<Service> {
        let service = |(node, index): (NodeId, usize)| {
            let container = Some(&self.containers[index]).filter(|it| !self.is_broker(it))?;
            let port = self.ports(index).map(|it| it.client);
            let mut service = Service::new(&container.service, node, port);
            service.is_drawn = self.is_supporting(container);
            Some(service)
        };
        self.nodes().into_iter().filter_map(service).collect()
    }

    /// The name of a node's container.
    pub(crate) fn container_of(&self, node: NodeId) -> Result<&str, String> {
        let member = self.members.iter().find(|it| it.id == node.0);
        let service = || Some(&self.containers[self.index(node)?].name);
        let name = member.map(|it| &it.container).or_else(service);
        Ok(name.ok_or(format!("there is no container for {node:#}"))?)
    }

    pub fn index(&self, node: NodeId) -> Option<usize> {
        Some(self.nodes().into_iter().find(|it| it.0 == node)?.1)
    }

    pub fn ports(&self, index: usize) -> Option<Ports> {
        self.roles.as_ref()?.ports.get(index).copied()
    }

    /// The address by which faults know a container; `None` if it has no network of its own.
    pub fn address(&self, index: usize) -> Option<Ipv4Addr> {
        self.containers[index].addresses.values().next().copied()
    }

    /// Published ports are reached from the gateway of a network, or through a proxy container. A
    /// harness in a container comes from its own address.
    pub fn client_addresses(&self) -> Vec<Ipv4Addr> {
        let mut addresses = BTreeSet::new();
        for container in &self.containers {
            if self.is_broker(container) {
                addresses.extend(&container.gateways);
                let networks = container.addresses.keys();
                addresses.extend(networks.filter_map(|name| own_container::get()?.address(name)));
            } else if self.is_proxy(container) {
                addresses.extend(container.addresses.values());
            }
        }
        addresses.into_iter().collect()
    }

    /// The port inside a container that a broker's advertised address leads to.
    pub(crate) fn published_target(&self, member: &Member) -> Option<u16> {
        let publisher = member.proxy.as_ref().unwrap_or(&member.container);
        let ports = &self.containers[self.index_of(publisher)?].ports;
        let port = member.port()?;
        Some(ports.get(&port).copied().unwrap_or(port))
    }

    /// Why the brokers cannot have an agent each.
    pub(crate) fn check_networks(&self) -> Result<(), String> {
        for container in self.containers.iter().filter(|it| self.is_broker(it)) {
            let why = if container.addresses.is_empty() {
                "has no network of its own; remove its `network_mode`"
            } else if self.brokers_in(container).count() > 1 {
                "runs several brokers; give each a container"
            } else if container.has_ipv6 {
                "has an IPv6 address, and rules match only IPv4; remove `enable_ipv6`"
            } else {
                continue;
            };
            return Err(format!("container {} {why}", container.name));
        }
        Ok(())
    }

    /// Looks at the sockets of all containers.
    pub async fn survey(
        &mut self,
        launcher: &Launcher,
        connector: Option<&Connector>,
        limits: &Limits,
    ) -> Result<(), String> {
        let within = limits.response().time();
        // These connections show where the clients' traffic arrives, and from which address.
        let connect = |member: &Member| {
            let address = member.address.clone();
            async move {
                let conn = Conn::secured(&address, connector, within).await;
                let mut conn = conn.ok()?;
                let view = describe_cluster(&mut conn, None, within).await;
                view.ok().map(|_| conn)
            }
        };
        let _open = join_all(self.members.iter().map(connect)).await;
        let this = &*self;
        let each = this.containers.iter();
        let all = try_join_all(each.map(|it| this.survey_one(launcher, it))).await?;
        let brokers = || all.iter().filter(|it| it.client.is_some());
        let clients = self.client_addresses();
        let sees_clients = brokers().all(|it| {
            let mut connections = it.survey.connections.iter();
            connections.any(|(_, remote)| clients.contains(remote.ip()))
        });
        let mut outbound = Vec::new();
        for one in &all {
            let is_inside =
                |ip: Ipv4Addr| ip.is_loopback() || self.containers.iter().any(|it| it.has(ip));
            let leaving = one.outbound().filter(|to| !is_inside(*to.ip()));
            outbound.extend(leaving.map(|to| (one.host.name.clone(), *to.ip(), to.port())));
        }
        self.roles = Some(ports::roles(&all));
        (self.sees_clients, self.outbound) = (sees_clients, outbound);
        Ok(())
    }

    async fn survey_one(
        &self,
        launcher: &Launcher,
        container: &Container,
    ) -> Result<Surveyed, String> {
        let mut surveyed = Surveyed {
            host: container.host(),
            survey: Default::default(),
            client: None,
            settings: Vec::new(),
        };
        if container.addresses.is_empty() {
            return Ok(surveyed);
        }
        // Only a broker's image is sent Kafka requests; separate controllers share it.
        let is_kafka = |it: &Container| self.is_broker(it) && it.image == container.image;
        let kafka = self.containers.iter().any(is_kafka);
        let survey = launcher.survey(&container.name, kafka).await;
        let Some(member) = self.brokers_in(container).next() else {
            // A job that creates topics may have ended meanwhile.
            surveyed.survey = survey.unwrap_or_default();
            return Ok(surveyed);
        };
        surveyed.survey = survey.map_err(|why| format!("container {}: {why}", container.name))?;
        let inspected = containers::inspect(&launcher.docker, &container.name).await?;
        let environment = inspected.config.and_then(|config| config.env);
        surveyed.settings = environment.unwrap_or_default();
        surveyed.settings.extend(inspected.args.unwrap_or_default());
        let proxy = member.proxy.as_ref().and_then(|name| self.index_of(name));
        let forwarded = proxy.and_then(|at| {
            surveyed
                .ports_used_by([&self.containers[at].host()])
                .pop_first()
        });
        surveyed.client = forwarded.or(self.published_target(member));
        Ok(surveyed)
    }

    /// The same project in the containers of a copy, which has the same roles.
    pub fn copied(&self, mut others: Vec<Container>, members: Vec<Member>) -> Result<Self, String> {
        let mut copy = Self {
            members,
            ..Self::default()
        };
        let mut roles = self.roles.clone().unwrap_or_default();
        for (original, mut ports) in self.containers.iter().zip(std::mem::take(&mut roles.ports)) {
            let Some(at) = others.iter().position(|it| it.service == original.service) else {
                continue;
            };
            let container = others.remove(at);
            let ids = |of: &Self, it| Vec::from_iter(of.brokers_in(it).map(|member| member.id));
            let (before, now) = (ids(self, original), ids(&copy, &container));
            if before != now {
                return Err(format!(
                    "service {} runs the brokers {before:?}, and {now:?} in the copy; give each \
                     broker a fixed id",
                    original.service
                ));
            }
            // The client port may have been renumbered with the published one.
            let direct = copy.brokers_in(&container).find(|it| it.proxy.is_none());
            if let Some(&client) = direct.and_then(|it| container.ports.get(&it.port()?)) {
                if ports.replication == ports.client {
                    ports.replication = client;
                }
                ports.client = client;
            }
            roles.ports.push(ports);
            copy.containers.push(container);
        }
        copy.roles = Some(roles);
        Ok(copy)
    }

    /// Why a fault that needs agents would miss its target.
    pub fn why_not(&self, kind: FaultKind) -> Option<String> {
        let roles = self.roles.as_ref()?;
        let is_published = |port| self.containers.iter().any(|it| it.ports.contains_key(port));
        let is_broker = |name: &str| self.members.iter().any(|it| it.container == name);
        let mut outbound = self.outbound.iter();
        let through_host = outbound.find(|it| is_broker(&it.0) && is_published(&it.2));
        let indexes = self.members.iter().map(|it| self.index_of(&it.container));
        let ports = Vec::from_iter(indexes.flatten().filter_map(|at| self.ports(at)));
        let (of_clients, separates) = (
            kind.needs(Capability::ClientAddresses),
            kind.needs(Capability::SeparatePorts),
        );
        let why = match () {
            _ if !kind.is_of_links() => return None,
            _ if of_clients && self.sees_clients => return None,
            _ if of_clients => {
                "clients do not arrive from a network's gateway, so no rule can single them out"
            }
            _ if self.nodes().len() < 2 => "it needs a second broker or a service",
            _ if through_host.is_some() => {
                let (container, ip, port) = through_host?;
                return Some(format!(
                    "container {container} reaches a peer through the host ({ip}:{port}), so its \
                     traffic looks like a client's; let the brokers use their service names"
                ));
            }
            _ if kind.needs(Capability::ReplicationPort) && !roles.knows_replication => {
                "the replication port cannot be identified: it does not speak Kafka's protocol in \
                 plaintext, or there is no replicated topic to show which port is used"
            }
            _ if separates && ports.iter().any(|it| it.replication == it.client) => {
                "clients and replication share one port"
            }
            _ if separates && ports.iter().any(|it| it.controller == 0) => {
                "the controller port cannot be identified"
            }
            _ => return None,
        };
        Some(why.to_owned())
    }

    /// A container's role, for the user.
    pub fn role(&self, index: usize) -> String {
        let (container, ports) = (&self.containers[index], self.ports(index));
        if let (false, Some(why)) = (self.is_broker(container), self.why_spared(index)) {
            return format!("no fault targets it, because {why}");
        }
        let broker = |it: &Member| format!("broker {} at {}", it.id, it.address);
        let brokers = Vec::from_iter(self.brokers_in(container).map(broker)).join(", ");
        let shown = |port: u16, is_known: bool| match is_known && port != 0 {
            true => port.to_string(),
            false => "unknown".to_owned(),
        };
        match (ports, &self.roles) {
            (Some(ports), _) if brokers.is_empty() => {
                let drawn = match self.is_supporting(container) {
                    true => "generated faults target it",
                    false => "no broker is connected to it, so only a schedule file can target it",
                };
                format!(
                    "service {}, port {}; {drawn}",
                    container.service, ports.client
                )
            }
            (Some(ports), Some(roles)) => format!(
                "{brokers}; ports: client {}, replication {}, controller {}",
                ports.client,
                shown(ports.replication, roles.knows_replication),
                shown(ports.controller, true)
            ),
            _ => brokers,
        }
    }

    /// Notes for the verdict on what is not restarted, or only together.
    pub fn notes(&self) -> Vec<String> {
        let named = |wanted: fn(usize) -> bool| {
            let all = self.containers.iter();
            let those = all.filter(|it| wanted(self.brokers_in(it).count()));
            let names = Vec::from_iter(those.map(|it| it.name.as_str()));
            (!names.is_empty()).then(|| names.join(", "))
        };
        let spared = named(|brokers| brokers == 0).map(|names| {
            format!(
                "The restart before the second final read skips containers without a broker: \
                 {names}."
            )
        });
        let shared = named(|brokers| brokers > 1)
            .map(|names| format!("A fault affects all brokers that share a container: {names}."));
        spared.into_iter().chain(shared).collect()
    }
}
