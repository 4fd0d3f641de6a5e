//! The settings of the log cleaner, which compacts topics. Flags and help texts are in `settings`.

use std::time::Duration;

use broker_base::types::Compaction;

use crate::config::settings::Kind;
use crate::config::topic::{Allowed, TopicSetting};

/// The log cleaner's settings. `EffectiveConfig::cleaner` adds the dynamic configs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanerConfig {
    /// `log.cleaner.enable`.
    pub enable: bool,
    /// `log.cleaner.backoff.ms`: the pause when there is nothing to clean. It may be zero.
    pub backoff: Duration,
    /// `log.cleaner.dedupe.buffer.size`: memory for the offset map, in bytes. It may be zero.
    pub dedupe_buffer_bytes: u64,
    /// `log.cleaner.io.max.bytes.per.second`, for reads and writes together. At least 1.
    pub io_max_bytes_per_second: f64,
    /// The settings of topics that do not set them.
    pub topic_defaults: Compaction,
}

impl Default for CleanerConfig {
    fn default() -> Self {
        Self {
            enable: true,
            backoff: Duration::from_secs(15),
            dedupe_buffer_bytes: 128 << 20,
            io_max_bytes_per_second: f64::MAX,
            topic_defaults: Compaction::default(),
        }
    }
}

pub(crate) const BACKOFF: &str = "log.cleaner.backoff.ms";
pub(crate) const DEDUPE_BUFFER: &str = "log.cleaner.dedupe.buffer.size";
pub(crate) const IO_MAX: &str = "log.cleaner.io.max.bytes.per.second";
pub(crate) const PRODUCER_EXPIRATION: &str = "producer.id.expiration.ms";

/// The settings for cleaning up records and producers that can be altered at runtime.
pub static CLEANER_SETTINGS: &[TopicSetting] = &[
    TopicSetting {
        name: BACKOFF,
        broker_name: Some(BACKOFF),
        kind: Kind::Long,
        kafka_default: "15000",
        help: "How long the log cleaner pauses when there is nothing to compact",
        allowed: Allowed::Whole(0, i64::MAX),
    },
    TopicSetting {
        name: DEDUPE_BUFFER,
        broker_name: Some(DEDUPE_BUFFER),
        kind: Kind::Long,
        kafka_default: "134217728",
        help: "Most memory for the log cleaner's map from keys to offsets",
        allowed: Allowed::Whole(0, i64::MAX),
    },
    TopicSetting {
        name: IO_MAX,
        broker_name: Some(IO_MAX),
        kind: Kind::Double,
        kafka_default: "1.7976931348623157E308",
        help: "The log cleaner reads and writes at most this much in a second",
        allowed: Allowed::Whole(1, i64::MAX),
    },
    TopicSetting {
        name: PRODUCER_EXPIRATION,
        broker_name: Some(PRODUCER_EXPIRATION),
        kind: Kind::Int,
        kafka_default: "86400000",
        help: "How long a partition remembers an idle producer",
        allowed: Allowed::Whole(1, i32::MAX as i64),
    },
];
