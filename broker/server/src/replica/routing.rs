//! The routing table, in which request handlers look up partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_base::records::admission::Admission;
use broker_base::types::{Compaction, Retention, TopicId, TopicPartition};
use kafka_protocol::ResponseError;

use crate::replica::partition::Partition;

/// One topic's entry in the routing table.
pub struct TopicRoute {
    /// The topic id.
    pub id: TopicId,
    /// The topic name.
    pub name: Arc<str>,
    /// Indexed by partition number; `None` where this broker has no replica.
    pub partitions: Vec<Option<Arc<Partition>>>,
    /// The topic's rules for validating records.
    pub admission: Admission,
    /// The topic's retention settings.
    pub retention: Retention,
    /// `None` unless the log cleaner compacts the topic.
    pub(crate) compaction: Option<Compaction>,
    /// Index of the metadata entry that last changed one of these settings.
    pub(crate) configs_index: u64,
}

/// The result of a partition lookup.
pub enum Found<'a> {
    /// This broker has a replica.
    Here(&'a Arc<Partition>),
    /// The partition exists, but this broker has no replica.
    Elsewhere,
    /// There is no such topic or partition.
    Unknown,
}

impl<'a> Found<'a> {
    /// This broker's replica.
    ///
    /// # Errors
    /// The error for a client that has asked for it by name.
    pub fn here(self) -> Result<&'a Arc<Partition>, ResponseError> {
        match self {
            Self::Here(partition) => Ok(partition),
            Self::Elsewhere => Err(ResponseError::NotLeaderOrFollower),
            Self::Unknown => Err(ResponseError::UnknownTopicOrPartition),
        }
    }
}

/// An immutable routing table of all topics.
#[derive(Default)]
pub struct Routing {
    pub(crate) by_name: BTreeMap<String, Arc<TopicRoute>>,
    pub(crate) by_id: BTreeMap<TopicId, Arc<TopicRoute>>,
}

impl Routing {
    /// A topic by its name.
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicRoute>> {
        self.by_name.get(name)
    }

    /// A partition by its topic's name.
    pub fn by_name(&self, topic: &str, partition: i32) -> Found<'_> {
        find(self.by_name.get(topic), partition)
    }

    /// A partition by its topic's id.
    pub fn by_id(&self, topic: TopicId, partition: i32) -> Found<'_> {
        find(self.by_id.get(&topic), partition)
    }

    /// Every partition of this broker, in the order of topic names.
    pub fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.by_name
            .values()
            .flat_map(|topic| topic.partitions.iter().flatten())
    }

    /// This broker's partitions in the order of their ids, starting at `first` if it is given.
    pub(crate) fn partitions_from(
        &self,
        first: Option<TopicPartition>,
    ) -> impl Iterator<Item = &Arc<Partition>> {
        let topics = self
            .by_id
            .range(first.map(|tp| tp.topic).unwrap_or_default()..);
        topics.flat_map(move |(id, topic)| {
            let skipped = first.filter(|tp| tp.topic == *id);
            let skipped = skipped.map_or(0, |tp| usize::try_from(tp.partition).unwrap_or(0));
            topic.partitions.iter().skip(skipped).flatten()
        })
    }
}

fn find(topic: Option<&Arc<TopicRoute>>, partition: i32) -> Found<'_> {
    let slot = topic.and_then(|topic| {
        let index = usize::try_from(partition).ok()?;
        topic.partitions.get(index)
    });
    match slot {
        Some(Some(partition)) => Found::Here(partition),
        Some(None) => Found::Elsewhere,
        None => Found::Unknown,
    }
}
