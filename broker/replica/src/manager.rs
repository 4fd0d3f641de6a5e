//! The partitions that this broker holds: made, changed and removed by metadata images, found by
//! handlers without locks.
//!
//! Images are applied in order by one task, and only those that know this broker's registration:
//! before that, what they say is of an earlier life. An intermediate image may be skipped; each
//! is complete in itself.

use std::sync::Arc;

use arc_swap::ArcSwap;
use broker_config::BrokerConfig;
use broker_log::LogStore;
use broker_meta::handle::MetadataHandle;
use broker_replication::alarm::AlarmCounts;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::partition::Inbox;
pub use crate::routing::{Found, Routing, TopicRoute};

/// Bytes of produced batches that may wait in mailboxes.
const INBOX_BYTES: usize = 64 << 20;

/// Every partition of this broker.
pub struct ReplicaManager {
    pub(crate) config: Arc<BrokerConfig>,
    pub(crate) meta: MetadataHandle,
    pub(crate) store: LogStore,
    pub(crate) routing: ArcSwap<Routing>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) alarms: Arc<AlarmCounts>,
    pub(crate) started: Instant,
    pub(crate) stopping: watch::Sender<bool>,
    /// Index of the last image that the routing shows.
    pub(crate) applied: watch::Sender<u64>,
}

impl ReplicaManager {
    /// Holds nothing until [`ReplicaManager::run`] has seen an image.
    #[must_use]
    pub fn new(config: Arc<BrokerConfig>, meta: MetadataHandle, store: LogStore) -> Arc<Self> {
        Arc::new(Self {
            config,
            meta,
            store,
            routing: ArcSwap::default(),
            inbox: Arc::new(Inbox::new(INBOX_BYTES)),
            alarms: Arc::default(),
            started: Instant::now(),
            stopping: watch::Sender::new(false),
            applied: watch::Sender::new(0),
        })
    }

    /// All topics now: no lock.
    #[must_use]
    pub fn routing(&self) -> Arc<Routing> {
        self.routing.load_full()
    }

    /// Waits until the routing shows the image of that index, or a later one.
    pub async fn has_applied(&self, index: u64) {
        // The sender is a part of `self`.
        let _ = self
            .applied
            .subscribe()
            .wait_for(|applied| *applied >= index)
            .await;
    }

    /// The logs of all partitions.
    #[must_use]
    pub fn store(&self) -> &LogStore {
        &self.store
    }

    /// Whether this broker's disk has too little room for anything new.
    #[must_use]
    pub fn disk_is_full(&self) -> bool {
        self.store.disk_is_full()
    }

    /// Alarms that were raised, over all partitions.
    #[must_use]
    pub fn alarms(&self) -> &AlarmCounts {
        &self.alarms
    }

    /// Waits until produced bytes may be taken in: called before a client's request is read.
    pub async fn wait_for_room(&self) {
        self.inbox.wait_for_room().await;
        self.store.wait_for_room().await;
    }

    /// Ends [`ReplicaManager::run`].
    pub fn stop(&self) {
        self.stopping.send_replace(true);
    }
}
