//! The immutable snapshot of the cluster's metadata that a broker acts on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use broker_base::types::Endpoint;
use broker_base::types::{
    BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, TopicId, TopicPartition,
};
use serde::{Deserialize, Serialize};

use crate::controller::users::Users;

/// A broker's registration.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BrokerImage {
    /// The broker's id.
    pub id: BrokerId,
    /// Epoch of its current registration.
    pub epoch: BrokerEpoch,
    /// Random per process start. Distinguishes a retried registration from a new one.
    pub incarnation: uuid::Uuid,
    /// Fenced brokers lead nothing, join no ISR and are omitted from Metadata responses.
    pub fenced: bool,
    /// In controlled shutdown: its leaderships move away and it may not join an ISR (KIP-841).
    pub in_controlled_shutdown: bool,
    /// Listener for clients.
    pub client: Endpoint,
    /// Listener for followers' fetches.
    pub replication: Endpoint,
}

/// The static settings of a broker that the cluster needs. Brokers of metadata format 1 report
/// none.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Profile {
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Its static `min.insync.replicas`.
    pub min_insync_replicas: usize,
}

/// Settings by name.
pub type Configs = BTreeMap<String, String>;

/// A config resource: something whose settings can be altered.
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
    /// Assigned replicas, preferred leader first. During a reassignment, those that will be removed
    /// follow its target.
    pub replicas: Vec<BrokerId>,
    /// The reassignment in progress. Metadata format 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reassignment: Option<Reassignment>,
    /// The partition epoch at which a reassignment added each replica. Those that the partition
    /// was created with are absent. Metadata format 7.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub added_at: BTreeMap<BrokerId, PartitionEpoch>,
    /// Committed in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// Eligible leader replicas (KIP-966): left the ISR cleanly while it was at its minimum.
    pub elr: Vec<BrokerId>,
    /// Replicas that left the ISR or ELR by an unclean restart since the ISR was last at its
    /// minimum. Each had every committed record, and has unless it lost power. Metadata format 6.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_known_elr: Vec<BrokerId>,
    /// Replicas that have lost their log, and have not been in sync since. Metadata format 8.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub new_logs: Vec<BrokerId>,
    /// The current or most recent leader, for when ISR and ELR are both empty (KIP-966). If it has
    /// lost its log, a member of the last known ELR takes its place, from metadata format 8 on.
    pub last_known_leader: Option<BrokerId>,
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// Incremented by every election.
    pub leader_epoch: LeaderEpoch,
    /// Incremented by every committed change.
    pub partition_epoch: PartitionEpoch,
}

/// A move of a partition's replicas (KIP-455).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Reassignment {
    /// The replicas before it, which a cancellation restores.
    pub original: Vec<BrokerId>,
    /// The replicas after it.
    pub target: Vec<BrokerId>,
}

impl PartitionImage {
    /// The number of replicas, without those that a reassignment has added so far.
    pub fn replication_factor(&self) -> usize {
        let moving = self.reassignment.as_ref();
        moving.map_or(&self.replicas, |it| &it.original).len()
    }

    /// The replicas that the reassignment in progress adds.
    pub fn adding_replicas(&self) -> Vec<BrokerId> {
        self.replicas_outside(|it| &it.original)
    }

    /// The replicas that the reassignment in progress will remove. One that a replaced reassignment
    /// added is both adding and removing.
    pub fn removing_replicas(&self) -> Vec<BrokerId> {
        self.replicas_outside(|it| &it.target)
    }

    fn replicas_outside(&self, side: fn(&Reassignment) -> &Vec<BrokerId>) -> Vec<BrokerId> {
        let side = self.reassignment.as_ref().map_or(&self.replicas, side);
        let outside = self.replicas.iter().filter(|id| !side.contains(id));
        outside.copied().collect()
    }

    /// The partition epoch since which broker `id` has been a replica; `None` if it is none.
    pub fn assignment_epoch(&self, id: BrokerId) -> Option<PartitionEpoch> {
        let since = || self.added_at.get(&id).copied().unwrap_or(PartitionEpoch(0));
        self.replicas.contains(&id).then(since)
    }

    /// The replica that compares the logs, if the partition awaits an unclean recovery.
    pub fn recovered_by(&self) -> Option<BrokerId> {
        let is_needed =
            self.leader.is_none() && self.elr.is_empty() && !self.last_known_elr.is_empty();
        self.last_known_leader.filter(|_| is_needed)
    }
}

/// One topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TopicImage {
    /// The topic id.
    pub id: TopicId,
    /// Name.
    pub name: String,
    /// Partitions, by index.
    pub partitions: Vec<Arc<PartitionImage>>,
    /// The topic's overrides; other settings come from the brokers.
    pub configs: Configs,
    /// The log index of the last change to `configs`.
    #[serde(default)]
    pub configs_index: u64,
    /// The value of [`MetadataImage::default_min_isr`] that has been applied to its partitions.
    #[serde(default)]
    pub default_min_isr: usize,
}

/// The one topic setting that the controller itself acts on.
pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// The topic in which group coordinators store their records.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The topic in which transaction coordinators store their records.
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";

/// Whether the topic is internal. Clients may only read such a topic.
pub fn is_internal(topic: &str) -> bool {
    topic == OFFSETS_TOPIC || topic == TRANSACTION_STATE_TOPIC
}

impl TopicImage {
    /// Its partitions, in order.
    pub fn numbered(&self) -> impl Iterator<Item = (TopicPartition, &Arc<PartitionImage>)> {
        let topic = self.id;
        (0..)
            .map(move |partition| TopicPartition { topic, partition })
            .zip(&self.partitions)
    }

    /// `min.insync.replicas`, capped at the replication factor of `partition`. With a smaller ISR,
    /// the high watermark is frozen and acks=all is rejected.
    pub fn min_isr(&self, partition: &PartitionImage) -> usize {
        self.min_isr_among(partition.replication_factor())
    }

    pub(crate) fn min_isr_among(&self, replicas: usize) -> usize {
        self.configs
            .get(MIN_INSYNC_REPLICAS)
            .and_then(|value| value.parse::<usize>().ok())
            .unwrap_or(self.default_min_isr)
            .min(replicas)
            .max(1)
    }
}

impl BrokerImage {
    /// Whether it may lead and join ISRs: not fenced and not stopping (KIP-841).
    pub fn active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }
}

/// The highest metadata version that this broker supports.
pub const METADATA_VERSION: u8 = 8;

/// The cluster metadata as committed up to `index`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MetadataImage {
    /// Raft index of the last applied command; a leader ignores an image older than the one it has.
    pub index: u64,
    /// The cluster id, generated at its first start.
    pub cluster_id: String,
    /// Every broker ever registered.
    pub brokers: BTreeMap<BrokerId, Arc<BrokerImage>>,
    /// Every topic.
    pub topics: BTreeMap<TopicId, Arc<TopicImage>>,
    /// Topic ids by name.
    pub topic_ids: BTreeMap<String, TopicId>,
    /// The first unallocated producer id.
    pub next_producer_id: i64,
    /// The profiles of all brokers, or empty: see [`Self::all_upgraded`].
    #[serde(default)]
    pub profiles: BTreeMap<BrokerId, Profile>,
    /// Deleted topics. A broker deletes a topic's data only if it is listed here, never because it
    /// is unknown, so that losing metadata does not also lose the logs.
    #[serde(default)]
    pub deleted_topics: Arc<BTreeSet<TopicId>>,
    /// Dynamic defaults for all brokers.
    #[serde(default)]
    pub cluster_configs: Configs,
    /// Dynamic settings of individual brokers.
    #[serde(default)]
    pub broker_configs: BTreeMap<BrokerId, Configs>,
    /// Settings of individual consumer groups.
    #[serde(default)]
    pub group_configs: BTreeMap<String, Configs>,
    /// The log index of the last change to cluster, broker or group settings.
    #[serde(default)]
    pub configs_index: u64,
    /// SCRAM users. Adding the first starts metadata format 3.
    #[serde(default, skip_serializing_if = "Users::is_empty")]
    pub users: Arc<Users>,
    /// The log index at which transactions were enabled, which is also the finalized features
    /// epoch. Starts metadata format 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transactions_since: Option<u64>,
    /// The finalized metadata version, which is also the format of the snapshot. Formats before 5
    /// have none. Never decreases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata_version: Option<u8>,
}

impl MetadataImage {
    /// Whether every broker has reported support for metadata format 2. Until then, nothing is
    /// logged or decided that a format 1 broker would interpret differently. Never reverts.
    pub fn all_upgraded(&self) -> bool {
        !self.profiles.is_empty()
    }

    /// Whether transactions wait only for all brokers to support them. An earlier release let
    /// clients create a topic with the name of the transaction log, which must be deleted first.
    pub fn may_enable_transactions(&self) -> bool {
        self.transactions_since.is_none() && !self.topic_ids.contains_key(TRANSACTION_STATE_TOPIC)
    }

    /// Whether every broker can read a compacted log, and reports how far it has compacted.
    pub fn compaction_enabled(&self) -> bool {
        self.metadata_version >= Some(5)
    }

    /// Whether every broker can apply several ISR proposals from one command.
    pub fn batches_isr_proposals(&self) -> bool {
        self.metadata_version >= Some(5)
    }

    /// Whether every broker keeps fetch sessions for its followers.
    pub fn has_fetch_sessions(&self) -> bool {
        self.metadata_version >= Some(5)
    }

    /// Whether every broker knows of the last known ELR, and syncs its truncations.
    pub(crate) fn has_last_known_elr(&self) -> bool {
        self.metadata_version >= Some(6)
    }

    /// Whether no broker can go back to a release that does not know of kept WAL files.
    pub fn keeps_wal_files(&self) -> bool {
        self.metadata_version >= Some(6)
    }

    /// Whether every broker knows of reassignments, and of the WAL record that resets a log.
    pub fn moves_replicas(&self) -> bool {
        self.metadata_version >= Some(7)
    }

    /// Whether every broker leaves lost logs out of an unclean recovery.
    pub(crate) fn recovers_without_lost_logs(&self) -> bool {
        self.metadata_version >= Some(8)
    }

    /// The highest metadata version that may be finalized now. Before format 8 a last known ELR
    /// can have a lost log, which that format would trust. So it waits until there is none.
    pub fn highest_safe_version(&self) -> u8 {
        if self.recovers_without_lost_logs() {
            return u8::MAX;
        }
        let mut partitions = self.topics.values().flat_map(|topic| &topic.partitions);
        match partitions.all(|partition| partition.last_known_elr.is_empty()) {
            true => u8::MAX,
            false => 7,
        }
    }

    /// Whether no broker can go back to a release that needs every WAL file that its last
    /// checkpoint names.
    pub fn removes_wal_files_early(&self) -> bool {
        self.metadata_version >= Some(8)
    }

    /// What a partition without a leader waits for, and how an operator can end that.
    pub fn why_offline(&self, tp: TopicPartition) -> Option<String> {
        let partition = self.partition(tp).filter(|it| it.leader.is_none())?;
        let list = |ids: &[BrokerId], and| {
            Vec::from_iter(ids.iter().map(|id| format!("broker {id}"))).join(and)
        };
        let mut compared = partition.replicas.clone();
        compared.retain(|id| {
            partition.last_known_elr.contains(id) || partition.last_known_leader == Some(*id)
        });
        let missing = Vec::from_iter(compared.iter().copied().filter(|id| !self.is_active(*id)));
        let reason = if !partition.elr.is_empty() {
            let eligible = list(&partition.elr, " or ");
            format!("it waits for {eligible}, which has every committed record")
        } else if partition.last_known_leader.is_none() && partition.new_logs.is_empty() {
            "the logs of all in-sync replicas are gone".to_owned()
        } else if partition.last_known_leader.is_none() {
            let emptied = list(&partition.new_logs, " and ");
            format!(
                "the logs of all in-sync replicas are gone, and {emptied} came back with a new \
                 log; another replica may have every record (topic id {})",
                tp.topic
            )
        } else if missing.is_empty() {
            format!(
                "it waits until the logs of {} are compared",
                list(&compared, " and ")
            )
        } else {
            let missing = list(&missing, " and ");
            format!("it waits for {missing}, which may have committed records that others lack")
        };
        let (topic, number) = (&self.topics[&tp.topic].name, tp.partition);
        Some(format!(
            "{topic}-{number} is offline: {reason}; `broker elect-unclean {topic} {number} BROKER` \
             forces a leader, and loses the records that BROKER lacks"
        ))
    }

    /// The rack that a broker reported.
    pub fn rack(&self, id: BrokerId) -> Option<&str> {
        self.profiles.get(&id)?.rack.as_deref()
    }

    /// The highest static `min.insync.replicas` of any broker. Safety depends on it, so all brokers
    /// use one value.
    pub fn static_min_isr(&self) -> Option<usize> {
        self.profiles
            .values()
            .map(|profile| profile.min_insync_replicas)
            .max()
    }

    /// `min.insync.replicas` for topics without an override; 0 until all brokers are upgraded.
    pub(crate) fn default_min_isr(&self) -> usize {
        let altered = self.cluster_configs.get(MIN_INSYNC_REPLICAS);
        let altered = altered.and_then(|value| value.parse().ok());
        altered.or(self.static_min_isr()).unwrap_or(0)
    }

    /// Returns the overrides of `resource`.
    pub fn configs(&self, resource: &Resource) -> Option<&Configs> {
        match resource {
            Resource::Topic(id) => self.topics.get(id).map(|topic| &topic.configs),
            Resource::Broker(id) => self.broker_configs.get(id),
            Resource::Cluster => Some(&self.cluster_configs),
            Resource::Group(name) => self.group_configs.get(name),
        }
    }

    /// The topic of that name.
    pub fn topic_by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(self.topic_ids.get(name)?)
    }

    /// One partition.
    pub fn partition(&self, tp: TopicPartition) -> Option<&Arc<PartitionImage>> {
        self.topics
            .get(&tp.topic)?
            .partitions
            .get(usize::try_from(tp.partition).ok()?)
    }

    /// Whether that broker is registered, not fenced and not stopping.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.brokers.get(&id).is_some_and(|broker| broker.active())
    }

    /// The broker if it is registered and not fenced.
    pub fn live_broker(&self, id: BrokerId) -> Option<&Arc<BrokerImage>> {
        self.brokers.get(&id).filter(|broker| !broker.fenced)
    }
}
