//! Startup options of the metadata actor.

use std::sync::Arc;

use broker_log::LogFound;
use broker_rules::config::BrokerConfig;
use broker_runtime::storage::Storage;
use broker_runtime::storage::disk::Disk;
use uuid::Uuid;

/// Startup options of the metadata actor.
pub struct MetaOptions {
    /// Settings.
    pub config: Arc<BrokerConfig>,
    /// The file system that contains `data_dir`.
    pub storage: Arc<dyn Storage>,
    /// Recovery found the partitions' logs intact, apart from a torn tail.
    pub recovered: bool,
    /// The id and state of that log.
    pub log: LogFound,
    /// This process's incarnation id. No earlier process of this broker may have used it, on any
    /// disk.
    pub incarnation: Uuid,
    /// A snapshot compacts the Raft log after this many entries.
    pub snapshot_every: u64,
}

impl MetaOptions {
    /// Options for a real process: the real disk and a random incarnation id. The id does not come
    /// from the seed, because a restart with the same seed must get a different one.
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
