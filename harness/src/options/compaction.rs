//! The settings that `--compaction` stands for, and what it excludes.

use harness_base::flag::Setting;
use harness_cluster::artifacts::lacks_flag;
use harness_run::Config;
use harness_workload::workloads::COMPACTION;

use super::{RunOptions, RuntimeName, Target, Workload, flags};

const CLEANUP_POLICY: &str = "cleanup.policy";
const OF_REFERENCE_BROKER: [(&str, &str); 1] = [("log-cleaner-backoff-ms", "200")];
/// Kafka clears its whole buffer for each cleaning, which is slow at the default of 128 MiB.
const OF_KAFKA: [(&str, &str); 2] = [
    ("log.cleaner.backoff.ms", "200"),
    ("log.cleaner.dedupe.buffer.size", "8388608"),
];

pub(super) fn add_missing(settings: &mut Vec<(String, String)>, defaults: &[(&str, &str)]) {
    for (name, value) in defaults {
        if settings.iter().all(|(given, _)| given != name) {
            settings.push(((*name).to_owned(), (*value).to_owned()));
        }
    }
}

impl RunOptions {
    /// The broker settings that make the cleaner run often; none if the broker is not known.
    pub(crate) fn cleaner_settings(&self) -> &'static [(&'static str, &'static str)] {
        let is_kafka = self.target() == Target::Kafka
            && self.runtime() != RuntimeName::External
            && self.target_path().is_none();
        let lacks_cleaner = |path| lacks_flag(path, "--log-cleaner-");
        match () {
            () if self
                .get(&flags::BROKER_BINARY)
                .as_deref()
                .is_some_and(lacks_cleaner) =>
            {
                &[]
            }
            () if self.is_our_broker() => &OF_REFERENCE_BROKER,
            () if is_kafka => &OF_KAFKA,
            () => &[],
        }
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
    pub(crate) fn compacts(&self) -> bool {
        let is_implied = self.has_compacting_policy() == Some(true) && !self.has_existing_topic();
        is_implied || self.protocols().compacts()
    }

    /// Adds the settings of `--compaction` that the user has not given.
    pub(super) fn resolve_compaction(&self, config: &mut Config) {
        if self.compacts() {
            config
                .workload
                .flags
                .insert(&Setting::of(&COMPACTION, true));
            add_missing(
                &mut config.topic.settings,
                &config.workload.compaction_settings(),
            );
            add_missing(&mut config.cluster.broker_config, self.cleaner_settings());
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
