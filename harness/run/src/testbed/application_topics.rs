//! The topics that an application file names. Unlike the run's own, their names are not unique, so
//! one may exist already and hold somebody's data.

use anyhow::{Context as _, bail};
use tokio::time::{Instant, sleep};

use super::{Testbed, Topic, WITHIN};
use crate::config::Config;
use crate::shutdown::ShutdownSignal;

impl Testbed {
    /// Creates the topic, or opens it if it exists and the file allows that. Only a topic that is
    /// not [`Topic::shared`] may be deleted.
    pub(crate) async fn provide_application_topic(
        &self,
        (name, stem): (&str, &str),
        config: &Config,
        shutdown: &ShutdownSignal,
    ) -> anyhow::Result<Topic> {
        if !config.is_external() || name.starts_with(stem) {
            return self.provide_new_topic(name, config, shutdown).await;
        }
        if !self.exists(name).await? {
            let unfinished = || format!("topic {name} may have been left on the cluster");
            let topic = self.provide_new_topic(name, config, shutdown).await;
            let topic = topic.with_context(unfinished)?;
            // Somebody may have created it in between.
            let ends = self
                .high_watermarks(&topic)
                .await
                .with_context(unfinished)?;
            if !topic.was_found && ends.iter().all(|end| *end == 0) {
                return Ok(topic);
            }
        }
        self.open_topic(name, stem, config).await
    }

    /// Fails unless a broker lists the topic, or all of them deny it.
    async fn exists(&self, name: &str) -> anyhow::Result<bool> {
        let deadline = Instant::now() + WITHIN * 5;
        loop {
            let (views, denied) = self.brokers.topic_views(name, 1, WITHIN).await;
            let is_listed = views.values().any(|it| !it.partitions.is_empty());
            if is_listed || !denied.is_empty() {
                return Ok(is_listed);
            }
            if Instant::now() >= deadline {
                bail!(
                    "not every broker says whether topic {name} exists, so it was left alone; \
                     start them all, and grant DESCRIBE on it"
                );
            }
            sleep(self.pause()).await;
        }
    }
}
