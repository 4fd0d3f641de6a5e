//! The leaders and ISRs of the topics in which coordinators keep their state.

use std::collections::BTreeMap;

use checker_history::observation::COORDINATORS;
use checker_history::{History, Moment};
use serde::Deserialize;

#[derive(Debug, Default)]
pub struct InternalTopic {
    pub partitions: u32,
    /// In the order of time.
    pub changes: Vec<(Moment, Leadership)>,
}

/// A row of an observation: a JSON array with these fields, in this order.
#[derive(Debug, Deserialize)]
pub struct Leadership {
    pub partition: u32,
    pub leader: Option<i64>,
    pub epoch: i64,
    pub isr: Vec<i64>,
    pub replicas: Vec<i64>,
}

#[derive(Deserialize)]
struct Observed {
    topic: String,
    partitions: u32,
    changes: Vec<Leadership>,
}

/// A malformed observation is left out, as if it had not been made.
pub(super) fn of(history: &History) -> BTreeMap<String, InternalTopic> {
    let mut topics = BTreeMap::<String, InternalTopic>::new();
    for observation in history.observed(COORDINATORS) {
        let Ok(observed) = Observed::deserialize(observation.value) else {
            continue;
        };
        let topic = topics.entry(observed.topic).or_default();
        topic.partitions = topic.partitions.max(observed.partitions);
        let seen = observation.op.completed;
        topic
            .changes
            .extend(observed.changes.into_iter().map(|change| (seen, change)));
    }
    topics
}
