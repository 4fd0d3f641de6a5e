//! How handlers find a topic's partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_base::types::{Retention, TopicId};
use broker_records::admission::Admission;

use crate::partition::Partition;

/// One topic as handlers find it.
pub struct TopicRoute {
    /// Identity.
    pub id: TopicId,
    /// Name.
    pub name: Arc<str>,
    /// By partition number; `None` where this broker holds no replica.
    pub partitions: Vec<Option<Arc<Partition>>>,
    /// What it asks of records.
    pub admission: Admission,
    /// What it deletes, and when.
    pub retention: Retention,
    /// The entry of the metadata log that last altered a setting that these two rest on.
    pub(crate) configs_index: u64,
}

/// What a look-up finds.
pub enum Found<'a> {
    /// A partition of this broker.
    Here(&'a Arc<Partition>),
    /// It exists, elsewhere.
    Elsewhere,
    /// There is no such topic or partition.
    Unknown,
}

/// All topics, at one moment.
#[derive(Default)]
pub struct Routing {
    pub(crate) by_name: BTreeMap<String, Arc<TopicRoute>>,
    pub(crate) by_id: BTreeMap<TopicId, Arc<TopicRoute>>,
}

impl Routing {
    /// A topic by its name.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicRoute>> {
        self.by_name.get(name)
    }

    /// A partition by its topic's name.
    #[must_use]
    pub fn by_name(&self, topic: &str, partition: i32) -> Found<'_> {
        find(self.by_name.get(topic), partition)
    }

    /// A partition by its topic's identity.
    #[must_use]
    pub fn by_id(&self, topic: TopicId, partition: i32) -> Found<'_> {
        find(self.by_id.get(&topic), partition)
    }

    /// Every partition of this broker, in the order of topic names.
    pub fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.by_name
            .values()
            .flat_map(|topic| topic.partitions.iter().flatten())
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
