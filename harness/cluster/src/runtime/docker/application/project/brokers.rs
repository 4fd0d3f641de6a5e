//! Which services of a project are Kafka's brokers, and how the other services address them.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use serde_json::Value as Json;

use super::names::{hosts, is_named_in, mentions, settings};
use crate::runtime::docker::compose::document::{fields, items, services};
use crate::runtime::docker::gateway::Disguise;

/// The last part of the name of an image that runs a broker, unless it is given a command.
const BROKER_IMAGES: [&str; 6] = [
    "kafka",
    "kafka-native",
    "cp-kafka",
    "cp-server",
    "confluent-local",
    "redpanda",
];
const ADVERTISED_LISTENERS: &str = "advertised_listeners";
const BROKER_SETTINGS: [&str; 4] = [
    ADVERTISED_LISTENERS,
    "advertised.listeners",
    "advertise-kafka-addr",
    "process_roles",
];
const KAFKA_PORT: u16 = 9092;

fn looks_like_broker(service: &Json) -> bool {
    let image = service["image"].as_str().unwrap_or_default();
    let last_part = image.rsplit('/').next();
    let name = last_part.and_then(|last| last.split([':', '@']).next());
    let runs_default = service["command"].is_null() && service["entrypoint"].is_null();
    let settings = settings(service).to_lowercase();
    BROKER_SETTINGS.iter().any(|name| settings.contains(name))
        || runs_default && name.is_some_and(|name| BROKER_IMAGES.contains(&name))
}

fn advertised_listeners(service: &Json) -> &str {
    let mut variables = fields(&service["environment"]);
    let found = variables.find(|(name, _)| name.to_lowercase().contains(ADVERTISED_LISTENERS));
    found
        .and_then(|(_, value)| value.as_str())
        .unwrap_or_default()
}

/// A service that shares an `env_file` with a broker has its settings too, but they advertise that
/// broker.
pub fn find(config: &Json) -> BTreeSet<String> {
    let mut candidates = Vec::from_iter(services(config));
    candidates.retain(|(_, service)| looks_like_broker(service));
    let is_broker = |(name, service): &&(&String, &Json)| {
        let listeners = advertised_listeners(service);
        let is_advertised =
            |(name, service): &(&String, &Json)| is_named_in(listeners, name, service);
        is_named_in(listeners, name, service) || !candidates.iter().any(is_advertised)
    };
    let found = candidates.iter().filter(is_broker);
    found.map(|(name, _)| (*name).clone()).collect()
}

fn port_at_start(text: &str) -> Option<u16> {
    let rest = text.strip_prefix(':')?;
    let digits = rest.split(|letter: char| !letter.is_ascii_digit()).next()?;
    digits.parse().ok()
}

/// The names that `links` give to a service.
fn link_aliases<'c>(config: &'c Json, name: &'c str) -> impl Iterator<Item = String> {
    let links = services(config).flat_map(|(_, service)| items(&service["links"]));
    let pairs = links.filter_map(|link| link.as_str()?.split_once(':'));
    let own = pairs.filter(move |(linked, _)| *linked == name);
    own.map(|(_, alias)| alias.to_owned())
}

/// How the cluster takes the place of the `replaced` services.
pub fn disguise(config: &Json, replaced: &BTreeSet<String>) -> Disguise {
    let text = config.to_string();
    let project = config["name"].as_str().unwrap_or_default();
    let mut all_hosts = BTreeSet::new();
    let mut ports = BTreeSet::from([KAFKA_PORT]);
    for name in replaced {
        let service = &config["services"][name];
        let targets = items(&service["ports"]).filter_map(|port| port["target"].as_u64());
        ports.extend(targets.filter_map(|port| u16::try_from(port).ok()));
        let exposed = items(&service["expose"]).filter_map(Json::as_str);
        ports.extend(exposed.filter_map(|port| port.parse::<u16>().ok()));
        all_hosts.extend(hosts(name, service));
        all_hosts.extend(link_aliases(config, name));
        if service["container_name"].is_null() {
            all_hosts.insert(format!("{project}-{name}-1"));
        }
    }
    let addresses = fixed_addresses(config, replaced).map(|(_, address)| address.to_string());
    for host in all_hosts.iter().cloned().chain(addresses) {
        ports.extend(mentions(&text, &host).filter_map(port_at_start));
    }
    Disguise {
        hosts: all_hosts.into_iter().collect(),
        ports: ports.into_iter().collect(),
    }
}

/// Each `ipv4_address` of the `replaced` services, with its network.
pub fn fixed_addresses(
    config: &Json,
    replaced: &BTreeSet<String>,
) -> impl Iterator<Item = (String, Ipv4Addr)> {
    let own = services(config).filter(|(name, _)| replaced.contains(*name));
    let networks = own.flat_map(|(_, service)| fields(&service["networks"]));
    networks.filter_map(|(network, endpoint)| {
        let address = endpoint["ipv4_address"].as_str()?.parse().ok()?;
        Some((network.clone(), address))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_cluster_takes_the_names_and_ports_of_the_brokers() {
        let config = json!({"name": "shop", "services": {
            "sink": {"environment": {"BROKERS": "broker:29092,old:9094"}, "links": ["log:old"]},
            "log": {
                "image": "confluentinc/cp-kafka:7.9.0", "hostname": "broker",
                "ports": [{"target": 19092}],
            },
            "topics": {"image": "apache/kafka", "command": ["kafka-topics.sh"]},
            "panda": {"container_name": "rp", "command": ["--advertise-kafka-addr=panda:9093"]},
        }});
        let replaced = find(&config);
        assert_eq!(Vec::from_iter(&replaced), ["log", "panda"]);
        let disguise = disguise(&config, &replaced);
        let hosts = ["broker", "log", "old", "panda", "rp", "shop-log-1"];
        assert_eq!(disguise.hosts, hosts);
        assert_eq!(disguise.ports, [9092, 9093, 9094, 19092, 29092]);
    }

    #[test]
    fn a_service_that_shares_the_variables_of_a_broker_is_none() {
        let advertising = |host: &str| {
            let listeners = format!("PLAINTEXT://{host}:9092");
            json!({"environment": {"KAFKA_ADVERTISED_LISTENERS": listeners}})
        };
        let config = json!({"services": {
            "kafka": advertising("kafka"),
            "database": advertising("kafka"),
            "behind-a-proxy": advertising("proxy"),
            "proxy": {},
        }});
        assert_eq!(Vec::from_iter(find(&config)), ["behind-a-proxy", "kafka"]);
    }
}
