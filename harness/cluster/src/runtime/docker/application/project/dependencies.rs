//! Reads from the output of `compose config` which services are Kafka's brokers, and which ones an
//! application depends on.

use std::collections::BTreeSet;

use serde_json::{Map, Value as Json, json};

use crate::runtime::docker::compose::document::{items, remove, services};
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
/// Only a broker has one of these in its settings.
const BROKER_SETTINGS: [&str; 4] = [
    "advertised_listeners",
    "advertised.listeners",
    "advertise-kafka-addr",
    "process_roles",
];
/// The name of a variable that holds a bare host name contains one of these.
const HOST_VARIABLES: [&str; 4] = ["HOST", "SERVER", "ADDR", "NODE"];
const KAFKA_PORT: u16 = 9092;

fn entries(object: &Json) -> impl Iterator<Item = (&String, &Json)> {
    object.as_object().into_iter().flatten()
}

/// The environment and the command line of a service, as one text.
fn settings(service: &Json) -> String {
    json!([
        service["environment"],
        service["entrypoint"],
        service["command"]
    ])
    .to_string()
}

pub fn brokers(config: &Json) -> BTreeSet<String> {
    let is_broker = |service: &Json| {
        let image = service["image"].as_str().unwrap_or_default();
        let name = image
            .rsplit('/')
            .next()
            .and_then(|last| last.split([':', '@']).next());
        let runs_default = service["command"].is_null() && service["entrypoint"].is_null();
        let settings = settings(service).to_lowercase();
        BROKER_SETTINGS
            .iter()
            .any(|setting| settings.contains(setting))
            || runs_default && name.is_some_and(|name| BROKER_IMAGES.contains(&name))
    };
    let found = services(config).filter(|(_, service)| is_broker(service));
    found.map(|(name, _)| name.clone()).collect()
}

/// The names under which the other services reach this one.
fn hosts(name: &str, service: &Json) -> BTreeSet<String> {
    let aliases = entries(&service["networks"]).flat_map(|(_, network)| items(&network["aliases"]));
    let others = aliases.chain([&service["container_name"], &service["hostname"]]);
    let all = others.filter_map(Json::as_str).chain([name]);
    all.map(str::to_owned).collect()
}

/// The text before and after each place where `host` stands as a whole name.
fn mentions<'t>(text: &'t str, host: &'t str) -> impl Iterator<Item = (&'t str, &'t str)> {
    let is_of_name = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    let places = text.match_indices(host);
    let around = places.map(|(start, _)| (&text[..start], &text[start + host.len()..]));
    around.filter(move |(before, after)| {
        !before.ends_with(is_of_name) && !after.starts_with(is_of_name)
    })
}

fn port_at_start(text: &str) -> Option<u16> {
    let digits = text
        .strip_prefix(':')?
        .split(|letter: char| !letter.is_ascii_digit());
    digits.into_iter().next()?.parse().ok()
}

pub fn disguise(config: &Json, replaced: &BTreeSet<String>) -> Disguise {
    let text = config.to_string();
    let mut all_hosts = BTreeSet::new();
    let mut ports = BTreeSet::from([KAFKA_PORT]);
    for name in replaced {
        let service = &config["services"][name];
        let targets = items(&service["ports"]).filter_map(|port| port["target"].as_u64());
        ports.extend(targets.filter_map(|port| u16::try_from(port).ok()));
        let exposed = items(&service["expose"]).filter_map(Json::as_str);
        ports.extend(exposed.filter_map(|port| port.parse::<u16>().ok()));
        for host in hosts(name, service) {
            ports.extend(mentions(&text, &host).filter_map(|(_, after)| port_at_start(after)));
            all_hosts.insert(host);
        }
    }
    Disguise {
        hosts: all_hosts.into_iter().collect(),
        ports: ports.into_iter().collect(),
    }
}

/// Whether a service's settings have this host in an address.
fn uses_host(service: &Json, host: &str) -> bool {
    let is_address = |(before, after): (&str, &str)| {
        before.ends_with("//") || before.ends_with('@') || port_at_start(after).is_some()
    };
    let is_host_variable = |(name, value): (&String, &Json)| {
        let name = name.to_uppercase();
        value == host && HOST_VARIABLES.iter().any(|word| name.contains(word))
    };
    let is_in_address = mentions(&settings(service), host).any(is_address);
    is_in_address || entries(&service["environment"]).any(is_host_variable)
}

/// Waiting for a health check is safest where the project does not say what to wait for.
fn usual_condition(service: &Json) -> Json {
    let check = &service["healthcheck"];
    match check["test"].is_array() && check["disable"] != true && check["test"][0] != "NONE" {
        true => json!({"condition": "service_healthy"}),
        false => json!({"condition": "service_started"}),
    }
}

/// Removes all services but the application, the `named` ones, and what these depend on. The
/// `replaced` ones are removed in any case. Returns the conditions for the application's start.
pub fn keep_needed(
    config: &mut Json,
    application: &str,
    named: &[&String],
    replaced: &BTreeSet<String>,
) -> Map<String, Json> {
    let mut kept = BTreeSet::new();
    let mut open = Vec::from_iter(named.iter().map(|name| name.as_str()).chain([application]));
    while let Some(name) = open.pop() {
        if replaced.contains(name) || !kept.insert(name.to_owned()) {
            continue;
        }
        let service = &config["services"][name];
        for (other, definition) in services(config) {
            let is_addressed = hosts(other, definition)
                .iter()
                .any(|host| uses_host(service, host));
            if is_addressed || service["depends_on"].get(other).is_some() {
                open.push(other);
            }
        }
    }

    let declared = config["services"][application]["depends_on"].clone();
    let mut conditions = Map::new();
    for name in kept.iter().filter(|name| *name != application) {
        let usual = || match is_job(config, name) {
            true => json!({"condition": "service_completed_successfully"}),
            false => usual_condition(&config["services"][name]),
        };
        conditions.insert(
            name.clone(),
            declared.get(name).cloned().unwrap_or_else(usual),
        );
    }

    let Some(all) = config["services"].as_object_mut() else {
        return conditions;
    };
    all.retain(|name, _| kept.contains(name));
    for service in all.values_mut() {
        if let Some(needs) = service.get_mut("depends_on").and_then(Json::as_object_mut) {
            // Only the harness starts the application.
            needs.retain(|name, _| kept.contains(name) && name != application);
        }
        if let Some(links) = service.get_mut("links").and_then(Json::as_array_mut) {
            let linked = |link: &Json| Some(link.as_str()?.split(':').next()?.to_owned());
            links.retain(|link| linked(link).is_some_and(|name| kept.contains(&name)));
        }
        // With a terminal, the engine would mix carriage returns into the log.
        remove(service, "tty");
    }
    conditions
}

/// The services that are expected to exit. Many projects do not wait for their jobs. Such a job is
/// a command that needs another service, and that nothing addresses or watches.
pub fn jobs(config: &Json) -> BTreeSet<String> {
    let is_unwaited_job = |name: &str, service: &Json| {
        let has_any = |keys: &[&str]| keys.iter().any(|key| !service[*key].is_null());
        let own_hosts = hosts(name, service);
        let addresses_it = |other: &Json| own_hosts.iter().any(|host| uses_host(other, host));
        has_any(&["command", "entrypoint"])
            && has_any(&["depends_on"])
            && !has_any(&["ports", "expose", "healthcheck"])
            && !services(config).any(|(_, other)| addresses_it(other))
    };
    let found = services(config)
        .filter(|(name, service)| is_job(config, name) || is_unwaited_job(name, service));
    found.map(|(name, _)| name.clone()).collect()
}

/// Whether another service waits until this one has exited.
fn is_job(config: &Json, name: &str) -> bool {
    services(config).any(|(_, service)| {
        service["depends_on"][name]["condition"] == "service_completed_successfully"
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_migration_is_a_job_even_if_nothing_waits_for_it() {
        let config = json!({"services": {
            "migrate": {"command": ["up", "pool:5432"], "depends_on": {"pool": {}}},
            "pool": {"command": ["serve"], "depends_on": {"db": {}}},
            "db": {"command": ["postgres"]},
        }});
        assert_eq!(Vec::from_iter(jobs(&config)), ["migrate"]);
    }

    fn shop() -> Json {
        let started = json!({"condition": "service_started"});
        json!({"services": {
            "sink": {
                "environment": {
                    "BROKERS": "broker:29092", "CACHE_HOST": "cache", "GROUP": "orders",
                    "URL": "postgres://shop@db/shop",
                },
                "depends_on": {
                    "log": started,
                    "migrate": {"condition": "service_completed_successfully"},
                },
            },
            "log": {
                "image": "confluentinc/cp-kafka:7.9.0", "hostname": "broker",
                "ports": [{"target": 19092}], "depends_on": {"zookeeper": started},
            },
            "topics": {"image": "apache/kafka", "command": ["kafka-topics.sh"]},
            "panda": {"image": "own", "command": ["--advertise-kafka-addr=panda:9093"]},
            "db": {"healthcheck": {"test": ["CMD", "pg_isready"]}},
            "cache": {}, "migrate": {}, "orders": {}, "zookeeper": {},
        }})
    }

    #[test]
    fn the_cluster_takes_the_names_and_ports_of_the_brokers() {
        let replaced = brokers(&shop());
        assert_eq!(Vec::from_iter(&replaced), ["log", "panda"]);
        let disguise = disguise(&shop(), &replaced);
        assert_eq!(disguise.hosts, ["broker", "log", "panda"]);
        assert_eq!(disguise.ports, [9092, 9093, 19092, 29092]);
    }

    #[test]
    fn a_copy_has_what_the_application_declares_or_addresses_and_no_broker() {
        let mut config = shop();
        let conditions = keep_needed(&mut config, "sink", &[], &brokers(&shop()));
        let kept = Vec::from_iter(services(&config).map(|(name, _)| name));
        assert_eq!(kept, ["cache", "db", "migrate", "sink"]);
        assert!(
            config["services"]["sink"]["depends_on"]
                .get("log")
                .is_none()
        );
        assert_eq!(conditions["db"]["condition"], "service_healthy");
        assert_eq!(conditions["cache"]["condition"], "service_started");
        assert!(is_job(&config, "migrate") && !is_job(&config, "db"));
    }
}
