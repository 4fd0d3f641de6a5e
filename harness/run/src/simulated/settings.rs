//! The settings of simulated brokers, and the `config` event that states them.

use std::time::Duration;

use broker_base::seeded_bug::BugSet;
use broker_base::types::Durability;
use broker_rules::config::{BrokerConfig, topic};
use serde_json::{Value as Json, json};

use crate::config::Config;
use crate::flags;
use crate::settings::{RETENTION, planned};
use crate::testbed::LAG_MAX_MS;
use harness_cluster::target::DurabilityName;
use harness_workload::clients::own::SESSION;

/// Small WAL files, so that they roll in every run.
const WAL_ROLL_BYTES: u64 = 128 << 10;
/// Checkpoints and retention checks are frequent too.
const CHECKPOINT_BYTES: u64 = 256 << 10;
const RETENTION_CHECK: Duration = Duration::from_secs(1);

/// The configuration that all brokers share: the defaults, as in containers, and `--broker-config`.
/// Fails on a setting that is unknown, invalid, or controlled by the simulation.
pub fn of_brokers(run: &Config) -> Result<BrokerConfig, String> {
    let mut usual = BrokerConfig::default();
    usual.groups.initial_rebalance_delay = Duration::ZERO;
    usual.groups.consumer_session_timeout = SESSION;
    usual.groups.consumer_heartbeat_interval = SESSION / 6;
    let mut brokers = BrokerConfig {
        wal_roll_bytes: WAL_ROLL_BYTES,
        log_checkpoint_bytes: CHECKPOINT_BYTES,
        log_verify_bytes: 0,
        log_scrub_bytes_per_second: 0,
        log_retention_check_interval: RETENTION_CHECK,
        replica_lag_time_max: Duration::from_millis(LAG_MAX_MS),
        durability: match run.resolved(&flags::DURABILITY) {
            DurabilityName::Fsync | DurabilityName::Shared => Durability::Fsync,
            DurabilityName::Replicated => Durability::Replicated,
        },
        min_insync_replicas: run.resolved(&flags::MIN_INSYNC_REPLICAS),
        bugs: run
            .get(&flags::SEEDED_BUG)
            .into_iter()
            .fold(BugSet::NONE, BugSet::with),
        ..usual
    };
    for (name, value) in &run.get(&flags::BROKER_CONFIG) {
        let wrong = |why: String| format!("--broker-config {name}: {why}");
        let setting = broker_rules::config::settings::find(name).ok_or_else(|| {
            let near = broker_rules::config::settings::nearest(name);
            wrong(format!(
                "simulated brokers have no such setting; did you mean `{near}`?"
            ))
        })?;
        if is_decided_by_the_simulation(setting.name) {
            return Err(wrong(
                "--runtime sim controls this setting; leave it out".to_owned(),
            ));
        }
        (setting.set)(&mut brokers, value).map_err(wrong)?;
    }
    if !run.get(&flags::BROKER_CONFIG).is_empty() {
        let is_given = |name: &str| {
            run.get(&flags::BROKER_CONFIG)
                .iter()
                .any(|(it, _)| it == name)
        };
        if let Some(problem) = broker_rules::config::check::problems(&brokers, &is_given).first() {
            return Err(format!("--broker-config: {problem}"));
        }
    }
    Ok(brokers)
}

fn is_decided_by_the_simulation(name: &str) -> bool {
    ["id", "voters", "data-dir", "seed"].contains(&name)
        || ["-listen", "-advertised"]
            .iter()
            .any(|end| name.ends_with(end))
        || ["tls-", "sasl-"]
            .iter()
            .any(|start| name.starts_with(start))
}

/// The effective settings. They are read from the brokers' configuration, because sending a request
/// for them would change the history of every seed.
pub(super) fn in_force(run: &Config, brokers: &BrokerConfig, faults: usize) -> Json {
    let mut config = planned(run, None, faults);
    for name in RETENTION {
        let inherited = topic::find(topic::TOPIC_SETTINGS, name).map(|it| it.default(brokers));
        if let (Json::Null, Ok(value)) = (&config["topic-config"][name], inherited) {
            config["topic-config"][name] = json!(value);
        }
    }
    config
}

impl Config {
    /// Checks the settings of simulated brokers. Real brokers check theirs when they start.
    pub fn check_broker_config(&self) -> Result<(), String> {
        match self.is_simulated() {
            true => of_brokers(self).map(drop),
            false => Ok(()),
        }
    }
}
