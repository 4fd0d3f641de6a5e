//! State shared between the store and its open partition logs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use broker_base::seeded_bug::BugSet;
use broker_base::types::{Lsn, Offset, TopicId, TopicPartition};
use broker_runtime::locks::{Mutex, MutexGuard};
use broker_runtime::storage::Storage;

use crate::committer::{Committer, EnqueueError};
use crate::erasure::Erasure;
use crate::error::AppendError;
use crate::frame::Payload;
use crate::identity::LogFound;
use crate::metrics::LogMetrics;
use crate::parked::Parked;
use crate::receipt::{Owner, Receipt};
use crate::recovered::RecoveredLog;
use crate::recovery::{CorrectedFrame, TornTail};
use crate::relocation::Relocations;
use crate::wal::Resource;
use crate::wal_files::WalFiles;

/// The current owner of a partition's log.
pub(crate) enum Slot {
    /// The store.
    Parked(Box<Parked>),
    /// A [`PartitionLog`].
    Open(Arc<Owner>),
}

#[derive(Default)]
pub(crate) struct Partitions {
    pub(crate) slots: BTreeMap<TopicPartition, Slot>,
    pub(crate) deleted: BTreeSet<TopicId>,
    /// The last checkpointed high watermarks.
    pub(crate) high_watermarks: BTreeMap<TopicPartition, Offset>,
}

impl Partitions {
    pub(crate) fn forget(&mut self, topic: TopicId) {
        self.slots.retain(|tp, _| tp.topic != topic);
        self.high_watermarks.retain(|tp, _| tp.topic != topic);
        self.deleted.insert(topic);
    }
}

impl From<RecoveredLog> for Partitions {
    fn from(recovered: RecoveredLog) -> Self {
        let mut partitions = Self {
            deleted: recovered.wal_state.deleted,
            ..Self::default()
        };
        for (tp, state) in recovered.wal_state.partitions {
            partitions.high_watermarks.insert(tp, state.high_watermark);
            partitions
                .slots
                .insert(tp, Slot::Parked(Box::new(Parked::recovered(state))));
        }
        partitions
    }
}

pub(super) struct StoreInner {
    pub committer: Arc<Committer>,
    pub files: Arc<WalFiles>,
    pub dir: PathBuf,
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) metrics: Arc<LogMetrics>,
    pub(crate) partitions: Mutex<Partitions>,
    pub(crate) erasure: Arc<Erasure>,
    pub(crate) relocations: Arc<Relocations>,
    /// See `LogStore::enable_compaction`.
    pub(crate) splices_enabled: Arc<AtomicBool>,
    /// Size of a WAL file.
    pub(crate) roll_bytes: u64,
    pub(crate) found: LogFound,
    #[cfg(test)]
    pub(crate) clean_shutdown: Option<broker_base::types::BrokerEpoch>,
    pub(crate) torn_tail: Option<TornTail>,
    /// Frames in which recovery found a single flipped bit.
    pub flipped: Vec<CorrectedFrame>,
    pub bugs: BugSet,
    /// Whether the committer has its own thread.
    pub(crate) threaded: bool,
    /// The directory lock, held until the last write is done.
    pub(crate) _lock: Box<dyn Send + Sync>,
}

impl StoreInner {
    pub fn metrics(&self) -> &LogMetrics {
        &self.metrics
    }

    pub(crate) fn partitions(&self) -> MutexGuard<'_, Partitions> {
        self.partitions.lock()
    }

    /// Enqueues a record, and maps a rejection to an [`AppendError`].
    pub fn enqueue(&self, payload: Payload, receipt: Receipt) -> Result<Lsn, AppendError> {
        let enqueued = self.committer.enqueue(payload, receipt);
        enqueued.map_err(|error| match error {
            EnqueueError::Exhausted(Resource::Space) => AppendError::DiskFull {
                dir: self.dir.display().to_string(),
            },
            EnqueueError::Exhausted(Resource::FileDescriptors) => AppendError::TooManyOpenFiles,
            EnqueueError::Closed(reason) => AppendError::Closed { reason },
            EnqueueError::Deleted => AppendError::Deleted,
        })
    }

    /// Takes back a log from its owner.
    pub fn park(&self, tp: TopicPartition, owner: &Arc<Owner>, parked: Parked) {
        let mut partitions = self.partitions();
        if let Some(slot) = partitions.slots.get_mut(&tp)
            && matches!(slot, Slot::Open(open) if Arc::ptr_eq(open, owner))
        {
            *slot = Slot::Parked(Box::new(parked));
        }
    }
}

impl Drop for StoreInner {
    fn drop(&mut self) {
        self.committer.stop();
        if self.threaded {
            // A failure here was already reported, or concerns unacknowledged data.
            let _ = self.committer.wait_finished();
        }
    }
}
