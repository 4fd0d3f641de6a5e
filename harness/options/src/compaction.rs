//! The settings that `--compaction` and `--fast-aging` stand for, and what they exclude.

use harness_base::flag::{Repeated, Settings};
use harness_cluster::artifacts::lacks_flag;
use harness_run::Config;
use harness_workload::workloads::COMPACTION;

use super::{RunOptions, Workload, flags};

const CLEANUP_POLICY: &str = "cleanup.policy";
const OF_REFERENCE_BROKER: [(&str, &str); 1] = [("log-cleaner-backoff-ms", "200")];
const AGING_OF_REFERENCE_BROKER: [(&str, &str); 5] = [
    OF_REFERENCE_BROKER[0],
    ("log-retention-check-interval-ms", "300"),
    ("log-cache-bytes", "65536"),
    ("offsets-topic-num-partitions", "2"),
    ("transaction-state-partitions", "2"),
];

pub(super) fn add_missing(
    settings: &mut Vec<(String, String)>,
    defaults: &[(impl AsRef<str>, impl AsRef<str>)],
) {
    for (name, value) in defaults {
        let (name, value) = (name.as_ref(), value.as_ref());
        if settings.iter().all(|(given, _)| given != name) {
            settings.push((name.to_owned(), value.to_owned()));
        }
    }
}

/// Adds to a flag of `KEY=VALUE` pairs those defaults whose keys it lacks.
pub(super) fn add_defaults(
    settings: &mut Settings,
    flag: &'static Repeated<(String, String)>,
    defaults: &[(impl AsRef<str>, impl AsRef<str>)],
) {
    let mut pairs = settings.get(flag);
    add_missing(&mut pairs, defaults);
    settings.derive(flag, pairs);
}

impl RunOptions {
    /// Whether `--broker-binary` is a build from before the log cleaner.
    pub fn lacks_cleaner(&self) -> bool {
        self.get(&flags::BROKER_BINARY)
            .is_some_and(|path| self.is_our_broker() && lacks_flag(&path, "--log-cleaner-"))
    }

    /// The broker settings of `--fast-aging`; none if they are not known.
    pub fn aging_settings(&self) -> Vec<(String, String)> {
        let mut settings = Vec::new();
        if self.is_our_broker() && !self.lacks_cleaner() {
            add_missing(&mut settings, &AGING_OF_REFERENCE_BROKER);
        }
        settings.extend(self.target_file().iter().flat_map(|it| it.aging()).cloned());
        settings
    }

    /// Whether `--topic-config` makes the topic compacted; `None` if it names no policy.
    fn has_compacting_policy(&self) -> Option<bool> {
        let policy = self
            .get(&flags::TOPIC_CONFIG)
            .into_iter()
            .rfind(|it| it.0 == CLEANUP_POLICY);
        policy.map(|(_, policy)| policy.contains("compact"))
    }

    /// A compacted topic accepts only records with keys, so its policy implies the flag.
    pub fn compacts(&self) -> bool {
        let is_implied = self.has_compacting_policy() == Some(true) && !self.has_existing_topic();
        is_implied || self.protocols().compacts()
    }

    /// Adds the settings of both flags that the user has not given.
    pub(super) fn resolve_compaction(&self, config: &mut Config) {
        if self.compacts() {
            config.derive(&COMPACTION, true);
            let of_topic = config.workload.compaction_settings();
            add_defaults(config, &flags::TOPIC_CONFIG, &of_topic);
        }
        if self.get(&flags::FAST_AGING) || self.compacts() && !self.is_our_broker() {
            add_defaults(config, &flags::BROKER_CONFIG, &self.aging_settings());
        } else if self.compacts() && !self.lacks_cleaner() {
            add_defaults(config, &flags::BROKER_CONFIG, &OF_REFERENCE_BROKER);
        }
    }

    pub(super) fn validate_compaction(&self) -> Result<(), String> {
        let (other, why) = match () {
            () if !self.compacts() => return Ok(()),
            () if self.has_compacting_policy() == Some(false) => (
                "--topic-config cleanup.policy=delete",
                "turns compaction off",
            ),
            () if self.has_existing_topic() => ("--topic", "would keep the run's keys for ever"),
            () if self.get(&flags::WORKLOAD) == Workload::LargeBatch => {
                ("--workload large-batch", "reads every record back")
            }
            () if !self.odd().is_empty() => ("--odd", "writes records without keys"),
            () => return Ok(()),
        };
        Err(format!(
            "a compacted topic (--compaction) excludes {other}, which {why}; leave out one of them"
        ))
    }
}
