//! Creates a run's topic, and reads back its actual partitions and replicas.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use tokio::time::Instant;

use harness_kafka::kafka::{ClusterView, CreateTopic, RequestError, newest};

use super::{Testbed, UP_WITHIN, WITHIN};
use crate::config::{Config, MIN_ISR};

/// A topic as the cluster reports it after its creation.
pub(crate) struct Topic {
    pub name: Arc<str>,
    pub partitions: i32,
    /// The fewest replicas of any partition, if Metadata lists any.
    pub replicas: Option<i64>,
    /// The cluster lacks CreateTopics, and auto-created the topic with its own defaults.
    pub auto_created: bool,
}

impl Testbed {
    /// Creates a topic, and waits until every broker reports a leader and a full ISR for each
    /// partition. Fails if that takes longer than [`UP_WITHIN`].
    pub(crate) async fn create_topic(&self, name: &str, config: &Config) -> anyhow::Result<Topic> {
        // The size of an external cluster is known only after discovery.
        let brokers = i16::try_from(self.brokers.ids().len()).unwrap_or(i16::MAX);
        let (wanted, is_explicit) = (&config.topic, |flag| config.explicit.contains(flag));
        let factor = match is_explicit("replication-factor") {
            true => wanted.replication_factor,
            false => wanted.replication_factor.min(brokers),
        };
        let asked = wanted.min_insync_replicas;
        let min = asked.min(i32::from(factor));
        if is_explicit("min-insync-replicas") && asked > min {
            bail!(
                "--min-insync-replicas {asked} can never be met: the cluster has {brokers} brokers"
            );
        }
        let asked = config.cluster.brokers;
        if is_explicit("brokers") && i64::from(asked) != i64::from(brokers) {
            bail!("--brokers {asked} cannot be applied: the cluster has {brokers}");
        }
        let topic = CreateTopic {
            name,
            partitions: config.topic.partitions,
            replication_factor: factor,
            // A topic must not be given one setting twice.
            min_insync_replicas: Some(min)
                .filter(|_| wanted.settings.iter().all(|(name, _)| name != MIN_ISR)),
            settings: &wanted.settings,
        };
        let auto_create = match self.brokers.create_topic(&topic, WITHIN * 5).await {
            Ok(()) => false,
            // A broker without CreateTopics may auto-create a topic on request.
            Err(RequestError::Unsupported { .. }) => true,
            Err(error) => return Err(error).context(format!("topic {name} cannot be created")),
        };
        let wanted = (!auto_create).then_some(config.topic.partitions);
        let deadline = Instant::now() + UP_WITHIN;
        loop {
            if auto_create {
                self.brokers.touch_topic(name, WITHIN).await;
            }
            let views = self.brokers.views(Some(name), WITHIN).await;
            if let Some(partitions) = served(&views, self.brokers.ids().len(), wanted) {
                let all = views.values().flat_map(|view| view.partitions.values());
                let replicas = all.map(|partition| partition.replicas.len() as i64).min();
                return Ok(Topic {
                    name: Arc::from(name),
                    partitions,
                    replicas: replicas.filter(|replicas| *replicas > 0),
                    auto_created: auto_create,
                });
            }
            if Instant::now() > deadline {
                let newest = newest(&views);
                bail!("topic {name} has no leader for each partition: {newest:?}");
            }
            tokio::time::sleep(self.pause()).await;
        }
    }
}

/// The number of partitions, once each broker sees a leader and a full ISR for each of them.
fn served(views: &BTreeMap<i32, ClusterView>, brokers: usize, wanted: Option<i32>) -> Option<i32> {
    let count = i32::try_from(views.values().next()?.partitions.len()).ok()?;
    let full = |view: &ClusterView| {
        i32::try_from(view.partitions.len()) == Ok(count)
            && view.partitions.values().all(|partition| {
                partition.leader.is_some() && partition.isr.len() == partition.replicas.len()
            })
    };
    let enough = count > 0 && wanted.is_none_or(|wanted| wanted == count);
    (enough && views.len() == brokers && views.values().all(full)).then_some(count)
}
