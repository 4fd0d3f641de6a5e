//! The replica manager: creates, updates and removes this broker's partitions from metadata images.
//! Request handlers look them up without locks.
//!
//! One task applies images in order. It ignores those that lack this broker's current registration,
//! since they describe an earlier incarnation. Each image is complete, so intermediate ones may be
//! skipped.

use std::sync::Arc;

use arc_swap::ArcSwap;
use broker_log::LogStore;
use broker_meta::handle::MetadataHandle;
use broker_rules::config::BrokerConfig;
use broker_rules::replication::alarm::AlarmCounts;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::replica::partition::Inbox;
pub use crate::replica::routing::{Found, Routing, TopicRoute};

/// Maximum bytes of produced batches queued in mailboxes.
const INBOX_BYTES: usize = 64 << 20;

/// Manages all partitions of this broker.
pub struct ReplicaManager {
    pub(crate) config: Arc<BrokerConfig>,
    pub(crate) meta: MetadataHandle,
    pub(crate) store: LogStore,
    pub(crate) routing: ArcSwap<Routing>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) alarms: Arc<AlarmCounts>,
    pub(crate) started: Instant,
    pub(crate) stopping: watch::Sender<bool>,
    /// Index of the last image reflected in the routing table.
    pub(crate) applied: watch::Sender<u64>,
}

impl ReplicaManager {
    /// Creates a manager, which has no partitions until [`ReplicaManager::run`] applies an image.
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

    /// The current routing table. Lock-free.
    pub fn routing(&self) -> Arc<Routing> {
        self.routing.load_full()
    }

    /// Waits until the routing table reflects the image at `index`, or a later one.
    pub async fn has_applied(&self, index: u64) {
        // This cannot fail, because `self` owns the sender.
        let _ = self
            .applied
            .subscribe()
            .wait_for(|applied| *applied >= index)
            .await;
    }

    /// The logs of all partitions.
    pub fn store(&self) -> &LogStore {
        &self.store
    }

    /// Whether this broker's disk has too little free space for new data.
    pub fn disk_is_full(&self) -> bool {
        self.store.disk_is_full()
    }

    /// Counts of fired alarms, over all partitions.
    pub fn alarms(&self) -> &AlarmCounts {
        &self.alarms
    }

    /// Waits for capacity to accept produced bytes. Call it before reading a client's request.
    pub async fn wait_for_room(&self) {
        self.inbox.wait_for_room().await;
        self.store.wait_for_room().await;
    }

    /// Ends [`ReplicaManager::run`].
    pub fn stop(&self) {
        self.stopping.send_replace(true);
    }
}
