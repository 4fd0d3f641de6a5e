//! What a `driver.toml` with `exec` says about its nodes' network, and the defaults.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::num::NonZeroU16;

use nemesis_core::Ports;
use serde::Deserialize;

/// A table `ports`, of the file or of one node.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RolePorts {
    client: Option<NonZeroU16>,
    replication: Option<NonZeroU16>,
    controller: Option<NonZeroU16>,
}

/// `exec`, and the keys that need it.
#[derive(Clone, Debug, Default)]
pub(super) struct ExecSettings {
    pub command: String,
    /// The path of an agent that is installed on the nodes.
    pub agent: Option<String>,
    pub spare_ports: Vec<NonZeroU16>,
    pub client_addresses: Vec<Ipv4Addr>,
    pub ports: RolePorts,
    /// Each node's `peer-address` and `ports`, by broker id.
    pub nodes: BTreeMap<u32, (Option<String>, RolePorts)>,
}

impl ExecSettings {
    pub fn peer_address(&self, id: u32) -> Option<&str> {
        self.nodes.get(&id)?.0.as_deref()
    }

    pub fn names_controller_port(&self) -> bool {
        let mut tables = self.nodes.values().map(|it| it.1).chain([self.ports]);
        tables.any(|it| it.controller.is_some())
    }

    /// A role without a port shares that of the role before it.
    pub fn ports_of(&self, id: u32, advertised: u16) -> Ports {
        let own = self.nodes.get(&id).map(|it| it.1).unwrap_or_default();
        let port = |role: fn(RolePorts) -> Option<NonZeroU16>, default| {
            role(own).or(role(self.ports)).map_or(default, u16::from)
        };
        let client = port(|it| it.client, advertised);
        let replication = port(|it| it.replication, client);
        Ports {
            client,
            replication,
            controller: port(|it| it.controller, replication),
            admin: 0,
        }
    }
}

/// Resolves `HOST:PORT`.
pub(super) async fn ipv4(address: &str) -> Result<SocketAddrV4, String> {
    let failed = |why: String| format!("looking up {address}: {why}");
    let found = tokio::net::lookup_host(address).await;
    let at = found
        .map_err(|error| failed(error.to_string()))?
        .find_map(|at| match at {
            SocketAddr::V4(at) => Some(at),
            SocketAddr::V6(_) => None,
        });
    at.ok_or_else(|| failed("it has no IPv4 address".to_owned()))
}
