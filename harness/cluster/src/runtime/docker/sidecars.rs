//! The sidecar containers that own the nodes' addresses, and the relay for clients.

use std::collections::{BTreeSet, HashMap};
use std::net::{Ipv4Addr, SocketAddr};

use bollard::errors::Error;
use bollard::models::{
    ContainerCreateBody, EndpointIpamConfig, EndpointSettings, HostConfig, NetworkingConfig,
    PortBinding,
};
use bollard::query_parameters::CreateContainerOptionsBuilder;
use futures_util::future::try_join_all;

use super::image::PROGRAM;
use super::network::{self, Access};
use super::{Containers, ROOT, engine};
use crate::runtime::RuntimeError;
use crate::runtime::plan::Node;

/// The relay's host name.
const RELAY: &str = "relay";
/// The relay's first port.
const RELAYED_FROM: u16 = 10_000;

impl Containers {
    /// Starts a sidecar for each node, and the relay if one is needed.
    pub(super) async fn sidecars(&self) -> Result<Vec<Node>, RuntimeError> {
        let each = self.layout.nodes_in(self.platform.subnet).into_iter();
        let each = each.map(|node| self.start_sidecar(node));
        let mut nodes = try_join_all(each).await?;
        if self.platform.access == Access::Relayed {
            let is_broker = |it: &&Node| self.layout.is_broker(it.id);
            let brokers = nodes.iter().filter(is_broker).count();
            self.start_relay(&mut nodes[..brokers]).await?;
        }
        Ok(nodes)
    }

    /// Describes each sidecar, and the relay, unless it is running.
    pub(super) async fn failed_sidecars(&self) -> Vec<String> {
        let mut names = Vec::from_iter(self.layout.ids().map(|node| self.sidecar(node)));
        if self.platform.access == Access::Relayed {
            names.push(self.agent_container(RELAY));
        }
        let mut failures = Vec::new();
        for name in names {
            let what = match engine::state(self.docker(), &name).await {
                Ok(state) if state.paused == Some(true) => "is frozen".to_owned(),
                Ok(state) if state.running == Some(true) => continue,
                Ok(_) => "has exited".to_owned(),
                Err(error) => format!("cannot be inspected: {}", engine::message(&error)),
            };
            failures.push(format!("the agent's container {name} {what}"));
        }
        failures
    }

    fn agent_container(&self, host: &str) -> String {
        format!("{}-{host}{}", self.platform.name, network::SIDECAR_SUFFIX)
    }

    async fn start_sidecar(&self, mut node: Node) -> Result<Node, RuntimeError> {
        let is_published =
            self.platform.access == Access::Published && self.layout.is_broker(node.id);
        let mut ports = vec![node.client.port(), node.admin.port()];
        ports.retain(|_| is_published);
        let (host, command) = (self.host(node.id), vec!["hold".to_owned()]);
        if let [client, admin] = self.start_agent(&host, node.ip, command, &ports).await?[..] {
            (node.client, node.admin) = (client, admin);
        }
        Ok(node)
    }

    async fn start_relay(&self, nodes: &mut [Node]) -> Result<(), RuntimeError> {
        let behind = nodes
            .iter_mut()
            .flat_map(|node| [&mut node.client, &mut node.admin]);
        let behind: Vec<&mut SocketAddr> = behind.collect();
        let mut command = vec!["relay".to_owned(), format!("--first-port={RELAYED_FROM}")];
        command.extend(behind.iter().map(|to| format!("--to={to}")));
        let ports: Vec<u16> = (RELAYED_FROM..).take(behind.len()).collect();
        let ip = self.platform.access.client_address(self.platform.subnet);
        let published = self.start_agent(RELAY, ip, command, &ports).await?;
        for (address, published) in behind.into_iter().zip(published) {
            *address = published;
        }
        Ok(())
    }

    /// Starts an agent container on the network, and returns the published addresses of `ports`.
    async fn start_agent(
        &self,
        host: &str,
        ip: Ipv4Addr,
        command: Vec<String>,
        ports: &[u16],
    ) -> Result<Vec<SocketAddr>, RuntimeError> {
        let name = self.agent_container(host);
        let failed = |why| RuntimeError::failed(format!("starting the container {name}"), why);
        let refused = |error: Error| failed(engine::message(&error));
        let endpoint = EndpointSettings {
            ipam_config: Some(EndpointIpamConfig {
                ipv4_address: Some(ip.to_string()),
                ..EndpointIpamConfig::default()
            }),
            aliases: Some(vec![host.to_owned()]),
            ..EndpointSettings::default()
        };
        let keys: Vec<String> = ports.iter().map(|port| format!("{port}/tcp")).collect();
        let bindings = keys.iter().map(|key| (key.clone(), Some(any_port())));
        let body = ContainerCreateBody {
            image: Some(self.platform.images.agent.clone()),
            entrypoint: Some(self.platform.agent.words(PROGRAM)),
            cmd: Some(command),
            user: Some(ROOT.to_owned()),
            hostname: Some(host.to_owned()),
            labels: Some(self.platform.labels.clone()),
            exposed_ports: Some(Vec::from_iter(BTreeSet::from_iter(keys.clone()))),
            host_config: Some(HostConfig {
                network_mode: Some(self.platform.name.clone()),
                cap_drop: Some(vec!["ALL".to_owned()]),
                cap_add: Some(vec!["NET_ADMIN".to_owned()]),
                port_bindings: Some(bindings.collect()),
                ..HostConfig::default()
            }),
            networking_config: Some(NetworkingConfig {
                endpoints_config: Some(HashMap::from([(self.platform.name.clone(), endpoint)])),
            }),
            ..ContainerCreateBody::default()
        };
        let docker = self.docker();
        let options = CreateContainerOptionsBuilder::default().name(&name).build();
        let created = docker.create_container(Some(options), body).await;
        created.map_err(refused)?;
        docker.start_container(&name, None).await.map_err(refused)?;
        let inspected = docker.inspect_container(&name, None).await;
        let network = inspected.map_err(refused)?.network_settings;
        let bound = network.and_then(|n| n.ports).unwrap_or_default();
        let published = keys.iter().map(|key| {
            let binding = bound.get(key)?.as_ref()?.first()?;
            let port: u16 = binding.host_port.as_ref()?.parse().ok()?;
            Some(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
        });
        let published: Option<_> = published.collect();
        published.ok_or_else(|| failed("the engine did not publish its ports".to_owned()))
    }
}

fn any_port() -> Vec<PortBinding> {
    vec![PortBinding {
        host_ip: Some(Ipv4Addr::LOCALHOST.to_string()),
        host_port: Some("0".to_owned()),
    }]
}
