//! Creates a network for each cluster, on an unused subnet.

use std::collections::HashMap;
use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use bollard::Docker;
use bollard::models::{Ipam, IpamConfig, NetworkCreateRequest};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{engine, own_container, subnets};
use crate::runtime::{RuntimeError, plan};

/// Subnets are chosen from 10.128.0.0/24 to 10.255.255.0/24.
const SECOND_OCTET: u8 = 128;
const ATTEMPTS: u32 = 64;

/// The suffix of the names of containers that own an address.
pub const SIDECAR_SUFFIX: &str = "-net";

/// How clients on this machine reach the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// At the nodes' own addresses.
    Direct,
    /// At the same addresses, from the harness's own container, which has joined their network.
    Joined,
    /// Through ports that each sidecar publishes.
    Published,
    /// Through ports that a relay publishes. With rootless Podman, traffic to a node's own
    /// published ports looks local to the node, and no fault would affect it.
    Relayed,
}

impl Access {
    /// Chooses the way to a new network. `indirect` is the way through published ports.
    pub async fn to(
        docker: &Docker,
        network: &str,
        subnet: Ipv4Addr,
        indirect: Self,
    ) -> Result<Self, RuntimeError> {
        let Some(own) = own_container::get().filter(|own| own.has_own_network()) else {
            return Ok(if may_be_direct(subnet) {
                Self::Direct
            } else {
                indirect
            });
        };
        let joined = own.join(docker, network, Some(Self::Joined.client_address(subnet)));
        joined
            .await
            .map_err(RuntimeError::at("reaching the brokers"))?;
        Ok(Self::Joined)
    }

    /// Whether clients connect to the nodes' own addresses.
    pub(crate) fn is_direct(self) -> bool {
        matches!(self, Self::Direct | Self::Joined)
    }

    /// The clients' address as a node sees it: the gateway's, or that of their container.
    pub fn client_address(self, subnet: Ipv4Addr) -> Ipv4Addr {
        let gateway = plan::address_in(subnet, 0);
        match self {
            Self::Direct | Self::Published => gateway,
            Self::Relayed | Self::Joined => Ipv4Addr::from_bits(gateway.to_bits() + 1),
        }
    }
}

/// Creates a run's network, and returns its subnet. An isolated one reaches nothing outside itself.
pub async fn create(
    docker: &Docker,
    name: &str,
    labels: HashMap<String, String>,
    is_isolated: bool,
) -> Result<Ipv4Addr, RuntimeError> {
    let mut refusal = "no subnet is free".to_owned();
    for subnet in candidates(name) {
        if routed_here(subnet) {
            continue;
        }
        let dead_end = subnets::dead_end((subnet, 24)).to_string();
        let default_route = HashMap::from([(subnets::DEFAULT_GATEWAY.to_owned(), dead_end)]);
        let config = IpamConfig {
            auxiliary_addresses: is_isolated.then_some(default_route),
            subnet: Some(format!("{subnet}/24")),
            gateway: Some(plan::address_in(subnet, 0).to_string()),
            ..IpamConfig::default()
        };
        let request = NetworkCreateRequest {
            name: name.to_owned(),
            driver: Some("bridge".to_owned()),
            internal: is_isolated.then_some(true),
            ipam: Some(Ipam {
                config: Some(vec![config]),
                ..Ipam::default()
            }),
            labels: Some(labels.clone()),
            ..NetworkCreateRequest::default()
        };
        match docker.create_network(request).await {
            Ok(_) => return Ok(subnet),
            Err(error) => refusal = engine::message(&error),
        }
        // Docker's and Podman's messages for a subnet in use.
        if !refusal.contains("overlap") && !refusal.contains("already used on the host") {
            break;
        }
    }
    Err(RuntimeError::failed(
        format!("creating the network {name}"),
        refusal,
    ))
}

/// The subnets to try for a network.
pub fn candidates(name: &str) -> impl Iterator<Item = Ipv4Addr> {
    (0..ATTEMPTS).map(move |attempt| candidate(name, attempt))
}

/// Derived from the run's name, so that concurrent runs rarely collide.
fn candidate(name: &str, attempt: u32) -> Ipv4Addr {
    let number = crc32c::crc32c(name.as_bytes()).wrapping_add(attempt);
    let [_, _, second, third] = number.to_be_bytes();
    Ipv4Addr::new(10, SECOND_OCTET | second, third, 0)
}

/// Whether this machine has a route into the subnet other than its default route (a VPN, ...).
fn routed_here(subnet: Ipv4Addr) -> bool {
    let table = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
    table.lines().skip(1).any(|line| covers(line, subnet))
}

/// A line of `/proc/net/route`: interface, destination, gateway, ..., mask at the eighth place;
/// addresses are hexadecimal in the machine's order.
fn covers(line: &str, subnet: Ipv4Addr) -> bool {
    let mut fields = line.split_whitespace();
    let hex = |text: &str| u32::from_str_radix(text, 16).ok();
    let destination = fields.nth(1).and_then(hex);
    let mask = fields.nth(5).and_then(hex);
    let (Some(destination), Some(mask)) = (destination, mask) else {
        return false;
    };
    let subnet = u32::from_ne_bytes(subnet.octets());
    mask != 0 && subnet & mask == destination & mask
}

/// Set to `1`: clients use published ports even where containers could be reached directly.
const PUBLISH: &str = "HARNESS_DOCKER_PUBLISH";
/// A local container responds within this time, unless a firewall is in the way.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Whether containers may be reachable at their own addresses: the network's gateway is a local
/// address. With Docker Desktop, or a rootless or remote engine, it is not.
fn may_be_direct(subnet: Ipv4Addr) -> bool {
    let asked_not_to = std::env::var(PUBLISH).is_ok_and(|value| value == "1");
    !asked_not_to && TcpListener::bind((plan::address_in(subnet, 0), 0)).is_ok()
}

/// Whether a running container is reachable: its kernel refuses a connection to a closed port.
pub async fn is_reached(ip: Ipv4Addr) -> bool {
    const DISCARD: u16 = 9;
    match timeout(TIMEOUT, TcpStream::connect((ip, DISCARD))).await {
        Ok(Ok(_)) => true,
        Ok(Err(error)) => error.kind() == std::io::ErrorKind::ConnectionRefused,
        Err(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_is_in_the_way_unless_it_is_the_default() {
        let subnet = Ipv4Addr::new(10, 200, 3, 0);
        // 10.200.0.0/16, as the kernel of a little-endian machine writes it.
        let through_a_vpn = "tun0\t0000C80A\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0";
        let by_default = "eth0\t00000000\t0101A8C0\t0003\t0\t0\t0\t00000000\t0\t0\t0";
        let elsewhere = "eth0\t0001A8C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0";
        if cfg!(target_endian = "little") {
            assert!(covers(through_a_vpn, subnet));
        }
        assert!(!covers(by_default, subnet));
        assert!(!covers(elsewhere, subnet));
        assert!(!covers("", subnet));
    }

    #[test]
    fn candidates_are_private_and_differ() {
        let first = candidate("harness-a", 0);
        assert_ne!(first, candidate("harness-a", 1));
        for attempt in 0..ATTEMPTS {
            let [a, b, _, d] = candidate("harness-b", attempt).octets();
            assert!(a == 10 && b >= SECOND_OCTET && d == 0);
        }
    }
}
