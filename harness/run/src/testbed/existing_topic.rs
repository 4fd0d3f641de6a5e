//! Opens the topic that `--topic` or an application file names: checks that a run can use it, and
//! finds where it ends.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::bail;
use harness_base::interrupt::is_interrupted;
use harness_base::note::{self, Note};
use tokio::time::sleep;

use harness_kafka::kafka::newest;
use harness_workload::traffic::shared::SharedTopic;

use super::topic::served;
use super::{Testbed, Topic, WITHIN, rights};
use crate::config::Config;
use crate::safety;

/// A topic that was created just now is known to every broker within this time.
const KNOWN_WITHIN: Duration = Duration::from_secs(3);

impl Testbed {
    /// `stem` begins the names of the run's group and transactional ids.
    pub(super) async fn open_topic(
        &self,
        name: &str,
        stem: &str,
        config: &Config,
    ) -> anyhow::Result<Topic> {
        let missing = rights::missing(&self.direct, config, name, stem).await;
        let notes = missing.into_notes(config)?;
        let mut topic = self.served_topic(name).await?;
        let checked = safety::check_topic(config, &self.direct, name).await;
        checked.map_err(anyhow::Error::msg)?;
        let starts = self.high_watermarks(&topic).await?;
        topic.shared = Some(SharedTopic::new(stem, starts));
        topic.notes = notes;
        let text = format!(
            "Topic {name} existed before the run. Only this run's records in it were checked, and \
             they stay there."
        );
        topic.notes.push(Note::new(note::Kind::Occurrence, text));
        Ok(topic)
    }

    async fn served_topic(&self, name: &str) -> anyhow::Result<Topic> {
        // Brokers that a driver has just started have yet to rejoin the ISR.
        let wait = self.limits().start().wait(&is_interrupted);
        let brokers = self.brokers.ids().len();
        loop {
            let (views, unknown) = self.brokers.topic_views(name, 1, WITHIN).await;
            if let Some(partitions) = served(&views, brokers, None) {
                return Ok(Topic::of(name, partitions, &views));
            }
            if !unknown.is_empty() && wait.elapsed() >= KNOWN_WITHIN {
                bail!("topic {name} does not exist; create it, or omit --topic");
            }
            let mut degraded = newest(&views);
            degraded.retain(|_, it| it.leader.is_none() || it.isr.len() < it.replicas.len());
            wait.check(format!(
                "not every broker reports a leader and a full ISR for each partition of topic \
                 {name} (partitions {:?}), so its recovery could not be checked; repair it first",
                Vec::from_iter(degraded.keys())
            ))?;
            sleep(self.pause()).await;
        }
    }

    pub(super) async fn high_watermarks(&self, topic: &Topic) -> anyhow::Result<Vec<i64>> {
        let wait = self.limits().start().wait(&is_interrupted);
        let mut ends = BTreeMap::new();
        loop {
            for id in self.brokers.ids() {
                let offsets = self
                    .brokers
                    .offsets(id, &topic.name, topic.partitions, WITHIN);
                for (partition, offsets) in offsets.await.unwrap_or_default() {
                    let end = offsets.high_watermark.max(ends.get(&partition).copied());
                    ends.extend(end.filter(|end| *end >= 0).map(|end| (partition, end)));
                }
            }
            match (0..topic.partitions).find(|partition| !ends.contains_key(partition)) {
                None => return Ok((0..topic.partitions).map(|one| ends[&one]).collect()),
                Some(partition) => wait.check(format!(
                    "ListOffsets returned no high watermark for {}-{partition}",
                    topic.name
                ))?,
            }
            sleep(self.pause()).await;
        }
    }
}
