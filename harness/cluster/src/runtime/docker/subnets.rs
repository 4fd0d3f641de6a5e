//! Reads and compares IPv4 subnets, and finds an address in one that leads nowhere.

use std::net::Ipv4Addr;

/// The engine makes this auxiliary address of a network the default gateway of its containers.
pub const DEFAULT_GATEWAY: &str = "DefaultGatewayIPv4";

/// An IPv4 network and the length of its prefix.
pub type Subnet = (Ipv4Addr, u32);

/// Parses `10.5.0.0/16`.
pub fn subnet(text: &str) -> Option<Subnet> {
    let (ip, length) = text.split_once('/')?;
    Some((
        ip.parse().ok()?,
        length.parse().ok().filter(|it| *it <= 32)?,
    ))
}

/// The destinations in the text of `/proc/net/route`, without default routes. A VPN may split its
/// default route in halves.
pub fn routes(table: &str) -> Vec<Subnet> {
    let route = |line: &str| {
        let hex = |at: usize| u32::from_str_radix(line.split_whitespace().nth(at)?, 16).ok();
        let (destination, length) = (hex(1)?, hex(7)?.count_ones());
        (length > 1).then_some((Ipv4Addr::from(destination.to_ne_bytes()), length))
    };
    table.lines().filter_map(route).collect()
}

pub fn overlap((a, a_length): Subnet, (b, b_length): Subnet) -> bool {
    let differing = a.to_bits() ^ b.to_bits();
    differing.leading_zeros() >= a_length.min(b_length)
}

/// An unused address of a subnet. Routers and an application's gateway have the last two.
pub fn dead_end((first, length): Subnet) -> Ipv4Addr {
    let broadcast = first.to_bits() | u32::MAX.checked_shr(length).unwrap_or(0);
    Ipv4Addr::from_bits(broadcast.saturating_sub(3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_are_read_without_the_default() {
        let line = |ip: [u8; 4], mask: [u8; 4]| {
            let (ip, mask) = (u32::from_ne_bytes(ip), u32::from_ne_bytes(mask));
            format!("eth0 {ip:08X} 00000000 0001 0 0 0 {mask:08X} 0 0 0\n")
        };
        let (default, vpn) = (
            line([0; 4], [0; 4]),
            line([10, 200, 0, 0], [255, 255, 0, 0]),
        );
        let table = format!("Iface Destination\n{default}{vpn}");
        assert_eq!(routes(&table), [subnet("10.200.0.0/16").unwrap()]);
    }
}
