//! Validates combinations of settings, and reports all problems at once.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::config::BrokerConfig;
use crate::config::security::{Mechanism, TlsMode};

/// Returns every conflict in `config`, each with its fix. `given` returns whether the named setting
/// was set explicitly.
pub fn problems(config: &BrokerConfig, given: &dyn Fn(&str) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    voters(config, &mut found);
    listeners(config, &mut found);
    sizes(config, given, &mut found);
    times(config, &mut found);
    let compaction = config.cleaner.topic_defaults;
    if compaction.min_lag_ms > compaction.max_lag_ms {
        found.push(format!(
            "log-cleaner-min-compaction-lag-ms: {} is above log-cleaner-max-compaction-lag-ms \
             ({}); lower the one or raise the other",
            compaction.min_lag_ms, compaction.max_lag_ms
        ));
    }
    let security = &config.security;
    let tls = [
        &security.certificate_file,
        &security.key_file,
        &security.client_ca_file,
    ];
    if tls.iter().any(|file| file.is_some()) && tls[..2].iter().any(|file| file.is_none()) {
        found.push("TLS needs both tls-certificate-file and tls-key-file".to_owned());
    }
    let inner = &config.inter_broker_tls;
    let files = [&inner.certificate_file, &inner.key_file, &inner.ca_file];
    let wanted = inner.is_enabled() || given("inter-broker-tls-mode");
    if wanted && files.iter().any(|file| file.is_none()) {
        found.push(
            "TLS between brokers needs inter-broker-tls-certificate-file, \
             inter-broker-tls-key-file and inter-broker-tls-ca-file"
                .to_owned(),
        );
    }
    found
}

/// Describes, in one sentence, what other machines can reach without TLS or authentication.
pub fn exposure(config: &BrokerConfig) -> Option<String> {
    let security = &config.security;
    let logs_in = !security.mechanisms.is_empty() || security.client_ca_file.is_some();
    let clients = match (security.certificate_file.is_some(), logs_in) {
        (true, true) => None,
        (true, false) => Some("anybody may read, write and delete: see --sasl-mechanisms"),
        (false, false) => Some(
            "anybody may read, write and delete: see --tls-certificate-file and --sasl-mechanisms",
        ),
        (false, true) if security.mechanisms.contains(&Mechanism::Plain) => {
            Some("passwords and records travel in clear: see --tls-certificate-file")
        }
        (false, true) => Some("records travel in clear: see --tls-certificate-file"),
    };
    let inner = &config.inter_broker_tls;
    let is_open = !inner.is_enabled() || inner.mode != TlsMode::Require;
    let listeners = [
        ("client", config.client_listen, clients),
        (
            "replication",
            config.replication_listen,
            is_open.then_some("anybody may read records and pose as a follower"),
        ),
        (
            "controller",
            config.controller_listen,
            is_open.then_some("anybody may change metadata and users: see --inter-broker-tls-*"),
        ),
        (
            "admin",
            config.admin_listen,
            is_open.then_some("anybody may read metrics and order unclean elections"),
        ),
    ];
    let open: Vec<_> = listeners
        .into_iter()
        .filter(|(_, address, _)| !address.ip().to_canonical().is_loopback())
        .filter_map(|(name, address, what)| Some(format!("{name} port {address} ({})", what?)))
        .collect();
    (!open.is_empty()).then(|| {
        format!(
            "open to the network, so keep it private: {}",
            open.join("; ")
        )
    })
}

fn voters(config: &BrokerConfig, found: &mut Vec<String>) {
    let ids: BTreeSet<_> = config.voters.iter().map(|voter| voter.id).collect();
    if ids.len() < config.voters.len() {
        found.push("voters: an id occurs twice; give each broker one of its own".to_owned());
    }
    let addresses: BTreeSet<_> = config
        .voters
        .iter()
        .map(|voter| (&voter.controller.host, voter.controller.port))
        .collect();
    if addresses.len() < config.voters.len() {
        found.push("voters: an address occurs twice; give each broker its own".to_owned());
    }
    if !ids.contains(&config.id) {
        let id = config.id;
        found.push(format!(
            "voters: broker {id} itself is not among them; add {id}@HOST:PORT, or set another id"
        ));
    }
}

fn listeners(config: &BrokerConfig, found: &mut Vec<String>) {
    let listeners = [
        ("client-listen", config.client_listen),
        ("replication-listen", config.replication_listen),
        ("controller-listen", config.controller_listen),
        ("admin-listen", config.admin_listen),
    ];
    for (index, (name, address)) in listeners.iter().enumerate() {
        let taken = listeners[..index]
            .iter()
            .find(|(_, other)| other == address && address.port() != 0);
        if let Some((other, _)) = taken {
            found.push(format!(
                "{name}: {address} is {other} already; every listener needs a port of its own"
            ));
        }
    }
    let advertised = [
        ("client-advertised", &config.client_advertised),
        ("replication-advertised", &config.replication_advertised),
    ];
    for (name, endpoint) in advertised {
        if ["0.0.0.0", "::"].contains(&endpoint.host.as_str()) {
            let host = &endpoint.host;
            found.push(format!(
                "{name}: nobody can connect to {host}; give a host name or address that others \
                 can reach"
            ));
        }
    }
}

fn sizes(config: &BrokerConfig, given: &dyn Fn(&str) -> bool, found: &mut Vec<String>) {
    /// Allowance for the parts of a request other than the batch.
    const REQUEST_OVERHEAD: usize = 1 << 10;
    if config.max_message_bytes + REQUEST_OVERHEAD > config.max_request_bytes {
        found.push(format!(
            "max-message-bytes: a batch of {} bytes does not fit into max-request-bytes ({}); \
             lower the one or raise the other",
            config.max_message_bytes, config.max_request_bytes
        ));
    }
    if config.max_request_bytes > config.max_queued_request_bytes {
        found.push(format!(
            "max-request-bytes: {} is more than max-queued-request-bytes ({}) holds; lower the \
             one or raise the other",
            config.max_request_bytes, config.max_queued_request_bytes
        ));
    }
    let factor = i32::from(config.default_replication_factor);
    let both_given = given("min-insync-replicas") && given("default-replication-factor");
    if both_given && config.min_insync_replicas > factor {
        found.push(format!(
            "min-insync-replicas: {} replicas cannot be in sync where default-replication-factor \
             is {factor}; lower the one or raise the other",
            config.min_insync_replicas
        ));
    }
}

fn times(config: &BrokerConfig, found: &mut Vec<String>) {
    let ms = |duration: Duration| duration.as_millis();
    let mut at_least_twice = |longer: (&str, Duration), shorter: (&str, Duration)| {
        if longer.1 < shorter.1 * 2 {
            found.push(format!(
                "{}: {} ms is less than twice {} ({} ms), so that one late message is taken for \
                 a death; raise the one or lower the other",
                longer.0,
                ms(longer.1),
                shorter.0,
                ms(shorter.1)
            ));
        }
    };
    at_least_twice(
        ("broker-session-timeout-ms", config.broker_session_timeout),
        (
            "broker-heartbeat-interval-ms",
            config.broker_heartbeat_interval,
        ),
    );
    at_least_twice(
        ("raft-election-timeout-ms", config.raft_election_timeout.0),
        ("raft-heartbeat-interval-ms", config.raft_heartbeat_interval),
    );
    at_least_twice(
        ("replica-lag-time-max-ms", config.replica_lag_time_max),
        ("replica-fetch-wait-max-ms", config.replica_fetch_wait_max),
    );
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use broker_base::types::BrokerId;

    use super::*;
    use crate::config::Voter;

    fn problems_of(change: impl FnOnce(&mut BrokerConfig)) -> Vec<String> {
        let mut config = BrokerConfig::default();
        change(&mut config);
        problems(&config, &|name| name != "inter-broker-tls-mode")
    }

    #[test]
    fn the_defaults_fit_together() {
        assert_eq!(problems_of(|_| ()), Vec::<String>::new());
        assert_eq!(problems_of(|c| c.data_dir = PathBuf::from("/x")).len(), 0);
    }

    #[test]
    fn each_contradiction_is_found() {
        let found = problems_of(|c| c.id = BrokerId(9));
        assert!(found[0].contains("add 9@HOST:PORT"), "{found:?}");
        let found = problems_of(|c| {
            let again: Voter = c.voters[0].clone();
            c.voters.push(again);
        });
        assert_eq!(found.len(), 2, "{found:?}");
        let found = problems_of(|c| c.admin_listen = c.client_listen);
        assert!(found[0].starts_with("admin-listen"), "{found:?}");
        let found = problems_of(|c| c.client_advertised.host = "0.0.0.0".to_owned());
        assert!(found[0].starts_with("client-advertised"), "{found:?}");
        let found = problems_of(|c| c.max_request_bytes = c.max_message_bytes);
        assert!(found[0].starts_with("max-message-bytes"), "{found:?}");
        let found = problems_of(|c| c.max_queued_request_bytes = 1 << 20);
        assert!(found[0].starts_with("max-request-bytes"), "{found:?}");
        let found = problems_of(|c| c.min_insync_replicas = 4);
        assert!(found[0].starts_with("min-insync-replicas"), "{found:?}");
        let found = problems_of(|c| c.broker_session_timeout = c.broker_heartbeat_interval);
        assert!(found[0].starts_with("broker-session"), "{found:?}");
    }

    #[test]
    fn listeners_exposed_beyond_loopback_are_reported() {
        let mut config = BrokerConfig::default();
        assert_eq!(exposure(&config), None);
        config.client_listen.set_ip([0; 4].into());
        assert!(exposure(&config).unwrap().contains("0.0.0.0:9092 (anybody"));
        config.security.mechanisms = vec![Mechanism::Plain];
        assert!(exposure(&config).unwrap().contains("passwords"));
        config.security.certificate_file = Some("broker.pem".into());
        assert!(problems(&config, &|_| false)[0].contains("tls-key-file"));
        assert_eq!(exposure(&config), None);
        config.controller_listen.set_ip([0; 4].into());
        assert!(exposure(&config).unwrap().contains("controller port"));
        config.inter_broker_tls.ca_file = Some("ca.pem".into());
        assert!(problems(&config, &|_| false)[1].contains("inter-broker-tls-key-file"));
        assert_eq!(exposure(&config), None);
        config.inter_broker_tls.mode = TlsMode::Prefer;
        assert!(exposure(&config).unwrap().contains("controller port"));
    }
}
