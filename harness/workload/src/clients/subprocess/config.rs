//! The settings that an adapter gets for a client. They are the harness's settings of librdkafka,
//! as far as Kafka's Java client has them too, and under its names.

use std::time::Duration;

use rdkafka::ClientConfig;

use super::protocol::Config;
use crate::clients::{Acks, ClientIdentity, ClientOptions, ClientSettings, Library};

/// What the harness's own subprocess is created with, in place of a [`Config`].
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub struct InternalCreation {
    pub settings: ClientSettings,
    pub run: u64,
}

pub const TRANSACTIONAL_ID: &str = "transactional.id";
pub const GROUP_ID: &str = "group.id";
pub const CODEC: &str = "compression.type";
const DELIVERY_TIMEOUT: &str = "delivery.timeout.ms";
const REQUEST_TIMEOUT: &str = "request.timeout.ms";

/// These have one name and one meaning in both clients.
const COMMON: [&str; 6] = [
    "bootstrap.servers",
    "client.id",
    "metadata.max.age.ms",
    "reconnect.backoff.max.ms",
    "retry.backoff.ms",
    "socket.connection.setup.timeout.ms",
];
const OF_PRODUCERS: [&str; 8] = [
    "acks",
    CODEC,
    "enable.idempotence",
    "linger.ms",
    "max.in.flight.requests.per.connection",
    REQUEST_TIMEOUT,
    TRANSACTIONAL_ID,
    "transaction.timeout.ms",
];
const OF_CONSUMERS: [&str; 7] = [
    "allow.auto.create.topics",
    "enable.auto.commit",
    GROUP_ID,
    "group.protocol",
    "heartbeat.interval.ms",
    "isolation.level",
    "session.timeout.ms",
];

fn select(librdkafka: &ClientConfig, names: &[&str]) -> Config {
    let entry = |name: &&str| Some(((*name).to_owned(), librdkafka.get(name)?.to_owned()));
    COMMON.iter().chain(names).filter_map(entry).collect()
}

fn set_request_timeout(config: &mut Config, settings: &ClientSettings, usual_ms: u128) {
    let timeout = usual_ms.max(settings.least_timeout().as_millis());
    config.insert(REQUEST_TIMEOUT.to_owned(), timeout.to_string());
}

pub fn of_producer(settings: &ClientSettings, transactional_id: Option<&str>) -> Config {
    let librdkafka = match transactional_id {
        Some(id) => settings.transactional(id),
        None => settings.producer(),
    };
    let mut config = select(&librdkafka, &OF_PRODUCERS);
    let is_tuned = settings
        .tuning
        .iter()
        .any(|(name, _)| name == REQUEST_TIMEOUT);
    let usual = config
        .get(REQUEST_TIMEOUT)
        .and_then(|millis| millis.parse::<u128>().ok());
    if let Some(usual) = usual.filter(|_| !is_tuned) {
        set_request_timeout(&mut config, settings, usual);
    }
    // Java's client, and those that follow it, refuse a delivery timeout below one attempt.
    let millis = |name: &str| config.get(name)?.parse::<u128>().ok();
    let attempt: u128 = [REQUEST_TIMEOUT, "linger.ms"]
        .into_iter()
        .filter_map(millis)
        .sum();
    let timeout = settings.delivery_timeout.as_millis().max(attempt);
    config.insert(DELIVERY_TIMEOUT.to_owned(), timeout.to_string());
    config
}

pub fn of_consumer(settings: &ClientSettings, group: Option<&str>) -> Config {
    let librdkafka = match group {
        Some(group) => settings.member(group),
        None => settings.reader(),
    };
    let mut config = select(&librdkafka, &OF_CONSUMERS);
    config.insert("auto.offset.reset".to_owned(), "none".to_owned());
    // Several libraries demand that this exceeds a member's session timeout.
    let usual_ms = if group.is_some() { 7_000 } else { 4_000 };
    set_request_timeout(&mut config, settings, usual_ms);
    config
}

/// The way back, for `harness client` as an adapter.
pub fn for_librdkafka(config: &Config) -> ClientSettings {
    let is_shared = |name: &str| {
        let mut shared = COMMON.iter().chain(&OF_PRODUCERS).chain(&OF_CONSUMERS);
        shared.any(|known| *known == name)
    };
    let mut tuning = Vec::from_iter(config.clone());
    tuning.retain(|(name, _)| is_shared(name));
    let timeout = config
        .get(DELIVERY_TIMEOUT)
        .and_then(|millis| millis.parse().ok());
    ClientSettings {
        // The tuning overrides these three.
        bootstrap: String::new(),
        acks: Acks::All,
        idempotence: false,
        delivery_timeout: Duration::from_millis(timeout.unwrap_or(30_000)),
        tuning,
        library: Library::Librdkafka,
        options: ClientOptions {
            forwards_records: true,
            ..ClientOptions::default()
        },
        identity: ClientIdentity::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_adapter_waits_for_a_slow_cluster_and_gets_no_setting_of_the_harness() {
        let mut settings = for_librdkafka(&Config::new());
        assert_eq!(of_consumer(&settings, None)[REQUEST_TIMEOUT], "4000");
        settings.wait_for_responses(Duration::from_secs(20));
        for config in [
            of_producer(&settings, None),
            of_consumer(&settings, None),
            of_consumer(&settings, Some("group")),
        ] {
            assert!(config[REQUEST_TIMEOUT].parse::<u32>().unwrap() >= 20_000);
            assert!(!config.keys().any(|name| name.starts_with("harness.")));
        }
    }
}
