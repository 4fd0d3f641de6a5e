//! The broker's consumer group settings. Names and help texts are in `settings`.

use std::time::Duration;

/// The settings of the group coordinator.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    /// `offsets.topic.num.partitions`; used when that topic is created.
    pub partitions: i32,
    /// `offsets.retention.minutes`.
    pub retention_minutes: i64,
    /// `offset.metadata.max.bytes`.
    pub metadata_max_bytes: usize,
    /// `group.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay: Duration,
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout: Duration,
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout: Duration,
    /// `group.consumer.session.timeout.ms`.
    pub consumer_session_timeout: Duration,
    /// `group.consumer.heartbeat.interval.ms`.
    pub consumer_heartbeat_interval: Duration,
    /// `group.max.size`.
    pub max_size: usize,
    /// Memory for all groups of the cluster; each partition of the offsets topic has its share.
    pub max_bytes: usize,
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            partitions: 6,
            retention_minutes: 7 * 24 * 60,
            metadata_max_bytes: 4096,
            initial_rebalance_delay: Duration::from_secs(3),
            min_session_timeout: Duration::from_secs(1),
            max_session_timeout: Duration::from_secs(1800),
            consumer_session_timeout: Duration::from_secs(45),
            consumer_heartbeat_interval: Duration::from_secs(5),
            max_size: 2000,
            max_bytes: 1 << 30,
        }
    }
}
