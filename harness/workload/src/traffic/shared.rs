//! An existing topic, which the run shares with other applications and with earlier runs.
//!
//! Consumers start where the topic ended when the run began. A *foreign* record is one without
//! this run's identity, and the history omits it, so its offset is a gap like that of a transaction
//! marker. A message of this run that is damaged beyond recognition is therefore reported as lost
//! or skipped instead of corrupt.

use std::sync::Arc;

use harness_base::history::Polled;

use super::Clients;
pub use super::shared_topic::SharedTopic;
use crate::clients::Received;

impl Clients {
    /// Clients of an existing topic, if `shared` is given.
    pub fn sharing(mut self, shared: Option<SharedTopic>) -> Self {
        self.shared = shared.map(Arc::new);
        self
    }

    /// What the names of the group and the transactional ids begin with. It is unique to the run.
    pub fn stem(&self) -> &Arc<str> {
        self.shared.as_ref().map_or(&self.topic, |it| &it.stem)
    }

    /// The offset at which consumers of a partition start.
    pub fn start_of(&self, partition: i32) -> i64 {
        let at = usize::try_from(partition).ok().zip(self.shared.as_ref());
        let start = at.and_then(|(at, shared)| shared.starts.get(at));
        start.copied().unwrap_or(0)
    }

    /// Fails on an existing topic, for which `flag` is not safe.
    pub(crate) fn require_own_topic(&self, flag: &str) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.shared.is_none(),
            "--{flag} needs a topic that the run creates, and {} is an existing topic (--topic)",
            self.topic
        );
        Ok(())
    }

    /// Whether another application or run wrote this record. In the run's own topic none did.
    pub(crate) fn is_foreign(&self, record: &Polled) -> bool {
        self.shared.is_some() && record.is_foreign
    }

    pub(super) fn without_foreign(&self, mut received: Received) -> Received {
        received.records.retain(|record| !self.is_foreign(record));
        received
    }
}
