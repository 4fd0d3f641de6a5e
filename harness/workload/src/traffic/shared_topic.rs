//! The facts about an existing topic that a run shares with other applications.

use std::sync::Arc;

/// What clients must know about an existing topic.
#[derive(Debug)]
pub struct SharedTopic {
    /// What the names of the run's group and transactional ids begin with.
    pub stem: Arc<str>,
    /// By partition, the high watermark before the run's first write.
    pub starts: Vec<i64>,
}

impl SharedTopic {
    pub fn new(stem: &str, starts: Vec<i64>) -> Self {
        let stem = stem.into();
        Self { stem, starts }
    }
}
