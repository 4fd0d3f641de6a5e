//! The flags that run a user's programs, an application or verifiable clients: the defaults that
//! they bring, and what they exclude.

use std::collections::BTreeMap;

use checker_history::application::EXACTLY_ONCE;
use harness_base::program;
use harness_run::Config;
use harness_security::secrets;
use harness_workload::workloads::{
    DELETE_RECORDS, EXEC, GUARANTEE, INPUT_RATE, VERIFIABLE_CONSUMER, VERIFIABLE_PRODUCER,
};

use super::compaction::add_missing;
use super::settings::{Layer, Setting, defaults_layer};
use super::{RunOptions, RuntimeName, Workload, flags};

/// The harness's own clients only watch the brokers, and leave the CPU to the application.
const LIGHT: [(&str, &str); 6] = [
    ("messages", "1000"),
    ("batch", "50"),
    ("size", "100..1000"),
    ("producers", "2"),
    ("trickles", "3"),
    ("partitions", "3"),
];

/// The defaults that these settings bring.
pub(crate) fn defaults_of_programs(settings: &BTreeMap<String, Setting>) -> Layer {
    let value = |flag: &str| Some(settings.get(flag)?.values.first()?.as_str());
    let is_set = |flag: &str| value(flag).is_some();
    let mut defaults = Vec::new();
    if is_set(EXEC.name) {
        defaults.extend(LIGHT);
    }
    if value(EXEC.name) == Some("") {
        defaults.extend([("no-restart", "true"), ("compare-replicas", "off")]);
        if !is_set("nemesis") && !is_set("schedule") {
            defaults.extend([("nemesis", "none"), ("time", "1"), ("messages", "100")]);
        }
    }
    // To tell who is to blame, they must use the features on which the application relies.
    let guarantee = value(GUARANTEE.name).filter(|_| value(EXEC.name) > Some(""));
    if guarantee.is_some() && !is_set("sub-via") {
        defaults.push(("members", "2"));
    }
    if guarantee == Some(EXACTLY_ONCE) {
        defaults.extend([("transactions", "true"), ("processors", "1")]);
    }
    if is_set(VERIFIABLE_PRODUCER.name) {
        defaults.extend([("producers", "2"), ("trickles", "0")]);
    }
    if is_set(VERIFIABLE_CONSUMER.name) && !is_set("members") {
        defaults.push(("sub-via", "subscribe"));
    }
    defaults_layer(&defaults, EXEC.name)
}

impl RunOptions {
    /// Applications expect topics on demand, as with Kafka's defaults.
    pub(super) fn resolve_programs(&self, config: &mut Config) {
        if self.is_our_broker() && config.workload.flags.text(&EXEC).is_some() {
            add_missing(
                &mut config.cluster.broker_config,
                &[("auto-create-topics", "true")],
            );
        }
    }

    pub(super) fn validate_programs(&self) -> Result<(), String> {
        let spec = self.protocols();
        let mut kinds = self.nemesis().0.into_iter();
        if let (Some(kind), None) = (kinds.find(|it| it.is_of_application()), spec.command()) {
            return Err(format!(
                "--nemesis {kind} needs an application: harness exec -- COMMAND"
            ));
        }
        for flag in [&EXEC, &VERIFIABLE_PRODUCER, &VERIFIABLE_CONSUMER] {
            let Some(line) = spec.flags.text(flag) else {
                continue;
            };
            let is_client = flag.name != EXEC.name;
            let name = if is_client {
                format!("--{}", flag.name)
            } else {
                "exec".to_owned()
            };
            if is_client || !line.is_empty() {
                program::check_exists(line).map_err(|why| format!("{name}: {why}"))?;
            }
            remember_secrets(line);
            let has_numbers = is_client || spec.flags.text(&GUARANTEE).is_some();
            let other = match () {
                () if self.runtime() == RuntimeName::Sim => "--runtime sim, which has no sockets",
                () if self.get(&flags::WORKLOAD) == Workload::LargeBatch => {
                    "--workload large-batch"
                }
                () if has_numbers && self.has_existing_topic() => "--topic",
                () if has_numbers && self.compacts() => "--compaction",
                () if has_numbers && !self.odd().is_empty() => "--odd",
                () if is_client && self.get(&flags::TRANSACTIONS) => "transactions",
                () if is_client && spec.flags.get(&DELETE_RECORDS) => "--delete-records",
                () if is_client && spec.asks_for_own_client() => "--client-library own",
                () if flag.name == VERIFIABLE_PRODUCER.name && self.rate() == 0.0 => "--rate 0",
                () => continue,
            };
            return Err(format!("{name} excludes {other}; leave out one of them"));
        }
        let why = match () {
            () if spec.stays_up() && self.runtime() == RuntimeName::External => {
                "an external cluster is up already; name a command: harness exec ... -- COMMAND"
            }
            () if spec.stays_up() && self.get(&flags::SEEDS) > 1 => {
                "--seeds needs a command after --"
            }
            () if spec.flags.get(&INPUT_RATE) == 0 => "--input-rate must be at least 1",
            () if spec.flags.text(&VERIFIABLE_CONSUMER).is_some() && !self.has_group() => {
                "--verifiable-consumer needs a consumer group (--sub-via subscribe or --members)"
            }
            () => return Ok(()),
        };
        Err(why.to_owned())
    }
}

/// Registers the secrets of a command line. Quoting hides those inside one of its words.
pub(crate) fn remember_secrets(line: &str) {
    secrets::remember_in(line);
    secrets::remember_in(&program::words(line).unwrap_or_default().join(" "));
}
