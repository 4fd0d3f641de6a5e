//! What a broker's part of the quorum is started with.

use std::sync::Arc;

use broker_config::BrokerConfig;
use broker_log::LogFound;
use broker_storage::Storage;
use broker_storage::disk::Disk;
use uuid::Uuid;

/// How a metadata actor is started.
pub struct MetaOptions {
    /// Settings.
    pub config: Arc<BrokerConfig>,
    /// Where `data_dir` is.
    pub storage: Arc<dyn Storage>,
    /// Recovery found the partitions' logs as they must be (up to a torn tail).
    pub recovered: bool,
    /// Which log that is.
    pub log: LogFound,
    /// Of this process: never used before, by any process of this broker, on any disk.
    pub incarnation: Uuid,
    /// The log is compacted after this many entries.
    pub snapshot_every: u64,
}

impl MetaOptions {
    /// For a real process: the real disk, and an incarnation from the operating system's
    /// entropy. (Not from the seed: a restarted process with the same seed must be told apart.)
    #[must_use]
    pub fn new(config: Arc<BrokerConfig>, recovered: bool) -> Self {
        Self {
            config,
            storage: Arc::new(Disk),
            recovered,
            log: LogFound {
                id: Uuid::nil(),
                empty: false,
            },
            incarnation: Uuid::new_v4(),
            snapshot_every: 1000,
        }
    }
}
