//! The flags that `--topic` excludes, because they would change that topic or need others.

use harness_workload::workloads::TOPIC;

use super::{RunOptions, Workload, flags};

/// Flags that describe a topic for the run to create.
const OF_A_NEW_TOPIC: [&str; 4] = [
    "partitions",
    "replication-factor",
    "min-insync-replicas",
    "topic-config",
];

impl RunOptions {
    /// Whether the run uses an existing topic.
    pub(super) fn has_existing_topic(&self) -> bool {
        self.is_given(&TOPIC) && self.runtime() == super::RuntimeName::External
    }

    /// Whether `--topic` leaves `flag` without effect.
    pub(super) fn is_decided_by_topic(&self, flag: &str) -> bool {
        self.has_existing_topic() && OF_A_NEW_TOPIC.contains(&flag)
    }

    /// Drops what a configuration file says about a new topic. The schedule keeps its partitions.
    pub(super) fn leave_to_existing_topic(&self, config: &mut harness_run::Config) {
        if self.has_existing_topic() {
            config
                .explicit
                .retain(|flag| !self.is_decided_by_topic(flag));
            let usual = RunOptions::default();
            config.derive(&flags::PARTITIONS, Some(usual.partitions()));
            config.derive(&flags::REPLICATION_FACTOR, Some(usual.replication_factor()));
            config.derive(
                &flags::MIN_INSYNC_REPLICAS,
                Some(usual.min_insync_replicas()),
            );
            config.derive(&flags::TOPIC_CONFIG, Vec::new());
        }
    }

    pub(super) fn validate_existing_topic(&self) -> Result<(), String> {
        if !self.has_existing_topic() {
            return Ok(());
        }
        let mut kinds = self.nemesis().0.into_iter();
        let on_copy = kinds.find(|kind| kind.needs_data());
        if let Some(kind) = on_copy.filter(|_| self.get(&flags::COMPOSE).is_some()) {
            return Err(format!(
                "--topic excludes --nemesis {kind}, which with --compose runs on a copy of the \
                 project, whose fresh volumes lack the topic; leave out one of them"
            ));
        }
        let (flag, why) = match () {
            () if self.get(&flags::CHANGE_TOPICS) => {
                ("--change-topics", "creates, changes and deletes topics")
            }
            () if self.get(&flags::WORKLOAD) == Workload::LargeBatch => {
                ("--workload large-batch", "needs a new topic for each batch")
            }
            () => return Ok(()),
        };
        Err(format!("--topic excludes {flag}, which {why}"))
    }
}
