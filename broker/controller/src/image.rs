//! The immutable snapshot of the cluster's metadata that a broker acts on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use broker_base::types::Endpoint;
use broker_base::types::{
    BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, TopicId, TopicPartition,
};
use serde::{Deserialize, Serialize};

use crate::users::Users;

/// One broker as the controller knows it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BrokerImage {
    /// The broker's number.
    pub id: BrokerId,
    /// Epoch of its current registration.
    pub epoch: BrokerEpoch,
    /// Drawn anew by the process at each start: tells a retried registration from a new one.
    pub incarnation: uuid::Uuid,
    /// Fenced brokers lead nothing, join no ISR and are left out of Metadata answers.
    pub fenced: bool,
    /// It asked to stop: leaders move away and it may not join an ISR (KIP-841).
    pub in_controlled_shutdown: bool,
    /// Listener for clients.
    pub client: Endpoint,
    /// Listener for followers' fetches.
    pub replication: Endpoint,
}

/// What the cluster has to know of a broker's own settings. Brokers of metadata format 1 tell none.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Profile {
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The `min.insync.replicas` that it was started with.
    pub min_insync_replicas: usize,
}

/// Settings by name.
pub type Configs = BTreeMap<String, String>;

/// What has settings that can be altered.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Resource {
    /// One topic.
    Topic(TopicId),
    /// One broker.
    Broker(BrokerId),
    /// All brokers.
    Cluster,
    /// One consumer group, which need not exist.
    Group(String),
}

/// One partition as the controller committed it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PartitionImage {
    /// Assigned replicas, preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// Committed in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// Eligible leader replicas (KIP-966): left the ISR cleanly while it was at its minimum.
    pub elr: Vec<BrokerId>,
    /// Who led last (the current leader if there is one), for the case that ISR and ELR are both
    /// empty (KIP-966).
    pub last_known_leader: Option<BrokerId>,
    /// Who leads now, if anybody may.
    pub leader: Option<BrokerId>,
    /// Grows with every election.
    pub leader_epoch: LeaderEpoch,
    /// Grows with every committed change.
    pub partition_epoch: PartitionEpoch,
}

/// One topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TopicImage {
    /// Identity.
    pub id: TopicId,
    /// Name.
    pub name: String,
    /// By partition number.
    pub partitions: Vec<Arc<PartitionImage>>,
    /// Its own settings; for the rest it follows the brokers.
    pub configs: Configs,
    /// The entry that last altered them.
    #[serde(default)]
    pub configs_index: u64,
    /// [`MetadataImage::default_min_isr`], as its partitions have been told.
    #[serde(default)]
    pub default_min_isr: usize,
}

/// The one topic setting that the controller itself acts on.
pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// Where the coordinators of consumer groups keep their records.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Whether a topic of this name is the brokers' own: clients may read it, and nothing else.
#[must_use]
pub fn is_internal(topic: &str) -> bool {
    topic == OFFSETS_TOPIC
}

impl TopicImage {
    /// Its partitions, in order.
    pub fn numbered(&self) -> impl Iterator<Item = (TopicPartition, &Arc<PartitionImage>)> {
        let topic = self.id;
        (0..)
            .map(move |partition| TopicPartition { topic, partition })
            .zip(&self.partitions)
    }

    /// `min.insync.replicas` capped at the number of replicas of `partition`: the size below
    /// which an ISR neither moves the high watermark nor takes acks=all.
    #[must_use]
    pub fn min_isr(&self, partition: &PartitionImage) -> usize {
        self.configs
            .get(MIN_INSYNC_REPLICAS)
            .and_then(|value| value.parse::<usize>().ok())
            .unwrap_or(self.default_min_isr)
            .min(partition.replicas.len())
            .max(1)
    }
}

impl BrokerImage {
    /// Whether it may lead and join ISRs: not fenced and not stopping (KIP-841).
    #[must_use]
    pub fn active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }
}

/// Everything that was committed up to `index`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MetadataImage {
    /// Raft index of the last applied command; a leader ignores an image older than the one it has.
    pub index: u64,
    /// Identity of the cluster, drawn at its first start.
    pub cluster_id: String,
    /// Every broker ever registered.
    pub brokers: BTreeMap<BrokerId, Arc<BrokerImage>>,
    /// Every topic.
    pub topics: BTreeMap<TopicId, Arc<TopicImage>>,
    /// Topic names.
    pub topic_ids: BTreeMap<String, TopicId>,
    /// First producer id that was not handed out yet.
    pub next_producer_id: i64,
    /// Of all brokers, or of none: see [`Self::all_upgraded`].
    #[serde(default)]
    pub profiles: BTreeMap<BrokerId, Profile>,
    /// Topics that were deleted. A broker gives records up only for a topic that is named here,
    /// never because it is unknown: lost metadata must not take the logs with it.
    #[serde(default)]
    pub deleted_topics: Arc<BTreeSet<TopicId>>,
    /// Settings that were altered for all brokers.
    #[serde(default)]
    pub cluster_configs: Configs,
    /// Settings that were altered for one broker.
    #[serde(default)]
    pub broker_configs: BTreeMap<BrokerId, Configs>,
    /// Settings that were altered for a consumer group.
    #[serde(default)]
    pub group_configs: BTreeMap<String, Configs>,
    /// The entry that last altered one of these three.
    #[serde(default)]
    pub configs_index: u64,
    /// Who may log in. The first one begins metadata format 3.
    #[serde(default, skip_serializing_if = "Users::is_empty")]
    pub users: Arc<Users>,
}

impl MetadataImage {
    /// Whether every broker has said that it reads metadata format 2. Until then nothing is written
    /// into the log, or decided, that a broker of format 1 would take otherwise. It stays true.
    #[must_use]
    pub fn all_upgraded(&self) -> bool {
        !self.profiles.is_empty()
    }

    /// The rack that a broker says it is in.
    #[must_use]
    pub fn rack(&self, id: BrokerId) -> Option<&str> {
        self.profiles.get(&id)?.rack.as_deref()
    }

    /// The highest `min.insync.replicas` that a broker was started with. The rule decides safety,
    /// so there is one value for all.
    #[must_use]
    pub fn static_min_isr(&self) -> Option<usize> {
        self.profiles
            .values()
            .map(|profile| profile.min_insync_replicas)
            .max()
    }

    /// `min.insync.replicas` of topics that have none of their own; 0 before all are upgraded.
    #[must_use]
    pub fn default_min_isr(&self) -> usize {
        let altered = self.cluster_configs.get(MIN_INSYNC_REPLICAS);
        let altered = altered.and_then(|value| value.parse().ok());
        altered.or(self.static_min_isr()).unwrap_or(0)
    }

    /// The settings that `resource` has of its own.
    #[must_use]
    pub fn configs(&self, resource: &Resource) -> Option<&Configs> {
        match resource {
            Resource::Topic(id) => self.topics.get(id).map(|topic| &topic.configs),
            Resource::Broker(id) => self.broker_configs.get(id),
            Resource::Cluster => Some(&self.cluster_configs),
            Resource::Group(name) => self.group_configs.get(name),
        }
    }

    /// The topic of that name.
    #[must_use]
    pub fn topic_by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(self.topic_ids.get(name)?)
    }

    /// One partition.
    #[must_use]
    pub fn partition(&self, tp: TopicPartition) -> Option<&Arc<PartitionImage>> {
        self.topics
            .get(&tp.topic)?
            .partitions
            .get(usize::try_from(tp.partition).ok()?)
    }

    /// Whether that broker is registered, not fenced and not stopping.
    #[must_use]
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.brokers.get(&id).is_some_and(|broker| broker.active())
    }

    /// The broker if it is registered and not fenced.
    #[must_use]
    pub fn live_broker(&self, id: BrokerId) -> Option<&Arc<BrokerImage>> {
        self.brokers.get(&id).filter(|broker| !broker.fenced)
    }
}
