//! Keeps a copy of a project from the buckets and databases that the original's settings name.
//!
//! An `internal` network would publish no port to the harness's clients, and older engines let it
//! reach the host. So the default route of each network leads to an address that nobody has.
//! The host keeps its own address on each network, so a setting that names it is refused.

use std::net::Ipv4Addr;

use serde_json::{Value as Json, json};

use super::document::{TEXTS, entries, items, remove};
use crate::runtime::docker::network;
use crate::runtime::docker::subnets::{self, DEFAULT_GATEWAY, Subnet, dead_end};

/// The label with the host's addresses on a copy's networks, from which clients arrive.
pub const GATEWAYS: &str = "harness.gateways";
/// Follows an error of a copy that was isolated.
pub const HINT: &str = "The copy reaches nothing outside itself; if it needs a bucket or a \
                        database whose data is expendable, add --allow-outside-access";
const SUBNET_LENGTH: u32 = 24;

/// Isolates a copy. Its new subnets avoid those that are `taken`.
pub fn isolate(config: &mut Json, labels: &Json, mut taken: Vec<Subnet>) -> Result<(), String> {
    if leave_engines_network(config) && config["networks"]["default"].is_null() {
        config["networks"]["default"] = json!({"labels": labels});
    }
    let project = config["name"].to_string();
    for (_, network) in entries(&mut config["networks"]) {
        taken.extend(items(&network["ipam"]["config"]).filter_map(subnet_of));
    }
    let mut gateways = Vec::new();
    for (name, network) in entries(&mut config["networks"]) {
        let mut ranges = Vec::from_iter(items(&network["ipam"]["config"]).cloned());
        ranges.retain(|range| subnet_of(range).is_some());
        if ranges.is_empty() {
            let (first, length) = free_subnet(&project, &taken)
                .ok_or_else(|| format!("no subnet is free for network {name}"))?;
            taken.push((first, length));
            ranges.push(json!({"subnet": format!("{first}/{length}")}));
        }
        for range in &mut ranges {
            let Some(subnet) = subnet_of(range) else {
                continue;
            };
            if range["gateway"].is_null() {
                range["gateway"] = json!(Ipv4Addr::from_bits(subnet.0.to_bits() + 1));
            }
            gateways.extend(range["gateway"].as_str().map(str::to_owned));
            range["aux_addresses"][DEFAULT_GATEWAY] = json!(dead_end(subnet));
        }
        network["ipam"] = json!({"config": ranges});
    }
    for (name, service) in entries(&mut config["services"]) {
        check_avoids_host(name, service, &gateways)?;
        service["labels"][GATEWAYS] = json!(gateways.join(","));
    }
    Ok(())
}

fn check_avoids_host(name: &str, service: &Json, gateways: &[String]) -> Result<(), String> {
    for key in TEXTS.into_iter().chain(["extra_hosts", "dns"]) {
        let text = service[key].to_string();
        let mut words = text.split(|letter: char| !letter.is_ascii_digit() && letter != '.');
        if words.any(|word| gateways.iter().any(|host| host == word.trim_matches('.'))) {
            return Err(refusal!(
                OutsideStorage,
                "`{key}` of service {name} names the gateway of its network, which is the host, \
                 where a copy could destroy data; if that data is expendable, add \
                 --allow-outside-access"
            ));
        }
    }
    Ok(())
}

/// Fails if the engine would ignore [`DEFAULT_GATEWAY`].
pub fn check_engine(is_podman: bool, may_reach_outside: bool) -> Result<(), String> {
    if is_podman && !may_reach_outside {
        return Err(refusal!(
            OutsideStorage,
            "Podman cannot keep a copy of the project from outside buckets and databases; use \
             Docker, or add --allow-outside-access if their data is expendable"
        ));
    }
    Ok(())
}

/// Moves the services that are on a network of the engine to the project's default network.
/// Returns whether there were any.
fn leave_engines_network(config: &mut Json) -> bool {
    let mut has_moved = false;
    for (_, service) in entries(&mut config["services"]) {
        let mode = service["network_mode"].as_str();
        if mode.is_some_and(|mode| mode != "none" && !mode.starts_with("service:")) {
            remove(service, "network_mode");
            service["networks"] = json!({"default": null});
            has_moved = true;
        }
    }
    has_moved
}

fn subnet_of(range: &Json) -> Option<Subnet> {
    subnets::subnet(range["subnet"].as_str()?)
}

fn free_subnet(project: &str, taken: &[Subnet]) -> Option<Subnet> {
    let mut candidates = network::candidates(project).map(|first| (first, SUBNET_LENGTH));
    candidates.find(|subnet| !taken.iter().any(|other| subnets::overlap(*other, *subnet)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_service_is_on_a_network_whose_default_route_leads_nowhere() {
        let mut config = json!({
            "name": "copy",
            "services": {"ui": {"network_mode": "bridge"}, "job": {"network_mode": "none"}},
            "networks": {"fixed": {"ipam": {"config": [{"subnet": "10.5.0.0/24"}]}}},
        });
        isolate(&mut config, &json!({}), Vec::new()).unwrap();
        let fixed = &config["networks"]["fixed"]["ipam"]["config"][0];
        assert_eq!(fixed["aux_addresses"][DEFAULT_GATEWAY], "10.5.0.252");
        let default = &config["networks"]["default"]["ipam"]["config"][0];
        let unused = dead_end(subnet_of(default).unwrap());
        assert_eq!(default["aux_addresses"][DEFAULT_GATEWAY], json!(unused));
        let ui = &config["services"]["ui"];
        assert!(ui["network_mode"].is_null() && ui["networks"].get("default").is_some());
        assert!(ui["labels"][GATEWAYS].to_string().contains("10.5.0.1"));
        assert_eq!(config["services"]["job"]["network_mode"], "none");
    }

    #[test]
    fn a_setting_that_names_the_host_is_refused() {
        let isolated = |key: &str, value: Json| {
            let mut config = json!({
                "services": {"a": {key: value}},
                "networks": {"net": {"ipam": {"config": [{"subnet": "172.28.0.0/24"}]}}},
            });
            isolate(&mut config, &json!({}), Vec::new())
        };
        for (key, value) in [
            ("environment", json!({"DB_HOST": "172.28.0.1"})),
            ("command", json!(["--store=http://172.28.0.1:9000/bucket"])),
            ("extra_hosts", json!(["db=172.28.0.1"])),
        ] {
            let why = isolated(key, value).unwrap_err();
            assert!(why.contains(&format!("`{key}` of service a")), "{why}");
        }
        assert_eq!(isolated("command", json!(["172.28.0.10"])), Ok(()));
    }

    #[test]
    fn podman_needs_the_allowance() {
        assert!(check_engine(true, false).is_err());
        assert_eq!(check_engine(true, true), Ok(()));
        assert_eq!(check_engine(false, false), Ok(()));
    }
}
