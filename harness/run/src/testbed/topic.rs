//! Creates a run's topic, and reads back its actual partitions and replicas.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;

use harness_base::note::{self, Note};
use harness_kafka::kafka::{ClusterView, CreateTopic, RequestError, newest};
use harness_workload::traffic::shared::SharedTopic;

use super::{Testbed, WITHIN, rights};
use crate::config::{Config, MIN_ISR};
use crate::flags;
use crate::shutdown::{Shutdown, ShutdownSignal};

/// The errors with which clusters refuse a setting of a topic.
const REFUSED_SETTING: [&str; 3] = ["POLICY_VIOLATION", "INVALID_CONFIG", "INVALID_REQUEST"];

/// The cluster does not accept a topic's settings.
#[derive(Debug)]
pub(crate) struct SettingsRefused(pub String);

impl std::fmt::Display for SettingsRefused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// A topic as the cluster reports it at the start of a run.
#[derive(Default)]
pub(crate) struct Topic {
    pub name: Arc<str>,
    pub partitions: i32,
    /// The fewest replicas of any partition, if Metadata lists any.
    pub replicas: Option<i64>,
    /// The cluster lacks CreateTopics, and auto-created the topic with its own defaults.
    pub auto_created: bool,
    /// Somebody else had created it first.
    pub was_found: bool,
    /// The replication factor and the settings that the cluster accepted.
    pub created_with: (i16, Vec<(String, String)>),
    /// Set if the topic existed before the run.
    pub shared: Option<SharedTopic>,
    /// What the verdict is to mention.
    pub notes: Vec<Note>,
}

impl Topic {
    pub(super) fn of(name: &str, partitions: i32, views: &BTreeMap<i32, ClusterView>) -> Self {
        let all = views.values().flat_map(|view| view.partitions.values());
        let replicas = all.map(|partition| partition.replicas.len() as i64).min();
        Self {
            name: Arc::from(name),
            partitions,
            replicas: replicas.filter(|replicas| *replicas > 0),
            ..Self::default()
        }
    }
}

impl Testbed {
    /// Creates the topic `name`, or opens the one of `--topic` in its place.
    pub(crate) async fn provide_topic(
        &self,
        name: &str,
        config: &Config,
        shutdown: &ShutdownSignal,
    ) -> anyhow::Result<Topic> {
        let asked = config.get(&flags::BROKERS);
        let brokers = self.brokers.ids().len();
        if config.explicit.contains("brokers") && asked as usize != brokers {
            bail!("--brokers {asked} cannot be applied: the cluster has {brokers}");
        }
        match config.workload.existing_topic() {
            Some(existing) => self.open_topic(existing, name, config).await,
            None => self.provide_new_topic(name, config, shutdown).await,
        }
    }

    pub(super) async fn provide_new_topic(
        &self,
        name: &str,
        config: &Config,
        shutdown: &ShutdownSignal,
    ) -> anyhow::Result<Topic> {
        if !config.is_external() {
            return self.create_topic(name, config, shutdown).await;
        }
        // A quota can delay the creation for minutes.
        tokio::select! {
            biased;
            topic = self.create_topic(name, config, shutdown) => topic,
            () = shutdown.reached(Shutdown::Graceful) => {
                bail!("the run was interrupted before topic {name} was ready")
            }
        }
    }

    /// Creates a topic, and waits until every broker reports a leader and a full ISR for each
    /// partition. Fails if that takes longer than the start limit.
    async fn create_topic(
        &self,
        name: &str,
        config: &Config,
        shutdown: &ShutdownSignal,
    ) -> anyhow::Result<Topic> {
        let is_aborted = || shutdown.get() == Shutdown::Abort;
        // The size of an external cluster is known only after discovery.
        let brokers = i16::try_from(self.active_brokers()).unwrap_or(i16::MAX);
        let is_explicit = |flag| config.explicit.contains(flag);
        let settings = config.get(&flags::TOPIC_CONFIG);
        let factor = match is_explicit("replication-factor") {
            true => config.resolved(&flags::REPLICATION_FACTOR),
            false => config.resolved(&flags::REPLICATION_FACTOR).min(brokers),
        };
        let asked = config.resolved(&flags::MIN_INSYNC_REPLICAS);
        let min = asked.min(i32::from(factor));
        if is_explicit("min-insync-replicas") && asked > min {
            bail!(
                "--min-insync-replicas {asked} can never be met: the cluster has {brokers} brokers"
            );
        }
        let mut topic = CreateTopic {
            name,
            partitions: config.resolved(&flags::PARTITIONS),
            replication_factor: factor,
            // A topic must not be given one setting twice.
            min_insync_replicas: Some(min)
                .filter(|_| settings.iter().all(|(name, _)| name != MIN_ISR)),
            settings: &settings,
        };
        let mut notes = Vec::new();
        let found = self
            .brokers
            .create_or_find_topic(&topic, self.creation_timeout())
            .await;
        let was_found = matches!(found, Ok(true));
        let mut created = found.map(drop);
        if created
            .as_ref()
            .is_err_and(|it| it.code() == "INVALID_REPLICATION_FACTOR")
            && !is_explicit("replication-factor")
            && !config.is_reference_broker()
            && self
                .ready(self.limits().response().wait(&is_aborted))
                .await
                .is_ok()
        {
            (topic.replication_factor, topic.min_insync_replicas) = (-1, None);
            let text = format!(
                "The cluster refused {factor} replicas, so the topic has the cluster's default."
            );
            notes.push(Note::new(note::Kind::DefaultLeftOut, text));
            created = self
                .brokers
                .create_topic(&topic, self.creation_timeout())
                .await;
        }
        if !is_explicit("min-insync-replicas") {
            notes.extend(self.retry_without_min_isr(&mut topic, &mut created).await);
        }
        if config.is_external() {
            let mut missing = rights::missing(&self.direct, config, name, name).await;
            if created
                .as_ref()
                .is_err_and(|it| it.code().ends_with("_AUTHORIZATION_FAILED"))
            {
                missing = missing.and_create(name);
                // If the first topic is denied, nothing is left to remove.
                if let Some(claim) = self.claim.as_ref().filter(|_| name.ends_with(".0")) {
                    claim.clear()?;
                }
            }
            notes.extend(missing.into_notes(config)?);
        }
        let auto_create = match created {
            Ok(()) => false,
            // A broker without CreateTopics may auto-create a topic on request.
            Err(RequestError::Unsupported { .. }) => true,
            Err(error) => {
                let why = format!(
                    "topic {name} cannot be created: {error}{}",
                    advice(&error, config)
                );
                match REFUSED_SETTING.contains(&error.code()) {
                    true => {
                        let sent = Vec::from_iter(
                            topic
                                .settings
                                .iter()
                                .map(|it| &*it.0)
                                .chain(topic.min_insync_replicas.map(|_| MIN_ISR)),
                        );
                        return Err(anyhow::Error::msg(SettingsRefused(why))
                            .context(format!("with the settings [{}]", sent.join(", "))));
                    }
                    false => bail!(why),
                }
            }
        };
        let wanted = (!auto_create).then_some(config.resolved(&flags::PARTITIONS));
        let wait = self.limits().start().wait(&is_aborted);
        loop {
            if auto_create {
                self.brokers.touch_topic(name, WITHIN).await;
            }
            let views = self.brokers.views(Some(name), WITHIN).await;
            if let Some(partitions) = served(&views, self.active_brokers(), wanted) {
                let min_isr = topic
                    .min_insync_replicas
                    .map(|it| (MIN_ISR.to_owned(), it.to_string()));
                return Ok(Topic {
                    created_with: (
                        topic.replication_factor,
                        topic.settings.iter().cloned().chain(min_isr).collect(),
                    ),
                    auto_created: auto_create,
                    was_found,
                    notes,
                    ..Topic::of(name, partitions, &views)
                });
            }
            let newest = newest(&views);
            wait.check(format!(
                "not every partition of topic {name} has a leader: {newest:?}"
            ))?;
            tokio::time::sleep(self.pause()).await;
        }
    }

    /// CreateTopics tells the broker its timeout, so that cannot be prolonged later.
    fn creation_timeout(&self) -> Duration {
        self.limits().current_timeout(WITHIN * 5)
    }

    /// Creates the topic without `min.insync.replicas` if the cluster may have refused that
    /// setting. Returns a note if it did.
    async fn retry_without_min_isr(
        &self,
        topic: &mut CreateTopic<'_>,
        created: &mut Result<(), RequestError>,
    ) -> Option<Note> {
        let refusal = created.as_ref().err();
        let refusal = refusal.filter(|error| REFUSED_SETTING.contains(&error.code()))?;
        let min = topic.min_insync_replicas.take()?;
        let note = format!(
            "The cluster refused {MIN_ISR}={min}, so the topic has the cluster's default ({refusal})."
        );
        *created = self
            .brokers
            .create_topic(topic, self.creation_timeout())
            .await;
        created
            .is_ok()
            .then(|| Note::new(note::Kind::DefaultLeftOut, note))
    }
}

/// How to avoid an external cluster's refusal to create a topic.
fn advice(error: &RequestError, config: &Config) -> &'static str {
    match error.code() {
        _ if !config.is_external() => "",
        "THROTTLING_QUOTA_EXCEEDED" => {
            "; raise this user's controller_mutation_rate, or use fewer --partitions or an existing \
             topic (--topic NAME)"
        }
        code if REFUSED_SETTING.contains(&code) || code.starts_with("INVALID_") => {
            "; adapt --partitions, --replication-factor, --min-insync-replicas or --topic-config to \
             the cluster's rules, or use an existing topic (--topic NAME)"
        }
        _ => "",
    }
}

/// The number of partitions, once each broker sees a leader and a full ISR for each of them.
pub(super) fn served(
    views: &BTreeMap<i32, ClusterView>,
    brokers: usize,
    wanted: Option<i32>,
) -> Option<i32> {
    let count = i32::try_from(views.values().next()?.partitions.len()).ok()?;
    let full = |view: &ClusterView| {
        i32::try_from(view.partitions.len()) == Ok(count)
            && view.partitions.values().all(|partition| {
                partition.leader.is_some() && partition.isr.len() == partition.replicas.len()
            })
    };
    let enough = count > 0 && wanted.is_none_or(|wanted| wanted == count);
    (enough && views.len() >= brokers && views.values().all(full)).then_some(count)
}
